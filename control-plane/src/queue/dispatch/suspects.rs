//! Keeps suspects apart. A suspect is a message whose last relay died while it had the lease.
//!
//! A relay dies with hundreds of leases, and at most one of them is the cause. If they all moved to
//! the next relay together, they would all be held after its death. So a node leases one suspect at
//! a time to each relay. Other mail is not delayed: the scheduler queues mail by its
//! [`SenderKey`], and suspects have keys of their own.
//!
//! Before a suspect is held, it may be tried alone: its relay then has no other suspect of this node
//! from the start of the attempt to its end.
use sealane_scheduler::{Limit, Limits, SenderKey};
use sealane_types::MessageId;
use std::{cell::RefCell, num::NonZeroU32};

/// Milliseconds after which a relay gets the next suspect although the last one is not finished. A
/// slow destination must not block the others for minutes.
const ISOLATION_MS: u64 = 2_000;
/// The same for an attempt that is made alone, or that such an attempt waits for.
const ALONE_MS: u64 = 300_000;
/// The pauses before the attempts that are made alone, in milliseconds. What has killed the relay
/// twice, such as a shortage of memory, may be over by then.
const PAUSES_MS: [u64; 3] = [60_000, 240_000, 960_000];

/// How many relays may die while they deliver a message.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DeathLimit {
    /// The number of deaths after which the message is held, or tried alone.
    pub(crate) deaths: NonZeroU32,
    pub(crate) tries_alone: bool,
}

impl DeathLimit {
    /// Returns the pause in milliseconds if a message is tried alone after so many `deaths`.
    pub(super) fn pause_ms(self, deaths: u32) -> Option<u64> {
        let tries = deaths.checked_sub(self.deaths.get()).filter(|_| self.tries_alone)?;
        PAUSES_MS.get(usize::try_from(tries).ok()?).copied()
    }
}

/// A suspect that a relay is attempting.
#[derive(Debug)]
struct Attempt {
    relay: String,
    id: MessageId,
    /// When it was assigned, in milliseconds on the monotonic clock.
    since_ms: u64,
    is_alone: bool,
}

#[derive(Debug, Default)]
pub(super) struct Isolation(Vec<Attempt>);

impl Isolation {
    /// Forgets the suspects that are no longer leased, or were assigned at least `ALONE_MS` ago.
    pub(super) fn expire(&mut self, now_ms: u64, is_leased: impl Fn(MessageId) -> bool) {
        self.0.retain(|attempt| now_ms.saturating_sub(attempt.since_ms) < ALONE_MS && is_leased(attempt.id));
    }

    /// Adds the rule of one suspect per relay to `limits`.
    pub(super) fn limits<'a>(&'a mut self, limits: &'a impl Limits, now_ms: u64) -> impl Limits {
        Isolating { limits, isolation: RefCell::new(self), now_ms }
    }
}

struct Isolating<'a, L> {
    limits: &'a L,
    isolation: RefCell<&'a mut Isolation>,
    now_ms: u64,
}

impl<L: Limits> Limits for Isolating<'_, L> {
    fn of(&self, destination: &str) -> Limit {
        self.limits.of(destination)
    }

    fn suits(&self, relay: &str, destination: &str, sender: &SenderKey) -> bool {
        let is_in_the_way = |attempt: &Attempt| {
            let is_recent = self.now_ms.saturating_sub(attempt.since_ms) < ISOLATION_MS;
            attempt.relay == relay && (is_recent || attempt.is_alone || sender.is_tried_alone)
        };
        let occupied = sender.is_suspect && self.isolation.borrow().0.iter().any(is_in_the_way);
        !occupied && self.limits.suits(relay, destination, sender)
    }

    fn assigned(&self, relay: &str, sender: &SenderKey, id: MessageId) {
        if sender.is_suspect {
            let attempt =
                Attempt { relay: relay.to_owned(), id, since_ms: self.now_ms, is_alone: sender.is_tried_alone };
            self.isolation.borrow_mut().0.push(attempt);
        }
    }
}
