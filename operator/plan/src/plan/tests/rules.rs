//! Tests of each planning rule and its status message.
use super::super::{Plan, PlanStep, Quorum, plan};
use crate::{
    Names,
    observed::{
        ClusterFacts, DesiredState, GroupFacts, MemberFacts, MemberState, Observed, PodFacts, RelayFacts,
        StatefulSetFacts, VolumeFacts,
    },
};
use sealane_crd::{OnScaleDown, reason};

/// Returns the observation of a healthy cluster that matches its spec.
pub(super) fn steady(nodes: u32) -> Observed {
    let ids: Vec<u64> = (1..=u64::from(nodes)).collect();
    let voters: Vec<u64> = ids.iter().copied().take(3).collect();
    Observed {
        names: Names::new("ns", "mail"),
        wanted: DesiredState {
            replicas: nodes,
            replication_factor: 3,
            shards: 2,
            image: "v1".to_owned(),
            storage: "10Gi".to_owned(),
            on_scale_down: OnScaleDown::Delete,
            paused: false,
        },
        bootstrapped: true,
        cluster_id: Some("c".to_owned()),
        stateful_set: Some(StatefulSetFacts {
            replicas: nodes,
            generation: 2,
            observed_generation: 2,
            update_revision: Some("r1".to_owned()),
            image: "v1".to_owned(),
            storage: "10Gi".to_owned(),
            terminating: false,
            problem: None,
        }),
        pods: (0..nodes).map(pod).collect(),
        volumes: (0..nodes).map(volume).collect(),
        cluster: Some(ClusterFacts {
            id: "c".to_owned(),
            members: ids
                .iter()
                .zip(0..)
                .map(|(id, n)| MemberFacts {
                    id: *id,
                    name: format!("mail-control-{n}"),
                    state: MemberState::Active,
                    joined_at: 100,
                    shards: 8,
                    leads: 3 - u32::try_from(*id % 3).unwrap(),
                })
                .collect(),
            groups: (0..3)
                .map(|group| GroupFacts {
                    group,
                    leader: Some(voters[0]),
                    voters: voters.clone(),
                    wanted: voters.clone(),
                    quorum: true,
                    out_of_sync: Vec::new(),
                })
                .collect(),
            replication_factor: 3,
            settled: true,
        }),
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
    }
}

fn pod(ordinal: u32) -> PodFacts {
    PodFacts {
        ordinal,
        uid: format!("p{ordinal}"),
        ready: true,
        running: true,
        terminating: false,
        revision: Some("r1".to_owned()),
        problem: None,
        stuck: false,
    }
}

fn volume(ordinal: u32) -> VolumeFacts {
    VolumeFacts { ordinal, uid: format!("v{ordinal}"), created_at: 50, storage: "10Gi".to_owned(), terminating: false }
}

fn set(o: &mut Observed) -> &mut StatefulSetFacts {
    o.stateful_set.as_mut().unwrap()
}

fn member(o: &mut Observed, n: usize) -> &mut MemberFacts {
    &mut o.cluster.as_mut().unwrap().members[n]
}

fn step(o: &Observed) -> PlanStep {
    let p = plan(o);
    p.step.clone().unwrap_or_else(|| panic!("no step: {p:?}"))
}

fn waits(o: &Observed, expected: &str) -> Plan {
    let p = plan(o);
    assert_eq!(p.step, None);
    let message = &p.waiting.as_ref().unwrap().message;
    assert!(message.contains(expected), "{message:?} does not contain {expected:?}");
    p
}

fn restarts(n: u32) -> PlanStep {
    PlanStep::RestartPod { name: format!("mail-control-{n}"), uid: format!("p{n}"), works: true }
}

fn restarts_unready(n: u32) -> PlanStep {
    PlanStep::RestartPod { name: format!("mail-control-{n}"), uid: format!("p{n}"), works: false }
}

#[test]
fn a_stable_cluster_needs_no_step() {
    let p = plan(&steady(3));
    assert_eq!((p.step, p.waiting, p.problems), (None, None, vec![]));
    assert_eq!((p.quorum, p.control_replicas, p.ordinals), (Quorum::Healthy, 3, 3));
    assert!(p.control_current && p.bootstrapped);
}

#[test]
fn moving_replicas_are_reported_as_progress() {
    let mut o = steady(3);
    o.cluster.as_mut().unwrap().settled = false;
    let p = waits(&o, "replicas are being moved");
    assert_eq!(p.waiting.unwrap().reason, reason::STEPPING);
}

#[test]
fn paused_means_that_nothing_is_done() {
    let mut o = steady(3);
    o.wanted.replicas = 5;
    o.wanted.paused = true;
    let p = waits(&o, "spec.paused");
    assert_eq!(p.waiting.unwrap().reason, reason::PAUSED);
}

#[test]
fn the_control_plane_is_made_over_volumes_that_were_kept() {
    let mut o = steady(3);
    o.stateful_set = None;
    o.pods.clear();
    o.cluster = None;
    o.bootstrapped = false;
    o.volumes = vec![volume(4), volume(0)];
    assert_eq!(step(&o), PlanStep::CreateControlPlane { replicas: 5 });
    o.volumes.clear();
    let p = plan(&o);
    assert_eq!(p.step, Some(PlanStep::CreateControlPlane { replicas: 3 }));
    assert_eq!((p.control_replicas, p.ordinals, p.bootstrapped), (3, 3, false));
}

#[test]
fn no_step_is_taken_on_a_stale_status_or_while_pods_change() {
    let mut o = steady(3);
    o.wanted.replicas = 5;
    set(&mut o).generation = 3;
    waits(&o, "has not yet processed");
    let mut o = steady(3);
    o.pods[1].terminating = true;
    waits(&o, "mail-control-1 is terminating");
    let mut o = steady(3);
    o.pods.remove(2);
    waits(&o, "mail-control-2 is being created");
    let mut o = steady(3);
    o.pods.push(pod(3));
    waits(&o, "mail-control-3 is about to be stopped");
}

/// The pod might never be created, for example because of a resource quota.
#[test]
fn a_missing_pod_is_not_awaited_once_it_is_unwanted() {
    let mut o = steady(3);
    set(&mut o).replicas = 4;
    assert_eq!(step(&o), PlanStep::LowerReplicas { replicas: 3 });
    o.cluster = None;
    waits(&o, "mail-control-3 is being created");
    // A member whose pod is briefly missing still holds replicas, so it must be removed properly.
    let mut o = steady(5);
    o.wanted.replicas = 3;
    o.pods.pop();
    assert!(matches!(step(&o), PlanStep::RemoveMember { name } if name == "mail-control-4"));
    o.pods.pop();
    waits(&o, "mail-control-3 does not exist yet");
}

#[test]
fn pods_restart_one_by_one_and_the_busiest_leader_goes_last() {
    let mut o = steady(3);
    set(&mut o).update_revision = Some("r2".to_owned());
    for (n, leads) in [(0, 4), (1, 5), (2, 1)] {
        member(&mut o, n).leads = leads;
    }
    for n in [2, 0, 1] {
        assert_eq!(step(&o), restarts(n));
        let p = o.pods.iter_mut().find(|p| p.ordinal == n).unwrap();
        p.revision = Some("r2".to_owned());
    }
    assert_eq!(plan(&o).step, None);
}

#[test]
fn no_restart_while_another_pod_is_unready_or_replicas_move() {
    let mut o = steady(3);
    set(&mut o).update_revision = Some("r2".to_owned());
    o.pods[0].ready = false;
    o.pods[0].revision = Some("r2".to_owned());
    let p = waits(&o, "mail-control-0 is not ready");
    assert!(matches!(p.quorum, Quorum::Reduced(_)));
    let mut o = steady(3);
    set(&mut o).update_revision = Some("r2".to_owned());
    o.cluster.as_mut().unwrap().settled = false;
    waits(&o, "replicas are being moved");
    o.cluster.as_mut().unwrap().groups[1].quorum = false;
    let p = waits(&o, "groups 1 have no quorum");
    assert!(matches!(p.quorum, Quorum::Lost(_)));
}

#[test]
fn an_outdated_pod_that_is_not_running_is_always_restarted() {
    let mut o = steady(3);
    set(&mut o).update_revision = Some("r2".to_owned());
    o.pods[1].ready = false;
    o.pods[1].running = false;
    o.cluster = None;
    assert_eq!(step(&o), restarts_unready(1));
    o.pods[1].running = true;
    let p = waits(&o, "no control-plane node answers");
    assert_eq!(p.waiting.unwrap().reason, reason::UNREACHABLE);
}

#[test]
fn an_unready_pod_is_restarted_only_if_all_others_are_ready() {
    let mut o = steady(3);
    set(&mut o).update_revision = Some("r2".to_owned());
    o.pods[1].ready = false;
    assert_eq!(step(&o), restarts_unready(1));
    o.pods[2].ready = false;
    o.pods[2].revision = Some("r2".to_owned());
    assert_eq!(plan(&o).step, None);
}

#[test]
fn a_replication_factor_of_one_allows_restarting_the_only_node() {
    let mut o = steady(1);
    o.wanted.replication_factor = 1;
    set(&mut o).update_revision = Some("r2".to_owned());
    assert_eq!(step(&o), restarts(0));
    o.wanted.replication_factor = 3;
    waits(&o, "would have no quorum of ready voters without it");
}

#[test]
fn a_deleted_volume_is_reported_and_the_only_replica_is_kept() {
    let mut o = steady(3);
    o.volumes[1].terminating = true;
    let p = plan(&o);
    assert_eq!((p.step, p.waiting), (None, None));
    assert_eq!(p.problems[0].reason, reason::VOLUME_IN_THE_WAY);
    set(&mut o).update_revision = Some("r2".to_owned());
    assert_eq!(step(&o), restarts(1), "others have copies: it is made anew");

    let mut o = steady(1);
    o.wanted.replication_factor = 1;
    set(&mut o).update_revision = Some("r2".to_owned());
    o.volumes[0].terminating = true;
    let p = waits(&o, "the only replica");
    let mut problems = p.problems.iter();
    assert!(problems.any(|t| t.message.contains("back up now")));
    o.pods[0].ready = false;
    assert_eq!(plan(&o).step, None);
    o.pods[0].running = false;
    assert_eq!(plan(&o).step, None);
}

#[test]
fn scaling_up_adds_a_pod_and_then_its_member() {
    let mut o = steady(3);
    o.wanted.replicas = 5;
    let p = plan(&o);
    assert_eq!(p.step, Some(PlanStep::RaiseReplicas { replicas: 4 }));
    assert_eq!((p.control_replicas, p.ordinals), (4, 5));
    set(&mut o).replicas = 4;
    o.pods.push(pod(3));
    o.pods[3].ready = false;
    waits(&o, "mail-control-3 has not joined the cluster yet");
    let joined = MemberFacts {
        id: 9,
        name: "mail-control-3".to_owned(),
        state: MemberState::Spare,
        joined_at: 200,
        shards: 0,
        leads: 0,
    };
    o.cluster.as_mut().unwrap().members.push(joined);
    waits(&o, "adding mail-control-3 is postponed: mail-control-3 is not ready");
    o.pods[3].ready = true;
    let add = PlanStep::AddMember { name: "mail-control-3".to_owned() };
    assert_eq!(step(&o), add);
    member(&mut o, 3).state = MemberState::Active;
    o.cluster.as_mut().unwrap().settled = false;
    waits(&o, "starting another node is postponed: replicas are being moved");
}

#[test]
fn scaling_down_removes_the_member_then_the_pod_then_the_volume() {
    let mut o = steady(5);
    o.wanted.replicas = 3;
    let remove = PlanStep::RemoveMember { name: "mail-control-4".to_owned() };
    assert_eq!(step(&o), remove);
    member(&mut o, 4).state = MemberState::Leaving;
    o.cluster.as_mut().unwrap().settled = false;
    waits(&o, "mail-control-4 is being removed: 8 shards");
    member(&mut o, 4).state = MemberState::Removed;
    o.cluster.as_mut().unwrap().settled = true;
    assert_eq!(step(&o), PlanStep::LowerReplicas { replicas: 4 });
    set(&mut o).replicas = 4;
    waits(&o, "mail-control-4 is about to be stopped");
    o.pods.pop();
    let delete = PlanStep::DeleteVolume { name: "data-mail-control-4".to_owned(), uid: "v4".to_owned() };
    assert_eq!(step(&o), delete);
    o.wanted.on_scale_down = OnScaleDown::Retain;
    assert!(matches!(step(&o), PlanStep::RemoveMember { name } if name == "mail-control-3"));
}

#[test]
fn a_removal_is_cancelled_if_the_member_is_wanted_again() {
    let mut o = steady(5);
    member(&mut o, 4).state = MemberState::Leaving;
    let add = PlanStep::AddMember { name: "mail-control-4".to_owned() };
    assert_eq!(step(&o), add);
}

#[test]
fn a_removed_member_that_is_wanted_again_gets_a_new_volume() {
    let mut o = steady(5);
    member(&mut o, 4).state = MemberState::Removed;
    o.pods[4].ready = false;
    assert!(matches!(step(&o), PlanStep::DeleteVolume { name, .. } if name == "data-mail-control-4"));
    // The same pod on a volume that is younger than the member: it is about to join.
    o.volumes[4].created_at = 101;
    waits(&o, "mail-control-4 has not joined");
}

/// This arises if a removed member's ordinal is wanted again and then unwanted, while a higher pod
/// keeps the StatefulSet from shrinking.
#[test]
fn a_pod_of_a_removed_member_below_others_is_not_waited_for() {
    let remove = PlanStep::RemoveMember { name: "mail-control-5".to_owned() };
    let mut o = steady(6);
    o.wanted.replicas = 3;
    member(&mut o, 4).state = MemberState::Removed;
    o.pods[4].ready = false;
    assert_eq!(step(&o), remove);
    member(&mut o, 1).state = MemberState::Spare;
    assert_eq!(step(&o), PlanStep::AddMember { name: "mail-control-1".to_owned() });
    member(&mut o, 5).state = MemberState::Spare;
    assert_eq!(step(&o), remove);
    member(&mut o, 5).state = MemberState::Removed;
    assert_eq!(step(&o), PlanStep::LowerReplicas { replicas: 5 });
}

#[test]
fn a_wanted_pod_on_the_volume_of_a_removed_member_gets_a_new_one_below_others_too() {
    let mut o = steady(5);
    member(&mut o, 3).state = MemberState::Removed;
    o.pods[3].ready = false;
    let delete = PlanStep::DeleteVolume { name: "data-mail-control-3".to_owned(), uid: "v3".to_owned() };
    let p = plan(&o);
    assert_eq!((p.step, p.problems), (Some(delete), vec![]));
    // Kubernetes keeps a deleted volume while a pod uses it, so the pod is restarted.
    o.volumes[3].terminating = true;
    assert_eq!(step(&o), restarts_unready(3));
    o.volumes[3].terminating = false;
    o.wanted.on_scale_down = OnScaleDown::Retain;
    let p = waits(&o, "mail-control-3 has not joined");
    assert_eq!(p.problems[0].reason, reason::VOLUME_IN_THE_WAY);
    // No volume is deleted while the cluster is not settled.
    o.wanted.on_scale_down = OnScaleDown::Delete;
    o.cluster.as_mut().unwrap().settled = false;
    assert_eq!(plan(&o).step, None);
}

#[test]
fn an_unwanted_spare_is_removed_even_if_unready() {
    let mut o = steady(4);
    o.wanted.replicas = 3;
    member(&mut o, 1).state = MemberState::Spare;
    member(&mut o, 3).state = MemberState::Spare;
    o.pods[3].ready = false;
    assert_eq!(step(&o), PlanStep::RemoveMember { name: "mail-control-3".to_owned() });
}

#[test]
fn a_removed_members_volume_blocks_scaling_up() {
    let mut o = steady(4);
    o.wanted.replicas = 5;
    let mut gone = member(&mut o, 0).clone();
    gone.id = 40;
    gone.name = "mail-control-4".to_owned();
    gone.state = MemberState::Removed;
    o.cluster.as_mut().unwrap().members.push(gone);
    o.volumes.push(volume(4));
    assert!(matches!(step(&o), PlanStep::DeleteVolume { .. }));
    o.wanted.on_scale_down = OnScaleDown::Retain;
    let p = waits(&o, "data-mail-control-4 belongs to a removed member, and was kept");
    assert_eq!(p.problems[0].reason, reason::VOLUME_IN_THE_WAY);
}

#[test]
fn no_removal_leaves_fewer_nodes_than_the_replication_factor() {
    let mut o = steady(4);
    o.wanted.replicas = 3;
    member(&mut o, 0).state = MemberState::Spare;
    o.pods[0].ready = false;
    // The spare is wanted, so it is added first.
    waits(&o, "adding mail-control-0 is postponed");
    member(&mut o, 0).state = MemberState::Lost;
    let p =
        waits(&o, "removing mail-control-3 is postponed: 2 active nodes would be left for a replication factor of 3");
    assert!(p.problems[0].message.contains("mail-control-0 (id 1) was declared lost"));
}

#[test]
fn a_stateful_set_that_somebody_made_smaller_gets_its_pods_back() {
    let mut o = steady(5);
    o.pods.truncate(3);
    set(&mut o).replicas = 3;
    assert_eq!(step(&o), PlanStep::RaiseReplicas { replicas: 5 });
}

#[test]
fn a_control_plane_that_somebody_stopped_is_started_again() {
    let mut o = steady(3);
    set(&mut o).replicas = 0;
    o.pods.clear();
    o.cluster = None;
    assert_eq!(step(&o), PlanStep::RaiseReplicas { replicas: 3 });
    // The control plane is briefly unreachable, so its state is unknown and nothing is changed.
    let mut o = steady(3);
    o.wanted.replicas = 5;
    o.cluster = None;
    waits(&o, "no control-plane node answers");
}

#[test]
fn a_later_incarnation_is_adopted_and_an_earlier_one_is_not() {
    for (known, found, is_foreign) in [("c", "c~2.1", false), ("c~2.1", "c", true)] {
        let mut o = steady(3);
        o.cluster_id = Some(known.to_owned());
        o.cluster.as_mut().unwrap().id = found.to_owned();
        assert_eq!(o.is_foreign_cluster(), is_foreign);
        assert_eq!(plan(&o).cluster_id.as_deref(), Some("c~2.1"));
    }
}

#[test]
fn another_cluster_is_left_alone() {
    let mut o = steady(3);
    o.wanted.replicas = 5;
    o.cluster_id = Some("other".to_owned());
    let p = waits(&o, "status.clusterId is other");
    assert_eq!(p.problems[0].reason, reason::OTHER_CLUSTER);
    assert_eq!(p.cluster_id.as_deref(), Some("other"));
}

#[test]
fn a_mismatch_in_shards_or_replication_factor_is_reported() {
    for (change, expected) in [
        (
            (|w| w.shards = 16) as fn(&mut DesiredState),
            "spec.controlPlane.shards is 16, but the cluster on these volumes was bootstrapped with 2",
        ),
        (|w| w.replication_factor = 1, "spec.controlPlane.copies is 1, but the cluster on these volumes has 3"),
    ] {
        let mut o = steady(3);
        change(&mut o.wanted);
        let p = plan(&o);
        assert_eq!(p.problems[0].reason, reason::INVALID);
        assert!(p.problems[0].message.starts_with(expected), "{:?}", p.problems);
    }
}

#[test]
fn copies_are_raised_once_all_nodes_are_ready_and_upgraded() {
    let mut o = steady(5);
    o.wanted.replication_factor = 5;
    member(&mut o, 4).state = MemberState::Spare;
    assert_eq!(step(&o), PlanStep::RaiseCopies { copies: 5 });
    assert_eq!(plan(&o).problems, vec![]);
    o.pods[4].ready = false;
    waits(&o, "factor to 5 is postponed: mail-control-4 is not ready");
    o.pods[4].ready = true;
    set(&mut o).update_revision = Some("r2".to_owned());
    assert_eq!(step(&o), restarts(4));
}

#[test]
fn the_only_replica_is_kept_although_the_spec_asks_for_more() {
    let mut o = steady(1);
    o.wanted.replicas = 3;
    o.volumes[0].terminating = true;
    o.pods[0].ready = false;
    o.pods[0].running = false;
    set(&mut o).update_revision = Some("r2".to_owned());
    o.cluster = None;
    assert_eq!(step(&o), PlanStep::RaiseReplicas { replicas: 3 });
}

#[test]
fn a_missing_image_is_reported_as_a_problem() {
    let mut o = steady(3);
    o.pods[1].ready = false;
    o.pods[1].problem = Some("CrashLoopBackOff: back-off 40s".to_owned());
    assert_eq!(plan(&o).problems, vec![]);
    o.pods[1].problem = Some("ImagePullBackOff: no such image".to_owned());
    o.pods[1].stuck = true;
    let p = plan(&o);
    assert_eq!(p.problems[0].reason, reason::PODS_STUCK);
    assert_eq!(p.problems[0].message, "mail-control-1 is not running: ImagePullBackOff: no such image");
}

#[test]
fn a_pod_that_cannot_be_created_is_reported_as_a_problem() {
    let mut o = steady(3);
    o.pods.pop();
    set(&mut o).problem = Some("exceeded quota".to_owned());
    let p = waits(&o, "mail-control-2 is being created");
    assert_eq!(p.problems[0].reason, reason::PODS_STUCK);
    assert_eq!(p.problems[0].message, "control-plane nodes: exceeded quota");
}

#[test]
fn an_invalid_spec_halts_all_changes_and_is_reported_first() {
    let mut o = steady(3);
    o.wanted.replicas = 5;
    o.wanted.storage = "20Gi".to_owned();
    o.pods[1].stuck = true;
    let mut p = plan(&o);
    assert!(p.step.is_some() && !p.grow.is_empty());
    p.halt("no".to_owned());
    assert_eq!((&p.step, p.grow.len()), (&None, 0));
    assert_eq!(p.waiting.unwrap().reason, reason::INVALID);
    assert_eq!(p.problems[0].message, "no");
}

#[test]
fn a_foreign_member_is_reported() {
    let mut o = steady(3);
    let mut m = member(&mut o, 0).clone();
    m.id = 77;
    m.name = "control-plane-9".to_owned();
    o.cluster.as_mut().unwrap().members.push(m);
    assert!(plan(&o).problems[0].message.contains("sealane node remove control-plane-9"));
}

#[test]
fn volumes_are_expanded_before_the_stateful_set_is_recreated() {
    let mut o = steady(3);
    o.wanted.storage = "20Gi".to_owned();
    o.cluster = None;
    o.pods[0].ready = false;
    let p = plan(&o);
    assert_eq!(p.grow.len(), 3);
    assert_eq!((p.grow[2].name.as_str(), p.grow[2].storage.as_str()), ("data-mail-control-2", "20Gi"));
    assert_eq!(p.storage, "10Gi", "a volume template cannot be changed");
    let mut o = steady(3);
    o.wanted.storage = "20Gi".to_owned();
    assert_eq!(plan(&o).step, None, "first the volumes");
    for v in &mut o.volumes {
        v.storage = "20Gi".to_owned();
    }
    assert_eq!(step(&o), PlanStep::RecreateStatefulSet);
    o.stateful_set = None;
    let p = plan(&o);
    assert_eq!((p.control_replicas, p.storage.as_str()), (3, "20Gi"));
}

#[test]
fn smaller_volumes_are_no_change() {
    let mut o = steady(3);
    o.wanted.storage = "5Gi".to_owned();
    let p = plan(&o);
    assert_eq!((p.step, p.waiting, p.grow), (None, None, vec![]));
    assert_eq!(p.storage, "10Gi");
}

#[test]
fn nothing_is_settled_while_the_api_server_refuses_something() {
    let mut p = plan(&steady(3));
    assert_eq!((&p.step, &p.waiting), (&None, &None));
    p.refused("no".to_owned());
    assert_eq!(p.problems[0].reason, reason::INVALID);
    assert_eq!(p.waiting.unwrap().message, "no");

    let mut o = steady(3);
    o.wanted.replicas = 5;
    let mut p = plan(&o);
    p.refused("no".to_owned());
    assert_eq!(p.step, Some(PlanStep::RaiseReplicas { replicas: 4 }));
    assert_eq!((p.problems.len(), p.waiting), (1, None));
}

#[test]
fn relays_are_upgraded_after_the_control_plane() {
    let mut o = steady(3);
    o.wanted.image = "v2".to_owned();
    assert_eq!(plan(&o).relay_image, "v1", "the StatefulSet has not got it yet");
    set(&mut o).image = "v2".to_owned();
    set(&mut o).update_revision = Some("r2".to_owned());
    assert_eq!(plan(&o).relay_image, "v1");
    for p in &mut o.pods {
        p.revision = Some("r2".to_owned());
    }
    assert_eq!(plan(&o).relay_image, "v2");
    o.pods[0].ready = false;
    assert_eq!(plan(&o).relay_image, "v1");
    o.relays = None;
    assert_eq!(plan(&o).relay_image, "v2", "there are none yet");
}

#[test]
fn member_states_are_parsed_from_the_control_planes_text() {
    for (text, state) in [
        ("active", MemberState::Active),
        ("spare", MemberState::Spare),
        ("leaving (3 replicas left)", MemberState::Leaving),
        ("lost", MemberState::Lost),
        ("removed", MemberState::Removed),
        ("unknown", MemberState::Unknown),
        ("", MemberState::Unknown),
    ] {
        assert_eq!(MemberState::parse(text), state, "{text}");
    }
}

#[test]
fn a_template_that_this_pass_changed_is_not_settled() {
    let o = steady(3);
    let before = o.stateful_set.as_ref();
    let mut same = plan(&o);
    same.after_applying(before, before);
    assert_eq!(same.waiting, None);

    let mut changed = o.stateful_set.clone().unwrap();
    changed.generation += 1;
    let mut new = plan(&o);
    new.after_applying(before, Some(&changed));
    assert_eq!(new.waiting.unwrap().reason, reason::STEPPING);
    let mut none_before = plan(&o);
    none_before.after_applying(None, before);
    assert_eq!(none_before.waiting.unwrap().reason, reason::STEPPING);

    // An existing reason to wait takes precedence over the changed StatefulSet.
    let mut paused = o.clone();
    paused.wanted.paused = true;
    let mut paused = plan(&paused);
    paused.after_applying(before, Some(&changed));
    assert_eq!(paused.waiting.unwrap().reason, reason::PAUSED);
}

/// Returns a cluster of ready pods, in which mail-control-2 is not in sync in group 1.
fn lagging(nodes: u32) -> Observed {
    let mut o = steady(nodes);
    o.cluster.as_mut().unwrap().groups[1].out_of_sync = vec![3];
    o
}

const LAGGING: &str = "mail-control-2 is not ready: not in sync in groups 1";

#[test]
fn a_ready_pod_that_is_not_in_sync_reduces_the_quorum() {
    let message = "every group has a quorum, but these voters are not ready: mail-control-2 (not \
        in sync in groups 1)";
    assert_eq!(plan(&lagging(3)).quorum, Quorum::Reduced(message.into()));
}

#[test]
fn a_rolling_restart_begins_with_the_member_that_is_not_in_sync_and_then_waits_for_it() {
    let mut o = lagging(3);
    set(&mut o).update_revision = Some("r2".to_owned());
    assert_eq!(step(&o), restarts(2));
    o.pods[2].revision = Some("r2".to_owned());
    waits(&o, LAGGING);
    o.cluster.as_mut().unwrap().groups[1].out_of_sync.clear();
    assert_eq!(step(&o), restarts(1));
}

#[test]
fn a_member_that_is_not_in_sync_is_not_restarted_while_another_group_needs_it() {
    let mut o = lagging(3);
    o.cluster.as_mut().unwrap().groups[2].out_of_sync = vec![2];
    set(&mut o).update_revision = Some("r2".to_owned());
    waits(&o, "no quorum of ready voters");
}

#[test]
fn a_scale_down_waits_for_a_member_that_is_not_in_sync() {
    let mut o = lagging(4);
    o.wanted.replicas = 3;
    waits(&o, LAGGING);
    member(&mut o, 3).state = MemberState::Leaving;
    waits(&o, LAGGING);
}
