//! Assigns due mail to relays.
//!
//! The round-robin queue holds destinations and hops. A hop has a queue of its own, with its
//! destinations. A delivery starts if the limits of the hop and those of the destination both allow it.
//! Whichever is blocked leaves its queue, and the event that unblocks it queues it again.
use super::{Assignment, Scheduler, Target, WorkItem, pauses::MAX_MOVES};
use crate::{
    active_leases::{Charge, UNCOMMITTED_LEASE},
    destination::{Limit, Limits},
    hops::{HopId, HopKind},
    items::Item,
    limiter::{Blocked, Limiter},
    mail::{destination_domain, split_destination},
    names::Name,
    relays::NO_RELAY,
    turns::{Class, Due},
};
use std::collections::BTreeMap;

impl Scheduler {
    /// Assigns up to `max` due items to relays. The items leave the queue and count as uncommitted
    /// leases. Once the caller knows whether a lease was granted, it must record the lease or add
    /// the item again.
    pub fn next(&mut self, now_ms: u64, max: usize, limits: &impl Limits) -> Vec<Assignment> {
        self.run_timers(now_ms);
        self.review_pauses(now_ms, limits);
        let mut out: BTreeMap<Name, Vec<WorkItem>> = BTreeMap::new();
        let mut assigned = 0;
        while assigned < max && self.relays.any_able() {
            let lowest = self.lowest_class_with_credit();
            let Some(target) = self.turns.pop(lowest) else {
                break;
            };
            self.count_step();
            let taken = match target {
                Target::Domain(name) => self.serve_domain(name, None, lowest, now_ms, limits),
                Target::Hop(id) => self.serve_hop(id, lowest, now_ms, limits),
            };
            if let Some((relay, item)) = taken {
                out.entry(relay).or_default().push(item);
                assigned += 1;
            }
        }
        out.into_iter()
            .map(|(relay, items)| Assignment { worker: self.relays.names.get(relay).to_owned(), items })
            .collect()
    }

    /// Assigns one item of the hop's next destination, from the classes from `lowest` upwards.
    fn serve_hop(&mut self, id: HopId, lowest: Class, now_ms: u64, limits: &impl Limits) -> Option<(Name, WorkItem)> {
        let target = Target::Hop(id);
        let lowest = lowest.max(self.admit(target, now_ms, limits)?);
        let domain = self.hops.get_mut(id)?.turns.pop(lowest);
        let taken = domain.and_then(|name| self.serve_domain(name, Some(id), lowest, now_ms, limits));
        self.enter_round_robin(target);
        taken
    }

    /// Assigns one item of a destination, which was taken from the queue of `hop`.
    fn serve_domain(
        &mut self,
        name: Name,
        hop: Option<HopId>,
        lowest: Class,
        now_ms: u64,
        limits: &impl Limits,
    ) -> Option<(Name, WorkItem)> {
        let target = Target::Domain(name);
        if split_destination(self.names.get(name)).1.is_some() {
            // A relay's finding about a provider names only the domain.
            self.regroup(name);
        }
        if self.destinations.get(&name)?.hop != hop {
            // The destination's hop has changed since it was queued.
            self.enter_round_robin(target);
            return None;
        }
        let lowest = lowest.max(self.admit(target, now_ms, limits)?);
        let Some(item) = self.pop_unpaused(name, lowest, now_ms, limits) else {
            // The destination waits until credits or eligibility change, if it has mail left.
            self.full.insert(target);
            self.forget_if_quiet(name);
            return None;
        };
        let sender = self.senders.get(item.sender);
        let keys = self.pause_keys(name, sender, item.traits);
        let charge = Charge::new(keys, self.class_of(sender));
        // This finds a relay, because `pop` has checked that an eligible one has credit.
        let relay = self.choose_relay(&item, charge, limits)?;
        limits.assigned(self.relays.names.get(relay), sender, item.id);
        let destination = self.names.get(name);
        let domain = destination_domain(destination);
        let work = WorkItem {
            id: item.id,
            destination: destination.to_owned(),
            provider: self.provider_of(domain).map(str::to_owned),
            provider_is_settled: self.hops.is_settled(domain, now_ms),
        };
        self.begin(charge, relay, now_ms, limits);
        self.occupy_slot(item.id, name, UNCOMMITTED_LEASE, charge);
        self.items.remove(item.id, name);
        // Do not call `removed` here: `pop` has already decremented the count of due items.
        self.drop_names(&item);
        self.enter_round_robin(target);
        Some((relay, work))
    }

    /// Removes the next item of a destination that a relay can take. It parks the items before that one
    /// which a pause holds back, and gives up after [`MAX_MOVES`] of them.
    fn pop_unpaused(&mut self, name: Name, lowest: Class, now_ms: u64, limits: &impl Limits) -> Option<Item> {
        for _ in 0..MAX_MOVES {
            let items = &self.items;
            let relays = &self.relays;
            let senders = &self.senders;
            let destination = self.names.get(name);
            let ticket = self.destinations.get_mut(&name)?.pop(
                lowest,
                |ticket| items.of_ticket(ticket).is_some(),
                |sender| {
                    let sender = senders.get(sender);
                    relays.some(true, |relay| limits.suits(relay, destination, sender))
                },
            )?;
            let item = items.of_ticket(ticket)?;
            match self.blocking_pause(&item, now_ms, limits) {
                Some(key) => self.park_item(key, &item, ticket),
                None => return Some(item),
            }
            self.count_step();
        }
        None
    }

    /// Returns the lowest class of mail that the target's limits allow to start now, or `None` if
    /// none of its due mail can. The target leaves its queue for the classes that are blocked.
    fn admit(&mut self, target: Target, now_ms: u64, limits: &impl Limits) -> Option<Class> {
        let due = self.due(target)?;
        let limit = self.limit(target, limits)?;
        let limiter = self.limiter_mut(target)?;
        let Err(blocked) = limiter.may_begin(due.lowest(), due, limit, now_ms) else {
            return Some(due.lowest());
        };
        let highest = limiter.may_begin(due.highest(), due, limit, now_ms);
        self.block_target(target, blocked);
        if let Err(blocked) = highest {
            self.block_target(target, blocked);
            return None;
        }
        Some(Class::Normal)
    }

    fn block_target(&mut self, target: Target, blocked: Blocked) {
        match blocked {
            Blocked::Full => self.full.insert(target),
            Blocked::Until(at) => self.wake.insert((at, target)),
            Blocked::Tokens => self.short.insert(target),
        };
    }

    fn choose_relay(&self, item: &Item, charge: Charge, limits: &impl Limits) -> Option<Name> {
        let domain = self.limiter(Target::Domain(item.destination))?;
        // The relays open connections for a provider or a host with limits, and otherwise for a destination.
        let is_limited = |hop: &Target| self.limit(*hop, limits) != Some(Limit::NONE);
        let hop = charge.keys.hop.and_then(|hop| self.limiter(hop));
        let counting = hop.filter(|_| charge.keys.hop.iter().any(is_limited));
        let pauses = charge.keys.iter().filter_map(|(_, key)| self.pauses.get(key));
        let mut all = pauses.map(|pause| &pause.limiter).chain([domain]).chain(hop);
        let refusing = all.find(|limiter| limiter.refuses());
        let limiter = refusing.or(counting).unwrap_or(domain);
        // The relays that deliver bulk mail have the connection slots. Another one would have to wait
        // until a slot has moved.
        let prefer = if charge.class != Class::Bulk && limiter.has_bulk_leases() { NO_RELAY } else { item.prefer };
        let destination = self.names.get(item.destination);
        let sender = self.senders.get(item.sender);
        let suits = |relay: &str| limits.suits(relay, destination, sender);
        self.relays.choose(prefer, limiter.last_worker, limiter.refuses(), suits)
    }

    /// Spends the relay's credit and the rate tokens for a delivery, and notes who makes it.
    pub(super) fn begin(&mut self, charge: Charge, relay: Name, now_ms: u64, limits: &impl Limits) {
        self.relays.spend(relay);
        for target in charge.keys.targets() {
            let limit = self.limit(target, limits);
            if let Some((limiter, limit)) = self.limiter_mut(target).zip(limit) {
                limiter.spend_token(charge.class, limit, now_ms);
                let old = limiter.begin(relay, now_ms);
                self.relays.exchange(old, relay);
            }
        }
        for (_, key) in charge.keys.iter() {
            if let Some(pause) = self.pauses.get_mut(key) {
                let old = pause.limiter.begin(relay, now_ms);
                self.relays.exchange(old, relay);
            }
        }
    }

    /// Queues a target for its turn, if it has due mail.
    pub(super) fn enter_round_robin(&mut self, target: Target) {
        let Some(due) = self.due(target) else {
            return;
        };
        if let Target::Domain(name) = target
            && let Some(id) = self.destinations.get(&name).and_then(|d| d.hop)
            && let Some(hop) = self.hops.get_mut(id)
        {
            hop.turns.push(name, due);
            self.turns.push(Target::Hop(id), hop.turns.due());
        } else {
            self.turns.push(target, due);
        }
    }

    /// Queues a target that may have been at its concurrency limit.
    pub(super) fn resume(&mut self, target: Target) {
        self.full.remove(&target);
        self.enter_round_robin(target);
    }

    /// Returns the classes of the target's due mail, or `None` if it has none.
    pub(super) fn due(&self, target: Target) -> Option<Due> {
        match target {
            Target::Domain(name) => {
                let d = self.destinations.get(&name)?;
                (d.ready > 0).then(|| d.lanes.due())
            }
            Target::Hop(id) => {
                let turns = &self.hops.get(id)?.turns;
                (!turns.is_empty()).then(|| turns.due())
            }
        }
    }

    pub(super) fn limit(&self, target: Target, limits: &impl Limits) -> Option<Limit> {
        match target {
            Target::Domain(name) => Some(self.domain_limit(name, limits)),
            Target::Hop(id) => self.hops.get(id).map(|hop| match &hop.kind {
                HopKind::Provider => limits.of(&hop.name),
                HopKind::Route(route) => route.limit,
            }),
        }
    }

    pub(super) fn limiter(&self, target: Target) -> Option<&Limiter> {
        match target {
            Target::Domain(name) => self.destinations.get(&name).map(|d| &d.limiter),
            Target::Hop(id) => self.hops.get(id).map(|hop| &hop.limiter),
        }
    }

    pub(super) fn limiter_mut(&mut self, target: Target) -> Option<&mut Limiter> {
        match target {
            Target::Domain(name) => self.destinations.get_mut(&name).map(|d| &mut d.limiter),
            Target::Hop(id) => self.hops.get_mut(id).map(|hop| &mut hop.limiter),
        }
    }
}
