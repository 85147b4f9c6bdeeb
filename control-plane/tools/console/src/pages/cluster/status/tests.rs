use super::*;

/// Returns the replies of three nodes with one shard, of which the nodes `down` are unreachable.
fn replies(down: &[u64]) -> Replies {
    let mut replies = Replies::default();
    for node_id in 1..=3 {
        let address = format!("a{node_id}:1");
        replies.list.nodes.push(v1::NodeInfo {
            kind: Kind::ControlPlane.into(),
            node_id,
            name: format!("n{node_id}"),
            address: address.clone(),
            state: "active".into(),
            ..Default::default()
        });
        if down.contains(&node_id) {
            let since_ms = 1000;
            let cause = "connection refused".to_owned();
            let unreachable = v1::UnreachableNode { node_id, since_ms };
            replies.unreachable.push(unreachable);
            replies.unreached.push(v1::UnreachedNode { address, cause });
        }
    }
    replies.status.groups.push(v1::GroupStatus {
        group: 1,
        leader: 1,
        quorum: down.len() < 2,
        voters: vec![1, 2, 3],
        wanted: vec![3, 2, 1],
        waiting: 1234,
        ..Default::default()
    });
    replies
}

#[test]
fn a_shard_is_healthy_then_degraded_then_without_quorum_and_the_page_names_the_cause() {
    let lost = "No quorum: Shard 1; n2 is unreachable; n3 is unreachable";
    for (down, state, leader, findings) in [
        (&[][..], "healthy", "n1", ""),
        (&[3][..], "degraded", "n1", "n3 is unreachable"),
        (&[2, 3][..], "no quorum", "–", lost),
    ] {
        let page = ClusterStatus::new(&replies(down), true);
        let shard = &page.groups[0];
        assert_eq!((shard.state, shard.leader.as_str()), (state, leader));
        let titles: Vec<_> = page.findings.iter().map(|f| f.title.as_str()).collect();
        assert_eq!(titles.join("; "), findings);
        assert!(!page.to_string().contains("connection refused"));
    }
}

#[test]
fn a_replica_that_is_not_in_sync_does_not_count_and_its_node_is_named_once() {
    use v1::replica_status::State::{InSync, NoSpace, Silent};
    let full = "n2 is not in sync in shard 1: its volume is full";
    let both = format!("No quorum: Shard 1; n3 is unreachable; {full}");
    for (down, states, expected) in [
        (&[][..], [InSync; 3], ["healthy", "1", "n2", ""]),
        (&[], [InSync, NoSpace, InSync], ["degraded", "0", "n2 (no-space)", full]),
        (&[3], [InSync, NoSpace, Silent], ["no quorum", "0", "n2 (no-space)", &both]),
    ] {
        let mut replies = replies(down);
        for (state, node_id) in states.into_iter().zip(1..) {
            replies.status.groups[0].replicas.push(v1::ReplicaStatus { node_id, state: state.into(), lag: None });
        }
        let page = ClusterStatus::new(&replies, true);
        let titles: Vec<_> = page.findings.iter().map(|f| f.title.as_str()).collect();
        let shard = &page.groups[0];
        let titles = titles.join("; ");
        let may_fail = &page.stats[2].value;
        let found: [&str; 4] = [shard.state, may_fail, &shard.replicas[1].name, &titles];
        assert_eq!(found, expected);
    }
}

#[test]
fn a_node_that_only_the_console_cannot_reach_is_a_gap_and_no_outage() {
    let mut replies = replies(&[3]);
    replies.unreachable.clear();
    let page = ClusterStatus::new(&replies, true);
    assert!(page.findings.is_empty());
    assert!(page.to_string().contains("a3:1: connection refused"));
}

#[test]
fn nodes_are_sorted_by_name_and_an_unreachable_one_leads_nothing() {
    let mut replies = replies(&[2, 3]);
    replies.list.nodes.swap(1, 2);
    let page = ClusterStatus::new(&replies, true);
    let row = |node: &Node| format!("{} {}", node.name, node.leads);
    let rows: Vec<String> = page.nodes.iter().map(row).collect();
    assert_eq!(rows, ["n1 0", "n2 –", "n3 –"]);
}

#[test]
fn the_size_of_the_queue_is_left_out_where_it_is_unknown() {
    let html = |shows_queue| ClusterStatus::new(&replies(&[]), shows_queue).to_string();
    assert!(html(true).contains("1,234"));
    assert!(!html(false).contains("Queued"));
}
