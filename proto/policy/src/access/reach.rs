//! Determines whether a rule matches a recipient directly, or through an address behind an alias.
//!
//! A rule that refuses applies behind an alias too, or the alias would lead around it. A rule that
//! accepts or slows one address behind an alias exempts only that address from later rules, because
//! the alias may have other members. A rule with `followAliases: false` sees no address behind an alias.
use super::rule::Rule;
use crate::{CanonicalAddress, Facts, PolicySnapshot};
use sealane_types::{Mailbox, ReversePath};
use std::{borrow::Cow, collections::BTreeSet};

/// The addresses of one RCPT command, as rules compare them.
#[derive(Debug)]
pub(crate) struct Addresses<'a> {
    /// `None` for the null reverse-path.
    pub(super) from: Option<CanonicalAddress>,
    /// The address that the client named, and then those behind it.
    pub(super) to: Cow<'a, [CanonicalAddress]>,
}

impl<'a> Addresses<'a> {
    /// `to` is the recipient, followed by every address that its mail passes.
    pub(crate) fn new(policy: &PolicySnapshot, from: &ReversePath, to: impl Into<Cow<'a, [CanonicalAddress]>>) -> Self {
        Self { from: from.mailbox().map(|from| policy.domains().canonical(from)), to: to.into() }
    }

    pub(crate) fn of(policy: &PolicySnapshot, facts: &Facts<'a>) -> Self {
        Self::new(policy, facts.from, facts.behind)
    }

    /// Returns the sender and the recipient, without following aliases.
    pub(crate) fn alone(policy: &PolicySnapshot, from: &ReversePath, to: &Mailbox) -> Self {
        Self::new(policy, from, vec![policy.domains().canonical(to)])
    }

    pub(crate) fn sender(&self) -> Option<&CanonicalAddress> {
        self.from.as_ref()
    }

    /// Returns the first address through which a rule with this reach applies.
    pub(super) fn reached(&self, reach: &Reach) -> Option<&CanonicalAddress> {
        match reach {
            Reach::Named => self.to.first(),
            Reach::Behind(positions) => self.to.get(*positions.first()?),
        }
    }
}

/// The addresses that a rule matches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Reach {
    /// The address that the client named.
    Named,
    /// Only addresses behind it, by their positions in [`crate::ServedDomains::addresses_behind`].
    Behind(Vec<usize>),
}

impl Reach {
    /// The reach of a rule that does not apply.
    pub(super) const NONE: Self = Self::Behind(Vec::new());

    /// Matches the rule's `to` patterns against `addresses`, whose first is the one the client
    /// named.
    pub(super) fn of(rule: &Rule, addresses: &[CanonicalAddress]) -> Self {
        let patterns = rule.recipients();
        let addresses = rule.visible(addresses);
        if patterns.allows(addresses.first()) {
            return Self::Named;
        }
        let positions = (1..addresses.len()).filter(|n| patterns.matches(&addresses[*n]));
        Self::Behind(positions.collect())
    }
}

/// The addresses behind an alias that earlier rules have accepted.
#[derive(Debug, Default)]
pub(super) struct Exempt(BTreeSet<usize>);

impl Exempt {
    /// Returns whether a rule with this reach has no address left to decide about.
    pub(super) fn covers(&self, reach: &Reach) -> bool {
        matches!(reach, Reach::Behind(all) if all.iter().all(|n| self.0.contains(n)))
    }

    /// Records a matching rule. Returns whether it decides for the whole recipient.
    pub(super) fn decides(&mut self, rule: &Rule, reach: &Reach) -> bool {
        match reach {
            Reach::Behind(positions) if !rule.refuses() => {
                self.0.extend(positions);
                false
            }
            _ => true,
        }
    }
}
