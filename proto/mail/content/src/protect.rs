//! Signs, encrypts and decrypts messages for a domain, as S/MIME (RFC 8551) and OpenPGP (RFC 3156).
mod agreement;
mod author;
mod decrypted;
mod decryption_key;
mod enveloped;
mod format;
mod identities;
mod key_ids;
mod keyring;
mod learnt;
mod not_decrypted;
mod openpgp;
mod pkcs12;
mod recipients;
mod signer;
mod smtp_form;

pub use author::{Author, author};
pub use decrypted::{ciphertext, decrypt, try_decrypt};
pub use decryption_key::DecryptionKey;
pub use format::Format;
pub use identities::{DOMAIN_AUTHORITIES, Identities, Identity, certified_addresses};
pub use key_ids::{KeyId, certified_keys, recipient_keys};
pub use keyring::Keyring;
pub use learnt::{CertifiedPartner, CrlSource, FetchedCrl, NotLearnt, learn};
pub use not_decrypted::NotDecrypted;
pub use openpgp::{encrypt_openpgp, sign_openpgp};
pub use pkcs12::{ImportedKey, Pkcs12Error, read_pkcs12};
pub(crate) use recipients::is_for_encryption;
pub use recipients::{Recipients, certificate_fingerprint};
pub use signer::{SigningCertificate, SigningKey};
pub(crate) use smtp_form::push_text;

use crate::{
    ber::{self, Malformed, Reader, Value},
    mime::Entity,
};
use data_encoding::{BASE64, HEXLOWER};
use sealane_message::{Field, Fields};

/// A certificate or key cannot be used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProtectError(String);

impl ProtectError {
    pub(crate) fn new(why: &str) -> Self {
        Self(why.to_owned())
    }
}

impl std::fmt::Display for ProtectError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for ProtectError {}

impl From<crate::TrustError> for ProtectError {
    fn from(error: crate::TrustError) -> Self {
        Self(error.to_string())
    }
}

fn error<T>(why: impl Into<String>) -> Result<T, ProtectError> {
    Err(ProtectError(why.into()))
}

/// Returns the `IssuerAndSerialNumber` by which CMS refers to a certificate.
fn issuer_and_serial(certificate: &[u8]) -> Result<Vec<u8>, Malformed> {
    let mut body = body(certificate)?;
    body.optional(ber::context(0))?;
    let serial = body.expect(ber::INTEGER)?.whole;
    body.expect(ber::SEQUENCE)?;
    let issuer = body.expect(ber::SEQUENCE)?.whole;
    Ok(ber::encode(ber::SEQUENCE, &[issuer, serial].concat()))
}

/// Returns the `SubjectPublicKeyInfo` of a certificate of any version.
pub(crate) fn public_key_info(certificate: &[u8]) -> Result<Value<'_>, Malformed> {
    let mut body = body(certificate)?;
    body.optional(ber::context(0))?;
    body.expect(ber::INTEGER)?;
    // Skip the algorithm, issuer, validity and subject.
    for _ in 0..4 {
        body.expect(ber::SEQUENCE)?;
    }
    body.expect(ber::SEQUENCE)
}

fn body(certificate: &[u8]) -> Result<Reader<'_>, Malformed> {
    let whole = Reader(certificate).expect(ber::SEQUENCE)?;
    Ok(whole.inside().expect(ber::SEQUENCE)?.inside())
}

/// A message, divided into the outer header and the MIME entity that is signed or encrypted.
struct Split {
    /// The header fields whose names do not begin with `Content-`.
    message: Vec<u8>,
    /// The `Content-` fields, the empty line and the body.
    content: Vec<u8>,
}

/// Divides a message whose lines end in CRLF.
fn split(message: &[u8]) -> Split {
    let mut out = Split { message: Vec::new(), content: Vec::new() };
    let mut fields = Fields::new(message);
    // MIME-Version is added below, whether or not the message had it.
    for field in fields.by_ref().filter(|field| !field.is("MIME-Version")) {
        let prefix = field.raw().get(..b"Content-".len());
        if prefix.is_some_and(|prefix| prefix.eq_ignore_ascii_case(b"Content-")) {
            push_field(&mut out.content, field);
        } else {
            push_field(&mut out.message, field);
        }
    }
    let rest = fields.rest();
    if out.content.is_empty() {
        out.content.extend_from_slice(b"Content-Type: text/plain\r\n");
    }
    out.message.extend_from_slice(b"MIME-Version: 1.0\r\n");
    out.content.extend_from_slice(if rest.is_empty() { b"\r\n" } else { rest });
    out
}

/// Whether most mail programs begin the body at this line, because it is neither a field nor the
/// `From ` line of an mbox file.
fn is_body_text(field: &Field<'_>) -> bool {
    field.is_malformed() && !field.raw().starts_with(b"From ")
}

/// Like [`split`], but the body begins at the first line that is not a field. Otherwise text that
/// lacks the empty line before it would stay readable in the outer header.
fn split_for_encryption(message: &[u8]) -> Split {
    let header = Fields::new(message).take_while(|field| !is_body_text(field));
    let (header, rest) = message.split_at(header.map(|field| field.raw().len()).sum());
    if Fields::new(rest).next().is_none() {
        return split(message);
    }
    let mut parts = split(header);
    parts.content.extend_from_slice(rest);
    parts
}

/// Fields that are not copied into the signed entity: MIME-Version, the fields that hosts add in
/// transit, and those that recipients must not see.
const NOT_REPEATED: [&str; 8] = [
    "MIME-Version",
    "Received",
    "Relay-Trace",
    "Return-Path",
    "DKIM-Signature",
    "Authentication-Results",
    "Bcc",
    "Resent-Bcc",
];

/// The fields that `hcp_baseline` keeps out of the outer header (RFC 9788 section 3.2.1), and Outlook's copy of
/// the subject.
const CONFIDENTIAL: [&str; 4] = ["Subject", "Comments", "Keywords", "Thread-Topic"];

/// Appends the fields of `header` that travel end to end, each behind `prefix`.
fn repeat_fields(out: &mut Vec<u8>, header: &[u8], prefix: &[u8]) {
    for field in Fields::new(header) {
        if !NOT_REPEATED.iter().any(|name| field.is(name)) {
            out.extend_from_slice(prefix);
            push_field(out, field);
        }
    }
}

impl Split {
    /// Prepares the header for a signature or for hiding the subject: makes From unambiguous, and copies the
    /// outer fields into the entity so that its protection covers them (RFC 9788 section 2). For a signature alone
    /// they are not copied unless there is exactly one Content-Type field to carry the `hp` parameter.
    fn protect_header(&mut self, format: Format) {
        self.message = author::with_plain_from(&self.message);
        if Entity::parse(&self.content).all("content-type").len() != 1 && !format.hides_subject {
            return;
        }
        let mut out = Vec::with_capacity(self.message.len() + self.content.len());
        repeat_fields(&mut out, &self.message, b"");
        let mut parameter = b";\r\n\thp=\"clear\"\r\n".as_slice();
        if format.hides_subject {
            let mut outer = Vec::with_capacity(self.message.len());
            for field in Fields::new(&self.message) {
                if field.is("Subject") {
                    outer.extend_from_slice(b"Subject: [...]\r\n");
                } else if !CONFIDENTIAL.iter().any(|name| field.is(name)) {
                    push_field(&mut outer, field);
                }
            }
            repeat_fields(&mut out, &outer, b"HP-Outer: ");
            self.message = outer;
            parameter = b";\r\n\thp=\"cipher\"\r\n";
        }
        let mut fields = Fields::new(&self.content);
        for field in fields.by_ref() {
            if field.is("Content-Type") {
                let line = field.without_line_end();
                let end = line.iter().rposition(|b| !matches!(b, b';' | b' ' | b'\t'));
                out.extend_from_slice(&line[..end.map_or(0, |at| at + 1)]);
                out.extend_from_slice(parameter);
            } else {
                push_field(&mut out, field);
            }
        }
        out.extend_from_slice(fields.rest());
        self.content = out;
    }
}

impl Split {
    /// Returns the message with the content and a signature as the two parts of `multipart/signed` (RFC 1847 section
    /// 2.1).
    fn with_signature(self, protocol: &str, file: &str, digest: &str, signature: &[u8]) -> Vec<u8> {
        let Split { mut message, content } = self;
        // The content cannot contain its own digest, so this boundary is unique.
        let of_content = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, &content);
        let boundary = format!("=_{}", HEXLOWER.encode(&of_content.as_ref()[..20]));
        message.reserve(content.len() + signature.len() + 1024);
        let head = format!(
            "Content-Type: multipart/signed; protocol=\"{protocol}\";\r\n\
             \tmicalg={digest}; boundary=\"{boundary}\"\r\n\r\n--{boundary}\r\n"
        );
        message.extend_from_slice(head.as_bytes());
        message.extend_from_slice(&content);
        let head = format!("\r\n--{boundary}\r\nContent-Type: {protocol}; name={file}\r\n");
        message.extend_from_slice(head.as_bytes());
        message.extend_from_slice(signature);
        message.extend_from_slice(format!("--{boundary}--\r\n").as_bytes());
        message
    }
}

/// Appends a field and CRLF, which the last field of an entity may lack.
fn push_field(out: &mut Vec<u8>, field: Field<'_>) {
    out.extend_from_slice(field.without_line_end());
    out.extend_from_slice(b"\r\n");
}

/// Appends base64 in lines of 76 characters.
pub(crate) fn push_base64(out: &mut Vec<u8>, bytes: &[u8]) {
    /// Bytes that one line encodes.
    const LINE_BYTES: usize = 57;
    out.reserve(bytes.len().div_ceil(LINE_BYTES) * 78);
    for line in bytes.chunks(LINE_BYTES) {
        let at = out.len();
        out.resize(at + BASE64.encode_len(line.len()), 0);
        BASE64.encode_mut(line, &mut out[at..]);
        out.extend_from_slice(b"\r\n");
    }
}

/// Like [`Format::sign`], in the default format and without a certificate for encryption.
pub fn sign(message: &[u8], key: &SigningKey, now: u64) -> Result<Vec<u8>, ProtectError> {
    Format::default().sign(message, key, None, now)
}

/// Like [`Format::encrypt`], in the default format.
pub fn encrypt(message: &[u8], certificates: &[&[u8]]) -> Result<Vec<u8>, ProtectError> {
    Format::default().encrypt(message, certificates)
}

impl Format {
    /// Signs a message and its header as `multipart/signed` (RFC 8551 section 3.5.3). The message should
    /// be 7-bit, or a later hop may convert it and break the signature. The signature asks for answers to be
    /// encrypted to the certificate of `for_encryption`. `now` is in seconds since 1970.
    pub fn sign(
        self,
        message: &[u8],
        key: &SigningKey,
        for_encryption: Option<&SigningKey>,
        now: u64,
    ) -> Result<Vec<u8>, ProtectError> {
        let mut split = split(message);
        split.protect_header(self);
        let object = key.sign(&split.content, for_encryption, self, now)?;
        let mut signature =
            b"Content-Transfer-Encoding: base64\r\nContent-Disposition: attachment; filename=smime.p7s\r\n\r\n"
                .to_vec();
        push_base64(&mut signature, &object);
        let protocol = "application/pkcs7-signature";
        Ok(split.with_signature(protocol, "smime.p7s", key.digest_name(), &signature))
    }

    /// Encrypts a message for these DER certificates (RFC 8551 sections 3.3 and 3.4). The outer header stays
    /// readable.
    pub fn encrypt(self, message: &[u8], certificates: &[&[u8]]) -> Result<Vec<u8>, ProtectError> {
        let Split { mut message, content } = self.split_for_encryption(message);
        let object = enveloped::encrypt(content, certificates, self)?;
        let kind = if self.aes_gcm { "authEnveloped-data" } else { "enveloped-data" };
        let head = format!(
            "Content-Type: application/pkcs7-mime; smime-type={kind}; name=smime.p7m\r\n\
             Content-Transfer-Encoding: base64\r\nContent-Disposition: attachment; filename=smime.p7m\r\n\r\n"
        );
        message.extend_from_slice(head.as_bytes());
        push_base64(&mut message, &object);
        Ok(message)
    }

    fn split_for_encryption(self, message: &[u8]) -> Split {
        let mut split = split_for_encryption(message);
        if self.hides_subject {
            split.protect_header(self);
        }
        split
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_without_an_empty_line_before_it_is_encrypted() {
        let text = "Dear judge\r\nOffer: 9000\r\n\r\nAnn\r\n";
        for header in ["", "Subject: a\r\n", "Subject: a\r\n \r\n", "From ann Mon Sep 17\r\nSubject: a\r\n"] {
            for separator in ["", "\r\n"] {
                let parts = split_for_encryption(format!("{header}{separator}{text}").as_bytes());
                let outer = format!("{header}MIME-Version: 1.0\r\n");
                assert_eq!(String::from_utf8_lossy(&parts.message), outer);
                let inner = format!("Content-Type: text/plain\r\n\r\n{text}");
                assert_eq!(String::from_utf8_lossy(&parts.content), inner);
            }
        }
    }
}
