//! Checks, signs, encrypts and decrypts the content of a message: S/MIME (RFC 8551), OpenPGP (RFC
//! 9580, RFC 3156) and PEM (RFC 1421).
//!
//! The crate does no I/O: the message, the trusted keys and the time are arguments. Content is read
//! in place and never re-encoded, because a signature covers exact bytes. Only a layer around the
//! whole body counts, because unsigned text next to a signed part would look signed too.
//!
//! Entry points: [`check`] with [`Trust`]; [`sign`], [`encrypt`] and [`decrypt`] for a domain that
//! wants it. [`Manifest`] and [`timestamp`] serve proofs of delivery, and [`report`] reads DSNs and
//! feedback reports.
//!
//! # Why CMS and path validation are written here
//!
//! Mail programs write CMS in BER with indefinite lengths, and a signature covers the bytes as they
//! were sent. RustCrypto's `cms` crate defines the structures but does not verify signatures, and
//! OpenSSL is not linked. So this crate walks the structures in place, within limits on size, count
//! and depth. Ciphers, digests and private-key operations come from aws-lc-rs and `aes-kw`.
//!
//! webpki validates paths for TLS: it refuses the name constraints for mail addresses and directory
//! names that company CAs set. So `certificate::path` implements RFC 5280 section 6 on x509-parser
//! and aws-lc-rs. The tests compare both with `openssl cms`.
#![forbid(unsafe_code)]

mod address;
mod armor;
mod attached;
mod automatic;
mod base64;
mod ber;
mod certificate;
mod check;
mod cms;
mod crl_service;
mod dates;
mod digest;
mod header_protection;
mod keys;
mod legacy_rsa;
mod manifest;
mod mime;
mod oid;
mod openpgp;
mod parts;
mod pem;
mod protect;
mod readable;
mod relabelled;
pub mod report;
mod revocations;
mod saved;
mod smime;
pub mod timestamp;
mod trust;

pub use attached::for_each_attached;
pub use automatic::{is_automatic_reply, is_invitation};
pub use check::{
    check, encryption_format, has_encrypted_form, is_encrypted, is_protected, is_signed, may_be_encrypted,
    readable_html, readable_text, sender, signs_header, visible_recipients,
};
pub use cms::signed_content;
pub use crl_service::answer_revocation_request;
pub use dates::expiring;
pub use header_protection::is_signed_field;
pub use manifest::{Attachment, Manifest};
pub use mime::quoted_printable::decode as decode_quoted_printable;
pub use openpgp::{OpenpgpKey, RecipientKey};
pub use protect::{
    Author, CertifiedPartner, CrlSource, DOMAIN_AUTHORITIES, DecryptionKey, FetchedCrl, Format, Identities, Identity,
    ImportedKey, KeyId, Keyring, NotDecrypted, NotLearnt, Pkcs12Error, ProtectError, Recipients, SigningCertificate,
    SigningKey, author, certificate_fingerprint, certified_addresses, certified_keys, ciphertext, decrypt, encrypt,
    encrypt_openpgp, learn, read_pkcs12, recipient_keys, sign, sign_openpgp, try_decrypt,
};
pub use revocations::Listing;
pub use saved::as_sent;
pub use trust::{SignerRule, Trust, TrustError};

use std::fmt;

/// The size of the largest message that is checked, in bytes. It has to be in memory as a whole.
pub const MAX_MESSAGE_BYTES: usize = 64 << 20;

/// A format for signed or encrypted content.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ContentFormat {
    /// RFC 8551.
    Smime,
    /// RFC 9580, in MIME (RFC 3156) or in plain text.
    Openpgp,
    /// Privacy-Enhanced Mail, RFC 1421.
    Pem,
}

impl ContentFormat {
    /// Returns the name that is used in policy documents, JSON and Authentication-Results.
    pub fn as_str(self) -> &'static str {
        match self {
            ContentFormat::Smime => "smime",
            ContentFormat::Openpgp => "openpgp",
            ContentFormat::Pem => "pem",
        }
    }
}

/// The result of checking a signature (RFC 8601 section 2.7, RFC 7281 section 3).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Signed {
    /// The message is not signed.
    None,
    /// The signature is valid and is the sender's.
    Pass,
    /// The signature is invalid: the content was changed, or another key made it.
    Fail,
    /// The key or its issuer is unknown.
    Neutral,
    /// The signature may be valid, but is not acceptable.
    Policy,
    /// The signature cannot be parsed.
    Permerror,
}

impl Signed {
    /// Returns the name that is used in Authentication-Results.
    pub fn as_str(self) -> &'static str {
        match self {
            Signed::None => "none",
            Signed::Pass => "pass",
            Signed::Fail => "fail",
            Signed::Neutral => "neutral",
            Signed::Policy => "policy",
            Signed::Permerror => "permerror",
        }
    }

    /// Returns a simpler name for display to users.
    pub fn word(self) -> &'static str {
        match self {
            Signed::None => "none",
            Signed::Pass => "pass",
            Signed::Fail | Signed::Permerror => "fail",
            Signed::Policy => "policy",
            Signed::Neutral => "unknown",
        }
    }
}

impl fmt::Display for Signed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Whether only recipients can read the whole body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encrypted {
    /// The body is not encrypted.
    No,
    /// The body is encrypted, as far as can be told without a recipient's key.
    Yes,
    /// The body is encrypted with a broken algorithm.
    Weak,
}

/// The result of checking one layer of protection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// The format of the layer.
    pub kind: ContentFormat,
    /// The result of its signature.
    pub signed: Signed,
    /// The address or name that the certificate or key gives its owner.
    pub signer: Option<String>,
    /// Whether the layer encrypts the body.
    pub encrypted: Encrypted,
    /// The reason for the result, as one printable line for people.
    pub reason: String,
    /// The CRL that the signer's certificate was checked against, such as "list of 2026-12-23".
    pub revocations: Option<String>,
    /// Whether this is inline OpenPGP instead of PGP/MIME.
    pub inline: bool,
}

impl Finding {
    fn signed(kind: ContentFormat, signature: Signature) -> Self {
        Self {
            kind,
            signed: signature.result,
            signer: signature.signer.map(|s| printable(&s)),
            encrypted: Encrypted::No,
            reason: printable(&signature.reason),
            revocations: signature.revocations,
            inline: false,
        }
    }

    fn encrypted(kind: ContentFormat, encrypted: Encrypted, reason: impl Into<String>) -> Self {
        Self {
            kind,
            signed: Signed::None,
            signer: None,
            encrypted,
            reason: printable(&reason.into()),
            revocations: None,
            inline: false,
        }
    }
}

/// The result of one signature, or of several over the same content.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Signature {
    result: Signed,
    signer: Option<String>,
    reason: String,
    /// As in [`Finding`].
    revocations: Option<String>,
}

impl Signature {
    fn new(result: Signed, reason: impl Into<String>) -> Self {
        Self { result, signer: None, reason: reason.into(), revocations: None }
    }

    fn by(self, signer: impl Into<String>) -> Self {
        Self { signer: Some(signer.into()), ..self }
    }

    /// Combines the results of several signatures over the same content. One invalid signature
    /// fails them all, because programs differ in which one they show. Otherwise the best one
    /// counts, because signers add a second one with a newer algorithm.
    fn all(signatures: Vec<Signature>) -> Option<Signature> {
        let rank = |s: &Signature| match s.result {
            Signed::Fail => 5,
            Signed::Permerror => 4,
            Signed::Pass => 3,
            Signed::Policy => 2,
            Signed::Neutral => 1,
            Signed::None => 0,
        };
        // Of equal results the first is taken, so that the answer is stable.
        signatures.into_iter().rev().max_by_key(rank)
    }
}

/// Shortens untrusted text and replaces its control characters, for use in headers, logs and
/// terminals.
fn printable(text: &str) -> String {
    let odd = |c: char| {
        c.is_control()
            || matches!(c, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}')
    };
    text.chars().take(300).map(|c| if odd(c) { '?' } else { c }).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
