//! Tests of Ready and Stalled.
use super::*;
use k8s_openapi::api::core::v1::Pod;
use serde_json::json;

/// Returns what kstatus makes of a steady cluster after `change`, with the reason.
fn kstatus(change: impl FnOnce(&mut Case)) -> String {
    let mut c = Case::steady();
    change(&mut c);
    match (c.get(condition::STALLED), c.get(condition::READY)) {
        ((Some(true), reason, _), (Some(false), ..)) => format!("Failed {reason}"),
        (_, (Some(true), reason, _)) => format!("Current {reason}"),
        (_, (_, reason, _)) => format!("InProgress {reason}"),
    }
}

#[test]
fn a_cluster_is_ready_only_when_the_whole_spec_is_in_effect() {
    assert_eq!(kstatus(|_| ()), "Current Ready");
    let pending = PolicyState::Pending { merged: Merged::default(), why: String::new() };
    let rolling = RelayFacts { generation: 2, ..relays(2) };
    for (found, reason) in [
        (kstatus(|c| c.relays = None), "Rolling"),
        (kstatus(|c| c.relays = Some(relays(1))), "Rolling"),
        (kstatus(|c| c.relays = Some(rolling)), "Rolling"),
        (kstatus(|c| c.policy = pending), "Pending"),
        (kstatus(|c| c.plan.control_current = false), "Waiting"),
        (kstatus(|c| c.plan.step = Some(PlanStep::RecreateStatefulSet)), "Stepping"),
        (kstatus(|c| c.plan.quorum = Quorum::Reduced("down".to_owned())), "MemberDown"),
        (kstatus(|c| c.plan.refused("forbidden".to_owned())), "Invalid"),
    ] {
        assert_eq!(found, format!("InProgress {reason}"));
    }
}

#[test]
fn an_invalid_spec_fails_at_once() {
    let found = kstatus(|c| c.plan.halt("hostname".to_owned()));
    assert_eq!(found, "Failed Invalid");
}

#[test]
fn a_warning_or_a_pause_does_not_block_a_release() {
    assert_eq!(kstatus(|c| c.public = present(3, true)), "Current Ready");
    let paused = Waiting { reason: reason::PAUSED, message: String::new() };
    assert_eq!(kstatus(|c| c.plan.waiting = Some(paused)), "Current Paused");
}

#[test]
fn without_a_policy_the_relay_nodes_only_have_to_start() {
    let with = |started: &[bool]| {
        let pod = |started: &bool| -> Pod {
            let status = json!({"containerStatuses": [{"started": started}]});
            serde_json::from_value(json!({"status": status})).unwrap()
        };
        let pods: Vec<Pod> = started.iter().map(pod).collect();
        kstatus(|c| {
            c.relays = Some(relays(0));
            c.relays_await_policy = relays_have_started(&relays(0), &pods);
        })
    };
    assert_eq!(with(&[]), "InProgress Rolling");
    assert_eq!(with(&[true, false]), "InProgress Rolling");
    assert_eq!(with(&[true, true]), "Current NoPolicy");
}
