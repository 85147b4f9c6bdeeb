//! Indexes the observed state, and answers the questions that the rules ask about it.
use super::{Problem, Quorum};
use crate::observed::{GroupFacts, MemberFacts, MemberState, Observed, PodFacts, StatefulSetFacts, VolumeFacts};
use sealane_crd::{OnScaleDown, reason};
use std::collections::BTreeMap;

/// The observed pods, volumes and members, indexed by ordinal. If an ordinal were duplicated, the
/// last entry would win.
#[derive(Debug)]
pub(super) struct View<'a> {
    pub(super) o: &'a Observed,
    pub(super) pods: BTreeMap<u32, &'a PodFacts>,
    pub(super) volumes: BTreeMap<u32, &'a VolumeFacts>,
    /// All members that have ever had each pod's name, oldest first.
    members: BTreeMap<u32, Vec<&'a MemberFacts>>,
    /// Members whose names match no pod of this control plane.
    foreign_members: Vec<&'a MemberFacts>,
}

impl<'a> View<'a> {
    pub(super) fn new(o: &'a Observed) -> Self {
        let mut members: BTreeMap<u32, Vec<&MemberFacts>> = BTreeMap::new();
        let mut foreign_members = Vec::new();
        for m in o.cluster.iter().flat_map(|c| &c.members) {
            match o.names.ordinal(&m.name) {
                Some(n) => members.entry(n).or_default().push(m),
                None => foreign_members.push(m),
            }
        }
        for all in members.values_mut() {
            all.sort_by_key(|m| m.id);
        }
        foreign_members.sort_by_key(|m| m.id);
        Self {
            o,
            pods: o.pods.iter().map(|p| (p.ordinal, p)).collect(),
            volumes: o.volumes.iter().map(|v| (v.ordinal, v)).collect(),
            members,
            foreign_members,
        }
    }

    pub(super) fn set(&self) -> Option<&'a StatefulSetFacts> {
        self.o.stateful_set.as_ref()
    }

    pub(super) fn name(&self, ordinal: u32) -> String {
        self.o.names.control_pod(ordinal)
    }

    /// Resolves an ordinal to a member as the control plane resolves names: the newest that is not
    /// removed, or else the newest.
    pub(super) fn member(&self, ordinal: u32) -> Option<&'a MemberFacts> {
        let all = self.members.get(&ordinal)?;
        let current = all.iter().rev().find(|m| m.state != MemberState::Removed);
        current.or(all.last()).copied()
    }

    pub(super) fn state(&self, ordinal: u32) -> Option<MemberState> {
        self.member(ordinal).map(|m| m.state)
    }

    /// Returns the members that are not removed, at most one per ordinal.
    pub(super) fn current(&self) -> impl Iterator<Item = (u32, &'a MemberFacts)> + '_ {
        self.members
            .keys()
            .filter_map(|n| Some((*n, self.member(*n)?)))
            .filter(|(_, m)| m.state != MemberState::Removed)
    }

    /// Whether this ordinal has had a member, and all its members are removed. The data on its
    /// volume is then no longer needed or usable.
    pub(super) fn is_permanently_removed(&self, ordinal: u32) -> bool {
        self.members
            .get(&ordinal)
            .is_some_and(|all| !all.is_empty() && all.iter().all(|m| m.state == MemberState::Removed))
    }

    /// Whether this ordinal's volume belongs to a removed member, and so can never rejoin. A volume
    /// created after that member joined is a new one, which is about to join.
    pub(super) fn has_retired_volume(&self, ordinal: u32) -> bool {
        let (Some(m), Some(x)) = (self.member(ordinal), self.volumes.get(&ordinal)) else {
            return false;
        };
        self.is_permanently_removed(ordinal) && x.created_at <= m.joined_at
    }

    /// Whether the volume of a needed member has been deleted, and survives only until its pod
    /// ends.
    pub(super) fn is_volume_deletion_pending(&self, ordinal: u32) -> bool {
        let volume = self.volumes.get(&ordinal);
        // If the control plane does not answer, assume that the member is needed.
        let needed = self.o.cluster.is_none() || self.state(ordinal).is_some_and(MemberState::holds_replicas);
        needed && volume.is_some_and(|x| x.terminating) && self.pods.contains_key(&ordinal)
    }

    /// Whether ending the pod would destroy its volume while that holds the only replica of its
    /// data.
    pub(super) fn restart_would_lose_data(&self, ordinal: u32) -> bool {
        self.has_single_replicas() && self.is_volume_deletion_pending(ordinal)
    }

    /// Returns the replication factor in effect, which is below the spec's until it is raised.
    pub(super) fn replication_factor(&self) -> u32 {
        let wanted = self.o.wanted.replication_factor;
        let actual = self.o.cluster.as_ref().map(|c| c.replication_factor);
        actual.filter(|n| *n != 0).unwrap_or(wanted).min(wanted)
    }

    /// Whether the spec asks for a higher replication factor than the cluster has.
    pub(super) fn lacks_copies(&self) -> bool {
        self.replication_factor() < self.o.wanted.replication_factor
    }

    /// Whether some mail may have only one replica. The spec alone cannot tell, because its
    /// replication factor may just have been raised.
    fn has_single_replicas(&self) -> bool {
        self.replication_factor() == 1
            || self.groups().iter().any(|g| g.voters.len() == 1)
            || self.set().is_some_and(|s| s.replicas == 1)
    }

    /// Whether the pod is ready, and no leader reports its member as not in sync. The pod's
    /// readiness alone follows the leaders late, and not at all in an older release.
    pub(super) fn is_ready(&self, ordinal: u32) -> bool {
        let pod = self.pods.get(&ordinal);
        let member = self.member(ordinal);
        pod.is_some_and(|p| p.ready && !p.terminating) && member.is_none_or(|m| self.out_of_sync(m.id).is_none())
    }

    /// Names the groups in which the member with this id is a voter that is not in sync.
    fn out_of_sync(&self, id: u64) -> Option<String> {
        let groups: Vec<String> =
            self.groups().iter().filter(|g| g.out_of_sync.contains(&id)).map(|g| g.group.to_string()).collect();
        (!groups.is_empty()).then(|| format!("not in sync in groups {}", groups.join(", ")))
    }

    /// Whether the member with this id is ready, which implies that all its replicas are up to
    /// date.
    fn is_up(&self, id: u64) -> bool {
        self.current().any(|(n, m)| m.id == id && m.state.is_raft_peer() && self.is_ready(n))
    }

    pub(super) fn active(&self) -> usize {
        let all = self.o.cluster.iter().flat_map(|c| &c.members);
        all.filter(|m| m.state == MemberState::Active).count()
    }

    fn groups(&self) -> &'a [GroupFacts] {
        match &self.o.cluster {
            Some(c) => &c.groups,
            None => &[],
        }
    }

    pub(super) fn is_settled(&self) -> bool {
        self.o.cluster.as_ref().is_some_and(|c| c.settled)
    }

    /// Names the groups that would lack a majority of ready voters without the node `without`, or
    /// that lack one now if that is `None`. With a replication factor of 1, a group does not block
    /// the restart of its only node, because the spec accepts that outage.
    pub(super) fn groups_without_quorum(&self, without: Option<u64>) -> Option<String> {
        let groups = self.groups();
        if groups.is_empty() {
            return Some("the Raft groups".to_owned());
        }
        let bad: Vec<String> =
            groups.iter().filter(|g| !self.survives(g, without)).map(|g| g.group.to_string()).collect();
        (!bad.is_empty()).then(|| format!("groups {}", bad.join(", ")))
    }

    fn survives(&self, g: &GroupFacts, without: Option<u64>) -> bool {
        if g.leader.is_none() || !g.quorum {
            return false;
        }
        if self.replication_factor() == 1 && g.voters.len() == 1 && g.voters.first().copied() == without {
            return true;
        }
        let up = g.voters.iter().filter(|id| Some(**id) != without && self.is_up(**id)).count();
        up * 2 > g.voters.len()
    }

    /// Describes the StatefulSet's unready pods, except the ordinal `except`. Pods on a removed
    /// member's volume are ignored: they never become ready, and nothing depends on them.
    pub(super) fn not_ready(&self, except: Option<u32>) -> Option<String> {
        let replicas = self.set().map_or(0, |s| s.replicas);
        let bad: Vec<String> = (0..replicas)
            .filter(|n| Some(*n) != except && !self.is_ready(*n) && !self.has_retired_volume(*n))
            .map(|n| self.describe(n))
            .collect();
        (!bad.is_empty()).then(|| bad.join("; "))
    }

    /// Describes an unready pod, with the reason if it is known.
    fn describe(&self, ordinal: u32) -> String {
        let name = self.name(ordinal);
        let out_of_sync = || self.out_of_sync(self.member(ordinal)?.id);
        match self.pods.get(&ordinal) {
            None => format!("{name} does not exist yet"),
            Some(p) if p.terminating => format!("{name} is terminating"),
            Some(p) => match p.problem.clone().or_else(out_of_sync) {
                Some(why) => format!("{name} is not ready: {why}"),
                None => format!("{name} is not ready"),
            },
        }
    }

    /// Whether all pods are ready and use the newest template, and that template has the spec's
    /// image.
    pub(super) fn control_current(&self) -> bool {
        let Some(set) = self.set() else {
            return false;
        };
        let newest = |n: u32| {
            let pod = self.pods.get(&n);
            pod.is_some_and(|p| p.revision.is_some() && p.revision == set.update_revision)
        };
        set.is_current() && set.image == self.o.wanted.image && (0..set.replicas).all(|n| newest(n) && self.is_ready(n))
    }

    pub(super) fn quorum(&self) -> Quorum {
        if self.o.cluster.is_none() {
            let (reason, message) = if self.o.bootstrapped {
                (reason::UNREACHABLE, "no control-plane node answers the operator".to_owned())
            } else {
                (
                    reason::FOUNDING,
                    "the cluster is bootstrapped once a majority of its nodes can reach each other".to_owned(),
                )
            };
            return Quorum::Unknown { reason, message };
        }
        let without_leader: Vec<String> =
            self.groups().iter().filter(|g| g.leader.is_none() || !g.quorum).map(|g| g.group.to_string()).collect();
        if !without_leader.is_empty() || self.groups().is_empty() {
            return Quorum::Lost(format!(
                "groups {} have no leader with a quorum. \
                 Their mail stays queued until a majority of their voters is available",
                without_leader.join(", ")
            ));
        }
        let mut down: Vec<u64> =
            self.groups().iter().flat_map(|g| g.voters.iter().copied()).filter(|id| !self.is_up(*id)).collect();
        down.sort_unstable();
        down.dedup();
        if down.is_empty() {
            return Quorum::Healthy;
        }
        let describe = |id: &u64| match self.out_of_sync(*id) {
            Some(why) => format!("{} ({why})", self.name_of(*id)),
            None => self.name_of(*id),
        };
        let names: Vec<String> = down.iter().map(describe).collect();
        Quorum::Reduced(format!("every group has a quorum, but these voters are not ready: {}", names.join(", ")))
    }

    fn name_of(&self, id: u64) -> String {
        let mut all = self.o.cluster.iter().flat_map(|c| &c.members);
        all.find(|m| m.id == id).map_or_else(|| format!("node {id}"), |m| m.name.clone())
    }

    /// Reports a spec that the cluster cannot follow: another shard count, or a lower replication
    /// factor. It happens when a RelayCluster is recreated over old volumes with other values, or
    /// after `sealane cluster copies`.
    fn bootstrap_mismatch(&self) -> Option<Problem> {
        let cluster = self.o.cluster.as_ref().filter(|c| c.settled)?;
        let shards = cluster.groups.iter().map(|g| g.group).max()?;
        let wanted = &self.o.wanted;
        let copies = cluster.replication_factor;
        let message = if shards != 0 && shards != wanted.shards {
            format!(
                "spec.controlPlane.shards is {}, but the cluster on these volumes was bootstrapped with {shards}, \
                 which cannot be changed. Delete the RelayCluster (its volumes are kept) and create it again \
                 with shards: {shards}",
                wanted.shards
            )
        } else if copies > wanted.replication_factor {
            format!(
                "spec.controlPlane.copies is {}, but the cluster on these volumes has {copies}, \
                 and the replication factor cannot be lowered. Set copies: {copies}",
                wanted.replication_factor
            )
        } else {
            return None;
        };
        Some(Problem { reason: reason::INVALID, message })
    }

    /// Returns all problems that need manual intervention. `first` is the one that blocks the next
    /// step.
    pub(super) fn problems(&self, first: Option<Problem>) -> Vec<Problem> {
        let mut all: Vec<Problem> = first.into_iter().collect();
        for (n, m) in self.current() {
            if m.state == MemberState::Lost {
                let name = &m.name;
                let volume = self.o.names.volume(n);
                all.push(Problem {
                    reason: reason::MEMBER_LOST,
                    message: format!(
                        "{name} (id {}) was declared lost, and its replicas have not been replaced. If its volume \
                         cannot be recovered, delete the PersistentVolumeClaim {volume} and the pod {name}. \
                         The node then joins with an empty volume and takes over the replicas",
                        m.id
                    ),
                });
            }
        }
        all.extend(self.bootstrap_mismatch());
        // The operator cannot fix a stuck pod, except by restarting it after the template changes.
        for p in self.pods.values().filter(|p| p.stuck) {
            let why = p.problem.as_deref().unwrap_or("Kubernetes reports no reason");
            all.push(Problem {
                reason: reason::PODS_STUCK,
                message: format!("{} is not running: {why}", self.name(p.ordinal)),
            });
        }
        let creation_failure = self.set().and_then(|s| s.problem.as_ref());
        all.extend(
            creation_failure
                .map(|why| Problem { reason: reason::PODS_STUCK, message: format!("control-plane nodes: {why}") }),
        );
        for n in self.pods.keys().filter(|n| self.is_volume_deletion_pending(**n)) {
            let name = self.name(*n);
            let volume = self.o.names.volume(*n);
            let then = if self.has_single_replicas() {
                "It holds the only replica of some mail, so keep the pod running, \
                 and back up now (`sealane backup create`)"
            } else {
                "Delete the pod when all others are ready, and its replicas will be rebuilt from them"
            };
            all.push(Problem {
                reason: reason::VOLUME_IN_THE_WAY,
                message: format!(
                    "the PersistentVolumeClaim {volume} is marked for deletion, \
                     and will be removed when {name} terminates. {then}"
                ),
            });
        }
        let replicas = self.set().map_or(0, |s| s.replicas);
        let kept = self.o.wanted.on_scale_down == OnScaleDown::Retain;
        let wanted = self.o.wanted.replicas.min(replicas);
        for n in (0..wanted).filter(|n| kept && self.has_retired_volume(*n)) {
            let name = self.name(n);
            let volume = self.o.names.volume(n);
            all.push(Problem {
                reason: reason::VOLUME_IN_THE_WAY,
                message: format!(
                    "{name} has the volume of a removed member, and cannot join with it. Delete the \
                     PersistentVolumeClaim {volume} and the pod {name}. The node then joins with an empty volume"
                ),
            });
        }
        let foreign = self.foreign_members.iter().filter(|m| m.state != MemberState::Removed);
        for m in foreign {
            all.push(Problem {
                reason: reason::MEMBER_LOST,
                message: format!(
                    "{} (id {}) is a member but not a pod of this RelayCluster, \
                     so the operator cannot check its health. Remove it with `sealane node remove {}`",
                    m.name, m.id, m.name
                ),
            });
        }
        all
    }
}
