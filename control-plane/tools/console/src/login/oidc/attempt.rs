//! A login that a browser has begun. It is stored only in that browser, so that unauthenticated
//! clients cannot fill a table.
use crate::{
    cookies,
    secret::{Secret, digest},
};
use axum::response::Response;
use data_encoding::BASE64URL_NOPAD;
use http::HeaderMap;
use std::time::Duration;

/// Each attempt has a cookie of its own, so that several tabs can sign in at once.
const COOKIE_PREFIX: &str = "__Host-sealane-login-";
/// The number of characters of the state that complete a cookie's name.
const COOKIE_SUFFIX_LENGTH: usize = 8;
/// A browser with this many attempts loses them, before their cookies exceed the header limit.
const MAX_ATTEMPTS: usize = 6;
/// How long a person may take at the provider.
const LIFETIME: Duration = Duration::from_secs(900);

/// The state, the nonce and the PKCE verifier are different hashes of one secret, as OpenID Connect
/// Core section 15.5.2 suggests. Whoever sees the first two in a URL cannot make the cookie.
pub(in crate::login) struct Attempt {
    secret: String,
    next: String,
}

impl Attempt {
    pub(super) fn new(next: &str) -> Self {
        Self { secret: Secret::random().as_str().to_owned(), next: next.to_owned() }
    }

    /// Returns the browser's attempt with this state.
    pub(super) fn find(headers: &HeaderMap, state: &str) -> Option<Self> {
        let (secret, next) = cookies::get(headers, &cookie_name(state))?.split_once('.')?;
        let attempt = Self {
            secret: secret.to_owned(),
            next: String::from_utf8(BASE64URL_NOPAD.decode(next.as_bytes()).ok()?).ok()?,
        };
        (attempt.state() == state).then_some(attempt)
    }

    /// Returns the page that the person had asked for.
    pub(in crate::login) fn next(&self) -> &str {
        &self.next
    }

    pub(super) fn state(&self) -> String {
        digest(&format!("state {}", self.secret))
    }

    pub(super) fn nonce(&self) -> String {
        digest(&format!("nonce {}", self.secret))
    }

    /// Returns the PKCE verifier. Its 43 characters are the minimum of RFC 7636 section 4.1.
    pub(super) fn verifier(&self) -> String {
        digest(&format!("verifier {}", self.secret))
    }

    pub(super) fn set_cookie(&self, request: &HeaderMap, response: &mut Response) {
        let names = cookies::all(request).map(|(name, _)| name);
        let earlier: Vec<_> = names.filter(|n| n.starts_with(COOKIE_PREFIX)).collect();
        if earlier.len() >= MAX_ATTEMPTS {
            for name in earlier {
                cookies::remove(response, name);
            }
        }
        let next = BASE64URL_NOPAD.encode(self.next.as_bytes());
        let name = cookie_name(&self.state());
        let value = format!("{}.{next}", self.secret);
        cookies::set(response, &name, &value, Some(LIFETIME));
    }

    pub(in crate::login) fn remove_cookie(&self, response: &mut Response) {
        cookies::remove(response, &cookie_name(&self.state()));
    }
}

fn cookie_name(state: &str) -> String {
    let suffix = state.get(..COOKIE_SUFFIX_LENGTH).unwrap_or_default();
    format!("{COOKIE_PREFIX}{suffix}")
}
