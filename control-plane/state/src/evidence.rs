//! Signed traces. Group 0 has the keys and one log, a Merkle tree. Shards gather their records in
//! batches, and the log has a leaf for each batch. The steps of certified deliveries are leaves of
//! the same log.
//!
//! ```text
//!  shard: enqueue ─► record ─► batch ──root──► log: group 0
//! ```
//!
//! A replica that applied entries in a version without this lacks rows. It may answer nothing, and
//! never something wrong: who shows a proof checks it first.
pub(crate) mod batches;
pub mod certified;
pub mod checkpoints;
pub(crate) mod keys;
pub(crate) mod log;

pub use batches::{InBatch, find, is_open, next_batch};
pub use keys::keys;
pub use log::{entry, index_of, logged, node, size};

use crate::tables::{Table, TableError};
use sealane_evidence::Hash;

/// A key: what kind of row it is, and numbers.
fn key(kind: u8, rest: &[&[u8]]) -> Vec<u8> {
    let mut key = vec![kind];
    rest.iter().for_each(|part| key.extend_from_slice(part));
    key
}

fn number(table: Table, octets: Option<&[u8]>) -> Result<u64, TableError> {
    let octets = octets.and_then(|octets| octets.try_into().ok());
    octets.map(u64::from_be_bytes).ok_or_else(|| broken(table))
}

fn hash(table: Table, octets: Option<&[u8]>) -> Result<Hash, TableError> {
    let octets = octets.and_then(|octets| octets.try_into().ok());
    octets.ok_or_else(|| broken(table))
}

fn broken(table: Table) -> TableError {
    TableError {
        table,
        reason: "a row of evidence is missing or has another length".to_owned(),
    }
}
