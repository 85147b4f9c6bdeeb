//! The bodies and the concealed rows of the erasable layout.
//!
//! `body_key.rs` and `concealer.rs` in `control-plane/store/src/erasable` define the formats.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use aws_lc_rs::aead::{AES_256_GCM, NONCE_LEN, UnboundKey};

use super::sealed::open;
use super::wal::string;
use super::{OWN_KEY, PLAIN, ROWS, Record};

const CONCEALED_TABLE: u8 = 254;
const BODY_KEY_TABLE: u8 = 255;

/// Every key of a body that is readable anywhere on a volume, by the row key of that body.
pub(super) struct BodyKeys(BTreeMap<Vec<u8>, Vec<Vec<u8>>>);

impl BodyKeys {
    pub(super) fn among<'a>(records: impl Iterator<Item = &'a Record>) -> Self {
        let mut keys = BTreeMap::<_, Vec<_>>::new();
        for record in records.filter(|record| record.family == ROWS && record.encoding == PLAIN) {
            if let Some((group, [BODY_KEY_TABLE, index @ ..])) = record.key.split_at_checked(4) {
                let versions = keys.entry([group, index].concat()).or_default();
                versions.push(record.payload.clone());
            }
        }
        Self(keys)
    }

    /// Returns the content of a body that has a key of its own, if that key is left.
    pub(super) fn open(&self, body: &Record) -> Option<Vec<u8>> {
        let keys = self.0.get(&body.key).filter(|_| body.encoding == OWN_KEY)?;
        keys.iter().find_map(|key| {
            let key = UnboundKey::new(&AES_256_GCM, key).ok()?;
            open(key, &[0; NONCE_LEN], &body.key, &body.payload)
        })
    }
}

/// Returns the key and the value of an opened row of [`ROWS`] as they are in the old layout, and so
/// on every replica. Returns `None` for the key of a body, which is no part of the state.
pub(crate) fn state_row(row: Record) -> Result<Option<(Vec<u8>, Vec<u8>)>> {
    Ok(match row.key.split_at_checked(4) {
        Some((_, [BODY_KEY_TABLE, ..])) => None,
        Some((group, [CONCEALED_TABLE, table, ..])) => {
            let mut value = row.payload.as_slice();
            let key = string(&mut value).context("a concealed row without its key")?;
            Some(([group, &[*table], key].concat(), value.to_vec()))
        }
        _ => Some((row.key, row.payload)),
    })
}
