//! Authentication of requests to the HTTP API by a Submitter's `apiKeys`: with a signature (SigV4),
//! or with the secret as a bearer token (RFC 6750 section 2.1).
//!
//! A signature covers the body, so the check has two steps. [`Authenticator::check_api_head`]
//! refuses all that it can before the body is read, and only [`Authenticator::check_api_body`]
//! yields the submitter.
//!
//! Failures count in the cluster's login throttle, as those of SMTP do. A relay asks the throttle
//! only about an address from which it has seen a failure, so other requests never wait for the
//! control plane.
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

use super::authenticator::Authenticator;
use http::{header::AUTHORIZATION, request::Parts};
use jiff::Timestamp;
use sealane_policy::{ApiKey, PolicySnapshot};
use sealane_sigv4::{RequestHead, SignatureError, SignedRequest};
use std::{net::IpAddr, sync::Arc};

/// The names of the service in a credential scope. Signers that derive it from Amazon's host name use
/// the second.
const SERVICES: [&str; 2] = ["ses", "email"];

/// Why a request is not authenticated. The text is meant for the client.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ApiAuthError {
    /// The request has no `Authorization` header.
    #[error("The request has no Authorization header. Sign it, or send the secret as Bearer")]
    Missing,
    /// The `Authorization` header, or a header that it needs, cannot be used.
    #[error("{0}")]
    Malformed(&'static str),
    /// The request was signed more than 15 minutes before or after the relay's time.
    #[error("{0}")]
    ClockSkew(String),
    /// No key has this id or, for a bearer token, this secret.
    #[error("The API key is unknown or has been revoked")]
    UnknownKey,
    /// The key exists, but the request was not signed with its secret, or was changed afterwards.
    #[error("The signature does not match. Check the secret, and that no proxy alters the request")]
    WrongSignature,
    /// Too many attempts from this address have failed. The client should try again later.
    #[error("Too many failed attempts to authenticate from this address. Try again later")]
    Throttled,
}

impl From<SignatureError> for ApiAuthError {
    fn from(error: SignatureError) -> Self {
        match error {
            SignatureError::Malformed(why) => Self::Malformed(why),
            SignatureError::ClockSkew { .. } => Self::ClockSkew(error.to_string()),
        }
    }
}

/// A request whose head has passed the check. Its client may still be anybody who knows a key's id.
#[derive(Debug)]
pub(crate) struct ApiLogin {
    from: IpAddr,
    key: Arc<ApiKey>,
    /// The signature that remains to be verified, or `None` for a bearer token.
    signature: Option<Box<SignedRequest>>,
}

impl ApiLogin {
    /// Returns the request's signature, unless it has a bearer token.
    pub(crate) fn signature(&self) -> Option<[u8; 32]> {
        self.signature.as_deref().map(SignedRequest::signature)
    }

    /// Whether the client has sent the secret itself, so that nothing remains to be verified.
    pub(crate) fn is_bearer(&self) -> bool {
        self.signature.is_none()
    }
}

impl Authenticator {
    /// Checks the credentials in the head of a request from the address `from`. After failures from
    /// that address it may wait for the throttle, for a little more than 30 seconds at most.
    ///
    /// # Cancel safety
    /// If the call is cancelled, the cluster may still count the attempt.
    pub(crate) async fn check_api_head(
        &self,
        policy: &PolicySnapshot,
        from: IpAddr,
        head: &Parts,
        now: Timestamp,
    ) -> Result<ApiLogin, ApiAuthError> {
        let authorization = head.headers.get(AUTHORIZATION);
        if authorization.is_none() && !RequestHead::from(head).is_presigned() {
            return Err(ApiAuthError::Missing);
        }
        let (key, signature) = match authorization.and_then(|v| bearer_token(v.as_bytes())) {
            Some(secret) => (policy.submitters().api_key_with_secret(secret), None),
            None => {
                let signed = SignedRequest::parse(head.into(), &SERVICES, now)?;
                (policy.submitters().api_key(signed.key_id()), Some(Box::new(signed)))
            }
        };
        // All unknown keys count as one, so that trying many is throttled like trying one.
        let id = key.map_or("", |key| key.id.as_str());
        if self.throttle.has_seen_failure(from) {
            let name = throttle_name(id);
            if !self.throttle.delay_login(from, &name).await {
                return Err(ApiAuthError::Throttled);
            }
        }
        let Some(key) = key else {
            self.throttle.record_login(from, &throttle_name(id), false);
            return Err(ApiAuthError::UnknownKey);
        };
        Ok(ApiLogin { from, key: key.clone(), signature })
    }

    /// Whether the client has shown that it has the secret: as a bearer token, or by the previous
    /// request with this key from its address.
    pub(crate) fn is_proven(&self, login: &ApiLogin) -> bool {
        let throttle = &self.throttle;
        login.is_bearer() || throttle.is_trusted(login.from, &throttle_name(&login.key.id))
    }

    /// Counts a request whose body never arrived as a failed login. Otherwise a client could hold
    /// memory again and again without ever presenting a wrong signature.
    pub(crate) fn abandon_api_login(&self, login: &ApiLogin) {
        let name = throttle_name(&login.key.id);
        self.throttle.record_login(login.from, &name, false);
    }

    /// Completes the check with the SHA-256 of the request's body, and returns the name of the
    /// submitter. A request without a body has the hash of no bytes. The key must still be in force
    /// in `policy`, because a body may take minutes to arrive.
    pub(crate) fn check_api_body(
        &self,
        policy: Option<&PolicySnapshot>,
        login: ApiLogin,
        body_sha256: &[u8; 32],
    ) -> Result<String, ApiAuthError> {
        let ApiLogin { from, key, signature } = login;
        let current = policy.and_then(|policy| policy.submitters().api_key_with_secret(key.secret.as_bytes()));
        if current.is_none_or(|now| now.id != key.id || now.submitter != key.submitter) {
            self.throttle.record_login(from, &throttle_name(""), false);
            return Err(ApiAuthError::UnknownKey);
        }
        let is_valid = signature.is_none_or(|s| s.is_signed_with(&key.secret, body_sha256));
        let name = throttle_name(&key.id);
        self.throttle.record_login(from, &name, is_valid);
        if !is_valid {
            return Err(ApiAuthError::WrongSignature);
        }
        Ok(key.submitter.clone())
    }
}

/// Returns the token of an `Authorization` header with the scheme Bearer, in any letter case.
fn bearer_token(authorization: &[u8]) -> Option<&[u8]> {
    let (scheme, token) = authorization.split_at_checked(b"Bearer ".len())?;
    let is_bearer = scheme.eq_ignore_ascii_case(b"Bearer ");
    is_bearer.then_some(token.trim_ascii())
}

/// Returns the name under which the throttle counts a key. No submitter has such a name, because
/// it contains a control character.
fn throttle_name(key_id: &str) -> String {
    format!("API key\0{key_id}")
}
