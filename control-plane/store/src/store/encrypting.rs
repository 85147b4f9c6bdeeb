//! Switching encryption on, sealing the values that a volume already has, and changing its key.
use super::Store;
use crate::{
    core::Core,
    encryption::{EncryptionStatus, SealedEngine, WrappingKeys},
    engine::{Encoding, Erasure, Range},
    error::StoreError,
    layout::FAMILIES,
};
use std::sync::Arc;

/// Approximate number of bytes that one step of a conversion reads. Other writes wait while they
/// are replaced.
const STEP_BYTES: usize = 256 << 10;
/// Maximum number of rows that one step replaces.
const STEP_ROWS: usize = 1000;

impl Store {
    /// Seals all values that are written from now on, if the store was opened with keys. The volume
    /// gets format 3 for good, so call this only when the start can no longer fail, and before
    /// anything else writes to the store.
    pub fn begin_encryption(&self) -> Result<(), StoreError> {
        let sealed = self.core.sealed.as_ref();
        sealed.map_or(Ok(()), |sealed| sealed.keyring.begin())
    }

    /// Returns the state of the encryption, or `None` if the volume is not encrypted.
    pub fn encryption(&self) -> Option<EncryptionStatus> {
        self.core.sealed.as_ref()?.keyring.status()
    }

    /// Wraps the data key with the first of `keys`, and returns the new state. Returns `None`, and
    /// changes nothing, if the volume is not encrypted. No value is rewritten.
    pub fn rewrap(&self, keys: &WrappingKeys) -> Result<Option<EncryptionStatus>, StoreError> {
        self.core.syncer.check()?;
        if let (Some(sealed), Some(_)) = (&self.core.sealed, self.encryption()) {
            sealed.keyring.rewrap(keys)?;
        }
        Ok(self.encryption())
    }

    /// Starts a conversion, if the volume is encrypted but may still hold plain values.
    pub fn conversion(&self) -> Option<Conversion> {
        self.encryption().filter(|status| !status.complete)?;
        Some(Conversion {
            core: self.core.clone(),
            sealed: self.core.sealed.clone()?,
            family: 0,
            from: Vec::new(),
        })
    }
}

/// One incremental pass that seals all plain values while the store is in use. After a restart it
/// begins again, and skips what is sealed.
#[derive(Debug)]
pub struct Conversion {
    core: Arc<Core>,
    sealed: Arc<SealedEngine>,
    /// Index of the current column family in [`FAMILIES`].
    family: usize,
    /// The key at which the next step starts.
    from: Vec<u8>,
}

impl Conversion {
    /// Seals the next part of the database and returns its size in bytes, or `None` when the pass
    /// is complete.
    pub fn next_step(&mut self) -> Result<Option<u64>, StoreError> {
        let Some(family) = FAMILIES.get(self.family).copied() else {
            return Ok(None);
        };
        self.core.syncer.check()?;
        let range = Range {
            family,
            from: &self.from,
            to: &[u8::MAX; 32],
            cache: false,
        };
        let (mut plain, mut bytes, mut next) = (Vec::new(), 0, None);
        let read = self.sealed.scan_stored(range, |key, payload, encoding| {
            bytes += key.len() + payload.len();
            if encoding == Encoding::Plain {
                plain.push(key.to_vec());
            }
            if bytes >= STEP_BYTES || plain.len() >= STEP_ROWS {
                next = Some([key, &[0]].concat());
            }
            next.is_none()
        });
        self.core.check_read(read)?;
        if !plain.is_empty() {
            let written = self
                .core
                .check_read(self.sealed.seal_rows(family, &plain))?;
            self.core.or_poison(written.map(drop))?;
            self.core.sync()?;
        }
        self.family += usize::from(next.is_none());
        self.from = next.unwrap_or_default();
        Ok(Some(bytes as u64))
    }

    /// Runs the remaining steps, and erases the plain values from the files with about `bytes`
    /// bytes of temporary space. If that is done, marks the volume as completely encrypted.
    pub fn finish(&mut self, bytes: u64) -> Result<Erasure, StoreError> {
        while self.next_step()?.is_some() {}
        let erasure = self.core.engine.erase(bytes)?;
        if erasure == Erasure::Done {
            self.core.sync()?;
            self.sealed.keyring.complete()?;
        }
        Ok(erasure)
    }
}
