//! The stream of all shards' events, oldest first.
//!
//! It polls, because an idle stream then holds nothing on a leader, and a change of leader is no
//! special case: the next request simply goes to another node.
use super::{
    merge::Order,
    shard_reader::{MAX_EVENTS, ShardReader},
};
use crate::{CallError, Cluster};
use sealane_wire::v1;
use std::{collections::BTreeMap, time::Duration};
use tokio::time::{Instant, sleep, sleep_until};

/// Interval at which shards are asked for new events, and at which a failed request is repeated.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long a shard may fail before the stream ends. Its caller then connects again, and so learns
/// of new members too.
const FAILURE_TIMEOUT: Duration = Duration::from_secs(20);

/// A stream of events that goes on while leaders change.
#[derive(Debug)]
pub struct EventStream {
    reader: ShardReader,
    follows: bool,
    /// When a following stream next asks the shards that had no more events.
    next_poll: Instant,
    /// When each of the shards that are failing began to fail.
    failing_since: BTreeMap<u32, Instant>,
    /// The cursor of the last batch. Empty before the first.
    cursor: String,
}

impl Cluster {
    /// Opens the stream of the events after the request's cursor.
    pub async fn list_events(&self, request: &v1::ListEventsRequest) -> Result<EventStream, CallError> {
        let filter = request.filter.clone();
        let reader = ShardReader::open(self, Order::OldestFirst, filter, "after", &request.after);
        Ok(EventStream {
            reader: reader.await?,
            follows: request.follow,
            next_poll: Instant::now(),
            failing_since: BTreeMap::new(),
            cursor: String::new(),
        })
    }
}

impl EventStream {
    /// Returns the next events, or only a cursor if that has moved without any. Returns `None` after
    /// the last event, unless the stream follows the log.
    ///
    /// An expired cursor is [`CallError::Refused`]. After [`CallError::Unreachable`], a new stream
    /// from the last cursor continues this one.
    ///
    /// # Cancel safety
    /// A cancelled call loses no event.
    pub async fn next_batch(&mut self) -> Result<Option<v1::EventBatch>, CallError> {
        loop {
            if let Some(batch) = self.take_batch() {
                return Ok(Some(batch));
            }
            if self.reader.merge.is_drained() {
                if !self.follows {
                    return Ok(None);
                }
                sleep_until(self.next_poll).await;
            }
            // This goes by time, so that the backlog of one shard cannot starve the others.
            if self.follows && Instant::now() >= self.next_poll {
                self.reader.merge.reopen();
                self.next_poll = Instant::now() + POLL_INTERVAL;
            }
            self.fetch().await?;
        }
    }

    /// Whether every shard has a position, without which there is no cursor.
    fn has_cursor(&self) -> bool {
        self.reader.merge.positions().all(|at| at.is_some())
    }

    fn take_batch(&mut self) -> Option<v1::EventBatch> {
        if !self.has_cursor() {
            return None;
        }
        let mut events = Vec::new();
        self.reader.take(&mut events, MAX_EVENTS);
        let cursor = self.reader.cursor();
        if cursor == self.cursor {
            return None;
        }
        self.cursor.clone_from(&cursor);
        Some(v1::EventBatch { events, cursor })
    }

    async fn fetch(&mut self) -> Result<(), CallError> {
        let asked = self.reader.merge.wanted();
        let failures = self.reader.fetch(MAX_EVENTS).await?;
        for (shard, _) in asked {
            if failures.iter().all(|failure| failure.shard != shard) {
                self.failing_since.remove(&shard);
            }
        }
        if failures.is_empty() {
            return Ok(());
        }
        // A shard without a leader must not hold up the others. A stream that ends has to wait for
        // it, though, because it would otherwise be incomplete.
        let goes_on = self.follows && self.has_cursor();
        let mut timed_out = Vec::new();
        for failure in failures {
            let since = self.failing_since.entry(failure.shard);
            if since.or_insert_with(Instant::now).elapsed() >= FAILURE_TIMEOUT {
                timed_out.push(failure.node);
            }
            if goes_on {
                self.reader.merge.set_aside(failure.shard);
            }
        }
        if !timed_out.is_empty() {
            timed_out.extend(self.reader.unreached());
            return Err(CallError::Unreachable(timed_out));
        }
        if !goes_on {
            sleep(POLL_INTERVAL).await;
        }
        self.reader.find_leaders().await;
        Ok(())
    }
}
