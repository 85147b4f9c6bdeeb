//! Sums up the recipients of one content in the facts that the tables take.
use super::{
    Arrival, Author, Formats, KeyFormat, KeyState, Message, Reader,
    table::{EncryptionFacts, Keys, Need, Obstacle, SignatureFacts, SignatureNeed},
};
use crate::{ContentRule, Encryption, ProtectionRule};
use sealane_records::v1::{
    ContentDocument,
    content_document::{Otherwise, Protection},
};

/// Returns the formats in a list of a Content rule. A rule without the list takes all.
pub(super) fn taken(list: &[i32]) -> Formats {
    let has = |format: Protection| list.is_empty() || list.contains(&format.into());
    Formats { smime: has(Protection::Smime), openpgp: has(Protection::Openpgp) }
}

fn common(formats: impl Iterator<Item = Formats>) -> Formats {
    formats.fold(Formats::ALL, Formats::and)
}

impl<'a> Message<'a> {
    /// Returns the Content rules that apply to `reader`, except those that only tag.
    pub(super) fn content_rules(&self, reader: &Reader<'_>) -> impl Iterator<Item = &'a ContentDocument> {
        let contents = self.policy.contents();
        reader.owed.content_rules.iter().filter_map(|name| contents.get(name)).map(ContentRule::document)
    }

    /// Returns the first Content rule that asks for encryption for `reader`.
    pub fn encrypting_rule(&self, reader: &Reader<'_>) -> Option<&'a ContentDocument> {
        self.content_rules(reader).find(|rule| !rule.encrypted.is_empty())
    }

    /// Returns a Content rule that would have rejected the message without our signature. One that only holds mail does
    /// not count, because an operator has released the message.
    pub(super) fn signing_rule(&self, reader: &Reader<'_>) -> Option<&'a ContentDocument> {
        self.content_rules(reader).find(|rule| self.relies_on_signature(rule))
    }

    fn relies_on_signature(&self, rule: &ContentDocument) -> bool {
        self.is_queued
            && self.content.arrival == Arrival::Plain
            && rule.otherwise() == Otherwise::Reject
            && !rule.signed.is_empty()
    }

    fn exempts(&self, rule: Option<&ProtectionRule>) -> bool {
        rule.map(ProtectionRule::document).is_some_and(|document| {
            (self.content.is_invitation && document.exempts_invitations)
                || (self.content.is_automatic_reply && document.exempts_automatic_replies)
        })
    }

    /// Whether the message is exempt from the encryption that is preferred for `reader`.
    pub(super) fn is_exempt(&self, reader: &Reader<'_>) -> bool {
        reader.encryption() == Encryption::Preferred
            && !reader.owed.is_asked
            && self.exempts(self.policy.deciding_rule(reader.owed))
    }

    /// Whether `reader` gets no message without a key. A Content rule turns a preference into that.
    pub(super) fn needs_key(&self, reader: &Reader<'_>) -> bool {
        !reader.is_own_mailbox && (self.policy.needs_key(reader.owed) || self.would_be_downgraded(reader))
    }

    /// Whether `reader` has lost its key, and `neverDowngrade` therefore turns a preference into a requirement.
    pub(super) fn would_be_downgraded(&self, reader: &Reader<'_>) -> bool {
        reader.has_had_key
            && reader.key.formats() == Formats::NONE
            && self.policy.never_downgrades(reader.owed)
            && !self.is_exempt(reader)
    }

    /// Whether a web page may stand in for the mail. It has no signature or encryption for a rule to accept.
    pub fn may_be_web_page(&self, reader: &Reader<'_>) -> bool {
        reader.owed.content_rules.is_empty() && !self.needs_checkable_signature()
    }

    pub(super) fn needs_checkable_signature(&self) -> bool {
        self.plan.is_signature_asked && self.plan.checkable_signature.is_some()
    }

    /// Whether `reader` picks the message up if it has no key. One who had a key at acceptance waits for it instead.
    pub(super) fn may_pick_up(&self, reader: &Reader<'_>) -> bool {
        self.policy.deciding_rule(reader.owed).is_some_and(|rule| rule.document().pickup)
            && reader.exception().is_none()
            && !reader.owed.had_key
            && self.may_be_web_page(reader)
    }

    fn need(&self, readers: &[&Reader<'_>]) -> Need {
        let is_never = |r: &&Reader<'_>| r.encryption() == Encryption::Never;
        let is_exempt = |r: &&Reader<'_>| (is_never(r) || self.is_exempt(r)) && self.encrypting_rule(r).is_none();
        let required = || readers.iter().filter(|r| r.encryption() == Encryption::Required);
        if readers.iter().any(|r| self.needs_key(r)) {
            let is_left_by_policy =
                |r: &&Reader<'_>| r.owed.is_required_by_plan_only || self.policy.deciding_rule(r.owed).is_none();
            let is_promised = readers.iter().any(|r| r.owed.had_key)
                || (required().next().is_some() && required().all(is_left_by_policy));
            if is_promised { Need::Promised } else { Need::Required }
        } else if readers.iter().all(is_never) {
            Need::NotAsked
        } else if readers.iter().all(is_exempt) {
            Need::Exempt
        } else if readers.iter().any(is_never) {
            Need::PreferredForSome
        } else {
            Need::Preferred
        }
    }

    /// Returns what keeps one recipient's own key from being used, if anything does.
    pub(super) fn obstacle(&self, reader: &Reader<'_>) -> Option<Obstacle> {
        match reader.key {
            KeyState::Unreachable if self.is_queued => Some(Obstacle::UnreachableCluster),
            KeyState::Unreachable | KeyState::Unanswered(_) => Some(Obstacle::FailedLookup),
            KeyState::Missing(_) => Some(Obstacle::NoKey),
            KeyState::Unchecked(_) if self.is_queued => Some(Obstacle::UncheckedCertificate),
            KeyState::Unchecked(_) | KeyState::Found(_) => None,
        }
    }

    /// Returns the formats in which `reader` has a key that its Content rules take.
    pub(super) fn usable_formats(&self, reader: &Reader<'_>) -> Formats {
        common(self.content_rules(reader).map(|rule| taken(&rule.encrypted))).and(reader.key.formats())
    }

    /// The order of the recipients does not matter, and an obstacle that may pass comes before one that will not.
    pub(super) fn keys(&self, readers: &[&Reader<'_>]) -> Keys {
        let has = |obstacle| readers.iter().any(|r| self.obstacle(r) == Some(obstacle));
        let own = [Obstacle::UnreachableCluster, Obstacle::FailedLookup, Obstacle::NoKey].into_iter().find(|o| has(*o));
        let blind = || readers.iter().filter(|r| readers.len() > 1 && !r.is_shown);
        let usable = common(readers.iter().map(|r| self.usable_formats(r)));
        let obstacle = match (own, usable.best()) {
            (Some(obstacle), _) => obstacle,
            _ if blind().any(|r| r.encryption() == Encryption::Never) => Obstacle::BlindCopy,
            _ if blind().next().is_some() => Obstacle::NewBlindCopy,
            (_, None) if common(readers.iter().map(|r| r.key.formats())) == Formats::NONE => Obstacle::MixedFormats,
            (_, None) => Obstacle::RefusedFormat,
            _ if has(Obstacle::UncheckedCertificate) => Obstacle::UncheckedCertificate,
            _ if usable == Formats::ALL => return Keys::Both,
            (_, Some(format)) => return Keys::One(format),
        };
        Keys::Lacking(obstacle)
    }

    pub(super) fn encryption_facts(&self, readers: &[&Reader<'_>], signing: Formats) -> EncryptionFacts {
        let mut keyless = readers.iter().filter(|r| matches!(r.key, KeyState::Missing(_)));
        EncryptionFacts {
            is_ciphertext: self.content.arrival.is_encrypted(),
            need: self.need(readers),
            keys: self.keys(readers),
            may_pick_up: keyless.all(|r| self.may_pick_up(r)),
            signing,
        }
    }

    /// Returns the formats of the author's keys, as far as the Content rules of `readers` take them.
    pub(super) fn signing_formats(&self, readers: &[&Reader<'_>], author: &Author<'_>) -> Formats {
        let rules = || readers.iter().flat_map(|r| self.content_rules(r));
        let own = author.keys.unwrap_or(Formats::NONE);
        let for_all = common(rules().map(|rule| taken(&rule.signed))).and(own);
        if for_all != Formats::NONE {
            return for_all;
        }
        common(rules().filter(|rule| self.relies_on_signature(rule)).map(|rule| taken(&rule.signed))).and(own)
    }

    /// Whether no document that could have signed the message is left.
    pub(super) fn is_signer_gone(&self) -> bool {
        self.plan.signers.is_empty() && self.policy.protections().of(&self.plan.domain).is_none()
    }

    pub(super) fn signature_facts(
        &self,
        readers: &[&Reader<'_>],
        author: &Author<'_>,
        keys: Formats,
        encryption: Option<KeyFormat>,
    ) -> SignatureFacts {
        let plan = self.plan;
        let is_promised = readers.iter().any(|r| r.owed.signature);
        let had_keys =
            plan.checkable_signature.map(|had| Formats { smime: had.had_smime_key, openpgp: had.had_openpgp_key });
        let lacked_key = had_keys.zip(encryption).is_some_and(|(had, f)| had.and(Formats::only(f)) == Formats::NONE);
        let is_demanded = readers.iter().flat_map(|r| self.content_rules(r)).any(|rule| !rule.signed.is_empty());
        let need = if readers.iter().any(|r| self.signing_rule(r).is_some()) {
            SignatureNeed::Promised
        } else if plan.is_signature_asked {
            if is_promised || self.is_signer_gone() { SignatureNeed::Promised } else { SignatureNeed::Required }
        } else if is_promised {
            if lacked_key { SignatureNeed::PromisedInOtherFormat } else { SignatureNeed::Promised }
        } else if plan.signers.is_empty() {
            SignatureNeed::NotAsked
        } else if !is_demanded && self.exempts(self.policy.protections().of(author.signer)) {
            SignatureNeed::Exempt
        } else {
            SignatureNeed::Usual
        };
        let vouches = plan.signers.contains(&plan.domain) && !plan.is_outsiders_mail;
        SignatureFacts {
            need,
            arrival: self.content.arrival,
            keys,
            encryption,
            is_author_ambiguous: vouches && author.ambiguity.is_some(),
            is_lenient: (is_promised || plan.is_signature_asked) && had_keys.is_none(),
        }
    }
}
