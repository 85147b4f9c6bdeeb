//! The hops of an attempt, tried in turn: take the turn at a host that a route limits → take a
//! connection slot → connect → converse.
use super::{
    DeliveryEngine, Ended,
    entries::{ResolvedEntry, StsState},
    progress::Progress,
    waits::{AttemptContext, run_with_permit},
};
use crate::{
    delivery::{
        prepare::{Prepared, form::Form},
        report::{account, ledger::Ledger, route_log::Opening},
        send::{
            connect::Requirement,
            connection::Connection,
            converse::{Broken, Content, Ending, Request},
            extensions, login,
            pool::PoolKey,
        },
    },
    queue::lease::{ControlPlane, Envelope, HopFailure, Lease, LeaseClock, OutcomeKind, RecipientOutcome},
    resolve::Hop,
};
use sealane_quota::TokenKind;
use sealane_tls_policy::DecidedBy;
use std::pin::pin;
use tokio::time::Instant;
use tracing::{Span, field::display};

/// The maximum number of hosts and transactions tried in one attempt. A host that accepts one
/// recipient per message thus does not get a thousand copies at once.
const MAX_STEPS: usize = 100;

/// What an attempt sends after the envelope. A callout has none.
pub(super) struct Message<'a> {
    pub(super) prepared: &'a Prepared<'a>,
    pub(super) lease: &'a Lease,
    pub(super) clock: &'a LeaseClock,
    pub(super) ledger: &'a Ledger,
    pub(super) form: Form,
}

impl<C: ControlPlane> DeliveryEngine<C> {
    /// Tries the hosts in turn until every recipient has an outcome. Hosts with an idle connection
    /// come first, so an unresponsive host delays mail only when a new connection is needed.
    /// If the route is a list, an entry is resolved only when those before it are used up.
    pub(super) async fn try_hops(
        &self,
        envelope: &Envelope,
        mut message: Option<&mut Message<'_>>,
        mut cx: AttemptContext<'_>,
        first: Result<ResolvedEntry, Box<HopFailure>>,
    ) -> Result<Vec<RecipientOutcome>, Ended> {
        let destination = cx.destination;
        let mut progress = Progress::new(envelope, destination.entries().count());
        let mut sts = self.begin_entry(&mut cx, &mut progress, first);
        let mut pooled = !cx.is_probe;
        for step in 0..MAX_STEPS {
            while let Some(position) = progress.next_entry() {
                let entry = Box::pin(self.resolve_entry(envelope, destination, position)).await;
                sts = sts.max(self.begin_entry(&mut cx, &mut progress, entry));
                cx.until = Instant::now() + cx.resource_timeout;
            }
            if let Some(Message { lease, clock, form, .. }) = message.as_deref_mut()
                && let Err(ending) = self.settle(form, lease, &mut progress, clock).await
            {
                return match ending {
                    Ending::Refused(failure) => Ok(failure.for_all(progress.envelope())),
                    Ending::LeaseOver => progress.outcomes().ok_or(Ended::LeaseLost),
                    // No transaction was interrupted, so report what earlier hosts said, or return
                    // the lease.
                    Ending::NoMemory | Ending::Sent | Ending::Lost(_) => progress.end().ok_or(Ended::NotStarted),
                };
            }
            if step > 0 || message.as_ref().is_some_and(|m| m.form.was_read()) {
                // Restart the deadline, so that time spent on a dead host or on reading the content
                // does not count against the next host.
                cx.until = Instant::now() + cx.resource_timeout;
            }
            progress.retry_slow_hops();
            cx.uses_failover_timeout = progress.uses_failover_timeout();
            let is_late = |m: &Message<'_>| !m.clock.holds(self.options.lease_margin.0);
            if !progress.hops().is_empty() && message.as_deref().is_some_and(is_late) {
                return progress.outcomes().ok_or(Ended::LeaseLost);
            }
            let (n, idle, refusal) = match self.admit(envelope, &mut cx, progress.hops(), pooled).await {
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
                None => self.hop(progress.envelope(), message.as_deref(), &cx, &hop, idle).await,
            };
            cx.turns.leave_host();
            if let Some(row) = row {
                note_row(&mut ended, row);
            }
            if matches!(&ended, Err(HopEnd::Next(f)) if f.tls_caused) {
                sts = sts.after_tls_failure(&hop);
            }
            // If one idle connection was dead, others probably are too, so open a new one next.
            pooled = !cx.is_probe && !matches!(ended, Err(HopEnd::Stale));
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
                    let outcomes = failure.for_all(progress.envelope());
                    return Ok(progress.defer_if_login_failed(outcomes));
                }
                // Replies from earlier hosts are still worth reporting.
                Err(HopEnd::Lost) => return progress.outcomes().ok_or(Ended::LeaseLost),
                Err(HopEnd::NoSlot) => return progress.end().ok_or(Ended::NotStarted),
            }
            if !settled.is_empty() {
                let Some(message) = &message else {
                    // A callout has one recipient.
                    return Ok(settled);
                };
                self.report_outcomes(message.lease, settled, message.ledger).await;
            }
        }
        if sts == StsState::Doubted {
            self.resolver.mark_policy_stale(&envelope.destination).await;
        }
        let nobody = || HopFailure::own((4, 4, 1), "no host to connect to").for_all(envelope);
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

    /// Records the opening of a connection for TLS reports, and for the route watch.
    fn record_opening(
        &self,
        envelope: &Envelope,
        cx: &AttemptContext<'_>,
        hop: &Hop,
        opened: &Result<Connection, HopEnd>,
    ) {
        let requirement = cx.requirements.of(hop);
        let opening = match opened {
            Ok(connection) => {
                self.count(envelope, hop, requirement, Ok(connection));
                Opening::Ready(connection, requirement)
            }
            Err(HopEnd::Next(failure)) if failure.tls_caused => {
                self.count(envelope, hop, requirement, Err(failure));
                Opening::Failed(failure)
            }
            Err(HopEnd::Next(failure) | HopEnd::Login(failure) | HopEnd::Own(failure)) => Opening::Failed(failure),
            Err(_) => return,
        };
        self.note_opening(envelope, cx.destination, hop.entry, opening);
    }

    /// Returns whether the host of a configured route has refused this relay in a transaction, and defers those
    /// recipients. The route watch learns of it, and of the first transaction on a connection that is let in.
    fn note_transaction(
        &self,
        envelope: &Envelope,
        cx: &AttemptContext<'_>,
        hop: &Hop,
        connection: &Connection,
        outcomes: &mut [RecipientOutcome],
    ) -> bool {
        if cx.destination.entries().nth(hop.entry).is_none_or(|entry| entry.route.is_none()) {
            return false;
        }
        login::defer_if_relay_is_refused(outcomes);
        let note = |opening| self.note_opening(envelope, cx.destination, hop.entry, opening);
        if outcomes.iter().any(|outcome| outcome.kind == OutcomeKind::Delivered) {
            if connection.transactions() == 1 {
                note(Opening::Admitted(connection, cx.requirements.of(hop)));
            }
            return false;
        }
        let refusal = outcomes.iter().find(|outcome| outcome.login_caused);
        let refusal = refusal.map(|outcome| connection.with_session(HopFailure::refused(outcome.reply.clone())));
        refusal.iter().for_each(|failure| note(Opening::NotAdmitted(failure)));
        refusal.is_some()
    }

    /// Runs one transaction with `hop`, on the `idle` connection or on a new one.
    async fn hop(
        &self,
        envelope: &Envelope,
        message: Option<&Message<'_>>,
        cx: &AttemptContext<'_>,
        hop: &Hop,
        idle: Option<Connection>,
    ) -> Result<Vec<RecipientOutcome>, HopEnd> {
        let requirement = cx.requirements.of(hop);
        let key = pool_key(hop, requirement);
        let reused = idle.is_some();
        if !reused && let Some(end) = self.reason_to_skip(cx, hop) {
            return Err(end);
        }
        let mut connection = match idle {
            Some(connection) => self.reuse(cx, connection, &key).await?,
            None => {
                let opened = self.open(envelope, cx, hop, requirement).await;
                self.record_opening(envelope, cx, hop, &opened);
                opened?
            }
        };
        if cx.is_probe {
            let ended = connection.with_session(HopFailure::own((4, 0, 0), "a probe sends no mail"));
            self.pool.retire(connection);
            return Err(HopEnd::Final(ended));
        }
        let offers = connection.capabilities();
        let fields = message.map(|m| extensions::fields(m.lease, m.form.fields(), offers));
        let content = message.zip(fields.as_ref()).map(|(message, fields)| {
            let content = Content {
                control: &self.control,
                clock: message.clock,
                options: &self.options,
                plan: message.form.plan(),
                trace: message.form.trace(),
                fields,
            };
            (message.lease, content)
        });
        let request = Request {
            envelope,
            content,
            options: &self.options,
            mailboxes: cx.mailboxes || hop.lmtp,
            smtputf8: extensions::needs_smtputf8(envelope, offers, cx.sends_utf8_header),
        };
        if let Some(obstacle) = obstacle(&request, &connection) {
            self.keep_or_retire(cx, key, connection);
            return Err(obstacle);
        }
        let Some(running) = self.run(cx, TokenKind::Message).await else {
            self.keep_or_retire(cx, key, connection);
            return Err(HopEnd::NoSlot);
        };
        account::record_session(connection.remote(), connection.tls());
        connection.note_domain(&envelope.destination);
        let mut ended = {
            let work = pin!(connection.transact(request, reused));
            run_with_permit(running, self.options.slow_message(), work).await
        };
        let mut is_refused = false;
        if let Ok(outcomes) | Err(Broken::HungUp(outcomes)) = &mut ended {
            is_refused = self.note_transaction(envelope, cx, hop, &connection, outcomes);
        }
        if let (Ok(outcomes) | Err(Broken::HungUp(outcomes)), Some(message)) = (&mut ended, message) {
            outcomes.iter_mut().for_each(|outcome| message.form.note(message.prepared, outcome));
        }
        match ended {
            Ok(outcomes) => {
                if let Some(message) = message {
                    message.ledger.note_delivered(&outcomes);
                    if let Some(cause) = message.form.unsigned() {
                        account::unsigned(message.lease, cause, &outcomes, &self.metrics);
                    }
                }
                if is_refused {
                    self.pool.retire(connection);
                } else {
                    self.keep_or_retire(cx, key, connection);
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
pub(super) enum HopEnd {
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
fn obstacle<C>(request: &Request<'_, C>, connection: &Connection) -> Option<HopEnd> {
    let why = request.needs().obstacle(connection.capabilities())?;
    let status = why.reply.enhanced.map(|e| (e.0, e.1, e.2))?;
    let failure = connection.with_session(HopFailure::own(status, why.reply.text));
    match status {
        // The server lacks 8BITMIME or BINARYMIME, but the content may be convertible to 7 bits.
        (5, 6, 3) if !request.smtputf8 => Some(HopEnd::SevenBit(failure)),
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

pub(super) fn pool_key(hop: &Hop, requirement: Option<&Requirement>) -> PoolKey {
    PoolKey { hop: hop.clone(), requirement: requirement.map(|r| r.key) }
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
