//! Signs, encrypts and decrypts messages for a domain, as S/MIME (RFC 8551) and OpenPGP (RFC 3156).
mod agreement;
mod carried;
mod decrypted;
mod enveloped;
mod keyring;
mod opened;
mod openpgp;
mod recipients;
mod signer;

pub(crate) use carried::push_text;
pub use decrypted::decrypt;
pub use keyring::Keyring;
pub use opened::DecryptionKey;
pub use openpgp::{encrypt_openpgp, sign_openpgp};
pub use recipients::Recipients;
pub use signer::SigningKey;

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

fn error<T>(why: impl Into<String>) -> Result<T, ProtectError> {
    Err(ProtectError(why.into()))
}

/// Of a certificate: who issued it, and its number there. So CMS names it.
fn issuer_and_serial(certificate: &[u8]) -> Result<Vec<u8>, Malformed> {
    let mut body = body(certificate)?;
    body.optional(ber::context(0))?;
    let serial = body.expect(ber::INTEGER)?.whole;
    body.expect(ber::SEQUENCE)?;
    let issuer = body.expect(ber::SEQUENCE)?.whole;
    Ok(ber::encode(ber::SEQUENCE, &[issuer, serial].concat()))
}

/// `SubjectPublicKeyInfo` of a certificate of any version.
pub(crate) fn public_key_info(certificate: &[u8]) -> Result<Value<'_>, Malformed> {
    let mut body = body(certificate)?;
    body.optional(ber::context(0))?;
    body.expect(ber::INTEGER)?;
    // Algorithm, issuer, validity and subject.
    for _ in 0..4 {
        body.expect(ber::SEQUENCE)?;
    }
    body.expect(ber::SEQUENCE)
}

fn body(certificate: &[u8]) -> Result<Reader<'_>, Malformed> {
    let whole = Reader(certificate).expect(ber::SEQUENCE)?;
    Ok(whole.inside().expect(ber::SEQUENCE)?.inside())
}

/// Fields about the message, and the part that is protected: fields about the content, and the
/// body.
struct Split {
    message: Vec<u8>,
    content: Vec<u8>,
}

/// Lines end in CRLF.
fn split(message: &[u8]) -> Split {
    let mut out = Split {
        message: Vec::new(),
        content: Vec::new(),
    };
    let mut fields = Fields::new(message);
    // MIME-Version is written anew.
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
        out.content
            .extend_from_slice(b"Content-Type: text/plain\r\n");
    }
    out.message.extend_from_slice(b"MIME-Version: 1.0\r\n");
    out.content
        .extend_from_slice(if rest.is_empty() { b"\r\n" } else { rest });
    out
}

/// The field that comes anew, those that hosts on the way write, and those that others must not
/// see.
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

impl Split {
    /// Repeats the fields about the message inside, so that a signature covers them, too (RFC 9788
    /// section 2). Not where the type of the content can be read in several ways: the mark would
    /// have no place.
    fn protect_header(&mut self) {
        if Entity::parse(&self.content).all("content-type").len() != 1 {
            return;
        }
        let mut out = Vec::with_capacity(self.message.len() + self.content.len());
        for field in Fields::new(&self.message) {
            if !NOT_REPEATED.iter().any(|name| field.is(name)) {
                push_field(&mut out, field);
            }
        }
        let mut fields = Fields::new(&self.content);
        for field in fields.by_ref() {
            if field.is("Content-Type") {
                let line = field.without_line_end();
                let end = line.iter().rposition(|b| !matches!(b, b';' | b' ' | b'\t'));
                out.extend_from_slice(&line[..end.map_or(0, |at| at + 1)]);
                out.extend_from_slice(b";\r\n\thp=\"clear\"\r\n");
            } else {
                push_field(&mut out, field);
            }
        }
        out.extend_from_slice(fields.rest());
        self.content = out;
    }
}

impl Split {
    /// The content and a signature as the two parts of `multipart/signed` (RFC 1847 section 2.1).
    fn beside(self, (protocol, file): (&str, &str), digest: &str, signature: &[u8]) -> Vec<u8> {
        let Split {
            mut message,
            content,
        } = self;
        // No content has the digest of itself in it.
        let of_content = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, &content);
        let boundary = format!("=_{}", HEXLOWER.encode(&of_content.as_ref()[..20]));
        message.reserve(content.len() + signature.len() + 1024);
        let head = format!(
            "Content-Type: multipart/signed; protocol=\"{protocol}\";\r\n\tmicalg={digest}; boundary=\"{boundary}\"\r\n\r\n\
             --{boundary}\r\n"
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

/// Appends base64 in lines as they are usual in mail.
pub(crate) fn push_base64(out: &mut Vec<u8>, octets: &[u8]) {
    /// Octets of a line with 76 characters.
    const LINE: usize = 57;
    out.reserve(octets.len().div_ceil(LINE) * 78);
    for line in octets.chunks(LINE) {
        let at = out.len();
        out.resize(at + BASE64.encode_len(line.len()), 0);
        BASE64.encode_mut(line, &mut out[at..]);
        out.extend_from_slice(b"\r\n");
    }
}

/// The message with a signature beside its content (RFC 8551 section 3.5.3), which stays readable
/// for everybody. Its header is signed, too. The message should have lines of 7 bits, or a host on
/// the way may break the signature. `now` is in seconds since 1970.
pub fn sign(message: &[u8], key: &SigningKey, now: u64) -> Result<Vec<u8>, ProtectError> {
    let mut split = split(message);
    split.protect_header();
    let object = key.sign(&split.content, now)?;
    let mut signature = b"Content-Transfer-Encoding: base64\r\nContent-Disposition: attachment; filename=smime.p7s\r\n\r\n"
        .to_vec();
    push_base64(&mut signature, &object);
    let kind = ("application/pkcs7-signature", "smime.p7s");
    Ok(split.beside(kind, key.digest_name(), &signature))
}

/// The message with content that only the owners of these certificates can read (RFC 8551 section
/// 3.3). Fields about the message, such as its subject, stay readable.
pub fn encrypt(message: &[u8], certificates: &[&[u8]]) -> Result<Vec<u8>, ProtectError> {
    let Split {
        mut message,
        content,
    } = split(message);
    let object = enveloped::encrypt(content, certificates)?;
    let head = "Content-Type: application/pkcs7-mime; smime-type=enveloped-data; name=smime.p7m\r\n\
                Content-Transfer-Encoding: base64\r\nContent-Disposition: attachment; filename=smime.p7m\r\n\r\n";
    message.extend_from_slice(head.as_bytes());
    push_base64(&mut message, &object);
    Ok(message)
}
