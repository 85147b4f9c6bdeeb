//! The operator's commands to add, remove and replace nodes.
use crate::{
    cluster::registry::{Registry, allocated, group_losing_quorum, holders},
    queries,
    records::get,
    step::{ApplyContext, audit, refused},
    tables::{Table, TableError, WriteTables},
};
use sealane_records::v1::{self, change_node_op::Action, command_reply::Result as Answer, node_record::State};

/// Maximum number of nodes that hold replicas.
const ACTIVE_LIMIT: usize = 64;

/// Adds, removes or replaces a node. This is idempotent, because the node that forwarded the
/// request may have lost the first reply and retry.
pub(crate) fn change<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: &v1::ChangeNodeOp) -> Result<Answer, TableError> {
    let Some(cluster) = get::<v1::ClusterRecord>(s.tables, Table::Cluster, b"")? else {
        return Ok(refused("cluster", "not founded yet"));
    };
    let mut r = Registry::read(s, cluster)?;
    let Some(node) = r.find(&o.node) else {
        return Ok(refused("node", format!("there is no {:?}", o.node)));
    };
    let reports = queries::group_reports(s.tables)?;
    let decided = match o.action() {
        Action::Add => add(&mut r, &node),
        Action::Remove => remove(&mut r, &node),
        Action::Replace => match group_losing_quorum(&r, &reports, &node) {
            Some(group) => Err(refused(
                "node",
                format!(
                    "group {group} would have no majority left: wait until the nodes that were lost before are replaced"
                ),
            )),
            None => replace(&mut r, &node, &o.with),
        },
        Action::Unspecified => Err(refused("action", "ADD, REMOVE or REPLACE")),
    };
    let holder = match decided {
        Ok(holder) => holder,
        Err(refusal) => return Ok(refusal),
    };
    let answer = Answer::Node(allocated(&r.cluster, holder));
    if r.changed.is_empty() {
        return Ok(answer);
    }
    let action = match o.action() {
        Action::Add => "node.add",
        Action::Remove => "node.remove",
        _ => "node.replace",
    };
    let with = if holder == node.id { String::new() } else { format!(" with node {holder}") };
    let detail = format!("node {} ({}){with}", node.id, node.name);
    r.write(s);
    audit(s, &o.actor, action, &detail);
    Ok(answer)
}

fn add(r: &mut Registry, node: &v1::NodeRecord) -> Result<u64, Answer> {
    match node.state() {
        State::Active => {}
        State::Spare | State::Leaving if holders(&r.nodes).len() >= ACTIVE_LIMIT => {
            return Err(refused("node", format!("{ACTIVE_LIMIT} nodes hold replicas: no more")));
        }
        State::Spare | State::Leaving => r.set(node.id, State::Active),
        _ => return Err(gone(node)),
    }
    Ok(node.id)
}

fn gone(node: &v1::NodeRecord) -> Answer {
    let what = if node.state() == State::Lost { "was declared lost" } else { "was removed" };
    refused(
        "node",
        format!("node {} ({}) {what}: wipe its volume and start it, and it joins under a new id", node.id, node.name),
    )
}

fn remove(r: &mut Registry, node: &v1::NodeRecord) -> Result<u64, Answer> {
    let left = |r: &Registry| r.count(State::Active);
    match node.state() {
        State::Leaving | State::Removed => {}
        State::Spare => r.set(node.id, State::Removed),
        State::Active if left(r) <= r.replicas() => {
            return Err(refused(
                "node",
                format!(
                    "{} active nodes would be left for {} copies of everything: add one first",
                    left(r).saturating_sub(1),
                    r.replicas()
                ),
            ));
        }
        State::Lost if left(r) < r.replicas() => {
            return Err(refused(
                "node",
                format!(
                    "{} active nodes are left for {} copies of everything: its places need another node",
                    left(r),
                    r.replicas()
                ),
            ));
        }
        // The cluster already ignores a lost node, so there is no need to wait for it to leave its
        // groups.
        State::Lost => r.set(node.id, State::Removed),
        State::Active | State::Unspecified => r.set(node.id, State::Leaving),
    }
    Ok(node.id)
}

fn replace(r: &mut Registry, node: &v1::NodeRecord, with: &str) -> Result<u64, Answer> {
    if node.state() == State::Removed {
        // If this repeats a replacement that already succeeded, give the same reply.
        let replacement = r.newest(|n| n.replaces == node.id && n.state() == State::Active);
        let same = replacement.filter(|h| with.is_empty() || h.name == with || h.id.to_string() == with);
        return same.map(|h| h.id).ok_or_else(|| gone(node));
    }
    if !matches!(node.state(), State::Active | State::Lost) {
        return Err(refused("node", format!("node {} ({}) has no places", node.id, node.name)));
    }
    let replacement = if with.is_empty() {
        r.best_spare(Some(node.id))
    } else {
        let Some(replacement) = r.find(with) else {
            return Err(refused("with", format!("there is no {with:?}")));
        };
        if replacement.state() != State::Spare {
            return Err(refused("with", format!("node {} ({}) is no spare", replacement.id, replacement.name)));
        }
        Some(replacement)
    };
    match replacement {
        Some(replacement) => {
            r.transfer_replicas(node.id, replacement.id);
            Ok(replacement.id)
        }
        None => {
            if node.state() == State::Active {
                r.set(node.id, State::Lost);
            }
            Ok(node.id)
        }
    }
}
