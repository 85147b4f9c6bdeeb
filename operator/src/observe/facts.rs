//! Converts Kubernetes objects and the control plane's answers into the facts that the planner
//! reads. Pure.
use crate::control_client::ClusterReplies;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::{
    api::{
        apps::v1::{Deployment, StatefulSet},
        core::v1::{Container, ContainerStatus, PersistentVolumeClaim, Pod, PodTemplateSpec},
        events::v1::Event,
    },
    apimachinery::pkg::{api::resource::Quantity, apis::meta::v1::Time},
};
use kube::ResourceExt;
use sealane_plan::{
    Names,
    observed::{
        ClusterFacts, GroupFacts, MemberFacts, MemberState, PodFacts, RelayFacts, StatefulSetFacts, VolumeFacts,
    },
};
use sealane_wire::{
    Redundancy,
    v1::{self, node_info::Kind},
};
use std::collections::BTreeMap;

/// Label that the StatefulSet controller gives its pods.
const REVISION: &str = "controller-revision-hash";
/// The waiting reasons of a container that will not start without intervention.
const FATAL_WAITING_REASONS: [&str; 5] =
    ["CreateContainerConfigError", "ErrImageNeverPull", "ErrImagePull", "ImagePullBackOff", "InvalidImageName"];
/// How long a pod may fail to start or to terminate before it counts as stuck. Provisioning a
/// volume or adding a machine normally takes less.
const STUCK_TIMEOUT: SignedDuration = SignedDuration::from_mins(10);

fn count(n: Option<i32>) -> u32 {
    n.and_then(|n| u32::try_from(n).ok()).unwrap_or(0)
}

/// Returns `spec.replicas`, which defaults to 1.
fn wanted(n: Option<i32>) -> u32 {
    n.map_or(1, |n| count(Some(n)))
}

fn storage(requests: Option<&BTreeMap<String, Quantity>>) -> String {
    let found = requests.and_then(|r| r.get("storage"));
    found.map(|q| q.0.clone()).unwrap_or_default()
}

fn image(template: &PodTemplateSpec) -> String {
    let first = template.spec.as_ref().and_then(|s| s.containers.first());
    first.and_then(|c: &Container| c.image.clone()).unwrap_or_default()
}

pub(super) fn stateful_set(s: &StatefulSet) -> StatefulSetFacts {
    let spec = s.spec.clone().unwrap_or_default();
    let status = s.status.clone().unwrap_or_default();
    let claims = spec.volume_claim_templates.unwrap_or_default();
    let data = claims.iter().find(|c| c.metadata.name.as_deref() == Some("data"));
    let resources = data.and_then(|c| c.spec.as_ref()?.resources.as_ref());
    StatefulSetFacts {
        replicas: wanted(spec.replicas),
        generation: s.metadata.generation.unwrap_or(0),
        observed_generation: status.observed_generation.unwrap_or(0),
        update_revision: status.update_revision,
        image: image(&spec.template),
        storage: storage(resources.and_then(|r| r.requests.as_ref())),
        terminating: s.metadata.deletion_timestamp.is_some(),
        problem: None,
    }
}

/// Returns why a pod or its volume could not be created, according to the StatefulSet's Events in
/// `events`. Returns `None` if the latest attempt succeeded or there is no such Event.
pub(super) fn creation_failure(pod: &str, events: &[Event]) -> Option<String> {
    const FAILED: &str = "FailedCreate";
    let about = |e: &&Event| {
        let mut words = e.note.iter().flat_map(|n| n.split_whitespace());
        matches!(e.reason.as_deref(), Some(FAILED | "SuccessfulCreate")) && words.any(|w| w == pod)
    };
    let last = events.iter().filter(about).max_by_key(|e| last_occurrence(e))?;
    let note = last.note.clone();
    note.filter(|_| last.reason.as_deref() == Some(FAILED))
}

/// Returns when an Event last occurred.
fn last_occurrence(e: &Event) -> Option<Timestamp> {
    let series = e.series.as_ref().map(|s| s.last_observed_time.0);
    let counted = e.deprecated_last_timestamp.as_ref().map(|t| t.0);
    let single = e.event_time.as_ref().map(|t| t.0);
    [series, counted, single].into_iter().flatten().max()
}

pub(super) fn relays(d: &Deployment) -> RelayFacts {
    let spec = d.spec.clone().unwrap_or_default();
    let status = d.status.clone().unwrap_or_default();
    RelayFacts {
        image: image(&spec.template),
        replicas: wanted(spec.replicas),
        generation: d.metadata.generation.unwrap_or(0),
        observed_generation: status.observed_generation.unwrap_or(0),
        total: count(status.replicas),
        updated: count(status.updated_replicas),
        ready: count(status.ready_replicas),
        problem: status
            .conditions
            .iter()
            .flatten()
            .find(|c| {
                let reported = |type_: &str, status: &str| c.type_ == type_ && c.status == status;
                reported("ReplicaFailure", "True") || reported("Progressing", "False")
            })
            .and_then(|c| text(c.reason.clone(), c.message.clone())),
    }
}

/// Extracts a pod's facts. Returns `None` if it does not belong to this control plane.
pub(super) fn pod(names: &Names, p: &Pod, now: Timestamp) -> Option<PodFacts> {
    let status = p.status.clone().unwrap_or_default();
    let conditions = status.conditions.unwrap_or_default();
    let containers = status.container_statuses.unwrap_or_default();
    let state = |c: &ContainerStatus| c.state.clone().unwrap_or_default();
    let waiting = containers.iter().find_map(|c| state(c).waiting);
    let not = |type_: &str| conditions.iter().find(|c| c.type_ == type_ && c.status == "False");
    let long_since = |t: Option<&Time>| t.is_some_and(|t| now.duration_since(t.0) > STUCK_TIMEOUT);
    let (problem, stuck) = if long_since(p.metadata.deletion_timestamp.as_ref()) {
        let why = "it is stuck in Terminating: its Node is unreachable, or a finalizer blocks it";
        (Some(why.to_owned()), true)
    } else if let Some(w) = waiting {
        let reason = w.reason.as_deref();
        let never = reason.is_some_and(|r| FATAL_WAITING_REASONS.contains(&r));
        let since = not("Ready").and_then(|c| c.last_transition_time.as_ref());
        (text(w.reason, w.message), never || long_since(since))
    } else if let Some(c) = not("PodScheduled") {
        let why = text(c.reason.clone(), c.message.clone());
        (why, long_since(c.last_transition_time.as_ref()))
    } else {
        (None, false)
    };
    Some(PodFacts {
        ordinal: names.ordinal(p.metadata.name.as_deref()?)?,
        uid: p.metadata.uid.clone().unwrap_or_default(),
        ready: conditions.iter().any(|c| c.type_ == "Ready" && c.status == "True"),
        running: !containers.is_empty() && containers.iter().all(|c| state(c).running.is_some()),
        terminating: p.metadata.deletion_timestamp.is_some(),
        revision: p.labels().get(REVISION).cloned(),
        problem,
        stuck,
    })
}

fn text(reason: Option<String>, message: Option<String>) -> Option<String> {
    match (reason, message) {
        (Some(r), Some(m)) if !m.is_empty() => Some(format!("{r}: {m}")),
        (Some(r), _) => Some(r),
        (None, m) => m,
    }
}

/// Extracts a volume claim's facts. Returns `None` if it does not belong to this control plane.
pub(super) fn volume(names: &Names, c: &PersistentVolumeClaim) -> Option<VolumeFacts> {
    let resources = c.spec.as_ref().and_then(|s| s.resources.as_ref());
    Some(VolumeFacts {
        ordinal: names.volume_ordinal(c.metadata.name.as_deref()?)?,
        uid: c.metadata.uid.clone().unwrap_or_default(),
        created_at: c
            .metadata
            .creation_timestamp
            .as_ref()
            .and_then(|t| u64::try_from(t.0.as_second()).ok())
            .unwrap_or(0),
        storage: storage(resources.and_then(|r| r.requests.as_ref())),
        terminating: c.metadata.deletion_timestamp.is_some(),
    })
}

/// Extracts the cluster's facts. A group has a quorum only if its leader says so, because no other
/// node can know.
pub(super) fn cluster(replies: &ClusterReplies) -> ClusterFacts {
    let members = replies.nodes.nodes.iter().filter(|n| n.kind() == Kind::ControlPlane);
    let groups = replies.groups.values().map(|g| GroupFacts {
        group: g.status.group,
        leader: Some(g.status.leader).filter(|l| *l != 0),
        voters: g.status.voters.clone(),
        wanted: g.status.wanted.clone(),
        quorum: g.by_leader && g.status.quorum && g.status.redundancy() != Redundancy::NoMajority,
        out_of_sync: g.status.voters_out_of_sync().collect(),
    });
    ClusterFacts {
        id: replies.cluster_id.clone(),
        members: members.map(member).collect(),
        groups: groups.collect(),
        replication_factor: replies.replication_factor,
        settled: replies.nodes.settled,
    }
}

fn member(n: &v1::NodeInfo) -> MemberFacts {
    MemberFacts {
        id: n.node_id,
        name: n.name.clone(),
        state: MemberState::parse(&n.state),
        joined_at: n.connected_since_ms / 1000,
        shards: n.replicas,
        leads: n.shard_leads,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::control_client::GroupReply;
    use serde_json::json;

    fn names() -> Names {
        Names::new("ns", "mail")
    }

    #[test]
    fn a_pod_says_why_it_does_not_run() {
        let waits = |reason: &str, now: &str| {
            let p = json!({
                "metadata": {"name": "mail-control-2", "labels": {"controller-revision-hash": "abc"}},
                "status": {
                    "conditions": [{"type": "Ready", "status": "False", "lastTransitionTime": "2026-12-17T10:00:00Z"}],
                    "containerStatuses": [{"name": "control-plane", "ready": false, "restartCount": 3, "image": "i", "imageID": "",
                        "state": {"waiting": {"reason": reason, "message": "back-off 40s"}}}]
                }
            });
            let p: Pod = serde_json::from_value(p).unwrap();
            pod(&names(), &p, now.parse().unwrap()).unwrap()
        };
        let soon = "2026-12-17T10:01:00Z";
        let late = "2026-12-17T10:11:00Z";
        assert!(waits("ImagePullBackOff", soon).stuck);
        assert!(waits("CrashLoopBackOff", late).stuck);
        let f = waits("CrashLoopBackOff", soon);
        assert!(!f.stuck);
        assert_eq!((f.ordinal, f.ready, f.running, f.terminating), (2, false, false, false));
        assert_eq!(f.revision.as_deref(), Some("abc"));
        assert_eq!(f.problem.as_deref(), Some("CrashLoopBackOff: back-off 40s"));
    }

    #[test]
    fn an_unschedulable_pod_counts_as_stuck_after_a_timeout() {
        let p: Pod = serde_json::from_value(json!({
            "metadata": {"name": "mail-control-0"},
            "status": {"conditions": [{"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "0/3 nodes",
                "lastTransitionTime": "2026-12-17T10:00:00Z"}]}
        }))
        .unwrap();
        for (now, stuck) in [("2026-12-17T10:09:00Z", false), ("2026-12-17T10:11:00Z", true)] {
            let f = pod(&names(), &p, now.parse().unwrap()).unwrap();
            assert!(!f.running && !f.ready);
            assert_eq!(f.problem.as_deref(), Some("Unschedulable: 0/3 nodes"));
            assert_eq!(f.stuck, stuck);
        }
    }

    #[test]
    fn a_pod_that_does_not_terminate_counts_as_stuck() {
        let p = json!({"metadata": {"name": "mail-control-0", "deletionTimestamp": "2026-12-17T10:00:00Z"}});
        let p: Pod = serde_json::from_value(p).unwrap();
        for (now, stuck) in [("2026-12-17T10:01:00Z", false), ("2026-12-17T10:11:00Z", true)] {
            let f = pod(&names(), &p, now.parse().unwrap()).unwrap();
            assert_eq!((f.stuck, f.problem.is_some()), (stuck, stuck));
        }
    }

    #[test]
    fn a_deployment_says_why_there_are_no_pods() {
        let reported = |conditions: serde_json::Value| {
            let d = json!({"metadata": {}, "status": {"conditions": conditions}});
            relays(&serde_json::from_value(d).unwrap()).problem
        };
        let well = json!([{"type": "Progressing", "status": "True", "reason": "NewReplicaSetAvailable"}]);
        assert_eq!(reported(well), None);
        let quota = json!([
            {"type": "Progressing", "status": "True", "reason": "ReplicaSetUpdated"},
            {"type": "ReplicaFailure", "status": "True", "reason": "FailedCreate", "message": "exceeded quota"}
        ]);
        assert_eq!(reported(quota).as_deref(), Some("FailedCreate: exceeded quota"));
        let late = json!([{
            "type": "Progressing",
            "status": "False",
            "reason": "ProgressDeadlineExceeded",
            "message": "late",
        }]);
        assert_eq!(reported(late).as_deref(), Some("ProgressDeadlineExceeded: late"));
    }

    #[test]
    fn the_latest_event_explains_a_missing_pod() {
        let event = |reason: &str, note: &str, at: &str| -> Event {
            let e = json!({
                "metadata": {}, "eventTime": null, "reason": reason, "note": note,
                "deprecatedLastTimestamp": format!("2026-12-17T10:{at}:00Z"),
            });
            serde_json::from_value(e).unwrap()
        };
        let refused = "create Pod mail-control-3 in StatefulSet mail-control failed error: exceeded quota";
        let mut events = vec![
            event("FailedCreate", refused, "05"),
            event(
                "SuccessfulCreate",
                "create Claim data-mail-control-3 Pod mail-control-3 in StatefulSet mail-control success",
                "01",
            ),
            event("SuccessfulCreate", "create Pod mail-control-1 in StatefulSet mail-control successful", "09"),
        ];
        assert_eq!(creation_failure("mail-control-3", &events).as_deref(), Some(refused));
        assert_eq!(creation_failure("mail-control-1", &events), None);
        assert_eq!(creation_failure("mail-control-2", &events), None);
        events.push(event(
            "SuccessfulCreate",
            "create Pod mail-control-3 in StatefulSet mail-control successful",
            "07",
        ));
        assert_eq!(creation_failure("mail-control-3", &events), None);
    }

    #[test]
    fn pods_and_volumes_of_others_are_not_ours() {
        let p: Pod = serde_json::from_value(json!({"metadata": {"name": "mail2-control-0"}})).unwrap();
        assert!(pod(&names(), &p, Timestamp::UNIX_EPOCH).is_none());
        let c: PersistentVolumeClaim =
            serde_json::from_value(json!({"metadata": {"name": "data-mail2-control-0"}})).unwrap();
        assert!(volume(&names(), &c).is_none());
    }

    #[test]
    fn a_stateful_set_tells_its_storage_and_whether_its_status_is_current() {
        let s: StatefulSet = serde_json::from_value(json!({
            "metadata": {"name": "mail-control", "generation": 4},
            "spec": {"replicas": 3, "serviceName": "x", "selector": {},
                "template": {"spec": {"containers": [{"name": "c", "image": "sealane:2"}]}},
                "volumeClaimTemplates": [{
                    "metadata": {"name": "data"},
                    "spec": {"resources": {"requests": {"storage": "10Gi"}}},
                }]},
            "status": {"replicas": 3, "observedGeneration": 3, "updateRevision": "mail-control-9"}
        }))
        .unwrap();
        let f = stateful_set(&s);
        assert_eq!((f.replicas, f.storage.as_str(), f.image.as_str()), (3, "10Gi", "sealane:2"));
        assert!(!f.is_current());
    }

    #[test]
    fn a_quorum_counts_only_on_the_leaders_word() {
        let group = |by_leader| {
            let status = v1::GroupStatus { group: 1, leader: 2, quorum: true, ..Default::default() };
            let mut a = ClusterReplies::default();
            a.groups.insert(1, GroupReply { status, by_leader });
            cluster(&a).groups[0].quorum
        };
        assert!(group(true));
        assert!(!group(false));
    }

    #[test]
    fn a_quorum_needs_a_majority_in_sync() {
        use v1::replica_status::State::{self, InSync, Lagging};
        let facts = |states: [State; 3]| {
            let replica =
                |(state, node_id): (State, u64)| v1::ReplicaStatus { node_id, state: state.into(), lag: None };
            let status = v1::GroupStatus {
                quorum: true,
                voters: vec![1, 2, 3],
                replicas: states.into_iter().zip(1..).map(replica).collect(),
                ..Default::default()
            };
            let mut replies = ClusterReplies::default();
            let by_leader = true;
            replies.groups.insert(0, GroupReply { status, by_leader });
            let group = cluster(&replies).groups.remove(0);
            (group.quorum, group.out_of_sync)
        };
        assert_eq!(facts([InSync, InSync, Lagging]), (true, vec![3]));
        assert_eq!(facts([InSync, Lagging, Lagging]), (false, vec![2, 3]));
    }

    #[test]
    fn relays_are_no_members() {
        let node = |kind: Kind, name: &str| v1::NodeInfo {
            kind: kind.into(),
            name: name.to_owned(),
            state: "leaving (3 replicas left)".to_owned(),
            ..Default::default()
        };
        let mut a = ClusterReplies::default();
        a.nodes.nodes = vec![node(Kind::ControlPlane, "mail-control-0"), node(Kind::Relay, "mail-relay-x")];
        let members = cluster(&a).members;
        assert_eq!(members.len(), 1);
        assert_eq!(members[0].state, MemberState::Leaving);
    }
}
