//! The signatures and encryption that Content rules require of an outbound message. A rule may have
//! accepted the message only because the relay will sign or encrypt it, so every delivery attempt
//! has to meet the rule again.
use super::addressee::Addressee;
use sealane_content::ContentFormat;
use sealane_policy::{ContentRule, PolicySnapshot};
use sealane_wire::v1::{ContentDocument, content_document::Protection};

/// A rule that rejects or holds mail, and a recipient to whom it applies.
#[derive(Debug, Clone, Copy)]
pub(super) struct Demand<'a> {
    pub(super) rule: &'a ContentDocument,
    pub(super) to: &'a Addressee,
}

impl<'a> Demand<'a> {
    /// Returns the rules that the plan has for each recipient.
    pub(super) fn all(policy: &'a PolicySnapshot, recipients: &'a [Addressee]) -> Vec<Self> {
        let mut all = Vec::new();
        for to in recipients {
            let rules = to.owed.content_rules.iter().filter_map(|name| policy.contents().get(name));
            all.extend(rules.map(ContentRule::document).map(|rule| Self { rule, to }));
        }
        all
    }

    /// Whether the rule accepts mail that the relay signs in this format. `None` means unsigned
    /// mail.
    pub(super) fn accepts_signed(&self, kind: Option<ContentFormat>) -> bool {
        self.rule.signed.is_empty() || kind.is_some_and(|k| self.rule.signed().any(|p| is(p, k)))
    }

    /// Whether the rule accepts mail that is encrypted in this format.
    pub(super) fn accepts_encrypted(&self, kind: ContentFormat) -> bool {
        self.rule.encrypted().any(|p| is(p, kind))
    }

    /// Whether the rule requires encryption.
    pub(super) fn asks_for_encryption(&self) -> bool {
        !self.rule.encrypted.is_empty()
    }
}

fn is(protection: Protection, kind: ContentFormat) -> bool {
    matches!(
        (protection, kind),
        (Protection::Smime, ContentFormat::Smime)
            | (Protection::Openpgp, ContentFormat::Openpgp)
            | (Protection::Pem, ContentFormat::Pem)
    )
}
