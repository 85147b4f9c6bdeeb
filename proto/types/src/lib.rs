//! The domain vocabulary of Sealane: ids, addresses, replies, TLS facts.
//!
//! Pure: no tokio, no socket, no clock, no randomness, no protobuf. A value of these types is
//! valid; text from outside is parsed once, here.
#![forbid(unsafe_code)]

mod address;
mod ids;
mod message_id_field;
mod network;
mod notify;
mod reply;
mod tls;

pub use address::{AddressError, DomainName, Mailbox, ReversePath};
pub use ids::{GroupId, IdError, MessageId, NodeId, ShardId};
pub use message_id_field::message_id_field;
pub use network::Network;
pub use notify::{Notify, Returned};
pub use reply::{EnhancedStatus, Reply, sanitize};
pub use tls::{TlsFacts, TraceContext};

/// Most recipients of one message that any part accepts.
pub const MAX_RECIPIENTS: usize = 10_000;
/// A login that would wait longer until it is checked is turned away for now, in milliseconds.
pub const LONGEST_LOGIN_WAIT_MS: u64 = 30_000;
/// Bodies above this travel and replicate in chunks of at most this many octets. The same in every
/// version: whoever applies a log entry refuses longer ones.
pub const CHUNK_SIZE: usize = 1 << 20;
