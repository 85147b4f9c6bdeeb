//! Staging: buffering the content of a message, instead of streaming it to the queue, until the
//! checks have seen what they need.
use super::budget::{Budget, Buffer, INITIAL_CAPACITY, Piece};
use crate::{
    accept::{Refused, checks::Needs},
    memory::budget::Reservation,
    metrics::Refusal,
};
use bytes::Bytes;
use std::time::Duration;
use tokio::time::Instant;

/// The longest header that can be staged, in bytes. A typical header has a few KiB.
const MAX_HEADER: usize = 1 << 20;
/// A message that is needed whole takes no staging quota up to this many bytes, so that small
/// messages never wait behind large ones. It is small because slow clients do not give it up.
const QUOTA_FREE_BYTES: usize = 64 << 10;
/// How long a message is staged for checks that can do without its body.
const MAX_OPTIONAL_TIME: Duration = Duration::from_secs(60);
/// The buffer doubles up to this many bytes. Beyond, it grows by a quarter, so that a large message
/// reserves little more than it uses.
const MAX_DOUBLING: usize = 4 << 20;
/// The period over which the transfer rate of a message is measured.
const PACE_WINDOW: Duration = Duration::from_secs(5);
/// A message is slow if, in one `PACE_WINDOW`, it receives less than its buffer capacity divided by
/// this.
const SLOW_DIVISOR: usize = 16;

/// The content of a message that has been staged so far.
#[derive(Debug)]
pub(super) struct Staging {
    needs: Needs,
    buffer: Buffer,
    /// What the message has taken of the staging quota.
    quota: Option<Reservation>,
    began: Instant,
    /// The whole header is in the buffer.
    has_header: bool,
    /// When the current window for measuring the transfer rate began.
    window_began: Instant,
    /// The number of bytes received in the current window.
    window_bytes: usize,
}

/// The result of offering bytes to [`Staging`].
#[derive(Debug)]
pub(super) enum Pushed {
    /// They are staged, and the checks need more.
    Staged,
    /// They are staged, and the checks have all that they need.
    Complete,
    /// They do not fit, and the checks can do without the body.
    NoRoom,
}

/// Content that checks can read and edit. It begins with the whole header.
#[derive(Debug)]
pub(crate) struct Staged {
    /// Header fields that checks put in front, topmost first.
    pub(crate) prepended: Vec<Bytes>,
    pub(crate) bytes: Bytes,
    /// Bytes of the body that follow `bytes` and were not staged.
    pub(super) overflow: Bytes,
    pub(super) reservation: Option<Reservation>,
    _quota: Option<Reservation>,
}

impl Staging {
    /// Returns `None` if checks with these `needs` let the message stream.
    pub(super) fn new(needs: Needs) -> Option<Self> {
        (needs >= Needs::Header).then(|| Self {
            needs,
            buffer: Buffer::empty(),
            quota: None,
            began: Instant::now(),
            has_header: false,
            window_began: Instant::now(),
            window_bytes: 0,
        })
    }

    /// Offers the next bytes. `has_header`: the header ends in them or before them.
    pub(super) async fn push(&mut self, bytes: &[u8], has_header: bool, budget: &Budget) -> Result<Pushed, Refused> {
        self.window_bytes = self.window_bytes.saturating_add(bytes.len());
        if self.must_yield(budget)? {
            return Ok(Pushed::NoRoom);
        }
        let length = self.buffer.bytes.len() + bytes.len();
        if self.needs == Needs::WholeBody {
            let limit = budget.max_staged();
            if length > limit {
                return Err(too_long("Message", limit));
            }
            if length <= QUOTA_FREE_BYTES {
                self.grow_without_quota(length, budget).await?;
            } else {
                self.grow_body(length, limit, budget, budget.timeout).await?;
            }
        } else if !self.has_header {
            if length > MAX_HEADER {
                return Err(too_long("Header", MAX_HEADER));
            }
            self.grow_without_quota(length, budget).await?;
        } else {
            // The body is optional, so it gets only memory that is free now.
            let limit = budget.staging_quota() / 4;
            if self.began.elapsed() > MAX_OPTIONAL_TIME
                || length > limit
                || self.grow_body(length, limit, budget, Duration::ZERO).await.is_err()
            {
                return Ok(Pushed::NoRoom);
            }
        }
        self.buffer.bytes.extend_from_slice(bytes);
        self.has_header = has_header;
        Ok(if has_header && self.needs == Needs::Header { Pushed::Complete } else { Pushed::Staged })
    }

    /// Returns the time until [`Self::must_yield`] should be called, or `None` if the message holds
    /// none of the staging quota.
    pub(super) fn yield_timeout(&self) -> Option<Duration> {
        let left = PACE_WINDOW.saturating_sub(self.window_began.elapsed());
        self.quota.is_some().then_some(left)
    }

    /// Whether staging has to end, because the message is slow and others lack the quota that it
    /// holds. If the checks cannot do without the body, the message is deferred instead.
    pub(super) fn must_yield(&mut self, budget: &Budget) -> Result<bool, Refused> {
        if self.yield_timeout() != Some(Duration::ZERO) {
            return Ok(false);
        }
        let is_slow = self.window_bytes < self.buffer.capacity() / SLOW_DIVISOR;
        let must_yield = is_slow && budget.is_staging_contended(self.window_began);
        self.begin_window();
        if must_yield && self.needs == Needs::WholeBody {
            return Err(Refused::no_space());
        }
        Ok(must_yield)
    }

    fn begin_window(&mut self) {
        self.window_began = Instant::now();
        self.window_bytes = 0;
    }

    /// Ends staging. `overflow` is what follows the staged bytes and has arrived already.
    pub(super) fn end(self, overflow: Bytes) -> Staged {
        let Piece { bytes, reservation } = self.buffer.into_piece();
        Staged { prepended: Vec::new(), bytes, overflow, reservation, _quota: self.quota }
    }

    async fn grow_without_quota(&mut self, length: usize, budget: &Budget) -> Result<(), Refused> {
        if let Some(capacity) = self.next_capacity(length, MAX_HEADER) {
            let reservation = budget.reserve(capacity - self.buffer.capacity()).await?;
            self.buffer.grow(capacity, reservation);
        }
        Ok(())
    }

    async fn grow_body(
        &mut self,
        length: usize,
        limit: usize,
        budget: &Budget,
        timeout: Duration,
    ) -> Result<(), Refused> {
        let Some(capacity) = self.next_capacity(length, limit) else {
            return Ok(());
        };
        let more = capacity - self.buffer.capacity();
        // The quota comes first, so that a message that waits for it takes no memory from others.
        let quota = budget.reserve_staging(more, timeout).await?;
        quota.add_to(&mut self.quota);
        let reservation = budget.reserve_within(more, timeout).await?;
        self.buffer.grow(capacity, reservation);
        // Restart the rate measurement, so that time spent waiting for memory does not make the
        // client look slow.
        self.begin_window();
        Ok(())
    }

    /// Returns the capacity to grow to, or `None` if `length` bytes fit already.
    fn next_capacity(&self, length: usize, limit: usize) -> Option<usize> {
        let capacity = self.buffer.capacity();
        let step = if capacity < MAX_DOUBLING { capacity } else { capacity / 4 };
        let next = (capacity + step).max(INITIAL_CAPACITY).min(limit).max(length);
        // The budget counts in KiB.
        (length > capacity).then(|| next.next_multiple_of(1024))
    }
}

fn too_long(what: &str, limit: usize) -> Refused {
    let mib = limit >> 20;
    let text = format!("{what} is longer than the {mib} MiB that can be checked here");
    Refused::new(Refusal::Size, 552, (5, 3, 4), &text)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use prometheus_client::metrics::gauge::Gauge;
    use tokio::time::advance;

    #[tokio::test(start_paused = true)]
    async fn a_small_message_is_staged_whole_while_the_quota_is_exhausted() {
        let budget = Budget::new(8 << 20, Duration::ZERO, Gauge::default());
        let all = budget.reserve_staging(budget.staging_quota(), Duration::ZERO);
        let _all = all.await.unwrap();
        let mut staging = Staging::new(Needs::WholeBody).unwrap();
        let bytes = vec![b'x'; QUOTA_FREE_BYTES];
        let pushed = staging.push(&bytes, true, &budget).await;
        assert!(matches!(pushed, Ok(Pushed::Staged)));
        assert!(staging.push(b"x", true, &budget).await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_message_whose_body_is_optional_streams_on_under_contention() {
        let budget = Budget::new(8 << 20, Duration::ZERO, Gauge::default());
        let mut staging = Staging::new(Needs::BodyIfItFits).unwrap();
        for bytes in [b"\r\n".to_vec(), vec![b'x'; 100 << 10]] {
            let pushed = staging.push(&bytes, true, &budget).await;
            assert!(matches!(pushed, Ok(Pushed::Staged)));
        }
        advance(PACE_WINDOW).await;
        assert_eq!(staging.must_yield(&budget), Ok(false));

        advance(PACE_WINDOW).await;
        let all = budget.reserve_staging(budget.staging_quota(), Duration::ZERO);
        assert!(all.await.is_err());
        assert_eq!(staging.must_yield(&budget), Ok(true));
    }
}
