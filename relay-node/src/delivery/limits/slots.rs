//! Connection slots and rate tokens: this relay's quota of each destination's cluster-wide limits.
//!
//! An attempt first waits for its [`Turn`]. It then reuses an idle connection, or takes a [`Slot`]
//! and opens a new one. A slot belongs to its connection, idle or not, and is
//! freed when that closes. If a rate is limited, each new connection or message also spends a rate
//! token. A destination is a domain, a provider for all its domains, or a host that a route limits.
//!
//! Reusing a connection needs no request to the quota coordinator, because a separate task renews
//! the quotas (`quota_task.rs`).
mod precedence;
mod stalls;
mod turn;

pub(crate) use precedence::Priority;
pub(crate) use stalls::SourceKey;
pub(crate) use turn::{Slot, Turn};

use crate::delivery::DeliveryMetrics;
use precedence::{TokenWaiters, TurnQueue};
use sealane_client::GrantedQuotas;
use sealane_policy::Limits;
use sealane_quota::{Grant, Need, Quota, TokenCounts, TokenKind};
use sealane_wire::v1;
use stalls::Stalls;
use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::{
    sync::{Notify, oneshot, watch},
    time::Instant,
};

/// This relay's quotas for all destinations. Clones share the same table.
#[derive(Debug, Clone)]
pub(crate) struct SlotTable(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    zero: Instant,
    table: Mutex<HashMap<Arc<str>, Entry>>,
    /// Wakes the quota task when a slot or token is lacking, or slots can be returned.
    ask: Notify,
    /// Whether the quota coordinator has been out of reach for so long that waiting is useless.
    cut_off: watch::Sender<bool>,
    metrics: DeliveryMetrics,
}

#[derive(Debug, Default)]
struct Entry {
    quota: Quota,
    queue: TurnQueue<Turn>,
    wanted: Wanted,
    stalls: Stalls,
    /// The destination's connection limit for the whole cluster.
    limit: u32,
    /// Notified when a slot is freed, or the quota coordinator has answered.
    changed: Arc<Notify>,
}

/// The attempts that wait for a rate token of each kind.
#[derive(Debug, Default)]
struct Wanted {
    connections: TokenWaiters,
    messages: TokenWaiters,
}

impl Wanted {
    fn of(&mut self, kind: TokenKind) -> &mut TokenWaiters {
        match kind {
            TokenKind::Connection => &mut self.connections,
            TokenKind::Message => &mut self.messages,
        }
    }

    fn counts(&self) -> TokenCounts {
        TokenCounts { connections: self.connections.count(), messages: self.messages.count(), leases: 0 }
    }
}

impl Entry {
    fn waiting(&self) -> u32 {
        u32::try_from(self.queue.len()).unwrap_or(u32::MAX)
    }

    fn wants_tokens(&self) -> bool {
        self.wanted.counts() != TokenCounts::default()
    }

    /// Returns whether this destination belongs in a request of [`Scope::Urgent`].
    fn is_urgent(&self, now: u64) -> bool {
        let lacks = self.wants_tokens() || self.quota.binds(self.waiting(), now);
        lacks || self.quota.is_unused() || self.quota.holds_less_than_reserved(now)
    }
}

/// The destinations that a quota request covers. The quota coordinator leaves the others unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    /// All destinations, which renews all quotas.
    All,
    /// The destinations where the relay lacks a connection slot or a rate token, or has slots to
    /// return.
    Urgent,
}

/// A request to the quota coordinator. It is passed to [`SlotTable::answered`] together with the
/// response.
#[derive(Debug, Default)]
pub(crate) struct QuotaRequest(Vec<(Arc<str>, Need)>);

impl QuotaRequest {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the request in its wire form.
    pub(crate) fn needs(&self) -> Vec<v1::ShareNeed> {
        let of = |(name, need): &(Arc<str>, Need)| v1::ShareNeed::of(name, *need);
        self.0.iter().map(of).collect()
    }
}

impl SlotTable {
    pub(crate) fn new(metrics: DeliveryMetrics) -> Self {
        Self(Arc::new(Inner {
            zero: Instant::now(),
            table: Mutex::default(),
            ask: Notify::new(),
            cut_off: watch::Sender::new(false),
            metrics,
        }))
    }

    /// Waits for a turn at `destination`. Waiters of one priority are served in order, and dropping
    /// the turn releases it.
    ///
    /// # Cancel safety
    /// A cancelled wait gives up its turn.
    pub(crate) async fn enter(
        &self,
        destination: &str,
        limits: &Limits,
        priority: Priority,
        source: SourceKey,
    ) -> Turn {
        match self.begin(destination, limits, priority, source) {
            Ok(turn) => turn,
            Err(turn) => turn.await.expect("who waits stays in the table"),
        }
    }

    fn begin(
        &self,
        destination: &str,
        limits: &Limits,
        priority: Priority,
        source: SourceKey,
    ) -> Result<Turn, oneshot::Receiver<Turn>> {
        let now = self.0.now_ms();
        let mut table = self.0.lock();
        let (name, entry) = match table.get_key_value(destination) {
            Some((name, _)) => {
                let name = Arc::clone(name);
                (name, table.get_mut(destination))
            }
            None => {
                let name: Arc<str> = destination.into();
                table.insert(Arc::clone(&name), Entry::default());
                let entry = table.get_mut(&name);
                (name, entry)
            }
        };
        let entry = entry.expect("it was found or inserted");
        entry.limit = limits.connections;
        entry.queue.remove_cancelled();
        if entry.queue.is_empty() && entry.quota.begin(now) {
            return Ok(Turn { inner: Some(Arc::clone(&self.0)), destination: name, priority, source });
        }
        let (tx, rx) = oneshot::channel();
        let first = entry.queue.is_empty();
        entry.queue.push(priority, source, tx);
        entry.quota.queued(entry.waiting(), now);
        // If the last grant was too small, the quota task asks again soon anyway, and need not be
        // woken.
        let missing = entry.quota.allowed(now) < entry.limit && !entry.quota.is_short();
        drop(table);
        self.0.metrics.waited_for_slot();
        if first && missing {
            self.0.ask.notify_one();
        }
        Err(rx)
    }

    /// Completes once the relay is cut off from the quota coordinator.
    pub(crate) async fn until_cut_off(&self) {
        // This cannot fail, because `self` holds the sender.
        let _ = self.0.cut_off.subscribe().wait_for(|is| *is).await;
    }

    // The methods below serve the quota task (`quota_task.rs`).

    /// Records whether the relay is cut off from the quota coordinator. Returns whether that is news.
    pub(crate) fn set_cut_off(&self, is_cut_off: bool) -> bool {
        self.0.cut_off.send_if_modified(|was| std::mem::replace(was, is_cut_off) != is_cut_off)
    }

    /// Waits until a quota request should be sent ahead of schedule.
    pub(crate) async fn asked(&self) {
        self.0.ask.notified().await;
    }

    /// Builds a quota request with what this relay holds and needs at each destination in `scope`.
    pub(crate) fn request(&self, scope: Scope) -> QuotaRequest {
        let now = self.0.now_ms();
        let mut table = self.0.lock();
        let named = table.iter_mut().filter(|(_, entry)| scope == Scope::All || entry.is_urgent(now));
        let needs = named.map(|(name, entry)| {
            entry.queue.remove_cancelled();
            let need = entry.quota.need(entry.waiting(), entry.wanted.counts(), now);
            (Arc::clone(name), need)
        });
        QuotaRequest(needs.collect())
    }

    /// Applies the quota coordinator's response, and gives turns to waiting attempts. Returns true
    /// if demand is still unmet, so that the caller should ask again soon.
    pub(crate) fn answered(&self, request: &QuotaRequest, granted: &GrantedQuotas) -> bool {
        let now = self.0.now_ms();
        let asked = millis(granted.asked.saturating_duration_since(self.0.zero));
        let valid = millis(granted.valid);
        let mut undone = Vec::new();
        let mut wanting = false;
        let mut again = false;
        let mut table = self.0.lock();
        for ((name, need), share) in request.0.iter().zip(&granted.shares) {
            let Some(entry) = table.get_mut(name) else {
                continue;
            };
            entry.quota.granted(asked, valid, *need, Grant::from(share));
            self.0.serve(name, entry, now, &mut undone);
            entry.changed.notify_waiters();
            let allowed = entry.quota.allowed(now);
            let for_tokens = entry.wants_tokens();
            let for_slots = !entry.queue.is_empty() || entry.quota.is_short();
            wanting |= for_tokens || for_slots && allowed < entry.limit;
            again |= entry.quota.holds_less_than_reserved(now);
            if entry.quota.is_gone() && entry.queue.is_empty() && !for_tokens {
                table.remove(name);
            }
        }
        let allowed = table.values().map(|entry| entry.quota.allowed(now));
        let held = allowed.fold(0, u32::saturating_add);
        drop(table);
        self.0.metrics.slots(held);
        if again {
            self.0.ask.notify_one();
        }
        wanting
    }

    /// Returns the destinations that have more open connections than the quota allows, each with
    /// the number of connections to close.
    pub(crate) fn excess(&self) -> Vec<(Arc<str>, u32)> {
        let now = self.0.now_ms();
        let table = self.0.lock();
        let all = table.iter().map(|(name, entry)| (Arc::clone(name), entry.quota.excess(now)));
        all.filter(|(_, excess)| *excess > 0).collect()
    }

    /// Returns whether more connections to `destination` are open than the quota allows, so that a
    /// finished one must be closed instead of pooled.
    pub(crate) fn exceeds(&self, destination: &str) -> bool {
        let now = self.0.now_ms();
        let table = self.0.lock();
        let entry = table.get(destination);
        entry.is_some_and(|e| e.quota.excess(now) > 0)
    }
}

fn millis(d: Duration) -> u64 {
    u64::try_from(d.as_millis()).unwrap_or(u64::MAX)
}

impl Inner {
    fn lock(&self) -> MutexGuard<'_, HashMap<Arc<str>, Entry>> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now_ms(&self) -> u64 {
        millis(self.zero.elapsed())
    }

    /// Gives turns to waiting attempts, as far as the quota allows. Turns whose attempt was
    /// cancelled go to `undone`, which the caller must drop after releasing the lock.
    fn serve(self: &Arc<Self>, name: &Arc<str>, entry: &mut Entry, now: u64, undone: &mut Vec<Turn>) {
        while let Some((priority, source, waiter)) = entry.queue.pop_if(|| entry.quota.begin(now)) {
            let turn = Turn { inner: Some(Arc::clone(self)), destination: Arc::clone(name), priority, source };
            if let Err(turn) = waiter.send(turn) {
                undone.push(turn);
            }
        }
    }

    fn end(self: &Arc<Self>, name: &Arc<str>) {
        let now = self.now_ms();
        let mut undone = Vec::new();
        if let Some(entry) = self.lock().get_mut(name) {
            entry.quota.end();
            self.serve(name, entry, now, &mut undone);
        }
        drop(undone);
    }

    fn close(&self, name: &str) {
        let now = self.now_ms();
        let mut less = false;
        if let Some(entry) = self.lock().get_mut(name) {
            entry.quota.close();
            less = entry.quota.holds_less_than_reserved(now);
            entry.changed.notify_waiters();
        }
        if less {
            self.ask.notify_one();
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
