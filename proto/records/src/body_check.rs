//! The end-to-end check of a queued body, from the relay that accepts it to whatever reads it.
//!
//! It detects damage that no single step can see, such as a bit that flips in memory between a
//! decryption and the next encryption. It identifies and authenticates nothing.
use crate::v1;
use bytes::Bytes;
use crc_fast::CrcAlgorithm;
use sha2::{Digest, Sha256};

/// What a body must match. A message from before cluster version 18 has only the SHA-256, and most
/// later ones have only the CRC-32C, which takes a hundredth of the time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BodyCheck {
    /// The CRC-32C of all bytes.
    pub crc32c: Option<u32>,
    /// The SHA-256 of all bytes, or nothing.
    pub sha256: Bytes,
}

impl BodyCheck {
    /// Returns both values for a body, as a shard of any cluster version takes them.
    pub fn of(body: &[u8]) -> Self {
        let mut hasher = BodyHasher::with_sha256();
        hasher.update(body);
        hasher.finish()
    }

    /// Returns whether there is nothing to compare a body with.
    pub fn is_empty(&self) -> bool {
        self.crc32c.is_none() && self.sha256.is_empty()
    }

    /// Leaves out the SHA-256 if there is a CRC-32C.
    #[must_use]
    pub fn fastest(mut self) -> Self {
        if self.crc32c.is_some() {
            self.sha256.clear();
        }
        self
    }

    /// Returns a hasher that computes all that [`Self::matches`] compares.
    pub fn hasher(&self) -> BodyHasher {
        if self.sha256.is_empty() { BodyHasher::default() } else { BodyHasher::with_sha256() }
    }

    /// Returns whether `found` has each value that this check has. An empty check matches nothing.
    pub fn matches(&self, found: &Self) -> bool {
        !self.is_empty()
            && self.crc32c.is_none_or(|crc| found.crc32c == Some(crc))
            && (self.sha256.is_empty() || self.sha256 == found.sha256)
    }

    /// Reads a body from its `pieces`, and returns its SHA-256 if it matches.
    pub fn digest_of<E>(&self, pieces: impl IntoIterator<Item = Result<Bytes, E>>) -> Result<Option<Bytes>, E> {
        let mut hasher = BodyHasher::with_sha256();
        for piece in pieces {
            hasher.update(&piece?);
        }
        let found = hasher.finish();
        Ok(self.matches(&found).then_some(found.sha256))
    }
}

/// The computation of a [`BodyCheck`], piece by piece. By default it leaves out the SHA-256.
#[derive(Debug, Clone)]
pub struct BodyHasher {
    /// Boxed, because it holds a table that would enlarge every future with a message.
    crc32c: Box<crc_fast::Digest>,
    sha256: Option<Box<Sha256>>,
}

impl Default for BodyHasher {
    fn default() -> Self {
        Self {
            // Catalogues of CRCs know CRC-32C by this name.
            crc32c: Box::new(crc_fast::Digest::new(CrcAlgorithm::Crc32Iscsi)),
            sha256: None,
        }
    }
}

impl BodyHasher {
    /// Creates a hasher that computes both values.
    pub fn with_sha256() -> Self {
        Self { sha256: Some(Box::default()), ..Self::default() }
    }

    /// Takes the next bytes of the body.
    pub fn update(&mut self, bytes: &[u8]) {
        self.crc32c.update(bytes);
        if let Some(sha256) = &mut self.sha256 {
            sha256.update(bytes);
        }
    }

    /// Returns the values for all bytes so far.
    pub fn finish(&self) -> BodyCheck {
        let sha256 = self.sha256.as_deref().cloned().map(Sha256::finalize);
        BodyCheck {
            crc32c: u32::try_from(self.crc32c.finalize()).ok(),
            sha256: sha256.map_or_else(Bytes::new, |hash| hash.to_vec().into()),
        }
    }
}

impl v1::MessageRecord {
    /// Returns what the message's body must match.
    pub fn body_check(&self) -> BodyCheck {
        BodyCheck { crc32c: self.crc32c, sha256: self.sha256.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The nine digits are the input for which catalogues of CRCs list a check value.
    #[test]
    fn each_value_that_a_message_has_must_match() {
        let both = BodyCheck::of(b"123456789");
        assert_eq!(both.crc32c, Some(0xe306_9283));
        assert_eq!(both.sha256[..4], [0x15, 0xe2, 0xb0, 0xd3]);
        let old = BodyCheck { crc32c: None, ..both.clone() };
        for check in [both.clone(), both.clone().fastest(), old.fastest()] {
            let digest = |pieces: [&'static str; 2]| check.digest_of::<()>(pieces.map(|p| Ok(p.into())));
            assert_eq!(digest(["1234", "56789"]), Ok(Some(both.sha256.clone())));
            assert_eq!(digest(["1234", "56788"]), Ok(None));
        }
        assert!(!BodyCheck::default().matches(&both));
    }
}
