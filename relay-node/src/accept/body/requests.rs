//! The memory of HTTP requests, which must be held whole before their transactions can begin.
//!
//! Like staged messages, requests take a quota in addition to their memory. The quotas together are
//! less than the budget, so requests cannot take the memory that their own transactions wait for.
//!
//! Anybody who knows the id of a key can begin a signed request. The bodies of clients that have not
//! proved their key before are therefore read into memory apart from the budget.
use crate::{
    accept::{Acceptor, Refused},
    memory::budget::{BodyBudget, Reservation},
};
use prometheus_client::metrics::gauge::Gauge;

/// Requests of up to this many bytes have a quota of their own, so that they never wait behind
/// large ones.
const MAX_SMALL_BYTES: usize = 64 << 10;
/// How many copies of a request exist while it is decoded: the body, the unescaped text of a
/// parameter, and what is decoded from that.
const COPIES: usize = 3;

/// The quotas of small and of large requests.
#[derive(Debug)]
pub(super) struct RequestQuotas {
    small: BodyBudget,
    large: BodyBudget,
}

impl RequestQuotas {
    /// Creates the quotas for a budget of `bytes`. Staging has half of it, and a sixteenth is left
    /// for messages that stream.
    pub(super) fn new(bytes: u64) -> Self {
        Self {
            small: BodyBudget::new(bytes / 16, Gauge::default()),
            large: BodyBudget::new(bytes / 8 * 3, Gauge::default()),
        }
    }

    /// Returns the quota for a request of `length` bytes.
    fn for_length(&self, length: usize) -> &BodyBudget {
        if length > MAX_SMALL_BYTES { &self.large } else { &self.small }
    }
}

/// The memory that is reserved for one request. Dropping it releases the memory.
#[derive(Debug)]
pub(crate) struct RequestMemory {
    memory: Reservation,
    quota: Reservation,
}

impl RequestMemory {
    /// Releases all but `bytes` bytes.
    pub(crate) fn shrink_to(&mut self, bytes: usize) {
        self.memory.shrink_to(bytes);
        self.quota.shrink_to(bytes);
    }
}

impl Acceptor {
    /// Returns the size of the largest request for which memory can be reserved, in bytes.
    pub(crate) fn max_request_bytes(&self) -> usize {
        self.budget.requests.large.size()
    }

    /// Reserves memory for a request of `length` bytes and for its decoding, or defers it. A request
    /// of more than a third of the quota takes all of it, so only one such is decoded at a time.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub(crate) async fn reserve_request(&self, length: usize) -> Result<RequestMemory, Refused> {
        let quota = self.budget.requests.for_length(length);
        let quota = quota.reserve(length.saturating_mul(COPIES), self.budget.timeout);
        let quota = quota.await.ok_or_else(Refused::no_space)?;
        let memory = self.budget.reserve(quota.size()).await?;
        Ok(RequestMemory { memory, quota })
    }

    /// Reserves memory outside the budget for a body of `length` bytes whose client may be anybody,
    /// or defers the request. Once it is verified, it needs [`Self::reserve_request`].
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub(crate) async fn reserve_unverified(&self, length: usize) -> Result<Reservation, Refused> {
        let memory = self.budget.unverified_requests.for_length(length);
        let memory = memory.reserve(length, self.budget.timeout);
        memory.await.ok_or_else(Refused::no_space)
    }
}
