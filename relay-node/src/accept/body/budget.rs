//! The memory budget of incoming mail, and the buffer that is charged to it.
use super::requests::RequestQuotas;
use crate::{
    accept::Refused,
    memory::budget::{BodyBudget, Reservation},
};
use bytes::{Bytes, BytesMut};
use prometheus_client::metrics::gauge::Gauge;
use std::{
    mem,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::time::Instant;

/// The capacity with which every buffer begins, in bytes.
pub(crate) const INITIAL_CAPACITY: usize = 16 << 10;

/// The memory that all incoming messages may use together.
#[derive(Debug)]
pub(crate) struct Budget {
    memory: BodyBudget,
    /// The quota of messages that are staged whole. It is half of `memory` and is charged in
    /// addition to it, so that such messages never stop those that stream.
    staging: BodyBudget,
    /// A counter of the messages that wait for the staging quota: each holds a clone of this `Arc`.
    staging_waiters: Arc<()>,
    /// When a message last found the staging quota exhausted.
    last_shortage: Mutex<Option<Instant>>,
    pub(super) requests: RequestQuotas,
    /// The memory for requests whose clients may be anybody. It is not part of `memory`.
    pub(super) unverified_requests: RequestQuotas,
    /// How long a message waits for memory before it is deferred.
    pub(super) timeout: Duration,
}

impl Budget {
    /// Creates a budget of `bytes`, which reports its use to `in_use`.
    pub(crate) fn new(bytes: u64, timeout: Duration, in_use: Gauge) -> Self {
        Self {
            memory: BodyBudget::new(bytes, in_use),
            staging: BodyBudget::new(bytes / 2, Gauge::default()),
            staging_waiters: Arc::default(),
            last_shortage: Mutex::default(),
            requests: RequestQuotas::new(bytes),
            unverified_requests: RequestQuotas::new(bytes),
            timeout,
        }
    }

    /// Reserves memory, or defers the message if there is none within the configured time.
    pub(crate) async fn reserve(&self, bytes: usize) -> Result<Reservation, Refused> {
        self.reserve_within(bytes, self.timeout).await
    }

    pub(super) async fn reserve_within(&self, bytes: usize, timeout: Duration) -> Result<Reservation, Refused> {
        let reservation = self.memory.reserve(bytes, timeout).await;
        reservation.ok_or_else(Refused::no_space)
    }

    /// Reserves memory that is free now, or defers the message.
    pub(super) fn try_reserve(&self, bytes: usize) -> Result<Reservation, Refused> {
        self.memory.try_reserve(bytes).ok_or_else(Refused::no_space)
    }

    /// Returns the size of the largest message that can be staged whole, in bytes.
    pub(super) fn max_staged(&self) -> usize {
        sealane_content::MAX_MESSAGE_BYTES.min(self.staging_quota())
    }

    /// Returns the size of the staging quota, in bytes.
    pub(super) fn staging_quota(&self) -> usize {
        self.staging.size()
    }

    /// Takes `bytes` of the staging quota, or defers the message after `timeout`.
    pub(super) async fn reserve_staging(&self, bytes: usize, timeout: Duration) -> Result<Reservation, Refused> {
        if let Some(reservation) = self.staging.try_reserve(bytes) {
            return Ok(reservation);
        }
        *self.last_shortage() = Some(Instant::now());
        let _waiter = self.staging_waiters.clone();
        let reservation = self.staging.reserve(bytes, timeout).await;
        reservation.ok_or_else(Refused::no_space)
    }

    /// Whether a message waits for the staging quota, or has lacked it after `since`.
    pub(super) fn is_staging_contended(&self, since: Instant) -> bool {
        Arc::strong_count(&self.staging_waiters) > 1 || *self.last_shortage() > Some(since)
    }

    fn last_shortage(&self) -> MutexGuard<'_, Option<Instant>> {
        self.last_shortage.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Bytes of a message, and the memory that is reserved for them.
#[derive(Debug)]
pub(super) struct Buffer {
    pub(super) bytes: BytesMut,
    reservation: Option<Reservation>,
    /// The number of bytes reserved from the budget.
    capacity: usize,
    /// When the buffer grew to its current `capacity`.
    grown_at: Instant,
}

/// The content of a [`Buffer`] that takes no more bytes.
#[derive(Debug)]
pub(super) struct Piece {
    pub(super) bytes: Bytes,
    pub(super) reservation: Option<Reservation>,
}

impl Buffer {
    /// Creates a buffer without memory.
    pub(super) fn empty() -> Self {
        Self { bytes: BytesMut::new(), reservation: None, capacity: 0, grown_at: Instant::now() }
    }

    /// Creates a buffer of [`INITIAL_CAPACITY`], for which `reservation` was reserved.
    pub(super) fn initial(reservation: Reservation) -> Self {
        let mut buffer = Self::empty();
        buffer.grow(INITIAL_CAPACITY, reservation);
        buffer
    }

    pub(super) fn capacity(&self) -> usize {
        self.capacity
    }

    pub(super) fn grown_at(&self) -> Instant {
        self.grown_at
    }

    /// Returns the bytes that are reserved and still free.
    pub(super) fn room(&self) -> usize {
        self.capacity.saturating_sub(self.bytes.len())
    }

    /// Grows to `capacity`. `more` was reserved for the difference.
    pub(super) fn grow(&mut self, capacity: usize, more: Reservation) {
        self.add_reservation(more);
        self.capacity = capacity;
        self.grown_at = Instant::now();
        // `BytesMut::reserve` could allocate more than is reserved.
        let mut larger = BytesMut::with_capacity(capacity.max(self.bytes.len()));
        larger.extend_from_slice(&self.bytes);
        self.bytes = larger;
    }

    /// Keeps `more` reserved for as long as the buffer's own memory.
    pub(super) fn add_reservation(&mut self, more: Reservation) {
        more.add_to(&mut self.reservation);
    }

    pub(super) fn into_piece(self) -> Piece {
        Piece { bytes: self.bytes.freeze(), reservation: self.reservation }
    }

    /// Takes the bytes, while their memory stays reserved. A small message is copied out of its
    /// larger buffer, because delivery keeps the result and reserves memory only for its length.
    pub(super) fn take_compact(&mut self) -> Bytes {
        let bytes = mem::take(&mut self.bytes);
        if bytes.capacity() / 2 > bytes.len() { Bytes::copy_from_slice(&bytes) } else { bytes.freeze() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_message_does_not_keep_the_buffer_that_it_came_in() {
        let kept = |length: usize| {
            let mut buffer = Buffer::empty();
            buffer.bytes = BytesMut::with_capacity(INITIAL_CAPACITY);
            buffer.bytes.resize(length, b'x');
            let body = buffer.take_compact();
            assert_eq!(body.len(), length);
            BytesMut::from(body).capacity()
        };
        assert_eq!(kept(3000), 3000);
        assert_eq!(kept(INITIAL_CAPACITY - 1), INITIAL_CAPACITY);
    }
}
