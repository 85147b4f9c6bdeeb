//! Assigns due mail to relays.
//!
//! The round-robin queue holds domains and providers. A provider has a queue of its own, with its
//! domains. A delivery starts if the limits of the provider and those of the domain both allow it.
//! Whichever is blocked is parked, and the event that unblocks it queues it again.
use super::{Assignment, Scheduler, Target, WorkItem};
use crate::{
    destination::{Limit, Limits},
    items::Item,
    leases::{Charge, UNCOMMITTED_LEASE},
    limiter::{Blocked, Limiter},
    names::Name,
    providers::ProviderId,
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
                Target::Provider(id) => self.serve_provider(id, lowest, now_ms, limits),
            };
            if let Some((relay, item)) = taken {
                out.entry(relay).or_default().push(item);
                assigned += 1;
            }
        }
        out.into_iter()
            .map(|(relay, items)| Assignment {
                worker: self.relays.names.text(relay).to_owned(),
                items,
            })
            .collect()
    }

    /// Assigns one item of the provider's next domain, from the classes from `lowest` upwards.
    fn serve_provider(
        &mut self,
        id: ProviderId,
        lowest: Class,
        now_ms: u64,
        limits: &impl Limits,
    ) -> Option<(Name, WorkItem)> {
        let target = Target::Provider(id);
        let lowest = lowest.max(self.admit(target, now_ms, limits)?);
        let domain = self.providers.get_mut(id)?.turns.pop(lowest);
        let taken =
            domain.and_then(|name| self.serve_domain(name, Some(id), lowest, now_ms, limits));
        self.enter_round_robin(target);
        taken
    }

    /// Assigns one item of a domain, which was taken from the queue of `provider`.
    fn serve_domain(
        &mut self,
        name: Name,
        provider: Option<ProviderId>,
        lowest: Class,
        now_ms: u64,
        limits: &impl Limits,
    ) -> Option<(Name, WorkItem)> {
        let target = Target::Domain(name);
        if self.destinations.get(&name)?.provider != provider {
            // The domain's provider has changed since it was queued.
            self.enter_round_robin(target);
            return None;
        }
        let lowest = lowest.max(self.admit(target, now_ms, limits)?);
        let (items, relays, senders) = (&self.items, &self.relays, &self.senders);
        let destination = self.names.text(name);
        let ticket = self.destinations.get_mut(&name)?.pop(
            lowest,
            |ticket| items.of_ticket(ticket).is_some(),
            |sender| {
                let sender = senders.text(sender);
                relays.some(true, |relay| limits.suits(relay, destination, sender))
            },
        );
        let Some(ticket) = ticket else {
            // No eligible relay has credit. Park the domain until credits or eligibility change.
            self.full.insert(target);
            return None;
        };
        let item = items.of_ticket(ticket)?;
        let charge = Charge {
            provider,
            class: self.class_of(senders.text(item.sender)),
        };
        // This finds a relay, because `pop` has checked that an eligible one has credit.
        let relay = self.choose_relay(&item, charge, limits)?;
        limits.assigned(relays.names.text(relay), senders.text(item.sender), item.id);
        let work = WorkItem {
            id: item.id,
            destination: destination.to_owned(),
            provider: self.provider_of(destination).map(str::to_owned),
            provider_is_settled: self.providers.is_settled(destination, now_ms),
        };
        for target in charge.targets(name) {
            if let Some(limit) = self.limit(target, limits) {
                self.begin(target, charge.class, limit, relay, now_ms);
            }
        }
        self.relays.spend(relay);
        self.occupy_slot(item.id, name, UNCOMMITTED_LEASE, charge);
        self.items.remove(item.id, name);
        // Do not call `removed` here: `pop` has already decremented the count of due items.
        self.drop_names(&item);
        self.enter_round_robin(target);
        Some((relay, work))
    }

    /// Returns the lowest class of mail that the target's limits allow to start now, or `None` if
    /// none of its due mail can. The target is parked for the classes that are blocked.
    fn admit(&mut self, target: Target, now_ms: u64, limits: &impl Limits) -> Option<Class> {
        let due = self.due(target)?;
        let limit = self.limit(target, limits)?;
        let limiter = self.limiter_mut(target)?;
        let Err(blocked) = limiter.may_begin(due.lowest(), due, limit, now_ms) else {
            return Some(due.lowest());
        };
        let highest = limiter.may_begin(due.highest(), due, limit, now_ms);
        self.park(target, blocked);
        if let Err(blocked) = highest {
            self.park(target, blocked);
            return None;
        }
        Some(Class::Normal)
    }

    fn park(&mut self, target: Target, blocked: Blocked) {
        match blocked {
            Blocked::Full => self.full.insert(target),
            Blocked::Until(at) => self.wake.insert((at, target)),
            Blocked::Tokens => self.short.insert(target),
        };
    }

    fn choose_relay(&self, item: &Item, charge: Charge, limits: &impl Limits) -> Option<Name> {
        let domain = self.limiter(Target::Domain(item.destination))?;
        let provider = charge.provider.and_then(|id| self.providers.get(id));
        let limiter = match provider {
            Some(provider) if !domain.refuses() => &provider.limiter,
            _ => domain,
        };
        // The relays that deliver bulk mail have the connection slots. Another one would have to wait
        // until a slot has moved.
        let prefer = match charge.class != Class::Bulk && limiter.has_bulk_leases() {
            true => NO_RELAY,
            false => item.prefer,
        };
        let destination = self.names.text(item.destination);
        let sender = self.senders.text(item.sender);
        let suits = |relay: &str| limits.suits(relay, destination, sender);
        (self.relays).choose(prefer, limiter.last_worker, limiter.refuses(), suits)
    }

    /// Spends the target's rate token for a delivery by `relay`.
    pub(super) fn begin(
        &mut self,
        target: Target,
        class: Class,
        limit: Limit,
        relay: Name,
        now_ms: u64,
    ) {
        let Some(limiter) = self.limiter_mut(target) else {
            return;
        };
        limiter.spend_token(class, limit, now_ms);
        let old = limiter.last_worker.replace(relay);
        self.relays.names.again(relay);
        if let Some(old) = old {
            self.relays.names.drop_one(old);
        }
    }

    /// Queues a target for its turn, if it has due mail.
    pub(super) fn enter_round_robin(&mut self, target: Target) {
        let Some(due) = self.due(target) else {
            return;
        };
        if let Target::Domain(name) = target
            && let Some(id) = self.destinations.get(&name).and_then(|d| d.provider)
            && let Some(provider) = self.providers.get_mut(id)
        {
            provider.turns.push(name, due);
            self.turns.push(Target::Provider(id), provider.turns.due());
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
            Target::Provider(id) => {
                let turns = &self.providers.get(id)?.turns;
                (!turns.is_empty()).then(|| turns.due())
            }
        }
    }

    pub(super) fn limit(&self, target: Target, limits: &impl Limits) -> Option<Limit> {
        match target {
            Target::Domain(name) => Some(self.domain_limit(self.names.text(name), limits)),
            Target::Provider(id) => Some(limits.of(&self.providers.get(id)?.name)),
        }
    }

    pub(super) fn limiter(&self, target: Target) -> Option<&Limiter> {
        match target {
            Target::Domain(name) => self.destinations.get(&name).map(|d| &d.limiter),
            Target::Provider(id) => self.providers.get(id).map(|p| &p.limiter),
        }
    }

    pub(super) fn limiter_mut(&mut self, target: Target) -> Option<&mut Limiter> {
        match target {
            Target::Domain(name) => self.destinations.get_mut(&name).map(|d| &mut d.limiter),
            Target::Provider(id) => self.providers.get_mut(id).map(|p| &mut p.limiter),
        }
    }
}
