//! Joining a node: allocating its id, and deciding whether it is active, a spare, or another node's
//! replacement.
use super::{replication_factor::grow, zone::refuse_zone};
use crate::{
    cluster::registry::{Registry, allocated, group_losing_quorum},
    queries,
    records::get,
    step::{ApplyContext, audit, refused},
    tables::{Table, TableError, WriteTables},
};
use sealane_mutants::mutant;
use sealane_records::v1::{self, command_reply::Result as Answer, node_record::State};

/// Maximum number of nodes ever registered, including removed ones.
const NODE_LIMIT: usize = 10_000;

/// Allocates a node id for a joining volume. The id is the index of this log entry, so it is never
/// reused. A repeated request from the same volume gets the same id.
pub(crate) fn allocate<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: v1::AllocateNodeOp,
) -> Result<Answer, TableError> {
    let Some(cluster) = get::<v1::ClusterRecord>(s.tables, Table::Cluster, b"")? else {
        return Ok(refused("cluster", "not founded yet"));
    };
    if o.incarnation.len() != 16 {
        return Ok(refused("incarnation", "needs 16 bytes"));
    }
    if let Some(refusal) = refuse_zone(&o.zone) {
        return Ok(refusal);
    }
    let mut r = Registry::read(s, cluster)?;
    if let Some(known) = r.newest(|n| n.incarnation == o.incarnation) {
        return Ok(match known.state() {
            State::Removed | State::Lost => {
                refused("incarnation", format!("node {} was removed: wipe its volume to join anew", known.id))
            }
            // The node lost our first reply and has been renamed since. Refuse now, because its
            // next start would fail on the mismatching name.
            _ if known.name != o.name => {
                refused("name", format!("this volume joined as {}: use that name, or empty the volume", known.name))
            }
            _ => Answer::Node(allocated(&r.cluster, known.id)),
        });
    }
    if r.nodes.iter().any(|n| n.id == s.index) {
        // This index collides with the id that the bootstrap node chose for itself. A retry gets
        // another index.
        return Ok(refused("node", "this log index is a node id already: propose again"));
    }
    if r.nodes.len() >= NODE_LIMIT {
        return Ok(refused("node", format!("{NODE_LIMIT} ids were given: no more")));
    }
    let id = if mutant!(ReusesNodeIds) {
        let ordinal = o.name.rsplit('-').next();
        ordinal.and_then(|n| n.parse().ok()).unwrap_or(s.index)
    } else {
        s.index
    };
    let node = v1::NodeRecord {
        id,
        name: o.name,
        address: o.address,
        incarnation: o.incarnation,
        joined_at_ms: s.now,
        zone: o.zone,
        ..Default::default()
    };
    // A node that joins under a known name has lost that name's volume, and the old node id will be
    // ignored from now on. Check that every group keeps a quorum without it.
    let before = r.newest(|n| n.name == node.name && n.state() != State::Removed);
    if let Some(before) = before {
        let reports = queries::group_reports(s.tables)?;
        if let Some(group) = group_losing_quorum(&r, &reports, &before) {
            return Ok(refused(
                "name",
                format!(
                    "group {group} would have no majority left without the volume that {} lost: this node \
                     joins once the nodes that were lost before are replaced",
                    before.name
                ),
            ));
        }
    }
    let mut role = join(&mut r, node.clone());
    if grow(s, &mut r) {
        role += &format!(", and the last one needed for {} copies", r.replicas());
    }
    audit(s, &node.name, "join", &format!("node {} at {}, {role}", node.id, node.address));
    let answer = Answer::Node(allocated(&r.cluster, node.id));
    r.write(s);
    Ok(answer)
}

/// Registers a new node and decides its role. Returns a description of the role for the audit
/// record.
fn join(r: &mut Registry, node: v1::NodeRecord) -> String {
    let id = node.id;
    // A node that joins under a known name has lost that name's volume, and supersedes the old
    // node.
    let before = r.newest(|n| n.name == node.name && n.state() != State::Removed);
    let lost = r.oldest(|n| n.state() == State::Lost);
    let needs_active_node = r.count(State::Active) + r.count(State::Lost) < r.replicas();
    r.add(node);
    match (before, lost) {
        (Some(old), _) if matches!(old.state(), State::Active | State::Lost) => {
            r.transfer_replicas(old.id, id);
            format!("in the places of {}", old.id)
        }
        (Some(old), None) if !needs_active_node => {
            r.set(old.id, State::Removed);
            r.set(id, State::Spare);
            format!("spare instead of {}", old.id)
        }
        (old, Some(lost)) => {
            if let Some(old) = old {
                r.set(old.id, State::Removed);
            }
            r.transfer_replicas(lost.id, id);
            format!("in the places of {} ({})", lost.id, lost.name)
        }
        (old, None) => {
            if let Some(old) = old {
                r.set(old.id, State::Removed);
            }
            r.set(id, if needs_active_node { State::Active } else { State::Spare });
            if needs_active_node { "active" } else { "spare" }.to_owned()
        }
    }
}
