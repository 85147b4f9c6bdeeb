//! The gRPC services of Sealane, generated from `proto/sealane/v1/*.proto`, together with their
//! messages.
//!
//! The messages come from [`sealane_records`]. Crates that do not use gRPC depend on that crate
//! instead, and so link no networking code.
#![forbid(unsafe_code)]

pub mod codec;
pub mod spliced;

/// Package `sealane.v1`: its messages, and its services, generated.
#[allow(missing_debug_implementations, unreachable_pub, clippy::all, clippy::unwrap_used, clippy::large_futures)]
pub mod v1 {
    pub use sealane_records::v1::*;
    tonic::include_proto!("sealane.v1");
}

pub use sealane_records::{AccountHolder, Redundancy, Secret, Secrets, gates, reports, versions};
pub use sealane_records::{BodyCheck, BodyHasher, LetterObstacle, Origin, Tally};
pub use sealane_records::{
    COPY_HOLD, DESCRIPTORS, FieldError, QUARANTINE_HOLD, RELAY_DEATH_HOLD, domain_of, message_id,
};
pub use sealane_records::{DOCTOR_PREFIX, IDENTITY_DAYS, RENEWAL_MARGIN_MS, is_hold_ending};
pub use sealane_records::{PICKUP_CODE_RULE, PICKUP_CODE_VALIDITY_MS, PICKUP_PROTECTION};

/// What an administrator can do about a restore that has not finished.
pub const UNFINISHED_RESTORE_ADVICE: &str = "let `sealane restore` finish, or run it again with the same backup. \
    If that backup is lost: sealane restore --abandon --yes";
