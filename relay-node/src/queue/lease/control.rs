//! The interface through which delivery uses the control plane.
use super::{DeliveryResult, Lease, LeaseKey};
use bytes::Bytes;
use futures_util::stream::BoxStream;
use sealane_types::TraceContext;
use sealane_wire::v1;
use std::{future::Future, time::Duration};

/// The control-plane operations that a delivery attempt needs. The queue's client implements them,
/// and so does a fake in the tests.
pub trait ControlPlane: Send + Sync + 'static {
    /// Streams the content of a leased message in pieces of at most 1 MiB. Each piece is read on
    /// demand. [`Lease::fetch`] also verifies it.
    fn fetch_body(&self, lease: &Lease, trace: TraceContext) -> impl Future<Output = Result<Body, BodyError>> + Send;
    /// Requests an extension of the lease.
    fn renew(&self, key: LeaseKey) -> impl Future<Output = Renewal> + Send;
    /// Tells operators that the attempt is waiting for a host. Best effort, never waits.
    fn stalled(&self, key: LeaseKey, stall: v1::Stall);
    /// Reports the delivery result for recipients of a lease.
    fn report(&self, report: DeliveryResult) -> impl Future<Output = ()> + Send;
    /// Waits until fewer than `max` of our delivery results are still unrecorded at the node that
    /// granted this lease.
    fn until_recorded(&self, key: LeaseKey, max: usize) -> impl Future<Output = ()> + Send;
    /// Returns an unused lease. `spent` names a source address that has reached its warm-up limit,
    /// so that the message is leased to a relay with the alternative address.
    fn give_back(&self, key: LeaseKey, spent: Option<v1::SpentAddress>) -> impl Future<Output = ()> + Send;
    /// Returns an unused lease because its domain is hosted by `provider`, or by none if that is
    /// empty. The message is then scheduled under the right limits.
    fn correct_provider(&self, key: LeaseKey, provider: String);
    /// Counts a message against the daily warm-up limit of a source address. Returns whether it is
    /// within the limit, or `None` if the control plane does not answer.
    fn count_warm_up(&self, asked: v1::CountWarmUpRequest) -> impl Future<Output = Option<bool>> + Send;
}

/// The content of a message, as a stream of pieces from the queue.
pub type Body = BoxStream<'static, Result<Bytes, BodyError>>;

/// A temporary failure to fetch the content of a message. The text is for the log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BodyError {
    /// Other messages occupy the whole memory budget for outbound bodies.
    #[error("no memory for the content: see bodyBudget")]
    NoMemory,
    /// The queue did not return the content, for this reason.
    #[error("content not available: {0}")]
    Unavailable(String),
    /// The content is not what was accepted.
    #[error("the content does not match its checksum")]
    Damaged,
}

/// The result of a request to renew a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Renewal {
    /// The lease is valid for this long, measured from just before the request was sent.
    Renewed(Duration),
    /// This relay no longer holds the lease.
    Lost,
    /// The control plane did not answer. The lease expires as before, unless a later renewal
    /// succeeds.
    Unknown,
}
