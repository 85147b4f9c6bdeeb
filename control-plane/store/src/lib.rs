//! Storage of a control-plane node: one RocksDB for the logs, bodies and state machines of all
//! groups.
//!
//! ```text
//!  append, save_vote ─ write batch ─► memory
//!            └ callback ─► syncer thread: one record of the WAL for all groups ─► callbacks in order
//!  transaction().commit() ─ one unsynced batch per run of applied entries
//! ```
//!
//! - A callback runs only after the sync that covers its write (P1); votes take the same way (P2,
//!   P3).
//! - Any write or sync error is final: every later call fails and the process is told to die (P4).
//! - The log of a group is earlier in the WAL than the state it produced: after a crash the state
//!   is never ahead of the log.
//! - A body is deleted when nothing refers to it **and** its log entry is purged.
//! - Damage ends the WAL only if everything that was promised is before it: the high-water mark
//!   file tells a volume that forgot (P14). It is written after each sync and synced every second.
//! - The database's list of its files must have all that it had: where its end is missing, nothing
//!   says so.
//! - Everything is read now and then ([`Scrub`]).
//! - Damage that a read finds ends the process, and the volume is refused from then on.
//! - A read that fails ends the process too; the next one may read again.
//! - A volume that is full can be opened: a ballast file gives its space back before it is.
//!
//! Each line imports only from lines below it:
//!
//! ```text
//!  store                            opens a volume: its identity, recovery, shutdown
//!  snapshot  transaction            a group's state, sent on and installed │ its tables
//!  group  scrub  rocks              a group's log and votes │ everything, read now and then │ RocksDB and the WAL
//!  core                             what the store and its groups share
//!  syncer                           one sync for all groups
//!  hwm  condition  inspect          what was promised │ format, earlier damage │ raw records, read from outside
//!  manifest  ballast  recent        the list of files │ space kept back │ the last entries
//!  log                              positions, votes, entries
//!  layout                           keys and frames
//!  engine  files                    the seams
//!  error  descriptors               what can go wrong │ how many files may be open
//! ```
//!
//! It is the only user of RocksDB and knows nothing of Raft's algorithm. What it needs of RocksDB
//! and of the file system are two small seams ([`engine`], [`files`]), so that a simulation can
//! lose power.
#![forbid(unsafe_code)]

mod ballast;
mod condition;
mod core;
mod crc;
mod descriptors;
pub mod engine;
mod error;
pub mod files;
mod group;
mod hwm;
pub mod inspect;
mod layout;
mod log;
mod manifest;
mod recent;
mod rocks;
mod scrub;
mod snapshot;
mod store;
mod syncer;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
mod transaction;

pub use core::{OnStall, Options};
pub use error::StoreError;
pub use group::GroupStore;
pub use log::{Applied, LogPosition, LogState, StoredEntry, StoredPayload, VoteRecord};
pub use scrub::Scrub;
pub use snapshot::{Export, SnapshotRecord, SnapshotStage, StagedSnapshot};
pub use store::{NodeIdentity, Store};
pub use syncer::{Drive, Flushed, Next, Pump};
pub use transaction::{ApplyTxn, Reader};
