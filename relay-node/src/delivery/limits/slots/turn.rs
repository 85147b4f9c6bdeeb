//! What an attempt holds of a destination's quota: its turn, a connection slot, and its demand for tokens.
use super::{Entry, Inner, Priority, SourceKey, stalls::Pressure};
use sealane_quota::TokenKind;
use std::sync::Arc;
use tokio::sync::Notify;

/// An attempt's admission to a destination. Dropping it lets the next waiting attempt proceed.
#[derive(Debug)]
pub(crate) struct Turn {
    pub(super) inner: Option<Arc<Inner>>,
    pub(super) destination: Arc<str>,
    pub(super) priority: Priority,
    pub(super) source: SourceKey,
}

/// A connection slot: the right to have one connection to a destination open. Dropping it frees the
/// slot.
#[derive(Debug)]
pub(crate) struct Slot {
    inner: Arc<Inner>,
    destination: Arc<str>,
}

impl Turn {
    fn inner(&self) -> &Arc<Inner> {
        self.inner.as_ref().expect("there until it is dropped")
    }

    pub(crate) fn destination(&self) -> &str {
        &self.destination
    }

    /// Returns the notifier that fires when a failed [`Self::open`] or [`Self::spend`] is worth
    /// retrying.
    pub(crate) fn changed(&self) -> Arc<Notify> {
        self.with_entry(|entry| Arc::clone(&entry.changed))
    }

    /// Takes a free connection slot. If there is none, the caller has to close an idle connection
    /// or wait.
    pub(crate) fn open(&self) -> Option<Slot> {
        let now = self.inner().now_ms();
        let mut table = self.inner().lock();
        let entry = table.get_mut(&self.destination)?;
        entry
            .quota
            .open(now)
            .then(|| Slot { inner: Arc::clone(self.inner()), destination: Arc::clone(&self.destination) })
    }

    /// Spends a rate token of `kind`. Returns false if none is available, or if the next one belongs
    /// to mail of the other priority.
    pub(crate) fn spend(&self, kind: TokenKind) -> bool {
        let now = self.inner().now_ms();
        let mut table = self.inner().lock();
        let entry = table.get_mut(&self.destination);
        entry.is_some_and(|Entry { quota, wanted, .. }| wanted.of(kind).spend(self.priority, || quota.spend(kind, now)))
    }

    /// Registers demand for a rate token with the quota task, until the returned guard is dropped.
    pub(crate) fn wants_token(&self, kind: TokenKind) -> WantsToken<'_> {
        let mut table = self.inner().lock();
        if let Some(entry) = table.get_mut(&self.destination) {
            entry.wanted.of(kind).add(self.priority);
        }
        drop(table);
        self.inner().ask.notify_one();
        WantsToken(self, kind)
    }

    /// Counts this attempt's connection as [stalled](super::stalls), and completes when it must give up
    /// its slot.
    ///
    /// # Cancel safety
    /// The connection no longer counts once the future is dropped.
    pub(crate) async fn until_displaced(&self) {
        let number = self.with_entry(|entry| entry.stalls.add());
        let _stalled = Stalled(self, number);
        let changed = self.changed();
        loop {
            // The renewal of the quota wakes this every second, so a new waiter need not.
            let notified = changed.notified();
            let now = self.inner().now_ms();
            let must_yield = self.with_entry(|Entry { quota, queue, stalls, .. }| {
                stalls.mark_slow(self.source, now);
                let pressure = Pressure {
                    has_waiter: queue.sources().any(|source| !stalls.is_slow(source)),
                    has_excess: quota.excess(now) > 0,
                    allowed: quota.allowed(now),
                };
                stalls.must_yield(number, pressure)
            });
            if must_yield {
                return;
            }
            notified.await;
        }
    }

    fn with_entry<T>(&self, work: impl FnOnce(&mut Entry) -> T) -> T {
        let mut table = self.inner().lock();
        work(table.entry(Arc::clone(&self.destination)).or_default())
    }
}

/// A guard that ends the stall with this number.
struct Stalled<'a>(&'a Turn, u64);

impl Drop for Stalled<'_> {
    fn drop(&mut self) {
        self.0.with_entry(|entry| entry.stalls.remove(self.1));
    }
}

/// See [`Turn::wants_token`].
#[derive(Debug)]
pub(crate) struct WantsToken<'a>(&'a Turn, TokenKind);

impl Drop for WantsToken<'_> {
    fn drop(&mut self) {
        let Self(turn, kind) = *self;
        if let Some(entry) = turn.inner().lock().get_mut(&turn.destination) {
            let wanted = entry.wanted.of(kind);
            wanted.remove(turn.priority);
            // Attempts of the other priority may have left tokens unspent for this one.
            if wanted.has_rival(turn.priority) {
                entry.changed.notify_waiters();
            }
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        if let Some(inner) = self.inner.take() {
            inner.end(&self.destination);
        }
    }
}

impl Slot {
    pub(crate) fn is_at(&self, destination: &str) -> bool {
        &*self.destination == destination
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.inner.close(&self.destination);
    }
}
