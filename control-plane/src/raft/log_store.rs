//! openraft's log storage on [`sealane_store::GroupStore`].
//!
//! `append` writes synchronously, so entries are readable on return, and hands its callback to the
//! store's syncer thread. The vote takes the same path and is awaited (storage rules P1 to P3).
//!
//! Reads, writes and short purges take microseconds and run on the async worker, because moving
//! them to another thread would cost more CPU than they do. Only a stalled write leaves the worker
//! (see `node.rs`).
use super::{
    codec,
    types::{Entry, LogId, TypeConfig, Vote},
};
use futures_util::{Stream, stream};
use openraft::{
    LogState, OptionalSend, RaftLogReader,
    storage::{IOFlushed, RaftLogStorage},
};
use sealane_runtime::blocking;
use sealane_store::{GroupStore, StoreError};
use std::{
    fmt::Debug,
    io,
    ops::{Bound, RangeBounds},
};
use tokio::sync::oneshot;

/// Maximum size in bytes of the entries in one read, and so in one AppendEntries request. A single
/// larger entry is still returned.
const READ_LIMIT: usize = 2 << 20;

/// The log of one group.
#[derive(Clone, Debug)]
pub(super) struct LogStore {
    store: GroupStore,
}

pub(super) fn io_error(e: StoreError) -> io::Error {
    io::Error::other(e)
}

impl LogStore {
    pub(super) fn new(store: GroupStore) -> Self {
        Self { store }
    }

    fn read(&self, start: u64, end: u64, limit: usize) -> io::Result<Vec<Entry>> {
        self.store.read_entries(start, end, limit).map_err(io_error)?.into_iter().map(codec::entry).collect()
    }
}

fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(n) => *n,
        Bound::Excluded(n) => n.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(n) => n.saturating_add(1),
        Bound::Excluded(n) => *n,
        Bound::Unbounded => u64::MAX,
    };
    (start, end)
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        let (start, end) = bounds(&range);
        self.read(start, end, usize::MAX)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.store.read_vote().map_err(io_error)?.map(codec::vote))
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, io::Error> {
        self.read(start, end, READ_LIMIT)
    }

    /// Streams the entries in pages, so that applying them never holds more than one page of bodies
    /// in memory.
    async fn entries_stream<RB>(&mut self, range: RB) -> impl Stream<Item = io::Result<Entry>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (start, end) = bounds(&range);
        let reader = self.clone();
        let pages = stream::unfold(start, move |at| {
            let reader = reader.clone();
            async move {
                if at >= end {
                    return None;
                }
                match reader.read(at, end, READ_LIMIT) {
                    Ok(entries) if entries.is_empty() => None,
                    Ok(entries) => {
                        let next = at + entries.len() as u64;
                        Some((entries.into_iter().map(Ok).collect::<Vec<_>>(), next))
                    }
                    Err(e) => Some((vec![Err(e)], end)),
                }
            }
        });
        Box::pin(futures_util::StreamExt::flat_map(pages, stream::iter))
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let state = self.store.log_state().map_err(io_error)?;
        let purged = state.purged.map(codec::log_id);
        Ok(LogState { last_log_id: state.last.map(codec::log_id).or(purged), last_purged_log_id: purged })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let (tx, rx) = oneshot::channel();
        let done = Box::new(move |r| drop(tx.send(r)));
        self.store.save_vote(codec::vote_record(vote), done).map_err(io_error)?;
        match rx.await {
            Ok(r) => r.map_err(io_error),
            Err(_) => Err(io::Error::other("the syncer stopped before the vote was durable")),
        }
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut long = false;
        let entries = entries
            .into_iter()
            .map(|e| {
                long |= codec::is_long(&e);
                codec::stored_entry(e)
            })
            .collect();
        let done = Box::new(move |r: Result<(), StoreError>| callback.io_completed(r.map_err(io_error)));
        let append = || self.store.append(entries, done);
        let appended = if long { blocking::in_place(append) } else { append() };
        appended.map_err(io_error)
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        blocking::in_place(|| self.store.truncate_after(last.map(|l| l.index))).map_err(io_error)
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        let upto = codec::position(&upto);
        if self.store.try_purge(upto).map_err(io_error)? {
            return Ok(());
        }
        blocking::in_place(|| self.store.purge(upto)).map_err(io_error)
    }
}
