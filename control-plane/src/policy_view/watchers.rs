//! Tracks which policy revision is in force on each relay that watches the policy on this node.
use std::{
    collections::HashMap,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll},
};
use tokio_stream::Stream;

/// The relays that have an open policy stream to this node, by name.
#[derive(Debug, Clone, Default)]
pub(crate) struct Watchers(Arc<Mutex<WatcherTable>>);

#[derive(Debug, Default)]
struct WatcherTable {
    /// For each relay, how many streams it has and the revision that it has confirmed.
    watchers: HashMap<String, (usize, u64)>,
}

impl Watchers {
    fn known(&self) -> MutexGuard<'_, WatcherTable> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a watcher under `name`, and wraps its `stream` so that dropping the stream
    /// unregisters it.
    pub(crate) fn watch<S>(&self, name: String, stream: S) -> Watched<S> {
        let mut known = self.known();
        let (streams, revision) = known.watchers.entry(name.clone()).or_default();
        *streams += 1;
        *revision = 0;
        drop(known);
        Watched { stream, name, all: self.clone() }
    }

    /// Records that a watcher has confirmed `revision` as being in force.
    pub(crate) fn confirm(&self, name: &str, revision: u64) {
        if let Some((_, confirm)) = self.known().watchers.get_mut(name) {
            *confirm = revision;
        }
    }

    /// Returns the revision that a watcher has confirmed, or 0 if it watches another node or has
    /// not confirmed any.
    pub(crate) fn revision(&self, name: &str) -> u64 {
        self.known().watchers.get(name).map_or(0, |(_, confirm)| *confirm)
    }
}

/// A policy stream that keeps its watcher registered until it is dropped.
#[derive(Debug)]
pub(crate) struct Watched<S> {
    stream: S,
    name: String,
    all: Watchers,
}

impl<S: Stream + Unpin> Stream for Watched<S> {
    type Item = S::Item;
    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<S::Item>> {
        Pin::new(&mut self.stream).poll_next(cx)
    }
}

impl<S> Drop for Watched<S> {
    fn drop(&mut self) {
        let mut known = self.all.known();
        // The relay may have reconnected before this stream was dropped, or have had a namesake.
        match known.watchers.get_mut(&self.name) {
            Some((streams @ 2.., _)) => *streams -= 1,
            _ => drop(known.watchers.remove(&self.name)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_relay_is_known_as_long_as_it_follows_the_policy() {
        let all = Watchers::default();
        all.confirm("relay-1", 7);
        assert_eq!(all.revision("relay-1"), 0, "it has no stream");
        let first = all.watch("relay-1".to_owned(), ());
        all.confirm("relay-1", 7);
        assert_eq!(all.revision("relay-1"), 7);
        let second = all.watch("relay-1".to_owned(), ());
        all.confirm("relay-1", 8);
        drop(second);
        assert_eq!(all.revision("relay-1"), 8);
        drop(first);
        assert_eq!(all.revision("relay-1"), 0);
    }
}
