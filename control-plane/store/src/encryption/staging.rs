//! Encryption of the batches in a staged snapshot.
use super::{Keyring, SealedEngine};
use crate::error::StoreError;
use std::sync::Arc;

/// What takes the place of the column family in the associated data.
const FAMILY: &str = "snapshot";

/// Seals or opens the batches of one file, in order. Each is bound to the file's name and to its
/// own number. On a volume that is not encrypted, batches pass unchanged.
#[derive(Debug)]
pub(crate) struct StagingCipher {
    keyring: Option<Arc<Keyring>>,
    file: String,
    batches: u64,
}

impl StagingCipher {
    pub(crate) fn new(engine: Option<&SealedEngine>, file: &str) -> Self {
        Self { keyring: engine.map(|engine| engine.keyring.clone()), file: file.to_owned(), batches: 0 }
    }

    fn next_key(&mut self) -> Vec<u8> {
        self.batches += 1;
        [self.file.as_bytes(), &self.batches.to_be_bytes()].concat()
    }

    pub(crate) fn seal(&mut self, batch: Vec<u8>) -> Vec<u8> {
        let key = self.next_key();
        match self.keyring.as_deref().and_then(Keyring::cipher) {
            Some(cipher) => cipher.seal(FAMILY, &key, &batch),
            None => batch,
        }
    }

    pub(crate) fn open(&mut self, batch: Vec<u8>) -> Result<Vec<u8>, StoreError> {
        let key = self.next_key();
        match self.keyring.as_deref().and_then(Keyring::cipher) {
            Some(cipher) => cipher.open(FAMILY, &key, &batch),
            None => Ok(batch),
        }
    }
}
