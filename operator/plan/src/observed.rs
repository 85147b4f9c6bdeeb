//! The observed state of a RelayCluster, from which the control plane's next step is planned.
//!
//! It is read directly from the API server, not from a possibly stale cache, and from the control
//! plane in the same pass. Lists may be in any order. A read error aborts the pass, so a missing
//! value means that the object does not exist. The only exception is [`Observed::cluster`].
use crate::Names;
use sealane_crd::OnScaleDown;
use sealane_types::ClusterIncarnation;

/// The state of one RelayCluster in one reconciliation pass.
#[derive(Debug, Clone, PartialEq)]
pub struct Observed {
    /// Names of the cluster's objects.
    pub names: Names,
    /// The desired state, from the spec.
    pub wanted: DesiredState,
    /// `status.founded`: once true, always true.
    pub bootstrapped: bool,
    /// `status.clusterId`.
    pub cluster_id: Option<String>,
    /// The control plane's StatefulSet.
    pub stateful_set: Option<StatefulSetFacts>,
    /// The control plane's pods, including terminating ones.
    pub pods: Vec<PodFacts>,
    /// The control plane's PersistentVolumeClaims, including those without a pod.
    pub volumes: Vec<VolumeFacts>,
    /// The state that the control plane reports, or `None` if no node answers.
    pub cluster: Option<ClusterFacts>,
    /// The relay nodes' Deployment.
    pub relays: Option<RelayFacts>,
}

impl Observed {
    /// Whether the control plane that answers has a different id than `status.clusterId`, and is no
    /// later incarnation of that cluster. The operator then changes nothing in it.
    pub fn is_foreign_cluster(&self) -> bool {
        let known = self.cluster_id.as_ref();
        let found = self.cluster.as_ref().map(|c| &c.id);
        known
            .zip(found)
            .is_some_and(|(known, found)| known != found && !ClusterIncarnation::of(found).supersedes(known))
    }
}

/// The fields of the spec that the plan depends on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DesiredState {
    /// `spec.controlPlane.replicas`.
    pub replicas: u32,
    /// `spec.controlPlane.copies`.
    pub replication_factor: u32,
    /// `spec.controlPlane.shards`.
    pub shards: u32,
    /// `spec.image`.
    pub image: String,
    /// `spec.controlPlane.storage.size`.
    pub storage: String,
    /// `spec.controlPlane.onScaleDown`.
    pub on_scale_down: OnScaleDown,
    /// `spec.paused`.
    pub paused: bool,
}

/// The observed state of the control plane's StatefulSet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StatefulSetFacts {
    /// `spec.replicas`.
    pub replicas: u32,
    /// `metadata.generation`.
    pub generation: i64,
    /// `status.observedGeneration`, or 0 if absent. Until it reaches `generation`, the rest of the
    /// status describes an older spec.
    pub observed_generation: i64,
    /// `status.updateRevision`.
    pub update_revision: Option<String>,
    /// Image of the container in its template.
    pub image: String,
    /// The storage size in the volume claim template, which is immutable.
    pub storage: String,
    /// Whether it has a deletion timestamp.
    pub terminating: bool,
    /// The StatefulSet controller's latest explanation of why it cannot create a missing pod.
    pub problem: Option<String>,
}

/// A pod of the control plane.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PodFacts {
    /// The N in the pod's name, NAME-control-N.
    pub ordinal: u32,
    /// `metadata.uid`, which ensures that a deletion hits this pod and not its replacement.
    pub uid: String,
    /// Whether the pod's Ready condition is True.
    pub ready: bool,
    /// Whether its container is running, ready or not. False while it waits to be scheduled, for
    /// its image, or after a crash.
    pub running: bool,
    /// Whether it has a deletion timestamp.
    pub terminating: bool,
    /// Label `controller-revision-hash`.
    pub revision: Option<String>,
    /// Why the pod is not running: the reason and message of the container's waiting state, or of
    /// the PodScheduled condition.
    pub problem: Option<String>,
    /// Whether the problem will not resolve itself: the image does not exist, or the pod has been
    /// unscheduled, not running or terminating for ten minutes.
    pub stuck: bool,
}

/// A PersistentVolumeClaim data-NAME-control-N.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VolumeFacts {
    /// The ordinal N of the pod that uses the claim.
    pub ordinal: u32,
    /// `metadata.uid`.
    pub uid: String,
    /// `metadata.creationTimestamp`, seconds since 1970.
    pub created_at: u64,
    /// `spec.resources.requests.storage`.
    pub storage: String,
    /// Whether it has a deletion timestamp.
    pub terminating: bool,
}

/// The state that the control plane reports: the `ListNodes` reply with the newest registry
/// revision, and each group's status according to its leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterFacts {
    /// `ClusterStatusReply.cluster_id`.
    pub id: String,
    /// All control-plane nodes, including removed ones. Several may have had the same name.
    pub members: Vec<MemberFacts>,
    /// All groups, the metadata group (0) among them.
    pub groups: Vec<GroupFacts>,
    /// The replication factor, from `ClusterStatusReply.replicas`.
    pub replication_factor: u32,
    /// `ListNodesReply.settled`: all replicas are where the placement wants them, and no node is
    /// leaving.
    pub settled: bool,
}

/// A node in the control plane's registry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberFacts {
    /// The Raft node id, which is never reused.
    pub id: u64,
    /// The node's name, which is also that of its pod.
    pub name: String,
    /// The node's state in the registry.
    pub state: MemberState,
    /// When it joined (`NodeInfo.connected_since_ms`), in seconds since 1970, by a node's clock.
    pub joined_at: u64,
    /// Number of queue shards with a replica on this node.
    pub shards: u32,
    /// Number of queue shards that this node leads.
    pub leads: u32,
}

/// State of a member (`docs/operations.md`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum MemberState {
    /// The node has joined, but holds no mail.
    Spare,
    /// Replicas are placed on the node.
    Active,
    /// The node is being removed, and keeps working until its replicas have moved.
    Leaving,
    /// The node was declared lost, and its replicas are waiting for a replacement.
    Lost,
    /// The node is permanently removed.
    Removed,
    /// A state that this version does not know. The operator leaves such a member alone.
    Unknown,
}

impl MemberState {
    /// Parses `NodeInfo.state`, such as `leaving (3 replicas left)`.
    pub fn parse(s: &str) -> Self {
        match s.split(' ').next().unwrap_or_default() {
            "spare" => Self::Spare,
            "active" => Self::Active,
            "leaving" => Self::Leaving,
            "lost" => Self::Lost,
            "removed" => Self::Removed,
            _ => Self::Unknown,
        }
    }

    /// Whether the member holds replicas, or is assigned some.
    pub fn holds_replicas(self) -> bool {
        matches!(self, Self::Active | Self::Leaving)
    }

    /// Whether the other nodes accept Raft traffic from this member.
    pub fn is_raft_peer(self) -> bool {
        matches!(self, Self::Spare | Self::Active | Self::Leaving)
    }
}

/// One Raft group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupFacts {
    /// The group's number. 0 is the metadata group.
    pub group: u32,
    /// The leader's node id, or `None` if no leader is known.
    pub leader: Option<u64>,
    /// The node ids of the current voters.
    pub voters: Vec<u64>,
    /// The node ids of the voters that the placement assigns.
    pub wanted: Vec<u64>,
    /// Whether the leader itself reports that a quorum is answering and in sync.
    pub quorum: bool,
    /// The node ids of the voters that are not in sync. A leader of an older release reports none.
    pub out_of_sync: Vec<u64>,
}

/// The relay nodes' Deployment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RelayFacts {
    /// Image of the container in its template.
    pub image: String,
    /// `spec.replicas`.
    pub replicas: u32,
    /// `metadata.generation`.
    pub generation: i64,
    /// `status.observedGeneration`, 0 if absent.
    pub observed_generation: i64,
    /// `status.replicas`.
    pub total: u32,
    /// `status.updatedReplicas`.
    pub updated: u32,
    /// `status.readyReplicas`.
    pub ready: u32,
    /// Why pods are not being created or not becoming ready, from the Deployment's ReplicaFailure
    /// and Progressing conditions.
    pub problem: Option<String>,
}

impl StatefulSetFacts {
    /// Whether the StatefulSet's status reflects its current spec, and it is not being deleted.
    pub fn is_current(&self) -> bool {
        !self.terminating && self.observed_generation >= self.generation
    }
}

impl RelayFacts {
    /// Whether the rollout is complete: all pods are ready and use the newest template.
    pub fn is_complete(&self) -> bool {
        self.observed_generation >= self.generation
            && self.updated == self.replicas
            && self.total == self.replicas
            && self.ready == self.replicas
    }
}

/// Whether one of the owners of `object` has this uid.
pub fn is_owned_by(object: &impl kube::Resource, uid: Option<&str>) -> bool {
    let mut owners = object.meta().owner_references.iter().flatten();
    owners.any(|owner| Some(owner.uid.as_str()) == uid)
}
