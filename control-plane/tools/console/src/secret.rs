//! Random tokens for sessions, links and forms.
use data_encoding::BASE64URL_NOPAD;
use sha2::{Digest, Sha256};
use std::fmt;

/// 256 random bits, as text that is safe in a URL and in a cookie.
pub(crate) struct Secret(String);

impl Secret {
    pub(crate) fn random() -> Self {
        Self(BASE64URL_NOPAD.encode(&rand::random::<[u8; 32]>()))
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    /// Compares hashes, so that the time taken says nothing about the secret.
    pub(crate) fn matches(&self, text: &str) -> bool {
        digest(&self.0) == digest(text)
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

/// Returns the SHA-256 hash of `text`, in 43 characters of base64url.
pub(crate) fn digest(text: &str) -> String {
    BASE64URL_NOPAD.encode(&Sha256::digest(text))
}
