//! The node registry: every node that ever joined, its state, and the resulting replica placement.
use crate::{
    cluster::placement::{Placement, Zones, place},
    queries,
    records::put,
    step::{ApplyContext, Effect},
    tables::{Table, TableError, WriteTables},
};
use sealane_records::v1::{self, node_record::State};
use sealane_types::GroupId;
use std::collections::{BTreeMap, BTreeSet};

/// A working copy of the registry, which one log entry modifies and then writes back.
pub(super) struct Registry {
    pub(super) cluster: v1::ClusterRecord,
    /// All nodes, oldest first.
    pub(super) nodes: Vec<v1::NodeRecord>,
    /// The ids of the nodes whose records must be written back.
    pub(super) changed: BTreeSet<u64>,
    placement: Placement,
    at: u64,
}

impl Registry {
    pub(super) fn read<T: WriteTables>(
        s: &ApplyContext<'_, T>,
        cluster: v1::ClusterRecord,
    ) -> Result<Self, TableError> {
        let placement = queries::placement(s.tables)?;
        Ok(Self {
            cluster,
            nodes: queries::nodes(s.tables)?,
            changed: BTreeSet::new(),
            placement: placement.groups.into_iter().map(|g| (g.group, g.nodes)).collect(),
            at: s.index,
        })
    }

    pub(super) fn newest(&self, is: impl Fn(&v1::NodeRecord) -> bool) -> Option<v1::NodeRecord> {
        self.nodes.iter().rev().find(|n| is(n)).cloned()
    }
    pub(super) fn oldest(&self, is: impl Fn(&v1::NodeRecord) -> bool) -> Option<v1::NodeRecord> {
        self.nodes.iter().find(|n| is(n)).cloned()
    }
    pub(super) fn count(&self, state: State) -> usize {
        self.nodes.iter().filter(|n| n.state() == state).count()
    }
    pub(super) fn replicas(&self) -> usize {
        usize::try_from(self.cluster.replicas).unwrap_or(usize::MAX)
    }

    /// Returns the spare to activate next: the oldest of those whose zone has the fewest nodes with
    /// replicas, not counting the node that it `replaces`.
    pub(super) fn best_spare(&self, replaces: Option<u64>) -> Option<v1::NodeRecord> {
        let zones = Zones::of(&self.nodes);
        let mut holders = holders(&self.nodes);
        holders.retain(|id| Some(*id) != replaces);
        let spares = self.nodes.iter().filter(|n| n.state() == State::Spare);
        let best = spares.min_by_key(|n| (zones.sharing(n.id, &holders), n.zone.is_empty()));
        best.cloned()
    }

    /// Finds a node by name, preferring one that is not removed. If no node has that name, tries it
    /// as a node id.
    pub(super) fn find(&self, name: &str) -> Option<v1::NodeRecord> {
        let named = |n: &v1::NodeRecord| n.name == name;
        self.newest(|n| named(n) && n.state() != State::Removed).or_else(|| self.newest(named)).or_else(|| {
            let id = name.parse::<u64>().ok()?;
            self.newest(|n| n.id == id)
        })
    }

    pub(super) fn set(&mut self, id: u64, state: State) {
        let at = self.at;
        if let Some(n) = self.nodes.iter_mut().find(|n| n.id == id) {
            n.set_state(state);
            n.changed_at = at;
            self.changed.insert(id);
        }
    }

    pub(super) fn add(&mut self, node: v1::NodeRecord) {
        self.changed.insert(node.id);
        self.nodes.push(node);
        self.nodes.sort_by_key(|n| n.id);
    }

    /// Removes node `old` permanently, and assigns all of its replicas to node `new`.
    pub(super) fn transfer_replicas(&mut self, old: u64, new: u64) {
        self.set(old, State::Removed);
        self.set(new, State::Active);
        if let Some(n) = self.nodes.iter_mut().find(|n| n.id == new) {
            n.replaces = old;
        }
        for id in self.placement.values_mut().flatten().filter(|id| **id == old) {
            *id = new;
        }
    }

    /// Recomputes the placement, and writes it together with the changed node records.
    pub(super) fn write<T: WriteTables>(self, s: &mut ApplyContext<'_, T>) {
        let shards = self.cluster.shards;
        let replicas = self.cluster.replicas;
        let holders = holders(&self.nodes);
        let zones = Zones::of(&self.nodes);
        let placement = place(&holders, &zones, shards, replicas, &self.placement);
        for n in self.nodes.iter().filter(|n| self.changed.contains(&n.id)) {
            put(s.tables, Table::Node, &n.id.to_be_bytes(), n);
        }
        put(s.tables, Table::Placement, b"", &placement_record(self.at, placement));
        s.effects.push(Effect::Nodes);
    }
}

/// Returns the ids of the nodes that replicas are placed on (active or lost), oldest first.
pub(super) fn holders(nodes: &[v1::NodeRecord]) -> Vec<u64> {
    let holds = |n: &&v1::NodeRecord| matches!(n.state(), State::Active | State::Lost);
    nodes.iter().filter(holds).map(|n| n.id).collect()
}

fn placement_record(revision: u64, placement: Placement) -> v1::PlacementRecord {
    let groups = placement.into_iter().map(|(group, nodes)| v1::GroupPlacement { group, nodes }).collect();
    v1::PlacementRecord { revision, groups }
}

/// Returns a group that would lose its quorum if `node` were lost in addition to the nodes that are
/// already lost or removed.
pub(super) fn group_losing_quorum(
    r: &Registry,
    reports: &BTreeMap<GroupId, v1::GroupReport>,
    node: &v1::NodeRecord,
) -> Option<GroupId> {
    let is_gone = |id: &&u64| {
        let other = r.nodes.iter().find(|n| n.id == **id);
        **id == node.id || other.is_none_or(|n| matches!(n.state(), State::Lost | State::Removed))
    };
    let active = node.state() == State::Active;
    let mut voted = reports.iter().filter(|(_, report)| active && report.voters.contains(&node.id));
    let lost = voted.find(|(_, report)| {
        let lost = report.voters.iter().filter(is_gone).count();
        (report.voters.len() - lost) * 2 <= report.voters.len()
    });
    lost.map(|(group, _)| *group)
}

pub(super) fn allocated(c: &v1::ClusterRecord, node_id: u64) -> v1::NodeAllocated {
    v1::NodeAllocated { node_id, cluster_id: c.cluster_id.clone(), shards: c.shards, replicas: c.replicas }
}
