//! The stored form of a row whose key names a person.
//!
//! | | content |
//! |---|---|
//! | key | group, 254, table, public part, 8 bytes of the hash of the bucket, 16 of the hash of the key |
//! | value | length of the key (u32 BE), key, value |
//!
//! [`PersonalKey`] defines the public part and the bucket. A public part that is too short is padded
//! with zeros. The hash is HMAC-SHA-256 over the table's number and the bytes, with a secret of this
//! volume.
use crate::{
    encryption::Secret,
    error::StoreError,
    layout::{CONCEALED_TABLE, FieldReader, Key, SM, frame, sm_key, unframe, unverified},
};
use aws_lc_rs::hmac;
use bytes::Bytes;
use sealane_state_machine::{PersonalKey, Table};
use sealane_types::GroupId;

pub(super) const BUCKET_HASH_BYTES: usize = 8;
pub(super) const KEY_HASH_BYTES: usize = 16;

/// A key of the family `sm`, or the bound of a scan, in a table with personal keys.
#[derive(Debug, Clone, Copy)]
pub(super) struct PersonalRow<'a> {
    pub(super) group: GroupId,
    pub(super) table: Table,
    /// The key within the table.
    pub(super) key: &'a [u8],
}

impl<'a> PersonalRow<'a> {
    /// Returns `None` if the key belongs to a table without personal keys.
    pub(super) fn parse(key: &'a [u8]) -> Option<Self> {
        let (group, rest) = key.split_first_chunk()?;
        let (table, key) = rest.split_first()?;
        let table = Table::from_number(*table).filter(|t| t.public_key_bytes().is_some())?;
        let group = GroupId(u32::from_be_bytes(*group));
        Some(Self { group, table, key })
    }

    pub(super) fn parts(self) -> PersonalKey<'a> {
        let parts = self.table.personal_key(self.key);
        parts.expect("the table has personal keys")
    }

    /// Returns the beginning of the stored key, up to the hashes.
    pub(super) fn public_prefix(self) -> Key {
        let mut prefix = sm_key(self.group, CONCEALED_TABLE, &[self.table as u8]);
        let length = prefix.len() + self.table.public_key_bytes().unwrap_or(0);
        prefix.extend_from_slice(self.parts().public);
        prefix.resize(length, 0);
        prefix
    }

    /// Turns the framed value of this row into the one that is stored.
    pub(super) fn stored_value(self, record: &[u8]) -> Vec<u8> {
        let length = u32::try_from(self.key.len()).unwrap_or(u32::MAX);
        let value = unverified(record).unwrap_or_default();
        frame(&[&length.to_be_bytes(), self.key, value])
    }
}

/// Returns the key within its table, and the unframed value, of a stored row.
pub(super) fn reveal(stored_key: &[u8], record: Vec<u8>) -> Result<(Bytes, Bytes), StoreError> {
    let mut fields = FieldReader::new(SM, unframe(SM, stored_key, record)?);
    Ok((fields.bytes()?, fields.remainder()))
}

/// The secret with which one volume hashes personal keys.
pub(super) struct Concealer {
    secret: Secret,
    key: hmac::Key,
}

impl std::fmt::Debug for Concealer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Concealer")
    }
}

impl Concealer {
    pub(super) fn new(secret: Secret) -> Self {
        let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_slice());
        Self { secret, key }
    }

    pub(super) fn secret(&self) -> &[u8] {
        self.secret.as_slice()
    }

    pub(super) fn stored_key(&self, row: PersonalRow<'_>) -> Key {
        let mut key = row.public_prefix();
        let bucket = row.parts().bucket;
        for (bytes, length) in [(bucket, BUCKET_HASH_BYTES), (row.key, KEY_HASH_BYTES)] {
            let hash = hmac::sign(&self.key, &[&[row.table as u8], bytes].concat());
            key.extend_from_slice(&hash.as_ref()[..length]);
        }
        key
    }
}
