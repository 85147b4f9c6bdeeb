//! What becomes of a node.
//!
//! ```text
//!            join, fewer than `replicas` active ─────────────────┐
//!            join under the name of an active node, or for a LOST one
//!                                                                ▼
//!  join ──► SPARE ──add──► ACTIVE ──remove──► LEAVING ──no report names it──► REMOVED
//!                            │  ▲───────add──────┘                               ▲
//!                            ├──replace, a spare is there: it takes the places ──┤
//!                            └──replace, none there──► LOST ──the next joins─────┘
//! ```
//!
//! REMOVED is a tombstone: an id is never valid again. Every change writes the placement in the
//! same entry, so that no node sees a registry without it.
mod change;
mod copies;
mod found;
mod join;
mod report;

pub(crate) use change::change;
pub(crate) use copies::want_copies;
pub(crate) use found::init_cluster;
pub(crate) use join::allocate;
pub(crate) use report::{forget_replica, report};
