//! What a survivor's volume holds, and whether it may become a cluster.
use crate::{members::bootstrap::belongs_to, registry::Registry};
use anyhow::{Context, ensure};
use sealane_state_machine::{
    backup::incarnation,
    cluster_version::{CLUSTER_VERSION, reached},
    queries,
};
use sealane_store::{LogPosition, NodeIdentity, Options, Salvage};
use sealane_types::GroupId;
use sealane_wire::v1;
use std::path::Path;

/// The state of a volume with all its log entries applied.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) identity: NodeIdentity,
    /// The other nodes that are not removed yet.
    pub(super) others: Vec<v1::NodeRecord>,
    pub(super) replicas: Vec<Replica>,
    /// The shards of which the volume has nothing.
    pub(super) missing: Vec<GroupId>,
}

/// The survivor's replica of one group.
#[derive(Debug)]
pub(super) struct Replica {
    pub(super) group: GroupId,
    pub(super) last: LogPosition,
    /// The time of its last command in Unix milliseconds, or 0 if it had none.
    pub(super) last_change_ms: u64,
    pub(super) messages: u64,
    /// Whether the group's leader last reported the survivor as a voter.
    pub(super) is_voter: bool,
}

impl Plan {
    /// Reads the volume of the node `name`, and changes no file.
    pub(super) fn read(volume: &Path, options: Options, name: &str) -> anyhow::Result<Self> {
        let (view, identity) = Salvage::open_intact(volume, options)?;
        let registry = Registry::read(&view.group(GroupId::META))?;
        let me = identity.node_id;
        belongs_to(name, me, &registry)?;
        registry.nodes.get(&me).context("this node never finished joining: use another one")?;
        ensure!(
            !registry.refused(me),
            "this node was removed from its cluster: use another one, or control-plane salvage"
        );
        let mut replicas = Vec::new();
        let mut missing = Vec::new();
        for group in (0..=identity.shards).map(GroupId) {
            let store = view.group(group);
            let Some(last) = store.applied()?.last else {
                missing.push(group);
                continue;
            };
            let tables = store.reader();
            ensure!(
                reached(&tables)? <= CLUSTER_VERSION,
                "group {group} was changed by a later version of Sealane: use that version"
            );
            let report = registry.reports.get(&group);
            replicas.push(Replica {
                group,
                last,
                last_change_ms: incarnation::last_change_ms(&tables)?,
                messages: queries::count(&tables)?,
                is_voter: report.is_none_or(|report| report.voters.contains(&me)),
            });
        }
        let others = registry.nodes.values().filter(|node| node.id != me && !registry.refused(node.id));
        Ok(Self { identity, others: others.cloned().collect(), replicas, missing })
    }
}
