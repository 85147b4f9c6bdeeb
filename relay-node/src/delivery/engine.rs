//! The delivery engine, which all attempts of a relay share. Its methods are in `engine/`:
//!
//! ```text
//!  lease      renews the lease, and reports the result
//!  attempt    provider ─▶ turns ─▶ entries (resolve, decide on TLS) ─▶ source address ─▶ content
//!  hops       for each host that `progress` names: turns, waits ─▶ opening ─▶ transaction
//! ```
mod acceptance;
mod attempt;
mod counts;
mod entries;
mod hops;
mod lease;
mod opening;
pub(super) mod progress;
mod provider;
mod turns;
mod waits;

#[cfg(test)]
pub(super) use turns::first_hop_limits;

use super::{
    DeliveryMetrics, DeliveryOptions,
    limits::{slots::SlotTable, warm_up::WarmUps},
    prepare::signing::Signing,
    report::route_log::{Opening, RouteLog},
    send::{
        connect::Connector,
        connection::Connection,
        dead_hosts::DeadHosts,
        login::RefusedLogins,
        oauth::{AccessTokens, RefreshTokens},
        pool::Pool,
    },
};
use crate::{
    accept::Acceptor,
    letters::{certified::Certifier, pickup::Pickups},
    protection::Protector,
    queue::{
        lease::{ControlPlane, Envelope},
        signing::SigningQueue,
    },
    reports::Sessions,
    resolve::Resolver,
    tls::TlsConnector,
};
use sealane_config::relay::STALL_THRESHOLD;
use sealane_policy::{Destination, PolicySnapshot};
use sealane_wire::v1;
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::{Notify, Semaphore, watch},
    time::Instant,
};
use tokio_util::sync::CancellationToken;

/// The number of connections that may be opening concurrently, per configured credit.
const OPENING_PER_CREDIT: usize = 4;

/// The services that delivery shares with the rest of a relay node.
#[derive(Debug)]
pub(crate) struct Services {
    pub(crate) policy: watch::Receiver<Option<Arc<PolicySnapshot>>>,
    /// Finds the next hops of a destination.
    pub(crate) resolver: Arc<Resolver>,
    pub(crate) tls: TlsConnector,
    pub(crate) refresh_tokens: RefreshTokens,
    /// The queue in which newly accepted mail is signed with DKIM.
    pub(crate) signing_queue: Arc<SigningQueue>,
    /// Signs, encrypts and decrypts content for domains.
    pub(crate) protector: Arc<Protector>,
    /// Has the directories, and the hooks and rules that judge the content that is decrypted here.
    pub(crate) acceptor: Arc<Acceptor>,
    /// Withholds certified mail until its recipient has accepted it.
    pub(crate) certifier: Arc<Certifier>,
    /// Keeps mail for pick-up if it cannot be encrypted.
    pub(crate) pickups: Arc<Pickups>,
    /// The counters of TLS sessions, for TLS reports (RFC 8460).
    pub(crate) sessions: Sessions,
    pub(crate) metrics: DeliveryMetrics,
}

/// The delivery engine, which all attempts of a relay node share.
#[derive(Debug)]
pub struct DeliveryEngine<C> {
    pub(crate) control: C,
    pub(crate) policy: watch::Receiver<Option<Arc<PolicySnapshot>>>,
    pub(crate) resolver: Arc<Resolver>,
    pub(crate) connector: Connector,
    pub(crate) options: DeliveryOptions,
    pub(crate) metrics: DeliveryMetrics,
    pub(crate) pool: Arc<Pool>,
    pub(crate) slots: SlotTable,
    /// Permits for concurrent transactions over all destinations. They bound how many messages are
    /// sent twice if this relay dies. A slow transaction releases its permit, so that stalling
    /// servers do not block other mail.
    pub(crate) running: Semaphore,
    /// Permits for connections that are being opened. They are separate from `running`, so that
    /// unresponsive hosts do not block mail to others.
    pub(crate) opening: Semaphore,
    /// The time after which a connection that is still opening releases its permit and is reported
    /// as stalled.
    pub(crate) slow_opening: Duration,
    /// The shortened timeout from dialling until a connection is ready for MAIL. It applies while
    /// there are other hosts to try.
    pub(crate) failover_timeout: Duration,
    pub(crate) dead_hosts: DeadHosts,
    pub(crate) logins: RefusedLogins,
    pub(crate) route_log: RouteLog,
    /// Notified when an operator asks for a retry.
    retried: Notify,
    pub(crate) tokens: AccessTokens,
    pub(crate) warm_ups: WarmUps,
    pub(crate) signing: Signing,
    pub(crate) signing_queue: Arc<SigningQueue>,
    pub(crate) protector: Arc<Protector>,
    pub(crate) acceptor: Arc<Acceptor>,
    pub(crate) certifier: Arc<Certifier>,
    pub(crate) pickups: Arc<Pickups>,
    pub(crate) sessions: Sessions,
    /// Cancelled at shutdown, after which no new attempt starts.
    pub(crate) stopping: CancellationToken,
}

/// The reason why an attempt ended without outcomes.
pub(crate) enum Ended {
    /// The lease expired before the content was sent, so there is nothing to report.
    LeaseLost,
    /// Nothing was tried, because the relay is stopping or no connection slot or memory became
    /// available.
    NotStarted,
    /// The message must be sent from a source address that only another relay has.
    Elsewhere(v1::SpentAddress),
    /// The domain is hosted by this provider, or by none if the name is empty, and the control plane
    /// assumes otherwise.
    OtherProvider(String),
}

impl<C: ControlPlane> DeliveryEngine<C> {
    /// Creates the delivery engine. `hostname` is our name in EHLO.
    pub(crate) fn new(hostname: String, options: DeliveryOptions, control: C, services: Services) -> Self {
        let Services { resolver, tls, metrics, .. } = services;
        let tokens = AccessTokens::new(tls.roots().clone(), services.refresh_tokens);
        let connector = Connector::new(hostname, tls, resolver.guard(), options.clone());
        let pool = Arc::new(Pool::new(options.idle.0));
        let slots = SlotTable::new(metrics.clone());
        let running = Semaphore::new(options.credits() as usize);
        let opening = Semaphore::new(options.credits() as usize * OPENING_PER_CREDIT);
        let stopping = CancellationToken::new();
        // This exceeds the connect timeout, so that an unreachable host fails outright and is not
        // retried as merely slow.
        let failover_timeout = options.connect_timeout.0 + STALL_THRESHOLD;
        Self {
            control,
            policy: services.policy,
            resolver,
            connector,
            options,
            metrics,
            pool,
            slots,
            running,
            opening,
            slow_opening: STALL_THRESHOLD,
            failover_timeout,
            dead_hosts: DeadHosts::default(),
            logins: RefusedLogins::default(),
            route_log: RouteLog::default(),
            retried: Notify::new(),
            tokens,
            warm_ups: WarmUps::default(),
            signing: Signing::default(),
            signing_queue: services.signing_queue,
            protector: services.protector,
            acceptor: services.acceptor,
            certifier: services.certifier,
            pickups: services.pickups,
            sessions: services.sessions,
            stopping,
        }
    }

    /// Removes the pooled connections that are retired, have been idle too long, or exceed our
    /// connection quota. The caller closes them with [`Self::close`].
    pub(crate) fn idle_over(&self) -> Vec<Connection> {
        self.pool.over(&self.slots)
    }

    /// Removes and returns all pooled connections.
    pub(crate) fn idle_all(&self) -> Vec<Connection> {
        self.pool.drain()
    }

    /// Closes a connection with QUIT.
    pub(crate) async fn close(&self, connection: Connection) {
        connection.quit(&self.options).await;
    }

    /// Lets the next attempts try the hosts that did not respond, and the logins that were refused.
    /// Attempts that are still waiting for such a host dial it again.
    pub(crate) fn forget_failures(&self) {
        self.dead_hosts.clear(Instant::now());
        self.logins.end_backoff();
        self.retried.notify_waiters();
    }

    /// Begins the shutdown: from now on, leases that are still waiting to start are returned to the
    /// control plane.
    pub fn stop(&self) {
        self.stopping.cancel();
    }

    /// Notes for the route watch how an attempt at the entry at `position` of a route has begun.
    fn note_opening(&self, envelope: &Envelope, destination: &Destination, position: usize, opening: Opening<'_>) {
        let policy = self.policy.borrow().clone();
        if let Some((policy, entry)) = policy.zip(destination.entries().nth(position)) {
            self.route_log.note(&policy, envelope, entry, opening);
        }
    }

    /// The policy in force. Waits for the first one.
    pub(super) async fn current_policy(&self) -> Result<Arc<PolicySnapshot>, Ended> {
        let mut policies = self.policy.clone();
        let policy = tokio::select! {
            biased;
            () = self.stopping.cancelled() => return Err(Ended::NotStarted),
            first = policies.wait_for(Option::is_some) => first.ok().and_then(|p| p.clone()),
        };
        policy.ok_or(Ended::NotStarted)
    }
}
