//! The event log of a shard: every outcome, written by the log entry that records it.
//!
//! ```text
//!  handlers ──emit──► EventWriter ──store──► Table::Event ──read──► streams and consumers
//!                     one entry              one row                      │
//!                                               ▲                         ▼
//!                                             sweep ◄──held back── Table::EventConsumer
//! ```
//!
//! Events are numbered from 1 without gaps. A *position* is the number of the last event that a
//! reader has passed, or 0 before the first. Only the oldest events are ever deleted, so a reader
//! can tell from its position alone whether it has missed any.
//!
//! Every message pays for this log on every replica, so writing is kept cheap. An entry appends one
//! row, unless its events are very large, and encodes it straight from the records that its handler
//! has read anyway. The range of the log is a field of the clock record, which the store keeps in
//! memory.
mod consumers;
mod outcomes;
mod reader;
mod retention;
mod row;
mod writer;

pub(crate) use consumers::move_consumer;
pub use consumers::{consumer, consumers};
pub(crate) use outcomes::{accepted, added, deleted, restored, results, withdrawn};
pub use reader::{EventPage, position_at, range, read, read_stored};
pub(crate) use retention::{forget, sweep};
pub(crate) use row::is_within;
pub(crate) use writer::{EventWriter, enable, store};

/// Maximum number of recipients in one event. With it, a limit on the number of events also limits
/// their bytes.
pub const MAX_RECIPIENTS: usize = 100;
/// Maximum number of events that one command forgets.
pub const MAX_FORGOTTEN: usize = 1000;
