//! Checks the health of the cluster, as its nodes report it.
use super::{
    Finding, advise, backups, bounce_surge, brakes, capacity, certified, clock_jumps, fail, held, identities,
    kept_volumes, lapsed_keys, links, lost_bounces, moved, next_hops, ok, relay_health, renewals, replicas, revoked,
    routes, runbook, stale_policy, suppression, timestamps, under, warn, webhooks, zones,
};
use sealane_admin_client::{
    nodes::describe,
    policy::{current_within, expiring, stored_warnings},
    status::{ClusterView, gather, group_name},
};
use sealane_cluster_admin::{Cluster, NODE_TIMEOUT, PeerReports, Reachability, TWO_CLUSTERS_ADVICE};
use sealane_policy::PolicySnapshot;
use sealane_runtime::{blocking, world::now_ms};
use sealane_wire::{
    UNFINISHED_RESTORE_ADVICE,
    v1::{self, node_info::Kind, restore_record::State},
};

/// Maximum tolerated difference between a node's clock and this machine's, in milliseconds.
const MAX_CLOCK_SKEW_MS: u64 = 5_000;
/// Maximum number of warnings about the policy that are listed.
const MAX_POLICY_WARNINGS: usize = 20;
/// The first advice for an unreachable node.
const REVIVE: &str = "start it, or repair its network";

/// The findings about a cluster, and what was fetched for them.
#[derive(Debug, Default)]
pub struct ClusterReport {
    pub findings: Vec<Finding>,
    /// The current policy, if it could be fetched.
    pub policy: Option<v1::PolicySet>,
    /// What that policy says about notices.
    pub notices: Option<v1::NoticeSettings>,
    /// Whether every group has a quorum and the policy was fetched, so that a finding which is missing is gone.
    pub is_complete: bool,
    /// The nodes and shards that the search for held mail did not reach.
    pub held_mail_gaps: Option<v1::Gaps>,
    /// What the relays report about their surroundings.
    pub relays: Vec<v1::RelayReport>,
    /// How far back records reach, how long free space would last, and which documents, links and identities need
    /// care. These findings are listed last, so that the others keep their positions in JSON.
    pub appendix: Vec<Finding>,
}

/// Returns the finding for a cluster that could not be asked at all, for the reason `cause`.
pub fn no_cluster(cause: String) -> Finding {
    let help = "is a control-plane node running, and are address and identity right? sealane --help says how they \
                are given";
    fail("cluster", cause, help).under(runbook::QUORUM)
}

/// Returns the finding for running nodes whose volume key is no longer where they will look for it.
pub fn lost_volume_key(text: &str) -> Finding {
    let help = "restart no control-plane node. Put the old key back, or put a new one in its place and run \
                `sealane encryption rotate` while the nodes still run";
    warn("volume key", text, help)
}

/// Checks the nodes, the Raft groups, the queue and the policy.
pub async fn check(cluster: &Cluster) -> ClusterReport {
    let view = match gather(cluster).await {
        Ok(view) => view,
        Err(e) => {
            return ClusterReport { findings: vec![no_cluster(e.to_string())], ..ClusterReport::default() };
        }
    };
    // Ask concurrently, because a node that hangs costs each of these a timeout.
    let (nodes, reports, held, routes, timestamps, jump, relays, mut appendix, observations, revisions, expiry, policy) = tokio::join!(
        Box::pin(cluster.first_node_list()),
        Box::pin(cluster.peer_reports()),
        Box::pin(held::check(cluster)),
        Box::pin(routes::check(cluster, &view.groups)),
        Box::pin(timestamps::check(cluster)),
        Box::pin(clock_jumps::check(cluster)),
        Box::pin(relay_health::fetch(cluster)),
        Box::pin(capacity::check(cluster)),
        Box::pin(cluster.observations()),
        Box::pin(stale_policy::fetch(cluster)),
        Box::pin(held::check_expiry(cluster)),
        Box::pin(current_within(cluster, NODE_TIMEOUT))
    );
    let (held, held_mail_gaps) = held;
    let zones = nodes.as_ref().ok().and_then(zones::check);
    let nodes = nodes.ok().map(|reply| reply.nodes);
    let members = nodes.as_deref().unwrap_or_default();
    let is_unreachable = |n: &&v1::NodeInfo| matches!(reports.of(n), Some(Reachability::Unreachable { .. }));
    let unreachable: Vec<_> = members.iter().filter(is_unreachable).collect();
    let moved = moved::check(&view, &unreachable);
    let mut all = evaluate(&view, members, &reports, now_ms());
    if !moved.is_empty() {
        let stuck = all.iter_mut().filter(|finding| finding.runbook == runbook::QUORUM);
        stuck.for_each(|finding| {
            "nodes run at other addresses: see the findings on `address`".clone_into(&mut finding.help)
        });
    }
    all.extend(zones);
    if nodes.is_some() {
        all.push(Box::pin(check_relays(cluster, members)).await.under(runbook::RELAY));
        all.extend(under(runbook::RELAY, members.iter().filter_map(outdated)));
    }
    all.extend(under(runbook::NODE, Box::pin(revoked::check(cluster, &unreachable)).await));
    all.extend(under(runbook::HELD, held));
    all.extend(routes);
    all.extend(timestamps);
    all.extend(under(runbook::CLOCK, jump));
    let policy = policy.ok();
    let observations = observations.unwrap_or_default();
    if let Some(policy) = &policy {
        let renew = |what: String| warn("policy", &what, "renew it in the policy").about(what);
        all.extend(under(runbook::POLICY_EXPIRY, expiring(&policy.documents).into_iter().map(renew)));
        all.extend(Box::pin(certified::check(cluster, policy)).await);
        all.extend(under(runbook::WEBHOOK, Box::pin(webhooks::check(cluster, policy)).await));
        all.extend(Box::pin(suppression::check(cluster, policy)).await);
    }
    let snapshot = policy.as_ref().and_then(|set| blocking::in_place(|| PolicySnapshot::from_wire(set)).ok());
    let notices = snapshot.as_ref().map(PolicySnapshot::notice_settings);
    let snapshot = snapshot.unwrap_or_default();
    let (brakes, lapses, bounces, surges) = tokio::join!(
        Box::pin(brakes::check(cluster)),
        Box::pin(lapsed_keys::check(cluster, &snapshot, now_ms())),
        Box::pin(lost_bounces::check(cluster, &snapshot, now_ms())),
        Box::pin(bounce_surge::check(cluster, snapshot.notices().effective_grace_ms(), now_ms()))
    );
    appendix.extend(policy.iter().flat_map(policy_warnings));
    appendix.extend(under(runbook::NODE, links::check(members, &reports, &relays)));
    appendix.extend(under(runbook::IDENTITY, identities::check(&view, members, &relays, now_ms())));
    appendix.extend(under(runbook::LOST_BOUNCE, bounces));
    appendix.extend(under(runbook::RELAY, stale_policy::check(&revisions, &relays)));
    appendix.extend(under(runbook::HELD, expiry));
    appendix.extend(moved);
    appendix.extend(next_hops::check(&observations, now_ms()));
    appendix.extend(under(runbook::CLIENT_IDENTITY, identities::check_clients(&observations, now_ms())));
    appendix.extend(under(runbook::BACKUP, backups::check(&observations, snapshot.notices(), now_ms())));
    appendix.extend(under(runbook::BOUNCE_SURGE, surges));
    appendix.extend(under(runbook::KEPT_VOLUME, kept_volumes::check(&view, members)));
    appendix.extend(view.closed_ports.iter().map(|(node, port)| relay_health::closed_port(node, port)));
    for report in &relays {
        appendix.extend(report.closed_ports.iter().map(|port| relay_health::closed_port(&report.relay, port)));
    }
    appendix.extend(under(runbook::ISSUER, relay_health::issuers(&relays)));
    let first_expiry_ms = identities::first_expiry_ms(&view, &relays);
    appendix.extend(under(runbook::RENEWAL, renewals::check(&observations, first_expiry_ms, now_ms())));
    appendix.extend(under(runbook::LAPSED_KEY, lapses));
    let documents = policy.as_ref().map_or(&[][..], |policy| &policy.documents);
    appendix.extend(under(runbook::ADDRESS_TRUST, relay_health::address_trust(&relays, documents)));
    appendix.extend(under(runbook::SEARCH_DOMAIN, relay_health::completed_hosts(&relays)));
    appendix.extend(under(runbook::BRAKE, brakes));
    let is_complete = policy.is_some() && view.groups.iter().all(|group| group.quorum);
    ClusterReport { findings: all, policy, notices, is_complete, held_mail_gaps, relays, appendix }
}

/// Returns the warnings of `policy lint` about the stored policy, and the cases that no longer hold.
fn policy_warnings(policy: &v1::PolicySet) -> Vec<Finding> {
    let mut all = blocking::in_place(|| stored_warnings(policy));
    let more = all.len().saturating_sub(MAX_POLICY_WARNINGS);
    all.truncate(MAX_POLICY_WARNINGS);
    all.extend((more > 0).then(|| format!("there are {more} more warnings")));
    let help = "correct it with sealane policy edit. To see all warnings: sealane policy get | sealane policy lint -";
    all.into_iter().map(|text| advise("policy document", text, help)).collect()
}

/// Counts the relays among `nodes`. If there is none, it asks the other nodes too, because relays
/// take a moment to reconnect to one that has just started.
async fn check_relays(cluster: &Cluster, nodes: &[v1::NodeInfo]) -> Finding {
    let has_relay = |nodes: &[v1::NodeInfo]| nodes.iter().any(|n| n.kind() == Kind::Relay);
    if has_relay(nodes) {
        return relays(nodes);
    }
    let lists = cluster.all_node_lists().await;
    let with_relays = lists.iter().find(|list| has_relay(&list.nodes));
    relays(with_relays.map_or(nodes, |list| &list.nodes))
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

/// Returns the finding for a relay that would misread the policy.
fn outdated(relay: &v1::NodeInfo) -> Option<Finding> {
    let text = format!("{} handles no mail: {}", relay.name, relay.outdated);
    let help = "upgrade it, or take that field out of the policy";
    (!relay.outdated.is_empty()).then(|| fail("relay node", text, help).about(&relay.name))
}

fn evaluate(view: &ClusterView, nodes: &[v1::NodeInfo], reports: &PeerReports, now: u64) -> Vec<Finding> {
    let mut all = Vec::new();
    let mut unreachable = Vec::new();
    // A replacement has to be committed in group 0.
    let can_replace = view.groups.iter().any(|g| g.group == 0 && g.quorum);
    for node in nodes {
        if let Some(Reachability::Unreachable { since_ms }) = reports.of(node) {
            let help = if can_replace {
                format!("{REVIVE}; if its machine is lost: sealane node replace {}", node.name)
            } else {
                format!(
                    "{REVIVE}; if most machines are lost for good, run control-plane force-new-cluster on \
                     one that is left. If its volume is damaged, run control-plane salvage there, and \
                     restore its backup into a new cluster"
                )
            };
            all.push(warn("node", describe(node, since_ms, now), help).about(&node.name).under(runbook::NODE));
            unreachable.push(node.node_id);
        }
    }
    let mut members = view.groups.iter().flat_map(|g| g.voters.iter().chain(&g.learners));
    let is_complete = members.all(|id| view.answered.contains(id));
    for cause in &view.causes {
        if view.other_clusters.contains(cause) {
            all.push(fail("cluster", cause.trim(), TWO_CLUSTERS_ADVICE));
            continue;
        }
        let help = if is_complete {
            "every member has answered at another address: leave this one out, unless a new node will use it"
        } else if can_replace {
            "start it; if its machine is lost: sealane node replace"
        } else {
            REVIVE
        };
        all.push(advise("cluster", format!("not reached: {}", cause.trim()), help));
    }
    let stuck: Vec<_> = view.groups.iter().filter(|g| !g.quorum).collect();
    if stuck.is_empty() {
        let text = format!("all {} groups have a majority", view.groups.len());
        all.push(ok("quorum", text));
    } else {
        let is_majority_up = |group: &&v1::GroupStatus| {
            let down = group.voters.iter().filter(|n| unreachable.contains(n));
            down.count().max(view.causes.len()) * 2 < group.voters.len()
        };
        let help = if stuck.iter().all(is_majority_up) {
            "most of their nodes are running, so they are electing a leader or answer too slowly. \
             If this lasts, check the load, disks and network of those machines"
        } else {
            "start the nodes that are down: mail in these groups is not delivered until they have a quorum"
        };
        let names: Vec<String> = stuck.into_iter().map(group_name).collect();
        let text = format!("none for {}", names.join(", "));
        all.push(fail("quorum", text, help).under(runbook::QUORUM));
    }
    all.extend(under(runbook::REPLICA, replicas::check(view, nodes, &unreachable)));
    all.push(policy_or_restore(&view.head));
    let off: Vec<String> = view
        .clock_skews
        .iter()
        .filter(|(_, skew_ms)| *skew_ms > MAX_CLOCK_SKEW_MS)
        .map(|(address, skew_ms)| format!("{address} by {} s", skew_ms / 1000))
        .collect();
    if off.is_empty() {
        all.push(ok("clocks", "agree with this machine's clock"));
    } else {
        let text = format!("differ from this machine's clock: {}", off.join(", "));
        all.push(warn("clocks", text, "run NTP on every machine").under(runbook::CLOCK));
    }
    for address in &view.full {
        let help = "enlarge it: this node takes no new mail";
        all.push(fail("volume", format!("the volume of {address} is full"), help).about(address).under(runbook::DISK));
    }
    all.extend(view.lost_keys.iter().map(|text| lost_volume_key(text)));
    all
}

/// Reports an unfinished restore in place of the policy, because applying one would spoil the restore.
fn policy_or_restore(status: &v1::ClusterStatusReply) -> Finding {
    if status.restore_state() == State::Restoring {
        let text = "it has not finished: mail from the backup may be missing, and no backup can be made";
        fail("restore", text, UNFINISHED_RESTORE_ADVICE)
    } else if status.policy_revision == 0 {
        let help = "relay nodes accept no mail: sealane policy apply -f policy.yaml";
        fail("policy", "there is none", help)
    } else {
        ok("policy", format!("revision {}", status.policy_revision))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
pub(crate) mod tests {
    use super::*;
    use crate::Severity;

    fn node(id: u64) -> v1::NodeInfo {
        v1::NodeInfo {
            kind: v1::node_info::Kind::ControlPlane.into(),
            node_id: id,
            name: format!("n{id}"),
            address: format!("a{id}:1"),
            state: "active".into(),
            ..Default::default()
        }
    }

    /// Builds a reply from the id, last answer and first miss of each peer.
    fn reply(by: u64, peers: &[(u64, u64, u64)]) -> v1::ListPeersReply {
        let peer = |&(node_id, last_answer_ms, first_miss_ms)| v1::PeerStatus {
            node_id,
            last_answer_ms,
            first_miss_ms,
            unreachable: false,
        };
        v1::ListPeersReply { answered_by: by, peers: peers.iter().map(peer).collect(), cluster_id: String::new() }
    }

    fn group(group: u32, quorum: bool) -> v1::GroupStatus {
        v1::GroupStatus { group, quorum, voters: vec![1], wanted: vec![1], ..Default::default() }
    }

    pub(crate) fn healthy() -> ClusterView {
        ClusterView {
            head: v1::ClusterStatusReply { replicas: 1, policy_revision: 4, ..Default::default() },
            groups: vec![group(0, true), group(1, true)],
            answered: [1].into(),
            causes: Vec::new(),
            clock_skews: vec![("a:1".into(), 40)],
            full: Vec::new(),
            lost_keys: Vec::new(),
            identity_expiries: Vec::new(),
            closed_ports: Vec::new(),
            addresses: Vec::new(),
            kept_volumes: Vec::new(),
            other_clusters: Vec::new(),
        }
    }

    fn severity(view: &ClusterView, subject: &str) -> (Severity, String) {
        let all = evaluate(view, &[], &PeerReports::default(), 1_000_000);
        let found = all.iter().find(|f| f.subject == subject).unwrap();
        (found.severity, found.text.clone())
    }

    #[test]
    fn a_healthy_cluster_passes_every_check() {
        let all = evaluate(&healthy(), &[node(1)], &PeerReports(vec![reply(1, &[])]), 1_000_000);
        assert!(all.iter().all(|f| f.severity == Severity::Ok), "{all:?}");
    }

    #[test]
    fn an_unfinished_restore_fails_although_it_has_restored_the_policy() {
        let mut view = healthy();
        view.head.set_restore_state(State::Restoring);
        assert_eq!(severity(&view, "restore").0, Severity::Fail);
        for ended in [State::Restored, State::Abandoned] {
            view.head.set_restore_state(ended);
            assert_eq!(severity(&view, "policy").0, Severity::Ok);
        }
    }

    #[test]
    fn an_unreachable_node_is_named_and_its_replicas_do_not_count() {
        let mut view = healthy();
        view.head.replicas = 3;
        for group in &mut view.groups {
            group.voters = vec![1, 2, 3];
            group.wanted = vec![1, 2, 3];
        }
        let peers = [(2, 1_000_000, 0), (3, 820_000, 825_000)];
        let reports = PeerReports(vec![reply(1, &peers)]);
        let all = evaluate(&view, &[1, 2, 3].map(node), &reports, 1_000_000);
        let about = |subject| {
            let found = all.iter().filter(|f| f.subject == subject);
            found.map(|f| (f.severity, &*f.text)).collect::<Vec<_>>()
        };
        let node = "n3 (a3:1) has been unreachable since 1970-01-01T00:13:40Z (3m)";
        assert_eq!(about("node"), [(Severity::Warn, node)]);
        let copies = "2 of 2 groups have replicas on unreachable nodes; meta has 2 of its 3 left";
        assert_eq!(about("copies"), [(Severity::Warn, copies)]);
    }

    #[test]
    fn nobody_is_advised_to_start_a_node_that_is_no_member() {
        let mut view = healthy();
        view.causes.push("a2:1: connection refused".into());
        let advises_a_start = |view: &ClusterView| {
            let all = evaluate(view, &[node(1)], &PeerReports(vec![]), 0);
            format!("{all:?}").contains("start it")
        };
        assert!(!advises_a_start(&view));
        view.groups[0].learners.push(2);
        assert!(advises_a_start(&view));
    }

    #[test]
    fn a_missing_quorum_blames_stopped_nodes_only_if_they_explain_it() {
        let mut view = healthy();
        view.groups.push(v1::GroupStatus { voters: vec![1, 2, 3], ..group(7, false) });
        let advises_a_start = |view: &ClusterView| {
            let all = evaluate(view, &[1, 2, 3].map(node), &PeerReports(vec![]), 0);
            let finding = all.iter().find(|f| f.subject == "quorum");
            format!("{finding:?}").contains("start the nodes")
        };
        view.causes.push("a2:1: connection refused".into());
        assert!(!advises_a_start(&view));
        view.causes.push("a3:1: connection refused".into());
        assert!(advises_a_start(&view));
    }

    #[test]
    fn each_fault_names_the_affected_group_or_node() {
        let mut view = healthy();
        view.groups.push(group(7, false));
        view.head.policy_revision = 0;
        view.head.shortage = "3 copies wanted, 1 node".into();
        view.head.wanted_replicas = 3;
        view.clock_skews.push(("b:1".into(), 9_000));
        assert_eq!(severity(&view, "quorum"), (Severity::Fail, "none for shard 7".into()));
        assert_eq!(severity(&view, "policy").0, Severity::Fail);
        assert_eq!(severity(&view, "copies").0, Severity::Warn);
        let (clocks, text) = severity(&view, "clocks");
        assert!(clocks == Severity::Warn && text.contains("b:1 by 9 s"), "{text}");
        view.head.replicas = 3;
        let (replicas, text) = severity(&view, "copies");
        assert!(replicas == Severity::Fail && text.contains("no mail is taken"), "{text}");
    }
}
