//! Checks that every group has all its replicas, and that they are in sync.
use super::{Concern, Finding, Severity, advise, fail, ok, warn};
use sealane_admin_client::{
    replicas::{OutOfSync, describe_redundancy, node_name},
    status::{ClusterView, group_name, placed},
};
use sealane_cluster_admin::states::NodeState;
use sealane_wire::{Redundancy, v1};

const SUBJECT: &str = "copies";

/// Returns the findings about replicas. The `unreachable` nodes have a finding already.
pub(super) fn check(view: &ClusterView, nodes: &[v1::NodeInfo], unreachable: &[u64]) -> Vec<Finding> {
    let mut all = Vec::new();
    for (id, replicas) in OutOfSync::by_node(&view.groups) {
        let is_gone = |node: &v1::NodeInfo| node.node_id == id && NodeState::of(node).is_gone();
        if !unreachable.contains(&id) && !nodes.iter().any(is_gone) {
            let text = replicas.describe(&node_name(nodes, id));
            all.push(warn("node", text, replicas.advice()).about(node_name(nodes, id)));
        }
    }
    let degraded = missing_replicas(&view.groups, unreachable);
    match shortage_or_move(view) {
        Some(finding) => all.push(finding),
        None if degraded.is_none() => all.push(complete(view)),
        None => {}
    }
    all.extend(degraded);
    all
}

fn shortage_or_move(view: &ClusterView) -> Option<Finding> {
    let head = &view.head;
    if !head.shortage.is_empty() {
        let help = "more machines: sealane node invite";
        // A lost node stays a voter until another takes its place, and its groups take mail meanwhile.
        let has_voters = |group: &v1::GroupStatus| group.voters.len() >= head.replicas as usize;
        return Some(if head.wanted_replicas <= head.replicas && view.groups.iter().any(has_voters) {
            let text = format!("{}: mail is taken, but has fewer replicas", head.shortage);
            let help = "start a node with an empty volume in place of the lost one: sealane node invite";
            warn(SUBJECT, text, help)
        } else if head.wanted_replicas <= head.replicas {
            let text = format!("{}: no mail is taken", head.shortage);
            fail(SUBJECT, text, help)
        } else {
            warn(SUBJECT, &head.shortage, help)
        });
    }
    let moving: Vec<String> = view.groups.iter().filter(|group| !placed(group)).map(group_name).collect();
    let text = format!("replicas of {} are moving", moving.join(", "));
    (!moving.is_empty()).then(|| advise(SUBJECT, text, "wait: sealane cluster status"))
}

/// Returns the finding for a cluster in which no replica is known to be missing.
fn complete(view: &ClusterView) -> Finding {
    if view.head.replicas == 1 {
        let text = "1 replica: queued mail is lost if its disk fails. Add machines with sealane \
            node invite";
        return ok(SUBJECT, text);
    }
    if view.groups.iter().any(|group| !group.quorum) {
        let text = "without a quorum, it is unknown which replicas are in sync";
        return advise(SUBJECT, text, "restore the quorum first");
    }
    let redundancy = describe_redundancy(Redundancy::of(&view.groups));
    let replicas = view.head.replicas;
    let text = format!("{replicas} replicas of each group; {redundancy}");
    ok(SUBJECT, text)
}

/// Returns a finding if any group has a voter that is `unreachable` or not in sync.
fn missing_replicas(groups: &[v1::GroupStatus], unreachable: &[u64]) -> Option<Finding> {
    let working = |g: &v1::GroupStatus| {
        let reachable = g.voters.iter().filter(|id| !unreachable.contains(id));
        reachable.filter(|id| g.out_of_sync(**id).is_none()).count()
    };
    let degraded = groups.iter().filter(|g| working(g) < g.voters.len());
    let weakest = degraded.clone().min_by_key(|g| working(g))?;
    let mut out_of_sync = groups.iter().flat_map(|g| g.voters_out_of_sync());
    let (which, help) = if out_of_sync.all(|id| unreachable.contains(&id)) {
        ("on unreachable nodes", "bring the unreachable nodes back")
    } else {
        ("that are not in sync", "before you stop a node, see how many may fail: sealane cluster status")
    };
    let text = format!(
        "{} of {} groups have replicas {which}; {} has {} of its {} left",
        degraded.count(),
        groups.len(),
        group_name(weakest),
        working(weakest),
        weakest.voters.len()
    );
    // Each such node has a finding of its own.
    let mut finding = advise(SUBJECT, text, help);
    // Such a group passes the check of the quorum, which needs only heartbeats.
    let is_stalled = |g: &v1::GroupStatus| g.quorum && g.redundancy() == Redundancy::NoMajority;
    if groups.iter().any(is_stalled) {
        finding.severity = Severity::Fail;
        finding.concern = Concern::Fault;
        finding.text.push_str(", and can commit nothing");
    }
    Some(finding)
}

#[cfg(test)]
mod tests {
    use super::*;
    use v1::replica_status::State::{self, *};

    fn view(states: &[State]) -> ClusterView {
        let replica =
            |(state, node_id): (&State, u64)| v1::ReplicaStatus { node_id, state: (*state).into(), lag: None };
        let mut view = crate::cluster::tests::healthy();
        view.head.replicas = 3;
        view.groups = vec![v1::GroupStatus {
            quorum: true,
            voters: vec![1, 2, 3],
            wanted: vec![1, 2, 3],
            replicas: states.iter().zip(1..).map(replica).collect(),
            ..Default::default()
        }];
        view
    }

    fn lines(view: &ClusterView, unreachable: &[u64]) -> Vec<String> {
        let line = |f: &Finding| format!("{}: {}", f.severity.as_str(), f.text);
        check(view, &[], unreachable).iter().map(line).collect()
    }

    #[test]
    fn a_reachable_node_that_is_not_in_sync_is_a_warning() {
        let expected = [
            "warn: node 3 is not in sync in meta: it does not answer heartbeats",
            "warn: 1 of 1 groups have replicas that are not in sync; meta has 2 of its 3 left",
        ];
        assert_eq!(lines(&view(&[InSync, InSync, Silent]), &[]), expected);
    }

    #[test]
    fn a_dead_node_is_reported_as_under_an_older_leader() {
        let found = lines(&view(&[InSync, InSync, Silent]), &[3]);
        assert_eq!(found.len(), 1);
        assert_eq!(found, lines(&view(&[]), &[3]));
    }

    #[test]
    fn a_majority_that_answers_but_is_not_in_sync_is_a_failure() {
        let found = check(&view(&[InSync, Lagging, Silent]), &[], &[3]);
        assert_eq!(Severity::worst(&found), Severity::Fail);
    }

    #[test]
    fn redundancy_is_promised_only_on_the_word_of_the_leaders() {
        let expected = ["ok: 3 replicas of each group; 1 node may fail now"];
        assert_eq!(lines(&view(&[InSync; 3]), &[]), expected);
        let mut unreported = view(&[]);
        let older = "ok: 3 replicas of each group; it is unknown";
        assert!(lines(&unreported, &[])[0].starts_with(older));
        unreported.groups[0].quorum = false;
        assert!(lines(&unreported, &[])[0].starts_with("warn: without a quorum"));
    }
}
