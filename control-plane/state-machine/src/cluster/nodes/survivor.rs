//! Reducing the registry to a lone survivor.
use crate::{
    queries,
    records::put,
    tables::{Table, TableError, WriteTables},
};
use sealane_records::v1::{self, node_record::State};

/// Removes all nodes but `survivor` at log index `index`, and places every group on it. One replica
/// suffices until enough nodes have joined for the previous replication factor.
pub(crate) fn keep_only(
    t: &mut impl WriteTables,
    mut cluster: v1::ClusterRecord,
    mut survivor: v1::NodeRecord,
    index: u64,
) -> Result<(), TableError> {
    for mut node in queries::nodes(t)? {
        if node.state() != State::Removed {
            node.set_state(State::Removed);
            node.changed_at = index;
            put(t, Table::Node, &node.id.to_be_bytes(), &node);
        }
    }
    survivor.set_state(State::Active);
    survivor.changed_at = index;
    put(t, Table::Node, &survivor.id.to_be_bytes(), &survivor);

    let mut placement = v1::PlacementRecord { revision: index, groups: Vec::new() };
    for group in 0..=cluster.shards {
        let nodes = vec![survivor.id];
        placement.groups.push(v1::GroupPlacement { group, nodes });
        // The survivor reports the group's membership anew once it leads.
        t.delete(Table::Placement, &group.to_be_bytes());
    }
    put(t, Table::Placement, b"", &placement);

    let wanted = cluster.replicas.max(cluster.wanted_replicas);
    cluster.wanted_replicas = if wanted > 1 { wanted } else { 0 };
    cluster.replicas = 1;
    cluster.assured_replicas = 0;
    put(t, Table::Cluster, b"", &cluster);
    Ok(())
}
