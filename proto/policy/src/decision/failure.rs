//! The texts of the decisions that keep a message from leaving.
use super::{
    Author, KeyState, Message, Reader,
    facts::taken,
    table::{Formats, Need, Obstacle, SignatureFault},
};
use crate::Encryption;

/// The end of the text of a failure that is due to the stored plan, and not to the present policy.
const OWED_SINCE_ACCEPTANCE: &str = "The policy asked for that when the message was accepted";
const DOCUMENT_IS_GONE: &str = "the document is gone";

/// The reason why a message cannot be protected as required, and so must not be sent.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct ProtectionFailure {
    pub is_permanent: bool,
    /// Whether the recipients' keys are the cause, and not our own.
    pub(crate) lacks_encryption: bool,
    pub text: String,
}

impl ProtectionFailure {
    pub fn temporary(text: String) -> Self {
        Self { is_permanent: false, lacks_encryption: false, text }
    }

    /// Returns the failure for a `domain` whose keys cannot be used. Mail waits until the policy is corrected.
    pub fn unusable_keys(domain: &str, why: impl std::fmt::Display) -> Self {
        Self::temporary(format!("Protection of {domain} does not work: {why}. Its policy document has to be corrected"))
    }

    /// Returns the enhanced status code X.7.5, "cryptographic failure" (RFC 3463 section 3.8).
    pub fn status(&self) -> (u8, u16, u16) {
        (if self.is_permanent { 5 } else { 4 }, 7, 5)
    }

    /// Returns the reply to a client whose message fails in this way.
    pub fn reply(self) -> sealane_types::Reply {
        sealane_types::Reply::new(if self.is_permanent { 550 } else { 451 }, self.status(), self.text)
    }
}

impl Message<'_> {
    pub(super) fn unencrypted(
        &self,
        readers: &[&Reader<'_>],
        obstacle: Obstacle,
        need: Need,
        is_permanent: bool,
    ) -> ProtectionFailure {
        let failure = |text| ProtectionFailure { is_permanent, lacks_encryption: true, text };
        let domain = &self.plan.domain;
        let needy = readers.iter().filter(|r| self.needs_key(r)).max_by_key(|r| r.encryption());
        let is_delay = matches!(obstacle, Obstacle::UnreachableCluster | Obstacle::UncheckedCertificate);
        let why = self.describe(readers, obstacle);
        let Some(to) = needy.filter(|_| !is_delay) else {
            return failure(format!("Protection of {domain}: {why}"));
        };
        let who = match self.encrypting_rule(to).filter(|_| to.encryption() == Encryption::Preferred) {
            Some(rule) => format!("Content rule {}", rule.name),
            None => format!("Protection of {}", to.owed.documents.first().unwrap_or(domain)),
        };
        let text = format!("{who}: mail to {} has to be encrypted, and {why}", to.named);
        failure(if need == Need::Promised { format!("{text}. {OWED_SINCE_ACCEPTANCE}") } else { text })
    }

    fn describe(&self, readers: &[&Reader<'_>], obstacle: Obstacle) -> String {
        let cause = readers.iter().find(|r| self.obstacle(r) == Some(obstacle));
        let name = cause.map_or("", |r| r.named);
        let rule = cause.and_then(|r| self.policy.deciding_rule(r.owed));
        let detail = match cause.map(|r| &r.key) {
            Some(KeyState::Unanswered(why) | KeyState::Unchecked(why)) => why,
            _ => "the control plane does not answer",
        };
        let no_key = format!("{name} has no known certificate or key that is valid and not revoked");
        match obstacle {
            Obstacle::UnreachableCluster => "the control plane has not said which certificates were learnt".to_owned(),
            Obstacle::UncheckedCertificate => format!("the learnt certificate of {name} cannot be checked: {detail}"),
            Obstacle::FailedLookup => format!("the keys of {name} cannot be looked up now: {detail}"),
            Obstacle::NoKey => match rule {
                None => DOCUMENT_IS_GONE.to_owned(),
                Some(rule) if rule.document().pickup && self.needs_checkable_signature() => {
                    format!("{no_key}. Mail that has to be signed is not kept for pick-up")
                }
                Some(_) => format!("{no_key}. Send to any other recipients separately"),
            },
            Obstacle::BlindCopy | Obstacle::NewBlindCopy => {
                "others would learn of blind copies. Send these separately".to_owned()
            }
            Obstacle::MixedFormats => {
                "some recipients have S/MIME and others OpenPGP. Send to them separately".to_owned()
            }
            Obstacle::RefusedFormat => {
                let mut left = readers.iter().fold(Formats::ALL, |all, r| all.and(r.key.formats()));
                let mut rules = readers.iter().flat_map(|r| self.content_rules(r));
                let refusing = rules.find(|rule| {
                    left = left.and(taken(&rule.encrypted));
                    left == Formats::NONE
                });
                format!("no key is of a kind that rule {} takes", refusing.map_or("", |rule| &rule.name))
            }
        }
    }

    pub(super) fn signature_awaited(&self, readers: &[&Reader<'_>], author: &Author<'_>) -> ProtectionFailure {
        let signer = author.signer;
        if let Some((rule, to)) = readers.iter().find_map(|r| Some((&self.signing_rule(r)?.name, r.named))) {
            return ProtectionFailure::temporary(format!(
                "Content rule {rule}: mail to {to} has to be signed, and Protection of {signer} does not sign it as the \
                 rule asks"
            ));
        }
        let to = readers.iter().find(|r| r.owed.signature).or(readers.first()).map_or("", |r| r.named);
        let why = if self.is_signer_gone() {
            DOCUMENT_IS_GONE
        } else {
            "the policy has no key for it, or its submitter may no longer use the From address"
        };
        ProtectionFailure::temporary(format!(
            "Protection of {signer}: mail to {to} has to be signed, and {why}. {OWED_SINCE_ACCEPTANCE}"
        ))
    }

    pub(super) fn signature_refused(&self, author: &Author<'_>, fault: SignatureFault) -> ProtectionFailure {
        let why = match fault {
            SignatureFault::AmbiguousAuthor => {
                &format!("cannot be signed, because {}", author.ambiguity.unwrap_or_default())
            }
            SignatureFault::NoKey => {
                "has to be signed, and there is no key for its From address, or its submitter may not use that"
            }
            SignatureFault::OtherFormat => {
                "has to be signed, and its author has no key in the format of its encryption. No mail program would \
                 check another signature"
            }
        };
        let text = format!("Protection of {}: the message {why}", author.signer);
        ProtectionFailure { is_permanent: true, lacks_encryption: false, text }
    }
}
