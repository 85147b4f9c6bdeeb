//! The file `KEY`, which holds the volume's data key, wrapped with AES-256-GCM.
//!
//! | bytes | content |
//! |---|---|
//! | 5 | `SLDK` and the version, 1 |
//! | 1 | 1 if no unencrypted value is left on the volume, otherwise 0 |
//! | 8 | fingerprint of the wrapping key |
//! | 12 | random nonce |
//! | 48 | data key and authentication tag; the fields above are the associated data |
//! | 4 | CRC-32C over all other fields, big-endian, which tells damage from a wrong key |
//!
//! The file has two copies of this record in separate blocks. One is synced before the other is
//! written, so a power loss leaves at least one intact.
use super::{Secret, random};
use crate::{
    crc::crc32c,
    error::StoreError,
    files::{Files, OpenMode, VolumeFile},
};
use aws_lc_rs::aead::{Aad, NONCE_LEN, Nonce};
use sealane_volume_key::{Fingerprint, WrappingKey};
use std::{io, ops::Range};

pub(crate) const NAME: &str = "KEY";
const OFFSETS: [u64; 2] = [0, 4096];
const MAGIC: &[u8] = b"SLDK\x01";
const COMPLETE: usize = 5;
const FINGERPRINT: Range<usize> = 6..14;
const NONCE: Range<usize> = 14..26;
const DATA_KEY: Range<usize> = 26..58;
const TAG: Range<usize> = 58..74;
const RECORD_BYTES: usize = 78;

/// An intact record of the file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct WrappedKey([u8; RECORD_BYTES]);

fn damaged(how: &str) -> StoreError {
    StoreError::Damaged(format!("the file {NAME} of this encrypted volume {how}"))
}

impl WrappedKey {
    pub(super) fn new(data_key: &Secret, wrapping: &WrappingKey, complete: bool) -> Self {
        let nonce = random::<NONCE_LEN>();
        let mut record = [0; RECORD_BYTES];
        record[..COMPLETE].copy_from_slice(MAGIC);
        record[COMPLETE] = u8::from(complete);
        record[FINGERPRINT].copy_from_slice(&wrapping.fingerprint());
        record[NONCE].copy_from_slice(&nonce);
        record[DATA_KEY].copy_from_slice(data_key.as_slice());
        let (head, key) = record[..DATA_KEY.end].split_at_mut(DATA_KEY.start);
        let nonce = Nonce::assume_unique_for_key(nonce);
        let tag = wrapping.aead().seal_in_place_separate_tag(nonce, Aad::from(head), key);
        record[TAG].copy_from_slice(tag.expect("32 bytes can be sealed").as_ref());
        let crc = crc32c(&record[..TAG.end]);
        record[TAG.end..].copy_from_slice(&crc.to_be_bytes());
        Self(record)
    }

    pub(super) fn is_complete(&self) -> bool {
        self.0[COMPLETE] == 1
    }

    pub(super) fn fingerprint(&self) -> Fingerprint {
        self.0[FINGERPRINT].try_into().expect("the field has 8 bytes")
    }

    /// Returns the data key. `wrapping` must have the record's fingerprint, so a failure is damage.
    pub(super) fn data_key(&self, wrapping: &WrappingKey) -> Result<Secret, StoreError> {
        let mut key = Secret::default();
        key.copy_from_slice(&self.0[DATA_KEY]);
        let nonce = Nonce::try_assume_unique_for_key(&self.0[NONCE]).expect("it has 12 bytes");
        let head = Aad::from(&self.0[..DATA_KEY.start]);
        wrapping
            .aead()
            .open_in_place_separate_tag(nonce, head, &self.0[TAG], key.as_mut_slice())
            .map_err(|_| damaged("was altered"))?;
        Ok(key)
    }

    fn read_at(file: &dyn VolumeFile, offset: u64) -> io::Result<Option<Self>> {
        let mut record = [0; RECORD_BYTES];
        let intact = file.read_at(&mut record, offset)? == RECORD_BYTES
            && record.starts_with(MAGIC)
            && record[TAG.end..] == crc32c(&record[..TAG.end]).to_be_bytes();
        Ok(intact.then_some(Self(record)))
    }

    /// Returns the intact copies, the newer one first. There is at least one.
    pub(super) fn read(files: &dyn Files) -> Result<Vec<Self>, StoreError> {
        let file = match files.open(NAME, OpenMode::Read) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Err(damaged("is missing")),
            file => file?,
        };
        let mut copies = Vec::new();
        for offset in OFFSETS {
            copies.extend(Self::read_at(file.as_ref(), offset)?);
        }
        if copies.is_empty() {
            return Err(damaged("has no intact copy of the data key"));
        }
        Ok(copies)
    }

    /// Makes this record the durable content of both copies. A copy that equals it is not written
    /// again, because it may be the only intact one.
    pub(super) fn write(&self, files: &dyn Files) -> io::Result<()> {
        let file = files.open(NAME, OpenMode::Create)?;
        for offset in OFFSETS {
            if Self::read_at(file.as_ref(), offset)?.as_ref() != Some(self) {
                file.write_at(&self.0, offset)?;
            }
            file.sync()?;
        }
        files.sync_directory()
    }
}
