//! Routes replies from the Submit streams to the tasks that wait for them.
use sealane_types::{MessageId, ShardId};
use sealane_wire::{message_id, v1};
use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard, PoisonError},
};
use tokio::sync::mpsc;

/// Capacity of the reply channel of one message or chunk. Each frame sent causes only one reply, so
/// it should never fill. Further replies are dropped with a warning.
const REPLY_CAPACITY: usize = 32;

/// A reply, with the generation of the stream that it arrived on.
#[derive(Debug)]
pub(crate) struct RoutedReply {
    pub(crate) generation: u64,
    pub(crate) outcome: v1::SubmitOutcome,
}

/// A message id and chunk number. Chunks count from 0, and the Enqueue also uses 0.
type Key = (MessageId, u32);

/// The table of tasks that wait for replies.
#[derive(Debug, Default)]
pub(crate) struct ReplyRouter(Mutex<Table>);

#[derive(Debug, Default)]
struct Table {
    waiters: HashMap<Key, mpsc::Sender<RoutedReply>>,
    waiting: InFlight,
}

/// Counts of the messages and chunks that are waiting for a reply.
#[derive(Debug, Default)]
pub(crate) struct InFlight {
    total: usize,
    by_shard: HashMap<ShardId, usize>,
}

impl InFlight {
    /// Returns the count over all shards.
    pub(crate) fn total(&self) -> usize {
        self.total
    }

    /// Returns the count over the given shards.
    pub(crate) fn on(&self, shards: &[ShardId]) -> usize {
        shards.iter().filter_map(|s| self.by_shard.get(s)).sum()
    }

    /// Increments the count of `shard`. Dropping the [`Registration`] decrements it.
    pub(crate) fn begin(&mut self, shard: ShardId) {
        self.total += 1;
        *self.by_shard.entry(shard).or_default() += 1;
    }

    fn end(&mut self, shard: ShardId) {
        self.total = self.total.saturating_sub(1);
        if let Some(n) = self.by_shard.get_mut(&shard) {
            *n = n.saturating_sub(1);
        }
    }
}

impl ReplyRouter {
    fn lock(&self) -> MutexGuard<'_, Table> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers for replies about chunk `seq` of `id`, until the registration is dropped.
    pub(crate) fn register(&self, id: MessageId, seq: u32) -> Registration<'_> {
        let (tx, answers) = mpsc::channel(REPLY_CAPACITY);
        let mut table = self.lock();
        table.waiting.begin(id.shard());
        table.waiters.insert((id, seq), tx);
        Registration { table: self, key: (id, seq), answers }
    }

    /// Calls `look` with the current counts, under the table's lock.
    pub(crate) fn waiting<T>(&self, look: impl FnOnce(&InFlight) -> T) -> T {
        look(&self.lock().waiting)
    }

    /// Passes a reply to the task that waits for it, or drops it if there is none.
    pub(crate) fn deliver(&self, generation: u64, outcome: v1::SubmitOutcome) {
        let Ok(id) = message_id("outcome.id", &outcome.id) else {
            return;
        };
        let table = self.lock();
        if let Some(tx) = table.waiters.get(&(id, outcome.seq))
            && tx.try_send(RoutedReply { generation, outcome }).is_err()
        {
            tracing::warn!(message_id = %id, "more answers than questions");
        }
    }
}

/// An entry in [`ReplyRouter`] that receives replies until it is dropped.
#[derive(Debug)]
pub(crate) struct Registration<'a> {
    table: &'a ReplyRouter,
    key: Key,
    pub(crate) answers: mpsc::Receiver<RoutedReply>,
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        let mut table = self.table.lock();
        table.waiters.remove(&self.key);
        table.waiting.end(self.key.0.shard());
    }
}
