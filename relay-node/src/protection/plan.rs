//! Decides how a message is signed and encrypted for its recipients. It does no I/O.
mod handling;
mod parts;
mod pickup;

use super::{
    Lookup,
    addressee::{Addressee, Learnt},
    demands::Demand,
    finder::{DiscoveredKeys, Source},
    keys::{MessageKeys, Signers},
};
use crate::memory::budget::Reservation;
use bytes::Bytes;
use sealane_content::{Author, ContentFormat, Format, ProtectError, RecipientKey, certificate_fingerprint};
use sealane_mutants::mutant;
use sealane_policy::{Encryption, Mail, PolicySnapshot, ProtectionPlan};
use sealane_types::{DomainName, Mailbox, ReversePath};
use sealane_wire::v1::{self, content_document::Otherwise};
use std::{
    collections::{BTreeMap, HashSet},
    fmt,
    sync::Arc,
};

/// The end of the text of a failure that is due to the stored plan, and not to the present policy.
const OWED_SINCE_ACCEPTANCE: &str = "The policy asked for that when the message was accepted";

/// The sender and recipients of a message from a protected domain. All these recipients get the
/// same content.
#[derive(Debug, Clone)]
pub(crate) struct OutboundMessage {
    pub(crate) domain: DomainName,
    signers: Arc<[DomainName]>,
    submitter: String,
    /// Whether an outsider may have chosen the From field, so that no signature may vouch for it.
    is_outsiders_mail: bool,
    is_signature_asked: bool,
    pub(crate) recipients: Vec<Addressee>,
}

/// The properties of a message's header and content that affect its protection.
#[derive(Debug)]
pub(crate) struct MessageFacts {
    is_protected: bool,
    pub(crate) is_encrypted: bool,
    is_invitation: bool,
    is_automatic_reply: bool,
    /// The From address, or why it is ambiguous. It is `None` if the header names no address.
    from: Result<Option<ReversePath>, &'static str>,
    /// The recipients that the header shows, in lower case.
    visible: String,
    /// The addresses in `visible` that have no quotes.
    visible_addresses: HashSet<String>,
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
        let visible = sealane_content::visible_recipients(message).to_lowercase();
        let words = visible.split(|c| c != '@' && !is_of_address(c));
        let visible_addresses = words.filter(|word| word.contains('@')).map(str::to_owned).collect();
        Self {
            is_protected,
            is_encrypted,
            is_invitation: sealane_content::is_invitation(message),
            is_automatic_reply: sealane_content::is_automatic_reply(message),
            from,
            visible,
            visible_addresses,
        }
    }

    /// Returns the canonical names of the From address, which choose the key that signs.
    pub(super) fn author(&self, policy: &PolicySnapshot) -> Vec<String> {
        let from = self.from.iter().flatten().find_map(ReversePath::mailbox);
        from.map_or_else(Vec::new, |from| policy.domains().canonical(from).names().collect())
    }

    /// Whether the document of `domain` exempts such a message from its signature and from `prefer`.
    fn is_exempt(&self, policy: &PolicySnapshot, domain: &DomainName) -> bool {
        policy.protections().of(domain).map(|rule| rule.document()).is_some_and(|document| {
            (self.is_invitation && document.exempts_invitations)
                || (self.is_automatic_reply && document.exempts_automatic_replies)
        })
    }

    /// Whether the message is exempt from the encryption that is preferred for `recipient`.
    fn is_exempt_for(&self, policy: &PolicySnapshot, recipient: &Addressee) -> bool {
        let owed = &recipient.owed;
        owed.encryption == Encryption::Preferred
            && !owed.is_asked
            && owed.documents.first().is_some_and(|domain| self.is_exempt(policy, domain))
    }

    /// Whether the header shows this recipient, or an address by which the message was sent to it. A match
    /// inside a longer address does not count.
    fn shows(&self, recipient: &Addressee) -> bool {
        let named = &recipient.named;
        let mailbox = recipient.mailbox.as_given().to_lowercase();
        let mut names = recipient.owed.names.iter().map(|name| &**name).chain([&**named, &*mailbox]);
        let has_quotes = named.contains(|c| c != '@' && !is_of_address(c));
        let is_whole = |(at, _): (usize, &str)| {
            let before = &self.visible[..at];
            let after = &self.visible[at + named.len()..];
            !before.ends_with(is_of_address) && !after.starts_with(is_of_address)
        };
        names.any(|name| self.visible_addresses.contains(name))
            || (has_quotes && self.visible.match_indices(named.as_str()).any(is_whole))
    }
}

/// Whether a character can be part of an address without quotes (RFC 5322 section 3.2.3).
fn is_of_address(c: char) -> bool {
    c.is_alphanumeric() || "!#$%&'*+-/=?^_`{|}~.".contains(c)
}

/// The reason why a message cannot be protected as required, and so must not be sent.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub(crate) struct ProtectionFailure {
    pub(crate) is_permanent: bool,
    pub(crate) text: String,
}

impl ProtectionFailure {
    pub(super) fn temporary(text: String) -> Self {
        Self { is_permanent: false, text }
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

    pub(super) fn apply(&self, format: Format, message: &[u8]) -> Result<Vec<u8>, ProtectError> {
        match self {
            RecipientKeys::Smime(certificates) => {
                let certificates: Vec<&[u8]> = certificates.iter().map(Vec::as_slice).collect();
                format.encrypt(message, &certificates)
            }
            RecipientKeys::Openpgp(keys) => format.encrypt_openpgp(message, keys),
        }
    }
}

/// How a message is signed and encrypted. The default leaves it unchanged.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    pub(crate) sign: Option<ContentFormat>,
    /// The Protection document that signs, if anything is signed.
    pub(super) signer: Option<DomainName>,
    pub(super) signature: Option<v1::AppliedKey>,
    /// The result of [`MessageFacts::author`].
    pub(super) author: Vec<String>,
    pub(crate) encryption: Option<RecipientKeys>,
    /// Each recipient's key, in the order of the recipients.
    pub(super) keys: Vec<v1::AppliedKey>,
    /// What is recorded for each recipient once the plan is carried out, in their order.
    pub(crate) handling: Vec<v1::Handling>,
    /// The numbers of the recipients for whom a Content rule relies on this encryption.
    pub(crate) encrypted_for_rules: Vec<u32>,
    pub(super) format: Format,
    /// Whether the signature is left out because the message is an invitation or an automatic reply.
    pub(super) is_exempt: bool,
    /// Why the message cannot be delivered yet: it lacks a signature that it is owed or that a Content rule
    /// demands, or a learnt certificate has not been checked. Acceptance ignores it.
    pub(super) obstacle: Option<ProtectionFailure>,
}

/// Signed, encrypted or decrypted content that is sent instead of the queue's copy.
pub(crate) struct RewrittenContent {
    pub(crate) bytes: Bytes,
    pub(crate) _reservation: Reservation,
}

impl fmt::Debug for RewrittenContent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RewrittenContent").finish_non_exhaustive()
    }
}

impl OutboundMessage {
    /// Plans the protection of `mail`. Returns `None` if there is nothing to protect.
    pub(crate) fn new(policy: &PolicySnapshot, mail: &Mail<'_>) -> Option<Self> {
        Some(Self::planned(policy, mail, policy.plan_protection(mail)?))
    }

    /// Creates the message from the `plan` that was made for `mail`.
    pub(crate) fn planned(policy: &PolicySnapshot, mail: &Mail<'_>, plan: ProtectionPlan) -> Self {
        let recipients = mail.recipients.iter().zip(plan.owed);
        Self {
            domain: plan.domain,
            signers: plan.signers.into(),
            is_signature_asked: plan.is_signature_asked,
            submitter: mail.submitter.to_owned(),
            is_outsiders_mail: policy.is_outsiders_mail(mail.submitter, mail.sender, mail.stored),
            recipients: recipients.map(|(r, owed)| Addressee::new(policy, r, owed)).collect(),
        }
    }

    /// Returns the same message for other recipients.
    fn to(&self, recipients: Vec<Addressee>) -> Self {
        Self {
            domain: self.domain.clone(),
            signers: self.signers.clone(),
            submitter: self.submitter.clone(),
            is_outsiders_mail: self.is_outsiders_mail,
            is_signature_asked: self.is_signature_asked,
            recipients,
        }
    }

    /// Takes the recipients that `is_selected` accepts out of the message, and returns the message to them.
    pub(crate) fn split_off(&mut self, is_selected: impl Fn(u32) -> bool) -> Self {
        let selected = self.recipients.extract_if(.., |r| is_selected(r.number)).collect();
        self.to(selected)
    }

    /// Whether encryption is required for any of the recipients.
    pub(crate) fn requires_encryption(&self) -> bool {
        self.recipients.iter().any(|r| r.owed.encryption == Encryption::Required)
    }

    /// Whether any document may sign the message.
    pub(super) fn has_signers(&self) -> bool {
        !self.signers.is_empty()
    }

    /// Returns the name of the document that signs the message, if any does.
    pub(super) fn signer(&self, facts: &MessageFacts) -> &DomainName {
        let author = facts.from.iter().flatten().find_map(|from| from.mailbox()?.domain());
        self.signers.iter().find(|own| Some(*own) == author).unwrap_or(&self.domain)
    }

    /// Splits the recipients by domain, as delivery does.
    pub(crate) fn by_destination(mut self) -> Vec<Self> {
        let mut parts: BTreeMap<Option<String>, Vec<Addressee>> = BTreeMap::new();
        for recipient in std::mem::take(&mut self.recipients) {
            let domain = recipient.mailbox.domain().map(ToString::to_string);
            parts.entry(domain).or_default().push(recipient);
        }
        parts.into_values().map(|part| self.to(part)).collect()
    }

    /// Plans a message whose Protection document has left the policy. It waits if it is owed anything.
    pub(super) fn plan_without_keys(&self, facts: &MessageFacts) -> Result<Plan, ProtectionFailure> {
        let lacks = |r: &Addressee| match r.owed.encryption {
            Encryption::Required if !facts.is_encrypted => Some("encrypted"),
            _ => (r.owed.signature || (self.is_signature_asked && !facts.is_protected)).then_some("signed"),
        };
        let Some((to, what)) = self.recipients.iter().find_map(|r| Some((&r.named, lacks(r)?))) else {
            return Ok(Plan::default());
        };
        Err(ProtectionFailure::temporary(format!(
            "Protection of {}: mail to {to} has to be {what}, and the document is gone. {OWED_SINCE_ACCEPTANCE}",
            self.domain
        )))
    }

    /// Returns the addresses whose keys must be looked up, because the policy has none and none was learnt.
    pub(super) fn unknown(&self, keys: &MessageKeys, lookup: Lookup) -> Vec<Mailbox> {
        let wanted =
            |r: &&Addressee| lookup.covers(r.owed.encryption) && matches!(r.learnt, Learnt::Nothing | Learnt::Invalid);
        // An expired key in the policy also counts: the operator has to supply its successor, and a
        // published key must not replace it.
        let unknown = self.recipients.iter().filter(wanted).filter(|r| keys.looks_up(r) && !keys.lists(r));
        unknown.flat_map(Addressee::lookup_addresses).collect()
    }

    pub(super) fn plan(
        &self,
        keys: &MessageKeys,
        signers: Signers<'_>,
        facts: &MessageFacts,
        discovered: &DiscoveredKeys,
        policy: &PolicySnapshot,
        now: u64,
    ) -> Result<Plan, ProtectionFailure> {
        let mut plan = Plan::default();
        let demands = Demand::all(policy, &self.recipients);
        let is_exempt =
            self.recipients.iter().all(|r| r.owed.encryption == Encryption::Never || facts.is_exempt_for(policy, r))
                && !demands.iter().any(Demand::asks_for_encryption);
        if !facts.is_encrypted && !is_exempt {
            (plan.encryption, plan.keys) = self.encryption(&demands, keys, signers, facts, discovered, now)?;
            let demanding = demands.iter().filter(|d| d.asks_for_encryption()).filter(|_| plan.encryption.is_some());
            plan.encrypted_for_rules = demanding.map(|d| d.to.number).collect();
            let mut waiting =
                self.recipients.iter().filter(|r| plan.encryption.is_some() || r.learnt == Learnt::Unreachable);
            let why = waiting.find_map(Addressee::waits_for_key);
            plan.obstacle =
                why.map(|why| ProtectionFailure::temporary(format!("Protection of {}: {why}", self.domain)));
        }
        // All recipients of a part have the same format.
        plan.format = self.recipients.first().map(|r| r.format).unwrap_or_default();
        plan.format.hides_subject &= plan.encryption.is_some();
        if !facts.is_protected {
            self.add_signature(&mut plan, &demands, signers, facts, policy)?;
        }
        Ok(plan)
    }

    fn add_signature(
        &self,
        plan: &mut Plan,
        demands: &[Demand<'_>],
        signers: Signers<'_>,
        facts: &MessageFacts,
        policy: &PolicySnapshot,
    ) -> Result<(), ProtectionFailure> {
        let is_owed = self.recipients.iter().any(|r| r.owed.signature);
        let is_demanded = is_owed || self.is_signature_asked || demands.iter().any(|d| !d.accepts_signed(None));
        plan.is_exempt = self.has_signers() && !is_demanded && facts.is_exempt(policy, self.signer(facts));
        if plan.is_exempt {
            return Ok(());
        }
        let signs = self.signers.contains(&self.domain);
        if signs
            && !self.is_outsiders_mail
            && let Err(why) = &facts.from
        {
            return Err(ProtectionFailure {
                is_permanent: true,
                text: format!("Protection of {}: the message cannot be signed, because {why}", self.domain),
            });
        }
        let usual = signers.signs(plan.encryption.as_ref().map(RecipientKeys::kind));
        let others = [ContentFormat::Smime, ContentFormat::Openpgp].map(|kind| signers.signs(Some(kind)));
        let is_taken = |kind: &Option<ContentFormat>| demands.iter().all(|d| d.accepts_signed(*kind));
        let kind = [usual].into_iter().chain(others).find(is_taken);
        let kind = kind.unwrap_or(usual);
        plan.sign = kind.filter(|_| !self.is_outsiders_mail);
        if plan.sign.is_some() && !self.may_sign(policy, facts) {
            tracing::info!(
                domain = %self.signer(facts),
                submitter = self.submitter,
                "message not signed: the From address is outside the domain or not allowed for the submitter"
            );
            plan.sign = None;
        }
        if self.is_signature_asked && plan.sign.is_none() && !is_owed {
            return Err(ProtectionFailure {
                is_permanent: true,
                text: format!(
                    "Protection of {}: the message has to be signed, and there is no key for its From address, \
                     or its submitter may not use that",
                    self.signer(facts)
                ),
            });
        }
        // Only rejecting rules count here. Unsigned mail that a rule held may be delivered once an
        // operator has released it.
        let mut rejecting = demands.iter().filter(|d| d.rule.otherwise() == Otherwise::Reject);
        let unsigned = rejecting.find(|d| !d.accepts_signed(plan.sign)).map(|d| {
            ProtectionFailure::temporary(format!(
                "Content rule {}: mail to {} has to be signed, and Protection of {} does not sign \
                 it as the rule asks",
                d.rule.name, d.to.named, self.domain
            ))
        });
        plan.obstacle = unsigned.or(plan.obstacle.take());
        let owed = self.recipients.iter().find(|r| r.owed.signature);
        if let Some(to) = owed.filter(|_| plan.sign.is_none() && plan.obstacle.is_none()) {
            plan.obstacle = Some(ProtectionFailure::temporary(format!(
                "Protection of {}: mail to {} has to be signed, and the policy has no key for it, \
                 or its submitter may no longer use the From address. {OWED_SINCE_ACCEPTANCE}",
                self.domain, to.named
            )));
        }
        Ok(())
    }

    fn may_sign(&self, policy: &PolicySnapshot, facts: &MessageFacts) -> bool {
        let mut authors = facts.from.iter().flatten();
        authors.any(|from| policy.may_sign(self.signer(facts), &self.submitter, from))
    }

    /// Chooses the keys to encrypt to, and returns them with their sources. The keys are `None` if
    /// the message is not encrypted. The recipients share one content, so it is encrypted for all
    /// of them or for none.
    fn encryption(
        &self,
        demands: &[Demand<'_>],
        keys: &MessageKeys,
        signers: Signers<'_>,
        facts: &MessageFacts,
        discovered: &DiscoveredKeys,
        now: u64,
    ) -> Result<(Option<RecipientKeys>, Vec<v1::AppliedKey>), ProtectionFailure> {
        let demands = || demands.iter().filter(|d| d.asks_for_encryption());
        let wishes = || self.recipients.iter().map(|r| (r, r.owed.encryption));
        let clear = Ok((None, Vec::new()));
        let Some((strictest, wish)) = wishes().max_by_key(|(_, wish)| *wish) else {
            return clear;
        };
        // If a Content rule demands encryption, it is required even where the domain only prefers
        // it.
        let demanded = demands().find(|d| d.to.owed.encryption == Encryption::Preferred);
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
                None => {
                    (format!("Protection of {}", strictest.owed.documents.first().unwrap_or(&self.domain)), strictest)
                }
            };
            let text = format!("{who}: mail to {} has to be encrypted, and {why}", to.named);
            // The operator who has changed the policy decides what becomes of such mail.
            let mut required = wishes().filter(|(_, wish)| *wish == Encryption::Required);
            let had_keys = self.recipients.iter().any(|r| r.owed.had_key);
            if had_keys || (demanded.is_none() && required.all(|(r, _)| r.owed.is_required_by_plan_only)) {
                let text = format!("{text}. {OWED_SINCE_ACCEPTANCE}");
                return Err(ProtectionFailure::temporary(text));
            }
            Err(ProtectionFailure { is_permanent, text })
        };
        let mut certificates = Vec::new();
        let mut openpgp = Vec::new();
        for recipient in &self.recipients {
            let chosen = match keys.choose(recipient, discovered, now) {
                Ok(chosen) => chosen,
                Err(why) => {
                    let name = &recipient.named;
                    return without(false, format!("the keys of {name} cannot be looked up now: {why}"));
                }
            };
            if chosen.is_empty() {
                return without(
                    true,
                    format!(
                        "{} has no known certificate or key that is valid and not revoked. \
                         Send to any other recipients separately",
                        recipient.named
                    ),
                );
            }
            certificates.extend(chosen.certificate);
            openpgp.extend(chosen.openpgp);
        }
        // An encrypted message names all its recipients' keys, which would reveal Bcc recipients.
        let hidden: Vec<_> = self.recipients.iter().filter(|r| !facts.shows(r)).collect();
        if self.recipients.len() > 1 && !hidden.is_empty() {
            // One who is owed encryption is here only if the key was not found a moment ago. The next
            // attempt makes a separate copy.
            let is_permanent = hidden.iter().any(|r| r.owed.encryption == Encryption::Never);
            let why = "others would learn of blind copies. Send these separately";
            return without(is_permanent, why.to_owned());
        }
        let all = self.recipients.len();
        let refusing = |kind| demands().find(|d| !d.accepts_encrypted(kind));
        let smime = (certificates.len() == all).then(|| refusing(ContentFormat::Smime));
        let pgp = (openpgp.len() == all).then(|| refusing(ContentFormat::Openpgp));
        // Mail programs verify a signature only inside encryption of its own kind.
        let signs_only_openpgp = signers.signs(None) == Some(ContentFormat::Openpgp);
        if matches!(smime, Some(None)) && !(signs_only_openpgp && matches!(pgp, Some(None))) {
            let record =
                |(der, source): &(Vec<u8>, _)| applied(ContentFormat::Smime, certificate_fingerprint(der), *source);
            let records = certificates.iter().map(record).collect();
            let mut certificates: Vec<_> = certificates.into_iter().map(|(der, _)| der).collect();
            certificates.sort();
            certificates.dedup();
            Ok((Some(RecipientKeys::Smime(certificates)), records))
        } else if matches!(pgp, Some(None)) {
            let record = |(key, source): &(RecipientKey, _)| {
                applied(ContentFormat::Openpgp, key.fingerprint().to_vec(), *source)
            };
            let records = openpgp.iter().map(record).collect();
            let keys = openpgp.into_iter().map(|(key, _)| key).collect();
            Ok((Some(RecipientKeys::Openpgp(keys)), records))
        } else if let Some(Demand { rule, .. }) = smime.or(pgp).flatten() {
            let why = format!("no key is of a kind that rule {} takes", rule.name);
            without(true, why)
        } else {
            let why = "some recipients have S/MIME and others OpenPGP. Send to them separately";
            without(true, why.to_owned())
        }
    }
}

fn applied(format: ContentFormat, fingerprint: Vec<u8>, source: Source) -> v1::AppliedKey {
    v1::AppliedKey { format: format.as_str().to_owned(), fingerprint: fingerprint.into(), source: source.to_string() }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use sealane_policy::{FinalRecipient, Owed};

    #[test]
    fn readers_see_whole_addresses_however_the_client_wrote_them() {
        let facts = MessageFacts::of(b"To: Joann <Joann+x@b.example>,bob@b.example\r\n\r\n");
        let policy = PolicySnapshot::new(1, []).unwrap();
        for (mailbox, orcpt, shown) in [
            ("bob@b.example", "", true),
            ("joann+x@b.example", "rfc822;joann+2Bx@b.example", true),
            ("someone@c.example", "rfc822;bob@b.example", true),
            ("ann+x@b.example", "", false),
            ("bob@b.exam", "", false),
            ("eve@b.example", "", false),
        ] {
            let recipient = FinalRecipient::new(0, Mailbox::parse(mailbox).unwrap(), orcpt);
            let recipient = Addressee::new(&policy, &recipient, Owed::default());
            assert_eq!(facts.shows(&recipient), shown, "{mailbox} {orcpt}");
        }
    }
}
