//! DKIM-Signature fields (RFC 6376 section 3.5).
use crate::{Algorithm, Content, Key, fields::relaxed};
use data_encoding::BASE64;
use std::fmt::Write;

/// A signature says that it counts no longer than this, in seconds: who keeps a message cannot send
/// it again for ever. Servers keep mail for five days.
const LIFETIME: u64 = 7 * 86_400;
/// Octets of a line (RFC 5322 section 2.1.1).
const LINE: usize = 76;

/// A key in use.
#[derive(Debug)]
pub struct Signer {
    /// `d=`.
    pub domain: String,
    /// `s=`.
    pub selector: String,
    /// The private half of what DNS has there.
    pub key: Key,
}

impl Signer {
    /// The field, with its line end, to be put in front of the message. `now`: seconds since the
    /// epoch. `None`: the key failed.
    pub fn sign(&self, content: &Content, now: u64) -> Option<String> {
        let algorithm = match self.key.algorithm() {
            Algorithm::Rsa => "rsa-sha256",
            Algorithm::Ed25519 => "ed25519-sha256",
        };
        let mut value = format!(
            " v=1; a={algorithm}; c=relaxed/relaxed;\r\n\td={}; s={};\r\n\tt={now}; x={};\r\n\th=",
            self.domain,
            self.selector,
            now.saturating_add(LIFETIME)
        );
        let mut line = 3;
        for (n, name) in content.names.iter().enumerate() {
            if n > 0 {
                value.push(':');
                line += 1;
            }
            if line + name.len() > LINE {
                value.push_str("\r\n\t ");
                line = 2;
            }
            value.push_str(name);
            line += name.len();
        }
        let hash = BASE64.encode(&content.body);
        // Writing to a String cannot fail.
        let _ = write!(value, ";\r\n\tbh={hash};\r\n\tb=");
        let mut text = content.fields.clone();
        relaxed(b"dkim-signature", value.as_bytes(), &mut text);
        let signature = BASE64.encode(&self.key.sign(&text)?);
        let mut rest = signature.as_str();
        while let Some((line, more)) = rest.split_at_checked(LINE - 4) {
            value.push_str(line);
            if !more.is_empty() {
                value.push_str("\r\n\t ");
            }
            rest = more;
        }
        value.push_str(rest);
        Some(format!("DKIM-Signature:{value}\r\n"))
    }
}
