//! The streaming SHA-256 for the content of messages.
use crate::Hash;
use aws_lc_rs::digest::{Context, SHA256};
use std::fmt;

/// SHA-256 of a stream. Unlike the crate `sha2`, it uses vector instructions on processors that have
/// no SHA instructions.
#[derive(Clone)]
pub(crate) struct Sha256(Context);

impl Sha256 {
    /// Hashes the next bytes.
    pub(crate) fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// Returns the hash of all bytes.
    pub(crate) fn finish(self) -> Hash {
        let mut hash = [0; 32];
        hash.copy_from_slice(self.0.finish().as_ref());
        hash
    }
}

impl Default for Sha256 {
    fn default() -> Self {
        Self(Context::new(&SHA256))
    }
}

impl fmt::Debug for Sha256 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Sha256")
    }
}
