//! Turns the decision about a content into the keys that carry it out, and into its record. It does no I/O.
use super::{
    DiscoveredKeys, MessageFacts, OutboundMessage, ProtectionFailure, Protector,
    finder::Source,
    keys::{ChosenKeys, Signers},
};
use crate::memory::budget::Reservation;
use bytes::Bytes;
use sealane_content::{ContentFormat, Format, ProtectError, RecipientKey, certificate_fingerprint};
use sealane_mutants::mutant;
use sealane_policy::{
    FormatChoice, PolicySnapshot,
    decision::{Author, Formats, KeyFormat, Reader, Treatment},
};
use sealane_types::{DomainName, ReversePath};
use sealane_wire::v1::{self, Omission};
use std::fmt;

/// The certificates or OpenPGP keys to which the content is encrypted.
#[derive(Debug)]
pub(crate) enum RecipientKeys {
    Smime(Vec<Vec<u8>>),
    Openpgp(Vec<RecipientKey>),
}

impl RecipientKeys {
    /// Takes each recipient's key of this `format`. Also returns their records, in the same order.
    fn new(format: KeyFormat, chosen: impl Iterator<Item = ChosenKeys>) -> (Self, Vec<v1::AppliedKey>) {
        let record = |fingerprint: Vec<u8>, source: Source| v1::AppliedKey {
            format: content_format(format).as_str().to_owned(),
            fingerprint: fingerprint.into(),
            source: source.to_string(),
        };
        match format {
            KeyFormat::Smime => {
                let certificates = chosen.filter_map(|keys| keys.certificate);
                let (records, mut certificates): (_, Vec<_>) =
                    certificates.map(|(der, source)| (record(certificate_fingerprint(&der), source), der)).unzip();
                certificates.sort();
                certificates.dedup();
                (Self::Smime(certificates), records)
            }
            KeyFormat::Openpgp => {
                let keys = chosen.filter_map(|keys| keys.openpgp);
                let (records, keys) =
                    keys.map(|(key, source)| (record(key.fingerprint().to_vec(), source), key)).unzip();
                (Self::Openpgp(keys), records)
            }
        }
    }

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

fn content_format(format: KeyFormat) -> ContentFormat {
    match format {
        KeyFormat::Smime => ContentFormat::Smime,
        KeyFormat::Openpgp => ContentFormat::Openpgp,
    }
}

/// How a message is signed and encrypted.
#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) sign: Option<ContentFormat>,
    /// The Protection document that signs, if anything is signed.
    pub(super) signer: DomainName,
    /// The result of [`MessageFacts::author_names`].
    pub(super) author: Vec<String>,
    /// The formats in which the author has keys.
    pub(crate) author_formats: Formats,
    pub(crate) encryption: Option<RecipientKeys>,
    /// What is recorded for each recipient once the plan is carried out, in their order.
    pub(crate) handling: Vec<v1::Handling>,
    /// The numbers of the recipients for whom a Content rule relies on this encryption.
    pub(crate) encrypted_for_rules: Vec<u32>,
    pub(super) format: Format,
}

impl Plan {
    /// Whether it signs or encrypts.
    pub(crate) fn changes_content(&self) -> bool {
        self.sign.is_some() || self.encryption.is_some()
    }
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

/// Returns the format of a content. All its `readers` have the same.
fn format_of(policy: &PolicySnapshot, readers: &[Reader<'_>], is_encrypted: bool) -> Format {
    let choices = readers.first().map(|first| policy.format_choices(first.owed, first.address)).unwrap_or_default();
    Format {
        aes_gcm: choices.contains(&FormatChoice::AesGcm),
        rsa_oaep: choices.contains(&FormatChoice::RsaOaep),
        rsa_pss: choices.contains(&FormatChoice::RsaPss),
        hides_subject: is_encrypted && choices.contains(&FormatChoice::HiddenSubject),
    }
}

impl Protector {
    /// Decides how a message is signed and encrypted for the recipients of `outbound`, who share one content.
    pub(crate) fn plan(
        &self,
        policy: &PolicySnapshot,
        outbound: &OutboundMessage,
        facts: &MessageFacts,
        discovered: &DiscoveredKeys,
        now: u64,
    ) -> Result<Plan, ProtectionFailure> {
        let keys = self.message_keys(policy, outbound)?;
        let signer = outbound.plan.signer(facts.author().and_then(ReversePath::mailbox));
        let unusable = |e| Self::unusable(signer.as_str(), &e);
        let names = facts.author_names(policy);
        let rule = policy.signing_rule(&outbound.plan, &outbound.submitter, facts.author());
        let own = rule.ok().map(|rule| self.keys(policy, rule)).transpose()?;
        let signers = own.as_ref().map(|own| own.signers(&names, now)).transpose();
        let signers: Signers<'_> = signers.map_err(unusable)?.unwrap_or_default();
        let author =
            Author { signer, keys: rule.map(|_| signers.formats()), ambiguity: facts.from.as_ref().err().copied() };

        let (message, readers) = outbound.for_decision(policy, Some(facts), &keys, discovered, now);
        let treatment = if mutant!(SendsRequiredUnencrypted) {
            Treatment { encryption: Err(Omission::NotAsked), signature: Err(Omission::NotAsked) }
        } else {
            message.decide(&Vec::from_iter(&readers), &author)?
        };

        let sign = treatment.signature.ok().map(content_format);
        let signature = signers.applied(sign, now).map_err(unusable)?;
        let chosen = outbound.recipients.iter().flat_map(|recipient| keys.choose(recipient, discovered, now));
        let (encryption, records) = treatment.encryption.ok().map(|format| RecipientKeys::new(format, chosen)).unzip();
        let handling = |reader: &Reader<'_>| v1::Handling {
            signature: signature.clone(),
            no_signature: treatment.signature.err().unwrap_or_default().into(),
            encryption: records.as_ref().and_then(|records| records.get(reader.index)).cloned(),
            no_encryption: treatment.encryption.err().map_or(0, |why| message.why_unencrypted(reader, why).into()),
            ..Default::default()
        };
        let relying = readers.iter().filter(|reader| encryption.is_some() && message.encrypting_rule(reader).is_some());
        Ok(Plan {
            sign,
            signer: signer.clone(),
            author: names,
            author_formats: signers.formats(),
            handling: readers.iter().map(handling).collect(),
            encrypted_for_rules: relying.map(|reader| outbound.recipients[reader.index].number).collect(),
            format: format_of(policy, &readers, encryption.is_some()),
            encryption,
        })
    }
}
