//! Cluster-wide enforcement of per-destination limits on connections and rates.
//!
//! The leader of group 0 is the quota coordinator ([`coordinator`]), which divides each limit among
//! the nodes. [`tokens`] requests the rate tokens that this node's queue needs from it.
//!
//! It may import `raft` and no other folder of this crate.
pub(crate) mod coordinator;
pub(crate) mod tokens;
