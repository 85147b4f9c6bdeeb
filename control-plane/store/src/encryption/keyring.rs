//! The keys of an open volume, and the changes to its `KEY` file.
use super::{Secret, cipher::Cipher, key_file::WrappedKey, random};
use crate::{
    error::StoreError,
    files::Files,
    layout::hex,
    markers::{add_encryption, is_encrypted},
};
use sealane_volume_key::{WrappingKey, WrappingKeys};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

/// The state of an encrypted volume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EncryptionStatus {
    /// The fingerprint of the key that wraps the data key, in hexadecimal.
    pub fingerprint: String,
    /// Whether all values from before the encryption have been sealed and erased.
    pub complete: bool,
}

/// The content of the `KEY` file, and the key that opens it.
#[derive(Debug)]
struct Wrapped {
    record: WrappedKey,
    wrapping: WrappingKey,
}

/// The keys of a volume for which a wrapping key is configured.
#[derive(Debug)]
pub(crate) struct Keyring {
    files: Arc<dyn Files>,
    wrapped: Mutex<Wrapped>,
    /// Set once the format of the volume is an encrypted one.
    cipher: OnceLock<Cipher>,
    /// Whether the volume was completely encrypted when it was opened. A later completion does not
    /// count, because a pinned snapshot may still show plain values.
    pub(super) refuses_plain: bool,
}

impl Keyring {
    /// Unwraps the data key of an encrypted volume, or draws one for a volume that is not encrypted
    /// yet. Returns `None` for such a volume without `keys`. No file is changed.
    pub(crate) fn unlock(
        files: Arc<dyn Files>,
        format: u8,
        keys: Option<WrappingKeys>,
    ) -> Result<Option<Arc<Self>>, StoreError> {
        let cipher = OnceLock::new();
        let wrapped = match (is_encrypted(format), keys) {
            (true, keys) => {
                let found = find(&WrappedKey::read(files.as_ref())?, keys.as_ref())?;
                let data_key = found.record.data_key(&found.wrapping)?;
                cipher.get_or_init(|| Cipher::new(&data_key));
                found
            }
            (_, Some(keys)) => Wrapped {
                record: WrappedKey::new(&Secret::new(random()), keys.first(), false),
                wrapping: keys.first().clone(),
            },
            (_, None) => return Ok(None),
        };
        Ok(Some(Arc::new(Self {
            files,
            refuses_plain: wrapped.record.is_complete(),
            wrapped: Mutex::new(wrapped),
            cipher,
        })))
    }

    fn wrapped(&self) -> MutexGuard<'_, Wrapped> {
        self.wrapped.lock().expect("no panic while held")
    }

    pub(crate) fn cipher(&self) -> Option<&Cipher> {
        self.cipher.get()
    }

    /// Makes the data key durable, then the format, and only then lets values be sealed. On a volume
    /// that is encrypted already, this repairs a damaged or outdated copy of the key.
    pub(crate) fn begin(&self) -> Result<(), StoreError> {
        let Wrapped { record, wrapping } = &*self.wrapped();
        let data_key = record.data_key(wrapping)?;
        record.write(self.files.as_ref())?;
        if self.cipher().is_none() {
            add_encryption(self.files.as_ref())?;
            self.cipher.get_or_init(|| Cipher::new(&data_key));
        }
        Ok(())
    }

    pub(crate) fn status(&self) -> Option<EncryptionStatus> {
        self.cipher()?;
        let record = &self.wrapped().record;
        Some(EncryptionStatus { fingerprint: hex(&record.fingerprint()), complete: record.is_complete() })
    }

    /// Records that no unencrypted value is left.
    pub(crate) fn complete(&self) -> Result<(), StoreError> {
        let mut wrapped = self.wrapped();
        let wrapping = wrapped.wrapping.clone();
        self.replace(&mut wrapped, wrapping, true)
    }

    /// Wraps the data key with the first of `keys`.
    pub(crate) fn rewrap(&self, keys: &WrappingKeys) -> Result<(), StoreError> {
        let mut wrapped = self.wrapped();
        let complete = wrapped.record.is_complete();
        self.replace(&mut wrapped, keys.first().clone(), complete)
    }

    fn replace(&self, old: &mut Wrapped, wrapping: WrappingKey, complete: bool) -> Result<(), StoreError> {
        let record = WrappedKey::new(&old.record.data_key(&old.wrapping)?, &wrapping, complete);
        // Repair the old copies first, so that the new record never overwrites the only intact one.
        old.record.write(self.files.as_ref())?;
        record.write(self.files.as_ref())?;
        *old = Wrapped { record, wrapping };
        Ok(())
    }
}

/// Returns the first of the `copies` that one of the `keys` opens.
fn find(copies: &[WrappedKey], keys: Option<&WrappingKeys>) -> Result<Wrapped, StoreError> {
    let needed = copies.first().map(|copy| hex(&copy.fingerprint()));
    let needed = needed.unwrap_or_default();
    let Some(keys) = keys else {
        return Err(StoreError::KeyMissing { needed });
    };
    let found = copies.iter().find_map(|record| {
        let wrapping = keys.iter().find(|k| k.fingerprint() == record.fingerprint())?;
        Some(Wrapped { record: record.clone(), wrapping: wrapping.clone() })
    });
    found.ok_or_else(|| {
        let given: Vec<String> = keys.iter().map(|key| hex(&key.fingerprint())).collect();
        let given = given.join(", ");
        StoreError::WrongKey { needed, given }
    })
}
