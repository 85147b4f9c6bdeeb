//! Tracks how many more leases each relay can take (its credits), and chooses the relay for a
//! delivery.
use crate::names::{Name, Names};
use std::{
    collections::BTreeMap,
    ops::Bound::{Excluded, Unbounded},
};

/// The placeholder for "no relay".
pub(crate) const NO_RELAY: Name = Name::MAX;

/// The connected relays and their credits.
#[derive(Debug, Default)]
pub(crate) struct Relays {
    /// Interned relay names, including disconnected relays that an item or a destination still
    /// refers to.
    pub(crate) names: Names,
    credits: BTreeMap<Name, u32>,
}

impl Relays {
    /// Sets the number of additional leases that a relay can take, and registers the relay if it is
    /// new.
    pub(crate) fn set(&mut self, name: &str, credits: u32) {
        let known = self.names.find(name).filter(|n| self.credits.contains_key(n));
        let n = known.unwrap_or_else(|| self.names.take(name));
        self.credits.insert(n, credits);
    }

    /// Unregisters a relay that has disconnected.
    pub(crate) fn remove(&mut self, name: &str) {
        if let Some(n) = self.names.find(name)
            && self.credits.remove(&n).is_some()
        {
            self.names.drop_one(n);
        }
    }

    /// Moves the reference of a limiter's `last_worker` from one relay to another.
    pub(crate) fn exchange(&mut self, old: Option<Name>, new: Name) {
        self.names.again(new);
        self.release(old);
    }

    /// Releases the reference that a limiter's `last_worker` held.
    pub(crate) fn release(&mut self, relay: Option<Name>) {
        if let Some(relay) = relay {
            self.names.drop_one(relay);
        }
    }

    /// Returns how many more leases a relay can take, or 0 if it is unknown.
    pub(crate) fn credits(&self, name: &str) -> u32 {
        let n = self.names.find(name);
        n.and_then(|n| self.credits.get(&n).copied()).unwrap_or(0)
    }

    fn is_able(&self, relay: Name) -> bool {
        self.credits.get(&relay).is_some_and(|c| *c > 0)
    }

    /// Returns the id of the named relay if it has credit left.
    pub(crate) fn able(&self, name: &str) -> Option<Name> {
        self.names.find(name).filter(|n| self.is_able(*n))
    }

    /// Whether any relay has credit left.
    pub(crate) fn any_able(&self) -> bool {
        self.credits.values().any(|c| *c > 0)
    }

    /// Returns the credit that all relays together have left.
    pub(crate) fn free_credits(&self) -> u64 {
        self.credits.values().map(|c| u64::from(*c)).sum()
    }

    /// Whether any relay satisfies `suits`. If `able` is true, only relays with credit count.
    pub(crate) fn some(&self, able: bool, suits: impl Fn(&str) -> bool) -> bool {
        let mut all = self.credits.iter().filter(|(_, c)| !able || **c > 0);
        all.any(|(w, _)| suits(self.names.get(*w)))
    }

    /// Whether no relay is connected.
    pub(crate) fn nobody(&self) -> bool {
        self.credits.is_empty()
    }

    /// Spends one of the relay's credits on a new lease.
    pub(crate) fn spend(&mut self, relay: Name) {
        if let Some(c) = self.credits.get_mut(&relay) {
            *c = c.saturating_sub(1);
        }
    }

    /// Chooses a relay that has credit and satisfies `suits`: the one that has the body cached
    /// (`prefer`), else the one that served the destination last, else the one with the most
    /// credits.
    ///
    /// While the destination `refuses` attempts, the relays are tried round-robin instead, because
    /// it may be blocking the IP address of just one of them.
    pub(crate) fn choose(
        &self,
        prefer: Name,
        last: Option<Name>,
        refuses: bool,
        suits: impl Fn(&str) -> bool,
    ) -> Option<Name> {
        let able = |w: &Name| self.is_able(*w) && suits(self.names.get(*w));
        if let Some(last) = last
            && refuses
        {
            let after = self.credits.range((Excluded(last), Unbounded));
            let turn = after.chain(self.credits.range(..=last));
            return turn.map(|(w, _)| *w).find(able);
        }
        let richest = || {
            let able = self.credits.iter().filter(|(w, _)| able(w));
            able.max_by_key(|(_, c)| **c).map(|(w, _)| *w)
        };
        Some(prefer).filter(able).or_else(|| last.filter(able)).or_else(richest)
    }
}
