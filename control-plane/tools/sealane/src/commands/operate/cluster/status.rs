//! `sealane cluster status`: the Raft groups with their leaders, voters and queued mail.
use crate::{
    Connection, Output,
    output::{age, print, table},
};
use sealane_admin_client::{
    replicas::{describe_redundancy, state_name},
    status::{ClusterView, gather, group_name, placed},
};
use sealane_wire::{Redundancy, v1};
use serde_json::json;

/// Lists each replica as `node:lag`, with its state unless it is in sync.
fn lags(group: &v1::GroupStatus) -> String {
    if group.replicas.is_empty() {
        return "-".into();
    }
    let describe = |replica: &v1::ReplicaStatus| {
        let node = replica.node_id;
        let lag = replica.lag.map_or_else(|| "?".into(), |n| n.to_string());
        match group.out_of_sync(node) {
            Some(_) => format!("{node}:{lag}({})", state_name(replica.state())),
            None => format!("{node}:{lag}"),
        }
    };
    let each: Vec<String> = group.replicas.iter().map(describe).collect();
    each.join(",")
}

pub(super) async fn run(connection: &Connection, output: Output) -> anyhow::Result<()> {
    let ClusterView { head, groups, causes, .. } = gather(&connection.cluster().await?).await?;
    for c in &causes {
        eprintln!("not reached: {}", c.trim_start());
    }
    let has_totals = !connection.is_limited();
    let redundancy = Redundancy::of(&groups);
    let value = json!({
        "clusterId": head.cluster_id, "clusterName": head.cluster_name, "policyRevision": head.policy_revision,
        "replicas": head.replicas, "wantedReplicas": head.wanted_replicas, "shortage": head.shortage,
        "toleratedFailures": redundancy.tolerated_failures(),
        "groups": groups.iter().map(|g| json!({
            "group": g.group, "leader": g.leader, "term": g.term, "lastLogIndex": g.last_log_index,
            "appliedIndex": g.applied_index, "purgedIndex": g.purged_index, "voters": g.voters, "learners": g.learners,
            "waiting": has_totals.then_some(g.waiting),
            "oldestAgeMs": has_totals.then_some(g.oldest_age_ms),
            "quorum": g.quorum,
            "wanted": g.wanted, "placed": placed(g), "toleratedFailures": g.redundancy().tolerated_failures(),
            "replicas": g.replicas.iter().map(|r| json!({
                "node": r.node_id, "state": state_name(r.state()), "lag": r.lag,
            })).collect::<Vec<_>>(),
        })).collect::<Vec<_>>(),
    });
    print(output, &value, || {
        let mut t = table(&[
            "GROUP", "LEADER", "TERM", "QUORUM", "VOTERS", "WANTED", "LEARNERS", "LOG", "APPLIED", "WAITING", "OLDEST",
            "LAG",
        ]);
        for g in &groups {
            let list = |l: &[u64]| l.iter().map(u64::to_string).collect::<Vec<_>>().join(",");
            t.add_row([
                group_name(g),
                if g.leader == 0 { "none".into() } else { g.leader.to_string() },
                g.term.to_string(),
                if g.quorum { "yes".into() } else { "NO".into() },
                list(&g.voters),
                if placed(g) { "as is".into() } else { list(&g.wanted) },
                list(&g.learners),
                g.last_log_index.to_string(),
                g.applied_index.to_string(),
                if has_totals { g.waiting.to_string() } else { "-".into() },
                if g.waiting == 0 { "-".into() } else { age(g.oldest_age_ms) },
                lags(g),
            ]);
        }
        let replicas = match head.shortage.as_str() {
            "" if head.replicas == 1 => "1 copy".to_owned(),
            "" => format!("{} copies", head.replicas),
            shortage => shortage.to_owned(),
        };
        format!(
            "cluster {} · {replicas} · policy revision {} · {}\n{t}",
            head.cluster_id,
            head.policy_revision,
            describe_redundancy(redundancy)
        )
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use v1::replica_status::State;

    #[test]
    fn a_replica_shows_its_lag_and_any_state_but_in_sync() {
        let mut group = v1::GroupStatus::default();
        assert_eq!(lags(&group), "-");
        for (node_id, state, lag) in
            [(1, State::InSync, Some(0)), (2, State::Lagging, Some(1529)), (3, State::Silent, None)]
        {
            let state = state.into();
            group.replicas.push(v1::ReplicaStatus { node_id, state, lag });
        }
        assert_eq!(lags(&group), "1:0,2:1529(lagging),3:?(silent)");
    }
}
