//! Raising the replication factor once there are enough nodes.
//!
//! Two replicas are no safer than one, so the factor rises in a single step when the last required
//! node joins. Mail is still accepted during the transition: the previous factor suffices until
//! every group has all its new replicas.
use crate::{
    cluster::registry::{Registry, allocated},
    records::{get, put},
    step::{ApplyContext, audit, refused},
    tables::{Table, TableError, WriteTables},
};
use sealane_records::v1::{self, command_reply::Result as Answer, node_record::State};
use sealane_types::GroupId;
use std::collections::BTreeMap;

/// Sets the desired replication factor. This is idempotent.
pub(crate) fn set_replication_factor<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: &v1::WantCopiesOp,
) -> Result<Answer, TableError> {
    let Some(cluster) = get::<v1::ClusterRecord>(s.tables, Table::Cluster, b"")? else {
        return Ok(refused("cluster", "not founded yet"));
    };
    if !matches!(o.copies, 1 | 3 | 5 | 7) {
        let why = "1, 3, 5 or 7: an even number of copies survives no more failures than one less";
        return Ok(refused("copies", why));
    }
    if o.copies < cluster.replicas {
        let why = format!("there are {} already, and they never become fewer", cluster.replicas);
        return Ok(refused("copies", why));
    }
    let wanted = if o.copies == cluster.replicas { 0 } else { o.copies };
    if wanted == cluster.wanted_replicas {
        return Ok(Answer::Node(allocated(&cluster, 0)));
    }
    let mut r = Registry::read(s, cluster)?;
    r.cluster.wanted_replicas = wanted;
    put(s.tables, Table::Cluster, b"", &r.cluster);
    grow(s, &mut r);
    audit(s, &o.actor, "copies", &format!("{} wanted", o.copies));
    let answer = allocated(&r.cluster, 0);
    r.write(s);
    Ok(Answer::Node(answer))
}

/// Switches to the desired replication factor if there are enough nodes, and returns whether it
/// did. The caller must write the registry.
pub(super) fn grow<T: WriteTables>(s: &mut ApplyContext<'_, T>, r: &mut Registry) -> bool {
    let wanted = r.cluster.wanted_replicas;
    let nodes = r.count(State::Active) + r.count(State::Spare);
    let enough = u32::try_from(nodes).unwrap_or(u32::MAX) >= wanted;
    if wanted <= r.cluster.replicas || !enough {
        return false;
    }
    // If an earlier increase is still in progress, keep its lower assured factor.
    if r.cluster.assured_replicas == 0 {
        r.cluster.assured_replicas = r.cluster.replicas;
    }
    r.cluster.replicas = wanted;
    r.cluster.wanted_replicas = 0;
    put(s.tables, Table::Cluster, b"", &r.cluster);
    while r.count(State::Active) < r.replicas() {
        let Some(spare) = r.best_spare(None) else {
            break;
        };
        r.set(spare.id, State::Active);
    }
    true
}

/// Completes an increase of the replication factor once the leader of every group has reported
/// enough voters.
pub(super) fn grown<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    mut cluster: v1::ClusterRecord,
    reports: &BTreeMap<GroupId, v1::GroupReport>,
) -> v1::ClusterRecord {
    let wanted = usize::try_from(cluster.replicas).unwrap_or(usize::MAX);
    let whole = |g| {
        let report = reports.get(&GroupId(g));
        report.is_some_and(|r| r.voters.len() >= wanted)
    };
    if cluster.assured_replicas != 0 && (0..=cluster.shards).all(whole) {
        cluster.assured_replicas = 0;
        put(s.tables, Table::Cluster, b"", &cluster);
    }
    cluster
}
