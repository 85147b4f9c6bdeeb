//! Follows a group through every membership that the rebalancer gives it, in a cluster with zones.
use super::*;
use proptest::{prelude::*, sample::subsequence};
use std::collections::{BTreeMap, BTreeSet};

/// The zone of each node, by node id.
const ZONES: &str = "aaaabbbcccdde";
const LAST_LOG: u64 = 1000;

fn zones() -> Zones {
    (0..).zip(ZONES.chars().map(String::from)).collect()
}

fn survives_zone_loss(voters: &BTreeSet<u64>) -> bool {
    ZONES.chars().all(|lost| {
        let nodes = (0..).zip(ZONES.chars());
        let left = nodes.filter(|(id, zone)| voters.contains(id) && *zone != lost);
        left.count() * 2 > voters.len()
    })
}

/// A group whose leader performs every task at once.
struct Model {
    leader: u64,
    voters: BTreeSet<u64>,
    learners: BTreeSet<u64>,
}

impl Model {
    /// Performs the next task while the nodes in `lagging` have not caught up. Returns whether
    /// there was one.
    fn step(&mut self, wanted: &BTreeSet<u64>, lagging: &[u64]) -> bool {
        let matched: BTreeMap<u64, u64> =
            self.voters.union(&self.learners).map(|n| (*n, if lagging.contains(n) { 1 } else { LAST_LOG })).collect();
        let view = GroupView {
            voters: self.voters.clone(),
            learners: self.learners.clone(),
            responsive: matched.keys().copied().collect(),
            matched,
            last_log: LAST_LOG,
            uniform: true,
            quorum: true,
            ..GroupView::default()
        };
        let wanted = Wanted { voters: wanted.clone(), learners: BTreeSet::new() };
        match next(self.leader, &wanted, &zones(), &view) {
            Task::Nothing | Task::Copying | Task::Take(MembershipStep::Finish) => return false,
            Task::HandOver(successors) => self.leader = successors[0],
            Task::Take(MembershipStep::AddLearner(n)) => self.learners.extend([n]),
            Task::Take(MembershipStep::RemoveLearner(n)) => self.learners.retain(|l| *l != n),
            Task::Take(MembershipStep::RemoveVoter(n)) => self.voters.retain(|v| *v != n),
            Task::Take(MembershipStep::Promote(Promotion { nodes, instead_of })) => {
                self.learners.retain(|l| !nodes.contains(l));
                self.voters.retain(|v| Some(*v) != instead_of);
                self.voters.extend(nodes);
            }
        }
        assert!(self.voters.contains(&self.leader));
        true
    }
}

fn nodes() -> Vec<u64> {
    (0..).take(ZONES.len()).collect()
}

/// Generates a series of placements of one group, whose replication factor never falls.
fn placements() -> impl Strategy<Value = Vec<BTreeSet<u64>>> {
    let factor = prop::sample::select(vec![3usize, 3, 5, 7]);
    let voters = factor.prop_flat_map(|n| subsequence(nodes(), n).prop_map(BTreeSet::from_iter));
    prop::collection::vec(voters, 2..8).prop_map(|mut all| {
        all.sort_by_key(BTreeSet::len);
        all
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    /// The placement may change again at any step, and any nodes may lag. A group never loses its
    /// spread while the placement has it, and in the end it matches the placement.
    #[test]
    fn no_membership_on_the_way_between_spread_placements_depends_on_one_zone(
        placements in placements(),
        lags in prop::collection::vec(prop::collection::vec(subsequence(nodes(), 0..5), 0..10), 8),
    ) {
        let mut group = Model {
            leader: placements[0].first().copied().unwrap_or_default(),
            voters: placements[0].clone(),
            learners: BTreeSet::new(),
        };
        let mut step = |wanted: &BTreeSet<u64>, lagging: &[u64]| {
            let before = group.voters.clone();
            let acted = group.step(wanted, lagging);
            if survives_zone_loss(&before) && survives_zone_loss(wanted) {
                let after = &group.voters;
                assert!(survives_zone_loss(after), "{before:?}, {after:?}, {wanted:?}");
            }
            acted
        };
        for (wanted, lags) in placements.iter().zip(&lags) {
            for lagging in lags {
                step(wanted, lagging);
            }
        }
        let last = &placements[placements.len() - 1];
        prop_assert!((0..50).any(|_| !step(last, &[])), "the steps never end");
        prop_assert_eq!(&group.voters, last);
        prop_assert!(group.learners.is_empty());
    }
}
