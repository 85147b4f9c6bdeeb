//! Cluster-wide limits on the connections and rates to each destination.
//!
//! ```text
//!   Quota (relay) ──── Need: holds, needs, open ───▶ Coordinator (runs on the
//!   slots, tokens ◀── Grant: slots, tokens ───────   leader of group 0)
//! ```
//!
//! The crate does no I/O. Time is an argument, in milliseconds of any monotonic clock, and the two
//! sides never compare clocks. A *holder* is a process that requests quota, usually a relay.
//!
//! **Connection slots** are leased. A grant is valid for [`VALID_MS`] from just before the request.
//! The coordinator reserves the larger of what the holder reported and what it was granted, until
//! the holder reports less or has been silent for `hold_ms`, which is longer than the grant. Only
//! then can the slot go to another holder.
//!
//! **Rate tokens** (messages and connections per minute) are spent. A [`Bucket`] at the coordinator
//! generates them, and a holder must use one within [`TOKENS_VALID_MS`].
//!
//! A new coordinator does not know its predecessor's grants. For `hold_ms` it only confirms the
//! slots that holders report, and its buckets start empty.
//!
//! Invariants, even with lost or late messages and dead processes: the slots of all holders never
//! exceed the limit, and the tokens used in any period never exceed rate × (period + 3 s) + 1.
//! Every holder with demand eventually gets a slot, even if there are fewer slots than holders.
#![forbid(unsafe_code)]

mod bucket;
mod coordinator;
mod quota;
mod split;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
mod tokens;

pub use bucket::Bucket;
pub use coordinator::{Coordinator, Limit, QuotaRequest, Timing};
pub use quota::Quota;
pub use tokens::Tokens;

/// How long granted connection slots are valid, in milliseconds from just before the request.
pub const VALID_MS: u64 = 3_000;
/// How long a granted rate token is valid, in milliseconds.
pub const TOKENS_VALID_MS: u64 = 2_000;
/// The interval at which holders renew their quotas, in milliseconds.
pub const RENEW_MS: u64 = 1_000;

/// A holder's usage and demand at one destination.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Need {
    /// The slots that it holds or uses. It stays within this number until the reply arrives.
    pub holds: u32,
    /// The connections that it could use: running and waiting attempts, including a recent burst.
    pub needs: u32,
    /// The connections that are open, including idle ones.
    pub open: u32,
    /// The rate tokens that it wants now.
    pub tokens: TokenCounts,
}

/// The quota granted to a holder. The slots replace its earlier ones; the tokens are added.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Grant {
    /// The number of connections that may be open.
    pub slots: u32,
    /// The newly granted rate tokens.
    pub tokens: TokenCounts,
}

/// A count of each kind of rate token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct TokenCounts {
    /// Tokens for opening a connection.
    pub connections: u32,
    /// Tokens for starting a message.
    pub messages: u32,
    /// Tokens for leasing a message to a relay. They have the same rate as message tokens, so that
    /// rate-limited mail waits in the queue and not in a relay.
    pub leases: u32,
}

/// The kind of rate token that a relay spends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TokenKind {
    /// A new connection.
    Connection,
    /// A message.
    Message,
}
