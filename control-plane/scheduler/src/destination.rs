//! The scheduling state of one destination: its queue of due mail, and the limits on starting
//! deliveries. A destination is a recipient domain, or that part of one which a Flow rule routes.
use crate::{SenderKey, hops::HopId, lanes::Lanes, limiter::Limiter, names::Name, turns::Class};
use sealane_types::MessageId;

/// The limits that apply to this node's deliveries to one destination.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limit {
    /// Maximum number of concurrent leases. It is 0 while the destination is held.
    pub leases: u32,
    /// Maximum number of concurrent leases until the destination has answered. It keeps an
    /// unresponsive destination from tying up the relays.
    pub first: u32,
    /// Whether the destination has a rate limit, so that each delivery needs a rate token.
    pub rated: bool,
}

impl Limit {
    /// The limits of a route or a destination that has none.
    pub const NONE: Self = Self { leases: u32::MAX, first: u32::MAX, rated: false };
}

/// The source of per-destination limits and of the rules for choosing a relay. The answers may change
/// at any time.
pub trait Limits {
    /// Returns the current limits of a destination, or of the provider with this name.
    fn of(&self, destination: &str) -> Limit;

    /// Whether the relay may deliver this sender's mail to the destination.
    fn suits(&self, _relay: &str, _destination: &str, _sender: &SenderKey) -> bool {
        true
    }

    /// Notes that `Scheduler::next` assigned a message of this sender to a relay. [`Self::suits`]
    /// may answer differently for the next message of the same call.
    fn assigned(&self, _relay: &str, _sender: &SenderKey, _id: MessageId) {}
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
    pub(crate) limiter: Limiter,
    /// The destination's route, or else the provider that hosts it, as far as that is known.
    pub(crate) hop: Option<HopId>,
}

impl Destination {
    /// Removes the next item to deliver, among the classes from `lowest` upwards. `live` tells
    /// whether a ticket still refers to an item, and `served` whether some relay can take a sender's
    /// mail now.
    pub(crate) fn pop(
        &mut self,
        lowest: Class,
        live: impl Fn(Ticket) -> bool,
        served: impl Fn(Name) -> bool,
    ) -> Option<Ticket> {
        let found = self.lanes.pop(lowest, live, served)?;
        self.ready -= 1;
        Some(found)
    }

    /// Whether mail is due, but no relay is eligible for any of its senders.
    pub(crate) fn is_stranded(&self, served: impl Fn(Name) -> bool) -> bool {
        self.ready > 0 && !self.lanes.any(served)
    }

    /// Whether the destination has neither due mail nor leases.
    pub(crate) fn is_quiet(&self) -> bool {
        self.ready == 0 && self.limiter.in_flight() == 0
    }

    /// Returns when the backoff state of an idle destination can be dropped, or `None` if it has
    /// none.
    pub(crate) fn remembered_until(&self) -> Option<u64> {
        self.limiter.backoff.remembered_until()
    }
}
