//! Decides how a message is signed and encrypted for its recipients. It does no I/O.
mod pickup;

use super::{
    addressee::Addressee,
    demands::Demand,
    finder::{DiscoveredKeys, Source},
    keys::{Keys, Signers},
};
use crate::budget::Reservation;
use bytes::Bytes;
use sealane_content::{
    Author, ContentFormat, Finding, ProtectError, RecipientKey, Trust, encrypt, encrypt_openpgp,
};
use sealane_mutants::mutant;
use sealane_policy::{Encryption, PolicySnapshot, ProtectionRule};
use sealane_types::{DomainName, Mailbox, ReversePath};
use sealane_wire::v1::content_document::Otherwise;
use std::{cmp::Reverse, collections::BTreeMap, fmt};

/// The sender and recipients of a message from a protected domain. All these recipients get the
/// same content.
#[derive(Debug, Clone)]
pub(crate) struct OutboundMessage {
    pub(crate) domain: DomainName,
    from: ReversePath,
    submitter: String,
    pub(crate) recipients: Vec<Addressee>,
}

/// The properties of a message's header and content that affect its protection.
#[derive(Debug)]
pub(crate) struct MessageFacts {
    is_protected: bool,
    pub(crate) is_encrypted: bool,
    /// The findings for a message that its sender signed, which may have encryption inside the
    /// signature. It is empty for other messages.
    signed: Vec<Finding>,
    /// The From address, or why it is ambiguous. It is `None` if the header names no address.
    from: Result<Option<ReversePath>, &'static str>,
    /// The recipients that the header shows, in lower case.
    visible: String,
}

impl MessageFacts {
    pub(crate) fn of(message: &[u8]) -> Self {
        let from = match sealane_content::author(message) {
            Author::Address(address) => ReversePath::parse(&address)
                .map(Some)
                .map_err(|_| "its From address is not a valid mailbox. Correct it"),
            Author::Missing => Ok(None),
            Author::Ambiguous(why) => Err(why),
        };
        let is_protected = sealane_content::is_protected(message);
        let is_encrypted = sealane_content::is_encrypted(message);
        Self {
            is_protected,
            is_encrypted,
            signed: if is_protected && !is_encrypted {
                sealane_content::check(message, &Trust::default(), 0)
            } else {
                Vec::new()
            },
            from,
            visible: sealane_content::visible_recipients(message).to_lowercase(),
        }
    }

    /// Returns the canonical names of the From address, which choose the key that signs.
    pub(super) fn author(&self, policy: &PolicySnapshot) -> Vec<String> {
        let from = self.from.iter().flatten().find_map(ReversePath::mailbox);
        from.map_or_else(Vec::new, |from| policy.canonical(from).names().collect())
    }

    /// Whether the header shows this recipient. A match inside a longer address does not count.
    fn shows(&self, recipient: &Addressee) -> bool {
        let named = recipient.named.as_str();
        let is_of_address = |c: char| c.is_alphanumeric() || "!#$%&'*+-/=?^_`{|}~.".contains(c);
        self.visible.match_indices(named).any(|(at, _)| {
            let (before, after) = (&self.visible[..at], &self.visible[at + named.len()..]);
            !before.ends_with(is_of_address) && !after.starts_with(is_of_address)
        })
    }
}

/// The reason why a message cannot be protected as required, and so must not be sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ProtectionFailure {
    pub(crate) is_permanent: bool,
    pub(crate) text: String,
}

impl ProtectionFailure {
    pub(super) fn temporary(text: String) -> Self {
        Self {
            is_permanent: false,
            text,
        }
    }

    /// Returns the enhanced status code X.7.5, "cryptographic failure" (RFC 3463 section 3.8).
    pub(crate) fn status(&self) -> (u8, u16, u16) {
        (if self.is_permanent { 5 } else { 4 }, 7, 5)
    }
}

/// The certificates or OpenPGP keys to which the content is encrypted.
#[derive(Debug)]
pub(crate) enum RecipientKeys {
    Smime(Vec<Vec<u8>>),
    Openpgp(Vec<RecipientKey>),
}

impl RecipientKeys {
    pub(crate) fn kind(&self) -> ContentFormat {
        match self {
            RecipientKeys::Smime(_) => ContentFormat::Smime,
            RecipientKeys::Openpgp(_) => ContentFormat::Openpgp,
        }
    }

    pub(super) fn apply(&self, message: &[u8]) -> Result<Vec<u8>, ProtectError> {
        match self {
            RecipientKeys::Smime(certificates) => {
                let certificates: Vec<&[u8]> = certificates.iter().map(Vec::as_slice).collect();
                encrypt(message, &certificates)
            }
            RecipientKeys::Openpgp(keys) => encrypt_openpgp(message, keys),
        }
    }
}

/// How a message is signed and encrypted. The default leaves it unchanged.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    pub(crate) sign: Option<ContentFormat>,
    /// The result of [`MessageFacts::author`].
    pub(super) author: Vec<String>,
    pub(crate) encryption: Option<RecipientKeys>,
    /// The source of each recipient's key, in the order of the recipients.
    pub(crate) sources: Vec<Source>,
    /// The failure to report at delivery if a Content rule would reject the message for lack of a
    /// signature. During acceptance it is ignored, because the rule gives its own reply.
    pub(super) unsigned: Option<ProtectionFailure>,
}

/// Signed, encrypted or decrypted content that is sent instead of the queue's copy.
pub(crate) struct RewrittenContent {
    pub(crate) bytes: Bytes,
    /// A description of what was done, for each recipient by its index in the envelope.
    pub(crate) notes: Vec<(u32, String)>,
    pub(crate) _reservation: Reservation,
}

impl fmt::Debug for RewrittenContent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = f.debug_struct("RewrittenContent");
        out.field("notes", &self.notes).finish_non_exhaustive()
    }
}

impl OutboundMessage {
    /// Returns `None` if there is nothing to protect: the message is not a submission, or no
    /// Protection document asks to sign or encrypt it.
    pub(crate) fn new(
        policy: &PolicySnapshot,
        from: &ReversePath,
        submitter: &str,
        mut recipients: Vec<Addressee>,
    ) -> Option<Self> {
        let rules = match from.mailbox() {
            _ if submitter.is_empty() => return None,
            Some(sender) if !policy.is_forwarded(submitter, from) => {
                vec![policy.protection(sender.domain()?)?]
            }
            // The null sender has no domain, so use the submitter's domains. Otherwise `MAIL
            // FROM:<>` would bypass their protection, and so would the sender of forwarded mail.
            _ => policy.protections_without_sender(submitter),
        };
        Addressee::apply_rules(&mut recipients, policy, &rules);
        // Only one domain's keys can be used. If they do not serve a recipient for whom another
        // domain requires encryption, the message is refused.
        let strictest = |rule: &&ProtectionRule| {
            let each = recipients.iter().map(|r| rule.encryption(&r.addresses));
            Reverse(each.max())
        };
        let rule = rules.into_iter().min_by_key(strictest)?;
        let domain = DomainName::parse(&rule.document().name).ok()?;
        let stays = |r: &Addressee| r.encryption == Encryption::Never;
        if !rule.signs() && recipients.iter().all(stays) {
            return None;
        }
        Some(Self {
            domain,
            from: from.clone(),
            submitter: submitter.to_owned(),
            recipients,
        })
    }

    /// Splits the recipients by domain, as delivery does.
    pub(crate) fn by_destination(self) -> Vec<Self> {
        let mut parts: BTreeMap<Option<String>, Vec<Addressee>> = BTreeMap::new();
        for recipient in self.recipients {
            let domain = recipient.mailbox.domain().map(ToString::to_string);
            parts.entry(domain).or_default().push(recipient);
        }
        let letter = |recipients| Self {
            domain: self.domain.clone(),
            from: self.from.clone(),
            submitter: self.submitter.clone(),
            recipients,
        };
        parts.into_values().map(letter).collect()
    }

    /// Returns the addresses whose keys must be looked up, because the policy has none. If `all` is
    /// false, only recipients for whom encryption is required are included.
    pub(super) fn unknown(&self, rule: &ProtectionRule, keys: &Keys, all: bool) -> Vec<Mailbox> {
        if !rule.looks_up() {
            return Vec::new();
        }
        let wanted = |r: &&Addressee| match r.encryption {
            Encryption::Required => true,
            Encryption::Preferred => all,
            Encryption::Never => false,
        };
        // An expired key in the policy also counts: the operator has to supply its successor, and a
        // published key must not replace it.
        let is_given = |r: &&Addressee| {
            r.key_names()
                .any(|name| keys.certificates.names(&name) || keys.keyring.names(&name))
        };
        let unknown = self.recipients.iter().filter(wanted);
        let unknown = unknown.filter(|r| !is_given(r));
        unknown.flat_map(Addressee::lookup_addresses).collect()
    }

    pub(super) fn plan(
        &self,
        keys: &Keys,
        signers: Signers<'_>,
        facts: &MessageFacts,
        discovered: &DiscoveredKeys,
        policy: &PolicySnapshot,
        now: u64,
    ) -> Result<Plan, ProtectionFailure> {
        let mut plan = Plan::default();
        let demands = Demand::all(policy, &self.from, &self.recipients);
        if !facts.is_encrypted {
            (plan.encryption, plan.sources) =
                self.encryption(&demands, keys, facts, discovered, now)?;
        }
        if facts.is_protected {
            return Ok(plan);
        }
        let signs = policy
            .protection(&self.domain)
            .is_some_and(ProtectionRule::signs);
        // An outsider chose the From field of forwarded mail, so no signature may vouch for it.
        let is_forwarded = policy.may_be_forwarded(&self.submitter, &self.from);
        if signs
            && !is_forwarded
            && let Err(why) = &facts.from
        {
            return Err(ProtectionFailure {
                is_permanent: true,
                text: format!(
                    "Protection of {}: the message cannot be signed, because {why}",
                    self.domain
                ),
            });
        }
        let usual = signers.signs(plan.encryption.as_ref().map(RecipientKeys::kind));
        let others =
            [ContentFormat::Smime, ContentFormat::Openpgp].map(|kind| signers.signs(Some(kind)));
        let is_taken =
            |kind: &Option<ContentFormat>| demands.iter().all(|d| d.accepts_signed(*kind));
        let kind = [usual].into_iter().chain(others).find(is_taken);
        let kind = kind.unwrap_or(usual);
        plan.sign = kind.filter(|_| !is_forwarded && self.may_sign(policy, facts));
        // Only rejecting rules count here. Unsigned mail that a rule held may be delivered once an
        // operator has released it.
        let mut rejecting = (demands.iter()).filter(|d| d.rule.otherwise() == Otherwise::Reject);
        plan.unsigned = rejecting.find(|d| !d.accepts_signed(plan.sign)).map(|d| {
            ProtectionFailure::temporary(format!(
                "Content rule {}: mail to {} has to be signed, and Protection of {} does not sign \
                 it as the rule asks",
                d.rule.name, d.to.named, self.domain
            ))
        });
        Ok(plan)
    }

    /// Whether the domain may sign the message. Its signature vouches for the From address, so that
    /// must belong to the domain, and the submitter must be allowed to use it.
    fn may_sign(&self, policy: &PolicySnapshot, facts: &MessageFacts) -> bool {
        let may = facts.from.iter().flatten().any(|from| {
            let own = from.mailbox().and_then(Mailbox::domain) == Some(&self.domain);
            own && policy.may_send_as(&self.submitter, from)
        });
        if !may {
            tracing::info!(domain = %self.domain, submitter = self.submitter, "message not signed: the From address is outside the domain or not allowed for the submitter");
        }
        may
    }

    /// Chooses the keys to encrypt to, and returns them with their sources. The keys are `None` if
    /// the message is not encrypted. The recipients share one content, so it is encrypted for all
    /// of them or for none.
    fn encryption(
        &self,
        demands: &[Demand<'_>],
        keys: &Keys,
        facts: &MessageFacts,
        discovered: &DiscoveredKeys,
        now: u64,
    ) -> Result<(Option<RecipientKeys>, Vec<Source>), ProtectionFailure> {
        let demands = || demands.iter().filter(|d| d.lacks_encryption(&facts.signed));
        let wishes = || self.recipients.iter().map(|r| (r, r.encryption));
        let clear = Ok((None, Vec::new()));
        let Some((strictest, wish)) = wishes().max_by_key(|(_, wish)| *wish) else {
            return clear;
        };
        // If a Content rule demands encryption, it is required even where the domain only prefers
        // it.
        let demanded = demands().find(|d| d.to.encryption == Encryption::Preferred);
        let demanded = demanded.filter(|_| wish == Encryption::Preferred);
        let wish = demanded.map_or(wish, |_| Encryption::Required);
        let is_mixed = wishes().any(|(_, w)| w == Encryption::Never);
        if wish == Encryption::Never || (is_mixed && wish == Encryption::Preferred) {
            return clear;
        }
        let without = |is_permanent: bool, why: String| {
            if wish != Encryption::Required || mutant!(SendsRequiredUnencrypted) {
                return Ok((None, Vec::new()));
            }
            let (who, to) = match demanded {
                Some(d) => (format!("Content rule {}", d.rule.name), d.to),
                None => (format!("Protection of {}", self.domain), strictest),
            };
            let text = format!("{who}: mail to {} has to be encrypted, and {why}", to.named);
            Err(ProtectionFailure { is_permanent, text })
        };
        let (mut certificates, mut openpgp) = (Vec::new(), Vec::new());
        for recipient in &self.recipients {
            let given = Source::Policy;
            let mut certificate = recipient
                .key_names()
                .find_map(|name| Some((keys.certificates.find(&name, now)?.to_vec(), given)));
            let mut key = recipient
                .key_names()
                .find_map(|name| Some((keys.keyring.find(&name, now)?, given)));
            if certificate.is_none() && key.is_none() {
                match discovered.first_valid(&recipient.lookup_addresses(), now) {
                    Ok(found) => (certificate, key) = found,
                    Err(why) => {
                        return without(
                            false,
                            format!(
                                "the keys of {} cannot be looked up now: {why}",
                                recipient.named
                            ),
                        );
                    }
                }
            }
            if certificate.is_none() && key.is_none() {
                return without(
                    true,
                    format!(
                        "{} has no known certificate or key that is valid and not revoked. Send to any other recipients separately",
                        recipient.named
                    ),
                );
            }
            certificates.extend(certificate);
            openpgp.extend(key);
        }
        // An encrypted message names all its recipients' keys, which would reveal Bcc recipients.
        let is_hidden = |r: &Addressee| !facts.shows(r);
        if self.recipients.len() > 1 && self.recipients.iter().any(is_hidden) {
            let why = "others would learn of blind copies. Send these separately";
            return without(true, why.to_owned());
        }
        let all = self.recipients.len();
        let refusing = |kind| demands().find(|d| !d.accepts_encrypted(kind));
        let smime = (certificates.len() == all).then(|| refusing(ContentFormat::Smime));
        let pgp = (openpgp.len() == all).then(|| refusing(ContentFormat::Openpgp));
        if matches!(smime, Some(None)) {
            let (mut certificates, sources): (Vec<_>, _) = certificates.into_iter().unzip();
            certificates.sort();
            certificates.dedup();
            Ok((Some(RecipientKeys::Smime(certificates)), sources))
        } else if matches!(pgp, Some(None)) {
            let (keys, sources) = openpgp.into_iter().unzip();
            Ok((Some(RecipientKeys::Openpgp(keys)), sources))
        } else if let Some(Demand { rule, .. }) = smime.or(pgp).flatten() {
            let why = format!("no key is of a kind that rule {} takes", rule.name);
            without(true, why)
        } else {
            let why = "some recipients have S/MIME and others OpenPGP. Send to them separately";
            without(true, why.to_owned())
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn readers_see_whole_addresses_however_the_client_wrote_them() {
        let facts = MessageFacts::of(b"To: Joann <Joann+x@b.example>,bob@b.example\r\n\r\n");
        for (mailbox, orcpt, shown) in [
            ("bob@b.example", "", true),
            ("joann+x@b.example", "rfc822;joann+2Bx@b.example", true),
            ("someone@c.example", "rfc822;bob@b.example", true),
            ("ann+x@b.example", "", false),
            ("bob@b.exam", "", false),
            ("eve@b.example", "", false),
        ] {
            let recipient = Addressee::new(Mailbox::parse(mailbox).unwrap(), orcpt);
            assert_eq!(facts.shows(&recipient), shown, "{mailbox} {orcpt}");
        }
    }

    #[test]
    fn a_domain_protects_what_its_users_send_without_a_sender_too() {
        let yaml = "kind: Submitter\nname: shop\nnetworks: 10.0.0.1\nsenders: '@law.example'\n---\n\
                    kind: Protection\nname: law.example\nencrypt: {require: ['*']}\n";
        let documents = sealane_policy::parse_yaml(yaml, "t", &mut || [9; 16]).unwrap();
        let documents = documents.iter().map(|d| d.wire().clone());
        let policy = PolicySnapshot::new(1, documents).unwrap();
        let letter = |from: &str, submitter| {
            let to = Addressee::new(Mailbox::parse("bob@b.example").unwrap(), "");
            let from = ReversePath::parse(from).unwrap();
            OutboundMessage::new(&policy, &from, submitter, vec![to]).is_some()
        };
        assert!(letter("ann@law.example", "shop") && letter("", "shop"));
        assert!(!letter("", "") && !letter("ann@b.example", "shop"));
    }
}
