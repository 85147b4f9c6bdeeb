//! The life cycle of a control-plane node.
//!
//! ```text
//!            join, fewer than `replicas` active ─────────────────┐
//!            join under the name of an active node, or for a LOST one
//!                                                                ▼
//!  join ──► SPARE ──add──► ACTIVE ──remove──► LEAVING ──in no group any more──► REMOVED
//!                            │  ▲───────add──────┘                               ▲
//!                            ├──replace: a spare takes over its replicas─────────┤
//!                            └──replace, no spare────► LOST ──a new node joins───┘
//! ```
//!
//! REMOVED is a tombstone: the node id never becomes valid again. Every change writes the new
//! placement in the same log entry, so that the registry and the placement always agree.
mod bootstrap;
mod change;
mod join;
mod replication_factor;
mod report;
mod survivor;
mod zone;

pub(crate) use bootstrap::init_cluster;
pub(crate) use change::change;
pub(crate) use join::allocate;
pub(crate) use replication_factor::set_replication_factor;
pub(crate) use report::{forget_replica, report};
pub(crate) use survivor::keep_only;
pub(crate) use zone::set_zone;
