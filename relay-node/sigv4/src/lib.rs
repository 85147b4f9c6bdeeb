//! Verification of AWS Signature Version 4 (SigV4), with which the SDKs of Amazon SES sign requests.
//!
//! ```text
//!  request head ──SignedRequest::parse──► key id ──(the caller looks up the secret)──┐
//!  request body ──(the caller hashes it)──► SHA-256 ──► SignedRequest::is_signed_with ◄┘
//! ```
//!
//! The two steps let a server refuse most bad requests before it reads their bodies. The crate does
//! no I/O and reads no clock. It does not sign, and does not know chunked signing,
//! unsigned payloads or SigV4a. AWS's own crate for SigV4 signs requests but cannot verify them.
//!
//! A signature that verifies covers the method, the path, the query, `Host`, the time and the body.
//! The cost is linear in the size of the request's head.
#![forbid(unsafe_code)]

mod authorization;
mod canonical;
mod presigned;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

use authorization::Authorization;
use aws_lc_rs::{digest, hmac};
use data_encoding::HEXLOWER;
use http::{HeaderMap, header};
use jiff::{SignedDuration, Timestamp, civil::DateTime, fmt::rfc2822, tz::Offset};
use presigned::Presigned;

/// The scheme of a signed request's `Authorization` header.
pub const ALGORITHM: &str = "AWS4-HMAC-SHA256";
/// How far the time of a request may lie before or after the server's.
pub const MAX_CLOCK_SKEW: SignedDuration = SignedDuration::from_mins(15);
/// The last part of every credential scope.
const TERMINATOR: &str = "aws4_request";
/// The basic format of ISO 8601, in UTC.
const TIME_FORMAT: &str = "%Y%m%dT%H%M%SZ";

/// The head of a request, as it was received.
#[derive(Debug, Clone, Copy)]
pub struct RequestHead<'a> {
    pub method: &'a str,
    /// The path, still percent-encoded.
    pub path: &'a str,
    /// The query without its `?`, still percent-encoded.
    pub query: &'a str,
    pub headers: &'a HeaderMap,
}

impl RequestHead<'_> {
    /// Whether the signature is in the query, instead of an `Authorization` header.
    pub fn is_presigned(&self) -> bool {
        !self.headers.contains_key(header::AUTHORIZATION)
            && presigned::parameter(self.query, presigned::SIGNATURE).is_some()
    }
}

impl<'a> From<&'a http::request::Parts> for RequestHead<'a> {
    fn from(parts: &'a http::request::Parts) -> Self {
        Self {
            method: parts.method.as_str(),
            path: parts.uri.path(),
            query: parts.uri.query().unwrap_or_default(),
            headers: &parts.headers,
        }
    }
}

/// Why a request is refused whatever its secret is. The text is meant for the client, and quotes
/// nothing of the request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SignatureError {
    /// A part of the signature is missing or cannot be read.
    #[error("{0}")]
    Malformed(&'static str),
    /// The request was signed too long before or after the server's time.
    #[error(
        "Signature expired: the request was signed at {signed_at}, and the server's time is {now:.0}. \
         The clocks may differ by 15 minutes at most"
    )]
    ClockSkew { signed_at: Timestamp, now: Timestamp },
}

/// A request whose signature is well-formed and recent, but not verified yet.
pub struct SignedRequest {
    key_id: String,
    /// The credential scope: date, region, service and terminator, separated by `/`.
    scope: String,
    signed_at: Timestamp,
    /// The hash state of the canonical request, which lacks only the hash of the body.
    canonical_request: digest::Context,
    signature: [u8; 32],
}

impl std::fmt::Debug for SignedRequest {
    /// Omits the signature, with which the request could be repeated.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SignedRequest")
            .field("scope", &self.scope)
            .field("signed_at", &self.signed_at)
            .finish_non_exhaustive()
    }
}

impl SignedRequest {
    /// Reads the signature of a request to one of `services`, in any region.
    pub fn parse(head: RequestHead<'_>, services: &[&str], now: Timestamp) -> Result<Self, SignatureError> {
        let presigned = head.is_presigned().then(|| Presigned::parse(head.query));
        let (authorization, time) = match &presigned {
            Some(url) => (url.authorization()?, Some(url.date.as_str())),
            // In a header, the signature of a presigned URL would escape the limits of that URL.
            None if presigned::parameter(head.query, presigned::CREDENTIAL).is_some() => {
                let why = "A presigned URL cannot have an Authorization header";
                return Err(SignatureError::Malformed(why));
            }
            None => (Authorization::parse(head.headers)?, time_header(head.headers)),
        };
        if !services.contains(&authorization.service) {
            let why = "The credential is scoped to another service";
            return Err(SignatureError::Malformed(why));
        }
        let signed_at = time.and_then(parse_time).ok_or(SignatureError::Malformed(
            "A signed request needs an X-Amz-Date header such as 20150830T123600Z, or a Date header",
        ))?;
        if now.duration_since(signed_at).abs() > MAX_CLOCK_SKEW {
            return Err(SignatureError::ClockSkew { signed_at, now });
        }
        let expires = presigned.as_ref().and_then(|url| url.expires);
        if expires.is_some_and(|seconds| now.duration_since(signed_at).as_secs() > seconds) {
            return Err(SignatureError::Malformed("The presigned URL has expired"));
        }
        // A derived signing key is valid only on the day for which it was derived.
        if authorization.date != signed_at.strftime("%Y%m%d").to_string() {
            let why = "The date in the credential scope is not the date of the request in UTC";
            return Err(SignatureError::Malformed(why));
        }
        let mut canonical_request = digest::Context::new(&digest::SHA256);
        canonical_request.update(&canonical::head(head, authorization.signed_headers)?);
        Ok(Self {
            key_id: authorization.key_id.to_owned(),
            scope: authorization.scope.to_owned(),
            signed_at,
            canonical_request,
            signature: authorization.signature,
        })
    }

    /// Returns the id of the key with which the client claims to have signed.
    pub fn key_id(&self) -> &str {
        &self.key_id
    }

    /// Returns the signature, which identifies the request and the second in which it was signed.
    pub fn signature(&self) -> [u8; 32] {
        self.signature
    }

    /// Whether the request, with a body of this hash, was signed with `secret`. The signatures are
    /// compared in constant time.
    ///
    /// The header `x-amz-content-sha256` never stands in for the hash. Only clients of S3 must send it.
    pub fn is_signed_with(mut self, secret: &str, body_sha256: &[u8; 32]) -> bool {
        let body_hash = HEXLOWER.encode(body_sha256);
        self.canonical_request.update(body_hash.as_bytes());
        let string_to_sign = format!(
            "{ALGORITHM}\n{}\n{}\n{}",
            self.signed_at.strftime(TIME_FORMAT),
            self.scope,
            HEXLOWER.encode(self.canonical_request.finish().as_ref()),
        );
        let key = signing_key(secret, &self.scope);
        hmac::verify(&key, string_to_sign.as_bytes(), &self.signature).is_ok()
    }
}

/// Returns the time in `X-Amz-Date` or, without that header, in `Date`.
fn time_header(headers: &HeaderMap) -> Option<&str> {
    let value = headers.get("x-amz-date").or(headers.get(header::DATE))?;
    Some(value.to_str().ok()?.trim())
}

fn parse_time(text: &str) -> Option<Timestamp> {
    match DateTime::strptime(TIME_FORMAT, text) {
        Ok(time) => Offset::UTC.to_timestamp(time).ok(),
        Err(_) => rfc2822::DateTimeParser::new().parse_timestamp(text).ok(),
    }
}

/// Derives the signing key by one HMAC for each part of the credential scope.
fn signing_key(secret: &str, scope: &str) -> hmac::Key {
    let key = |bytes: &[u8]| hmac::Key::new(hmac::HMAC_SHA256, bytes);
    let first = key(format!("AWS4{secret}").as_bytes());
    scope.split('/').fold(first, |previous, part| key(hmac::sign(&previous, part.as_bytes()).as_ref()))
}
