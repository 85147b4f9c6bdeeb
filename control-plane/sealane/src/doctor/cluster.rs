//! Checks the health of the cluster, as its nodes report it.
use super::{Finding, fail, held, ok, warn};
use crate::{
    Connection,
    show::{self, now_ms, placed},
};
use sealane_policy::MAX_RESPONSE_BYTES;
use sealane_wire::v1::{
    self, admin_client::AdminClient, node_info::Kind, policy_client::PolicyClient,
};

/// Maximum tolerated difference between a node's clock and this machine's, in milliseconds.
const MAX_CLOCK_SKEW_MS: u64 = 5_000;

/// Runs the cluster checks. Also returns the current policy, if it could be fetched.
pub(super) async fn check(connection: &Connection) -> (Vec<Finding>, Option<v1::PolicySet>) {
    let view = match show::gather(connection).await {
        Ok(view) => view,
        Err(e) => {
            let help = "is a control-plane node running, and are address and identity right? sealane --help says how they \
                        are given";
            return (vec![fail("cluster", format!("{e:#}"), help)], None);
        }
    };
    let mut all = evaluate(&view, now_ms());
    let nodes = connection.first(|c| async move {
        AdminClient::new(c)
            .list_nodes(v1::ListNodesRequest {})
            .await
    });
    if let Ok(reply) = nodes.await {
        all.push(relays(&reply.nodes));
    }
    all.extend(held::check(connection).await);
    let policy = connection.first(|c| async move {
        PolicyClient::new(c)
            .max_decoding_message_size(MAX_RESPONSE_BYTES)
            .get(v1::PolicyGetRequest {})
            .await
    });
    (all, policy.await.ok())
}

fn relays(nodes: &[v1::NodeInfo]) -> Finding {
    let relays = nodes.iter().filter(|n| n.kind() == Kind::Relay).count();
    if relays == 0 {
        let help = "start relay-node on a machine: without one, no mail is accepted or delivered";
        fail("relay nodes", "none is connected", help)
    } else {
        ok("relay nodes", format!("{relays} connected"))
    }
}

fn evaluate(view: &show::ClusterView, now: u64) -> Vec<Finding> {
    let mut all = Vec::new();
    for cause in &view.causes {
        let help = "start it; if its machine is lost: sealane node replace";
        all.push(warn(
            "cluster",
            format!("not reached: {}", cause.trim()),
            help,
        ));
    }
    let name = |g: &v1::GroupStatus| match g.group {
        0 => "meta".to_owned(),
        n => format!("shard {n}"),
    };
    let named = |groups: Vec<&v1::GroupStatus>| {
        let names: Vec<String> = groups.into_iter().map(name).collect();
        names.join(", ")
    };
    let stuck: Vec<_> = view.groups.iter().filter(|g| !g.quorum).collect();
    let moving: Vec<_> = view.groups.iter().filter(|g| !placed(g)).collect();
    if stuck.is_empty() {
        let text = format!("all {} groups have a majority", view.groups.len());
        all.push(ok("quorum", text));
    } else {
        let help = "start the nodes that are down: mail in these groups is not delivered until they have a quorum";
        all.push(fail("quorum", format!("none for {}", named(stuck)), help));
    }
    let replicas = match &view.head {
        head if !head.shortage.is_empty() => {
            let help = "more machines: sealane node invite";
            if head.wanted_replicas <= head.replicas {
                fail(
                    "copies",
                    format!("{}: no mail is taken", head.shortage),
                    help,
                )
            } else {
                warn("copies", &head.shortage, help)
            }
        }
        _ if !moving.is_empty() => {
            let text = format!("replicas of {} are moving", named(moving));
            warn("copies", text, "wait: sealane cluster status")
        }
        head if head.replicas == 1 => ok(
            "copies",
            "1 replica: queued mail is lost if its disk fails. Add machines with sealane node invite",
        ),
        head => ok(
            "copies",
            format!("{} replicas of each group", head.replicas),
        ),
    };
    all.push(replicas);
    if view.head.policy_revision == 0 {
        let help = "relay nodes accept no mail: sealane policy apply -f policy.yaml";
        all.push(fail("policy", "there is none", help));
    } else {
        let text = format!("revision {}", view.head.policy_revision);
        all.push(ok("policy", text));
    }
    // Older nodes do not report their time, and appear as 0.
    let with_time = view.clocks.iter().filter(|(_, at)| *at > 0);
    let off: Vec<String> = with_time
        .filter(|(_, at)| at.abs_diff(now) > MAX_CLOCK_SKEW_MS)
        .map(|(address, at)| format!("{address} by {} s", at.abs_diff(now) / 1000))
        .collect();
    if off.is_empty() {
        all.push(ok("clocks", "agree with this machine's clock"));
    } else {
        let text = format!("differ from this machine's clock: {}", off.join(", "));
        all.push(warn("clocks", text, "run NTP on every machine"));
    }
    for address in &view.full {
        let help = "enlarge it: this node takes no new mail";
        all.push(fail(
            "volume",
            format!("the volume of {address} is full"),
            help,
        ));
    }
    all
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::doctor::Severity;

    fn group(group: u32, quorum: bool) -> v1::GroupStatus {
        v1::GroupStatus {
            group,
            quorum,
            voters: vec![1],
            wanted: vec![1],
            ..Default::default()
        }
    }

    fn healthy() -> show::ClusterView {
        show::ClusterView {
            head: v1::ClusterStatusReply {
                replicas: 1,
                policy_revision: 4,
                ..Default::default()
            },
            groups: vec![group(0, true), group(1, true)],
            causes: Vec::new(),
            clocks: vec![("a:1".into(), 1_000_000), ("old:1".into(), 0)],
            full: Vec::new(),
        }
    }

    fn severity(view: &show::ClusterView, subject: &str) -> (Severity, String) {
        let all = evaluate(view, 1_000_000);
        let found = all.iter().find(|f| f.subject == subject).unwrap();
        (found.severity, found.text.clone())
    }

    #[test]
    fn a_healthy_cluster_passes_every_check() {
        let all = evaluate(&healthy(), 1_000_000);
        assert!(all.iter().all(|f| f.severity == Severity::Ok), "{all:?}");
    }

    #[test]
    fn each_fault_names_the_affected_group_or_node() {
        let mut view = healthy();
        view.groups.push(group(7, false));
        view.head.policy_revision = 0;
        view.head.shortage = "3 copies wanted, 1 node".into();
        view.head.wanted_replicas = 3;
        view.clocks.push(("b:1".into(), 1_009_000));
        assert_eq!(
            severity(&view, "quorum"),
            (Severity::Fail, "none for shard 7".into())
        );
        assert_eq!(severity(&view, "policy").0, Severity::Fail);
        assert_eq!(severity(&view, "copies").0, Severity::Warn);
        let (clocks, text) = severity(&view, "clocks");
        assert!(
            clocks == Severity::Warn && text.contains("b:1 by 9 s"),
            "{text}"
        );
        view.head.replicas = 3;
        let (replicas, text) = severity(&view, "copies");
        assert!(
            replicas == Severity::Fail && text.contains("no mail is taken"),
            "{text}"
        );
    }
}
