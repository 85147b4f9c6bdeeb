//! The scheduling state of one destination domain: its queue of due mail, and the limits on
//! starting deliveries.
use crate::{backoff::Backoff, lanes::Lanes, names::Name};
use sealane_shares::Tokens;
use sealane_types::MessageId;

/// The limits that apply to this node's deliveries to one destination.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limit {
    /// Maximum number of concurrent leases.
    pub leases: u32,
    /// Maximum number of concurrent leases until the destination has answered. It keeps an
    /// unresponsive destination from tying up the relays.
    pub first: u32,
    /// Whether the destination has a rate limit, so that each delivery needs a rate token.
    pub rated: bool,
}

/// The source of per-destination limits and of the rules for choosing a relay. Destinations are
/// lower-case domains. The answers may change at any time.
pub trait Limits {
    /// Returns the current limits of `destination`.
    fn of(&self, destination: &str) -> Limit;

    /// Whether the relay may deliver this sender's mail to the destination.
    fn suits(&self, _relay: &str, _destination: &str, _sender: &str) -> bool {
        true
    }

    /// Notes that `Scheduler::next` assigned a message of this sender to a relay. [`Self::suits`]
    /// may answer differently for the next message of the same call.
    fn assigned(&self, _relay: &str, _sender: &str, _id: MessageId) {}
}

impl<F: Fn(&str) -> Limit> Limits for F {
    fn of(&self, destination: &str) -> Limit {
        self(destination)
    }
}

/// A queue's reference to an item: its slot and the slot's generation. The generation exposes a
/// stale reference after the slot has been reused.
pub(crate) type Ticket = (u32, u32);

#[derive(Debug, Default)]
pub(crate) struct Destination {
    pub(crate) lanes: Lanes,
    /// Number of due items in `lanes`, not counting stale tickets.
    pub(crate) ready: usize,
    pub(crate) in_flight: u32,
    pub(crate) backoff: Backoff,
    pub(crate) tokens: Tokens,
    pub(crate) last_worker: Option<Name>,
    /// Whether the destination has answered an attempt and has not refused one since.
    pub(crate) answers: bool,
    /// Whether the destination is in the scheduler's normal round-robin queue.
    pub(crate) queued: bool,
    /// Whether the destination is in the scheduler's round-robin queue for urgent mail.
    pub(crate) queued_as_urgent: bool,
}

/// Why no further delivery to a destination can start now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Blocked {
    /// The concurrency limit is reached, until a lease ends or the limit is raised.
    Full,
    /// The destination is paused by backoff until this time, in milliseconds.
    Until(u64),
    /// The destination has a rate limit, and no rate token is left.
    Tokens,
}

impl Destination {
    pub(crate) fn push(&mut self, priority: i8, sender: Name, ticket: Ticket) {
        self.lanes.push(priority, sender, ticket);
        self.ready += 1;
    }

    /// Removes the next item to deliver. `live` tells whether a ticket still refers to an item, and
    /// `served` whether some relay can take a sender's mail now.
    pub(crate) fn pop(
        &mut self,
        live: impl Fn(Ticket) -> bool,
        served: impl Fn(Name) -> bool,
    ) -> Option<Ticket> {
        let found = self.lanes.pop(live, served)?;
        self.ready -= 1;
        Some(found)
    }

    /// Whether mail is due, but no relay is eligible for any of its senders.
    pub(crate) fn is_stranded(&self, served: impl Fn(Name) -> bool) -> bool {
        self.ready > 0 && !self.lanes.any(served)
    }

    fn allowed_leases(&self, limit: Limit, now_ms: u64) -> u32 {
        let max_leases = if self.answers {
            limit.leases
        } else {
            limit.leases.min(limit.first)
        };
        self.backoff.allows(max_leases, now_ms)
    }

    /// Checks whether the limits allow another delivery to start now.
    pub(crate) fn may_begin(&mut self, limit: Limit, now_ms: u64) -> Result<(), Blocked> {
        if self.in_flight >= self.allowed_leases(limit, now_ms) {
            return Err(match self.backoff.held_until() {
                Some(until) if until > now_ms => Blocked::Until(until),
                _ => Blocked::Full,
            });
        }
        if limit.rated && self.tokens.left(now_ms) == 0 {
            return Err(Blocked::Tokens);
        }
        Ok(())
    }

    /// Returns how many additional rate tokens the destination could use right now.
    pub(crate) fn missing_tokens(&mut self, limit: Limit, now_ms: u64) -> u32 {
        let allowed_leases = self.allowed_leases(limit, now_ms);
        let ready = u32::try_from(self.ready).unwrap_or(u32::MAX);
        let could = allowed_leases.saturating_sub(self.in_flight).min(ready);
        could.saturating_sub(self.tokens.left(now_ms))
    }

    /// Spends the rate token for a delivery that [`Self::may_begin`] has allowed.
    pub(crate) fn begin(&mut self, limit: Limit, now_ms: u64) {
        if limit.rated {
            self.tokens.take(now_ms);
        }
    }

    /// Whether the destination is in backoff, because it refused the latest attempt.
    pub(crate) fn refuses(&self) -> bool {
        self.backoff.held_until().is_some()
    }

    /// Whether the destination has neither due mail nor leases.
    pub(crate) fn is_quiet(&self) -> bool {
        self.ready == 0 && self.in_flight == 0
    }

    /// Returns when the backoff state of an idle destination can be dropped, or `None` if it has
    /// none.
    pub(crate) fn remembered_until(&self) -> Option<u64> {
        self.backoff.remembered_until()
    }
}
