//! One attempt from lease to report: its turn → resolve → decide → place → connect → converse →
//! report.
mod acceptance;
mod counts;
mod form;
mod opening;
mod progress;
mod waits;

use super::{
    ControlPlane, DeliveryMetrics, DeliveryOptions, Lease, LeaseClock, Renewal, Report, account,
    connect::{Connector, Requirement, Requirements},
    connection::Connection,
    converse::{Broken, Content, Ending, needs},
    dead_hosts::DeadHosts,
    ledger::Ledger,
    login::{self, RefusedLogins},
    metrics::OutcomeKind,
    options::STALLED,
    places::Places,
    pool::{Pool, PoolKey},
    remade,
    report::{HopFailure, RecipientOutcome},
    signing::Signing,
    warm_up::WarmUps,
    wishes,
};
use crate::{
    certified::Certifier,
    protection::Protector,
    resolve::{Hop, HopSource, ResolveError, Resolved, Resolver, StaticRoute, sts::Mode},
    tls::TlsConnector,
    tls_reports::Sessions,
};
use form::Form;
use progress::Progress;
use sealane_policy::{Destination, PolicySnapshot};
use sealane_runtime::{
    panics::{Scope, contain},
    telemetry,
};
use sealane_shares::Kind;
use sealane_tls_policy::DecidedBy;
use sealane_types::sanitize;
use sealane_wire::v1;
use std::{pin::pin, sync::Arc, time::Duration};
use tokio::{
    sync::{Semaphore, watch},
    time::{Instant, timeout_at},
};
use tokio_util::sync::CancellationToken;
use tracing::{Instrument, Span, field::display};
use waits::{At, beside, patience};

/// Connections that may be on their way at once, for each message that may be.
const OPENING: usize = 4;
/// Hops and transactions of one attempt: a host that takes one recipient at a time gets no thousand
/// copies at once.
const STEPS: usize = 100;
/// Octets of the reason why a look-up failed.
const DNS_REASON: usize = 200;

/// Carries messages to other servers. Shared by all attempts of a relay node.
#[derive(Debug)]
pub struct Courier<C> {
    pub(crate) control: C,
    pub(crate) policy: watch::Receiver<Option<Arc<PolicySnapshot>>>,
    pub(crate) resolver: Arc<Resolver>,
    pub(crate) connector: Connector,
    pub(crate) options: DeliveryOptions,
    pub(crate) metrics: DeliveryMetrics,
    pub(crate) pool: Arc<Pool>,
    pub(crate) places: Places,
    /// Messages on their way at once, over all destinations: what is sent again if this relay dies.
    /// Slow ones are not counted: peers that stall keep no message from others.
    pub(crate) running: Semaphore,
    /// The same for new connections: hosts that do not answer keep no message from those that do.
    pub(crate) opening: Semaphore,
    /// A new connection that takes longer is slow.
    pub(crate) slow_opening: Duration,
    /// From the dial until it may carry mail a new connection has this time, while another host may
    /// do better.
    pub(crate) hurry: Duration,
    pub(crate) dead_hosts: DeadHosts,
    pub(crate) logins: RefusedLogins,
    pub(crate) warm_ups: WarmUps,
    pub(crate) signing: Signing,
    pub(crate) protector: Arc<Protector>,
    /// For TLS reports.
    pub(crate) sessions: Sessions,
    /// Keeps certified mail back until it is accepted.
    pub(crate) certified: Option<Arc<Certifier>>,
    /// Nothing new is started any more.
    pub(crate) stopping: CancellationToken,
}

/// An attempt without outcomes.
pub(super) enum Ended {
    /// The lease ended before the content was sent: nothing happened that could be reported.
    LeaseLost,
    /// The relay stops, or there is no place or memory for it, and nothing was done yet.
    NotStarted,
    /// It has to come from an address that another relay has.
    Elsewhere(v1::SpentAddress),
}

impl<C: ControlPlane> Courier<C> {
    /// `hostname` is our name in EHLO.
    pub fn new(
        hostname: String,
        control: C,
        policy: watch::Receiver<Option<Arc<PolicySnapshot>>>,
        resolver: Arc<Resolver>,
        tls: TlsConnector,
        options: DeliveryOptions,
        metrics: DeliveryMetrics,
    ) -> Self {
        let protector = Protector::alone(&hostname);
        let connector = Connector::new(hostname, tls, resolver.guard(), options.clone());
        let pool = Arc::new(Pool::new(options.idle.0));
        let places = Places::new(metrics.clone());
        let running = Semaphore::new(options.credits() as usize);
        let opening = Semaphore::new(options.credits() as usize * OPENING);
        let stopping = CancellationToken::new();
        // A dead host had its time to connect by then, and nobody comes back to it.
        let hurry = options.connect_timeout.0 + STALLED;
        Self {
            control,
            policy,
            resolver,
            connector,
            options,
            metrics,
            pool,
            places,
            running,
            opening,
            slow_opening: STALLED,
            hurry,
            dead_hosts: DeadHosts::default(),
            logins: RefusedLogins::default(),
            warm_ups: WarmUps::default(),
            signing: Signing::default(),
            protector: Arc::new(protector),
            sessions: Sessions::default(),
            certified: None,
            stopping,
        }
    }

    /// Connections that are done with, whose time is over or whose place is gone; say
    /// [`Self::farewell`] to them.
    pub(crate) fn idle_over(&self) -> Vec<Connection> {
        self.pool.over(&self.places)
    }

    /// All idle connections.
    pub(crate) fn idle_all(&self) -> Vec<Connection> {
        self.pool.drain()
    }

    /// QUIT.
    pub(crate) async fn farewell(&self, connection: Connection) {
        connection.quit(&self.options).await;
    }

    /// From now on leases that wait for their turn are given back.
    pub fn stop(&self) {
        self.stopping.cancel();
    }

    /// Works on a lease until every recipient is reported, or the lease is lost. The lease is
    /// renewed every third of its length meanwhile. After a panic, the recipients that were not
    /// delivered are deferred.
    ///
    /// # Cancel safety
    /// The connection is dropped without the final dot, or the outcome of the final dot is lost:
    /// then the lease runs out and the message may be sent twice.
    pub async fn deliver(&self, lease: Lease, clock: LeaseClock) {
        self.metrics.attempt();
        let span = account::span(&lease);
        telemetry::set_parent(&span, &lease.trace);
        let ledger = Ledger::default();
        let work = pin!(async {
            let mut renewals = pin!(self.keep(&lease, &clock));
            let outcomes = tokio::select! {
                outcomes = self.attempt_with_acceptance(&lease, &clock, &ledger) => outcomes,
                ended = &mut renewals => Err(ended),
            };
            match outcomes {
                Ok((recipients, None)) => self.tell(&lease, recipients, &ledger).await,
                Ok((recipients, Some(acceptance))) => {
                    let held = (&lease, &clock, &ledger);
                    Box::pin(self.accept_and_tell(held, renewals, recipients, &acceptance)).await;
                }
                Err(Ended::NotStarted) => {
                    Span::current().record("outcome", "given back");
                    self.metrics.gave_back();
                    self.control.give_back(lease.key, None).await;
                }
                Err(Ended::Elsewhere(spent)) => {
                    Span::current().record("outcome", "given back: its address warms up");
                    self.metrics.gave_back();
                    self.control.give_back(lease.key, Some(spent)).await;
                }
                Err(Ended::LeaseLost) => {
                    self.metrics.lease_lost();
                    Span::current().record("outcome", "lease lost");
                    tracing::warn!(message_id = %lease.key.id, epoch = lease.key.epoch, "lease lost, attempt ends before the content was sent");
                    // What expired meanwhile is not renewed, but still counts as ours: its sender
                    // is not to wait for the lease's end. Where it is another's by now, this epoch
                    // is refused.
                    self.control.give_back(lease.key, None).await;
                }
            }
        });
        async {
            if contain(Scope::Delivery, work).await.is_err() {
                // If this panics too, the lease runs out.
                let reporting = Box::pin(self.report_panic(&lease, &ledger));
                let _ = contain(Scope::Delivery, reporting).await;
            }
        }
        .instrument(span)
        .await;
    }

    /// Reports the recipients that an attempt left open when it panicked.
    async fn report_panic(&self, lease: &Lease, ledger: &Ledger) {
        let (key, recipients) = (lease.key, ledger.outcomes_after_panic(lease));
        if !recipients.is_empty() {
            account::settle(lease, &recipients, &self.metrics);
            self.control.report(Report { key, recipients }).await;
        }
    }

    /// Counts and reports outcomes.
    async fn tell(&self, lease: &Lease, recipients: Vec<RecipientOutcome>, ledger: &Ledger) {
        let report = self.account(lease, recipients);
        ledger.note_reported(&report.recipients);
        self.control.report(report).await;
    }

    /// Counts and logs outcomes, and returns their report.
    fn account(&self, lease: &Lease, mut recipients: Vec<RecipientOutcome>) -> Report {
        if let Some(policy) = &*self.policy.borrow() {
            login::explain(&mut recipients, policy, lease.destination.as_str());
        }
        remade::note(lease, &mut recipients);
        account::settle(lease, &recipients, &self.metrics);
        let key = lease.key;
        Report { key, recipients }
    }

    /// Renews the lease for ever, or until it is lost before the final dot.
    async fn keep(&self, lease: &Lease, clock: &LeaseClock) -> Ended {
        let pause = lease.length / 3;
        loop {
            tokio::time::sleep(pause).await;
            let asked = Instant::now();
            match tokio::time::timeout(pause, self.control.renew(lease.key)).await {
                Ok(Renewal::Renewed(length)) => clock.renewed(asked, length),
                Ok(Renewal::Lost) => {
                    if clock.lost() {
                        return Ended::LeaseLost;
                    }
                    std::future::pending::<()>().await;
                }
                Ok(Renewal::Unknown) | Err(_) => {}
            }
        }
    }

    /// The policy in force. Waits for the first one.
    async fn current_policy(&self) -> Result<Arc<PolicySnapshot>, Ended> {
        let mut policies = self.policy.clone();
        let policy = tokio::select! {
            biased;
            () = self.stopping.cancelled() => return Err(Ended::NotStarted),
            first = policies.wait_for(Option::is_some) => first.ok().and_then(|p| p.clone()),
        };
        policy.ok_or(Ended::NotStarted)
    }

    pub(super) async fn attempt(
        &self,
        lease: &Lease,
        clock: &LeaseClock,
        ledger: &Ledger,
    ) -> Result<Vec<RecipientOutcome>, Ended> {
        let policy = self.current_policy().await?;
        let mut part = None;
        if let Some(certifier) = self.certified.as_ref().filter(|_| lease.is_certified()) {
            let sorted = Box::pin(certifier.before(&self.control, lease, &policy)).await;
            if sorted.goes.is_empty() {
                return Ok(sorted.settled);
            }
            if !sorted.settled.is_empty() {
                self.tell(lease, sorted.settled, ledger).await;
            }
            part = Some(Lease {
                recipients: sorted.goes,
                ..lease.clone()
            });
        }
        let lease = part.as_ref().unwrap_or(lease);
        let destination = policy.destination(lease.destination.as_str());
        let until = Instant::now() + patience(lease);
        let turn = self.turn(lease, &destination);
        let turn = tokio::select! {
            biased;
            () = self.stopping.cancelled() => return Err(Ended::NotStarted),
            turn = timeout_at(until, turn) => turn.map_err(|_| Ended::NotStarted)?,
        };
        let resolving = Instant::now();
        let mut resolved = match self.resolve(lease, &destination).await {
            Ok(resolved) => resolved,
            Err(error) => return Ok(resolve_failure(&error).for_all(lease)),
        };
        let egress = self.egress(lease, &policy).await;
        let egress = egress.map_err(Ended::Elsewhere)?;
        for hop in &mut resolved.hops {
            hop.egress.clone_from(&egress);
        }
        // A name that only DNS gave proves nothing about the destination.
        let name = match resolved.hops.first() {
            Some(hop) if hop.source != HopSource::Exchange => hop.host.as_str(),
            _ => lease.destination.as_str(),
        };
        let requirements = Requirements::new(&destination.tls, lease, &resolved, name);
        let requirements = match requirements {
            Ok(requirements) => requirements,
            Err(failure) => return Ok(failure.for_all(lease)),
        };
        let mut at = At {
            turn: &turn,
            ledger,
            destination: &destination,
            // Slow name servers take nothing of it.
            until: until + resolving.elapsed(),
            hurry: false,
            mailboxes: policy.serves(&lease.destination),
            requirements,
        };
        let making = Instant::now();
        let made = match Box::pin(self.remade(lease, clock, &policy)).await {
            Ok(made) => made,
            Err(Ending::Refused(failure)) => return Ok(failure.for_all(lease)),
            Err(Ending::LeaseOver) => return Err(Ended::LeaseLost),
            Err(_) => return Err(Ended::NotStarted),
        };
        at.until += making.elapsed();
        let lease = made.as_ref().unwrap_or(lease);
        let mut outcomes = self.carry(lease, clock, at, resolved).await?;
        remade::note(lease, &mut outcomes);
        Ok(outcomes)
    }

    /// From host to host, until every recipient has its outcome. Hosts with an idle connection come
    /// first: one that does not answer costs its time only where a new connection is needed.
    async fn carry(
        &self,
        lease: &Lease,
        clock: &LeaseClock,
        mut at: At<'_>,
        resolved: Resolved,
    ) -> Result<Vec<RecipientOutcome>, Ended> {
        self.count_unused(lease, &at, &resolved);
        let unknown = resolved.unknown.as_ref().map(resolve_failure);
        let hidden = resolved.hidden.as_ref().map(resolve_failure);
        let enforced = resolved.sts.is_some_and(|sts| sts.mode == Mode::Enforce);
        let refused = resolved.hops.iter();
        let refused = refused.filter_map(|h| Some((h.clone(), at.requirements.refusal(h)?)));
        let refused: Vec<_> = refused.collect();
        // A host of which nothing is known yet may do better than these.
        let other = unknown.clone().or_else(|| hidden.clone());
        let mut progress = Progress::new(lease, resolved.hops, unknown, hidden);
        let mut doubted = enforced && !refused.is_empty();
        for (hop, failure) in refused {
            let failure = match &other {
                Some(other) if failure.kind == OutcomeKind::Failed => other.clone(),
                _ => failure,
            };
            progress.failed(&hop, failure);
        }
        let mut pooled = true;
        let mut form = Form::new(lease);
        for step in 0..STEPS {
            if let Err(ending) = self.settle(&mut form, &mut progress, clock).await {
                return match ending {
                    Ending::Refused(failure) => Ok(failure.for_all(progress.lease())),
                    Ending::LeaseOver => progress.said().ok_or(Ended::LeaseLost),
                    // Nothing was sent that could be lost.
                    Ending::NoMemory | Ending::Sent | Ending::Lost(_) => {
                        progress.end().ok_or(Ended::NotStarted)
                    }
                };
            }
            if step > 0 || form.was_read() {
                // What a dead host or a look at the content took of it the next host does not lack.
                at.until = Instant::now() + patience(lease);
            }
            progress.wait_for_the_late();
            at.hurry = progress.in_hurry();
            if !progress.hops().is_empty() && !clock.holds(self.options.lease_margin.0) {
                return progress.said().ok_or(Ended::LeaseLost);
            }
            let warm = if pooled { progress.hops() } else { &[] };
            let key = |hop: &Hop| Some(pool_key(hop, at.requirements.of(hop)?));
            let idle = self.pool.take_any(warm, key, at.turn.destination());
            let (n, idle) = idle.unzip();
            let Some(hop) = progress.hops().get(n.unwrap_or(0)).cloned() else {
                break;
            };
            let Some(requirement) = at.requirements.of(&hop) else {
                break;
            };
            let row = requirement.decision.decided_by();
            Span::current().record("decision", display(row));
            let mut ended = self
                .hop(progress.lease(), clock, &at, &hop, idle, &form)
                .await;
            note_row(&mut ended, row);
            doubted |= enforced && matches!(&ended, Err(HopEnd::Next(f)) if f.tls_caused);
            // Where an idle connection was dead, others may be as well.
            pooled = !matches!(ended, Err(HopEnd::Stale));
            let mut settled = Vec::new();
            match ended {
                Ok(said) => settled = progress.heard(&hop, said),
                Err(HopEnd::HungUp(said)) => settled = progress.hung_up(&hop, said),
                Err(HopEnd::Stale) => {}
                Err(HopEnd::Next(failure)) => progress.failed(&hop, failure),
                Err(HopEnd::Late(failure)) => progress.was_late(&hop, failure),
                Err(HopEnd::SevenBit(failure)) => progress.seven_bit(&hop, failure),
                Err(HopEnd::Own(failure)) => progress.looped(&hop, failure),
                Err(HopEnd::Final(failure)) => return Ok(failure.for_all(progress.lease())),
                // What another host said is worth a report.
                Err(HopEnd::Lost) => return progress.said().ok_or(Ended::LeaseLost),
                Err(HopEnd::NoPlace) => return progress.end().ok_or(Ended::NotStarted),
            }
            if !settled.is_empty() {
                self.tell(lease, settled, at.ledger).await;
            }
        }
        if doubted {
            self.resolver.doubt(&lease.destination).await;
        }
        let nobody = || HopFailure::own((4, 4, 1), "no host to connect to").for_all(lease);
        Ok(progress.end().unwrap_or_else(nobody))
    }

    async fn resolve(
        &self,
        lease: &Lease,
        destination: &Destination,
    ) -> Result<Resolved, ResolveError> {
        let route = destination.route.as_ref().map(|r| StaticRoute {
            host: r.host.clone(),
            port: u16::try_from(r.port).unwrap_or(0),
            implicit_tls: r.implicit_tls,
            smtps_relay: r.smtps_relay,
            login: r.login.as_ref().map(login::of_route),
        });
        // Boxed: an attempt does not carry the state of its look-ups.
        let found = Box::pin(self.resolver.resolve(&lease.destination, route.as_ref())).await;
        if route.is_none() {
            self.count_look_up(lease, &found);
        }
        found
    }

    /// After a message: for the next one, if there may be one and its place still is ours.
    fn keep_or_retire(&self, at: &At<'_>, key: PoolKey, connection: Connection) {
        let limit = at.destination.limits.messages_per_connection;
        let more = connection.reusable() && connection.transactions() < limit;
        if more && !self.places.exceeds(at.turn.destination()) {
            self.pool.put(key, connection);
        } else {
            self.pool.retire(connection);
        }
    }

    /// Connects unless there is an idle connection, and converses.
    async fn hop(
        &self,
        lease: &Lease,
        clock: &LeaseClock,
        at: &At<'_>,
        hop: &Hop,
        idle: Option<Connection>,
        form: &Form,
    ) -> Result<Vec<RecipientOutcome>, HopEnd> {
        let Some(requirement) = at.requirements.of(hop) else {
            let failure = HopFailure::own((4, 4, 1), "the host is not known any more");
            return Err(HopEnd::Next(failure));
        };
        let key = pool_key(hop, requirement);
        let reused = idle.is_some();
        if !reused && let Some(end) = self.reason_to_skip(at, hop) {
            return Err(end);
        }
        let mut connection = match idle {
            Some(connection) => self.reuse(at, connection, &key).await?,
            None => self
                .open(lease, at, hop, requirement)
                .await
                .inspect(|_| self.count(lease, hop, &requirement.reported, None))
                .inspect_err(|end| match end {
                    HopEnd::Next(failure) if failure.tls_caused => {
                        self.count(lease, hop, &requirement.reported, Some(failure));
                    }
                    _ => {}
                })?,
        };
        let fields = wishes::fields(lease, form.signatures(), connection.capabilities());
        let content = Content {
            control: &self.control,
            clock,
            options: &self.options,
            plan: form.plan(),
            trace: form.trace(),
            fields: &fields,
            mailboxes: at.mailboxes,
        };
        if let Some(obstacle) = obstacle(lease, &content, &connection) {
            self.keep_or_retire(at, key, connection);
            return Err(obstacle);
        }
        let Some(running) = self.run(at, Kind::Message).await else {
            self.keep_or_retire(at, key, connection);
            return Err(HopEnd::NoPlace);
        };
        account::record_session(connection.remote(), connection.tls());
        let ended = {
            let work = pin!(connection.transact(lease, content, reused));
            beside(running, self.options.slow_message(), work).await
        };
        match ended {
            Ok(outcomes) => {
                at.ledger.note_delivered(&outcomes);
                self.keep_or_retire(at, key, connection);
                if let Some(cause) = form.unsigned() {
                    account::unsigned(lease, cause, &outcomes, &self.metrics);
                }
                Ok(outcomes)
            }
            Err(Broken::Stale) => Err(HopEnd::Stale),
            Err(Broken::BeforeContent(failure)) => Err(HopEnd::Next(failure)),
            Err(Broken::HungUp(said)) => Err(HopEnd::HungUp(said)),
            Err(Broken::Settled(failure)) => Err(HopEnd::Final(failure)),
            Err(Broken::NoMemory) => Err(HopEnd::NoPlace),
            Err(Broken::LeaseOver) => Err(HopEnd::Lost),
        }
    }
}

/// How a hop ended without outcomes per recipient.
enum HopEnd {
    /// Another address may do better.
    Next(HopFailure),
    /// Another address may do better; if none does, this one may with more time.
    Late(HopFailure),
    /// The same address may do better: these outcomes came before it hung up.
    HungUp(Vec<RecipientOutcome>),
    /// It takes 7 bits only, and the content has more.
    SevenBit(HopFailure),
    /// The idle connection was dead.
    Stale,
    /// It is this relay.
    Own(HopFailure),
    /// It holds for the destination as a whole.
    Final(HopFailure),
    /// The lease ended.
    Lost,
    /// There was no place for a connection in time, or no memory for the content.
    NoPlace,
}

/// Why this host cannot have the message as it is; another one may. A host is not asked for what it
/// does not offer.
fn obstacle<C>(lease: &Lease, content: &Content<'_, C>, connection: &Connection) -> Option<HopEnd> {
    let why = needs(lease, content).obstacle(connection.capabilities())?;
    let status = why.reply.enhanced.map(|e| (e.0, e.1, e.2))?;
    let failure = HopFailure::own(status, why.reply.text);
    let failure = failure.at(connection.remote()).within(connection.tls());
    match status {
        // Content can be written in 7 bits.
        (5, 6, 3) if !lease.smtputf8 => Some(HopEnd::SevenBit(failure)),
        // The limit of one host is that of the destination: the session says so.
        (5, 3, 4) => None,
        (5, 7, 30) => Some(HopEnd::Next(failure.tls_caused())),
        // Nobody goes from host to host to find one that is in time (RFC 2852 section 7).
        (5, 4, 7) => Some(HopEnd::Final(failure)),
        _ => Some(HopEnd::Next(failure)),
    }
}

fn pool_key(hop: &Hop, requirement: &Requirement) -> PoolKey {
    PoolKey {
        hop: hop.clone(),
        requirement: requirement.key,
    }
}

/// The row of the TLS decision goes with everything that will be reported of a hop.
fn note_row(ended: &mut Result<Vec<RecipientOutcome>, HopEnd>, row: DecidedBy) {
    match ended {
        Ok(said) | Err(HopEnd::HungUp(said)) => {
            said.iter_mut().for_each(|o| o.tls_row = Some(row));
        }
        Err(
            HopEnd::Next(failure)
            | HopEnd::Late(failure)
            | HopEnd::SevenBit(failure)
            | HopEnd::Own(failure)
            | HopEnd::Final(failure),
        ) => failure.tls_row = Some(row),
        Err(HopEnd::Stale | HopEnd::Lost | HopEnd::NoPlace) => {}
    }
}

fn resolve_failure(error: &ResolveError) -> HopFailure {
    let text = sanitize(error.to_string().as_bytes(), DNS_REASON);
    let failure = HopFailure::own(error.status(), text);
    match error.row() {
        Some(row) => failure.by_row(row.into()),
        None => failure,
    }
}
