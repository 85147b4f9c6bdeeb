//! Which limits an attempt counts against: those of its domain, those of a host that a route limits,
//! or both.
//!
//! ```text
//!  domain: turn ─▶ connection slot ─▶ rate tokens ─▶ host: turn ─▶ connection slot ─▶ rate tokens
//! ```
//!
//! An attempt never waits for anything of its domain while it has a turn at a host. That rules out a
//! deadlock, and a domain at its limit delays no other domain of the host. The price is that a domain's
//! tokens are spent before the wait for the host, so its messages may then start closer together.
//!
//! A connection to a limited host owns a slot of that host, so that any domain can reuse it. It
//! occupies a slot of a domain only while it works for that domain.
use super::{
    DeliveryEngine,
    hops::{HopEnd, pool_key},
    waits::AttemptContext,
};
use crate::{
    delivery::{
        limits::slots::{Priority, Slot, SourceKey, Turn},
        plan::flow,
        send::connection::Connection,
    },
    queue::lease::{ControlPlane, Envelope, LeaseKey},
    resolve::Hop,
};
use sealane_policy::{Destination, Limits, PolicySnapshot, host_key, source_of};
use sealane_quota::TokenKind;
use sealane_wire::Origin;
use std::{
    borrow::Cow,
    future::{pending, ready},
    sync::atomic::{AtomicBool, Ordering},
};
use tokio::time::Instant;

/// A pooled connection, with the position of its hop among those that are left to try.
type Idle = (usize, Connection);

/// The limits that apply to one attempt, and the turns that it holds.
pub(super) struct Turns<'a> {
    /// The name under which the domain counts: its own, its provider's, or one for its Flow route.
    name: Cow<'a, str>,
    limits: Limits,
    pub(super) priority: Priority,
    /// The source at the domain or provider, and that at a limited host.
    sources: (SourceKey, SourceKey),
    /// The lease that the attempt works on, or `None` for a callout.
    pub(super) lease: Option<LeaseKey>,
    /// The limited host of each entry of the route. Empty if the policy limits no host.
    hosts: Vec<Option<LimitedHost>>,
    /// Whether the domain's limits apply at limited hosts too. Mere defaults do not.
    domain_binds_hosts: bool,
    /// Whether a message token of the domain was spent for a transaction that has not begun yet. It
    /// is kept if a connection fails, or a slow rate would never reach the next address.
    is_message_prepaid: AtomicBool,
    host: Option<HostTurn>,
    domain: Option<Turn>,
}

#[derive(Clone)]
struct LimitedHost {
    key: String,
    limits: Limits,
}

/// A turn at a limited host, which lasts for one transaction.
struct HostTurn {
    turn: Turn,
    limits: Limits,
    _domain_slot: Option<Slot>,
}

fn is_limited(limits: &Limits, kind: TokenKind) -> bool {
    match kind {
        TokenKind::Connection => limits.connections_per_minute.is_some(),
        TokenKind::Message => limits.messages_per_minute.is_some(),
    }
}

impl<'a> Turns<'a> {
    /// Looks up the limits for an attempt, which holds no turn yet.
    pub(super) fn new(
        envelope: &'a Envelope,
        lease: Option<LeaseKey>,
        policy: &PolicySnapshot,
        destination: &Destination,
        provider: Option<&'a str>,
    ) -> Self {
        let domain = envelope.destination.as_str();
        let of_flow = || flow::route(envelope).and_then(|_| policy.flow_quota_name(domain, destination));
        let (name, limits) = match provider {
            Some(provider) => (provider.into(), policy.limits(provider)),
            None => (of_flow().map_or(domain.into(), Cow::Owned), destination.limits),
        };
        let mut hosts = Vec::new();
        let mut domain_binds_hosts = false;
        if policy.hosts().are_limited() {
            hosts.extend(destination.entries().map(|entry| {
                let key = host_key(entry.route.as_ref()?);
                let limits = policy.hosts().limits(&key)?;
                Some(LimitedHost { key, limits })
            }));
            domain_binds_hosts = provider.is_some() || policy.destinations().has_limits(domain);
        }
        let source = policy.egress(&envelope.submitter, domain).map(source_of);
        let is_bulk = policy.submitters().is_bulk(&envelope.submitter)
            || (envelope.own && envelope.parameters.priority == Origin::BULK_PRIORITY);
        Self {
            name,
            limits,
            sources: (SourceKey::of((source, domain)), SourceKey::of(source)),
            priority: if is_bulk { Priority::Bulk } else { Priority::Normal },
            lease,
            hosts,
            domain_binds_hosts,
            is_message_prepaid: AtomicBool::new(false),
            host: None,
            domain: None,
        }
    }

    /// Returns the source under which the attempt waits for a turn at the domain, provider or host `name`.
    pub(super) fn source_at(&self, name: &str) -> SourceKey {
        if name == self.name { self.sources.0 } else { self.sources.1 }
    }

    /// Counts the attempt's connection as stalled, and completes when other mail needs one of its turns.
    pub(super) async fn until_displaced(&self) {
        async fn displaced(turn: Option<&Turn>) {
            match turn {
                Some(turn) => turn.until_displaced().await,
                None => pending().await,
            }
        }
        tokio::select! {
            () = displaced(self.host.as_ref().map(|host| &host.turn)) => {}
            () = displaced(self.domain.as_ref()) => {}
        }
    }

    fn limited_host(&self, entry: usize) -> Option<&LimitedHost> {
        self.hosts.get(entry)?.as_ref()
    }

    /// Whether the domain's limits apply at this entry of the route.
    pub(super) fn counts_for_domain(&self, entry: usize) -> bool {
        self.domain_binds_hosts || self.limited_host(entry).is_none()
    }

    /// Returns the turn whose slots and tokens the present hop uses.
    pub(super) fn current(&self) -> &Turn {
        let host = self.host.as_ref().map(|host| &host.turn);
        let turn = host.or(self.domain.as_ref());
        turn.expect("an attempt is admitted before it uses a hop")
    }

    /// Returns the limits of [`Self::current`].
    pub(super) fn limits(&self) -> &Limits {
        self.host.as_ref().map_or(&self.limits, |host| &host.limits)
    }

    /// Notes that a connection or a message is about to begin. Returns whether that needs a rate
    /// token of [`Self::current`].
    pub(super) fn begin(&self, kind: TokenKind) -> bool {
        let was_prepaid = kind == TokenKind::Message && self.is_message_prepaid.swap(false, Ordering::Relaxed);
        is_limited(self.limits(), kind) && (self.host.is_some() || !was_prepaid)
    }

    /// Releases the turn at a limited host, if the attempt has one.
    pub(super) fn leave_host(&mut self) {
        self.host = None;
    }
}

/// Returns all limits that an attempt counts against at the first entry of its route.
#[cfg(test)]
pub(crate) fn first_hop_limits(policy: &PolicySnapshot, envelope: &Envelope, destination: &Destination) -> Vec<Limits> {
    let turns = Turns::new(envelope, None, policy, destination, None);
    let of_domain = turns.counts_for_domain(0).then_some(turns.limits);
    of_domain.into_iter().chain(turns.limited_host(0).map(|host| host.limits)).collect()
}

impl<C: ControlPlane> DeliveryEngine<C> {
    /// Waits for the domain's turn, unless the attempt has it. Returns `None` on timeout or shutdown.
    pub(super) async fn enter_domain(&self, turns: &mut Turns<'_>, until: Instant) -> Option<()> {
        if turns.domain.is_none() {
            let turn = self.turn(turns, &turns.name, &turns.limits);
            turns.domain = Some(self.wait_until(until, turn).await?);
        }
        Some(())
    }

    /// Waits for the turns that the first of `hops` needs. If `pooled`, it also takes an idle
    /// connection to any of the hops that count against the same limits.
    pub(super) async fn admit(
        &self,
        envelope: &Envelope,
        cx: &mut AttemptContext<'_>,
        hops: &[Hop],
        pooled: bool,
    ) -> Result<Option<Idle>, Box<HopEnd>> {
        let Some(next) = hops.first() else {
            return Ok(None);
        };
        let key = |hop: &Hop| cx.turns.limited_host(hop.entry).map(|host| &host.key);
        let is_alike = |hop: &&Hop| pooled && key(hop) == key(next);
        let warm = &hops[..hops.iter().take_while(is_alike).count()];
        let host = cx.turns.limited_host(next.entry).cloned();
        // Attempts that wait for a silent address may occupy all turns of its host.
        if host.is_some()
            && let Some(end) = self.reason_to_skip(cx, next)
        {
            return Err(Box::new(end));
        }
        let no_slot = || Box::new(HopEnd::NoSlot);
        if cx.turns.domain.is_none() && cx.turns.counts_for_domain(next.entry) {
            let entering = Box::pin(self.enter_domain(&mut cx.turns, cx.until));
            entering.await.ok_or_else(no_slot)?;
        }
        match host {
            None => Ok(self.take_idle(envelope, cx, cx.turns.current(), warm)),
            Some(host) => {
                let entering = Box::pin(self.enter_host(envelope, cx, &host, warm));
                let (turn, idle) = entering.await.ok_or_else(no_slot)?;
                cx.turns.host = Some(turn);
                Ok(idle)
            }
        }
    }

    /// Waits for what the domain's limits require, and then for a turn at `host`. Returns it with
    /// an idle connection to one of `warm`, or returns `None` on timeout or shutdown.
    async fn enter_host(
        &self,
        envelope: &Envelope,
        cx: &AttemptContext<'_>,
        host: &LimitedHost,
        warm: &[Hop],
    ) -> Option<(HostTurn, Option<Idle>)> {
        let turns = &cx.turns;
        let until = cx.until;
        let domain = turns.domain.as_ref().filter(|_| turns.domain_binds_hosts);
        let mut limits = host.limits;
        let mut domain_slot = None;
        if let Some(domain) = domain {
            let per_connection = &mut limits.messages_per_connection;
            *per_connection = turns.limits.messages_per_connection.min(*per_connection);
            domain_slot = Some(self.slot(domain, until).await?);
            if is_limited(&turns.limits, TokenKind::Message) && !turns.is_message_prepaid.load(Ordering::Relaxed) {
                self.prepay(domain, TokenKind::Message, until).await?;
                turns.is_message_prepaid.store(true, Ordering::Relaxed);
            }
        }
        // Only the turn at the host shows whether a new connection is needed.
        let mut unpaid = domain.filter(|_| is_limited(&turns.limits, TokenKind::Connection));
        loop {
            let turn = self.turn(turns, &host.key, &limits);
            let turn = self.wait_until(until, turn).await?;
            let idle = self.take_idle(envelope, cx, &turn, warm);
            let Some(domain) = unpaid.take().filter(|_| idle.is_none()) else {
                let turn = HostTurn { turn, limits, _domain_slot: domain_slot };
                return Some((turn, idle));
            };
            drop(turn);
            self.prepay(domain, TokenKind::Connection, until).await?;
        }
    }

    /// Spends a rate token ahead of its use, and therefore without a permit to run.
    async fn prepay(&self, domain: &Turn, kind: TokenKind, until: Instant) -> Option<()> {
        self.spend(domain, kind, until, || ready(Some(()))).await
    }

    fn take_idle(&self, envelope: &Envelope, cx: &AttemptContext<'_>, turn: &Turn, hops: &[Hop]) -> Option<Idle> {
        let key = |hop: &Hop| pool_key(hop, cx.requirements.of(hop));
        self.pool.take_any(hops, key, turn.destination(), &envelope.destination)
    }
}
