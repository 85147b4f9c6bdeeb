//! Reads a bounded part of a shard's event log, in either direction, and keeps what matches.
use crate::EventQuery;
use prost::Message;
use sealane_records::v1;
use sealane_state_machine::{ReadTables, TableError, history::events};

/// Number of events that are read at a time.
const WINDOW: u16 = 256;
/// Maximum number of events that one scan examines, so that a rare match cannot make it slow.
const MAX_EXAMINED: usize = 20_000;
/// Size of the matches at which a scan ends, in bytes.
const FULL_BYTES: usize = 1 << 20;

/// Why a scan has no result.
#[derive(Debug, thiserror::Error)]
pub enum ScanError {
    #[error("it has no events until all control-plane nodes are upgraded")]
    NoLog,
    #[error("{0} events after the cursor have expired")]
    Expired(u64),
    /// The position lies beyond the last event that this replica has.
    #[error("the cursor lies beyond its last event")]
    Ahead,
    #[error(transparent)]
    Unreadable(#[from] TableError),
}

/// One scan of an event log.
#[derive(Debug)]
pub struct EventScan<'a, V> {
    query: &'a EventQuery,
    view: V,
    limit: usize,
    examined: usize,
    bytes: usize,
    found: v1::ShardEvents,
}

impl<'a, V: Fn(v1::Event) -> Option<v1::Event>> EventScan<'a, V> {
    /// Prepares a scan for up to `limit` matches. `view` returns what the caller may see of an
    /// event. It is applied before the query, so that a filter cannot probe for a hidden recipient.
    pub fn new(query: &'a EventQuery, view: V, limit: usize) -> Self {
        Self { query, view, limit: limit.max(1), examined: 0, bytes: 0, found: v1::ShardEvents::default() }
    }

    /// Returns the matches after `position`, or from the oldest event that is kept.
    pub fn oldest_first(mut self, t: &impl ReadTables, position: Option<u64>) -> Result<v1::ShardEvents, ScanError> {
        let last = events::range(t)?.ok_or(ScanError::NoLog)?.last;
        let start = match position {
            Some(position) if position > last => return Err(ScanError::Ahead),
            Some(position) => position,
            None => events::position_at(t, self.query.since_ms)?,
        };
        self.found.start = start;
        self.found.end = start;
        while self.found.end < last && !self.is_full() {
            let page = events::read(t, self.found.end, WINDOW.into())?;
            if page.missed > 0 && (position.is_some() || self.examined > 0) {
                return Err(ScanError::Expired(page.missed));
            }
            if page.position == self.found.end {
                // The replica has been emptied since `last` was read.
                break;
            }
            // A sweep may have run since the start was chosen. Nothing was promised before it.
            self.found.start += page.missed;
            self.found.end += page.missed;
            for event in page.events {
                if self.is_full() {
                    break;
                }
                self.found.end = event.sequence;
                self.examine(event);
            }
        }
        self.found.more = self.found.end < last;
        Ok(self.found)
    }

    /// Returns the matches before `position`, or from the newest event. Expired events are no error
    /// here, because the scan simply ends at the oldest one that is kept.
    pub fn newest_first(mut self, t: &impl ReadTables, position: Option<u64>) -> Result<v1::ShardEvents, ScanError> {
        let last = events::range(t)?.ok_or(ScanError::NoLog)?.last;
        let oldest = events::position_at(t, self.query.since_ms)?;
        let start = position.map_or(last, |position| position.min(last));
        self.found.start = start;
        self.found.end = start;
        // Tables can only be scanned forwards, so this reads windows that move backwards.
        'scan: while self.found.end > oldest && !self.is_full() {
            let after = self.found.end.saturating_sub(WINDOW.into()).max(oldest);
            for event in between(t, after, self.found.end)?.into_iter().rev() {
                if self.is_full() {
                    break 'scan;
                }
                self.found.end = event.sequence - 1;
                self.examine(event);
            }
            self.found.end = after;
        }
        self.found.more = self.found.end > oldest;
        Ok(self.found)
    }

    fn examine(&mut self, event: v1::Event) {
        self.examined += 1;
        if let Some(event) = (self.view)(event).filter(|event| self.query.matches(event)) {
            self.bytes += event.encoded_len();
            self.found.events.push(event);
        }
    }

    fn is_full(&self) -> bool {
        self.found.events.len() >= self.limit || self.examined >= MAX_EXAMINED || self.bytes >= FULL_BYTES
    }
}

/// Returns the kept events between two positions that are at most a window apart.
fn between(t: &impl ReadTables, mut after: u64, end: u64) -> Result<Vec<v1::Event>, TableError> {
    let mut window = Vec::new();
    while after < end {
        let page = events::read(t, after, WINDOW.into())?;
        if page.position == after {
            break;
        }
        after = page.position;
        window.extend(page.events.into_iter().filter(|e| e.sequence <= end));
    }
    Ok(window)
}
