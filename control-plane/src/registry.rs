//! The node registry, as the local replica of the metadata group has it: the nodes, the desired
//! placement, and the reported membership of each group.
mod zone_spread;

use sealane_state_machine::{cluster::placement::Zones, queries};
use sealane_store::GroupStore;
use sealane_types::GroupId;
use sealane_wire::v1::{self, node_record::State};
use std::collections::{BTreeMap, BTreeSet};

/// One revision of the registry. It is read as a whole, so that placement and nodes are consistent.
#[derive(Debug, Clone, Default)]
pub(crate) struct Registry {
    /// Log index of the last change of nodes or placement.
    pub(crate) revision: u64,
    /// Every node that was ever given an id.
    pub(crate) nodes: BTreeMap<u64, v1::NodeRecord>,
    /// Voters wanted in each group, the preferred leader first.
    pub(crate) placement: BTreeMap<GroupId, Vec<u64>>,
    /// The latest membership report from each group's leader.
    pub(crate) reports: BTreeMap<GroupId, v1::GroupReport>,
    /// The cluster record with the replication factor. `None` until this node has received the
    /// state of group 0.
    pub(crate) cluster: Option<v1::ClusterRecord>,
}

/// The desired membership of a group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Wanted {
    pub(crate) voters: BTreeSet<u64>,
    pub(crate) learners: BTreeSet<u64>,
}

impl Registry {
    /// Reads the metadata group's state.
    pub(crate) fn read(meta: &GroupStore) -> Result<Self, sealane_state_machine::TableError> {
        let reader = meta.reader();
        let placement = queries::placement(&reader)?;
        let nodes = queries::nodes(&reader)?;
        Ok(Self {
            revision: placement.revision,
            nodes: nodes.into_iter().map(|n| (n.id, n)).collect(),
            placement: placement.groups.into_iter().map(|g| (GroupId(g.group), g.nodes)).collect(),
            reports: queries::group_reports(&reader)?,
            cluster: queries::cluster(&reader)?,
        })
    }

    /// Returns the number of voters that a group needs to accept mail. While the replication factor
    /// is being raised, this is the previous factor.
    pub(crate) fn needed_replicas(&self) -> Option<u32> {
        let cluster = self.cluster.as_ref()?;
        Some(match cluster.assured_replicas {
            0 => cluster.replicas,
            before => before,
        })
    }

    /// Returns the desired replication factor, which applies once there are enough nodes.
    pub(crate) fn wanted_replicas(&self) -> u32 {
        let cluster = self.cluster.as_ref();
        cluster.map_or(0, |c| c.replicas.max(c.wanted_replicas))
    }

    fn living_nodes(&self) -> u32 {
        let living = |n: &&v1::NodeRecord| matches!(n.state(), State::Active | State::Spare | State::Leaving);
        let nodes = self.nodes.values().filter(living).count();
        u32::try_from(nodes).unwrap_or(u32::MAX)
    }

    /// Returns whether there are fewer nodes than required replicas, so that no mail is accepted. A lost
    /// node counts, because it stays a voter until another takes its place.
    pub(crate) fn is_short(&self) -> bool {
        let lost = self.nodes.values().filter(|n| n.state() == State::Lost).count();
        let lost = u32::try_from(lost).unwrap_or(u32::MAX);
        Some(self.living_nodes().saturating_add(lost)) < self.needed_replicas()
    }

    /// Describes, for operators, a shortage of nodes for the desired replication factor.
    pub(crate) fn shortage(&self) -> Option<String> {
        let wanted = self.wanted_replicas();
        let nodes = self.living_nodes();
        (nodes < wanted).then(|| {
            let s = if nodes == 1 { "" } else { "s" };
            format!("{wanted} copies wanted, {nodes} node{s}")
        })
    }

    pub(crate) fn state(&self, node: u64) -> State {
        self.nodes.get(&node).map_or(State::Unspecified, v1::NodeRecord::state)
    }

    /// Returns whether a node is lost or removed. Its Raft requests are refused, because it may be
    /// running on an old copy of its volume.
    pub(crate) fn refused(&self, node: u64) -> bool {
        matches!(self.state(node), State::Lost | State::Removed)
    }

    /// Returns the desired membership of a group. In the metadata group, every other live node is a
    /// learner.
    pub(crate) fn wanted(&self, group: GroupId) -> Wanted {
        let placed = self.placement.get(&group).into_iter().flatten();
        let voters: BTreeSet<u64> = placed.copied().collect();
        let reads = |n: &&v1::NodeRecord| {
            matches!(n.state(), State::Spare | State::Active | State::Leaving) && !voters.contains(&n.id)
        };
        let learners = if group == GroupId::META {
            self.nodes.values().filter(reads).map(|n| n.id).collect()
        } else {
            BTreeSet::new()
        };
        Wanted { voters, learners }
    }

    /// Returns the zones of all nodes. That includes removed ones, which may still be voters.
    pub(crate) fn zones(&self) -> Zones {
        Zones::of(self.nodes.values())
    }

    /// Returns the group's preferred leader.
    pub(crate) fn preferred(&self, group: GroupId) -> Option<u64> {
        self.placement.get(&group)?.first().copied()
    }

    /// Returns the addresses of the nodes that may lead a shard, to which relays connect.
    pub(crate) fn addresses(&self) -> Vec<String> {
        let may_lead = |n: &&v1::NodeRecord| matches!(n.state(), State::Active | State::Leaving);
        self.nodes.values().filter(may_lead).map(|n| n.address.clone()).collect()
    }

    /// Returns the addresses of all members but `node`.
    pub(crate) fn addresses_without(&self, node: u64) -> Vec<String> {
        let others = self.nodes.values().filter(|n| n.id != node && !self.refused(n.id));
        others.map(|n| n.address.clone()).collect()
    }

    /// Returns whether no node is leaving, and every group's reported voters match the current
    /// placement.
    pub(crate) fn settled(&self) -> bool {
        let is = |(group, placed): (&GroupId, &Vec<u64>)| {
            self.reports.get(group).is_some_and(|r| {
                r.revision >= self.revision
                    && r.voters.len() == placed.len()
                    && placed.iter().all(|n| r.voters.contains(n))
            })
        };
        let leaving = self.nodes.values().any(|n| n.state() == State::Leaving);
        !leaving && self.placement.iter().all(is)
    }

    /// Returns whether `node` is neither placed in `group` nor among its reported members.
    ///
    /// `membership` is the index of the latest membership in the node's own log. If that is newer
    /// than the report, the answer is `false`, because the leader may have died before reporting
    /// it.
    pub(crate) fn left_out(&self, group: GroupId, node: u64, membership: Option<u64>) -> bool {
        let placed = self.placement.get(&group).is_some_and(|p| p.contains(&node));
        let reported = self.reports.get(&group).is_some_and(|r| {
            !r.voters.contains(&node) && !r.learners.contains(&node) && membership <= Some(r.membership_index)
        });
        reported && !placed
    }

    /// Returns the number of a group's reported voters that are neither lost nor removed. A lost
    /// node stays in the report until it is replaced.
    pub(crate) fn living(&self, group: GroupId) -> usize {
        let voters = self.reports.get(&group).map(|r| &r.voters);
        voters.into_iter().flatten().filter(|n| !self.refused(**n)).count()
    }

    /// Returns how many shards `node` holds and how many it leads, according to the leaders'
    /// reports.
    pub(crate) fn actual(&self, node: u64) -> (usize, usize) {
        let shards = || self.reports.iter().filter(|(g, _)| **g != GroupId::META);
        (shards().filter(|(_, r)| r.voters.contains(&node)).count(), shards().filter(|(_, r)| r.leader == node).count())
    }

    /// Returns how many shards `node` should hold and how many it should lead, according to the
    /// placement.
    pub(crate) fn planned(&self, node: u64) -> (usize, usize) {
        let shards = || self.placement.iter().filter(|(g, _)| **g != GroupId::META);
        (
            shards().filter(|(_, p)| p.contains(&node)).count(),
            shards().filter(|(_, p)| p.first() == Some(&node)).count(),
        )
    }

    /// Describes a node's state for operators.
    pub(crate) fn describe_state(&self, node: u64) -> String {
        match self.state(node) {
            State::Active => "active".to_owned(),
            State::Spare => "spare".to_owned(),
            State::Leaving => format!("leaving ({} replicas left)", self.actual(node).0),
            State::Lost => "lost".to_owned(),
            State::Removed => "removed".to_owned(),
            State::Unspecified => "unknown".to_owned(),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn registry(nodes: &[(u64, State)], placement: &[(u32, &[u64])]) -> Registry {
        let record = |(id, state): &(u64, State)| {
            let mut n =
                v1::NodeRecord { id: *id, name: format!("n{id}"), address: format!("a{id}:1"), ..Default::default() };
            n.set_state(*state);
            (*id, n)
        };
        Registry {
            revision: 7,
            nodes: nodes.iter().map(record).collect(),
            placement: placement.iter().map(|(g, p)| (GroupId(*g), p.to_vec())).collect(),
            reports: BTreeMap::new(),
            cluster: None,
        }
    }

    fn report(revision: u64, voters: &[u64], leader: u64) -> v1::GroupReport {
        v1::GroupReport { revision, leader, voters: voters.to_vec(), ..Default::default() }
    }

    const FOUR: [(u64, State); 5] =
        [(1, State::Active), (2, State::Active), (3, State::Leaving), (4, State::Spare), (5, State::Removed)];

    #[test]
    fn all_who_read_the_metadata_group_are_its_learners() {
        let r = registry(&FOUR, &[(0, &[1, 2]), (1, &[2, 1])]);
        let meta = r.wanted(GroupId::META);
        assert_eq!(meta.voters, BTreeSet::from([1, 2]));
        assert_eq!(meta.learners, BTreeSet::from([3, 4]));
        assert_eq!(r.wanted(GroupId(1)).learners, BTreeSet::new());
        assert_eq!(r.preferred(GroupId(1)), Some(2));
    }

    #[test]
    fn relays_get_the_addresses_of_possible_leaders() {
        let r = registry(&FOUR, &[]);
        assert_eq!(r.addresses(), ["a1:1", "a2:1", "a3:1"]);
    }

    #[test]
    fn settled_means_that_every_leader_reported_on_this_revision() {
        let mut r = registry(&FOUR[..2], &[(0, &[1, 2]), (1, &[2, 1])]);
        assert!(!r.settled());
        r.reports.insert(GroupId(0), report(7, &[1, 2], 1));
        r.reports.insert(GroupId(1), report(6, &[1, 2], 2));
        assert!(!r.settled(), "of an older revision");
        r.reports.insert(GroupId(1), report(7, &[1, 2], 2));
        assert!(r.settled());
        assert_eq!((r.actual(2), r.planned(2)), ((1, 1), (1, 1)));
    }

    #[test]
    fn a_lost_voter_counts_no_more_though_nobody_took_its_place_yet() {
        let mut r = registry(&FOUR, &[(1, &[1, 2, 4])]);
        assert_eq!(r.living(GroupId(1)), 0, "nothing was said");
        r.reports.insert(GroupId(1), report(7, &[1, 2, 5], 1));
        assert_eq!(r.living(GroupId(1)), 2);
        r.reports.insert(GroupId(1), report(7, &[1, 2, 4], 1));
        assert_eq!(r.living(GroupId(1)), 3);
    }

    #[test]
    fn a_node_is_left_out_once_a_leader_says_so() {
        let mut r = registry(&FOUR, &[(1, &[1, 2])]);
        assert!(!r.left_out(GroupId(1), 3, None), "nothing was said");
        r.reports.insert(GroupId(1), report(7, &[1, 2, 3], 1));
        assert!(!r.left_out(GroupId(1), 3, None));
        assert_eq!(r.describe_state(3), "leaving (1 replicas left)");
        r.reports.insert(GroupId(1), report(7, &[1, 2], 1));
        assert!(r.left_out(GroupId(1), 3, None));
        assert!(!r.left_out(GroupId(1), 2, None));
        assert!(r.refused(5) && !r.refused(3));
    }

    #[test]
    fn a_node_that_knows_a_later_membership_than_was_reported_is_not_left_out() {
        let mut r = registry(&FOUR, &[(1, &[1, 2])]);
        let reported = v1::GroupReport { membership_index: 50, ..report(7, &[1, 2], 1) };
        r.reports.insert(GroupId(1), reported);
        assert!(r.left_out(GroupId(1), 3, None), "it was emptied");
        assert!(r.left_out(GroupId(1), 3, Some(50)));
        // The leader made this node a voter but died before reporting it, so its vote may be
        // needed.
        assert!(!r.left_out(GroupId(1), 3, Some(51)));
    }

    #[test]
    fn a_shortage_of_nodes_is_described_in_numbers() {
        let mut r = registry(&FOUR[..1], &[]);
        assert_eq!(r.shortage(), None, "nothing is known yet");
        let mut cluster = v1::ClusterRecord { replicas: 1, ..Default::default() };
        r.cluster = Some(cluster.clone());
        assert_eq!(r.shortage(), None);
        cluster.wanted_replicas = 3;
        r.cluster = Some(cluster.clone());
        let reported = r.shortage();
        assert_eq!(reported.as_deref(), Some("3 copies wanted, 1 node"));
        assert!(!r.is_short(), "one copy takes mail");
        cluster = v1::ClusterRecord { replicas: 3, ..Default::default() };
        r.cluster = Some(cluster.clone());
        assert!(r.is_short());
        cluster.assured_replicas = 1;
        r.cluster = Some(cluster);
        assert_eq!((r.needed_replicas(), r.wanted_replicas()), (Some(1), 3));
    }
}
