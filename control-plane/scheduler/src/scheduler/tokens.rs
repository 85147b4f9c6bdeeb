//! The demand for rate tokens, and their supply.
use super::{Scheduler, Target, TokenDemand};
use crate::{destination::Limits, hops::HopKind, mail::destination_domain, names::Name};
use std::collections::BTreeSet;

impl Scheduler {
    /// Returns up to `max` destinations that are blocked only by a lack of rate tokens. Returns
    /// none while no relay has credit, because the tokens would expire unused. Of those that share
    /// a rate limit it returns the one whose last grant is the oldest, so that they take turns.
    pub fn short(&mut self, now_ms: u64, max: usize, limits: &impl Limits) -> Vec<TokenDemand> {
        if !self.relays.any_able() {
            return Vec::new();
        }
        let mut short: Vec<Target> = self.short.iter().take(max).copied().collect();
        short.sort_by_key(|target| self.limiter(*target).map(|limiter| limiter.last_grant));
        let mut out = Vec::new();
        let mut limits_asked = BTreeSet::new();
        for target in short {
            match self.demand(target, now_ms, limits) {
                Some(demand) if demand.tokens > 0 => {
                    if limits_asked.insert(demand.destination.clone()) {
                        out.push(demand);
                    }
                }
                Some(_) => {}
                None => {
                    self.short.remove(&target);
                    self.enter_round_robin(target);
                }
            }
        }
        out
    }

    /// Returns the tokens that the target could use right now, or `None` if it has no rate limit or
    /// no due mail.
    fn demand(&mut self, target: Target, now_ms: u64, limits: &impl Limits) -> Option<TokenDemand> {
        let due = self.due(target)?;
        let limit = self.limit(target, limits).filter(|limit| limit.rated)?;
        let room = self.limiter(target)?.room(due.highest(), limit, now_ms);
        let (destination, deliveries) = match target {
            Target::Domain(name) => {
                let domain = destination_domain(self.names.get(name));
                (domain, self.startable(name, now_ms, limits))
            }
            Target::Hop(id) => {
                let hop = self.hops.get(id)?;
                let mut deliveries = 0u32;
                for name in hop.turns.iter() {
                    let more = self.startable(name, now_ms, limits);
                    deliveries = deliveries.saturating_add(more);
                    if deliveries >= room {
                        break;
                    }
                }
                let counted_as = match &hop.kind {
                    HopKind::Provider => &*hop.name,
                    HopKind::Route(route) => &route.first_host,
                };
                (counted_as, deliveries.min(room))
            }
        };
        let destination = destination.to_owned();
        let tokens = self.limiter_mut(target)?.missing_tokens(deliveries, now_ms);
        Some(TokenDemand { destination, target, tokens })
    }

    /// Returns how many of a domain's due items its concurrency limit allows to start. A held or
    /// paused domain thus asks for none of its hop's tokens.
    fn startable(&self, name: Name, now_ms: u64, limits: &impl Limits) -> u32 {
        let Some(d) = self.destinations.get(&name) else {
            return 0;
        };
        let limit = self.domain_limit(name, limits);
        let room = d.limiter.room(d.lanes.due().highest(), limit, now_ms);
        room.min(u32::try_from(d.ready).unwrap_or(u32::MAX))
    }

    /// Whether any destination is waiting for rate tokens.
    pub fn is_short(&self) -> bool {
        !self.short.is_empty()
    }

    /// Grants `n` rate tokens for a demand, which are valid until `until_ms`.
    pub fn grant(&mut self, demand: &TokenDemand, n: u32, until_ms: u64) {
        self.add_tokens(demand.target, n, until_ms);
    }

    fn add_tokens(&mut self, target: Target, n: u32, until_ms: u64) {
        self.grants += 1;
        let grant = self.grants;
        if n > 0
            && let Some(limiter) = self.limiter_mut(target)
        {
            limiter.add_tokens(n, until_ms);
            limiter.last_grant = grant;
            self.short.remove(&target);
            self.enter_round_robin(target);
        }
    }

    /// Grants tokens to a provider or a destination that has not asked for them.
    #[cfg(test)]
    pub(crate) fn tokens(&mut self, name: &str, n: u32, until_ms: u64) {
        let hop = self.hops.named(name).map(Target::Hop);
        if let Some(target) = hop.or_else(|| self.names.find(name).map(Target::Domain)) {
            self.add_tokens(target, n, until_ms);
        }
    }
}
