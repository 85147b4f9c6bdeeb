//! Bootstrapping a cluster with its first node.
use super::zone::refuse_zone;
use crate::{
    cluster::registry::{Registry, allocated},
    records::{get, put},
    step::{ApplyContext, audit, refused},
    tables::{Table, TableError, WriteTables},
};
use sealane_records::v1::{self, command_reply::Result as Answer, node_record::State};
use sealane_types::ShardId;

pub(crate) fn init_cluster<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: v1::InitClusterOp,
) -> Result<Answer, TableError> {
    if let Some(c) = get::<v1::ClusterRecord>(s.tables, Table::Cluster, b"")? {
        let same = c.cluster_id == o.cluster_id;
        return Ok(match o.first {
            Some(first) if same => Answer::Node(allocated(&c, first.id)),
            _ => refused("cluster_id", "another cluster lives here"),
        });
    }
    let Some(first) = o.first else {
        return Ok(refused("first", "missing"));
    };
    if o.cluster_id.is_empty() {
        return Ok(refused("cluster_id", "empty"));
    }
    if ShardId::new(o.shards).is_none() {
        return Ok(refused("shards", "needs 1 to 255"));
    }
    if o.replicas == 0 {
        return Ok(refused("replicas", "needs at least 1"));
    }
    if let Some(refusal) = refuse_zone(&first.zone) {
        return Ok(refusal);
    }
    let record = v1::ClusterRecord {
        cluster_id: o.cluster_id,
        cluster_name: o.cluster_name,
        shards: o.shards,
        replicas: o.replicas,
        ..Default::default()
    };
    put(s.tables, Table::Cluster, b"", &record);
    let id = first.id;
    bootstrap(s, &record, first)?;
    audit(s, "cluster", "init", &record.cluster_id);
    Ok(Answer::Node(allocated(&record, id)))
}

/// Registers the bootstrap node as the first active node.
fn bootstrap<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    cluster: &v1::ClusterRecord,
    first: v1::NodeRecord,
) -> Result<(), TableError> {
    let mut r = Registry::read(s, cluster.clone())?;
    let id = first.id;
    r.add(first);
    r.set(id, State::Active);
    r.write(s);
    Ok(())
}
