//! Decides whose keys may decrypt a message for which recipient.
//!
//! | key | decrypts for |
//! |---|---|
//! | a user's | the mailboxes that an address in its certificate leads to |
//! | the domain's | the domain's mailboxes, and those that a named address of the domain leads to |
//! | either | the copies to an archive that its document names |
//!
//! Apart from archives, a mailbox has to be in a served domain. A client may write any ORCPT, so that only
//! says which address to expand. Nothing here depends on whether a key opens the message.
use super::{Mail, Owed};
use crate::{Encryption, PolicySnapshot, ProtectionRule};
use sealane_types::{DomainName, Mailbox};
use std::collections::{BTreeMap, BTreeSet, HashSet};

/// The maximum number of addresses that are expanded for one delivery.
const MAX_EXPANSIONS: usize = 100;

/// The keys of one Protection document that may decrypt a message for one recipient.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Entitlement {
    /// Whether the keys of the whole domain may.
    pub has_domain_keys: bool,
    /// The addresses of the users' keys that may, in lower case.
    pub addresses: Vec<String>,
}

/// Whose keys a recipient gets if an address leads to it.
#[derive(Debug)]
struct Claim {
    document: DomainName,
    address: Mailbox,
    is_of_domain: bool,
}

/// The entitlements of the recipients of one delivery. The caller expands the [`Self::open_addresses`].
#[derive(Debug)]
pub struct Entitlements {
    /// The canonical names of each recipient. One outside the served domains has none.
    names: Vec<Vec<String>>,
    by_document: BTreeMap<DomainName, Vec<Entitlement>>,
    claims: Vec<Claim>,
}

impl Entitlements {
    /// Finds what needs no expansion. `are_copies` is true if Flow rules added the recipients. `user_keys` are
    /// the users' keys that the message lists, each as its document and an address in its certificate.
    pub fn new(policy: &PolicySnapshot, mail: &Mail<'_>, are_copies: bool, user_keys: &[(DomainName, String)]) -> Self {
        let domains = policy.domains();
        let names = mail.recipients.iter().map(|to| {
            if domains.is_local(&to.mailbox) { domains.canonical(&to.mailbox).names().collect() } else { Vec::new() }
        });
        let mut all = Self { names: names.collect(), by_document: BTreeMap::new(), claims: Vec::new() };
        for (document, address) in user_keys {
            all.grant(document, false, address, |name| name == address);
            all.claims.extend(Mailbox::parse(address).map(|address| Claim {
                document: document.clone(),
                address,
                is_of_domain: false,
            }));
        }
        let destinations: BTreeSet<_> = mail.recipients.iter().filter_map(|to| to.mailbox.domain()).collect();
        let named = all.named_by_domain(policy, mail);
        for (document, rule) in policy.decrypting() {
            for own in domains.with_targets(document).filter(|own| destinations.contains(own)) {
                let suffix = format!("@{own}");
                all.grant(document, true, "", |name| name.ends_with(&suffix));
            }
            for address in named.get(document).into_iter().flatten() {
                all.claims.push(Claim { document: document.clone(), address: address.clone(), is_of_domain: true });
            }
            let copies = mail.recipients.iter().enumerate().filter(|_| are_copies);
            for (index, to) in copies {
                if [&to.mailbox, to.named()].iter().any(|to| rule.is_archive(&domains.canonical(to))) {
                    let listed = user_keys.iter().filter(|(own, _)| own == document);
                    all.of_mut(document)[index] = Entitlement {
                        has_domain_keys: true,
                        addresses: listed.map(|(_, address)| address.clone()).collect(),
                    };
                }
            }
        }
        all
    }

    /// Returns the addresses that may have led to served mailboxes, by the domains that they belong to.
    fn named_by_domain(&self, policy: &PolicySnapshot, mail: &Mail<'_>) -> BTreeMap<DomainName, Vec<Mailbox>> {
        let mut by_domain = BTreeMap::<_, Vec<_>>::new();
        if self.names.iter().all(Vec::is_empty) {
            return by_domain;
        }
        let originals = mail.recipients.iter().filter_map(|to| to.original.clone());
        let aliases = mail.stored.iter().flat_map(|plan| &plan.named);
        let mut seen = HashSet::new();
        let all = originals.chain(aliases.flat_map(|text| Mailbox::parse(text)));
        for address in all.filter(|address| seen.insert(address.to_string())) {
            for domain in address.domain().iter().flat_map(|own| policy.domains().with_targets(own)) {
                by_domain.entry(domain.clone()).or_default().push(address.clone());
            }
        }
        by_domain
    }

    fn of_mut(&mut self, document: &DomainName) -> &mut Vec<Entitlement> {
        let none = || vec![Entitlement::default(); self.names.len()];
        self.by_document.entry(document.clone()).or_insert_with(none)
    }

    /// Gives the domain's keys, or those with `address`, to the recipients who have a name that `is_reached`.
    fn grant(
        &mut self,
        document: &DomainName,
        is_of_domain: bool,
        address: &str,
        is_reached: impl Fn(&String) -> bool,
    ) {
        let reached = (0..self.names.len()).filter(|index| self.names[*index].iter().any(&is_reached));
        for index in reached.collect::<Vec<_>>() {
            let entitlement = &mut self.of_mut(document)[index];
            if is_of_domain {
                entitlement.has_domain_keys = true;
            } else if entitlement.addresses.iter().all(|own| own != address) {
                entitlement.addresses.push(address.to_owned());
            }
        }
    }

    /// Returns the addresses whose expansion could give a recipient a kind of key that it lacks.
    pub fn open_addresses(&self) -> Vec<Mailbox> {
        let served = || (0..self.names.len()).filter(|index| !self.names[*index].is_empty());
        let lacks_user_key = served().any(|index| self.of(index).all(|(_, own)| own.addresses.is_empty()));
        let is_open = |claim: &&Claim| match (claim.is_of_domain, self.by_document.get(&claim.document)) {
            (false, _) => lacks_user_key,
            (true, all) => served().any(|index| all.is_none_or(|all| !all[index].has_domain_keys)),
        };
        let mut seen = HashSet::new();
        let open = self
            .claims
            .iter()
            .filter(is_open)
            .map(|claim| &claim.address)
            .filter(|address| seen.insert(address.to_string()));
        open.take(MAX_EXPANSIONS).cloned().collect()
    }

    /// Records the `mailboxes` that aliases and directories put behind `address`.
    pub fn expanded(&mut self, policy: &PolicySnapshot, address: &Mailbox, mailboxes: &[Mailbox]) {
        let reached: HashSet<_> = mailboxes.iter().map(|m| policy.domains().canonical(m).text()).collect();
        let answered: Vec<_> = self.claims.extract_if(.., |claim| claim.address == *address).collect();
        for claim in answered {
            let address = claim.address.as_given();
            self.grant(&claim.document, claim.is_of_domain, address, |name| reached.contains(name));
        }
    }

    /// Whether no key can decrypt for any recipient, whatever the expansions give.
    pub fn is_empty(&self) -> bool {
        self.by_document.is_empty() && self.claims.is_empty()
    }

    /// Returns each document that has a key for some recipient, with the entitlements of all recipients.
    pub fn documents(&self) -> impl Iterator<Item = (&DomainName, &[Entitlement])> {
        self.by_document.iter().map(|(document, all)| (document, &all[..]))
    }

    /// Returns the entitlements of the recipient at `index`.
    pub fn of(&self, index: usize) -> impl Iterator<Item = (&DomainName, &Entitlement)> {
        self.documents().filter_map(move |(document, all)| Some((document, all.get(index)?)))
    }
}

/// The fingerprints of the keys that decrypt for one mailbox.
#[derive(Debug, Clone, Default)]
pub struct MailboxKeys {
    pub of_user: Vec<Vec<u8>>,
    pub of_domain: Vec<Vec<u8>>,
}

impl MailboxKeys {
    /// Whether encrypting a message for the mailbox would only give the relay something to decrypt. `chosen` has the
    /// keys to which it could be encrypted, or is `None` if their look-up has failed.
    pub fn make_encryption_futile(&self, chosen: Option<&[Vec<u8>]>) -> bool {
        match chosen {
            None => !self.of_user.is_empty(),
            Some([]) => !self.of_user.is_empty() || !self.of_domain.is_empty(),
            Some(keys) => keys.iter().all(|key| self.of_user.contains(key) || self.of_domain.contains(key)),
        }
    }
}

impl PolicySnapshot {
    /// Returns the document that decrypts for a `mailbox` that is `owed` encryption, unless a Content rule asks for
    /// that.
    pub fn decrypting_for(&self, mailbox: &Mailbox, owed: &Owed) -> Option<&ProtectionRule> {
        let domain = mailbox.domain().filter(|_| owed.encryption != Encryption::Never)?;
        let rule = self.protections().of(domain)?;
        (rule.document().decrypt && self.domains().serves(domain) && !self.demands_encryption(owed)).then_some(rule)
    }

    /// Whether a key may decrypt `mail` for one of its recipients. This needs no content.
    pub fn may_decrypt(&self, mail: &Mail<'_>, are_copies: bool) -> bool {
        if self.decrypting().next().is_none() {
            return false;
        }
        let has_user_keys = || self.decrypting().any(|(_, rule)| !rule.document().smime_users.is_empty());
        (mail.recipients.iter().any(|to| self.domains().is_local(&to.mailbox)) && has_user_keys())
            || !Entitlements::new(self, mail, are_copies, &[]).is_empty()
    }
}
