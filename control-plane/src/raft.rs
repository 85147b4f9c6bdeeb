//! Raft consensus. This is the only module that uses openraft.
//!
//! ```text
//!  the other folders ── Group::propose ──► openraft ──► LogStore, StateMachine ──► sealane-store
//!                                                   │
//!                                    Network ── gRPC Raft service ── Transport ──► openraft of the peer
//! ```
//!
//! Entry points: [`Groups`] (all groups of this node), [`Group::propose`] and `Group::read`. On-disk
//! and wire formats are ours (`codec`), never serialized openraft types.
//!
//! It may import no other folder of this crate.

mod answer;
mod batcher;
mod changes;
mod checked_peers;
mod cluster_version;
pub(crate) mod codec;
mod disk_space;
mod effect_feed;
mod groups;
mod instance;
mod local_registry;
mod log_store;
mod metronome;
mod network;
mod poll;
mod purge;
mod read;
mod replica_sync;
mod retention;
mod state_machine;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
mod ticker;
mod transport;
mod types;
mod view;

pub(crate) use answer::{FromAnswer, UnexpectedAnswer};
pub(crate) use checked_peers::CheckedPeers;
pub(crate) use disk_space::FreeSpace;
pub use groups::{Committed, Group, Groups, GroupsConfig, ProposeError};
pub(crate) use network::MAX_MESSAGE;
pub(crate) use read::{unreadable, unreadable_as};
pub use state_machine::{EffectBatch, Missed};
pub use transport::RaftTransport;
pub use view::GroupView;
