//! The scheduler itself, which serves destinations round-robin within their limits.
mod assign;
mod bulk;
mod hops;
mod outcomes;
mod pauses;
mod reserve;
mod search;
mod stalls;
mod survey;
mod tokens;

pub use hops::HopBlock;
pub use outcomes::{Attempt, PauseScope, Verdict};
pub use search::{Candidates, WaitState};
pub use survey::{BlockReason, HopFault, LastError, QueueCounts, Survey, Trouble};

pub(crate) use pauses::PauseKeys;

use crate::{
    SenderKey,
    active_leases::{Charge, ExpiredLease, Lease, Leases},
    bloom_filter::BloomFilter,
    destination::Destination,
    hops::{HopId, Hops, Routing},
    items::{Item, ItemState, Items},
    mail::{Mail, Traits},
    names::{Name, Names},
    pauses::Pauses,
    relays::{NO_RELAY, Relays},
    turns::{Class, Turns},
};
use sealane_types::{MessageId, ShardId};
use std::{
    collections::{BTreeSet, HashMap, VecDeque},
    sync::Arc,
};

/// The input of [`Scheduler::upsert`]: the waiting recipients of one message that share a
/// destination.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NewItem<'a> {
    /// The message's queue id.
    pub id: MessageId,
    /// The recipients' domain in lower case, or a name from [`crate::destination_via`].
    pub destination: &'a str,
    /// The key for fair queueing: the submitter, or the domain of the reverse-path.
    pub sender: &'a SenderKey,
    /// What decides which pauses apply.
    pub traits: Traits,
    /// The relay that accepted the message and may still have its body cached. Empty if no relay is
    /// preferred.
    pub prefer: &'a str,
    /// Earliest time of the next attempt, in milliseconds since the Unix epoch.
    pub due_ms: u64,
    /// When the message expires, in milliseconds since the Unix epoch.
    pub expires_ms: u64,
    /// Whether the item is held for an operator. A held item never becomes due, but it does expire.
    pub held: bool,
    /// The message's priority. Higher values are delivered first, and the default is 0.
    pub priority: i8,
    /// A Bloom filter of the message's addresses and Message-ID, for queue searches.
    pub bloom_filter: BloomFilter,
    /// Whether the recipients differ in their due time or in being held.
    pub uneven: bool,
    /// What is amiss with the recipients, for [`Scheduler::survey`].
    pub trouble: Trouble,
}

/// A delivery to attempt: one message to one destination.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WorkItem {
    /// The message's queue id.
    pub id: MessageId,
    /// The recipients' domain in lower case, or a name from [`crate::destination_via`].
    pub destination: String,
    /// The provider against whose limits the delivery counts.
    pub provider: Option<String>,
    /// Whether a relay has reported the domain's provider so recently that no other may correct it.
    pub provider_is_settled: bool,
}

/// The deliveries assigned to one relay.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assignment {
    /// The relay's name.
    pub worker: String,
    /// The deliveries that the relay should attempt.
    pub items: Vec<WorkItem>,
}

/// The load on one destination, as reported by [`Scheduler::busiest`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Busy {
    /// The destination domain.
    pub destination: String,
    /// Number of items that are due.
    pub ready: usize,
    /// Number of active leases.
    pub in_flight: u32,
    /// The end of the destination's backoff pause, in milliseconds since the Unix epoch.
    pub held_until_ms: Option<u64>,
}

/// A destination whose due mail is blocked only by a lack of rate tokens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenDemand {
    /// The domain, provider or host whose rate limit it is.
    pub destination: String,
    /// Who gets the tokens. Several may share one limit.
    target: Target,
    /// Number of additional tokens that it could use right now.
    pub tokens: u32,
}

/// What limits and backoff apply to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Target {
    Domain(Name),
    Hop(HopId),
}

/// The in-memory index of queued mail, which assigns due deliveries to relays. The crate's
/// documentation lists its guarantees.
#[derive(Debug, Default)]
pub struct Scheduler {
    items: Items,
    leases: Leases,
    relays: Relays,
    destinations: HashMap<Name, Destination>,
    hops: Hops,
    /// The routes and source addresses of the policy. `None` until there is one.
    routing: Option<Arc<dyn Routing>>,
    pauses: Pauses,
    /// The hops, and the destinations without one, that have due mail.
    turns: Turns<Target>,
    /// Timers that end a destination's pause or drop its idle state, as (time in milliseconds,
    /// destination).
    wake: BTreeSet<(u64, Target)>,
    /// Destinations that are at their concurrency limit or have no usable relay. They are retried
    /// when a lease ends or the limits change.
    full: BTreeSet<Target>,
    /// Destinations that are waiting for rate tokens.
    short: BTreeSet<Target>,
    /// Number of grants of rate tokens so far.
    grants: u64,
    expired: VecDeque<MessageId>,
    /// Each destination's latest delivery error.
    last_errors: HashMap<Name, LastError>,
    names: Names,
    senders: Names<SenderKey>,
    /// The submitters whose mail is bulk mail.
    bulk_senders: BTreeSet<Box<str>>,
    /// Number of active leases for bulk mail.
    bulk_leases: u64,
    /// Number of timers and round-robin entries processed, with which tests measure cost.
    #[cfg(test)]
    pub(crate) steps: u64,
}

impl Scheduler {
    /// Creates an empty scheduler.
    pub fn new() -> Self {
        Self::default()
    }

    // ---- Queued items

    /// Adds or replaces the item for a message and destination.
    pub fn upsert(&mut self, new: NewItem<'_>) {
        let destination = self.names.take(new.destination);
        if let Some(old) = self.items.remove(new.id, destination) {
            self.removed(&old);
        }
        let sender = self.senders.take(new.sender);
        let prefer = match new.prefer {
            "" => NO_RELAY,
            relay => self.relays.names.take(relay),
        };
        self.items.add(Item {
            id: new.id,
            due_ms: new.due_ms,
            expires_ms: new.expires_ms,
            destination,
            sender,
            traits: new.traits,
            prefer,
            priority: new.priority,
            bloom_filter: new.bloom_filter,
            uneven: new.uneven,
            trouble: new.trouble,
            state: if new.held { ItemState::Held } else { ItemState::Waiting },
        });
    }

    /// Removes all items and leases of a message, which frees their share of the concurrency
    /// limits.
    pub fn remove(&mut self, id: MessageId) {
        self.remove_items(id);
        for (destination, _, charge) in self.leases.remove(id) {
            self.free_slot(destination, charge);
        }
    }

    /// Whether a message has an item or a lease here.
    pub fn knows(&self, id: MessageId) -> bool {
        self.items.knows(id) || self.leases.knows(id)
    }

    fn remove_items(&mut self, id: MessageId) {
        while let Some(item) = self.items.remove_any(id) {
            self.removed(&item);
        }
    }

    /// Updates the counters and reference counts after an item has been removed.
    fn removed(&mut self, item: &Item) {
        if item.state == ItemState::Ready
            && let Some(d) = self.destinations.get_mut(&item.destination)
        {
            // The stale ticket stays in the destination's queue, where `pop` will skip it.
            d.ready = d.ready.saturating_sub(1);
        }
        self.drop_names(item);
    }

    fn drop_names(&mut self, item: &Item) {
        self.senders.drop_one(item.sender);
        if item.prefer != NO_RELAY {
            self.relays.names.drop_one(item.prefer);
        }
        self.drop_name(item.destination);
    }

    fn drop_name(&mut self, destination: Name) {
        self.forget_if_quiet(destination);
        self.release_name(destination);
    }

    /// Drops the state of a destination without due mail or leases, now or when its backoff is over.
    fn forget_if_quiet(&mut self, destination: Name) {
        if let Some(d) = self.destinations.get(&destination)
            && d.is_quiet()
        {
            match d.remembered_until() {
                Some(at) => drop(self.wake.insert((at, Target::Domain(destination)))),
                None => self.forget(destination),
            }
        }
    }

    /// Releases a reference to a destination's name. Releasing the last one also drops its recorded
    /// error.
    fn release_name(&mut self, destination: Name) {
        if self.names.drop_one(destination) {
            self.last_errors.remove(&destination);
        }
    }

    fn forget(&mut self, destination: Name) {
        let Some(d) = self.destinations.remove(&destination) else {
            return;
        };
        self.relays.release(d.limiter.last_worker);
        self.full.remove(&Target::Domain(destination));
        self.short.remove(&Target::Domain(destination));
        // Release the reference that the entry in `destinations` held.
        self.release_name(destination);
    }

    fn destination(&mut self, name: Name) -> &mut Destination {
        let mut hop = None;
        if !self.destinations.contains_key(&name) {
            hop = self.assign_hop(name);
            self.names.again(name);
        }
        self.destinations.entry(name).or_insert_with(|| Destination { hop, ..Destination::default() })
    }

    // ---- Leases

    /// Records a committed lease. It counts against the destination's concurrency limit until the
    /// message is removed.
    pub fn leased(&mut self, id: MessageId, destination: &str, epoch: u64, until_ms: u64) {
        let mail = Mail { destination, sender: &SenderKey::default(), traits: Traits::default() };
        self.leased_for(mail, id, epoch, until_ms);
    }

    /// Like [`Self::leased`], for a lease that this scheduler may not have assigned.
    pub fn leased_for(&mut self, mail: Mail<'_>, id: MessageId, epoch: u64, until_ms: u64) {
        let name = self.names.take(mail.destination);
        let lease = Lease { epoch, until_ms };
        if !self.leases.replace(id, name, lease) {
            let charge = self.charge(name, mail.sender, mail.traits);
            self.occupy_slot(id, name, lease, charge);
        }
        self.release_name(name);
    }

    /// Returns how a lease for the destination `name` would count, and creates that destination.
    fn charge(&mut self, name: Name, sender: &SenderKey, traits: Traits) -> Charge {
        self.destination(name);
        Charge::new(self.pause_keys(name, sender, traits), self.class_of(sender))
    }

    /// Records a lease. A message counts only once against a destination's limit, so a lease that
    /// replaces another is not counted again.
    fn occupy_slot(&mut self, id: MessageId, name: Name, lease: Lease, mut charge: Charge) {
        if self.leases.replace(id, name, lease) {
            return;
        }
        self.charge_pauses(&mut charge);
        self.leases.add(id, name, lease, charge);
        self.names.again(name);
        for target in charge.keys.targets() {
            if let Some(limiter) = self.limiter_mut(target) {
                limiter.add_lease(charge.class);
            }
        }
        self.bulk_leases += u64::from(charge.class == Class::Bulk);
    }

    fn free_slot(&mut self, name: Name, charge: Charge) {
        self.bulk_leases -= u64::from(charge.class == Class::Bulk);
        self.refund_pauses(charge);
        self.refund_targets(charge);
        self.drop_name(name);
    }

    fn refund_targets(&mut self, charge: Charge) {
        for target in charge.counting_targets() {
            if let Some(limiter) = self.limiter_mut(target) {
                limiter.remove_lease(charge.class);
            }
            self.resume(target);
        }
    }

    /// Returns up to `max` leases that expired before `now_ms`. Each is returned again after ten
    /// seconds unless it has been renewed or removed.
    pub fn expired_leases(&mut self, now_ms: u64, max: usize) -> Vec<ExpiredLease> {
        self.leases.expired(now_ms, max)
    }

    // ---- Relays

    /// Sets the number of additional leases that a relay can take, and registers the relay if it is
    /// new.
    pub fn worker(&mut self, name: &str, credits: u32) {
        self.relays.set(name, credits);
    }

    /// Unregisters a relay that has disconnected. Its leases remain until they expire.
    pub fn worker_gone(&mut self, name: &str) {
        self.relays.remove(name);
    }

    /// Returns how many more leases a relay can take.
    pub fn credits(&self, name: &str) -> u32 {
        self.relays.credits(name)
    }

    // ---- Timers

    /// Runs the timers that have fired: queues items that became due, collects expired messages,
    /// and resumes destinations whose pause has ended.
    fn run_timers(&mut self, now_ms: u64) {
        while let Some((slot, item)) = self.items.timed(now_ms) {
            self.count_step();
            if item.expires_ms <= now_ms {
                self.expired.push_back(item.id);
                // Remove all of the message's items. The caller indexes it again after handling the
                // expiry.
                self.remove_items(item.id);
                continue;
            }
            let ticket = self.items.ready(slot);
            self.destination(item.destination).ready += 1;
            self.queue_ticket(&item, ticket);
        }
        while let Some((at, target)) = self.wake.first().copied() {
            if at > now_ms {
                break;
            }
            self.count_step();
            self.wake.pop_first();
            self.enter_round_robin(target);
            if let Target::Domain(name) = target
                && let Some(d) = self.destinations.get(&name)
                && d.is_quiet()
            {
                match d.remembered_until() {
                    Some(at) if at > now_ms => drop(self.wake.insert((at, target))),
                    _ => self.forget(name),
                }
            }
        }
    }

    /// Returns up to `max` expired messages with waiting recipients. Their items have been removed
    /// from the index. Leased recipients need no such handling, because a lease is not renewed
    /// beyond the message's expiry.
    pub fn expired_messages(&mut self, now_ms: u64, max: usize) -> Vec<MessageId> {
        self.run_timers(now_ms);
        let n = self.expired.len().min(max);
        self.expired.drain(..n).collect()
    }

    /// Retries the destinations that were at their limit. Call it when limits may have been raised.
    pub fn limits_changed(&mut self) {
        for target in std::mem::take(&mut self.full) {
            self.enter_round_robin(target);
        }
    }

    // ---- Shards and statistics

    /// Removes all items and leases of a shard.
    pub fn drop_shard(&mut self, shard: ShardId) {
        let items = self.items.of_shard(shard);
        let ids: BTreeSet<MessageId> = items.chain(self.leases.of_shard(shard)).collect();
        for id in ids {
            self.remove(id);
        }
        self.items.drop_shard(shard);
        self.leases.drop_shard(shard);
        self.expired.retain(|id| id.shard() != shard);
    }

    /// Returns the number of queued items, whether deferred, due or held.
    pub fn waiting(&self) -> usize {
        self.items.len()
    }

    /// Returns the `max` destinations with the most due items.
    pub fn busiest(&self, max: usize) -> Vec<Busy> {
        let mut all: Vec<(&Name, &Destination)> = self.destinations.iter().collect();
        all.sort_unstable_by_key(|(n, d)| (std::cmp::Reverse(d.ready), **n));
        all.truncate(max);
        all.into_iter()
            .map(|(n, d)| Busy {
                destination: self.names.get(*n).to_owned(),
                ready: d.ready,
                in_flight: d.limiter.in_flight(),
                held_until_ms: d.limiter.backoff.held_until(),
            })
            .collect()
    }

    /// Estimates the memory used by the items, in bytes.
    #[cfg(test)]
    pub(crate) fn memory(&self) -> usize {
        self.items.memory()
    }

    #[cfg(test)]
    pub(crate) fn pause_count(&self) -> usize {
        self.pauses.len()
    }

    /// Returns the numbers of interned destinations, senders and relays.
    #[cfg(test)]
    pub(crate) fn remembered(&self) -> (usize, usize, usize) {
        (self.names.len(), self.senders.len(), self.relays.names.len())
    }

    #[cfg(test)]
    fn count_step(&mut self) {
        self.steps += 1;
    }
    #[cfg(not(test))]
    #[allow(clippy::unused_self, reason = "counts in tests")]
    fn count_step(&self) {}
}
