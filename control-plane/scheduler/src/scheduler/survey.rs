//! Queue statistics for operators: how much mail waits for each destination, and what blocks it.
use super::Scheduler;
use crate::{
    destination::{Destination, Limits},
    items::ItemState,
    limiter::{Blocked, Limiter},
    names::Name,
};
use sealane_types::{MessageId, classifier::Cause};
use std::collections::HashMap;

/// Maximum number of destinations whose latest delivery error is kept.
const MAX_LAST_ERRORS: usize = 50_000;

/// The reason why a destination's due mail is not being delivered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BlockReason {
    /// Nothing blocks the destination.
    Nothing,
    /// The destination refused attempts, and is paused until this time, in milliseconds since the
    /// Unix epoch.
    Paused(u64),
    /// The pause has ended, and a single message is probing whether the destination accepts mail
    /// again.
    Probing,
    /// The destination's concurrency limit is reached.
    Full,
    /// The destination is waiting for rate tokens.
    Tokens,
    /// No relay is connected.
    NoRelay,
    /// No relay has credit for another lease.
    Busy,
    /// No connected relay is eligible to deliver this mail.
    Stranded,
}

impl BlockReason {
    pub(super) fn of(blocked: Blocked, limiter: &Limiter) -> Self {
        match blocked {
            Blocked::Until(at) => Self::Paused(at),
            Blocked::Full if limiter.refuses() => Self::Probing,
            Blocked::Full => Self::Full,
            Blocked::Tokens => Self::Tokens,
        }
    }
}

/// The cause of a failed attempt that concerns the next hop as a whole, whatever the message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HopFault {
    /// The next hop rejects our credentials, or requires some.
    Login,
    /// There is no connection, or it breaks off.
    Unreachable,
    /// TLS is missing or does not meet the requirement.
    Tls,
    /// The next hop defers the mail from our IP address.
    Refusing,
}

/// The latest failed attempt at a destination or a hop.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LastError {
    /// The time of the attempt, in milliseconds on any clock.
    pub at_ms: u64,
    /// `None` if the failure had another cause, or if mail has been delivered since.
    pub fault: Option<HopFault>,
    /// The name of the cause that the reply was classified with. Empty if it has none.
    pub cause: Box<str>,
    /// The next hop's reply, or our own description of the failure.
    pub text: Box<str>,
}

/// What is amiss with the recipients of a message at one destination. It has no effect on scheduling.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Trouble {
    /// Nothing that an administrator has to know.
    #[default]
    None,
    /// Nothing, although it is deferred: the message waits to be picked up or accepted.
    AwaitsRecipient,
    /// The last attempt has failed for this cause.
    Deferred(Cause),
    /// The cluster holds it for an administrator.
    HeldByCluster,
    /// It is a bounce that is held because it cannot be delivered.
    KeptBounce,
}

/// One item, as [`Scheduler::survey`] shows it.
#[derive(Debug, Clone, Copy)]
pub struct Survey<'a> {
    pub id: MessageId,
    pub destination: &'a str,
    pub trouble: Trouble,
    pub is_due: bool,
    pub is_held: bool,
    /// When it expires, on the clock of [`super::NewItem::expires_ms`].
    pub expires_ms: u64,
}

/// Counts of the queued messages for one destination. A message counts once, however many
/// recipients it has there.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct QueueCounts {
    /// Messages whose next attempt is in the future.
    pub deferred: u64,
    /// Those of them that only wait to be picked up or accepted.
    pub awaiting_recipients: u64,
    /// Messages that are due now.
    pub ready: u64,
    /// Messages that are due, but held back by a pause for only some mail.
    pub parked: u64,
    /// One of these, for [`Scheduler::parked`].
    pub parked_example: Option<MessageId>,
    /// Messages that are held for an operator.
    pub held: u64,
    /// Messages with an attempt in progress.
    pub under_way: u64,
    /// When the oldest message was accepted, in milliseconds since the Unix epoch. 0 if there is
    /// none.
    pub oldest_ms: u64,
    /// The earliest next attempt of a deferred message, in milliseconds since the Unix epoch. 0 if
    /// there is none.
    pub next_ms: u64,
}

impl QueueCounts {
    /// Returns the total number of messages in all states.
    pub fn waiting(&self) -> u64 {
        self.deferred + self.ready + self.parked + self.held + self.under_way
    }

    /// Adds the counts of other messages.
    pub fn add(&mut self, other: &Self) {
        let earlier = |a: u64, b: u64| if a == 0 || b == 0 { a.max(b) } else { a.min(b) };
        self.deferred += other.deferred;
        self.awaiting_recipients += other.awaiting_recipients;
        self.ready += other.ready;
        self.parked += other.parked;
        self.parked_example = self.parked_example.or(other.parked_example);
        self.held += other.held;
        self.under_way += other.under_way;
        self.oldest_ms = earlier(self.oldest_ms, other.oldest_ms);
        self.next_ms = earlier(self.next_ms, other.next_ms);
    }
}

impl Scheduler {
    /// Returns what currently blocks the due mail for `destination`.
    pub fn block(&mut self, destination: &str, now_ms: u64, limits: &impl Limits) -> BlockReason {
        if self.relays.nobody() {
            return BlockReason::NoRelay;
        }
        let limit = self.limit_by_name(destination, limits);
        let lowest_with_credit = self.lowest_class_with_credit();
        let mut unknown = Destination::default();
        let known = self.names.find(destination);
        let d = known.and_then(|name| self.destinations.get_mut(&name));
        let d = d.unwrap_or(&mut unknown);
        let relays = &self.relays;
        let senders = &self.senders;
        let served = |sender: Name| {
            let sender = senders.get(sender);
            relays.some(false, |relay| limits.suits(relay, destination, sender))
        };
        let due = d.lanes.due();
        match d.limiter.may_begin(due.lowest(), due, limit, now_ms) {
            Err(blocked) => BlockReason::of(blocked, &d.limiter),
            Ok(()) if d.is_stranded(served) => BlockReason::Stranded,
            Ok(()) if self.relays.any_able() && due.lowest() >= lowest_with_credit => BlockReason::Nothing,
            Ok(()) => BlockReason::Busy,
        }
    }

    /// Records why an attempt at `destination` failed at `at_ms`, unless a later error is already
    /// recorded or the destination is not in the index. `at_ms` may come from any clock.
    pub fn record_error(&mut self, destination: &str, at_ms: u64, error: impl FnOnce() -> LastError) {
        let Some(name) = self.names.find(destination) else {
            return;
        };
        let before = self.last_errors.get(&name);
        let news = before.map_or(self.last_errors.len() < MAX_LAST_ERRORS, |e| e.at_ms < at_ms);
        if news {
            self.last_errors.insert(name, LastError { at_ms, ..error() });
        }
    }

    /// Notes that a destination has accepted mail. The text of its last error is kept, because it
    /// still explains the messages that were deferred.
    pub(super) fn clear_fault(&mut self, destination: Name) {
        if let Some(error) = self.last_errors.get_mut(&destination) {
            error.fault = None;
        }
    }

    /// Returns whether `destination` or its route is in backoff, because it refused the latest attempt.
    pub fn refuses(&self, destination: &str) -> bool {
        self.names.find(destination).is_some_and(|name| {
            let own = self.destinations.get(&name);
            own.is_some_and(|d| d.limiter.refuses()) || self.refusing_route(name).is_some()
        })
    }

    /// Returns the destination's latest delivery error, or that of its route while this is in backoff.
    pub fn last_failure(&self, destination: &str) -> Option<&LastError> {
        let name = self.names.find(destination)?;
        let shared = self.refusing_route(name).and_then(|hop| hop.last_error.as_ref());
        shared.or_else(|| self.last_errors.get(&name))
    }

    /// Shows `visit` the items in up to `max` slots. It takes and returns a position as [`Self::tally`] does.
    pub fn survey(&self, from: usize, max: usize, mut visit: impl FnMut(Survey<'_>)) -> Option<usize> {
        for item in self.items.part(from, max).filter(|item| item.state != ItemState::Free) {
            visit(Survey {
                id: item.id,
                destination: self.names.get(item.destination),
                trouble: item.trouble,
                is_due: item.state == ItemState::Ready,
                is_held: item.state == ItemState::Held,
                expires_ms: item.expires_ms,
            });
        }
        Some(from.saturating_add(max)).filter(|next| *next < self.items.slot_count())
    }

    /// Adds the items in up to `max` slots to the counts in `all`, so that a large queue can be
    /// counted without blocking the scheduler for long. Start with `from` = 0, and pass each result
    /// to the next call. Returns `None` when the count is complete.
    pub fn tally(&self, from: usize, max: usize, all: &mut HashMap<String, QueueCounts>) -> Option<usize> {
        let mut here: HashMap<Name, QueueCounts> = HashMap::new();
        for item in self.items.part(from, max) {
            let mut one = QueueCounts { oldest_ms: item.id.time_ms().max(1), ..QueueCounts::default() };
            match item.state {
                ItemState::Waiting => (one.deferred, one.next_ms) = (1, item.due_ms.max(1)),
                ItemState::Ready => one.ready = 1,
                ItemState::Parked => (one.parked, one.parked_example) = (1, Some(item.id)),
                ItemState::Held => one.held = 1,
                ItemState::Free => continue,
            }
            one.awaiting_recipients = one.deferred * u64::from(item.trouble == Trouble::AwaitsRecipient);
            here.entry(item.destination).or_default().add(&one);
        }
        let next = from.saturating_add(max);
        let more = next < self.items.slot_count();
        if !more {
            // Count all leases in the last step. They are few, and a destination may have leases
            // but no items.
            for (id, name) in self.leases.all() {
                here.entry(name).or_default().add(&QueueCounts {
                    under_way: 1,
                    oldest_ms: id.time_ms().max(1),
                    ..QueueCounts::default()
                });
            }
        }
        for (name, tally) in here {
            let text = self.names.get(name);
            match all.get_mut(text) {
                Some(known) => known.add(&tally),
                None => drop(all.insert(text.to_owned(), tally)),
            }
        }
        more.then_some(next)
    }
}
