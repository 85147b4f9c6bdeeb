//! What relays and operators did to a message, in the words that commands, the console and proofs share.
use crate::v1::{self, Omission, content_check::Basis, decision::Kind};
use std::fmt::Write;

impl Omission {
    /// Returns what follows "not signed" or "not encrypted". It says "by the relay" wherever the message
    /// may have arrived with that protection.
    fn text(self) -> &'static str {
        match self {
            Self::Unspecified | Self::Withheld => "",
            Self::NotAsked => " by the relay: the policy did not ask for it",
            Self::NotSubmitted => " by the relay: the message came from another server",
            Self::Forwarded => " by the relay: the submitter may only be forwarding the message",
            Self::NoAuthor => " by the relay: the From field has no address",
            Self::SeveralFromFields => " by the relay: the message has several From fields",
            Self::InvalidFromDomain => " by the relay: the From address has no valid domain",
            Self::AuthorNotAllowed => " by the relay: the submitter may not use the From address",
            Self::HeaderTooLong => " by the relay: the header is too long",
            Self::BinaryContent => " by the relay: the content is binary",
            Self::NoDkimKey => " by the relay: the domain of the From address has no active key",
            Self::UnusableDkimKey => " by the relay: the domain's keys could not be used",
            Self::NoSigningKey => ": there was no key for the From address",
            Self::OtherFormat => ": the author had no key in the format of the encryption",
            Self::ArrivedProtected => " by the relay: the message arrived signed or encrypted",
            Self::ArrivedEncrypted => " by the relay: the message arrived encrypted",
            Self::NoRecipientKey => ": no key of the recipient was known",
            Self::ExpiredCertificate => ": the certificate had expired",
            Self::InvalidKey => ": the recipient's key was expired, revoked or not for encryption",
            Self::FailedLookup => ": the recipient's key could not be looked up",
            Self::Excepted => " by the relay: the policy excepts this recipient",
            Self::Exempt => " by the relay: the policy exempts invitations or automatic replies",
            Self::OwnMailbox => " by the relay: it would decrypt the message for this mailbox",
            Self::NotChecked => " by the relay: it did not check SPF, DKIM and DMARC",
            Self::AuthorChanged => " by the relay: From does not name just the author that it checked",
            Self::ChainEnded => " by the relay: the ARC chain had failed before, or is full",
            Self::NoSealingKey => " by the relay: the route's domain has no active RSA key",
            Self::SharedContent => ": the same key or format did not serve all who share the content",
        }
    }
}

impl v1::AppliedKey {
    /// Returns the fingerprint in hexadecimal, in upper case for OpenPGP as gpg prints it.
    pub fn fingerprint_text(&self) -> String {
        let mut text = String::new();
        for byte in &self.fingerprint {
            let _ = write!(text, "{byte:02x}");
        }
        match self.format.as_str() {
            "openpgp" => text.to_ascii_uppercase(),
            _ => text,
        }
    }

    fn summary(&self, verb: &str) -> String {
        match self.source.as_str() {
            "" => format!("{} {verb}", self.format),
            source => format!("{} {verb}, key from {source}", self.format),
        }
    }

    fn text(&self, verb: &str) -> String {
        let summary = self.summary(verb);
        let fingerprint = self.fingerprint_text();
        match self.format.as_str() {
            _ if fingerprint.is_empty() => summary,
            "openpgp" => format!("{summary}, fingerprint {fingerprint}"),
            _ => format!("{summary}, certificate SHA-256 {fingerprint}"),
        }
    }
}

/// Describes one kind of protection. The text is empty if the record says nothing of it.
fn describe(verb: &str, key: Option<&v1::AppliedKey>, omission: Omission) -> String {
    match (key, omission) {
        (Some(key), _) => key.text(verb),
        (None, Omission::Unspecified) => String::new(),
        (None, omission) => format!("not {verb}{}", omission.text()),
    }
}

/// Joins the words that are not empty, and appends the reason in parentheses if there is one.
pub fn with_reason(words: &[&str], reason: &str) -> String {
    let words: Vec<&str> = words.iter().copied().filter(|w| !w.is_empty()).collect();
    match reason {
        "" => words.join(" "),
        reason => format!("{} ({reason})", words.join(" ")),
    }
}

impl v1::ContentCheck {
    /// Returns the finding as a statement has it: "court smime encrypted signed=pass ann@a.example".
    pub fn line(&self) -> String {
        let signed = format!("signed={}", self.signed);
        let encrypted = if self.encrypted { "encrypted" } else { "" };
        let words: [&str; 5] = [&self.rule, &self.kind, encrypted, &signed, &self.signer];
        with_reason(&words, &self.reason)
    }
}

impl v1::Handling {
    /// Returns the value of [`v1::Reply::protection`].
    pub fn summary(&self) -> String {
        let decryption = self.decryption.iter().filter(|d| !d.format.is_empty());
        let decrypted = decryption.map(|d| format!("{} decrypted", d.format));
        let signed = self.signature.iter().map(|key| key.summary("signed"));
        let encrypted = self.encryption.iter().map(|key| key.summary("encrypted"));
        let all: Vec<_> = decrypted.chain(signed).chain(encrypted).collect();
        all.join("; ")
    }

    /// Says whether the relay added DKIM signatures, and with which keys or why not.
    pub fn dkim_text(&self) -> String {
        match self.dkim_keys.as_slice() {
            [] => describe("signed", None, self.no_dkim()),
            keys => format!("signed with {}", keys.join(", ")),
        }
    }

    /// Like [`Self::dkim_text`], for an ARC set.
    pub fn arc_text(&self) -> String {
        match self.arc_key.as_str() {
            "" => describe("sealed", None, self.no_arc()),
            key => format!("sealed with {key}"),
        }
    }

    /// Like [`Self::dkim_text`], for an S/MIME or OpenPGP signature.
    pub fn signature_text(&self) -> String {
        describe("signed", self.signature.as_ref(), self.no_signature())
    }

    /// Like [`Self::dkim_text`], for the encryption.
    pub fn encryption_text(&self) -> String {
        describe("encrypted", self.encryption.as_ref(), self.no_encryption())
    }

    /// Returns all facts, each with the name of its line in a statement.
    pub fn lines(&self) -> Vec<(&'static str, String)> {
        let mut lines = Vec::new();
        if let Some(decryption) = &self.decryption {
            let result = match decryption.format.as_str() {
                "" => format!("not decrypted: {}", decryption.failure),
                format => format!("{format} decrypted"),
            };
            lines.push(("decryption", result));
            let verdict = |c: &v1::MailCheck| with_reason(&[&c.method, &c.result, &c.about], &c.reason);
            lines.extend(decryption.verdicts.iter().map(|c| ("decrypted-check", verdict(c))));
            lines.extend(decryption.content.iter().map(|c| ("decrypted-content", c.line())));
            lines.push(("overruled", decryption.overruled.clone()));
        }
        lines.extend([
            ("signature", self.signature_text()),
            ("encryption", self.encryption_text()),
            ("dkim", self.dkim_text()),
            ("arc", self.arc_text()),
        ]);
        lines.retain(|(_, text)| !text.is_empty());
        lines
    }

    /// Removes the reason that reveals other recipients.
    pub fn hide_other_recipients(&mut self) {
        if self.no_encryption() == Omission::SharedContent {
            self.set_no_encryption(Omission::Withheld);
        }
    }
}

impl v1::Decision {
    /// Returns the keyword in JSON, which is stable across versions.
    pub fn word(&self) -> &'static str {
        match self.kind() {
            Kind::Unprotect => "unprotect",
            Kind::Release => "release",
            Kind::EndQuarantine => "release-from-quarantine",
            Kind::Unspecified => "unknown",
        }
    }

    /// Returns a sentence without the time, such as "admin/ann released it from quarantine".
    pub fn text(&self) -> String {
        let what = match self.kind() {
            Kind::Unprotect => "dropped the signature and encryption that were planned",
            Kind::Release => "released it, although a check at acceptance had held it",
            Kind::EndQuarantine => "released it from quarantine",
            Kind::Unspecified => "overruled the policy",
        };
        format!("{} {what}", self.actor)
    }
}

impl v1::RecipientRecord {
    /// Records a decision, unless the recipient has one of its kind.
    pub fn decide(&mut self, kind: Kind, actor: &str, at_ms: u64) {
        if self.decisions.iter().all(|d| d.kind() != kind) {
            self.decisions.push(v1::Decision { kind: kind.into(), actor: actor.to_owned(), at_ms });
        }
    }
}

impl v1::EntryRecord {
    /// Whether a finding may be about what the relay was going to do. An older relay stored only a text for
    /// its encryption, and nothing that tells its signature from the submitter's.
    pub fn is_planned(&self, check: &v1::ContentCheck) -> bool {
        match check.basis() {
            Basis::Arrived => false,
            Basis::Planned => true,
            Basis::Unspecified => {
                !self.submitter.is_empty() && (check.signed == "pass" || check.reason == "the relay encrypts it")
            }
        }
    }
}

impl v1::MessageHistory {
    /// Returns the findings of Content rules at acceptance, each with whether it is only a plan. Plans are
    /// left out once the outcome of every recipient is on record.
    pub fn content_checks(&self) -> impl Iterator<Item = (&v1::ContentCheck, bool)> {
        let is_recorded = |p: &v1::MessageHistoryPart| p.reply.as_ref().is_some_and(|r| r.handling.is_some());
        let has_outcomes = !self.recipients.is_empty() && self.recipients.iter().all(is_recorded);
        let all = self.entry.iter().flat_map(|e| e.content.iter().map(|c| (c, e.is_planned(c))));
        all.filter(move |(_, is_planned)| !(*is_planned && has_outcomes))
    }
}
