//! Protection documents, which make relays sign, encrypt and decrypt a domain's mail.
pub(crate) mod index;
mod lint;
mod private_keys;
mod reply_address;
mod smime;
pub(crate) mod user_key;
mod yaml;

pub(crate) use lint::hints;
pub(crate) use private_keys::keep_key;
pub use reply_address::{ReplyAddress, address_inside, is_reply_address};
pub use smime::{SmimeEntry, smime_entries, smime_keys};
pub(crate) use yaml::YamlProtection;

use crate::{
    address::{AddressPatterns, CanonicalAddress},
    content::check_addresses,
    document::{FieldError, err, name_is_domain},
    domain::srs::check_secret,
};
use sealane_records::v1::{AskedEncryption, Learning, ProtectionDocument};
use sealane_types::{DAY_MS, DomainName, HOUR_MS};
use std::{collections::BTreeSet, ops::RangeInclusive};

const CERTIFICATE: &str = "-----BEGIN CERTIFICATE-----";
/// How long a link for pick-up may last, in milliseconds.
const LINK_LIFETIMES_MS: RangeInclusive<u64> = HOUR_MS..=30 * DAY_MS;
/// A smaller `pickup.above` has lost its unit, and would turn all encryption into links.
const MIN_PICKUP_ABOVE_BYTES: u64 = 1000;

/// Validates a Protection document. An empty key means the stored one. Errors never quote a key.
pub(crate) fn check(x: &ProtectionDocument) -> Result<(), FieldError> {
    if DomainName::parse(&x.name).map_or(true, |name| name.as_str() != x.name) {
        return err("name", format!("{:?} is no domain in small letters: it names the domain of senders", x.name));
    }
    smime_entries(x).try_for_each(|entry| entry.check("sign.smime"))?;
    if let Some(openpgp) = &x.openpgp
        && !openpgp.key.is_empty()
        && !openpgp.key.contains("PGP PRIVATE KEY BLOCK-----")
    {
        return err("sign.openpgp.key", "is no private key: it needs what gpg --export-secret-keys --armor writes");
    }
    check_addresses("encrypt.require", &x.require)?;
    check_addresses("encrypt.prefer", &x.prefer)?;
    let encrypts = !(x.require.is_empty() && x.prefer.is_empty());
    if !x.recipients_pem.trim().is_empty() && !x.recipients_pem.contains(CERTIFICATE) {
        return err("encrypt.certificates", "has no certificate in PEM");
    }
    if !x.recipient_keys.trim().is_empty() && !x.recipient_keys.contains("PGP PUBLIC KEY BLOCK-----") {
        return err("encrypt.openpgpKeys", "has no key: it needs what gpg --export --armor writes");
    }
    if encrypts && x.only_given && x.recipients_pem.trim().is_empty() && x.recipient_keys.trim().is_empty() {
        return err(
            "encrypt.lookUp",
            "is false, and no certificates or openpgpKeys are given: mail can be encrypted for nobody",
        );
    }
    for (field, patterns) in [
        ("encrypt.except", &x.except),
        ("encrypt.hideSubject", &x.hide_subject),
        ("algorithms.aesGcm", &x.aes_gcm),
        ("algorithms.rsaOaep", &x.rsa_oaep),
        ("algorithms.rsaPss", &x.rsa_pss),
    ] {
        check_addresses(field, patterns)?;
    }
    if x.except.iter().any(|to| to == "*") {
        return err("encrypt.except", "\"*\" would switch all encryption off: name the recipients");
    }
    x.learning.as_deref().map_or(Ok(()), check_learning)?;
    check_pickup(x)?;
    check_addresses("decryptCopiesTo", &x.decrypt_copies_to)?;
    if x.decrypt_copies_to.iter().any(|to| to == "*") {
        return err("decryptCopiesTo", "\"*\" would let any Flow rule read all mail: name the archives");
    }
    if !x.decrypt && !x.decrypt_copies_to.is_empty() {
        return err("decryptCopiesTo", "needs decrypt: true");
    }
    if x.relies_on_others { Ok(()) } else { lacking(x, false) }
}

/// Fails if a setting has no effect. `is_asked` is true if other documents ask this one for encryption.
fn lacking(x: &ProtectionDocument, is_asked: bool) -> Result<(), FieldError> {
    if x.pickup && x.require.is_empty() && !is_asked {
        return err(
            "encrypt.otherwise",
            "is pickup, and encrypt.require is missing: only mail that has to be encrypted is kept for pick-up",
        );
    }
    // A gateway is set up before its first user has a key.
    if x.decrypt && !has_signing_key(x) && !is_asked {
        return err("decrypt", "needs sign.smime, sign.openpgp or a UserKey: their keys open the mail");
    }
    if x.require.is_empty() && x.prefer.is_empty() && !has_signing_key(x) && !is_asked {
        return err("sign", "is missing, and so are encrypt.require and encrypt.prefer: nothing would be done");
    }
    Ok(())
}

fn check_learning(x: &Learning) -> Result<(), FieldError> {
    if !x.roots_pem.contains(CERTIFICATE) {
        return err("encrypt.learn.rootsPem", "has no certificate in PEM: give the CAs of your partners");
    }
    if x.refresh_ms < 1000 {
        return err("encrypt.learn.refresh", "must be at least 1s");
    }
    match x
        .private_hosts
        .iter()
        .find(|host| DomainName::parse(host).is_err() && host.parse::<std::net::IpAddr>().is_err())
    {
        Some(host) => err(
            "encrypt.learn.privateHosts",
            format!("{host:?} is no host: write its name or address, without a scheme or port"),
        ),
        None => Ok(()),
    }
}

fn check_pickup(x: &ProtectionDocument) -> Result<(), FieldError> {
    if x.link_lifetime_ms > 0 && !LINK_LIFETIMES_MS.contains(&x.link_lifetime_ms) {
        return err("pickup.lifetime", "must be from 1h to 30d");
    }
    if (1..MIN_PICKUP_ABOVE_BYTES).contains(&x.pickup_above_bytes) {
        return err("pickup.above", "is less than 1kB: write it with a unit, such as 25MB");
    }
    if !x.pickup && (x.link_lifetime_ms > 0 || x.answers.is_some() || x.pickup_above_bytes > 0 || x.read_receipts) {
        return err("pickup", "needs encrypt.otherwise: pickup");
    }
    let Some(answers) = &x.answers else {
        return Ok(());
    };
    if !answers.domain.is_empty() {
        name_is_domain("pickup.replyDomain", &answers.domain)?;
    }
    check_secret("pickup.answers", &answers.secret)
}

fn has_signing_key(document: &ProtectionDocument) -> bool {
    smime_entries(document).next().is_some() || document.openpgp.is_some()
}

/// A Protection document with the keys of the domain's UserKey documents, compiled for matching.
#[derive(Debug, Clone)]
pub struct ProtectionRule {
    document: ProtectionDocument,
    require: AddressPatterns,
    prefer: AddressPatterns,
    archives: AddressPatterns,
    except: AddressPatterns,
    /// The recipients of each [`FormatChoice`], in its order.
    formats: [AddressPatterns; 4],
    lacks_private_keys: bool,
    /// The names of the domain's UserKey documents if it has no Protection document, and otherwise empty.
    only_users: BTreeSet<String>,
}

/// A departure from the format that every mail program reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FormatChoice {
    AesGcm,
    RsaOaep,
    RsaPss,
    HiddenSubject,
}

impl FormatChoice {
    pub(crate) const ALL: [Self; 4] = [Self::AesGcm, Self::RsaOaep, Self::RsaPss, Self::HiddenSubject];

    /// Returns the name for people.
    pub fn title(self) -> &'static str {
        match self {
            Self::AesGcm => "AES-GCM",
            Self::RsaOaep => "RSA-OAEP",
            Self::RsaPss => "RSA-PSS",
            Self::HiddenSubject => "a hidden subject",
        }
    }
}

/// Whether mail to a recipient is encrypted, ordered from the weakest setting to the strictest.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Encryption {
    /// The mail is not encrypted.
    #[default]
    Never,
    /// The mail is encrypted if the recipient has a key.
    Preferred,
    /// The mail is delivered only if it can be encrypted.
    Required,
}

impl From<AskedEncryption> for Encryption {
    fn from(asked: AskedEncryption) -> Self {
        match asked {
            AskedEncryption::None => Self::Never,
            AskedEncryption::Preferred => Self::Preferred,
            AskedEncryption::Required => Self::Required,
        }
    }
}

impl ProtectionRule {
    pub(crate) fn new(document: ProtectionDocument) -> Self {
        Self {
            require: AddressPatterns::restricting(&document.require),
            prefer: AddressPatterns::restricting(&document.prefer),
            archives: AddressPatterns::new(&document.decrypt_copies_to),
            except: AddressPatterns::new(&document.except),
            formats: [&document.aes_gcm, &document.rsa_oaep, &document.rsa_pss, &document.hide_subject]
                .map(|patterns| AddressPatterns::restricting(patterns)),
            lacks_private_keys: smime_entries(&document).any(|entry| entry.key.key_pem.is_empty())
                || document.openpgp.as_ref().is_some_and(|own| own.key.is_empty()),
            only_users: BTreeSet::new(),
            document,
        }
    }

    /// Whether the domain has no Protection document, but only UserKey documents.
    pub(crate) fn is_implicit(&self) -> bool {
        !self.only_users.is_empty()
    }

    /// Whether it may sign for `author`. One that is implicit concerns nobody but its users.
    pub(crate) fn may_sign_for(&self, author: &CanonicalAddress) -> bool {
        !self.is_implicit() || author.names().any(|name| self.only_users.contains(&name))
    }

    /// Whether the domain or one of its users has a key that signs.
    pub fn signs(&self) -> bool {
        has_signing_key(&self.document)
    }

    /// Whether it has only certificates, as after a restore without keys.
    pub fn lacks_private_keys(&self) -> bool {
        self.lacks_private_keys
    }

    /// Whether mail to this mailbox is written with `choice`.
    pub(crate) fn chooses(&self, choice: FormatChoice, to: &CanonicalAddress) -> bool {
        self.formats[choice as usize].matches(to)
    }

    /// Whether `encrypt.except` names this mailbox.
    pub(crate) fn excepts(&self, to: &CanonicalAddress) -> bool {
        self.except.matches(to)
    }

    /// Whether the keys of recipients are looked up if the document does not have them.
    pub fn looks_up(&self) -> bool {
        !self.document.only_given && !self.document.no_keys
    }

    /// Returns the document that the rule was made from.
    pub fn document(&self) -> &ProtectionDocument {
        &self.document
    }

    /// Whether `decryptCopiesTo` names this address.
    pub(crate) fn is_archive(&self, to: &CanonicalAddress) -> bool {
        self.archives.matches(to)
    }

    /// Returns the setting for one address.
    pub(crate) fn encryption(&self, to: &CanonicalAddress) -> Encryption {
        if self.require.matches(to) {
            Encryption::Required
        } else if self.prefer.matches(to) {
            Encryption::Preferred
        } else {
            Encryption::Never
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
