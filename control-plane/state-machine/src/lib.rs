//! The replicated state machine: what a committed log entry does to the stored tables.
//!
//! ```text
//!  entry (index, header, body length) ──► apply ──► puts and deletes, reply, effects
//!                                           ▲
//!                                     ReadTables (the same on every replica)
//! ```
//!
//! The crate is pure, deterministic and total: it uses no clock and no randomness, and never
//! panics. Its only error is a failure of the tables. It knows nothing of RocksDB, Raft or gRPC.
//! The entry points are [`apply`] and [`queries`].
//!
//! [`apply`] dispatches each command to one of these rooms. The gRPC services of `control-plane`
//! have the same ones.
//!
//! ```text
//!  cluster/    group 0: nodes, placement, revocations, and what the relays share
//!  policy/     group 0: the policy's documents, history, owners and secrets; suppression lists
//!  queue/      shards: messages, leases, results
//!  history/    shards: what became of mail, as records, events and daily accounts; forgetting it
//!  evidence/   signed traces: batches in the shards, keys and the log in group 0
//!  letters/    group 0: certified delivery and pick-up
//!  backup/     restoring a backup, and continuing from a lone survivor
//! ```
//!
//! They build on these modules:
//!
//! ```text
//!  queries   step      read-only access to the state │ the context shared by all commands
//!  cluster_version     the cluster version that each command needs
//!  records             keys and typed records
//!  tables              the interface that a store implements
//! ```
//!
//! `apply` calls [`WriteTables::release_body`] for every body that is no longer referenced, and for
//! the body of a refused entry. The store deletes a released body once its log entry is purged too.
#![forbid(unsafe_code)]

mod apply;
pub mod backup;
pub mod cluster;
pub mod cluster_version;
pub mod evidence;
pub mod history;
pub mod letters;
pub mod policy;
pub mod queries;
pub mod queue;
mod records;
mod step;
mod tables;
#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic, reason = "tests")]
mod tests;

pub use apply::apply;
pub use history::tls::Deliveries;
pub use queue::{
    fates::DEDUPE_WINDOW_MS, notices::MIN_DELAY_DSN_AGE_MS, replan::envelope_digest, steer::DELETED_BY_ADMINISTRATOR,
};
pub use step::Effect;
pub use tables::{
    Erased, Handling, InBackup, MemoryTables, OnForget, PersonalKey, ReadTables, Table, TableError, WriteTables,
};
