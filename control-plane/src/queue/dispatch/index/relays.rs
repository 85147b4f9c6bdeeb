//! The relays that are connected to this node, with their credit and their clocks.
use super::Index;
use crate::queue::dispatch::Events;
use tonic::Status;

/// How long the best sample of a relay's clock is kept before a worse one may replace it, in
/// milliseconds.
pub(super) const CLOCK_SAMPLE_LIFETIME_MS: u64 = 120_000;

/// A connected relay, for `sealane node list`.
#[derive(Debug, Clone)]
pub(crate) struct RelayInfo {
    pub(crate) name: String,
    pub(crate) since_ms: u64,
}

#[derive(Debug)]
pub(crate) struct Relay {
    pub(crate) session: u64,
    pub(crate) events: Events,
    pub(crate) since_ms: u64,
    /// A sample of the relay's clock: its reading when it sent a frame, and our monotonic time of
    /// receipt, in milliseconds.
    pub(crate) clock_sample: Option<(u64, u64)>,
    /// The older streams under this name, by session. The newest stream gets the leases, because an older
    /// one usually belongs to a process whose end has not been noticed yet.
    pub(crate) displaced: Vec<(u64, Events)>,
}

impl Index {
    pub(crate) fn relays(&self) -> Vec<RelayInfo> {
        let mut all: Vec<RelayInfo> =
            self.relays.iter().map(|(name, r)| RelayInfo { name: name.clone(), since_ms: r.since_ms }).collect();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        all
    }

    /// Registers a relay without credit, and returns the number of connected relays.
    pub(crate) fn joined(&mut self, name: &str, mut relay: Relay) -> usize {
        if let Some(older) = self.relays.remove(name) {
            relay.displaced = older.displaced;
            relay.displaced.push((older.session, older.events));
        }
        self.scheduler.worker(name, 0);
        self.relays.insert(name.to_owned(), relay);
        self.relays.len()
    }

    /// Unregisters a stream. If it had displaced others, they are ended, so that a relay which is still
    /// running connects again with its credit. Returns the number of connected relays.
    pub(crate) fn left(&mut self, name: &str, session: u64) -> usize {
        if let Some(relay) = self.relays.get_mut(name) {
            relay.displaced.retain(|(other, _)| *other != session);
            if relay.session == session {
                for (_, events) in &relay.displaced {
                    // Only a relay that reads nothing has a full stream, and its connection times out.
                    let _ = events.try_send(Err(Status::aborted("another relay of this name has left")));
                }
                self.relays.remove(name);
                self.scheduler.worker_gone(name);
            }
        }
        self.relays.len()
    }

    /// Returns whether several streams have this name.
    pub(crate) fn has_namesakes(&self, name: &str) -> bool {
        self.relays.get(name).is_some_and(|relay| !relay.displaced.is_empty())
    }

    pub(crate) fn clock_sample(&mut self, name: &str, session: u64, clock_sample: (u64, u64)) {
        let Some(r) = self.relays.get_mut(name).filter(|r| r.session == session) else {
            return;
        };
        // Keep the sample with the lowest transit delay, which is the most accurate, but replace
        // old ones because clocks drift.
        let better = r.clock_sample.is_none_or(|(sent, received)| {
            let old = clock_sample.1.saturating_sub(received) > CLOCK_SAMPLE_LIFETIME_MS;
            old || clock_sample.0.saturating_add(received) >= sent.saturating_add(clock_sample.1)
        });
        if better {
            r.clock_sample = Some(clock_sample);
        }
    }

    pub(crate) fn credit(&mut self, name: &str, session: Option<u64>, leases: u32) {
        let known = self.relays.get(name);
        if known.is_none_or(|r| session.is_some_and(|s| s != r.session)) {
            return;
        }
        let credits = match (session, leases) {
            // A relay that is draining withdraws all of its credit.
            (Some(_), 0) => 0,
            _ => self.scheduler.credits(name).saturating_add(leases),
        };
        self.scheduler.worker(name, credits);
    }

    /// Returns each relay's name and stream, if an operator has asked for a retry since the last call.
    pub(crate) fn relays_to_tell_of_retry(&mut self) -> Vec<(String, Events)> {
        if !std::mem::take(&mut self.has_retry) {
            return Vec::new();
        }
        self.relays.iter().map(|(name, r)| (name.clone(), r.events.clone())).collect()
    }
}
