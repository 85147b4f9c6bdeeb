//! One delivery attempt, from lease to delivery result: wait for a turn → resolve → decide on TLS →
//! take a connection slot → connect → converse → report. A domain that may have a provider is
//! resolved first, because its hosts decide where it waits. The turn at a host that a route limits
//! comes last, just before the connection slot.
mod acceptance;
mod counts;
mod entries;
mod opening;
pub(super) mod progress;
mod provider;
mod turns;
mod waits;

use super::{
    DeliveryMetrics, DeliveryOptions,
    limits::{slots::SlotTable, warm_up::WarmUps},
    plan::{flow, pickup},
    prepare::{
        Prepared,
        form::Form,
        rewrite,
        signing::{Signing, may_be_signed},
    },
    report::{account, ledger::Ledger},
    send::{
        connect::{Connector, Requirement, Requirements},
        connection::Connection,
        converse::{Broken, Content, Ending, needs},
        dead_hosts::DeadHosts,
        extensions,
        login::{self, RefusedLogins},
        oauth::AccessTokens,
        pool::{Pool, PoolKey},
    },
};
use crate::{
    accept::Acceptor,
    letters::{
        certified::Certifier,
        pickup::{Pickups, hide_links},
    },
    protection::Protector,
    queue::{
        lease::{
            ControlPlane, DeliveryResult, HopFailure, Lease, LeaseClock, RecipientOutcome, Renewal,
        },
        signing::SigningQueue,
    },
    resolve::{Hop, ResolveError, Resolver},
    tls::TlsConnector,
    tls_reports::Sessions,
};
use entries::{ResolvedEntry, StsState};
use progress::Progress;
use sealane_config::relay::STALL_THRESHOLD;
use sealane_policy::PolicySnapshot;
use sealane_quota::TokenKind;
use sealane_runtime::{
    panics::{Scope, contain},
    telemetry,
};
use sealane_tls_policy::DecidedBy;
use sealane_types::sanitize;
use sealane_wire::v1;
use std::{pin::pin, sync::Arc, time::Duration};
use tokio::{
    sync::{Notify, Semaphore, watch},
    time::Instant,
};
use tokio_util::sync::CancellationToken;
use tracing::{Instrument, Span, field::display};
use turns::Turns;
use waits::{AttemptContext, resource_timeout, run_with_permit};

/// The number of connections that may be opening concurrently, per configured credit.
const OPENING_PER_CREDIT: usize = 4;
/// The maximum number of hosts and transactions tried in one attempt. A host that accepts one
/// recipient per message thus does not get a thousand copies at once.
const MAX_STEPS: usize = 100;
/// The maximum length of the reason for a failed DNS look-up, in bytes.
const MAX_DNS_REASON_BYTES: usize = 200;

/// The services that delivery shares with the rest of a relay node.
#[derive(Debug)]
pub(crate) struct Services {
    pub(crate) policy: watch::Receiver<Option<Arc<PolicySnapshot>>>,
    /// Finds the next hops of a destination.
    pub(crate) resolver: Arc<Resolver>,
    pub(crate) tls: TlsConnector,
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
    pub(crate) fn new(
        hostname: String,
        options: DeliveryOptions,
        control: C,
        services: Services,
    ) -> Self {
        let Services {
            resolver,
            tls,
            metrics,
            ..
        } = services;
        let tokens = AccessTokens::new(tls.roots().clone());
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

    /// Works on a lease until every recipient is reported, or the lease is lost. The lease is
    /// renewed every third of its length meanwhile. After a panic, the recipients that were not
    /// delivered are deferred.
    ///
    /// # Cancel safety
    /// Cancelling drops the connection. If the final dot had been sent, its outcome is lost: the
    /// lease expires, and the message may be delivered twice.
    pub async fn deliver(&self, lease: Lease, clock: LeaseClock) {
        self.metrics.attempt();
        let span = account::span(&lease);
        telemetry::set_parent(&span, &lease.trace);
        let ledger = Ledger::default();
        let work = pin!(async {
            let mut renewals = pin!(self.renew_lease(&lease, &clock));
            let outcomes = tokio::select! {
                outcomes = self.attempt_in_parts(&lease, &clock, &ledger) => outcomes,
                ended = &mut renewals => Err(ended),
            };
            match outcomes {
                Ok((recipients, None)) => self.report_outcomes(&lease, recipients, &ledger).await,
                Ok((recipients, Some(acceptance))) => {
                    let accepting = self.accept_and_report(
                        &lease,
                        &clock,
                        &ledger,
                        renewals,
                        recipients,
                        &acceptance,
                    );
                    Box::pin(accepting).await;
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
                Err(Ended::OtherProvider(provider)) => {
                    Span::current().record("outcome", "given back: it has another provider");
                    self.control.correct_provider(lease.key, provider);
                }
                Err(Ended::LeaseLost) => {
                    self.metrics.lease_lost();
                    Span::current().record("outcome", "lease lost");
                    tracing::warn!(message_id = %lease.key.id, epoch = lease.key.epoch, "lease lost, attempt ends before the content was sent");
                    // A lease that has expired can no longer be renewed, but may still be recorded
                    // as ours. Return it, so that the message is retried promptly. If another relay
                    // holds it by now, our old epoch is rejected.
                    self.control.give_back(lease.key, None).await;
                }
            }
        });
        async {
            if contain(Scope::Delivery, work).await.is_err() {
                // If reporting panics too, the lease simply expires.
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
            self.control
                .report(DeliveryResult { key, recipients })
                .await;
        }
    }

    /// Counts and logs outcomes, if there are any, and reports them to the control plane.
    pub(super) async fn report_outcomes(
        &self,
        lease: &Lease,
        mut recipients: Vec<RecipientOutcome>,
        ledger: &Ledger,
    ) {
        if recipients.is_empty() {
            return;
        }
        if lease.certified == v1::CertifiedMail::Request {
            let policy = self.policy.borrow().clone();
            if let Some(policy) = policy {
                Box::pin(
                    self.certifier
                        .keep_undelivered(lease, &mut recipients, &policy),
                )
                .await;
            }
        }
        let report = self.account(lease, recipients);
        ledger.note_reported(&report.recipients);
        self.control.report(report).await;
    }

    /// Counts and logs outcomes, and returns them as a delivery result.
    fn account(&self, lease: &Lease, mut recipients: Vec<RecipientOutcome>) -> DeliveryResult {
        if let Some(policy) = &*self.policy.borrow() {
            login::explain(&mut recipients, policy, lease);
        }
        if lease.own {
            for outcome in &mut recipients {
                outcome.reply.text = hide_links(&outcome.reply.text);
            }
        }
        rewrite::note(lease, &mut recipients);
        account::settle(lease, &recipients, &self.metrics);
        let key = lease.key;
        DeliveryResult { key, recipients }
    }

    /// Renews the lease periodically. Returns only if the lease is lost before a final dot was
    /// sent.
    async fn renew_lease(&self, lease: &Lease, clock: &LeaseClock) -> Ended {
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
    pub(super) async fn current_policy(&self) -> Result<Arc<PolicySnapshot>, Ended> {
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
        if lease.is_certified() {
            let sorted = Box::pin(self.certifier.before(&self.control, lease, &policy)).await;
            if sorted.deliverable.is_empty() {
                return Ok(sorted.settled);
            }
            self.report_outcomes(lease, sorted.settled, ledger).await;
            part = Some(lease.with_recipients(sorted.deliverable));
        }
        let lease = part.as_ref().unwrap_or(lease);
        let mut sent = None;
        if pickup::applies(lease, &policy) {
            let diverting = Box::pin(self.divert_to_pickup(lease, clock, &policy));
            let (kept, recipients) = diverting.await?;
            if recipients.is_empty() {
                return Ok(kept);
            }
            if !kept.is_empty() {
                self.report_outcomes(lease, kept, ledger).await;
                sent = Some(Box::new(lease.with_recipients(recipients)));
            }
        }
        let lease = sent.as_deref().unwrap_or(lease);
        let destination = match flow::destination(&policy, lease) {
            Ok(destination) => destination,
            Err(gone) => return Ok(HopFailure::own((4, 3, 5), gone.to_string()).for_all(lease)),
        };
        let grouping = self.group(lease, &policy, &destination).await?;
        let mut signatures = None;
        if may_be_signed(lease, &policy) {
            let signing = self
                .signing
                .sign_in_queue(&self.signing_queue, lease, &policy);
            signatures = Box::pin(signing).await;
        }
        let mut turns = Turns::new(lease, &policy, &destination, grouping.provider);
        let until = Instant::now() + resource_timeout(lease);
        if turns.counts_for_domain(0) {
            let entered = self.enter_domain(lease, &mut turns, until).await;
            entered.ok_or(Ended::NotStarted)?;
        }
        let resolving = Instant::now();
        let first = match grouping.first {
            Some(first) => first.map(|entry| *entry),
            None => self.resolve_entry(lease, &destination, 0).await,
        };
        let first = match first {
            Err(failure) if destination.fallbacks.is_empty() => return Ok(failure.for_all(lease)),
            first => first,
        };
        // A Unix socket has no source address, and does not count against a warm-up limit.
        let egress = match destination.entries().all(|entry| entry.socket().is_some()) {
            true => None,
            false => {
                let egress = self.egress(lease, &policy, &destination, grouping.provider);
                egress.await.map_err(Ended::Elsewhere)?
            }
        };
        let mut cx = AttemptContext {
            turns,
            ledger,
            destination: &destination,
            // Time spent on DNS does not count against the deadline.
            until: until + resolving.elapsed(),
            uses_failover_timeout: false,
            mailboxes: policy.serves(&lease.destination),
            sends_utf8_header: policy.sends_utf8_header(lease.destination.as_str()) == Some(true),
            requirements: Requirements::default(),
            egress,
        };
        let making = Instant::now();
        let prepared = match Box::pin(self.prepare(lease, clock, &policy)).await {
            Ok(prepared) => prepared.with_signatures(signatures),
            Err(unprepared) => return unprepared.outcomes(lease),
        };
        cx.until += making.elapsed();
        let mut outcomes = self.try_hops(&prepared, clock, cx, first).await?;
        rewrite::note(prepared.lease(), &mut outcomes);
        Ok(outcomes)
    }

    /// Tries the hosts in turn until every recipient has an outcome. Hosts with an idle connection
    /// come first, so an unresponsive host delays mail only when a new connection is needed.
    /// If the route is a list, an entry is resolved only when those before it are used up.
    async fn try_hops(
        &self,
        prepared: &Prepared<'_>,
        clock: &LeaseClock,
        mut cx: AttemptContext<'_>,
        first: Result<ResolvedEntry, Box<HopFailure>>,
    ) -> Result<Vec<RecipientOutcome>, Ended> {
        let (lease, destination) = (prepared.lease(), cx.destination);
        let mut progress = Progress::new(lease, destination.entries().count());
        let mut sts = self.begin_entry(&mut cx, &mut progress, first);
        let mut pooled = true;
        let mut form = Form::new(prepared);
        for step in 0..MAX_STEPS {
            while let Some(position) = progress.next_entry() {
                let entry = Box::pin(self.resolve_entry(lease, destination, position)).await;
                sts = sts.max(self.begin_entry(&mut cx, &mut progress, entry));
                cx.until = Instant::now() + resource_timeout(lease);
            }
            if let Err(ending) = self.settle(&mut form, &mut progress, clock).await {
                return match ending {
                    Ending::Refused(failure) => Ok(failure.for_all(progress.lease())),
                    Ending::LeaseOver => progress.outcomes().ok_or(Ended::LeaseLost),
                    // No transaction was interrupted, so report what earlier hosts said, or return
                    // the lease.
                    Ending::NoMemory | Ending::Sent | Ending::Lost(_) => {
                        progress.end().ok_or(Ended::NotStarted)
                    }
                };
            }
            if step > 0 || form.was_read() {
                // Restart the deadline, so that time spent on a dead host or on reading the content
                // does not count against the next host.
                cx.until = Instant::now() + resource_timeout(lease);
            }
            progress.retry_slow_hops();
            cx.uses_failover_timeout = progress.uses_failover_timeout();
            if !progress.hops().is_empty() && !clock.holds(self.options.lease_margin.0) {
                return progress.outcomes().ok_or(Ended::LeaseLost);
            }
            let (n, idle, refusal) = match self.admit(lease, &mut cx, progress.hops(), pooled).await
            {
                Ok(Some((n, idle))) => (n, Some(idle), None),
                Ok(None) => (0, None, None),
                Err(end) => (0, None, Some(end)),
            };
            let Some(hop) = progress.hops().get(n).cloned() else {
                break;
            };
            let row = cx.requirements.of(&hop).map(|r| r.decision.decided_by());
            Span::current().record("decision", row.map(display));
            let mut ended = match refusal {
                Some(end) => Err(*end),
                None => {
                    self.hop(progress.lease(), clock, &cx, &hop, idle, &form)
                        .await
                }
            };
            cx.turns.leave_host();
            if let Some(row) = row {
                note_row(&mut ended, row);
            }
            if matches!(&ended, Err(HopEnd::Next(f)) if f.tls_caused) {
                sts = sts.after_tls_failure(&hop);
            }
            // If one idle connection was dead, others probably are too, so open a new one next.
            pooled = !matches!(ended, Err(HopEnd::Stale));
            let mut settled = Vec::new();
            match ended {
                Ok(outcomes) => settled = progress.record_outcomes(&hop, outcomes),
                Err(HopEnd::HungUp(outcomes)) => settled = progress.hung_up(&hop, outcomes),
                Err(HopEnd::Stale) => {}
                Err(HopEnd::Next(failure)) => progress.failed(&hop, failure),
                Err(HopEnd::Late(failure)) => progress.was_late(&hop, failure),
                Err(HopEnd::SevenBit(failure)) => progress.seven_bit(&hop, failure),
                Err(HopEnd::Own(failure)) => progress.looped(&hop, failure),
                Err(HopEnd::Login(failure)) => progress.entry_failed(&hop, failure),
                Err(HopEnd::Final(failure)) => {
                    let outcomes = failure.for_all(progress.lease());
                    return Ok(progress.defer_if_login_failed(outcomes));
                }
                // Replies from earlier hosts are still worth reporting.
                Err(HopEnd::Lost) => return progress.outcomes().ok_or(Ended::LeaseLost),
                Err(HopEnd::NoSlot) => return progress.end().ok_or(Ended::NotStarted),
            }
            if !settled.is_empty() {
                self.report_outcomes(lease, settled, cx.ledger).await;
            }
        }
        if sts == StsState::Doubted {
            self.resolver.mark_policy_stale(&lease.destination).await;
        }
        let nobody = || HopFailure::own((4, 4, 1), "no host to connect to").for_all(lease);
        Ok(progress.end().unwrap_or_else(nobody))
    }

    /// Returns a connection to the pool if it may carry another message and is within our
    /// connection quota. Otherwise retires it.
    fn keep_or_retire(&self, cx: &AttemptContext<'_>, key: PoolKey, connection: Connection) {
        let limit = cx.turns.limits().messages_per_connection;
        let more = connection.reusable() && connection.transactions() < limit;
        if more && !self.slots.exceeds(cx.turns.current().destination()) {
            self.pool.put(key, connection);
        } else {
            self.pool.retire(connection);
        }
    }

    /// Runs one transaction with `hop`, on the `idle` connection or on a new one.
    async fn hop(
        &self,
        lease: &Lease,
        clock: &LeaseClock,
        cx: &AttemptContext<'_>,
        hop: &Hop,
        idle: Option<Connection>,
        form: &Form,
    ) -> Result<Vec<RecipientOutcome>, HopEnd> {
        let requirement = cx.requirements.of(hop);
        let key = pool_key(hop, requirement);
        let reused = idle.is_some();
        if !reused && let Some(end) = self.reason_to_skip(cx, hop) {
            return Err(end);
        }
        let mut connection = match idle {
            Some(connection) => self.reuse(cx, connection, &key).await?,
            None => self
                .open(lease, cx, hop, requirement)
                .await
                .inspect(|connection| self.count(lease, hop, requirement, Ok(connection)))
                .inspect_err(|end| match end {
                    HopEnd::Next(failure) if failure.tls_caused => {
                        self.count(lease, hop, requirement, Err(failure));
                    }
                    _ => {}
                })?,
        };
        let offers = connection.capabilities();
        let fields = extensions::fields(lease, form.signatures(), offers);
        let content = Content {
            control: &self.control,
            clock,
            options: &self.options,
            plan: form.plan(),
            trace: form.trace(),
            fields: &fields,
            mailboxes: cx.mailboxes || hop.lmtp,
            smtputf8: extensions::needs_smtputf8(lease, offers, cx.sends_utf8_header),
        };
        if let Some(obstacle) = obstacle(lease, &content, &connection) {
            self.keep_or_retire(cx, key, connection);
            return Err(obstacle);
        }
        let Some(running) = self.run(cx, TokenKind::Message).await else {
            self.keep_or_retire(cx, key, connection);
            return Err(HopEnd::NoSlot);
        };
        account::record_session(connection.remote(), connection.tls());
        connection.note_domain(&lease.destination);
        let ended = {
            let work = pin!(connection.transact(lease, content, reused));
            run_with_permit(running, self.options.slow_message(), work).await
        };
        match ended {
            Ok(outcomes) => {
                cx.ledger.note_delivered(&outcomes);
                self.keep_or_retire(cx, key, connection);
                if let Some(cause) = form.unsigned() {
                    account::unsigned(lease, cause, &outcomes, &self.metrics);
                }
                Ok(outcomes)
            }
            Err(Broken::Stale) => Err(HopEnd::Stale),
            Err(Broken::BeforeContent(failure)) => Err(HopEnd::Next(failure)),
            Err(Broken::HungUp(results)) => Err(HopEnd::HungUp(results)),
            Err(Broken::Settled(failure)) => Err(HopEnd::Final(failure)),
            Err(Broken::NoMemory) => Err(HopEnd::NoSlot),
            Err(Broken::LeaseOver) => Err(HopEnd::Lost),
        }
    }
}

/// The result of trying a hop, if that did not end in a complete transaction.
enum HopEnd {
    /// This address failed. Try the next one.
    Next(HopFailure),
    /// This address was too slow. Try the others first, and then this one again with the full
    /// timeouts.
    Late(HopFailure),
    /// The server disconnected after these outcomes. Try the same address again for the remaining
    /// recipients.
    HungUp(Vec<RecipientOutcome>),
    /// The server accepts only 7-bit content, but the message is 8-bit or binary.
    SevenBit(HopFailure),
    /// The idle connection was dead, or a stalled one was given up for a retry. Dial again.
    Stale,
    /// The server is this cluster itself: a mail loop.
    Own(HopFailure),
    /// The login failed, as it would at the host's other addresses. Try the route's next entry.
    Login(HopFailure),
    /// The failure applies to the whole destination, so no other host is tried.
    Final(HopFailure),
    /// The lease expired or was lost.
    Lost,
    /// No connection slot, rate token or memory for the content became available in time.
    NoSlot,
}

/// Returns why this server cannot accept the message as it is, judging by its extensions, so that
/// no transaction is attempted in vain.
fn obstacle<C>(lease: &Lease, content: &Content<'_, C>, connection: &Connection) -> Option<HopEnd> {
    let why = needs(lease, content).obstacle(connection.capabilities())?;
    let status = why.reply.enhanced.map(|e| (e.0, e.1, e.2))?;
    let failure = connection.with_session(HopFailure::own(status, why.reply.text));
    match status {
        // The server lacks 8BITMIME or BINARYMIME, but the content may be convertible to 7 bits.
        (5, 6, 3) if !content.smtputf8 => Some(HopEnd::SevenBit(failure)),
        // One host's size limit counts for the whole destination, so let the session fail the
        // message.
        (5, 3, 4) => None,
        (5, 7, 30) => Some(HopEnd::Next(failure.tls_caused())),
        // Do not search other hosts for one that can meet the delivery deadline (RFC 2852 section
        // 7).
        (5, 4, 7) => Some(HopEnd::Final(failure)),
        _ => Some(HopEnd::Next(failure)),
    }
}

fn pool_key(hop: &Hop, requirement: Option<&Requirement>) -> PoolKey {
    PoolKey {
        hop: hop.clone(),
        requirement: requirement.map(|r| r.key),
    }
}

/// Records in each of a hop's outcomes, or in its failure, which row of the TLS decision table
/// applied.
fn note_row(ended: &mut Result<Vec<RecipientOutcome>, HopEnd>, row: DecidedBy) {
    match ended {
        Ok(outcomes) | Err(HopEnd::HungUp(outcomes)) => {
            outcomes.iter_mut().for_each(|o| o.tls_row = Some(row));
        }
        Err(
            HopEnd::Next(failure)
            | HopEnd::Late(failure)
            | HopEnd::SevenBit(failure)
            | HopEnd::Own(failure)
            | HopEnd::Login(failure)
            | HopEnd::Final(failure),
        ) => failure.tls_row = Some(row),
        Err(HopEnd::Stale | HopEnd::Lost | HopEnd::NoSlot) => {}
    }
}

fn resolve_failure(error: &ResolveError) -> HopFailure {
    let text = sanitize(error.to_string().as_bytes(), MAX_DNS_REASON_BYTES);
    let failure = HopFailure::own(error.status(), text);
    match error.row() {
        Some(row) => failure.by_row(row.into()),
        None => failure,
    }
}
