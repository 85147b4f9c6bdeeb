//! The gRPC services of Sealane, generated from `proto/sealane/v1/*.proto`, together with their
//! messages.
//!
//! The messages are those of [`sealane_records`]. Crates that speak no gRPC depend on that one, and
//! link no network.
#![forbid(unsafe_code)]

pub mod codec;
pub mod spliced;

/// Package `sealane.v1`: its messages, and its services, generated.
#[allow(
    missing_debug_implementations,
    unreachable_pub,
    clippy::all,
    clippy::unwrap_used,
    clippy::large_futures
)]
pub mod v1 {
    pub use sealane_records::v1::*;
    tonic::include_proto!("sealane.v1");
}

pub use sealane_records::{DESCRIPTORS, FieldError, RELAY_DEATH_HOLD, domain_of, message_id};
