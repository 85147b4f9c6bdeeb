//! Rules of the node registry for nodes that have zones.
use super::*;
use crate::cluster_version::{NeedsUpgrade, for_version};

impl Log {
    fn set_zone(&mut self, node: u64, zone: &str) -> Answer {
        let zone = zone.into();
        self.commit_in(META, Op::SetZone(v1::SetZoneOp { node, zone }), 0)
    }
    fn raise_to(&mut self, copies: u32) {
        let actor = "admin".into();
        self.commit_in(META, Op::WantCopies(v1::WantCopiesOp { copies, actor }), 0);
    }
    fn nodes(&self) -> Vec<v1::NodeRecord> {
        queries::nodes(&self.tables).unwrap()
    }
    fn active_names(&self) -> Vec<String> {
        let active = self.nodes().into_iter().filter(|n| n.state() == State::Active);
        active.map(|n| n.name).collect()
    }
    /// Counts the nodes that `is_counted` selects in each zone.
    fn per_zone(&self, is_counted: impl Fn(&v1::NodeRecord) -> bool) -> Vec<usize> {
        let mut counts = BTreeMap::new();
        for node in self.nodes().into_iter().filter(is_counted) {
            *counts.entry(node.zone).or_insert(0) += 1;
        }
        counts.into_values().collect()
    }
}

/// Returns a cluster with node "a" in zone "a", and the `others` in the zones that their first
/// letters name.
fn cluster(replicas: u32, others: &[&str]) -> Log {
    let mut log = with_replicas(replicas);
    log.set_zone(1, "a");
    for (volume, name) in (2..).zip(others) {
        log.joins_in(&name[..1], name, volume);
    }
    log
}

#[test]
fn nodes_that_get_their_zones_later_are_spread_too() {
    let (mut log, [a, b, c]) = three();
    let d = log.join("d", 4);
    log.change(Action::Add, "d", "");
    for (node, zone) in [(a, "x"), (b, "x"), (c, "y"), (d, "z")] {
        log.set_zone(node, zone);
    }
    let placed = log.placed();
    assert_eq!(placed.groups[0].nodes, [a, c, d]);
    for group in &placed.groups {
        assert_eq!(log.per_zone(|n| group.nodes.contains(&n.id)), [1, 1, 1]);
    }
    log.set_zone(d, "z");
    assert_eq!(log.placed(), placed, "a repetition changes nothing");
}

#[test]
fn a_zone_is_refused_if_it_is_too_long_or_its_node_is_no_member() {
    let (mut log, [a, b, _]) = three();
    log.change(Action::Replace, "b", "");
    let long = "z".repeat(64);
    for answer in [log.set_zone(a, &long), log.joins_in(&long, "d", 4), log.set_zone(b, "z"), log.set_zone(999, "z")] {
        assert!(matches!(answer, Answer::Refused(_)), "{answer:?}");
    }
    assert!(matches!(log.set_zone(a, &long[1..]), Answer::Node(_)));
}

#[test]
fn the_spare_in_the_emptiest_zone_is_activated_first() {
    let mut log = cluster(3, &["b", "c", "a2", "c2"]);
    log.change(Action::Replace, "c", "");
    assert_eq!(log.active_names(), ["a", "b", "c2"]);

    let mut log = cluster(1, &["a2", "b", "b2", "c"]);
    log.raise_to(3);
    assert_eq!(log.active_names(), ["a", "b", "c"]);
}

#[test]
fn zones_wait_for_cluster_version_5_but_joining_does_not() {
    let encoded = |op| {
        let command = v1::Command { op: Some(op), ..Default::default() };
        command.encode_to_vec()
    };
    let join = |zone: &str| {
        encoded(Op::AllocateNode(v1::AllocateNodeOp { name: "n".into(), zone: zone.into(), ..Default::default() }))
    };
    let set = encoded(Op::SetZone(v1::SetZoneOp::default()));
    for version in 1..5 {
        assert_eq!(for_version(version, &join("z")), Ok(Some(join(""))));
        assert_eq!(for_version(version, &set), Err(NeedsUpgrade));
    }
    assert_eq!(for_version(5, &join("z")), Ok(None));
    assert_eq!(for_version(5, &set), Ok(None));
}

#[derive(Debug, Clone)]
enum Event {
    /// A node joins in a zone. Under a known name, it replaces that node.
    Join(String, String),
    Change(Action, String),
    /// The node with this name gets another zone.
    Rezone(String, String),
    Raise(u32),
    /// All replicas have moved.
    Settle,
}

fn event() -> impl Strategy<Value = Event> {
    const NAME: &str = "[a-i]";
    const ZONE: &str = "[a-d]";
    let change = |action| NAME.prop_map(move |name| Event::Change(action, name));
    prop_oneof![
        6 => (NAME, ZONE).prop_map(|(name, zone)| Event::Join(name, zone)),
        6 => change(Action::Add),
        2 => change(Action::Remove),
        2 => change(Action::Replace),
        2 => (NAME, ZONE).prop_map(|(name, zone)| Event::Rezone(name, zone)),
        1 => prop::sample::select(vec![3, 5, 7]).prop_map(Event::Raise),
        3 => Just(Event::Settle),
    ]
}

proptest! {
    /// Three zones are always enough for three replicas. More replicas also need enough nodes
    /// outside the largest zone: five nodes of which three share a zone allow no choice.
    #[test]
    fn with_three_zones_no_zone_holds_a_majority_of_any_group(
        replicas in prop::sample::select(vec![1, 3, 3, 5]),
        events in prop::collection::vec(event(), 0..50),
    ) {
        let mut log = cluster(replicas, &["b", "c"]);
        for (volume, event) in (10..).zip(events) {
            match event {
                Event::Join(name, zone) => drop(log.joins_in(&zone, &name, volume)),
                Event::Change(action, name) => drop(log.ask(action, &name, "")),
                Event::Rezone(name, zone) => {
                    let node = log.nodes().into_iter().rfind(|n| n.name == name);
                    log.set_zone(node.map_or(0, |n| n.id), &zone);
                }
                Event::Raise(copies) => log.raise_to(copies),
                Event::Settle => log.all_report(),
            }
            let holders = log.per_zone(|n| matches!(n.state(), State::Active | State::Lost));
            let factor = queries::cluster(&log.tables).unwrap().unwrap().replicas;
            let voters = usize::try_from(factor).unwrap().min(holders.iter().sum());
            let minority = (voters - 1) / 2;
            let room: usize = holders.iter().map(|nodes| minority.min(*nodes)).sum();
            prop_assert!(voters != 3 || holders.len() < 3 || room >= voters);
            for group in log.placed().groups {
                let spread = log.per_zone(|n| group.nodes.contains(&n.id));
                prop_assert_eq!(spread.iter().sum::<usize>(), voters);
                let is_spread = spread.iter().all(|count| *count <= minority);
                prop_assert_eq!(is_spread, room >= voters, "{:?} of {:?}", spread, holders);
            }
        }
    }
}
