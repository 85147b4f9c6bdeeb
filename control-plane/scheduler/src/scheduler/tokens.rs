//! The demand for rate tokens, and their supply.
use super::{Scheduler, Target, TokenDemand};
use crate::{destination::Limits, names::Name};

impl Scheduler {
    /// Returns up to `max` destinations that are blocked only by a lack of rate tokens. Returns
    /// none while no relay has credit, because the tokens would expire unused.
    pub fn short(&mut self, now_ms: u64, max: usize, limits: &impl Limits) -> Vec<TokenDemand> {
        if !self.relays.any_able() {
            return Vec::new();
        }
        let mut out = Vec::new();
        let short: Vec<Target> = self.short.iter().take(max).copied().collect();
        for target in short {
            match self.demand(target, now_ms, limits) {
                Some(demand) if demand.tokens > 0 => out.push(demand),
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
            Target::Domain(name) => (self.names.text(name), self.startable(name, now_ms, limits)),
            Target::Provider(id) => {
                let provider = self.providers.get(id)?;
                let mut deliveries = 0u32;
                for name in provider.turns.iter() {
                    let more = self.startable(name, now_ms, limits);
                    deliveries = deliveries.saturating_add(more);
                    if deliveries >= room {
                        break;
                    }
                }
                (&*provider.name, deliveries.min(room))
            }
        };
        let destination = destination.to_owned();
        let tokens = self.limiter_mut(target)?.missing_tokens(deliveries, now_ms);
        Some(TokenDemand {
            destination,
            tokens,
        })
    }

    /// Returns how many of a domain's due items its concurrency limit allows to start. A held or
    /// paused domain thus asks for none of its provider's tokens.
    fn startable(&self, name: Name, now_ms: u64, limits: &impl Limits) -> u32 {
        let Some(d) = self.destinations.get(&name) else {
            return 0;
        };
        let limit = self.domain_limit(self.names.text(name), limits);
        let room = d.limiter.room(d.lanes.due().highest(), limit, now_ms);
        room.min(u32::try_from(d.ready).unwrap_or(u32::MAX))
    }

    /// Whether any destination is waiting for rate tokens.
    pub fn is_short(&self) -> bool {
        !self.short.is_empty()
    }

    /// Grants `n` rate tokens for a domain or provider, which are valid until `until_ms`.
    pub fn tokens(&mut self, destination: &str, n: u32, until_ms: u64) {
        let provider = self.providers.named(destination).map(Target::Provider);
        let target = provider.or_else(|| self.names.find(destination).map(Target::Domain));
        if n > 0
            && let Some(target) = target
            && let Some(limiter) = self.limiter_mut(target)
        {
            limiter.add_tokens(n, until_ms);
            self.short.remove(&target);
            self.enter_round_robin(target);
        }
    }
}
