//! The domain vocabulary of Sealane: ids, addresses, replies, TLS facts.
//!
//! Pure: no tokio, no socket, no clock, no randomness, no protobuf. A value of these types is
//! valid; text from outside is parsed once, here.
#![forbid(unsafe_code)]

mod access_scope;
mod address;
mod base_url;
mod calendar;
pub mod classifier;
pub mod clock;
mod domain_tree;
mod ids;
mod incarnation;
mod key_pin;
mod message_id_field;
mod milter_address;
mod mta_sts;
mod network;
mod notify;
mod reply;
mod subject;
mod tls;

pub use access_scope::{AccessScope, ScopeError};
pub use address::{AddressError, DomainName, Mailbox, ReversePath, displayable, is_hidden, without_bare_host};
pub use base_url::BaseUrl;
pub use calendar::{DAY_MS, DAY_SECONDS, HOUR_MS, day_of};
pub use domain_tree::{is_within, parent_patterns, with_parents};
pub use ids::{GroupId, IdError, MessageId, NodeId, ShardId};
pub use incarnation::ClusterIncarnation;
pub use key_pin::KeyPin;
pub use message_id_field::message_id_field;
pub use milter_address::MilterAddress;
pub use mta_sts::matches_mx_patterns;
pub use network::Network;
pub use notify::{Notify, Returned};
pub use reply::{EnhancedStatus, Reply, sanitize};
pub use subject::{MAX_SUBJECT_BYTES, subject_text};
pub use tls::{TlsFacts, TraceContext};

/// Maximum number of recipients of one message, in all components.
pub const MAX_RECIPIENTS: usize = 10_000;
/// The longest throttling delay for a login, in milliseconds. Beyond it the login fails
/// temporarily.
pub const MAX_LOGIN_WAIT_MS: u64 = 30_000;
/// Maximum bytes of a body chunk, the unit of upload and replication. It must be the same in every
/// version, because the state machine refuses larger chunks.
pub const CHUNK_SIZE: usize = 1 << 20;
/// Maximum length of a zone's name, in bytes. It is that of a Kubernetes label value.
pub const MAX_ZONE_BYTES: usize = 63;
