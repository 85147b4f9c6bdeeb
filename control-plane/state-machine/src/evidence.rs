//! Evidence for signed traces. Group 0 holds the signing keys and the evidence log, an append-only
//! Merkle tree. Shards collect their trace records in batches, and the batches of all shards are
//! joined into one leaf of the log per checkpoint. The steps of certified deliveries are leaves of
//! the same log. If checkpoints get time stamps, the outcomes of deliveries are records too.
//!
//! ```text
//!  shard: enqueue ─► record ─► batch ──root──► group 0: pending ─► joined batch ─► log
//! ```
//!
//! A replica that applied entries under a release without this feature lacks some rows. It may then
//! fail to produce a proof, but never returns a wrong one, because proofs are verified before they
//! are served.
pub(crate) mod batches;
pub mod checkpoints;
mod inclusion;
pub(crate) mod keys;
pub(crate) mod log;
pub(crate) mod log_names;
pub(crate) mod logged_batches;
pub mod outcomes;
pub mod signer;
pub mod timestamps;

pub use batches::{InBatch, find, first_kept, is_open, log_command, next_batch};
pub use inclusion::inclusion;
pub use keys::{keys, public_key};
pub use log::{entry, is_extensible, node, size};
pub use log_names::{log_name, restored_log_name};
pub use logged_batches::{forgotten_before, has_pending, logged};

use crate::tables::{ReadTables, Table, TableError};
use sealane_evidence::Hash;

/// Builds a key from the byte for the row type and the remaining parts.
pub(crate) fn key(kind: u8, rest: &[&[u8]]) -> Vec<u8> {
    let mut key = vec![kind];
    rest.iter().for_each(|part| key.extend_from_slice(part));
    key
}

fn number(table: Table, bytes: Option<&[u8]>) -> Result<u64, TableError> {
    let bytes = bytes.and_then(|bytes| bytes.try_into().ok());
    bytes.map(u64::from_be_bytes).ok_or_else(|| broken(table))
}

/// Reads a row that holds one number. A missing row counts as 0.
fn counter(t: &impl ReadTables, table: Table, key: &[u8]) -> Result<u64, TableError> {
    let row = t.get(table, key)?;
    row.map_or(Ok(0), |row| number(table, Some(&row)))
}

fn hash(table: Table, bytes: Option<&[u8]>) -> Result<Hash, TableError> {
    let bytes = bytes.and_then(|bytes| bytes.try_into().ok());
    bytes.ok_or_else(|| broken(table))
}

pub(crate) fn broken(table: Table) -> TableError {
    TableError { table, reason: "a row of evidence is missing or has another length".to_owned() }
}
