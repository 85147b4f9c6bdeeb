//! Names the missing links between nodes that run, and the relays that cannot do their part.
//!
//! Leaders move and requests take detours to get round a missing link, so nothing else would show it.
use super::{Finding, fail, relay_health::printable, warn};
use crate::finding::at_most;
use sealane_admin_client::replicas::node_name;
use sealane_cluster_admin::{PeerReports, Reachability};
use sealane_wire::v1::{self, node_info::Kind};

/// Maximum number of missing links that are listed.
const MAX_LISTED_LINKS: usize = 20;

pub(super) fn check(nodes: &[v1::NodeInfo], peers: &PeerReports, relays: &[v1::RelayReport]) -> Vec<Finding> {
    let mut all = missing_links(nodes, peers, relays);
    let without_slots: Vec<&v1::RelayReport> = relays.iter().filter(|relay| relay.lacks_slots).collect();
    // An older relay has no report.
    let connected = nodes.iter().filter(|node| node.kind() == Kind::Relay).count();
    let finding = if without_slots.len() < relays.len().max(connected) { warn } else { fail };
    for relay in without_slots {
        let text = format!("{} delivers no mail, because it gets no connection slots", printable(&relay.relay));
        all.push(
            finding("relay node", text, "it needs a link to a node that reaches the leader of meta")
                .about(&relay.relay),
        );
    }
    for relay in relays.iter().filter(|relay| relay.processes > 1) {
        let text = format!(
            "{} processes run as {}, and only the latest delivers mail",
            relay.processes,
            printable(&relay.relay)
        );
        let help = "stop the copy, or give each relay its own `name`. Was a machine cloned?";
        all.push(warn("relay node", text, help).about(&relay.relay));
    }
    all
}

fn missing_links(nodes: &[v1::NodeInfo], peers: &PeerReports, relays: &[v1::RelayReport]) -> Vec<Finding> {
    let mut links: Vec<(String, &v1::NodeInfo)> = Vec::new();
    for (from, to) in peers.missing_links(nodes) {
        let to = nodes.iter().find(|node| node.node_id == to);
        links.extend(to.map(|to| (node_name(nodes, from), to)));
    }
    // A node that nobody reaches has a finding of its own.
    let reachable = nodes.iter().filter(|node| peers.of(node) == Some(Reachability::Reachable));
    for to in reachable {
        let cut_off = relays.iter().filter(|relay| relay.unreached_nodes.contains(&to.address));
        links.extend(cut_off.map(|relay| (printable(&relay.relay), to)));
    }
    let finding = |(from, to): (String, &v1::NodeInfo)| {
        let text = format!("{from} cannot reach {} at {}, although others do", to.name, to.address);
        warn("link", text, "check the firewalls, routes and name resolution between these two machines")
            .about(format!("{from} to {}", to.name))
    };
    at_most(MAX_LISTED_LINKS, links.into_iter().map(finding))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Severity;

    fn nodes() -> Vec<v1::NodeInfo> {
        let node = |node_id| v1::NodeInfo {
            node_id,
            name: format!("cp-{node_id}"),
            address: format!("10.0.0.{node_id}:7000"),
            state: "active".to_owned(),
            ..Default::default()
        };
        (1..=3).map(node).collect()
    }

    /// Returns the reports of three nodes, of which the first in each `cut` pair cannot call the second.
    fn peers(cut: &[(u64, u64)]) -> PeerReports {
        let status = |from, node_id| v1::PeerStatus {
            node_id,
            first_miss_ms: cut.contains(&(from, node_id)).into(),
            unreachable: cut.contains(&(from, node_id)),
            ..Default::default()
        };
        let reply = |from| v1::ListPeersReply {
            answered_by: from,
            peers: (1..=3).filter(|to| *to != from).map(|to| status(from, to)).collect(),
            ..Default::default()
        };
        PeerReports((1..=3).map(reply).collect())
    }

    fn relay(name: &str, change: impl Fn(&mut v1::RelayReport)) -> v1::RelayReport {
        let mut report = v1::RelayReport { relay: name.to_owned(), ..Default::default() };
        change(&mut report);
        report
    }

    #[test]
    fn a_missing_link_is_named_unless_its_end_is_unreachable_for_all() {
        let relays = [relay("r", |r| r.unreached_nodes = vec!["10.0.0.1:7000".to_owned()])];
        let texts = |cut| Vec::from_iter(check(&nodes(), &peers(cut), &relays).into_iter().map(|f| f.text));
        let expected = [
            "cp-3 cannot reach cp-2 at 10.0.0.2:7000, although others do",
            "r cannot reach cp-1 at 10.0.0.1:7000, although others do",
        ];
        assert_eq!(texts(&[(3, 2)]), expected);
        assert!(texts(&[(2, 1), (3, 1)]).is_empty());
    }

    #[test]
    fn relays_without_slots_are_a_failure_only_if_no_other_delivers() {
        let stuck = relay("a", |r| r.lacks_slots = true);
        let worst = |relays: &[v1::RelayReport]| Severity::worst(&check(&nodes(), &peers(&[]), relays));
        assert_eq!(worst(&[stuck.clone(), relay("b", |_| {})]), Severity::Warn);
        assert_eq!(worst(&[stuck]), Severity::Fail);
    }
}
