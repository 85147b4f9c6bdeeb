//! Describes the replicas that are not in sync, for `sealane`, `doctor` and the console.
use crate::status::{group_name, placed};
use sealane_wire::{
    Redundancy,
    v1::{self, replica_status::State},
};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the keyword for a replica's state in tables and JSON.
pub fn state_name(state: State) -> &'static str {
    match state {
        State::InSync => "in-sync",
        State::Lagging => "lagging",
        State::Snapshot => "snapshot",
        State::Silent => "silent",
        State::NoSpace => "no-space",
        State::Pending => "pending",
        State::Unspecified => "unknown",
    }
}

/// Says how many more nodes may fail.
pub fn describe_redundancy(redundancy: Redundancy) -> String {
    match redundancy {
        Redundancy::NoMajority => "no node may fail now: a group has no majority in sync".into(),
        Redundancy::Unknown => "it is unknown how many nodes may fail: a leader was not reached, \
            has just been elected, or runs an older release"
            .into(),
        Redundancy::Tolerates(0) => "no node may fail now".into(),
        Redundancy::Tolerates(1) => "1 node may fail now".into(),
        Redundancy::Tolerates(nodes) => format!("{nodes} nodes may fail now"),
    }
}

/// Returns the name of a control-plane node, or its id if `nodes` lacks it.
pub fn node_name(nodes: &[v1::NodeInfo], id: u64) -> String {
    let node = nodes.iter().find(|node| node.node_id == id);
    node.map_or_else(|| format!("node {id}"), |node| node.name.clone())
}

/// The replicas of one node that are not in sync.
#[derive(Debug, Default)]
pub struct OutOfSync {
    groups: Vec<String>,
    states: BTreeSet<State>,
}

impl OutOfSync {
    /// Collects them by node id. A learner that is catching up is left out, because every new
    /// replica begins so.
    pub fn by_node<'a>(groups: impl IntoIterator<Item = &'a v1::GroupStatus>) -> BTreeMap<u64, Self> {
        let mut nodes = BTreeMap::<u64, Self>::new();
        for group in groups {
            let members = group.voters.iter().chain(&group.learners);
            for replica in members.filter_map(|id| group.out_of_sync(*id)) {
                let is_stalled = matches!(replica.state(), State::Silent | State::NoSpace);
                if is_stalled || group.voters.contains(&replica.node_id) {
                    let node = nodes.entry(replica.node_id).or_default();
                    node.groups.push(group_name(group));
                    node.states.insert(replica.state());
                }
            }
        }
        nodes
    }

    /// Returns a sentence about the node `name`, with the groups and the cause.
    pub fn describe(&self, name: &str) -> String {
        let groups = self.groups.join(", ");
        let (cause, _) = self.cause_and_advice();
        format!("{name} is not in sync in {groups}: {cause}")
    }

    /// Returns what an administrator can do.
    pub fn advice(&self) -> &'static str {
        self.cause_and_advice().1
    }

    /// Explains the most serious of the states, which usually causes the others.
    fn cause_and_advice(&self) -> (&'static str, &'static str) {
        if self.states.contains(&State::NoSpace) {
            ("its volume is full", "enlarge its volume, and it catches up by itself")
        } else if self.states.contains(&State::Silent) {
            (
                "it does not answer heartbeats",
                "unless it is just starting, check its disk for hanging syncs, then its load and network",
            )
        } else if self.states.contains(&State::Snapshot) {
            ("it is being sent a snapshot", "wait for the transfer before you stop another node")
        } else if self.states.iter().eq([&State::Pending]) {
            ("it has not answered the new leader yet", "check again in a few seconds")
        } else {
            (
                "it has not acknowledged recent entries",
                "check its disk and network, unless its lag in sealane cluster status is falling",
            )
        }
    }
}

/// Says which nodes delay the membership change of the node `changed`, one line for each.
pub fn obstacles(groups: &[v1::GroupStatus], nodes: &[v1::NodeInfo], changed: u64) -> Vec<String> {
    let moving = || groups.iter().filter(|group| !placed(group));
    let mut lines = Vec::new();
    for (id, replicas) in OutOfSync::by_node(moving()) {
        if moving().any(|group| group.wanted.contains(&id)) {
            lines.push(replicas.describe(&node_name(nodes, id)));
        }
    }
    let dependent = moving().filter(|g| !g.wanted.contains(&changed) && g.depends_on(changed));
    let dependent: Vec<String> = dependent.map(group_name).collect();
    if !dependent.is_empty() {
        lines.push(format!(
            "{} would have no majority in sync without {}: keep it running",
            dependent.join(", "),
            node_name(nodes, changed)
        ));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::{State::*, *};

    /// Builds the status of a group in which the learner 4 is to replace the voter 3.
    fn moving(group: u32, states: [State; 4]) -> v1::GroupStatus {
        let replica = |(state, node_id): (State, u64)| v1::ReplicaStatus { node_id, state: state.into(), lag: None };
        v1::GroupStatus {
            group,
            quorum: true,
            voters: vec![1, 2, 3],
            learners: vec![4],
            wanted: vec![1, 2, 4],
            replicas: states.into_iter().zip(1..).map(replica).collect(),
            ..Default::default()
        }
    }

    #[test]
    fn a_removal_names_each_node_that_delays_it_with_the_most_serious_cause() {
        let groups = [
            moving(0, [InSync, Lagging, InSync, InSync]),
            moving(1, [InSync, NoSpace, InSync, InSync]),
            moving(2, [InSync, InSync, InSync, Silent]),
        ];
        let expected = [
            "node 2 is not in sync in meta, shard 1: its volume is full",
            "node 4 is not in sync in shard 2: it does not answer heartbeats",
            "meta, shard 1 would have no majority in sync without node 3: keep it running",
        ];
        assert_eq!(obstacles(&groups, &[], 3), expected);
    }

    #[test]
    fn neither_a_dead_node_that_leaves_nor_a_learner_that_catches_up_is_an_obstacle() {
        let groups = [moving(1, [InSync, InSync, Silent, Snapshot])];
        assert_eq!(obstacles(&groups, &[], 3), [""; 0]);
    }
}
