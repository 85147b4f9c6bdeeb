//! Which voters are better placed to lead a group than this node. No I/O.
//!
//! Raft asks only that a leader can call a majority. Mail also needs calls in the other direction:
//! relays bring it to a shard's leader, and nodes and relays call the leader of group 0. A firewall
//! can block these while the leader's own calls go through.
use sealane_types::GroupId;
use sealane_wire::v1::NodeLinks;
use std::collections::{BTreeMap, BTreeSet};

/// How well a node could serve a group. The earlier fields weigh more.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Standing {
    /// Whether it and the voters that it is linked with in both directions are a majority.
    has_majority: bool,
    has_relay: bool,
    has_coordinator: bool,
}

/// The links of this node and of its peers, as one round of the peer check found them. A node that
/// is missing did not answer, is of an older release, or has just started.
pub(super) type Round = BTreeMap<u64, NodeLinks>;

/// The last two rounds of the peer check. A node outranks another only if both rounds say so,
/// because a relay that starts reaches the nodes one after another.
#[derive(Debug, Clone, Default)]
pub(crate) struct Standings {
    latest: Round,
    before: Round,
}

/// The group for which nodes are compared.
#[derive(Debug, Clone, Copy)]
pub(super) struct Electorate<'a> {
    pub(super) group: GroupId,
    pub(super) voters: &'a BTreeSet<u64>,
}

impl Electorate<'_> {
    fn is_majority(self, nodes: usize) -> bool {
        nodes * 2 > self.voters.len()
    }

    fn standing(self, round: &Round, node: u64) -> Option<Standing> {
        let links = round.get(&node)?;
        let linked = links.peers.iter().filter(|peer| self.voters.contains(peer));
        let has_majority = self.is_majority(linked.count() + 1);
        // A node without a majority could not win the election, whatever else it has.
        Some(Standing {
            has_majority,
            has_relay: has_majority && links.has_relay,
            has_coordinator: has_majority && links.has_coordinator && self.group != GroupId::META,
        })
    }
}

impl Standings {
    pub(super) fn push(&mut self, round: Round) {
        self.before = std::mem::replace(&mut self.latest, round);
    }

    /// Returns the links of `node` in the latest round.
    pub(super) fn links(&self, node: u64) -> Option<&NodeLinks> {
        self.latest.get(&node)
    }

    /// Returns whether a peer has a relay or the coordinator, and `node` has not.
    pub(super) fn lacks_what_a_peer_has(&self, node: u64) -> bool {
        self.links(node).is_some_and(|own| {
            self.latest
                .values()
                .any(|peer| (peer.has_relay && !own.has_relay) || (peer.has_coordinator && !own.has_coordinator))
        })
    }

    /// Returns whether the latest round gives a reason not to move leadership from `leader` to `node`.
    pub(super) fn is_worse(&self, of: Electorate<'_>, node: u64, leader: u64) -> bool {
        let standing = |node| of.standing(&self.latest, node);
        standing(node).zip(standing(leader)).is_some_and(|(node, leader)| node < leader)
    }

    /// Returns the voters that outrank `node`, the best first.
    pub(super) fn better_than(&self, of: Electorate<'_>, node: u64) -> Vec<u64> {
        let outranks = |other: &u64| {
            [&self.latest, &self.before].into_iter().all(|round| {
                let both = of.standing(round, *other).zip(of.standing(round, node));
                both.is_some_and(|(other, own)| other > own)
            })
        };
        let mut better: Vec<u64> = of.voters.iter().copied().filter(outranks).collect();
        better.sort_by_key(|other| std::cmp::Reverse(of.standing(&self.latest, *other)));
        better
    }

    /// Returns whether `node` should not stand for election, because the voters that outrank it can
    /// elect one of themselves. Otherwise it may be the only one that can win.
    pub(super) fn should_abstain(&self, of: Electorate<'_>, node: u64) -> bool {
        let better = self.better_than(of, node);
        let is_linked_with_the_others = |a: &u64| {
            let peers = self.links(*a).map_or(&[][..], |links| &links.peers);
            better.iter().all(|b| a == b || peers.contains(b))
        };
        of.is_majority(better.len()) && better.iter().all(is_linked_with_the_others)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn links(peers: &[u64], has_relay: bool, has_coordinator: bool) -> NodeLinks {
        NodeLinks { peers: peers.to_vec(), has_relay, has_coordinator }
    }

    /// Returns who outranks node 1 of three in `group`, and whether it abstains, after two such rounds.
    fn judged(group: u32, nodes: &[NodeLinks]) -> (Vec<u64>, bool) {
        let mut standings = Standings::default();
        let group = GroupId(group);
        let voters = &BTreeSet::from([1, 2, 3]);
        let of = Electorate { group, voters };
        standings.push((1..).zip(nodes.iter().cloned()).collect());
        assert!(standings.better_than(of, 1).is_empty(), "one round is no proof");
        standings.push((1..).zip(nodes.iter().cloned()).collect());
        (standings.better_than(of, 1), standings.should_abstain(of, 1))
    }

    #[test]
    fn a_node_that_no_majority_can_call_hands_over_and_does_not_stand() {
        let nodes = [links(&[], true, true), links(&[3], false, false), links(&[2], true, false)];
        assert_eq!(judged(0, &nodes), (vec![3, 2], true));
    }

    #[test]
    fn a_node_keeps_a_group_that_no_other_could_win() {
        let nodes = [links(&[], false, true), links(&[], true, false)];
        assert_eq!(judged(0, &nodes), (vec![], false));
    }

    #[test]
    fn a_node_without_a_relay_hands_over_but_stands_if_the_others_need_its_vote() {
        let nodes = [links(&[2, 3], false, true), links(&[1], true, true), links(&[1], true, true)];
        assert_eq!(judged(1, &nodes), (vec![2, 3], false));
    }

    #[test]
    fn a_shard_is_led_by_a_node_that_reaches_the_leader_of_group_0() {
        let nodes = [links(&[2], true, false), links(&[1, 3], true, true), links(&[2], true, true)];
        assert_eq!(judged(1, &nodes), (vec![2, 3], true));
        assert_eq!(judged(0, &nodes), (vec![], false));
    }

    #[test]
    fn nothing_moves_in_a_cluster_without_relays_or_towards_an_older_node() {
        let alike = [links(&[2, 3], false, true), links(&[1, 3], false, true)];
        assert_eq!(judged(1, &alike), (vec![], false));
        assert_eq!(judged(1, &[links(&[], false, false)]), (vec![], false));
    }
}
