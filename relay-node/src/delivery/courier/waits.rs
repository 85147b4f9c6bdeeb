//! What an attempt waits for: a place, a token, its turn to run.
use super::Courier;
use crate::delivery::{
    ControlPlane, Lease,
    connect::Requirements,
    ledger::Ledger,
    places::{Place, Turn},
};
use futures_util::FutureExt;
use sealane_policy::Destination;
use sealane_shares::Kind;
use std::{pin::Pin, time::Duration};
use tokio::{
    sync::SemaphorePermit,
    time::{Instant, timeout, timeout_at},
};

/// A lease waits for a step of its attempt at most this long, and at most half of its length; then
/// it goes back.
const PATIENCE: Duration = Duration::from_secs(20);
/// For the QUIT of an idle connection whose place is needed.
const EVICTION: Duration = Duration::from_secs(2);

pub(super) fn patience(lease: &Lease) -> Duration {
    (lease.length / 2).min(PATIENCE)
}

/// Does `work` under a permit, to its end. Once it is `slow`, something else may run beside it.
pub(super) async fn beside<T>(
    permit: SemaphorePermit<'_>,
    slow: Duration,
    mut work: Pin<&mut impl Future<Output = T>>,
) -> T {
    match timeout(slow, work.as_mut()).await {
        Ok(done) => done,
        Err(_) => {
            drop(permit);
            work.await
        }
    }
}

/// Where an attempt is.
pub(super) struct At<'a> {
    pub(super) turn: &'a Turn,
    pub(super) ledger: &'a Ledger,
    pub(super) destination: &'a Destination,
    /// Its next step begins by then, or not at all.
    pub(super) until: Instant,
    /// A host that is not ready soon makes way for another one.
    pub(super) hurry: bool,
    /// We serve the domain: its next hop has the mailboxes.
    pub(super) mailboxes: bool,
    /// What its hosts must prove.
    pub(super) requirements: Requirements,
}

impl At<'_> {
    /// Whether something of this kind spends a token.
    fn is_limited(&self, kind: Kind) -> bool {
        let limits = &self.destination.limits;
        match kind {
            Kind::Connection => limits.connections_per_minute.is_some(),
            Kind::Message => limits.messages_per_minute.is_some(),
        }
    }
}

impl<C: ControlPlane> Courier<C> {
    /// The lease's turn at its destination. No attempt begins while the control plane is far behind
    /// with recording outcomes: the relay may be cut off, and then all that it delivers comes
    /// twice.
    pub(super) async fn turn(&self, lease: &Lease, destination: &Destination) -> Turn {
        let most = self.options.credits() as usize;
        let recorded = || self.control.until_recorded(lease.key, most);
        loop {
            let name = lease.destination.as_str();
            let turn = self.places.enter(name, &destination.limits).await;
            if recorded().now_or_never().is_some() {
                return turn;
            }
            // Mail from other control-plane nodes goes meanwhile.
            drop(turn);
            recorded().await;
        }
    }

    /// A place for a connection; idle ones to the same destination make room.
    pub(super) async fn place(&self, at: &At<'_>) -> Option<Place> {
        let changed = at.turn.changed();
        loop {
            let notified = changed.notified();
            tokio::pin!(notified);
            notified.as_mut().enable();
            if let Some(place) = at.turn.open() {
                return Some(place);
            }
            if let Some(idle) = self.pool.evict(at.turn.destination()) {
                // Closed with its place if the peer does not answer.
                let _ = timeout(EVICTION, Box::pin(self.farewell(idle))).await;
                continue;
            }
            self.patiently(at, notified).await?;
        }
    }

    /// A permit to run, with a token where something of this kind needs one: who waits for a token
    /// keeps nobody from running, and who has one uses it at once.
    pub(super) async fn run(&self, at: &At<'_>, kind: Kind) -> Option<SemaphorePermit<'_>> {
        let permits = match kind {
            Kind::Connection => &self.opening,
            Kind::Message => &self.running,
        };
        if !at.is_limited(kind) {
            return permits.acquire().await.ok();
        }
        let changed = at.turn.changed();
        let mut wants = None;
        loop {
            let notified = changed.notified();
            tokio::pin!(notified);
            notified.as_mut().enable();
            let permit = permits.acquire().await.ok()?;
            if at.turn.spend(kind) {
                return Some(permit);
            }
            drop(permit);
            wants.get_or_insert_with(|| at.turn.wants_token(kind));
            self.patiently(at, notified).await?;
        }
    }

    /// Waits for `change`; `None`: it takes too long, or the relay stops.
    async fn patiently(&self, at: &At<'_>, change: impl Future<Output = ()>) -> Option<()> {
        tokio::select! {
            biased;
            () = self.stopping.cancelled() => None,
            changed = timeout_at(at.until, change) => changed.ok(),
        }
    }
}
