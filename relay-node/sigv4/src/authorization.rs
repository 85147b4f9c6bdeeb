//! The `Authorization` header of a signed request.
//!
//! ```text
//!  AWS4-HMAC-SHA256 Credential=KEY/20150830/us-east-1/ses/aws4_request,
//!                   SignedHeaders=host;x-amz-date, Signature=HEX
//! ```
use crate::{
    ALGORITHM,
    SignatureError::{self, Malformed},
    TERMINATOR,
};
use data_encoding::HEXLOWER_PERMISSIVE;
use http::{HeaderMap, header::AUTHORIZATION};

pub(crate) struct Authorization<'a> {
    pub(crate) key_id: &'a str,
    /// The whole credential scope, of which `date` and `service` are parts.
    pub(crate) scope: &'a str,
    pub(crate) date: &'a str,
    pub(crate) service: &'a str,
    /// The names of the signed headers: distinct, sorted, and separated by `;`.
    pub(crate) signed_headers: &'a str,
    pub(crate) signature: [u8; 32],
}

impl<'a> Authorization<'a> {
    pub(crate) fn parse(headers: &'a HeaderMap) -> Result<Self, SignatureError> {
        let value = headers.get(AUTHORIZATION).and_then(|v| v.to_str().ok());
        let [credential, signed_headers, signature] = value.and_then(parameters).ok_or(Malformed(
            "The Authorization header must be AWS4-HMAC-SHA256 with Credential, SignedHeaders and Signature",
        ))?;
        Self::new(credential, signed_headers, signature)
    }

    pub(crate) fn new(credential: &'a str, signed_headers: &'a str, signature: &str) -> Result<Self, SignatureError> {
        let (key_id, scope) = credential.split_once('/').unwrap_or_default();
        let parts: Vec<&str> = scope.splitn(4, '/').collect();
        let [date, _region, service, TERMINATOR] = parts[..] else {
            return Err(Malformed("The Credential must have the form KEY/DATE/REGION/SERVICE/aws4_request"));
        };
        // A name that could be repeated would make the canonical request quadratic in size.
        if !signed_headers.split(';').is_sorted_by(|a, b| a < b)
            || signed_headers.bytes().any(|b| b.is_ascii_uppercase())
        {
            return Err(Malformed("SignedHeaders must be sorted, in lower case, and name no header twice"));
        }
        if !signed_headers.split(';').any(|name| name == "host") {
            return Err(Malformed("SignedHeaders must include host"));
        }
        let signature = HEXLOWER_PERMISSIVE.decode(signature.as_bytes()).ok();
        let signature = signature.and_then(|bytes| <[u8; 32]>::try_from(bytes).ok());
        Ok(Self {
            key_id,
            scope,
            date,
            service,
            signed_headers,
            signature: signature.ok_or(Malformed("The Signature must be 64 hexadecimal digits"))?,
        })
    }
}

/// Returns the values of Credential, SignedHeaders and Signature, if the header has each once and
/// nothing else. They may stand in any order, separated by commas, spaces or both.
fn parameters(value: &str) -> Option<[&str; 3]> {
    let mut words = value.split([' ', '\t', ',']).filter(|w| !w.is_empty());
    // The scheme is case-insensitive (RFC 9110 section 11.1).
    if !words.next()?.eq_ignore_ascii_case(ALGORITHM) {
        return None;
    }
    let mut credential = None;
    let mut signed_headers = None;
    let mut signature = None;
    for word in words {
        let earlier = match word.split_once('=')? {
            ("Credential", value) => credential.replace(value),
            ("SignedHeaders", value) => signed_headers.replace(value),
            ("Signature", value) => signature.replace(value),
            _ => return None,
        };
        if earlier.is_some() {
            return None;
        }
    }
    Some([credential?, signed_headers?, signature?])
}
