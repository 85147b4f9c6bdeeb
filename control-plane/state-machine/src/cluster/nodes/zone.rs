//! Recording the zone of a node that has already joined.
use crate::{
    cluster::registry::{Registry, allocated},
    records::get,
    step::{ApplyContext, audit, refused},
    tables::{Table, TableError, WriteTables},
};
use sealane_records::v1::{self, command_reply::Result as Answer, node_record::State};
use sealane_types::MAX_ZONE_BYTES;

/// Returns the refusal of a zone name that is too long to be stored.
pub(super) fn refuse_zone(zone: &str) -> Option<Answer> {
    (zone.len() > MAX_ZONE_BYTES).then(|| refused("zone", format!("longer than {MAX_ZONE_BYTES} bytes")))
}

/// Sets or clears the zone of a node, and places the replicas accordingly. This is idempotent.
pub(crate) fn set_zone<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: &v1::SetZoneOp) -> Result<Answer, TableError> {
    let Some(cluster) = get::<v1::ClusterRecord>(s.tables, Table::Cluster, b"")? else {
        return Ok(refused("cluster", "not founded yet"));
    };
    if let Some(refusal) = refuse_zone(&o.zone) {
        return Ok(refusal);
    }
    let mut r = Registry::read(s, cluster)?;
    let is_member = |n: &v1::NodeRecord| !matches!(n.state(), State::Lost | State::Removed);
    let Some(node) = r.nodes.iter_mut().find(|n| n.id == o.node && is_member(n)) else {
        return Ok(refused("node", format!("{} is not a member", o.node)));
    };
    let answer = Answer::Node(allocated(&r.cluster, node.id));
    if node.zone == o.zone {
        return Ok(answer);
    }
    let detail = format!("node {}: {:?}, was {:?}", node.id, o.zone, node.zone);
    audit(s, &node.name, "node.zone", &detail);
    node.zone.clone_from(&o.zone);
    r.changed.insert(o.node);
    r.write(s);
    Ok(answer)
}
