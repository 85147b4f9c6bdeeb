//! The ledger: an independent record of the messages sent, the replies to them, and their arrivals.
//!
//! It compares only two sources: what the load generator recorded before and after each attempt,
//! and the files of the sink. It does not rely on the product's own counters.

mod arrival;
mod judge;
mod verdict;

use std::collections::{BTreeSet, HashMap};
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Result;
use sha2::{Digest, Sha256};

use crate::awake;
use crate::sink::{Store, now_ms};

use arrival::{Arrival, arrival, check};
pub use arrival::{check_content_after_trace, token};
pub use verdict::Verdict;

/// The header field that identifies a message in the ledger. Its value is a random token that the
/// product ignores.
pub const TOKEN_HEADER: &str = "X-Ledger: ";

/// The minimum pause between two checks of the whole ledger.
const MIN_PAUSE: Duration = Duration::from_millis(200);
const MAX_PAUSE: Duration = Duration::from_secs(5);

/// How one attempt ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    Accepted,
    Temporary(String),
    Permanent(String),
    /// The connection broke after the final dot, so the message may have been accepted.
    Unknown(String),
    /// The connection broke before the final dot was sent: it cannot have been accepted.
    Broken(String),
}

/// A message that the load generator tries to send.
#[derive(Debug, Clone)]
pub struct Offer {
    pub token: String,
    pub reverse_path: String,
    pub recipients: Vec<String>,
    pub bytes: usize,
    pub sha256: [u8; 32],
    /// The recipients that the next hop rejects permanently. Each must get exactly one bounce.
    pub failing: Vec<String>,
}

impl Offer {
    /// Describes `content`, which must hold the token header.
    #[must_use]
    pub fn of(token: &str, reverse_path: &str, recipients: &[String], content: &[u8]) -> Self {
        Self {
            token: token.to_owned(),
            reverse_path: reverse_path.to_owned(),
            recipients: recipients.to_vec(),
            bytes: content.len(),
            sha256: Sha256::digest(content).into(),
            failing: Vec::new(),
        }
    }

    /// Marks these recipients as permanently rejected by the next hop.
    #[must_use]
    pub fn failing(mut self, recipients: &[String]) -> Self {
        self.failing = recipients.to_vec();
        self
    }
}

#[derive(Debug)]
struct Entry {
    offer: Offer,
    outcomes: Vec<Outcome>,
    /// When the last 250 was read, by the machine's clock.
    accepted_ms: Option<u64>,
}

impl Entry {
    fn is_answered(&self) -> bool {
        !self.outcomes.is_empty()
    }
}

/// An event recorded by a load generator.
#[derive(Debug)]
enum Event {
    Offer(Offer),
    /// The message's token, the outcome of the attempt, and the wall-clock time in milliseconds.
    Outcome(String, Outcome, u64),
}

#[derive(Debug, Default)]
struct Records {
    entries: HashMap<String, Entry>,
    /// The parsed sink files, cached because the files never change.
    files: HashMap<PathBuf, Arrival>,
}

impl Records {
    fn enter(&mut self, event: Event) {
        match event {
            Event::Offer(offer) => {
                let entry = Entry { outcomes: Vec::new(), accepted_ms: None, offer };
                self.entries.insert(entry.offer.token.clone(), entry);
            }
            Event::Outcome(token, outcome, at_ms) => {
                if let Some(entry) = self.entries.get_mut(&token) {
                    if outcome == Outcome::Accepted {
                        entry.accepted_ms = Some(at_ms);
                    }
                    entry.outcomes.push(outcome);
                }
            }
        }
    }
}

/// The record of all messages sent in a test, which it checks against the sink.
#[derive(Debug, Default)]
pub struct Ledger {
    /// Events not yet merged into `records`. They have their own lock, so that load generators and
    /// network proxies are not blocked while hundreds of thousands of entries are checked.
    pending: Mutex<Vec<Event>>,
    /// When each 250 was read.
    accepted_at: Mutex<Vec<Instant>>,
    records: Mutex<Records>,
    /// Whether sink files are deleted once they have been verified.
    pruning: bool,
}

impl Ledger {
    /// Creates a ledger for long runs, which deletes verified sink files to save disk space.
    #[must_use]
    pub fn pruning() -> Self {
        Self { pruning: true, ..Self::default() }
    }

    /// Records a message. Call it before sending any of the message.
    pub fn offer(&self, offer: Offer) {
        locked(&self.pending).push(Event::Offer(offer));
    }

    /// Writes down how an attempt ended.
    pub fn outcome(&self, token: &str, outcome: Outcome) {
        if outcome == Outcome::Accepted {
            locked(&self.accepted_at).push(Instant::now());
        }
        let event = Event::Outcome(token.to_owned(), outcome, now_ms());
        locked(&self.pending).push(event);
    }

    /// Returns the number of 250 replies so far.
    #[must_use]
    pub fn accepted(&self) -> usize {
        locked(&self.accepted_at).len()
    }

    /// Returns the number of 250 replies after `moment`.
    #[must_use]
    pub fn accepted_since(&self, moment: Instant) -> usize {
        locked(&self.accepted_at).iter().filter(|&&at| at > moment).count()
    }

    /// Returns the longest gap without a 250 between `from` and `to`, excluding time in which this
    /// process was suspended.
    #[must_use]
    pub fn longest_gap(&self, from: Instant, to: Instant) -> Duration {
        let mut moments: Vec<Instant> =
            locked(&self.accepted_at).iter().copied().filter(|&at| at > from && at < to).collect();
        moments.push(to);
        moments.sort();
        let mut last = from;
        let mut longest = Duration::ZERO;
        for moment in moments {
            longest = longest.max(awake::between(last, moment));
            last = moment;
        }
        longest
    }

    /// Joins offers and outcomes with what is in the sink now.
    ///
    /// # Errors
    /// When a file of the sink cannot be read.
    pub fn judge(&self, sink: &Store) -> Result<Verdict> {
        self.read_files(sink)?;
        Ok(judge::judge(&self.lock()))
    }

    /// Returns the sorted delays from the 250 to the arrival, in milliseconds, of the messages that
    /// match `of_interest` and were accepted between the wall-clock times `from_ms` and `to_ms`. A
    /// message that has not arrived counts as arriving at `to_ms`.
    #[must_use]
    pub fn delays(&self, from_ms: u64, to_ms: u64, of_interest: impl Fn(&Offer) -> bool) -> Vec<u64> {
        let records = self.lock();
        let mut arrived: HashMap<&str, u64> = HashMap::new();
        for arrival in records.files.values() {
            if let Arrival::Checked { token, at_ms, .. } = arrival {
                let first = arrived.entry(token).or_insert(*at_ms);
                *first = (*first).min(*at_ms);
            }
        }
        let mut delays: Vec<u64> = records
            .entries
            .values()
            .filter(|entry| of_interest(&entry.offer))
            .filter_map(|entry| {
                let accepted = entry.accepted_ms.filter(|at| (from_ms..to_ms).contains(at))?;
                let at = arrived.get(entry.offer.token.as_str()).unwrap_or(&to_ms);
                Some(at.saturating_sub(accepted))
            })
            .collect();
        delays.sort_unstable();
        delays
    }

    /// Returns the shards through which a message has arrived that got its queue id after the
    /// wall-clock time `since_ms`.
    ///
    /// # Errors
    /// When a file of the sink cannot be read.
    pub fn shards_since(&self, sink: &Store, since_ms: u64) -> Result<BTreeSet<u32>> {
        self.read_files(sink)?;
        let records = self.lock();
        let ids = records.files.values().filter_map(|arrival| match arrival {
            Arrival::Checked { queue_id, at_ms, .. } if *at_ms > since_ms => shard_and_time(queue_id),
            _ => None,
        });
        let new = ids.filter(|(_, created_ms)| *created_ms > since_ms);
        Ok(new.map(|(shard, _)| shard).collect())
    }

    /// Checks the sink repeatedly, until all accepted mail has arrived or there has been no
    /// progress for `limit`. Returns the last verdict.
    ///
    /// # Errors
    /// When a file of the sink cannot be read.
    pub async fn settle(&self, sink: &Store, limit: Duration) -> Result<Verdict> {
        let mut progress = Instant::now();
        let mut min_missing = usize::MAX;
        loop {
            let look = Instant::now();
            let verdict = self.judge(sink)?;
            if verdict.lost.len() < min_missing {
                progress = Instant::now();
                min_missing = verdict.lost.len();
            }
            if verdict.lost.is_empty() || awake::since(progress) >= limit {
                return Ok(verdict);
            }
            // Pause in proportion to the cost of the check, to leave CPU time for the cluster.
            let pause = look.elapsed() * 4;
            tokio::time::sleep(pause.clamp(MIN_PAUSE, MAX_PAUSE)).await;
        }
    }

    fn read_files(&self, sink: &Store) -> Result<()> {
        for file in sink.files()? {
            if self.lock().files.contains_key(&file) {
                continue;
            }
            let received = sink.received(file)?;
            let arrival = arrival(&received)?;
            let mut records = self.lock();
            let checked = check(arrival, &records.entries);
            if self.pruning && checked.is_valid() {
                sink.forget(&received.file)?;
            }
            records.files.insert(received.file, checked);
        }
        Ok(())
    }

    /// Locks the book, and merges all pending events into it.
    fn lock(&self) -> MutexGuard<'_, Records> {
        let mut records = locked(&self.records);
        let pending = std::mem::take(&mut *locked(&self.pending));
        pending.into_iter().for_each(|event| records.enter(event));
        records
    }
}

/// Decodes the start of a queue id in Crockford's base32: 8 bits for the shard, and 48 for the time
/// of its creation in milliseconds.
fn shard_and_time(queue_id: &str) -> Option<(u32, u64)> {
    const DIGITS: &str = "0123456789abcdefghjkmnpqrstvwxyz";
    let append = |bits: u64, digit: char| Some((bits << 5) | DIGITS.find(digit)? as u64);
    let bits = queue_id.get(..12)?.chars().try_fold(0, append)? >> 4;
    Some((u32::try_from(bits >> 48).ok()?, bits % (1 << 48)))
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
