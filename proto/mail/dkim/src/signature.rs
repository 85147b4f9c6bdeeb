//! DKIM-Signature fields (RFC 6376 section 3.5).
use crate::{Algorithm, Content, Key, fields::relaxed};
use data_encoding::BASE64;
use std::fmt::Write;

/// The validity of a signature (`x=`) in seconds. It limits replay, and exceeds the five days for
/// which servers queue mail.
const LIFETIME_SECONDS: u64 = 7 * 86_400;
/// The length in bytes at which lines of the field are folded (RFC 5322 section 2.1.1).
const MAX_LINE_BYTES: usize = 76;

/// An active signing key with its domain and selector.
#[derive(Debug)]
pub struct Signer {
    /// The signing domain (`d=`).
    pub domain: String,
    /// The selector (`s=`).
    pub selector: String,
    /// The private key that matches the selector's DNS record.
    pub key: Key,
}

impl Signer {
    /// Returns the DKIM-Signature field to prepend to the message, with its line end, or `None` if
    /// signing fails. `now` is in seconds since 1970.
    pub fn sign(&self, content: &Content, now: u64) -> Option<String> {
        let times = format!("t={now}; x={}", now.saturating_add(LIFETIME_SECONDS));
        self.message_signature("DKIM-Signature", "v=1", &times, content)
    }

    pub(crate) fn algorithm(&self) -> &'static str {
        match self.key.algorithm() {
            Algorithm::Rsa => "rsa-sha256",
            Algorithm::Ed25519 => "ed25519-sha256",
        }
    }

    /// Returns a field called `field` that signs `content`. DKIM and ARC differ in the `first_tag` and the `times`.
    pub(crate) fn message_signature(
        &self,
        field: &str,
        first_tag: &str,
        times: &str,
        content: &Content,
    ) -> Option<String> {
        let mut value = format!(
            " {first_tag}; a={}; c=relaxed/relaxed;\r\n\td={}; s={};\r\n\t{times};\r\n\th=",
            self.algorithm(),
            self.domain,
            self.selector,
        );
        let mut line = 3;
        for (n, name) in content.names.iter().enumerate() {
            if n > 0 {
                value.push(':');
                line += 1;
            }
            if line + name.len() > MAX_LINE_BYTES {
                value.push_str("\r\n\t ");
                line = 2;
            }
            value.push_str(name);
            line += name.len();
        }
        let hash = BASE64.encode(&content.body);
        // Writing to a String cannot fail.
        let _ = write!(value, ";\r\n\tbh={hash};\r\n\tb=");
        self.complete(field, value, content.fields.clone())
    }

    /// Signs `text` and a field whose `value` ends in `b=`, and returns that field with the signature.
    pub(crate) fn complete(&self, field: &str, mut value: String, mut text: Vec<u8>) -> Option<String> {
        relaxed(field.as_bytes(), value.as_bytes(), &mut text);
        let signature = BASE64.encode(&self.key.sign(&text)?);
        let mut rest = signature.as_str();
        while let Some((line, more)) = rest.split_at_checked(MAX_LINE_BYTES - 4) {
            value.push_str(line);
            if !more.is_empty() {
                value.push_str("\r\n\t ");
            }
            rest = more;
        }
        value.push_str(rest);
        Some(format!("{field}:{value}\r\n"))
    }
}
