//! The relay's gRPC clients for the control plane. They follow leader changes and reconnect.
//!
//! ```text
//!   SubmitClient ──┐                      ┌── control-plane-1
//!   DeliverClient ─┼─ one stream per node ┼── control-plane-2
//!   PolicyWatch  ──┘                      └── control-plane-3
//! ```
//!
//! Entry points:
//!
//! - [`SubmitClient`] enqueues messages.
//! - [`DeliverClient`] receives leases and reports delivery results.
//! - [`PolicyWatch`] follows the current policy, and finds out which nodes lag.
//! - [`RevokedNodesWatch`] follows which control-plane nodes must no longer be trusted.
//! - [`CoordinatorClient`] requests connection slots and rate tokens for destinations.
//! - [`TransportClient`] reads and stores what is known about other domains' TLS.
//! - [`ThrottleClient`] asks how long SMTP clients must be delayed.
//! - [`RefusalClient`] reports refused mail.
//! - [`HealthClient`] reports whether DNSSEC is validated, and which directories fail.
//! - [`SuppressionClient`] reads and changes suppression lists, and hands over late bounces.
//! - [`UsageClient`] asks how much mail of a submitter is waiting.
//! - [`AcmeClient`] shares the relays' certificate, and the work of ordering it.
//! - [`PickupClient`] keeps the links and codes of pick-up, and reads the messages that wait for it.
//!
//! All share one [`Members`], which holds the control plane's addresses: the configured ones, and
//! those that its nodes report. It keeps them all away from the nodes of an earlier incarnation of
//! the cluster.
//!
//! Invariants: a message is reported as durable only after its shard's state machine confirms it. A
//! transient refusal means that this submission will never be delivered. Every other outcome is
//! reported as unknown.
#![forbid(unsafe_code)]

mod acme;
mod any_node;
mod backoff;
mod brakes;
mod coordinator;
mod deliver;
mod health;
mod incarnation;
mod leaders;
mod learnt_keys;
mod members;
mod monitoring;
mod pickup;
mod policy_watch;
mod refusals;
mod revoked_nodes;
mod submit;
mod suppression;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
mod throttle;
mod trace_key;
mod transport;
mod usage;

pub use acme::AcmeClient;
pub use any_node::AnyNode;
pub use brakes::BrakeClient;
pub use coordinator::{CoordinatorClient, GrantedQuotas};
pub use deliver::{BodyStream, DeliverClient, FetchError, LeasedWork, Renewal};
pub use health::HealthClient;
pub use learnt_keys::{LearntKeyClient, Offer};
pub use members::{Dial, Members, NodeChannel, NodeInterceptor, mtls};
pub use monitoring::MonitoringClient;
pub use pickup::{PickupClient, PickupError};
pub use policy_watch::PolicyWatch;
pub use refusals::RefusalClient;
pub use revoked_nodes::RevokedNodesWatch;
pub use submit::{
    Content, Durable, Grant, KeyStatus, LeaderChanges, Submission, SubmitClient, SubmitError, Upload, UploadError,
};
pub use suppression::{SuppressionClient, SuppressionError};
pub use throttle::ThrottleClient;
pub use trace_key::TraceKeyWatch;
pub use transport::TransportClient;
pub use usage::UsageClient;
