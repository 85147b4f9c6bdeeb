//! What a relay holds in memory, and the bounds on it.
pub(crate) mod body_cache;
pub(crate) mod budget;
pub(crate) mod cache;
