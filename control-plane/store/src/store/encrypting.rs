//! Switching encryption on, sealing the values that a volume already has, and changing its key.
use super::Store;
use crate::{
    conversion::Conversion,
    encryption::{EncryptionStatus, WrappingKeys},
    error::StoreError,
};

impl Store {
    /// Seals all values that are written from now on, if the store was opened with keys. The volume
    /// is encrypted for good, so call this only when the start can no longer fail, and before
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
        let sealed = self.core.sealed.clone()?;
        Some(Conversion::to_sealed(self.core.clone(), sealed))
    }
}
