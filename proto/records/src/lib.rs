//! Sealane's wire and storage messages, generated from `proto/sealane/v1/*.proto`, and their
//! conversions to and from [`sealane_types`].
//!
//! This crate does no I/O. The gRPC services are in `sealane-wire`.
//!
//! `bytes` fields are [`bytes::Bytes`]: decoding a frame does not copy bodies.
#![forbid(unsafe_code)]

/// The messages of package `sealane.v1`, generated.
#[allow(
    missing_debug_implementations,
    unreachable_pub,
    clippy::all,
    clippy::unwrap_used
)]
pub mod v1 {
    include!(concat!(env!("OUT_DIR"), "/sealane.v1.rs"));
}

/// The text that the reason of every hold after relay deaths contains. It is stored with the
/// message, and `sealane doctor` searches for it, so it cannot change.
pub const RELAY_DEATH_HOLD: &str = "died while delivering it";

impl std::fmt::Debug for v1::RouteLogin {
    /// Omits the password, because requests and documents are printed in errors and logs.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RouteLogin")
            .field("username", &self.username)
            .finish_non_exhaustive()
    }
}

impl std::fmt::Debug for v1::SmimeKey {
    /// Omits the private key, to keep it out of logs.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SmimeKey")
            .field("certificate_pem", &self.certificate_pem)
            .finish_non_exhaustive()
    }
}

impl std::fmt::Debug for v1::DirectoryBind {
    /// Omits the password, to keep it out of logs.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DirectoryBind")
            .field("dn", &self.dn)
            .finish_non_exhaustive()
    }
}

impl std::fmt::Debug for v1::WebhookDocument {
    /// Omits the secrets, and the URL, whose path may hold a token.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("WebhookDocument")
            .field("name", &self.name)
            .field("events", &self.events)
            .field("submitters", &self.submitters)
            .finish_non_exhaustive()
    }
}

impl std::fmt::Debug for v1::OpenpgpKey {
    /// Omits the private key, to keep it out of logs.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OpenpgpKey").finish_non_exhaustive()
    }
}

impl std::fmt::Debug for v1::DkimKey {
    /// Omits the private key, to keep it out of logs.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DkimKey")
            .field("selector", &self.selector)
            .field("state", &self.state())
            .finish_non_exhaustive()
    }
}

impl std::fmt::Debug for v1::TraceKeyRecord {
    /// Omits the key's seed, to keep it out of logs.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TraceKeyRecord")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

// prost's `skip_debug` also skips the enums nested in a message, so they need these impls.
impl std::fmt::Debug for v1::dkim_key::State {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.as_str_name())
    }
}

impl std::fmt::Debug for v1::dkim_key::Algorithm {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.as_str_name())
    }
}

impl std::fmt::Debug for v1::MakeTraceKeyOp {
    /// Omits the key's seed, to keep it out of logs.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MakeTraceKeyOp")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

impl std::fmt::Debug for v1::LogOutcomesOp {
    /// Omits the key, to keep it out of logs.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LogOutcomesOp")
            .field("enabled", &self.enabled)
            .finish_non_exhaustive()
    }
}

impl std::fmt::Debug for v1::Srs {
    /// Omits the secret, to keep it out of logs.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Srs").finish_non_exhaustive()
    }
}

impl std::fmt::Debug for v1::AcmeKeys {
    /// Omits the keys, to keep them out of logs.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AcmeKeys").finish_non_exhaustive()
    }
}

impl std::fmt::Debug for v1::CosignerRecord {
    /// Omits the key's seed, to keep it out of logs.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CosignerRecord")
            .field("size", &self.size)
            .finish_non_exhaustive()
    }
}

impl std::fmt::Debug for v1::OfferMessageOp {
    /// Omits the message key, which is secret until the recipient accepts.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OfferMessageOp")
            .field("message", &self.message)
            .field("recipient", &self.recipient)
            .finish_non_exhaustive()
    }
}

impl std::fmt::Debug for v1::CertifiedRecord {
    /// Omits the message key, which is secret until the recipient accepts.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CertifiedRecord")
            .field("message", &self.message)
            .field("recipient", &self.recipient)
            .field("state", &self.state())
            .field("entries", &self.entries)
            .finish_non_exhaustive()
    }
}

impl std::fmt::Debug for v1::certified_record::State {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.as_str_name())
    }
}

impl std::fmt::Debug for v1::ApiKey {
    /// Omits the secret, to keep it out of logs.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ApiKey")
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

impl std::fmt::Debug for v1::SubmitterDocument {
    /// Omits the verifiers, which would allow offline password guessing.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SubmitterDocument")
            .field("name", &self.name)
            .field("senders", &self.senders)
            .field("default_domain", &self.default_domain)
            .field("listener", &self.listener)
            .field("forwards", &self.forwards)
            .field("deduplicate", &self.deduplicate)
            .field("bulk", &self.bulk)
            .field("suppress", &self.suppress)
            .field("quota", &self.quota)
            .field("author_check", &self.author_check)
            .field("networks", &self.networks)
            .field("certificates", &self.certificates)
            .field("token_subjects", &self.token_subjects)
            .field("api_keys", &self.api_keys)
            .field("directory", &self.directory)
            .finish_non_exhaustive()
    }
}

mod books;
mod convert;
mod events;
mod flow;
mod pickup;
mod redundancy;
mod revocations;
mod route;
mod search;
mod suppression;
mod timing;
mod traffic;
mod visibility;
pub use books::AccountHolder;
pub use convert::{FieldError, domain_of, message_id};
pub use pickup::{PICKUP_CODE_VALIDITY_MS, PICKUP_PROTECTION};
pub use redundancy::Redundancy;

/// The encoded `FileDescriptorSet` of package `sealane.v1`, services included.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));
