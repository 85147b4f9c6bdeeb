//! The events of all shards: as a stream from a cursor, and as pages of the most recent ones.
//!
//! ```text
//!  shard 1 ──┐ pages                     ┌──► EventStream          oldest first
//!  shard 2 ──┼──► ShardReader ──► Merge ─┤
//!  shard 3 ──┘                           └──► list_recent_events   newest first
//! ```
//!
//! A cursor holds one position for each shard. Positions are part of the replicated state, so they
//! mean the same on every node, and a reader resumes at any leader without gap or repetition.
mod cursor;
mod merge;
mod recent;
mod shard_reader;
mod stream;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

pub use stream::EventStream;
