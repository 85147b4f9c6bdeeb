//! The events that one shard still owes to one webhook, and the time at which each is sent.
//!
//! Failures are handled in two ways, because an endpoint can be down, or fail on certain events:
//!
//! - An event that failed is retried on a schedule of its own, while later events pass it.
//! - After several attempts in a row that reached no handler, the endpoint counts as down. It then
//!   gets one request at a time, at growing intervals, and the other events wait in the log.
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

use crate::Outcome;
use sealane_records::v1;
use sealane_types::DAY_MS;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Maximum number of concurrent requests.
const MAX_IN_FLIGHT: usize = 8;
/// Maximum number of events that were attempted and are not finished, which bounds the stored
/// progress. At this limit, later events wait in the log.
const MAX_UNFINISHED: usize = 10_000;
/// The number of attempts in a row that must reach no handler before the endpoint counts as down.
const OUTAGE_AFTER_FAILURES: u32 = 5;
/// The shortest delay before an event is retried, or an endpoint that is down is probed.
const MIN_DELAY_MS: u64 = 1_000;
const MAX_RETRY_DELAY_MS: u64 = 15 * 60_000;
const MAX_PROBE_DELAY_MS: u64 = 60_000;
/// The age at which an event that cannot be delivered is given up.
const LIFETIME_MS: u64 = 3 * DAY_MS;
/// How long this leader must itself have seen failures before it gives an event up. Neither a wrong
/// timestamp nor a cluster that was off for days then turns a brief failure into a loss.
const MIN_FAILING_MS: u64 = 3_600_000;

/// Both clocks at one moment, in milliseconds.
#[derive(Debug, Clone, Copy)]
pub struct Now {
    /// The time since the epoch, by which events age.
    pub wall_ms: u64,
    /// A monotonic time, by which attempts are scheduled.
    pub steady_ms: u64,
}

/// An event that has been attempted.
#[derive(Debug)]
struct Unfinished {
    at_ms: u64,
    /// The steady time of its first failure.
    failing_since: Option<u64>,
}

/// The steady times at which the endpoint began to count as down, and at which it is probed next.
#[derive(Debug, Clone, Copy)]
struct Outage {
    since: u64,
    probe_at: u64,
}

/// The delivery state of one webhook in one shard. It knows events only by their sequence numbers
/// and times.
#[derive(Debug, Default)]
pub struct Outbox {
    revision: u64,
    totals: v1::WebhookTotals,
    /// The last sequence number that was read from the log.
    read: u64,
    /// The sequence number and time of each event that was read and not attempted yet, in order.
    fresh: VecDeque<(u64, u64)>,
    /// The events that are in flight or in `retries`.
    unfinished: BTreeMap<u64, Unfinished>,
    /// The steady time at which each retry is due, and its sequence number.
    retries: BTreeSet<(u64, u64)>,
    /// Whether a retry goes before a fresh event. They take turns, so that neither kind starves.
    is_retry_turn: bool,
    /// The number of attempts in a row that reached no handler.
    unavailable: u32,
    outage: Option<Outage>,
}

impl Outbox {
    /// Resumes from stored progress. `times` has the time of each unfinished event that is still in
    /// the log. These are all due at once.
    pub fn resume(progress: v1::WebhookProgress, times: &BTreeMap<u64, u64>, now: Now) -> Self {
        let mut outbox = Self {
            revision: progress.revision,
            totals: progress.totals.unwrap_or_default(),
            read: progress.position,
            ..Self::default()
        };
        for sequence in progress.unfinished {
            let Some(&at_ms) = times.get(&sequence) else {
                outbox.count_overtaken(1, now);
                continue;
            };
            outbox.begin(sequence, at_ms);
            outbox.retries.insert((0, sequence));
        }
        outbox
    }

    /// Returns the sequence number after which the log should be read, or `None` while events that
    /// were read are still waiting.
    pub fn read_after(&self) -> Option<u64> {
        self.fresh.is_empty().then_some(self.read)
    }

    /// Takes note that the log holds no event before `first`.
    pub fn skip_to(&mut self, first: u64, now: Now) {
        let missed = first.saturating_sub(1).saturating_sub(self.read);
        self.count_overtaken(missed, now);
        self.read += missed;
    }

    /// Adds the next event of the log. It is sent only if the webhook wants it.
    pub fn add(&mut self, event: &v1::Event, is_wanted: bool, now: Now) {
        self.skip_to(event.sequence, now);
        if event.sequence > self.read {
            self.read = event.sequence;
            self.fresh.extend(is_wanted.then_some((event.sequence, event.at_ms)));
        }
    }

    /// Returns the sequence number of an event to send now. The caller must [`finish`](Self::finish)
    /// each.
    pub fn next_attempt(&mut self, now: Now) -> Option<u64> {
        let in_flight = self.unfinished.len() - self.retries.len();
        let may_send = match self.outage {
            None => in_flight < MAX_IN_FLIGHT,
            Some(outage) => {
                self.expire(outage, now);
                in_flight == 0 && outage.probe_at <= now.steady_ms
            }
        };
        if !may_send {
            return None;
        }
        self.is_retry_turn = !self.is_retry_turn;
        if self.is_retry_turn {
            self.next_retry(now).or_else(|| self.next_fresh())
        } else {
            self.next_fresh().or_else(|| self.next_retry(now))
        }
    }

    fn next_retry(&mut self, now: Now) -> Option<u64> {
        let &(due, _) = self.retries.first()?;
        if due > now.steady_ms {
            return None;
        }
        self.retries.pop_first().map(|(_, sequence)| sequence)
    }

    fn next_fresh(&mut self) -> Option<u64> {
        if self.unfinished.len() >= MAX_UNFINISHED {
            return None;
        }
        let (sequence, at_ms) = self.fresh.pop_front()?;
        self.begin(sequence, at_ms);
        Some(sequence)
    }

    fn begin(&mut self, sequence: u64, at_ms: u64) {
        let event = Unfinished { at_ms, failing_since: None };
        self.unfinished.insert(sequence, event);
    }

    /// Gives up the events that have grown too old while they waited for the endpoint.
    fn expire(&mut self, outage: Outage, now: Now) {
        while let Some(&(_, at_ms)) = self.fresh.front()
            && is_expired(at_ms, outage.since, now)
        {
            self.fresh.pop_front();
            self.count_given_up(now);
        }
        while let Some(&(_, sequence)) = self.retries.first()
            && let Some(event) = self.unfinished.get(&sequence)
            && is_expired(event.at_ms, outage.since, now)
        {
            self.retries.pop_first();
            self.unfinished.remove(&sequence);
            self.count_given_up(now);
        }
    }

    /// Records the outcome of an attempt.
    pub fn finish(&mut self, sequence: u64, outcome: Outcome, now: Now) {
        let Some(event) = self.unfinished.remove(&sequence) else {
            return;
        };
        match outcome {
            Outcome::Delivered => {
                self.unavailable = 0;
                self.outage = None;
                self.totals.delivered += 1;
                self.totals.last_delivery_ms = now.wall_ms;
            }
            Outcome::Refused(failure) => {
                self.unavailable = 0;
                self.outage = None;
                self.retry(sequence, event, failure, now);
            }
            Outcome::Unavailable(failure) => {
                self.note_unavailable(now);
                self.retry(sequence, event, failure, now);
            }
            Outcome::Skipped => {}
            Outcome::Overtaken => self.count_overtaken(1, now),
        }
    }

    fn note_unavailable(&mut self, now: Now) {
        self.unavailable = self.unavailable.saturating_add(1);
        if self.unavailable >= OUTAGE_AFTER_FAILURES {
            let since = self.outage.map_or(now.steady_ms, |outage| outage.since);
            let probe_at = back_off(since, MAX_PROBE_DELAY_MS, now);
            self.outage = Some(Outage { since, probe_at });
        }
    }

    /// Schedules the next attempt of an event that has failed, or gives it up.
    fn retry(&mut self, sequence: u64, mut event: Unfinished, failure: String, now: Now) {
        self.totals.last_failure = failure;
        self.totals.last_failure_ms = now.wall_ms;
        let since = *event.failing_since.get_or_insert(now.steady_ms);
        if is_expired(event.at_ms, since, now) {
            self.count_given_up(now);
            return;
        }
        let due = back_off(since, MAX_RETRY_DELAY_MS, now);
        self.retries.insert((due, sequence));
        self.unfinished.insert(sequence, event);
    }

    fn count_given_up(&mut self, now: Now) {
        self.totals.given_up += 1;
        self.totals.last_loss_ms = now.wall_ms;
    }

    fn count_overtaken(&mut self, events: u64, now: Now) {
        if events > 0 {
            self.totals.overtaken += events;
            self.totals.last_loss_ms = now.wall_ms;
        }
    }

    /// Returns what a later leader needs in order to resume without missing an event.
    pub fn progress(&self) -> v1::WebhookProgress {
        let first_fresh = self.fresh.front();
        v1::WebhookProgress {
            revision: self.revision,
            position: first_fresh.map_or(self.read, |(sequence, _)| sequence - 1),
            unfinished: self.unfinished.keys().copied().collect(),
            totals: Some(self.totals.clone()),
        }
    }
}

/// Returns the steady time of the next attempt. It waits for as long as the failures have lasted,
/// so the delays double.
fn back_off(failing_since: u64, max_delay_ms: u64, now: Now) -> u64 {
    let lasted = now.steady_ms.saturating_sub(failing_since);
    now.steady_ms + lasted.clamp(MIN_DELAY_MS, max_delay_ms)
}

fn is_expired(at_ms: u64, failing_since: u64, now: Now) -> bool {
    now.wall_ms.saturating_sub(at_ms) >= LIFETIME_MS && now.steady_ms.saturating_sub(failing_since) >= MIN_FAILING_MS
}
