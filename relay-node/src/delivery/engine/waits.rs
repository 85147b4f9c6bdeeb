//! The resources that an attempt waits for: its turn at the destination, a connection slot, a rate
//! token and a permit to run.
use super::{DeliveryEngine, turns::Turns};
use crate::{
    delivery::{
        limits::slots::{Slot, Turn},
        send::connect::Requirements,
    },
    queue::lease::{ControlPlane, Lease},
    resolve::Egress,
};
use futures_util::FutureExt;
use sealane_policy::{Destination, Limits};
use sealane_quota::TokenKind;
use std::{pin::Pin, sync::Arc, time::Duration};
use tokio::{
    sync::SemaphorePermit,
    time::{Instant, timeout, timeout_at},
};

/// The longest wait for the resources of one step of an attempt, after which the lease is returned.
/// Half the lease's length applies if that is shorter.
const MAX_RESOURCE_WAIT: Duration = Duration::from_secs(20);
/// The timeout for the QUIT of an idle connection that is closed to free its slot.
const EVICTION_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) fn resource_timeout(lease: Option<&Lease>) -> Duration {
    lease.map_or(MAX_RESOURCE_WAIT, |lease| (lease.length / 2).min(MAX_RESOURCE_WAIT))
}

/// Runs `work` to completion. It holds `permit` for at most the time `slow`, so that slow work does
/// not block other work.
pub(super) async fn run_with_permit<T>(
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

/// The context that all hops of one attempt share.
pub(super) struct AttemptContext<'a> {
    pub(super) turns: Turns<'a>,
    pub(super) destination: &'a Destination,
    /// The time allowed for obtaining the resources of one step.
    pub(super) resource_timeout: Duration,
    /// The deadline for obtaining the resources for the next step.
    pub(super) until: Instant,
    /// Whether the shortened connection timeout applies, because there are other hosts to try.
    pub(super) uses_failover_timeout: bool,
    /// Whether we serve the domain, so that its next hop performs final delivery.
    pub(super) mailboxes: bool,
    /// Whether the attempt ends as soon as a new session is ready for MAIL.
    pub(super) is_probe: bool,
    /// Whether the destination has `utf8Header: send`.
    pub(super) sends_utf8_header: bool,
    /// The TLS requirement for each host.
    pub(super) requirements: Requirements,
    /// The source of TCP connections, or `None` for the defaults.
    pub(super) egress: Option<Arc<Egress>>,
}

impl<C: ControlPlane> DeliveryEngine<C> {
    /// Waits for an attempt's turn at the domain, provider or host `name`. No delivery begins while many
    /// delivery results are unrecorded: the relay may be cut off from the control plane, and then
    /// everything that it delivers would be delivered again.
    pub(super) async fn turn(&self, turns: &Turns<'_>, name: &str, limits: &Limits) -> Turn {
        let enter = || self.slots.enter(name, limits, turns.priority, turns.source_at(name));
        let Some(lease) = turns.lease else {
            return enter().await;
        };
        let max = self.options.credits() as usize;
        let recorded = || self.control.until_recorded(lease, max);
        loop {
            let turn = enter().await;
            if recorded().now_or_never().is_some() {
                return turn;
            }
            // Release the turn while waiting, so that leases from other control-plane nodes can use
            // it.
            drop(turn);
            recorded().await;
        }
    }

    /// Waits for a connection slot, closing idle connections to the same destination to free one.
    /// Returns `None` on timeout or shutdown.
    pub(super) async fn slot(&self, turn: &Turn, until: Instant) -> Option<Slot> {
        let changed = turn.changed();
        loop {
            let notified = changed.notified();
            tokio::pin!(notified);
            notified.as_mut().enable();
            if let Some(slot) = turn.open() {
                return Some(slot);
            }
            if let Some(idle) = self.pool.evict(turn.destination()) {
                // If the server does not answer QUIT, the timeout drops the connection, which frees
                // the slot too.
                let _ = timeout(EVICTION_TIMEOUT, Box::pin(self.close(idle))).await;
                continue;
            }
            self.wait_until(until, notified).await?;
        }
    }

    /// Waits for a permit to open a connection or send a message, and spends a rate token if the
    /// destination limits that rate. The permit is not held while waiting for a token, and the
    /// token is spent only with a permit, so it is used at once.
    pub(super) async fn run(&self, cx: &AttemptContext<'_>, kind: TokenKind) -> Option<SemaphorePermit<'_>> {
        let permits = match kind {
            TokenKind::Connection => &self.opening,
            TokenKind::Message => &self.running,
        };
        if !cx.turns.begin(kind) {
            return permits.acquire().await.ok();
        }
        let permit = || async move { permits.acquire().await.ok() };
        self.spend(cx.turns.current(), kind, cx.until, permit).await
    }

    /// Waits for a rate token, and spends it while holding what `acquire` yields. Returns that, or
    /// `None` on timeout or shutdown.
    pub(super) async fn spend<T, F: Future<Output = Option<T>>>(
        &self,
        turn: &Turn,
        kind: TokenKind,
        until: Instant,
        acquire: impl Fn() -> F,
    ) -> Option<T> {
        let changed = turn.changed();
        let mut wants = None;
        loop {
            let notified = changed.notified();
            tokio::pin!(notified);
            notified.as_mut().enable();
            let permit = acquire().await?;
            if turn.spend(kind) {
                return Some(permit);
            }
            drop(permit);
            wants.get_or_insert_with(|| turn.wants_token(kind));
            self.wait_until(until, notified).await?;
        }
    }

    /// Waits for `event`. Returns `None` if the deadline passes first, or the relay stops, or it is cut
    /// off from the quota coordinator.
    pub(super) async fn wait_until<T>(&self, deadline: Instant, event: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.stopping.cancelled() => None,
            done = timeout_at(deadline, event) => done.ok(),
            () = self.slots.until_cut_off() => None,
        }
    }
}
