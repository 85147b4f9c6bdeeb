//! Keeps suspects apart. A suspect is a message whose last relay died while it had the lease.
//!
//! A relay dies with hundreds of leases, and at most one of them is the cause. If they all moved to
//! the next relay together, they would all be held after its death. So a node leases one suspect at
//! a time to each relay. Other mail is not delayed: the scheduler queues mail by its
//! [`SenderKey`], and suspects have keys of their own.
use sealane_scheduler::{Limit, Limits, SenderKey};
use sealane_types::MessageId;
use std::{cell::RefCell, collections::BTreeMap};

/// Milliseconds after which a relay gets the next suspect although the last one is not finished. A
/// slow destination must not block the others for minutes.
const ISOLATION_MS: u64 = 2_000;

/// The suspect that each relay is attempting, and since when, in milliseconds on the monotonic
/// clock.
#[derive(Debug, Default)]
pub(super) struct Isolation(BTreeMap<String, (MessageId, u64)>);

impl Isolation {
    /// Frees the relays whose suspect is no longer leased, or was assigned at least `ISOLATION_MS`
    /// ago.
    pub(super) fn expire(&mut self, now_ms: u64, is_leased: impl Fn(MessageId) -> bool) {
        self.0.retain(|_, (id, since)| now_ms.saturating_sub(*since) < ISOLATION_MS && is_leased(*id));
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
        let occupied = sender.is_suspect && self.isolation.borrow().0.contains_key(relay);
        !occupied && self.limits.suits(relay, destination, sender)
    }

    fn assigned(&self, relay: &str, sender: &SenderKey, id: MessageId) {
        if sender.is_suspect {
            let mut isolation = self.isolation.borrow_mut();
            isolation.0.insert(relay.to_owned(), (id, self.now_ms));
        }
    }
}
