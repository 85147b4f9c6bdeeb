//! Holds back the mail of one sender, source address or TLS demand while other mail flows.
//!
//! An item is parked when its turn comes and a pause allows it no lease. A review returns as many
//! items to their destinations as the pause has room for: one probe, and then more with each delivery.
use super::{BlockReason, LastError, Scheduler, Target};
use crate::{
    SenderKey,
    active_leases::Charge,
    destination::{Limits, Ticket},
    items::{Item, ItemState},
    limiter::Blocked,
    mail::{Traits, hash},
    names::Name,
    pauses::{PauseKey, Selector},
    turns::Class,
};
use sealane_types::MessageId;

/// The maximum number of items that are moved in a row, so that a large backlog does not occupy the
/// scheduler for long.
pub(super) const MAX_MOVES: usize = 4096;
/// The interval between the reviews of a pause that has room and parked mail, in milliseconds. The
/// items that it has released may not become leases, for instance because no relay suits them.
const REVIEW_INTERVAL_MS: u64 = 250;

/// The pauses that could apply to one item, whether or not they exist.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PauseKeys {
    pub(super) domain: Target,
    pub(super) hop: Option<Target>,
    pub(super) sender: Selector,
    pub(super) source: Selector,
    pub(super) tls: Selector,
}

impl PauseKeys {
    /// Returns the targets against whose limits the item counts.
    pub(crate) fn targets(self) -> impl Iterator<Item = Target> {
        std::iter::once(self.domain).chain(self.hop)
    }

    /// Iterates over the keys, each with the bit that stands for it in [`Charge::pauses`].
    pub(super) fn iter(self) -> impl Iterator<Item = (u8, PauseKey)> {
        let of_domain = [self.sender, self.source, self.tls].map(|s| (self.domain, s));
        let of_hop = self.hop.map(|hop| [(hop, self.sender), (hop, self.source)]);
        let all = of_domain.into_iter().chain(of_hop.into_iter().flatten());
        (0..).zip(all).map(|(n, key)| (1 << n, key))
    }
}

impl Scheduler {
    /// Returns the keys of the pauses for the mail of `sender` with these traits.
    pub(super) fn pause_keys(&self, name: Name, sender: &SenderKey, traits: Traits) -> PauseKeys {
        let destination = self.names.get(name);
        let routing = self.routing.as_ref();
        let source = routing.map_or("", |routing| routing.source(destination, sender));
        PauseKeys {
            domain: Target::Domain(name),
            hop: self.hop_of(name).map(Target::Hop),
            sender: Selector::Sender(traits.sender),
            source: Selector::Source(hash(source)),
            tls: Selector::Tls(traits.tls),
        }
    }

    fn pause_keys_of(&self, item: &Item) -> PauseKeys {
        let sender = self.senders.get(item.sender);
        self.pause_keys(item.destination, sender, item.traits)
    }

    /// Returns how many more leases a pause allows, or `None` if it does not exist.
    fn pause_room(&self, key: PauseKey, class: Class, now_ms: u64, limits: &impl Limits) -> Option<u32> {
        let pause = self.pauses.get(key)?;
        Some(pause.limiter.room(class, self.limit(key.0, limits)?, now_ms))
    }

    /// Returns a pause that allows the item no lease now.
    pub(super) fn blocking_pause(&self, item: &Item, now_ms: u64, limits: &impl Limits) -> Option<PauseKey> {
        if self.pauses.is_empty() {
            return None;
        }
        let class = self.class_of(self.senders.get(item.sender));
        let mut keys = self.pause_keys_of(item).iter().map(|(_, key)| key);
        keys.find(|key| self.pause_room(*key, class, now_ms, limits) == Some(0))
    }

    /// Parks a due item that is in no queue, and not counted as ready.
    pub(super) fn park_item(&mut self, key: PauseKey, item: &Item, ticket: Ticket) {
        let priority = self.priority_of(item);
        if let Some(pause) = self.pauses.get_mut(key) {
            pause.parked.push(priority, item.sender, ticket);
            self.items.set_due_state(ticket, ItemState::Parked);
            self.pauses.review_at(key, 0);
        }
    }

    /// Removes the next parked item of a pause, among the classes from `lowest` upwards.
    fn pop_parked(&mut self, key: PauseKey, lowest: Class) -> Option<(Item, Ticket)> {
        let live = |ticket| self.items.of_ticket(ticket).is_some();
        let parked = &mut self.pauses.get_mut(key)?.parked;
        let ticket = parked.pop(lowest, live, |_| true)?;
        Some((self.items.of_ticket(ticket)?, ticket))
    }

    /// Returns an item to its destination, ahead of its sender's mail that became due later.
    fn unpark_item(&mut self, item: &Item, ticket: Ticket) {
        self.items.set_due_state(ticket, ItemState::Ready);
        let priority = self.priority_of(item);
        let destination = self.destination(item.destination);
        destination.ready += 1;
        destination.lanes.push_front(priority, item.sender, ticket);
        self.enter_round_robin(Target::Domain(item.destination));
    }

    /// Lifts every pause, and has its parked mail checked again, because the policy has changed.
    pub(super) fn question_pauses(&mut self) {
        for key in self.pauses.keys() {
            if let Some(pause) = self.pauses.get_mut(key) {
                pause.limiter.lift_pause();
                let parked = std::mem::take(&mut pause.parked);
                pause.unchecked.extend(Some(parked).filter(|lanes| !lanes.is_empty()));
            }
            self.pauses.review_at(key, 0);
        }
    }

    /// Checks a portion of the mail that was parked under an earlier policy, and releases that to which
    /// the pause no longer applies.
    fn recheck(&mut self, key: PauseKey) {
        for _ in 0..MAX_MOVES {
            let unchecked = self.pauses.get_mut(key).map(|pause| &mut pause.unchecked);
            let Some(unchecked) = unchecked.filter(|all| !all.is_empty()) else {
                return;
            };
            let next = unchecked[0].pop(Class::Bulk, |_| true, |_| true);
            let Some(ticket) = next else {
                unchecked.pop_front();
                continue;
            };
            let Some(item) = self.items.of_ticket(ticket) else {
                continue;
            };
            if self.pause_keys_of(&item).iter().any(|(_, other)| other == key) {
                self.park_item(key, &item, ticket);
            } else {
                self.items.set_due_state(ticket, ItemState::Ready);
                self.destination(item.destination).ready += 1;
                self.queue_ticket(&item, ticket);
            }
        }
    }

    /// Releases the mail that pauses have room for, and drops the pauses that are over.
    pub(super) fn review_pauses(&mut self, now_ms: u64, limits: &impl Limits) {
        for key in self.pauses.due_reviews(now_ms) {
            self.count_step();
            self.recheck(key);
            self.release(key, now_ms, limits);
            let Some(pause) = self.pauses.get(key) else {
                continue;
            };
            let backoff = &pause.limiter.backoff;
            let next = if !pause.unchecked.is_empty() {
                Some(now_ms)
            } else if !pause.parked.is_empty() {
                let until = backoff.held_until().filter(|until| *until > now_ms);
                Some(until.unwrap_or(now_ms + REVIEW_INTERVAL_MS))
            } else if pause.limiter.in_flight() > 0 {
                // The end of a lease causes the next review.
                continue;
            } else {
                backoff.remembered_until().filter(|until| *until > now_ms)
            };
            match next {
                Some(at_ms) => self.pauses.review_at(key, at_ms),
                None => self.remove_pause(key),
            }
        }
    }

    fn release(&mut self, key: PauseKey, now_ms: u64, limits: &impl Limits) {
        // A pause whose hop has left the policy holds nothing back.
        let room = |class| self.pause_room(key, class, now_ms, limits).unwrap_or(u32::MAX);
        let any = room(Class::Normal);
        let bulk = room(Class::Bulk);
        let mut released = Vec::new();
        let mut probes = 0;
        for _ in 0..MAX_MOVES {
            let lowest = match probes {
                n if n < bulk => Class::Bulk,
                n if n < any => Class::Normal,
                _ => break,
            };
            let Some((item, ticket)) = self.pop_parked(key, lowest) else {
                break;
            };
            match self.blocking_pause(&item, now_ms, limits) {
                Some(other) if other != key => self.park_item(other, &item, ticket),
                _ => {
                    probes += u32::from(!self.is_stopped(item.destination, limits));
                    released.push((item, ticket));
                }
            }
        }
        for (item, ticket) in released.into_iter().rev() {
            self.unpark_item(&item, ticket);
        }
    }

    /// Whether a destination is held or in backoff, so that its mail cannot probe for another pause.
    fn is_stopped(&self, name: Name, limits: &impl Limits) -> bool {
        let refuses = self.limiter(Target::Domain(name)).is_some_and(|l| l.refuses());
        refuses || limits.of(self.names.get(name)).leases == 0
    }

    /// Adds a pause, unless it exists or there are too many.
    pub(super) fn add_pause(&mut self, key: PauseKey) {
        if self.pauses.get(key).is_none() && self.pauses.has_room_for(key) {
            self.pauses.insert(key);
            if let Target::Domain(name) = key.0 {
                self.names.again(name);
            }
        }
    }

    fn remove_pause(&mut self, key: PauseKey) {
        let Some(pause) = self.pauses.remove(key) else {
            return;
        };
        self.relays.release(pause.limiter.last_worker);
        if let Target::Domain(name) = key.0 {
            self.release_name(name);
        }
    }

    /// Counts a new lease against the pauses that apply to it, and notes these in its charge.
    pub(super) fn charge_pauses(&mut self, charge: &mut Charge) {
        for (bit, key) in charge.keys.iter() {
            if let Some(pause) = self.pauses.get_mut(key) {
                pause.limiter.add_lease(charge.class);
                charge.pauses |= bit;
            }
        }
    }

    /// Undoes [`Self::charge_pauses`] at the end of a lease.
    pub(super) fn refund_pauses(&mut self, charge: Charge) {
        if let Some(pause) = charge.stall.and_then(|key| self.pauses.get_mut(key)) {
            pause.limiter.remove_stall();
        }
        for (bit, key) in charge.keys.iter() {
            if charge.pauses & bit != 0
                && let Some(pause) = self.pauses.get_mut(key)
            {
                pause.limiter.remove_lease(charge.class);
                self.pauses.review_at(key, 0);
            }
        }
    }

    /// Returns why a message's mail for `destination` is parked, with the failure that caused it.
    pub fn parked(&self, id: MessageId, destination: &str, now_ms: u64) -> Option<(BlockReason, &LastError)> {
        let item = self.items.find(id, self.names.find(destination)?);
        let item = item.filter(|item| item.state == ItemState::Parked)?;
        let pauses = self.pause_keys_of(&item).iter().filter_map(|(_, key)| self.pauses.get(key));
        let pause = pauses.max_by_key(|pause| pause.limiter.backoff.held_until())?;
        let blocked = match pause.limiter.backoff.held_until() {
            Some(until) if until > now_ms => Blocked::Until(until),
            _ => Blocked::Full,
        };
        Some((BlockReason::of(blocked, &pause.limiter), &pause.error))
    }
}
