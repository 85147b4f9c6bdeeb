//! The times at which each message was sent, accepted and delivered, as one row of atomics per
//! message.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

/// The timestamp of an event that has not happened.
const NEVER: u64 = u64::MAX;

#[derive(Debug)]
struct Row {
    dot: AtomicU64,
    accepted: AtomicU64,
    delivered: AtomicU64,
    deliveries: AtomicU32,
    was_deferred: AtomicBool,
}

/// Times of all messages, microseconds since the start.
#[derive(Debug)]
pub(crate) struct Times {
    start: OnceLock<Instant>,
    rows: Vec<Row>,
    /// The number of messages that have arrived at least once.
    arrived: AtomicUsize,
}

impl Times {
    pub(crate) fn new(messages: usize) -> Self {
        let row = || Row {
            dot: AtomicU64::new(NEVER),
            accepted: AtomicU64::new(NEVER),
            delivered: AtomicU64::new(NEVER),
            deliveries: AtomicU32::new(0),
            was_deferred: AtomicBool::new(false),
        };
        let rows = std::iter::repeat_with(row).take(messages).collect();
        Self { start: OnceLock::new(), rows, arrived: AtomicUsize::new(0) }
    }

    /// Starts the clock, unless it is already running.
    pub(crate) fn begin(&self) {
        self.start.get_or_init(Instant::now);
    }

    fn now(&self) -> u64 {
        let start = self.start.get_or_init(Instant::now);
        u64::try_from(start.elapsed().as_micros()).unwrap_or(NEVER - 1)
    }

    /// Records that the final dot of message `n` is about to be sent.
    pub(crate) fn dot(&self, n: usize) {
        if let Some(row) = self.rows.get(n) {
            row.dot.store(self.now(), Relaxed);
        }
    }

    /// Records that message `n` got 250.
    pub(crate) fn accepted(&self, n: usize) {
        if let Some(row) = self.rows.get(n) {
            row.accepted.store(self.now(), Relaxed);
        }
    }

    /// Records that message `n` arrived at the sink.
    pub(crate) fn delivered(&self, n: usize) {
        if let Some(row) = self.rows.get(n) {
            let is_first = row.delivered.compare_exchange(NEVER, self.now(), Relaxed, Relaxed).is_ok();
            self.arrived.fetch_add(usize::from(is_first), Relaxed);
            row.deliveries.fetch_add(1, Relaxed);
        }
    }

    /// Returns true the first time that it is called for message `n`.
    pub(crate) fn defer_once(&self, n: usize) -> bool {
        self.rows.get(n).is_some_and(|row| !row.was_deferred.swap(true, Relaxed))
    }

    pub(crate) fn messages(&self) -> usize {
        self.rows.len()
    }

    pub(crate) fn delivered_count(&self) -> usize {
        self.arrived.load(Relaxed)
    }

    /// Returns the number of duplicate deliveries.
    pub(crate) fn duplicates(&self) -> u64 {
        let more = |row: &Row| u64::from(row.deliveries.load(Relaxed).saturating_sub(1));
        self.rows.iter().map(more).sum()
    }

    pub(crate) fn accepted_count(&self) -> usize {
        let there = |row: &&Row| row.accepted.load(Relaxed) != NEVER;
        self.rows.iter().filter(there).count()
    }

    /// From the start to the last 250.
    pub(crate) fn accepting(&self) -> Duration {
        self.last(|row| &row.accepted)
    }

    /// From the start to the last delivery.
    pub(crate) fn delivering(&self) -> Duration {
        self.last(|row| &row.delivered)
    }

    fn last(&self, of: impl Fn(&Row) -> &AtomicU64) -> Duration {
        let times = self.rows.iter().map(|row| of(row).load(Relaxed));
        Duration::from_micros(times.filter(|at| *at != NEVER).max().unwrap_or(0))
    }

    /// Final dot to 250, microseconds, sorted.
    pub(crate) fn to_reply(&self) -> Vec<u64> {
        self.spans(|row| &row.accepted)
    }

    /// Final dot to the sink, microseconds, sorted.
    pub(crate) fn to_sink(&self) -> Vec<u64> {
        self.spans(|row| &row.delivered)
    }

    /// Returns the longest gap between `from` and the 250 replies after it, or `None` if there were
    /// none.
    pub(crate) fn longest_gap(&self, from: Instant) -> Option<Duration> {
        let start = self.start.get()?;
        let from = u64::try_from(from.duration_since(*start).as_micros()).ok()?;
        let times = self.rows.iter().map(|row| row.accepted.load(Relaxed));
        let mut after: Vec<u64> = times.filter(|at| *at != NEVER && *at >= from).collect();
        after.push(from);
        after.sort_unstable();
        let gaps = after.windows(2).map(|pair| pair[1] - pair[0]);
        gaps.max().map(Duration::from_micros)
    }

    fn spans(&self, end: impl Fn(&Row) -> &AtomicU64) -> Vec<u64> {
        let mut out: Vec<u64> = self
            .rows
            .iter()
            .filter_map(|row| {
                let from = row.dot.load(Relaxed);
                let to = end(row).load(Relaxed);
                (from != NEVER && to != NEVER).then(|| to.saturating_sub(from))
            })
            .collect();
        out.sort_unstable();
        out
    }
}
