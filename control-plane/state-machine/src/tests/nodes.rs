//! Rules of the node registry.
mod zones;

use super::*;
use sealane_records::v1::{change_node_op::Action, node_record::State};

const META: GroupId = GroupId::META;

/// Returns a bootstrapped cluster with replication factor 3 and two shards.
fn bootstrapped() -> Log {
    with_replicas(3)
}

fn with_replicas(replicas: u32) -> Log {
    let mut log = Log::default();
    let op = Op::InitCluster(v1::InitClusterOp {
        cluster_id: "c".into(),
        shards: 2,
        replicas,
        first: Some(v1::NodeRecord { id: 1, name: "a".into(), ..Default::default() }),
        ..Default::default()
    });
    log.index = 10;
    log.commit_in(META, op, 0);
    log
}

impl Log {
    fn joins(&mut self, name: &str, volume: u8) -> Answer {
        self.joins_in("", name, volume)
    }
    fn joins_in(&mut self, zone: &str, name: &str, volume: u8) -> Answer {
        let op = Op::AllocateNode(v1::AllocateNodeOp {
            name: name.into(),
            address: format!("{name}:1"),
            incarnation: vec![volume; 16].into(),
            zone: zone.into(),
        });
        self.commit_in(META, op, 0)
    }
    /// Joins a node, and returns its id.
    fn join(&mut self, name: &str, volume: u8) -> u64 {
        match self.joins(name, volume) {
            Answer::Node(n) => n.node_id,
            other => panic!("{other:?}"),
        }
    }
    fn ask(&mut self, action: Action, node: &str, with: &str) -> Answer {
        let op = Op::ChangeNode(v1::ChangeNodeOp {
            action: action.into(),
            node: node.into(),
            with: with.into(),
            actor: "admin".into(),
        });
        self.commit_in(META, op, 0)
    }
    /// Performs a node change, and returns the id of the node that holds the replicas afterwards.
    fn change(&mut self, action: Action, node: &str, with: &str) -> u64 {
        match self.ask(action, node, with) {
            Answer::Node(n) => n.node_id,
            other => panic!("{other:?}"),
        }
    }
    fn refuses(&mut self, action: Action, node: &str, with: &str) -> String {
        match self.ask(action, node, with) {
            Answer::Refused(r) => r.reason,
            other => panic!("{other:?}"),
        }
    }
    fn state(&self, id: u64) -> State {
        let nodes = queries::nodes(&self.tables).unwrap();
        nodes.iter().find(|n| n.id == id).unwrap().state()
    }
    fn placed(&self) -> v1::PlacementRecord {
        queries::placement(&self.tables).unwrap()
    }
    /// Returns the nodes that have a replica of any group in the placement.
    fn placed_on(&self) -> BTreeSet<u64> {
        self.placed().groups.iter().flat_map(|g| g.nodes.clone()).collect()
    }
    /// Commits a report for every group that its membership matches the placement.
    fn all_report(&mut self) {
        let placed = self.placed();
        for g in placed.groups {
            let known = queries::group_reports(&self.tables).unwrap();
            let last = known.get(&GroupId(g.group)).map_or(0, |r| r.membership_index);
            let report = v1::GroupReport {
                term: 1,
                leader: g.nodes[0],
                membership_index: last + 1,
                voters: g.nodes,
                revision: placed.revision,
                ..Default::default()
            };
            self.report(g.group, report);
        }
    }
    fn report(&mut self, group: u32, report: v1::GroupReport) -> Answer {
        let op = Op::GroupReport(v1::GroupReportOp { group, report: Some(report) });
        self.commit_in(META, op, 0)
    }
}

/// Returns a cluster of three active nodes, and their ids in the order a, b, c.
fn three() -> (Log, [u64; 3]) {
    let mut log = bootstrapped();
    let b = log.join("b", 2);
    let c = log.join("c", 3);
    (log, [1, b, c])
}

#[test]
fn the_first_nodes_are_active_and_later_ones_are_spares() {
    let (mut log, [a, b, c]) = three();
    assert!([a, b, c].iter().all(|n| log.state(*n) == State::Active));
    assert_eq!(log.placed_on(), BTreeSet::from([a, b, c]));
    let before = log.placed();
    let d = log.join("d", 4);
    assert_eq!(log.state(d), State::Spare);
    assert_eq!(log.placed().groups, before.groups, "a spare moves nothing");
    assert!(log.placed().revision > before.revision);
}

#[test]
fn an_added_spare_gets_replicas_and_a_second_request_changes_nothing() {
    let (mut log, _) = three();
    let d = log.join("d", 4);
    assert_eq!(log.change(Action::Add, "d", ""), d);
    assert_eq!(log.state(d), State::Active);
    let placed = log.placed();
    assert!(placed.groups.iter().any(|g| g.nodes.contains(&d)));
    assert_eq!(log.change(Action::Add, "d", ""), d);
    assert_eq!(log.placed(), placed);
    assert!(log.refuses(Action::Add, "nobody", "").contains("nobody"));
}

#[test]
fn a_node_leaves_when_every_leader_knew_of_it_and_none_names_it() {
    let (mut log, [a, ..]) = three();
    log.join("d", 4);
    log.change(Action::Add, "d", "");
    log.all_report();
    assert_eq!(log.change(Action::Remove, "a", ""), a);
    assert_eq!(log.state(a), State::Leaving);
    assert!(!log.placed_on().contains(&a));
    let placed = log.placed();
    // The metadata group and one shard no longer list the node. The other shard first still lists
    // it, and is then reported by a leader with an outdated registry.
    let report = |g: &v1::GroupPlacement, more: &[u64], index, revision| v1::GroupReport {
        term: 1,
        leader: g.nodes[0],
        membership_index: index,
        voters: [&g.nodes[..], more].concat(),
        revision,
        ..Default::default()
    };
    let [meta, first, second] = &placed.groups[..] else { panic!() };
    log.report(0, report(meta, &[], 50, placed.revision));
    log.report(1, report(first, &[], 50, placed.revision));
    log.report(2, report(second, &[a], 50, placed.revision));
    assert_eq!(log.state(a), State::Leaving);
    log.report(2, report(second, &[], 51, placed.revision - 1));
    assert_eq!(log.state(a), State::Leaving, "a leader that did not know of it");
    log.report(2, report(second, &[], 51, placed.revision));
    assert_eq!(log.state(a), State::Removed);
    assert!(log.placed().revision > placed.revision, "everybody hears of it");
    assert!(log.refuses(Action::Add, "a", "").contains("was removed"));
    assert_eq!(log.change(Action::Remove, "a", ""), a, "asked again");
}

#[test]
fn active_nodes_never_fall_below_the_replication_factor() {
    let (mut log, [a, ..]) = three();
    assert!(log.refuses(Action::Remove, "a", "").contains("2 active nodes would be left"));
    let d = log.join("d", 4);
    log.change(Action::Remove, "d", "");
    assert_eq!(log.state(d), State::Removed, "a spare holds nothing");
    let e = log.join("e", 5);
    log.change(Action::Add, "e", "");
    log.change(Action::Remove, "a", "");
    assert!(log.refuses(Action::Remove, "e", "").contains("add one first"));
    assert_eq!(log.change(Action::Add, "a", ""), a, "it may stay after all");
    assert_eq!(log.state(a), State::Active);
    log.change(Action::Remove, "e", "");
    assert_eq!(log.state(e), State::Leaving);
}

#[test]
fn a_replacement_takes_exactly_the_replicas_of_the_lost_node() {
    let (mut log, [_, b, _]) = three();
    let d = log.join("d", 4);
    let before = log.placed();
    assert_eq!(log.change(Action::Replace, "b", "d"), d);
    assert_eq!((log.state(b), log.state(d)), (State::Removed, State::Active));
    let leader_and_all = |g: v1::GroupPlacement| {
        let nodes: Vec<u64> = g.nodes.into_iter().map(|n| if n == b { d } else { n }).collect();
        (g.group, nodes[0], nodes.into_iter().collect::<BTreeSet<_>>())
    };
    let of = |p: v1::PlacementRecord| p.groups.into_iter().map(leader_and_all).collect::<Vec<_>>();
    assert_eq!(of(log.placed()), of(before));
    assert_eq!(log.change(Action::Replace, "b", "d"), d, "asked again");
    assert!(log.refuses(Action::Replace, "a", "b").contains("is no spare"));
}

#[test]
fn a_lost_node_waits_for_the_next_that_joins() {
    let (mut log, [_, b, _]) = three();
    let before = log.placed();
    assert_eq!(log.change(Action::Replace, "b", ""), b);
    assert_eq!(log.state(b), State::Lost);
    assert_eq!(log.placed().groups, before.groups, "its places are kept");
    assert!(log.refuses(Action::Add, "b", "").contains("declared lost"));
    let d = log.join("d", 4);
    assert_eq!((log.state(b), log.state(d)), (State::Removed, State::Active));
    assert!(!log.placed_on().contains(&b));
}

#[test]
fn without_a_name_the_oldest_spare_takes_the_replicas() {
    let (mut log, [_, b, _]) = three();
    let d = log.join("d", 4);
    let e = log.join("e", 5);
    assert_eq!(log.change(Action::Replace, &b.to_string(), ""), d, "named by its id");
    assert_eq!(log.state(e), State::Spare);
}

#[test]
fn p7_a_wiped_volume_rejoins_under_a_new_id_and_the_old_one_stays_invalid() {
    let (mut log, [_, _, c]) = three();
    let new = log.join("c", 9);
    assert!(new > c);
    assert_eq!((log.state(c), log.state(new)), (State::Removed, State::Active));
    assert!(!log.placed_on().contains(&c));
    let Answer::Refused(r) = log.joins("c", 3) else {
        panic!("the old volume joined");
    };
    assert!(r.reason.contains("was removed"), "{}", r.reason);
    assert!(log.refuses(Action::Add, &c.to_string(), "").contains("was removed"));
}

#[test]
fn a_majority_of_every_group_is_listened_to() {
    let (mut log, _) = three();
    log.join("d", 4);
    log.join("e", 5);
    log.all_report();
    log.change(Action::Replace, "b", "d");
    let refusal = log.refuses(Action::Replace, "c", "e");
    assert!(refusal.contains("no majority"), "{refusal}");
    log.all_report();
    log.change(Action::Replace, "c", "e");
}

#[test]
fn a_report_of_an_older_term_is_not_believed() {
    let (mut log, _) = three();
    let report = |term, index, leader| v1::GroupReport { term, leader, membership_index: index, ..Default::default() };
    log.report(1, report(2, 5, 1));
    log.report(1, report(1, 9, 2));
    let known = queries::group_reports(&log.tables).unwrap();
    assert_eq!(known[&GroupId(1)].leader, 1);
    assert!(matches!(log.report(3, report(9, 9, 1)), Answer::Refused(_)), "no such group");
}

#[test]
fn a_replica_is_forgotten_once_every_member_knows_that_it_is_none() {
    let (mut log, [a, b, c]) = three();
    let d = log.join("d", 4);
    let may = |log: &mut Log, group, node| {
        let op = Op::ForgetReplica(v1::ForgetReplicaOp { group, node });
        log.commit_in(META, op, 0) == Answer::Counted(v1::Counted { effective: 1, accepted: vec![] })
    };
    let report = |everywhere, voters: &[u64]| v1::GroupReport {
        term: 1,
        membership_index: voters.iter().sum(),
        voters: voters.to_vec(),
        everywhere,
        ..Default::default()
    };
    assert!(!may(&mut log, 1, d), "nothing is known of the shard");
    log.report(1, report(true, &[a, b, c]));
    assert!(may(&mut log, 1, d));
    assert!(!may(&mut log, 1, a), "it is placed there");
    log.report(1, report(false, &[a, b, c, 100]));
    assert!(!may(&mut log, 1, d), "a member does not know it yet");
    log.report(1, report(true, &[a, b, c, 100]));
    assert!(may(&mut log, 1, d));
    log.report(0, report(true, &[a, b, c]));
    assert!(!may(&mut log, 0, d), "everybody holds the metadata group");
}

#[test]
fn changes_of_nodes_are_audited() {
    let (mut log, _) = three();
    log.join("d", 4);
    log.change(Action::Add, "d", "");
    log.change(Action::Add, "d", "");
    let audit = log.tables.scan(Table::Audit, b"", b"", 100).unwrap();
    let adds = audit.into_iter().filter(|(_, v)| {
        let r = v1::AuditRecord::decode(v.clone()).unwrap();
        (r.actor.as_str(), r.action.as_str()) == ("admin", "node.add")
    });
    assert_eq!(adds.count(), 1, "only what changed something");
}

#[test]
fn a_second_volume_that_is_lost_before_the_first_is_replaced_everywhere_does_not_join() {
    let (mut log, _) = three();
    log.all_report();
    log.join("b", 12);
    // The new b has not replaced the old one in every group yet.
    let nodes = queries::nodes(&log.tables).unwrap();
    let placed = log.placed();
    let refused = |log: &mut Log| match log.joins("c", 13) {
        Answer::Refused(r) => r.reason,
        other => panic!("{other:?}"),
    };
    assert!(refused(&mut log).contains("no majority left"));
    assert_eq!(queries::nodes(&log.tables).unwrap(), nodes, "nothing changed");
    assert_eq!(log.placed(), placed);
    // Losing the volume of b a second time still counts as one lost voter.
    log.join("b", 22);
    assert!(refused(&mut log).contains("no majority left"));
    log.all_report();
    log.join("c", 13);
}

/// The node id would be registered under a name that the node no longer has.
#[test]
fn a_volume_that_asks_again_under_another_name_gets_no_id() {
    let mut log = bootstrapped();
    let id = log.join("typo", 2);
    let Answer::Refused(refused) = log.joins("b", 2) else { panic!() };
    assert!(refused.reason.contains("joined as typo"), "{refused:?}");
    assert_eq!(log.join("typo", 2), id);
}

/// Returns a cluster of one node with replication factor 1, as `sealane setup` bootstraps it.
fn alone() -> Log {
    with_replicas(1)
}

impl Log {
    fn want_copies(&mut self, copies: u32) -> Answer {
        let actor = "admin".into();
        self.commit_in(META, Op::WantCopies(v1::WantCopiesOp { copies, actor }), 0)
    }
    /// Returns the current, the desired and the assured replication factor.
    fn copies(&self) -> (u32, u32, u32) {
        let c = queries::cluster(&self.tables).unwrap().unwrap();
        (c.replicas, c.wanted_replicas, c.assured_replicas)
    }
}

#[test]
fn one_replica_becomes_three_with_the_third_node() {
    let mut log = alone();
    log.want_copies(3);
    assert_eq!(log.copies(), (1, 3, 0));
    let b = log.join("b", 2);
    assert_eq!(log.state(b), State::Spare, "two nodes are no safer");
    assert_eq!(log.copies(), (1, 3, 0));
    let c = log.join("c", 3);
    assert_eq!(log.copies(), (3, 0, 1));
    assert_eq!(log.placed_on(), BTreeSet::from([1, b, c]));
    assert!([b, c].iter().all(|n| log.state(*n) == State::Active));
    for group in log.placed().groups {
        assert_eq!(group.nodes.len(), 3, "group {}", group.group);
    }
}

#[test]
fn the_old_replication_factor_suffices_until_every_group_has_grown() {
    let mut log = alone();
    log.join("b", 2);
    log.join("c", 3);
    assert_eq!(log.copies(), (1, 0, 0), "nobody wants more");
    log.want_copies(3);
    assert_eq!(log.copies(), (3, 0, 1), "there are nodes enough already");
    let report = |voters: &[u64], at| v1::GroupReport {
        term: 1,
        leader: 1,
        membership_index: at,
        voters: voters.to_vec(),
        ..Default::default()
    };
    let nodes: Vec<u64> = log.placed_on().into_iter().collect();
    for group in 0..=2 {
        log.report(group, report(&nodes[..2], 1));
    }
    assert_eq!(log.copies().2, 1);
    for group in 0..=1 {
        log.report(group, report(&nodes, 2));
    }
    assert_eq!(log.copies().2, 1, "one group still copies");
    log.report(2, report(&nodes, 2));
    assert_eq!(log.copies(), (3, 0, 0));
}

#[test]
fn the_replication_factor_never_falls_and_is_never_even() {
    let (mut log, _) = three();
    for (copies, why) in [(1, "never become fewer"), (4, "even number")] {
        match log.want_copies(copies) {
            Answer::Refused(r) => assert!(r.reason.contains(why), "{}", r.reason),
            other => panic!("{other:?}"),
        }
    }
    let before = log.placed();
    log.want_copies(3);
    assert_eq!(log.placed(), before, "it has them");
}
