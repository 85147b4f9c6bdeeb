//! Chooses which learners become voters next, so that no zone gains a blocking share of the votes
//! on the way from one spread membership to another.
//!
//! Take voters a1, b1 and c1 in the zones a, b and c:
//!
//! - On the way to a2, b2 and c1, node a2 must replace a1. If it replaced b1, zone a would hold a
//!   majority for as long as b2 is being copied.
//! - On the way to five voters, a2 and b2 must be promoted together. With a2 alone, the loss of
//!   zone a would leave two of four votes.
//!
//! Such a step always exists once all missing voters have caught up, though it may need another
//! leader. Joint consensus needs a majority of both the old and the new voters, so the change
//! itself survives the loss of a zone if both memberships do.
use crate::raft::GroupView;
use sealane_state_machine::cluster::placement::Zones;
use std::collections::BTreeSet;

/// A change that makes learners voters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Promotion {
    pub(super) nodes: Vec<u64>,
    /// The voter that leaves the group in the same change.
    pub(super) instead_of: Option<u64>,
}

/// The state of a group from which its leader chooses a [`Promotion`].
pub(super) struct Candidates<'a> {
    pub(super) leader: u64,
    /// The wanted voters that are learners, have caught up, and are available.
    pub(super) ready: &'a [u64],
    pub(super) wanted: &'a BTreeSet<u64>,
    pub(super) zones: &'a Zones,
    pub(super) view: &'a GroupView,
}

impl Candidates<'_> {
    /// Returns the promotion of one learner in place of an unwanted voter other than the leader.
    /// It prefers to replace a voter that is silent or not in sync, and then one in a crowded zone.
    pub(super) fn replacement(&self) -> Option<Promotion> {
        let all = self
            .ready
            .iter()
            .flat_map(|node| self.replaceable().map(|old| Promotion { nodes: vec![*node], instead_of: Some(old) }));
        all.filter(|p| self.keeps_spread(p)).min_by_key(|p| {
            let available = |old| self.view.is_available(old);
            let crowding = self.zones.max_per_zone(&self.voters_after(p));
            (p.instead_of.is_some_and(available), crowding)
        })
    }

    /// Returns the promotion of one learner, or else of two, without the removal of a voter.
    pub(super) fn addition(&self) -> Option<Promotion> {
        let vacant = self.wanted.len().saturating_sub(self.view.voters.len());
        if vacant == 0 && self.replaceable().next().is_some() {
            return None;
        }
        let singles = self.ready.iter().map(|node| vec![*node]);
        let pairs = self.ready.iter().flat_map(|first| {
            let later = self.ready.iter().filter(move |second| *second > first);
            later.map(|second| vec![*first, *second])
        });
        singles
            .chain(pairs.filter(|_| vacant >= 2))
            .map(|nodes| Promotion { nodes, instead_of: None })
            .find(|p| self.keeps_spread(p))
    }

    fn replaceable(&self) -> impl Iterator<Item = u64> {
        let unwanted = self.view.voters.difference(self.wanted).copied();
        unwanted.filter(|n| *n != self.leader)
    }

    fn voters_after(&self, promotion: &Promotion) -> Vec<u64> {
        let all = self.view.voters.iter().chain(&promotion.nodes).copied();
        all.filter(|n| Some(*n) != promotion.instead_of).collect()
    }

    /// Returns whether the group survives the loss of a zone after `promotion`, or else does not
    /// now or will not in the end, so that there is nothing to protect.
    fn keeps_spread(&self, promotion: &Promotion) -> bool {
        let survives = |voters: &BTreeSet<u64>| {
            let voters: Vec<u64> = voters.iter().copied().collect();
            self.zones.survives_zone_loss(&voters)
        };
        self.zones.survives_zone_loss(&self.voters_after(promotion))
            || !survives(&self.view.voters)
            || !survives(self.wanted)
    }
}
