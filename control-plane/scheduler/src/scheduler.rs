//! The index: destinations take turns, as far as they may go on.
mod search;
mod survey;

pub use search::{Candidates, Standing};
pub use survey::{Block, Tally};

use crate::{
    backoff::Outcome,
    destination::{Blocked, Destination, Limits},
    items::{Item, Items, Place},
    lanes::PATIENCE,
    leases::{ExpiredLease, Lease, Leases, UNSETTLED},
    names::{Name, Names},
    relays::{NOBODY, Relays},
    signature::Signature,
};
use sealane_types::{MessageId, ShardId};
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

/// The waiting recipients of one message that share a destination, as the index is told of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NewItem<'a> {
    /// The message.
    pub id: MessageId,
    /// Lower-case domain.
    pub destination: &'a str,
    /// Who is to be treated fairly: the submitter, or the domain of the reverse-path.
    pub sender: &'a str,
    /// The relay that accepted the message and may still have its body; "" if none is preferred.
    pub prefer: &'a str,
    /// Not attempted before, milliseconds.
    pub due_ms: u64,
    /// The message's time is up then, milliseconds.
    pub expires_ms: u64,
    /// Held: never due, but it does expire.
    pub held: bool,
    /// Higher ones go first; most have 0.
    pub priority: i8,
    /// What an operator may search it by.
    pub signature: Signature,
    /// Its recipients are not all due at the same time, or not all held.
    pub uneven: bool,
}

/// Something to deliver.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WorkItem {
    /// The message.
    pub id: MessageId,
    /// Lower-case domain.
    pub destination: String,
}

/// Work for one relay.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assignment {
    /// The relay.
    pub worker: String,
    /// What it shall deliver.
    pub items: Vec<WorkItem>,
}

/// A destination with much to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Busy {
    /// Its name.
    pub destination: String,
    /// Items that are due.
    pub ready: usize,
    /// Leases under way.
    pub in_flight: u32,
    /// Left alone until then, milliseconds.
    pub held_until_ms: Option<u64>,
}

/// A destination that only waits for tokens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Short {
    /// Its name.
    pub destination: String,
    /// Tokens that would be spent at once.
    pub tokens: u32,
}

/// See the crate's documentation.
#[derive(Debug, Default)]
pub struct Scheduler {
    items: Items,
    leases: Leases,
    relays: Relays,
    destinations: HashMap<Name, Destination>,
    /// Destinations that may go on, in turn.
    turn: VecDeque<Name>,
    /// The same for those with urgent mail, and how often they went first.
    urgent: VecDeque<Name>,
    hurries: u32,
    /// Destinations that may go on later: (when, which).
    wake: BTreeSet<(u64, Name)>,
    /// Destinations at their limit: looked at again when limits may have changed.
    full: BTreeSet<Name>,
    /// Destinations that only wait for tokens.
    short: BTreeSet<Name>,
    expired: VecDeque<MessageId>,
    /// Why a destination did not take mail last, and when it said so.
    words: HashMap<Name, (u64, Box<str>)>,
    names: Names,
    senders: Names,
    /// Timers, turns and queue entries touched: what the work costs.
    #[cfg(test)]
    pub(crate) steps: u64,
}

impl Scheduler {
    /// An empty index.
    pub fn new() -> Self {
        Self::default()
    }

    // ---- items

    /// Adds or replaces the waiting part of a message at a destination.
    pub fn upsert(&mut self, new: NewItem<'_>) {
        let destination = self.names.take(new.destination);
        if let Some(old) = self.items.remove(new.id, destination) {
            self.removed(&old);
        }
        let sender = self.senders.take(new.sender);
        let prefer = match new.prefer {
            "" => NOBODY,
            relay => self.relays.names.take(relay),
        };
        self.items.add(Item {
            id: new.id,
            due_ms: new.due_ms,
            expires_ms: new.expires_ms,
            destination,
            sender,
            prefer,
            priority: new.priority,
            signature: new.signature,
            uneven: new.uneven,
            place: if new.held {
                Place::Held
            } else {
                Place::Waiting
            },
        });
    }

    /// Forgets everything about a message; its places are free.
    pub fn remove(&mut self, id: MessageId) {
        self.remove_items(id);
        for (destination, _) in self.leases.remove(id) {
            self.free_place(destination);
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

    /// An item is gone.
    fn removed(&mut self, item: &Item) {
        if item.place == Place::Ready
            && let Some(d) = self.destinations.get_mut(&item.destination)
        {
            // Its ticket stays behind in the queue and is passed over.
            d.ready = d.ready.saturating_sub(1);
        }
        self.drop_names(item);
    }

    fn drop_names(&mut self, item: &Item) {
        self.senders.drop_one(item.sender);
        if item.prefer != NOBODY {
            self.relays.names.drop_one(item.prefer);
        }
        self.drop_name(item.destination);
    }

    fn drop_name(&mut self, destination: Name) {
        if let Some(d) = self.destinations.get(&destination)
            && d.is_quiet()
        {
            match d.remembered_until() {
                Some(at) => drop(self.wake.insert((at, destination))),
                None => self.forget(destination),
            }
        }
        self.name_used_less(destination);
    }

    /// With its last use its last word is forgotten too.
    fn name_used_less(&mut self, destination: Name) {
        if self.names.drop_one(destination) {
            self.words.remove(&destination);
        }
    }

    fn forget(&mut self, destination: Name) {
        let Some(d) = self.destinations.remove(&destination) else {
            return;
        };
        if let Some(worker) = d.last_worker {
            self.relays.names.drop_one(worker);
        }
        self.full.remove(&destination);
        self.short.remove(&destination);
        // The use that the entry itself had.
        self.name_used_less(destination);
    }

    fn destination(&mut self, name: Name) -> &mut Destination {
        if !self.destinations.contains_key(&name) {
            self.names.again(name);
        }
        self.destinations.entry(name).or_default()
    }

    // ---- leases

    /// Notes a lease: it holds one place of its destination until the message is removed.
    pub fn leased(&mut self, id: MessageId, destination: &str, epoch: u64, until_ms: u64) {
        let name = self.names.take(destination);
        self.place(id, name, Lease { epoch, until_ms });
        self.name_used_less(name);
    }

    /// A message holds one place at a destination, however often it is leased there.
    fn place(&mut self, id: MessageId, name: Name, lease: Lease) {
        if self.leases.note(id, name, lease) {
            self.names.again(name);
            self.destination(name).in_flight += 1;
        }
    }

    fn free_place(&mut self, name: Name) {
        if let Some(d) = self.destinations.get_mut(&name) {
            d.in_flight = d.in_flight.saturating_sub(1);
        }
        self.full.remove(&name);
        self.enter_turn(name);
        self.drop_name(name);
    }

    /// Leases that ended before `now_ms`, at most `max`. Named again ten seconds later if nothing
    /// changed.
    pub fn expired_leases(&mut self, now_ms: u64, max: usize) -> Vec<ExpiredLease> {
        self.leases.expired(now_ms, max)
    }

    /// A place for a message that is just being enqueued by `worker`, who would deliver it at once:
    /// if nobody waits for its destination, and place, rate and credit allow it. Until the message
    /// is noted as leased or removed, it counts.
    pub fn reserve(
        &mut self,
        id: MessageId,
        destination: &str,
        worker: &str,
        now_ms: u64,
        limits: &impl Limits,
    ) -> bool {
        self.look_at_timers(now_ms);
        let Some(relay) = self.relays.able(worker) else {
            return false;
        };
        let limit = limits.of(destination);
        let name = self.names.take(destination);
        let d = self.destination(name);
        // Who asks a destination that refuses is chosen in turn, see `Relays::choose`.
        let free = d.ready == 0 && !d.refuses() && d.may_begin(limit, now_ms).is_ok();
        if free {
            d.begin(limit, now_ms);
            self.served_by(name, relay);
            self.place(id, name, UNSETTLED);
            self.relays.spend(relay);
        }
        self.drop_name(name);
        free
    }

    // ---- relays

    /// A relay can take `credits` leases more.
    pub fn worker(&mut self, name: &str, credits: u32) {
        self.relays.set(name, credits);
    }

    /// A relay is gone; its leases run out by themselves.
    pub fn worker_gone(&mut self, name: &str) {
        self.relays.remove(name);
    }

    /// Leases that a relay can take.
    pub fn credits(&self, name: &str) -> u32 {
        self.relays.credits(name)
    }

    fn served_by(&mut self, destination: Name, relay: Name) {
        self.relays.names.again(relay);
        let old = self.destination(destination).last_worker.replace(relay);
        if let Some(old) = old {
            self.relays.names.drop_one(old);
        }
    }

    // ---- work

    /// Assigns up to `max` due items. They leave the index, but hold their places: the caller notes
    /// them as leased, or adds them again, when it knows.
    pub fn next(&mut self, now_ms: u64, max: usize, limits: &impl Limits) -> Vec<Assignment> {
        self.look_at_timers(now_ms);
        let mut out: BTreeMap<Name, Vec<WorkItem>> = BTreeMap::new();
        let mut assigned = 0;
        while assigned < max && self.relays.any_able() {
            let Some(name) = self.next_destination() else {
                break;
            };
            self.count_step();
            if let Some((relay, item)) = self.take_one(name, now_ms, limits) {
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

    fn take_one(
        &mut self,
        name: Name,
        now_ms: u64,
        limits: &impl Limits,
    ) -> Option<(Name, WorkItem)> {
        let d = self.destinations.get_mut(&name)?;
        let limit = limits.of(self.names.text(name));
        if d.ready == 0 {
            return None;
        }
        match d.may_begin(limit, now_ms) {
            Ok(()) => {}
            Err(Blocked::Full) => {
                self.full.insert(name);
                return None;
            }
            Err(Blocked::Until(at)) => {
                self.wake.insert((at, name));
                return None;
            }
            Err(Blocked::Tokens) => {
                self.short.insert(name);
                return None;
            }
        }
        let (items, relays, senders) = (&self.items, &self.relays, &self.senders);
        let destination = self.names.text(name);
        let suits =
            |relay: &str, sender: Name| limits.suits(relay, destination, senders.text(sender));
        let ticket = d.pop(
            |ticket| items.of_ticket(ticket).is_some(),
            |sender| relays.some(true, |relay| suits(relay, sender)),
        );
        let Some(ticket) = ticket else {
            // Others may have credit soon, or can take it by then.
            self.full.insert(name);
            return None;
        };
        let item = items.of_ticket(ticket)?;
        d.begin(limit, now_ms);
        // `pop` asked before: somebody who suits has credit.
        let relay = relays.choose(item.prefer, d.last_worker, d.refuses(), |relay| {
            suits(relay, item.sender)
        })?;
        limits.assigned(relays.names.text(relay), senders.text(item.sender), item.id);
        self.served_by(name, relay);
        self.relays.spend(relay);
        let work = WorkItem {
            id: item.id,
            destination: self.names.text(name).to_owned(),
        };
        self.place(item.id, name, UNSETTLED);
        self.items.remove(item.id, name);
        // `pop` counted it out already.
        self.drop_names(&item);
        self.enter_turn(name);
        Some((relay, work))
    }

    /// Those with urgent mail go first, unless they did so for a while.
    fn next_destination(&mut self) -> Option<Name> {
        let first = self.hurries < PATIENCE || self.turn.is_empty();
        if first && let Some(name) = self.urgent.pop_front() {
            self.hurries = self.hurries.saturating_add(1);
            if let Some(d) = self.destinations.get_mut(&name) {
                d.hurried = false;
            }
            return Some(name);
        }
        self.hurries = 0;
        let name = self.turn.pop_front()?;
        if let Some(d) = self.destinations.get_mut(&name) {
            d.queued = false;
        }
        Some(name)
    }

    fn enter_turn(&mut self, name: Name) {
        let Some(d) = self.destinations.get_mut(&name).filter(|d| d.ready > 0) else {
            return;
        };
        if d.lanes.is_urgent() && !d.hurried {
            d.hurried = true;
            self.urgent.push_back(name);
        } else if !d.queued && !d.hurried {
            d.queued = true;
            self.turn.push_back(name);
        }
    }

    /// What became due is ready, what expired is named, who was held back may go on.
    fn look_at_timers(&mut self, now_ms: u64) {
        while let Some((slot, item)) = self.items.timed(now_ms) {
            self.count_step();
            if item.expires_ms <= now_ms {
                self.expired.push_back(item.id);
                // Its other items too: the message is read again when it was dealt with.
                self.remove_items(item.id);
                continue;
            }
            let ticket = self.items.ready(slot);
            self.destination(item.destination)
                .push(item.priority, item.sender, ticket);
            self.enter_turn(item.destination);
        }
        while let Some((at, name)) = self.wake.first().copied() {
            if at > now_ms {
                break;
            }
            self.count_step();
            self.wake.pop_first();
            self.enter_turn(name);
            if let Some(d) = self.destinations.get(&name)
                && d.is_quiet()
            {
                match d.remembered_until() {
                    Some(at) if at > now_ms => drop(self.wake.insert((at, name))),
                    _ => self.forget(name),
                }
            }
        }
    }

    /// Messages with waiting recipients whose time is up, at most `max`; they left the index.
    /// Leased recipients are not named: a lease is not renewed beyond the message's time.
    pub fn expired_messages(&mut self, now_ms: u64, max: usize) -> Vec<MessageId> {
        self.look_at_timers(now_ms);
        let n = self.expired.len().min(max);
        self.expired.drain(..n).collect()
    }

    /// Limits may have grown: destinations at their limit are looked at again.
    pub fn limits_changed(&mut self) {
        for name in std::mem::take(&mut self.full) {
            self.enter_turn(name);
        }
    }

    /// What a destination did, as far as it concerns all mail for it. `jitter` in 0..1000.
    pub fn outcome(
        &mut self,
        destination: &str,
        outcome: Outcome,
        now_ms: u64,
        jitter: u32,
        limits: &impl Limits,
    ) {
        let Some(name) = self.names.find(destination) else {
            return;
        };
        let limit = limits.of(destination).leases;
        let Some(d) = self.destinations.get_mut(&name) else {
            return;
        };
        d.answers = outcome != Outcome::Refused;
        if let Some(until) = d.backoff.note(outcome, limit, now_ms, jitter) {
            self.wake.insert((until, name));
        } else if outcome != Outcome::Refused {
            self.full.remove(&name);
            self.enter_turn(name);
        }
    }

    // ---- rates

    /// Destinations that wait for nothing but tokens, at most `max`; none while no relay has
    /// credit, since tokens do not keep.
    pub fn short(&mut self, now_ms: u64, max: usize, limits: &impl Limits) -> Vec<Short> {
        if !self.relays.any_able() {
            return Vec::new();
        }
        let mut out = Vec::new();
        let mut over = Vec::new();
        for name in self.short.iter().take(max) {
            let text = self.names.text(*name);
            let limit = limits.of(text);
            match self.destinations.get_mut(name) {
                Some(d) if limit.rated && d.ready > 0 => {
                    let tokens = d.lacks(limit, now_ms);
                    if tokens > 0 {
                        out.push(Short {
                            destination: text.to_owned(),
                            tokens,
                        });
                    }
                }
                _ => over.push(*name),
            }
        }
        for name in over {
            self.short.remove(&name);
            self.enter_turn(name);
        }
        out
    }

    /// Whether some destination waits for tokens.
    pub fn is_short(&self) -> bool {
        !self.short.is_empty()
    }

    /// `n` messages more may begin there until then.
    pub fn tokens(&mut self, destination: &str, n: u32, until_ms: u64) {
        if n > 0
            && let Some(name) = self.names.find(destination)
            && let Some(d) = self.destinations.get_mut(&name)
        {
            d.tokens.add(n, until_ms);
            self.short.remove(&name);
            self.enter_turn(name);
        }
    }

    /// Its lease came back because it found no place at its destination: fewer are to be under way
    /// there.
    pub fn crowded(&mut self, id: MessageId, epoch: u64, now_ms: u64, limits: &impl Limits) {
        if let Some(name) = self.leases.destination(id, epoch)
            && let Some(d) = self.destinations.get_mut(&name)
        {
            let limit = limits.of(self.names.text(name)).leases;
            d.backoff.crowded(limit, now_ms);
        }
    }

    // ---- shards, numbers

    /// Forgets everything of a shard.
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

    /// Items that wait or are ready.
    pub fn waiting(&self) -> usize {
        self.items.len()
    }

    /// The `max` destinations with most due items.
    pub fn busiest(&self, max: usize) -> Vec<Busy> {
        let mut all: Vec<(&Name, &Destination)> = self.destinations.iter().collect();
        all.sort_unstable_by_key(|(n, d)| (std::cmp::Reverse(d.ready), **n));
        all.truncate(max);
        all.into_iter()
            .map(|(n, d)| Busy {
                destination: self.names.text(*n).to_owned(),
                ready: d.ready,
                in_flight: d.in_flight,
                held_until_ms: d.backoff.held_until(),
            })
            .collect()
    }

    /// What the items take.
    #[cfg(test)]
    pub(crate) fn memory(&self) -> usize {
        self.items.memory()
    }

    /// Names that are remembered: destinations, senders, relays.
    #[cfg(test)]
    pub(crate) fn remembered(&self) -> (usize, usize, usize) {
        (
            self.names.len(),
            self.senders.len(),
            self.relays.names.len(),
        )
    }

    #[cfg(test)]
    fn count_step(&mut self) {
        self.steps += 1;
    }
    #[cfg(not(test))]
    #[allow(clippy::unused_self, reason = "counts in tests")]
    fn count_step(&self) {}
}
