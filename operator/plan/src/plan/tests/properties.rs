//! Property tests of what the planner must never do, on arbitrary (even impossible) observations
//! and on near-healthy ones.
use super::{
    super::{Plan, PlanStep, plan},
    rules::steady,
};
use crate::{
    Names,
    observed::{
        ClusterFacts, DesiredState, GroupFacts, MemberFacts, MemberState, Observed, PodFacts, RelayFacts,
        StatefulSetFacts, VolumeFacts,
    },
};
use proptest::{
    collection::vec,
    option,
    prelude::*,
    strategy::ValueTree,
    test_runner::{Config, RngAlgorithm, TestRng, TestRunner},
};
use sealane_crd::OnScaleDown;

fn state() -> impl Strategy<Value = MemberState> {
    prop_oneof![
        6 => Just(MemberState::Active),
        2 => Just(MemberState::Spare),
        1 => Just(MemberState::Leaving),
        1 => Just(MemberState::Lost),
        2 => Just(MemberState::Removed),
        1 => Just(MemberState::Unknown),
    ]
}

prop_compose! {
    fn wanted()(
        replicas in 1..8u32,
        replication_factor in prop_oneof![Just(1u32), Just(3), Just(5)],
        image in "v[12]",
        large in any::<bool>(),
        delete in any::<bool>(),
        paused in prop::bool::weighted(0.05),
    ) -> DesiredState {
        DesiredState {
            replicas,
            replication_factor,
            shards: 2,
            image,
            storage: if large { "20Gi" } else { "10Gi" }.to_owned(),
            on_scale_down: if delete { OnScaleDown::Delete } else { OnScaleDown::Retain },
            paused,
        }
    }
}

prop_compose! {
    fn set()(
        replicas in 1..8u32,
        generation in 1..3i64,
        observed_generation in 0..3i64,
        revision in option::weighted(0.9, "r[12]"),
        image in "v[12]",
        terminating in prop::bool::weighted(0.02),
    ) -> StatefulSetFacts {
        StatefulSetFacts {
            replicas,
            generation,
            observed_generation,
            update_revision: revision,
            image,
            storage: "10Gi".to_owned(),
            terminating,
            problem: None,
        }
    }
}

prop_compose! {
    fn pod(ordinal: u32)(
        uid in "[a-c]",
        ready in prop::bool::weighted(0.9),
        running in prop::bool::weighted(0.9),
        terminating in prop::bool::weighted(0.03),
        revision in option::weighted(0.95, "r[12]"),
    ) -> PodFacts {
        PodFacts { ordinal, uid, ready, running, terminating, revision, problem: None, stuck: false }
    }
}

prop_compose! {
    fn group(group: u32)(
        leader in option::weighted(0.95, 1..10u64),
        voters in proptest::collection::btree_set(1..10u64, 1..6),
        quorum in prop::bool::weighted(0.95),
        lagging in option::weighted(0.1, 1..10u64),
    ) -> GroupFacts {
        let voters: Vec<u64> = voters.into_iter().collect();
        let out_of_sync = lagging.into_iter().filter(|id| voters.contains(id)).collect();
        GroupFacts { group, leader, wanted: voters.clone(), voters, quorum, out_of_sync }
    }
}

fn pods(n: u32) -> impl Strategy<Value = Vec<PodFacts>> {
    (0..n).map(pod).collect::<Vec<_>>()
}

fn cluster() -> impl Strategy<Value = ClusterFacts> {
    let members = vec((0..9u32, state(), 0..9u32, 0..9u64), 1..10);
    let groups = (0..3u32).map(group).collect::<Vec<_>>();
    (members, groups, prop::bool::weighted(0.8)).prop_map(|(members, groups, settled)| ClusterFacts {
        id: "c".to_owned(),
        members: (1u64..)
            .zip(members)
            .map(|(id, (n, state, leads, joined_at))| MemberFacts {
                id,
                name: if n == 8 { "stranger".to_owned() } else { format!("mail-control-{n}") },
                state,
                joined_at,
                shards: leads,
                leads,
            })
            .collect(),
        groups,
        replication_factor: 3,
        settled,
    })
}

fn observed() -> impl Strategy<Value = Observed> {
    let volumes = proptest::collection::btree_set(0..8u32, 0..8);
    let parts = (
        wanted(),
        option::weighted(0.95, set()),
        (0..8u32).prop_flat_map(pods),
        volumes,
        option::weighted(0.9, cluster()),
    );
    (parts, any::<bool>(), prop::bool::weighted(0.9)).prop_map(
        |((wanted, stateful_set, pods, volumes, cluster), bootstrapped, same)| Observed {
            names: Names::new("ns", "mail"),
            wanted,
            bootstrapped,
            cluster_id: bootstrapped.then(|| if same { "c" } else { "d" }.to_owned()),
            stateful_set,
            pods,
            volumes: volumes
                .into_iter()
                .map(|ordinal| VolumeFacts {
                    ordinal,
                    uid: "v".to_owned(),
                    created_at: 4,
                    storage: "10Gi".to_owned(),
                    terminating: ordinal == 7,
                })
                .collect(),
            cluster,
            relays: Some(RelayFacts {
                image: "v1".to_owned(),
                replicas: 2,
                generation: 1,
                observed_generation: 1,
                total: 2,
                updated: 2,
                ready: 2,
                problem: None,
            }),
        },
    )
}

/// Returns a healthy cluster in the middle of the operation that `what` selects.
fn mid_operation(what: u32) -> Observed {
    let nodes = if (3..6).contains(&what) { 5 } else { 3 };
    let mut o = steady(nodes);
    let members = &mut o.cluster.as_mut().unwrap().members;
    let set = o.stateful_set.as_mut().unwrap();
    match what {
        0 => o.wanted.replicas = 5,
        1 => set.update_revision = Some("r2".to_owned()),
        2 => {
            o.wanted.storage = "20Gi".to_owned();
            o.volumes.iter_mut().for_each(|v| v.storage = "20Gi".to_owned());
        }
        3 => o.wanted.replicas = 3,
        4 => {
            o.wanted.replicas = 3;
            members[4].state = MemberState::Removed;
        }
        5 => members[4].state = MemberState::Spare,
        6 => o.volumes.push(VolumeFacts { ordinal: 3, ..o.volumes[0].clone() }),
        7 => o.stateful_set = None,
        _ => {}
    }
    if what == 6 {
        members.push(MemberFacts {
            id: 9,
            name: "mail-control-3".to_owned(),
            state: MemberState::Removed,
            ..members[0].clone()
        });
    }
    // Give each group a different set of voters.
    for g in &mut o.cluster.as_mut().unwrap().groups {
        let at = |n: u32| u64::from((g.group + n) % nodes) + 1;
        g.voters = (0..3).map(at).collect();
        g.wanted.clone_from(&g.voters);
        g.leader = Some(at(0));
    }
    o
}

/// Introduces the one deviation that `what` selects.
fn inject_fault(o: &mut Observed, what: u32, n: usize) {
    let pods = o.pods.len();
    let pod = &mut o.pods[n % pods];
    let cluster = o.cluster.as_mut().unwrap();
    let members = cluster.members.len();
    let groups = cluster.groups.len();
    match what {
        0 => pod.ready = false,
        1 => (pod.ready, pod.running) = (false, false),
        2 => pod.terminating = true,
        3 => pod.revision = Some("r0".to_owned()),
        4 => cluster.settled = false,
        5 => cluster.groups[n % groups].leader = None,
        6 => cluster.groups[n % groups].quorum = false,
        7 => cluster.members[n % members].state = MemberState::Leaving,
        8 => cluster.members[n % members].state = MemberState::Lost,
        9 => o.wanted.on_scale_down = OnScaleDown::Retain,
        // A voter that matches none of our pods, and so is never known to be ready.
        10 => cluster.groups[n % groups].voters[n % 3] = 77,
        _ => o.wanted.image = "v2".to_owned(),
    }
}

fn nearly_healthy() -> impl Strategy<Value = Observed> {
    (0..9u32, vec((0..12u32, 0..9usize), 0..4)).prop_map(|(work, faults)| {
        let mut o = mid_operation(work);
        for (what, n) in faults {
            inject_fault(&mut o, what, n);
        }
        o
    })
}

/// Returns all observed members with this name.
fn named<'a>(o: &'a Observed, name: &str) -> Vec<&'a MemberFacts> {
    let all = o.cluster.iter().flat_map(|c| &c.members);
    all.filter(|m| m.name == name).collect()
}

fn alive(o: &Observed, name: &str) -> Option<MemberFacts> {
    let all = named(o, name).into_iter().filter(|m| m.state != MemberState::Removed);
    all.max_by_key(|m| m.id).cloned()
}

/// Counts a group's ready voters, except `without`, independently of the planner's own logic.
fn ready_voters(o: &Observed, g: &GroupFacts, without: Option<u64>) -> usize {
    let is_ready = |id: &&u64| {
        o.pods.iter().any(|p| {
            let m = alive(o, &o.names.control_pod(p.ordinal));
            p.ready && !p.terminating && m.is_some_and(|m| m.id == **id && m.state.is_raft_peer())
        })
    };
    g.voters.iter().filter(|id| Some(**id) != without && !g.out_of_sync.contains(id)).filter(is_ready).count()
}

fn is_removed(o: &Observed, name: &str) -> bool {
    !named(o, name).is_empty() && alive(o, name).is_none()
}

/// Whether pod `n` is ready, or does not matter because its member is removed.
fn is_ready_or_removed(o: &Observed, n: u32) -> bool {
    is_removed(o, &o.names.control_pod(n)) || o.pods.iter().any(|p| p.ordinal == n && p.ready)
}

fn check(o: &Observed, p: &Plan) {
    let Some(step) = &p.step else { return };
    assert!(p.waiting.is_none() && !o.wanted.paused);
    let set = o.stateful_set.as_ref();
    match step {
        PlanStep::CreateControlPlane { replicas } => {
            assert!(set.is_none());
            assert!(o.pods.iter().all(|p| p.ordinal < *replicas));
            return;
        }
        _ => assert!(set.unwrap().is_current(), "acts on a status that is behind"),
    }
    let set = set.unwrap();
    assert!(o.pods.iter().all(|p| !p.terminating), "acts while a pod is ending");
    match step {
        PlanStep::CreateControlPlane { .. } => unreachable!(),
        PlanStep::RestartPod { name, .. } => {
            let pod = o.pods.iter().find(|p| o.names.control_pod(p.ordinal) == *name).unwrap();
            if o.volumes.iter().any(|x| x.ordinal == pod.ordinal && x.terminating) && is_removed(o, name) {
                return;
            }
            assert_ne!(pod.revision, set.update_revision);
            let going = o.volumes.iter().any(|x| x.ordinal == pod.ordinal && x.terminating);
            assert!(!going || o.wanted.replication_factor > 1 || alive(o, name).is_none());
            if !pod.ready {
                return;
            }
            let cluster = o.cluster.as_ref().unwrap();
            assert!(cluster.settled);
            assert!((0..set.replicas).all(|n| is_ready_or_removed(o, n)));
            let id = alive(o, name).map(|m| m.id);
            for g in &cluster.groups {
                let single = o.wanted.replication_factor == 1 && g.voters.len() == 1;
                assert!(g.leader.is_some() && g.quorum);
                assert!(single || ready_voters(o, g, id) * 2 > g.voters.len(), "group {} loses its majority", g.group);
            }
            assert!(cluster.members.iter().all(|m| m.name == "stranger"
                || m.state != MemberState::Leaving
                || alive(o, &m.name).is_none_or(|a| a.id != m.id)));
        }
        PlanStep::RaiseReplicas { replicas } => assert!(*replicas > set.replicas),
        PlanStep::LowerReplicas { replicas } => {
            assert_eq!(replicas + 1, set.replicas);
            assert_eq!(alive(o, &o.names.control_pod(*replicas)), None);
        }
        PlanStep::AddMember { name } => {
            let n = o.names.ordinal(name).unwrap();
            assert!(n < o.wanted.replicas);
            let m = alive(o, name).unwrap();
            assert!(matches!(m.state, MemberState::Spare | MemberState::Leaving));
        }
        PlanStep::RemoveMember { name } => {
            let n = o.names.ordinal(name).unwrap();
            assert!(n >= o.wanted.replicas);
            let m = alive(o, name).unwrap();
            assert!(matches!(m.state, MemberState::Spare | MemberState::Active | MemberState::Lost));
            let cluster = o.cluster.as_ref().unwrap();
            if m.state == MemberState::Active {
                let active = cluster.members.iter().filter(|m| m.state == MemberState::Active).count();
                assert!(active > usize::try_from(o.wanted.replication_factor).unwrap());
                assert!(cluster.settled);
                for g in &cluster.groups {
                    let single = o.wanted.replication_factor == 1 && g.voters == [m.id];
                    assert!(single || ready_voters(o, g, Some(m.id)) * 2 > g.voters.len());
                }
            }
        }
        PlanStep::DeleteVolume { name, .. } => {
            let n = o.names.volume_ordinal(name).unwrap();
            let pod = o.names.control_pod(n);
            let has_pod = o.pods.iter().any(|p| p.ordinal == n);
            assert!(n >= set.replicas || (n < o.wanted.replicas && has_pod));
            assert!(n < set.replicas || !has_pod);
            assert!(is_removed(o, &pod));
            assert_eq!(o.wanted.on_scale_down, OnScaleDown::Delete);
        }
        PlanStep::RaiseCopies { copies } => {
            assert_eq!(*copies, o.wanted.replication_factor);
            assert!((0..set.replicas).all(|n| is_ready_or_removed(o, n)));
        }
        PlanStep::RecreateStatefulSet => {
            assert!((0..set.replicas).all(|n| is_ready_or_removed(o, n)));
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(4000))]

    #[test]
    fn no_step_endangers_a_quorum_or_data(o in prop_oneof![observed(), nearly_healthy()]) {
        check(&o, &plan(&o));
    }

    #[test]
    fn the_order_of_lists_does_not_matter(
        (a, b) in observed().prop_flat_map(|o| {
            let lists = (Just(o.pods.clone()).prop_shuffle(), Just(o.volumes.clone()).prop_shuffle());
            (Just(o), lists).prop_map(|(a, (pods, volumes))| {
                let mut b = Observed { pods, volumes, ..a.clone() };
                if let Some(c) = &mut b.cluster {
                    c.members.reverse();
                }
                (a, b)
            })
        })
    ) {
        prop_assert_eq!(plan(&a), plan(&b));
    }

    #[test]
    fn relays_follow_only_a_control_plane_that_is_current(o in observed()) {
        let p = plan(&o);
        if p.relay_image != "v1" {
            prop_assert!(p.control_current);
            let set = o.stateful_set.unwrap();
            prop_assert_eq!(set.image, o.wanted.image);
            prop_assert!(o.pods.iter().filter(|p| p.ordinal < set.replicas).all(|p| p.ready && p.revision == set.update_revision));
        }
    }
}

/// The properties above would hold vacuously for a step that is never generated, so check that each
/// occurs.
#[test]
fn the_generator_reaches_every_kind_of_step() {
    let rng = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    let mut runner = TestRunner::new_with_rng(Config::default(), rng);
    let mut steps = std::collections::BTreeMap::<String, u32>::new();
    for _ in 0..2000 {
        let o = nearly_healthy().new_tree(&mut runner).unwrap().current();
        let p = plan(&o);
        check(&o, &p);
        let name = format!("{:?}", p.step);
        let name = name.split([' ', '{']).next().unwrap_or_default();
        let working = matches!(p.step, Some(PlanStep::RestartPod { works: true, .. }));
        *steps.entry(format!("{name} {working}")).or_default() += 1;
    }
    // Ten cases: eight kinds of step, with `RestartPod` counted for both ready and unready pods,
    // and no step.
    assert_eq!(steps.len(), 10, "{steps:?}");
    assert!(steps.values().all(|times| *times >= 20), "{steps:?}");
}
