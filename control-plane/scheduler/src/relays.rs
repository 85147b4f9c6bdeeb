//! Relays: how many leases each of them can take, and who gets the next one.
use crate::names::{Name, Names};
use std::{
    collections::BTreeMap,
    ops::Bound::{Excluded, Unbounded},
};

/// No relay.
pub(crate) const NOBODY: Name = Name::MAX;

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Relays {
    /// Also of those that are gone, while somebody remembers them.
    pub(crate) names: Names,
    credits: BTreeMap<Name, u32>,
}

impl Relays {
    /// A relay can take `credits` leases more.
    pub(crate) fn set(&mut self, name: &str, credits: u32) {
        let known = self
            .names
            .find(name)
            .filter(|n| self.credits.contains_key(n));
        let n = known.unwrap_or_else(|| self.names.take(name));
        self.credits.insert(n, credits);
    }

    /// A relay is gone.
    pub(crate) fn remove(&mut self, name: &str) {
        if let Some(n) = self.names.find(name)
            && self.credits.remove(&n).is_some()
        {
            self.names.drop_one(n);
        }
    }

    /// Leases that a relay can take.
    pub(crate) fn credits(&self, name: &str) -> u32 {
        let n = self.names.find(name);
        n.and_then(|n| self.credits.get(&n).copied()).unwrap_or(0)
    }

    fn is_able(&self, relay: Name) -> bool {
        self.credits.get(&relay).is_some_and(|c| *c > 0)
    }

    /// The relay of that name, if it can take a lease.
    pub(crate) fn able(&self, name: &str) -> Option<Name> {
        self.names.find(name).filter(|n| self.is_able(*n))
    }

    /// Whether somebody can take a lease.
    pub(crate) fn any_able(&self) -> bool {
        self.credits.values().any(|c| *c > 0)
    }

    /// Whether one of them fits, and can take a lease if it has to be `able`.
    pub(crate) fn some(&self, able: bool, suits: impl Fn(&str) -> bool) -> bool {
        let mut all = self.credits.iter().filter(|(_, c)| !able || **c > 0);
        all.any(|(w, _)| suits(self.names.text(*w)))
    }

    /// Whether there is none.
    pub(crate) fn nobody(&self) -> bool {
        self.credits.is_empty()
    }

    /// It was given one.
    pub(crate) fn spend(&mut self, relay: Name) {
        if let Some(c) = self.credits.get_mut(&relay) {
            *c = c.saturating_sub(1);
        }
    }

    /// Who holds the body, else who served the destination last, else who has most credits. While
    /// the destination refuses they take turns: it may have something against the address of one of
    /// them. Only who `suits` is chosen.
    pub(crate) fn choose(
        &self,
        prefer: Name,
        last: Option<Name>,
        refuses: bool,
        suits: impl Fn(&str) -> bool,
    ) -> Option<Name> {
        let able = |w: &Name| self.is_able(*w) && suits(self.names.text(*w));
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
        Some(prefer)
            .filter(able)
            .or_else(|| last.filter(able))
            .or_else(richest)
    }
}
