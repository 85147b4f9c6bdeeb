//! The control plane, which stores the replicated mail queue and policy, and schedules deliveries.
//!
//! ```text
//!  relay-node ── gRPC ──► service ──► queue ──┬─► members ───────┐
//!                                             ├─► destinations ──┼─► raft ──► sealane-store (RocksDB)
//!                                             └─► volume ────────┘
//! ```
//!
//! The crate is organised as follows:
//!
//! - Each top-level module covers one subject and states what it may import. Imports follow the
//!   arrows.
//! - [`node`] is the composition root, which creates the node's tasks and channels.
//! - `raft` is the only user of openraft, and `sealane-store` the only user of RocksDB.
//! - `sealane-state-machine` decides what a log entry does, and `sealane-scheduler` what is delivered next.
//!
//! The control plane does not speak SMTP; only relay nodes do.
#![forbid(unsafe_code)]

mod caller_view;
pub mod config;
mod daily_accounts;
mod destinations;
mod evidence;
mod letters;
mod members;
mod metrics;
mod monitoring;
pub mod node;
mod policy_view;
pub mod processor;
mod queue;
pub mod raft;
pub(crate) mod registry;
mod relay_reports;
mod revocations;
pub mod salvage;
mod search;
mod service;
mod suppression;
pub mod survivor;
mod volume;
mod webhooks;
