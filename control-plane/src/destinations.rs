//! How much of a destination's limits each node may use: dealt by one node for the whole cluster.
//!
//! The node that leads group 0 deals ([`dealer`]). [`tokens`] asks it for what this node's queue
//! needs.
//!
//! It may import `raft` and no other folder of this crate.
pub(crate) mod dealer;
pub(crate) mod tokens;
