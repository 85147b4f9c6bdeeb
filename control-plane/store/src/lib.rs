//! Storage of a control-plane node: one RocksDB for the logs, bodies and state machines of all
//! groups.
//!
//! ```text
//!  append, save_vote ─ write batch ─► memory
//!            └ callback ─► syncer thread: one record of the WAL for all groups ─► callbacks in order
//!  transaction().commit() ─ one unsynced batch per run of applied entries
//! ```
//!
//! The crate guarantees the following. P1 to P22 are the storage rules in ARCHITECTURE.md.
//!
//! - A callback runs only after the sync that covers its write (P1). Votes go through the same
//!   queue (P2, P3).
//! - Any write or sync error is fatal: every later call fails, and the process is told to exit
//!   (P4).
//! - Log entries precede the state that they produce in the WAL, so after a crash the state is
//!   never ahead of the log.
//! - A body is deleted when nothing refers to it **and** its log entry is purged.
//! - A damaged tail of the WAL is cut off only if all acknowledged data precedes it. The high-water
//!   mark file detects lost data (P14); it is written after syncs, and itself synced every second.
//! - A volume is judged before it is recovered, so a start that refuses it changes no file.
//! - RocksDB does not notice a truncated MANIFEST, so the store checks its length and checksum.
//! - All data is read from the disk periodically, to find latent damage ([`Scrub`]).
//! - Damage found by a read ends the process, and the volume is refused from then on.
//! - A read that fails with an I/O error also ends the process, but the node may restart.
//! - With a key, every value is sealed before it reaches the WAL, RocksDB or a staged snapshot.
//! - Erasure costs what was deleted, and no row key names a person (`erasable.rs`).
//! - A full volume can be opened, because a ballast file is deleted first to free space.
//!
//! The modules form layers. Each line imports only from the lines below it:
//!
//! ```text
//!  salvage  healing                reading what is intact on a refused volume │ setting it aside
//!  store                           opening a volume: identity, recovery, shutdown
//!  conversion                      encrypting existing rows, and making them erasable
//!  snapshot  transaction           exporting and installing a group's state │ its tables
//!  group  scrub  rocks             a group's log and vote │ periodic full read │ RocksDB and the WAL
//!  core                            state shared by the store and its groups
//!  inspect                         raw records, for tests
//!  erasable                        a key for each body, concealed row keys
//!  syncer  encryption              group commit: one sync for all groups │ keys and sealed values
//!  high_water  markers             high-water mark │ format and damage markers
//!  manifest  ballast  entry_cache  MANIFEST check │ reserved space │ cache of the newest entries
//!  log                             positions, votes, entries
//!  layout                          keys and frames
//!  engine  files                   interfaces that the simulation replaces
//!  error  descriptors              error classification │ limit on open files
//! ```
//!
//! This crate is the only user of RocksDB, and knows nothing of the Raft algorithm. It reaches
//! RocksDB and the file system through two small interfaces ([`engine`], [`files`]), so that the
//! simulation can inject power losses.
#![forbid(unsafe_code)]

mod ballast;
mod conversion;
mod core;
mod crc;
mod descriptors;
mod encryption;
pub mod engine;
mod entry_cache;
mod erasable;
mod error;
pub mod files;
mod group;
pub mod healing;
mod high_water;
pub mod inspect;
mod layout;
mod log;
mod manifest;
mod markers;
mod rocks;
mod salvage;
mod scrub;
mod snapshot;
mod store;
mod syncer;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
mod transaction;

pub use conversion::Conversion;
pub use core::{OnStall, Options};
pub use encryption::{EncryptionStatus, KeyTextError, WrappingKeys};
pub use engine::Erasure;
pub use error::StoreError;
pub use group::GroupStore;
pub use log::{Applied, LogPosition, LogState, StoredEntry, StoredPayload, VoteRecord};
pub use salvage::{Finding, Salvage, SalvagedCluster};
pub use scrub::Scrub;
pub use snapshot::{Export, ReadBody, SnapshotRecord, SnapshotStage, StagedSnapshot};
pub use store::{NodeIdentity, Store};
pub use syncer::{Drive, Flushed, Pump, PumpAction};
pub use transaction::{ApplyTxn, Reader};
