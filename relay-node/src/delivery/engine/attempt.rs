//! One attempt, up to its first hop: wait for a turn → resolve → choose the source address → prepare
//! the content. A domain that may have a provider is resolved first, because its hosts decide where it
//! waits. A callout takes the same steps, but has no lease and no content.
use super::{
    DeliveryEngine, Ended,
    entries::ResolvedEntry,
    hops::Message,
    provider::Grouping,
    turns::Turns,
    waits::{AttemptContext, resource_timeout},
};
use crate::{
    delivery::{
        limits::warm_up::callout_egress,
        plan::{flow, pickup},
        prepare::{form::Form, signing::may_be_signed},
        report::ledger::Ledger,
        send::connect::Requirements,
    },
    queue::lease::{ControlPlane, Envelope, HopFailure, Lease, LeaseClock, RecipientOutcome},
};
use sealane_policy::{Destination, PolicySnapshot, WatchedRoute};
use sealane_types::{Mailbox, classifier::Stage};
use tokio::time::Instant;

/// An attempt that may try its hops, with the first entry of its route.
type Begun<'a> = (AttemptContext<'a>, Result<ResolvedEntry, Box<HopFailure>>);

/// Why an attempt tries no hop.
enum NotBegun {
    Ended(Ended),
    /// The only entry of the route has no usable host.
    Unresolved(Box<HopFailure>),
}

impl NotBegun {
    fn outcomes(self, envelope: &Envelope) -> Result<Vec<RecipientOutcome>, Ended> {
        match self {
            Self::Ended(ended) => Err(ended),
            Self::Unresolved(failure) => Ok(failure.for_all(envelope)),
        }
    }
}

impl<C: ControlPlane> DeliveryEngine<C> {
    /// Tries once to deliver the lease, or to keep it as a letter.
    pub(crate) async fn attempt(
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
        let envelope = &lease.envelope;
        let destination = match flow::destination(&policy, envelope) {
            Ok(destination) => destination,
            Err(gone) => return Ok(HopFailure::own((4, 3, 5), gone.to_string()).for_all(envelope)),
        };
        let assumed = lease.assumed_provider.as_deref();
        let grouping = self.group(envelope, assumed, &policy, &destination).await?;
        let mut signatures = None;
        if may_be_signed(lease, &policy) {
            let signing = self.signing.sign_in_queue(&self.signing_queue, lease, &policy);
            signatures = Box::pin(signing).await;
        }
        let beginning = self.begin(envelope, Some(lease), &policy, &destination, grouping);
        let (mut cx, first) = match beginning.await {
            Ok(begun) => begun,
            Err(not_begun) => return not_begun.outcomes(envelope),
        };
        let making = Instant::now();
        let prepared = match Box::pin(self.prepare(lease, clock, &policy)).await {
            Ok(prepared) => prepared.with_signatures(signatures),
            Err(unprepared) => return unprepared.outcomes(lease),
        };
        cx.until += making.elapsed();
        let mut message = Message {
            prepared: &prepared,
            lease: prepared.lease(),
            clock,
            ledger,
            form: Form::new(&prepared, &destination),
        };
        let mut outcomes = self.try_hops(envelope, Some(&mut message), cx, first).await?;
        // These are the transactions that have broken off.
        let has_begun = |o: &&mut RecipientOutcome| !matches!(o.stage, Stage::Unknown | Stage::Connect);
        for outcome in outcomes.iter_mut().filter(has_begun).filter(|o| o.handling.is_none()) {
            message.form.note(&prepared, outcome);
        }
        Ok(outcomes)
    }

    /// Gives the next hop an envelope, and no content.
    pub(crate) async fn attempt_callout(&self, envelope: &Envelope) -> Result<Vec<RecipientOutcome>, Ended> {
        let policy = self.current_policy().await?;
        let destination = policy.destination(envelope.destination.as_str());
        let grouping = self.group(envelope, None, &policy, &destination).await?;
        match self.begin(envelope, None, &policy, &destination, grouping).await {
            Ok((cx, first)) => self.try_hops(envelope, None, cx, first).await,
            Err(not_begun) => not_begun.outcomes(envelope),
        }
    }

    /// Opens a session with a route, and ends it with QUIT. The route log gets the result.
    pub(crate) async fn probe(&self, route: &WatchedRoute) -> Option<()> {
        let policy = self.current_policy().await.ok()?;
        let envelope = Envelope::for_callout(Mailbox::parse(&format!("postmaster@{}", route.domain)).ok()?)?;
        let (cx, first) = self.begin(&envelope, None, &policy, &route.entry, Grouping::default()).await.ok()?;
        self.try_hops(&envelope, None, AttemptContext { is_probe: true, ..cx }, first).await.ok().map(drop)
    }

    /// Waits for the domain's turn, resolves the first entry of the route, and chooses the source
    /// address. A callout has no `lease`.
    async fn begin<'a>(
        &self,
        envelope: &'a Envelope,
        lease: Option<&Lease>,
        policy: &PolicySnapshot,
        destination: &'a Destination,
        grouping: Grouping<'a>,
    ) -> Result<Begun<'a>, NotBegun> {
        let key = lease.map(|lease| lease.key);
        let mut turns = Turns::new(envelope, key, policy, destination, grouping.provider);
        let resource_timeout = resource_timeout(lease);
        let until = Instant::now() + resource_timeout;
        if turns.counts_for_domain(0) {
            let entered = self.enter_domain(&mut turns, until).await;
            entered.ok_or(NotBegun::Ended(Ended::NotStarted))?;
        }
        let resolving = Instant::now();
        let first = match grouping.first {
            Some(first) => first.map(|entry| *entry),
            None => self.resolve_entry(envelope, destination, 0).await,
        };
        let first = match first {
            Err(failure) if destination.fallbacks.is_empty() => {
                return Err(NotBegun::Unresolved(failure));
            }
            first => first,
        };
        // A Unix socket has no source address, and does not count against a warm-up limit.
        let egress = if destination.entries().all(|entry| entry.socket().is_some()) {
            None
        } else if lease.is_some() {
            let egress = self.egress(envelope, policy, destination, grouping.provider).await;
            egress.map_err(|spent| NotBegun::Ended(Ended::Elsewhere(spent)))?
        } else {
            callout_egress(envelope, policy)
        };
        let cx = AttemptContext {
            turns,
            destination,
            resource_timeout,
            // Time spent on DNS does not count against the deadline.
            until: until + resolving.elapsed(),
            uses_failover_timeout: false,
            is_probe: false,
            mailboxes: policy.domains().serves(&envelope.destination),
            sends_utf8_header: policy.destinations().sends_utf8_header(envelope.destination.as_str()) == Some(true),
            requirements: Requirements::default(),
            egress,
        };
        Ok((cx, first))
    }
}
