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
//! The modules form layers. Each line imports only from the lines below it:
//!
//! ```text
//!  apply               decodes an entry, advances the clock, dispatches the command
//!  incarnation         the offline changes that make a lone survivor a cluster
//!  restore/            restoring records, policy and mail from a backup
//!  evidence/           signed traces: keys and log in group 0, batches in shards
//!  queue/    cluster/  shards: messages, leases, results │ group 0: policy, nodes, placement
//!  traffic             the counts of mail over the last day
//!  webhooks            when each webhook was created, and its progress in a shard's events
//!  books/              the daily accounts of each submitter's mail
//!  events/             the event log of a shard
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
mod cluster;
pub mod cluster_version;
pub mod daily_accounts;
pub mod events;
pub mod evidence;
pub mod incarnation;
pub mod queries;
mod queue;
mod records;
pub mod restore;
mod step;
mod tables;
#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic, reason = "tests")]
mod tests;
pub mod traffic;
pub mod webhooks;

pub use apply::apply;
pub use cluster::suppressions;
pub use cluster::{acme, placement, policy_owners, policy_secrets, revocations, revoked_api_keys};
pub use queue::replan::envelope_digest;
pub use queue::{
    fates::DEDUPE_WINDOW_MS,
    forget,
    history::{look_up as history, tls::Deliveries},
    idempotency, mail_records,
    notices::MIN_DELAY_DSN_AGE_MS,
    refusals, reported,
    steer::DELETED_BY_ADMINISTRATOR,
};
pub use step::Effect;
pub use tables::{
    Erased, Handling, InBackup, MemoryTables, OnForget, PersonalKey, ReadTables, Table, TableError,
    WriteTables,
};
