//! The delivery scheduler, which decides which message is attempted next and by which relay. It is
//! an in-memory index of the pending recipients of all shards that a node leads.
//!
//! The crate is pure: time and jitter are arguments. The index is not authoritative. It can be
//! rebuilt from the state machine, and a stale entry only leads to a lease request that is refused.
//!
//! ```text
//!  upsert ─► waiting (one timer per item) ─ due ─► ready: destination ─► sender ─► FIFO
//!                                                   │ next(): destinations in turn, senders in turn
//!                                                   │ ◄─► parked, while a pause applies to it
//!                                                   ▼
//!  reserve (with the enqueue) ──────────────────► leased ─ remove, or its end
//! ```
//!
//! - **Fair:** destinations are served round-robin, one item at a time, and so are the senders
//!   within a destination. A turn therefore comes after at most one item from each other
//!   destination and sender, however large their backlogs are.
//! - **Prioritized:** mail with a higher priority goes first, but at most four times in a row.
//!   Bulk mail has the lowest priority, and leaves leases and credit for other mail.
//! - **Grouped:** mail queues for its next hop. A destination is a recipient domain, or that part of
//!   one which a Flow rule routes. The destinations of one provider or one route take their turns
//!   together, and share its limits and its backoff.
//! - **Isolated:** a failure pauses the mail that would meet the same failure, as its [`PauseScope`]
//!   says. Mail that a pause for a sender, a source address or a TLS demand holds back is parked, and
//!   takes no turn, lease or token from other mail.
//! - **Limited:** a destination's concurrency limit is exceeded only by mail that overtakes bulk
//!   mail. If it has a rate limit, each delivery needs a token supplied through
//!   [`Scheduler::grant`]. A blocked destination is not polled: it leaves the round-robin queue,
//!   and the event that unblocks it puts it back.
//! - **Cheap:** every step costs O(log n). An item that is not due costs only memory, about 180
//!   bytes.
#![forbid(unsafe_code)]

mod active_leases;
mod backoff;
mod blocks;
mod bloom_filter;
mod destination;
mod hops;
mod items;
mod lanes;
mod limiter;
mod mail;
mod names;
mod pauses;
mod relays;
mod retry;
mod scheduler;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
mod turns;

pub use active_leases::ExpiredLease;
pub use bloom_filter::BloomFilter;
pub use destination::{Limit, Limits};
pub use hops::{HopKind, Route, Routing};
pub use mail::{Mail, SenderKey, TlsDemand, Traits, destination_domain, destination_via, split_destination};
pub use retry::retry_at;
pub use scheduler::{
    Assignment, Attempt, BlockReason, Busy, Candidates, HopBlock, HopFault, LastError, NewItem, PauseScope,
    QueueCounts, Scheduler, Survey, TokenDemand, Trouble, Verdict, WaitState, WorkItem,
};
