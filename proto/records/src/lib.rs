//! Sealane's wire and storage messages, generated from `proto/sealane/v1/*.proto`, and their
//! conversions to and from [`sealane_types`]. The options in those files give the tables of
//! [`versions`], [`access`] and [`Secrets`].
//!
//! This crate does no I/O. The gRPC services are in `sealane-wire`.
//!
//! `bytes` fields are [`bytes::Bytes`]: decoding a frame does not copy bodies.
#![forbid(unsafe_code)]

/// The messages of package `sealane.v1`, generated.
#[allow(missing_debug_implementations, unreachable_pub, clippy::all, clippy::unwrap_used)]
pub mod v1 {
    include!(concat!(env!("OUT_DIR"), "/sealane.v1.rs"));
    include!(concat!(env!("OUT_DIR"), "/debug.rs"));
}

pub mod access;
mod body_check;
mod brake;
mod capacity;
mod convert;
mod daily_accounts;
mod decryption;
mod entry;
mod events;
mod flow;
pub mod gates;
mod handling;
mod learnt_key;
mod lease;
mod letter;
mod monitoring;
mod origin;
mod pickup;
mod plan;
mod reasons;
mod redundancy;
pub mod reports;
mod revocations;
mod route;
mod search;
mod secrets;
mod steering;
mod suppression;
mod timing;
mod traffic;
mod verdict;
pub mod versions;
mod visibility;
pub use body_check::{BodyCheck, BodyHasher};
pub use brake::Tally;
pub use convert::{FieldError, domain_of, message_id};
pub use daily_accounts::AccountHolder;
pub use handling::with_reason;
pub use letter::LetterObstacle;
pub use monitoring::{DOCTOR_PREFIX, IDENTITY_DAYS, RENEWAL_MARGIN_MS, is_hold_ending};
pub use origin::Origin;
pub use pickup::{PICKUP_CODE_RULE, PICKUP_CODE_VALIDITY_MS, PICKUP_PROTECTION};
pub use reasons::{COPY_HOLD, QUARANTINE_HOLD, RELAY_DEATH_HOLD};
pub use redundancy::Redundancy;
pub use secrets::{Secret, SecretField, Secrets};

/// The encoded `FileDescriptorSet` of package `sealane.v1`, services included.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));
