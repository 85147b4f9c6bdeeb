//! The rules that choose the next step. They are evaluated in order, and the first that returns a
//! result decides.
use super::{Decision, PlanStep, VolumeGrowth, view::View};
use crate::{
    observed::{MemberFacts, MemberState, PodFacts, StatefulSetFacts, VolumeFacts},
    quantity,
};
use sealane_crd::{OnScaleDown, reason};

/// A rule returns a step or a reason to wait, or `None` if it does not apply.
type Rule = fn(&View<'_>, &StatefulSetFacts) -> Option<Decision>;

/// The rules that need only Kubernetes' state. They run first, even if the control plane does not
/// answer.
const KUBERNETES_RULES: &[Rule] = &[stateful_set_is_behind, wait_for_pod_changes, restart_stopped_pod];

/// The rules that need the control plane's state. After checking the cluster id, they do this in
/// order:
///
/// 1. Bring back the pod of a member that holds replicas.
/// 2. Wait for a removal in progress, or cancel it.
/// 3. Finish a scale-down: stop the pod, then delete its volume.
/// 4. Replace the volume of a pod that runs on a removed member's volume.
/// 5. Remove unwanted spares, which hold no data.
/// 6. Restart a running but unready pod with the newest template.
/// 7. Add a spare, scale up, or remove a member: one at a time, and only if the cluster is stable.
/// 8. Restart a pod that has an old template.
/// 9. Recreate the StatefulSet for larger volumes.
/// 10. Raise the replication factor. This follows restarts, because the control plane may have to
///     be upgraded before it lets the operator do so.
/// 11. Wait for replicas that are moving without a step, as after the loss of a volume.
const MEMBERSHIP_RULES: &[Rule] = &[
    foreign_cluster,
    restore_member_pods,
    removal_in_progress,
    scale_down,
    delete_volume,
    replace_retired_volume,
    remove_spare,
    restart_unready_pod,
    add_spare,
    scale_up,
    remove,
    restart,
    recreate,
    raise_copies,
    moving,
];

/// Returns the next step, or the reason to wait.
pub(super) fn next(v: &View<'_>) -> Decision {
    if v.o.wanted.paused {
        return Decision::wait(reason::PAUSED, "spec.paused is true, so the operator makes no changes");
    }
    let Some(set) = v.set() else {
        return create(v);
    };
    if set.terminating {
        return Decision::wait(reason::WAITING, "the StatefulSet of the control plane is being deleted");
    }
    if let Some(next) = KUBERNETES_RULES.iter().find_map(|rule| rule(v, set)) {
        return next;
    }
    if v.o.cluster.is_none() {
        return control_plane_unreachable(v, set);
    }
    MEMBERSHIP_RULES.iter().find_map(|rule| rule(v, set)).unwrap_or_default()
}

/// Creates the StatefulSet: for the first time, over retained volumes, or for pods orphaned by a
/// volume resize. It covers every ordinal with a volume, a pod or a member, because Kubernetes
/// would otherwise stop members that are needed.
fn create(v: &View<'_>) -> Decision {
    let kept = v.volumes.iter().filter(|(n, x)| !x.terminating && !v.is_permanently_removed(**n)).map(|(n, _)| n + 1);
    let running = v.pods.keys().map(|n| n + 1);
    let members = v.current().map(|(n, _)| n + 1);
    let replicas = kept.chain(running).chain(members).max().unwrap_or(0).max(v.o.wanted.replicas);
    Decision::step(PlanStep::CreateControlPlane { replicas })
}

/// Returns the volumes to expand. This does not wait for a healthy cluster, because a full volume
/// may be why a node is down.
pub(super) fn grow(v: &View<'_>) -> Vec<VolumeGrowth> {
    let (Some(set), false) = (v.set(), v.o.wanted.paused) else {
        return Vec::new();
    };
    let wanted = &v.o.wanted.storage;
    let small = |x: &&&VolumeFacts| x.ordinal < set.replicas && !x.terminating && quantity::is_less(&x.storage, wanted);
    let small = v.volumes.values().filter(small);
    small.map(|x| VolumeGrowth { name: v.o.names.volume(x.ordinal), storage: wanted.clone() }).collect()
}

/// The status message while Kubernetes has not yet processed a change of the StatefulSet.
pub(super) const STATEFUL_SET_BEHIND: &str =
    "Kubernetes has not yet processed the change of the control plane's StatefulSet";

/// Waits until the StatefulSet's status reflects the spec that was last applied.
fn stateful_set_is_behind(_: &View<'_>, set: &StatefulSetFacts) -> Option<Decision> {
    (!set.is_current() || set.update_revision.is_none()).then(|| Decision::wait(reason::STEPPING, STATEFUL_SET_BEHIND))
}

fn wait_for_pod_changes(v: &View<'_>, set: &StatefulSetFacts) -> Option<Decision> {
    if let Some(p) = v.pods.values().find(|p| p.terminating) {
        let name = v.name(p.ordinal);
        return Some(Decision::wait(
            reason::STEPPING,
            format!(
                "{name} is terminating. If its machine is gone for good, delete the Node, \
                 or the pod with --force --grace-period=0"
            ),
        ));
    }
    if let Some(n) = v.pods.keys().find(|n| **n >= set.replicas) {
        let name = v.name(*n);
        return Some(Decision::wait(reason::STEPPING, format!("{name} is about to be stopped")));
    }
    // Do not wait for a missing pod that the spec no longer wants, as it may never start. This is
    // safe only if the control plane answers, because only it knows whether that pod is a member.
    let awaited = match v.o.cluster {
        Some(_) => set.replicas.min(v.o.wanted.replicas),
        None => set.replicas,
    };
    let missing = (0..awaited).find(|n| !v.pods.contains_key(n))?;
    let name = v.name(missing);
    Some(Decision::wait(
        reason::STEPPING,
        format!(
            "{name} is being created. If it does not appear, run: kubectl describe statefulset {}",
            v.o.names.control()
        ),
    ))
}

fn is_outdated(p: &PodFacts, set: &StatefulSetFacts) -> bool {
    p.revision.is_some() && p.revision != set.update_revision
}

fn restart_pod(v: &View<'_>, p: &PodFacts) -> Decision {
    Decision::step(PlanStep::RestartPod { name: v.name(p.ordinal), uid: p.uid.clone(), works: p.ready })
}

/// Restarts a pod that has an old template and no running process, as after a failed image pull,
/// failed scheduling or a crash. It takes no part in Raft, so this is safe, and nothing else would
/// ever repair it.
fn restart_stopped_pod(v: &View<'_>, set: &StatefulSetFacts) -> Option<Decision> {
    let dead = v
        .pods
        .values()
        .filter(|p| !p.running && !p.ready && is_outdated(p, set))
        .find(|p| !v.restart_would_lose_data(p.ordinal))?;
    Some(restart_pod(v, dead))
}

/// Decides what to do when no control-plane node answers.
fn control_plane_unreachable(v: &View<'_>, set: &StatefulSetFacts) -> Decision {
    let none_ready = v.pods.values().all(|p| !p.ready);
    let wanted = v.o.wanted.replicas;
    // The StatefulSet was scaled down by hand, and no node is left to say which pods are needed.
    // Start all that the spec wants.
    if none_ready && set.replicas < wanted && (v.o.bootstrapped || set.replicas == 0) {
        return Decision::step(PlanStep::RaiseReplicas { replicas: wanted });
    }
    if v.o.bootstrapped {
        return Decision::wait(
            reason::UNREACHABLE,
            "no control-plane node answers, so the operator makes no changes. \
             Check that the pods are running, and that the operator can connect to port 7000",
        );
    }
    // The cluster never came up and the template has changed since, perhaps to fix that. Restart a
    // pod with the new one.
    if let Some(p) = v.pods.values().find(|p| none_ready && is_outdated(p, set)) {
        return restart_pod(v, p);
    }
    let detail = v.not_ready(None).map(|d| format!(": {d}"));
    Decision::wait(
        reason::FOUNDING,
        format!(
            "the cluster is bootstrapped once a majority of its nodes can reach each other{}",
            detail.unwrap_or_default()
        ),
    )
}

fn foreign_cluster(v: &View<'_>, _: &StatefulSetFacts) -> Option<Decision> {
    let known = v.o.cluster_id.as_ref()?;
    let found = &v.o.cluster.as_ref()?.id;
    v.o.is_foreign_cluster().then(|| {
        Decision::stuck(
            reason::OTHER_CLUSTER,
            format!(
                "the control plane has the cluster id {found}, but status.clusterId is {known}, so the operator makes \
                 no changes. If the old cluster is lost, create a RelayCluster with another name and \
                 restore a backup into it"
            ),
        )
    })
}

/// Scales the StatefulSet up if it is too small for a member that holds replicas, as after a manual
/// scale-down.
fn restore_member_pods(v: &View<'_>, set: &StatefulSetFacts) -> Option<Decision> {
    let needed = v.current().filter(|(_, m)| m.state.holds_replicas()).map(|(n, _)| n + 1).max()?;
    (needed > set.replicas).then(|| Decision::step(PlanStep::RaiseReplicas { replicas: needed }))
}

/// Waits for a removal in progress, so that only one runs at a time. Cancels it if the spec wants
/// that member again.
fn removal_in_progress(v: &View<'_>, _: &StatefulSetFacts) -> Option<Decision> {
    let leaving = || v.current().filter(|(_, m)| m.state == MemberState::Leaving);
    if let Some((n, _)) = leaving().find(|(n, _)| *n < v.o.wanted.replicas) {
        return Some(Decision::step(PlanStep::AddMember { name: v.name(n) }));
    }
    let (n, m) = leaving().last()?;
    let obstacles = v.not_ready(Some(n)).map(|pods| format!("; {pods}"));
    Some(Decision::wait(
        reason::STEPPING,
        format!(
            "{} is being removed: {} shards still have a replica on it{}",
            v.name(n),
            m.shards,
            obstacles.unwrap_or_default()
        ),
    ))
}

/// Stops the highest pod if it is unwanted and its member is removed or never joined.
fn scale_down(v: &View<'_>, set: &StatefulSetFacts) -> Option<Decision> {
    let highest = set.replicas.checked_sub(1)?;
    let unneeded = matches!(v.state(highest), None | Some(MemberState::Removed));
    (highest >= v.o.wanted.replicas && unneeded).then(|| Decision::step(PlanStep::LowerReplicas { replicas: highest }))
}

/// Whether volumes of removed members may be deleted now: the spec allows it, and the remaining
/// cluster is settled and has its quorums.
fn may_delete(v: &View<'_>) -> bool {
    v.o.wanted.on_scale_down == OnScaleDown::Delete && v.is_settled() && v.groups_without_quorum(None).is_none()
}

/// Deletes a volume whose pod is gone and whose member is permanently removed.
fn delete_volume(v: &View<'_>, set: &StatefulSetFacts) -> Option<Decision> {
    if !may_delete(v) {
        return None;
    }
    let old = v.volumes.values().find(|x| {
        x.ordinal >= set.replicas
            && !x.terminating
            && !v.pods.contains_key(&x.ordinal)
            && v.is_permanently_removed(x.ordinal)
    })?;
    Some(Decision::step(PlanStep::DeleteVolume { name: v.o.names.volume(old.ordinal), uid: old.uid.clone() }))
}

/// Replaces the volume of a pod that is wanted again although its member was removed. Kubernetes
/// keeps a deleted claim until its pod is gone, so the pod is restarted next, and both are
/// recreated.
fn replace_retired_volume(v: &View<'_>, set: &StatefulSetFacts) -> Option<Decision> {
    let wanted = v.o.wanted.replicas.min(set.replicas);
    let n = (0..wanted).find(|n| v.has_retired_volume(*n))?;
    let old = v.volumes.get(&n)?;
    let pod = v.pods.get(&n)?;
    if old.terminating {
        return Some(restart_pod(v, pod));
    }
    may_delete(v).then(|| Decision::step(PlanStep::DeleteVolume { name: v.o.names.volume(n), uid: old.uid.clone() }))
}

/// Removes the highest unwanted member if it is a spare. It holds no data, so it need not be ready.
fn remove_spare(v: &View<'_>, _: &StatefulSetFacts) -> Option<Decision> {
    let (n, m) = unwanted(v)?;
    (m.state == MemberState::Spare).then(|| Decision::step(PlanStep::RemoveMember { name: v.name(n) }))
}

/// Returns the member with the highest ordinal that the spec does not want, whether or not it has a
/// pod.
fn unwanted<'a>(v: &View<'a>) -> Option<(u32, &'a MemberFacts)> {
    v.current().filter(|(n, _)| *n >= v.o.wanted.replicas).last()
}

/// Restarts a pod that has an old template and is unready or not in sync, provided that all others
/// are ready and keep every quorum without it.
fn restart_unready_pod(v: &View<'_>, set: &StatefulSetFacts) -> Option<Decision> {
    let mut outdated = v.pods.values().filter(|p| is_outdated(p, set));
    let unready = outdated.find(|p| !v.is_ready(p.ordinal))?;
    let id = v.member(unready.ordinal).map(|m| m.id);
    let alone = v.not_ready(Some(unready.ordinal)).is_none() && !v.restart_would_lose_data(unready.ordinal);
    (alone && v.groups_without_quorum(id).is_none() && lost(v).is_none()).then(|| restart_pod(v, unready))
}

const REPLICAS_MOVING: &str = "replicas are being moved between nodes";

/// Returns why no new step may start, or `None` if the cluster is stable.
fn instability(v: &View<'_>) -> Option<String> {
    if let Some(groups) = v.groups_without_quorum(None) {
        return Some(format!("{groups} have no quorum of ready voters"));
    }
    if let Some(pods) = v.not_ready(None) {
        return Some(pods);
    }
    if !v.is_settled() {
        return Some(REPLICAS_MOVING.to_owned());
    }
    None
}

fn lost(v: &View<'_>) -> Option<String> {
    let (n, _) = v.current().find(|(_, m)| m.state == MemberState::Lost)?;
    Some(format!("{} was declared lost, and its replicas have not been replaced", v.name(n)))
}

fn when_stable(v: &View<'_>, what: &str, step: PlanStep) -> Decision {
    match instability(v) {
        None => Decision::step(step),
        Some(why) => Decision::wait(reason::WAITING, format!("{what} is postponed: {why}")),
    }
}

/// Activates the wanted spare with the lowest ordinal, which moves replicas to it.
fn add_spare(v: &View<'_>, set: &StatefulSetFacts) -> Option<Decision> {
    // Raising the replication factor activates spares itself, and adding them before would move
    // replicas twice. A removal comes first, however, and may need them.
    if v.lacks_copies() && unwanted(v).is_none() {
        return None;
    }
    let wanted = v.o.wanted.replicas.min(set.replicas);
    let spare = (0..wanted).find(|n| v.state(*n) == Some(MemberState::Spare))?;
    let name = v.name(spare);
    Some(when_stable(v, &format!("adding {name}"), PlanStep::AddMember { name }))
}

fn scale_up(v: &View<'_>, set: &StatefulSetFacts) -> Option<Decision> {
    let absent = |n: &u32| matches!(v.state(*n), None | Some(MemberState::Removed));
    if let Some(n) = (0..set.replicas.min(v.o.wanted.replicas)).find(absent) {
        let name = v.name(n);
        return Some(Decision::wait(
            reason::STEPPING,
            format!("{name} has not joined the cluster yet. See its log for the cause"),
        ));
    }
    if set.replicas >= v.o.wanted.replicas {
        return None;
    }
    let new = set.replicas;
    let volume = v.o.names.volume(new);
    match v.volumes.get(&new) {
        Some(x) if x.terminating => {
            Some(Decision::wait(reason::STEPPING, format!("the volume {volume} of a removed member is being deleted")))
        }
        Some(_) if v.is_permanently_removed(new) => Some(blocked_by_volume(v, &volume)),
        // No node becomes ready until there are as many as the replication factor, so do not wait
        // for that. Adding a pod is harmless.
        _ if v.active() < usize::try_from(v.replication_factor()).unwrap_or(usize::MAX) => {
            Some(Decision::step(PlanStep::RaiseReplicas { replicas: new + 1 }))
        }
        _ => Some(when_stable(v, "starting another node", PlanStep::RaiseReplicas { replicas: new + 1 })),
    }
}

/// Reports that a removed member's volume blocks scaling up, because a node that starts on it can
/// never join.
fn blocked_by_volume(v: &View<'_>, volume: &str) -> Decision {
    if v.o.wanted.on_scale_down == OnScaleDown::Delete {
        let why = instability(v).unwrap_or_else(|| "its pod still exists".to_owned());
        return Decision::wait(
            reason::WAITING,
            format!("deleting the volume {volume} of a removed member is postponed: {why}"),
        );
    }
    Decision::stuck(
        reason::VOLUME_IN_THE_WAY,
        format!(
            "the PersistentVolumeClaim {volume} belongs to a removed member, and was kept (controlPlane.onScaleDown: \
             Retain). No node can join with it. Delete it to let a new node start"
        ),
    )
}

/// Removes an unwanted member that holds replicas, once that is safe.
fn remove(v: &View<'_>, _: &StatefulSetFacts) -> Option<Decision> {
    let (n, m) = unwanted(v)?;
    let name = v.name(n);
    let what = format!("removing {name}");
    let step = PlanStep::RemoveMember { name };
    let replication_factor = usize::try_from(v.o.wanted.replication_factor).unwrap_or(usize::MAX);
    let enough = |active: usize| {
        (active < replication_factor).then(|| {
            Decision::wait(
                reason::WAITING,
                format!(
                    "{what} is postponed: {active} active nodes would be left for a replication factor of \
                     {replication_factor}"
                ),
            )
        })
    };
    match m.state {
        MemberState::Lost => Some(enough(v.active()).unwrap_or_else(|| Decision::step(step))),
        MemberState::Active => {
            if let Some(wait) = enough(v.active().saturating_sub(1)) {
                return Some(wait);
            }
            // The member itself need not be ready, because the others can supply its data.
            let others = v.not_ready(Some(n)).or_else(|| lost(v));
            let groups = v.groups_without_quorum(Some(m.id));
            let groups = groups.map(|g| format!("{g} would have no quorum of ready voters without it"));
            let moving = (!v.is_settled()).then(|| REPLICAS_MOVING.to_owned());
            match others.or(groups).or(moving) {
                None => Some(Decision::step(step)),
                Some(why) => Some(Decision::wait(reason::WAITING, format!("{what} is postponed: {why}"))),
            }
        }
        MemberState::Spare | MemberState::Leaving | MemberState::Removed => None,
        MemberState::Unknown => Some(Decision::stuck(
            reason::MEMBER_LOST,
            format!(
                "{what} is postponed: the control plane reports a member state that this operator does not know. \
                 Upgrade the operator"
            ),
        )),
    }
}

/// Restarts a pod that has an old template. Unready pods go first, then spares, and then members in
/// ascending order of the shards that they lead.
fn restart(v: &View<'_>, set: &StatefulSetFacts) -> Option<Decision> {
    let order = |p: &&&PodFacts| {
        let m = v.member(p.ordinal);
        let holds = m.is_some_and(|m| m.state != MemberState::Spare);
        (v.is_ready(p.ordinal), holds, m.map_or(0, |m| m.leads), u32::MAX - p.ordinal)
    };
    let old = v.pods.values().filter(|p| is_outdated(p, set)).min_by_key(order)?;
    let name = v.name(old.ordinal);
    if v.restart_would_lose_data(old.ordinal) {
        return Some(Decision::wait(
            reason::WAITING,
            format!(
                "restarting {name} is postponed: its volume holds the only replica, and would be deleted with the pod"
            ),
        ));
    }
    let id = v.member(old.ordinal).map(|m| m.id);
    let groups = v.groups_without_quorum(id).map(|g| format!("{g} would have no quorum of ready voters without it"));
    match instability(v).or_else(|| lost(v)).or(groups) {
        None => Some(restart_pod(v, old)),
        Some(why) => Some(Decision::wait(
            reason::WAITING,
            format!("restarting {name} with the newest template is postponed: {why}"),
        )),
    }
}

/// Recreates the StatefulSet once the existing volumes have been expanded, so that new volumes get
/// the larger size too.
fn recreate(v: &View<'_>, set: &StatefulSetFacts) -> Option<Decision> {
    if !quantity::is_less(&set.storage, &v.o.wanted.storage) || !grow(v).is_empty() {
        return None;
    }
    Some(when_stable(v, "recreating the StatefulSet for larger volumes", PlanStep::RecreateStatefulSet))
}

/// Raises the replication factor to that of the spec. The earlier rules have started enough nodes.
fn raise_copies(v: &View<'_>, _: &StatefulSetFacts) -> Option<Decision> {
    if !v.lacks_copies() {
        return None;
    }
    let copies = v.o.wanted.replication_factor;
    let what = format!("raising the replication factor to {copies}");
    Some(match lost(v) {
        Some(why) => Decision::wait(reason::WAITING, format!("{what} is postponed: {why}")),
        None => when_stable(v, &what, PlanStep::RaiseCopies { copies }),
    })
}

fn moving(v: &View<'_>, _: &StatefulSetFacts) -> Option<Decision> {
    (!v.is_settled()).then(|| Decision::wait(reason::STEPPING, REPLICAS_MOVING))
}
