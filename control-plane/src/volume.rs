//! Keeps this node's volume in order: room for mail ([`disk`]), short logs ([`compaction`]), no
//! damage unseen ([`scrub`]).
//!
//! It may import `raft` and no other folder of this crate.
pub(crate) mod compaction;
pub(crate) mod disk;
pub(crate) mod scrub;
