//! Membership reports from the groups' leaders, and the node removals that they trigger.
use super::replication_factor::grown;
use crate::{
    cluster::registry::Registry,
    queries,
    records::{get, put},
    step::{ApplyContext, Effect, audit, refused},
    tables::{Table, TableError, WriteTables},
};
use sealane_records::v1::{self, command_reply::Result as Answer, node_record::State};
use sealane_types::GroupId;

/// Records a leader's report of its group's membership, unless a newer one is stored.
///
/// A leaving node is removed once every group has a report that was made after it began to leave
/// and that no longer lists it: as a voter in the metadata group, or as any member in a shard.
pub(crate) fn report<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::GroupReportOp) -> Result<Answer, TableError> {
    let Some(cluster) = get::<v1::ClusterRecord>(s.tables, Table::Cluster, b"")? else {
        return Ok(refused("cluster", "not founded yet"));
    };
    let Some(new) = o.report.filter(|_| o.group <= cluster.shards) else {
        return Ok(refused("report", "missing, or of no group"));
    };
    let key = o.group.to_be_bytes();
    let order = |r: &v1::GroupReport| (r.term, r.membership_index, r.revision, r.everywhere);
    let old = get::<v1::GroupReport>(s.tables, Table::Placement, &key)?;
    let effective = |n| Ok(Answer::Counted(v1::Counted { effective: n, accepted: Vec::new() }));
    if old.is_some_and(|old| order(&old) >= order(&new)) {
        return effective(0);
    }
    put(s.tables, Table::Placement, &key, &new);
    s.effects.push(Effect::Nodes);
    let reports = queries::group_reports(s.tables)?;
    let cluster = grown(s, cluster, &reports);
    let mut r = Registry::read(s, cluster)?;
    let leaving = r.nodes.iter().filter(|n| n.state() == State::Leaving);
    let out: Vec<v1::NodeRecord> = leaving
        .filter(|n| {
            (0..=r.cluster.shards).all(|g| {
                reports.get(&GroupId(g)).is_some_and(|report| {
                    let named = report.voters.contains(&n.id) || (g != 0 && report.learners.contains(&n.id));
                    report.revision >= n.changed_at && !named
                })
            })
        })
        .cloned()
        .collect();
    if !out.is_empty() {
        for n in &out {
            r.set(n.id, State::Removed);
        }
        r.write(s);
        for n in out {
            audit(s, "cluster", "node.removed", &format!("node {} ({})", n.id, n.name));
        }
    }
    effective(1)
}

/// Decides whether a node may delete its replica of a shard. It may if the placement does not
/// assign the shard to it, the leader reports it as no member, and all members know that
/// membership, so that none will ask for its vote.
pub(crate) fn forget_replica<T: WriteTables>(
    s: &ApplyContext<'_, T>,
    o: &v1::ForgetReplicaOp,
) -> Result<Answer, TableError> {
    let placement = queries::placement(s.tables)?;
    let placed = placement.groups.iter().any(|g| g.group == o.group && g.nodes.contains(&o.node));
    let reports = queries::group_reports(s.tables)?;
    let report = reports.get(&GroupId(o.group));
    let out = report.is_some_and(|r| r.everywhere && !r.voters.contains(&o.node) && !r.learners.contains(&o.node));
    let yes = GroupId(o.group) != GroupId::META && out && !placed;
    Ok(Answer::Counted(v1::Counted { effective: u32::from(yes), accepted: Vec::new() }))
}
