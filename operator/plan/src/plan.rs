//! Plans the next step for the control plane, or says what the operator is waiting for.
//!
//! No state is kept between passes. The same observation always gives the same plan, so the
//! operator may die at any point. A step in progress shows in the observation, and blocks further
//! steps until it is complete.
mod steps;
#[cfg(test)]
mod tests;
mod view;

use crate::observed::{Observed, RelayFacts, StatefulSetFacts};
use sealane_crd::reason;
use std::fmt;
use view::View;

/// One change to the control plane. A pod and its member have the same name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PlanStep {
    /// Create the StatefulSet: for the first time, over retained volumes, or to adopt running pods.
    /// Done by applying it.
    CreateControlPlane {
        /// `spec.replicas`.
        replicas: u32,
    },
    /// Add pods, which join as spares. Done by applying the StatefulSet.
    RaiseReplicas {
        /// `spec.replicas`.
        replicas: u32,
    },
    /// Call `ChangeNode` ADD, which moves replicas to the member or cancels its removal.
    AddMember {
        /// The member's name.
        name: String,
    },
    /// Call `ChangeNode` REMOVE, which moves the member's replicas away and then removes it
    /// permanently.
    RemoveMember {
        /// The member's name.
        name: String,
    },
    /// Call `WantCopies`, which activates spares and gives every group more replicas.
    RaiseCopies {
        /// `spec.controlPlane.copies`.
        copies: u32,
    },
    /// Stop the pod with the highest ordinal, whose member is already removed. Done by applying the
    /// StatefulSet.
    LowerReplicas {
        /// `spec.replicas`.
        replicas: u32,
    },
    /// Delete the PersistentVolumeClaim of a removed member.
    DeleteVolume {
        /// The name of the PersistentVolumeClaim.
        name: String,
        /// The claim's uid, as a precondition of the deletion.
        uid: String,
    },
    /// Remove a pod, so that it is recreated from the newest template. It transfers its leaderships
    /// during its grace period.
    RestartPod {
        /// The pod's name.
        name: String,
        /// The pod's uid, as a precondition of the removal.
        uid: String,
        /// Whether the pod is ready. A ready pod is evicted, so that the disruption budget accounts
        /// for concurrent disruptions such as a drain. An unready pod is deleted, because the
        /// budget would never allow its eviction.
        works: bool,
    },
    /// Delete the StatefulSet with propagation policy Orphan, because its volume template is
    /// immutable. The next pass recreates it, and it adopts the pods.
    RecreateStatefulSet,
}

impl PlanStep {
    /// Returns the step's name, as the reason of a Kubernetes Event.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::CreateControlPlane { .. } => "CreateControlPlane",
            Self::RaiseReplicas { .. } => "RaiseReplicas",
            Self::AddMember { .. } => "AddMember",
            Self::RemoveMember { .. } => "RemoveMember",
            Self::RaiseCopies { .. } => "RaiseCopies",
            Self::LowerReplicas { .. } => "LowerReplicas",
            Self::DeleteVolume { .. } => "DeleteVolume",
            Self::RestartPod { .. } => "RestartPod",
            Self::RecreateStatefulSet => "RecreateStatefulSet",
        }
    }
}

/// Describes the step for `status.step` and Events.
impl fmt::Display for PlanStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::CreateControlPlane { replicas } => {
                write!(f, "creating the control plane with {replicas} nodes")
            }
            Self::RaiseReplicas { replicas } => {
                write!(f, "starting another control-plane node, for a total of {replicas}")
            }
            Self::AddMember { name } => write!(f, "adding {name}: replicas are moving to it"),
            Self::RemoveMember { name } => {
                write!(f, "removing {name}: its replicas are moving to other nodes")
            }
            Self::RaiseCopies { copies } => write!(f, "raising the replication factor to {copies}"),
            Self::LowerReplicas { replicas } => {
                write!(f, "stopping a removed control-plane node, which leaves {replicas}")
            }
            Self::DeleteVolume { name, .. } => {
                write!(f, "deleting the volume {name} of a removed member")
            }
            Self::RestartPod { name, .. } => {
                write!(f, "restarting {name} with the newest template")
            }
            Self::RecreateStatefulSet => {
                f.write_str("recreating the StatefulSet for larger volumes, while its pods keep running")
            }
        }
    }
}

/// A PersistentVolumeClaim to expand. This is not a [`PlanStep`], because it is not disruptive and
/// the StorageClass may refuse it. Every pass attempts all expansions, reports those that are
/// [refused](Plan::refused), and continues.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VolumeGrowth {
    /// The name of the PersistentVolumeClaim.
    pub name: String,
    /// `spec.resources.requests.storage`.
    pub storage: String,
}

/// Why no step is taken, although a change is needed or in progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Waiting {
    /// One of [`sealane_crd::reason`], for condition Progressing.
    pub reason: &'static str,
    /// What the operator is waiting for.
    pub message: String,
}

/// A problem that needs manual intervention, for the condition Degraded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// One of [`sealane_crd::reason`].
    pub reason: &'static str,
    /// What is wrong, and what to do.
    pub message: String,
}

/// The health of the Raft groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Quorum {
    /// Every group has a leader with a quorum, and all its voters are ready and in sync.
    Healthy,
    /// Every group has a quorum, but not all voters are ready: mail flows, and the next failure may
    /// stop some of it.
    Reduced(String),
    /// Some group has no leader or no quorum, so its mail cannot be delivered.
    Lost(String),
    /// The cluster is not bootstrapped yet, or no node answers.
    Unknown {
        /// FOUNDING or UNREACHABLE of [`sealane_crd::reason`].
        reason: &'static str,
        /// A human-readable explanation.
        message: String,
    },
}

impl Quorum {
    /// Whether the control plane can accept mail.
    pub fn accepts_mail(&self) -> bool {
        matches!(self, Self::Healthy | Self::Reduced(_))
    }
}

/// What to do in this pass.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    /// The step to take, if any.
    pub step: Option<PlanStep>,
    /// The volumes that are smaller than the spec asks for.
    pub grow: Vec<VolumeGrowth>,
    /// What the operator is waiting for. If both this and `step` are `None`, the control plane
    /// matches the spec.
    pub waiting: Option<Waiting>,
    /// The problems that need manual intervention.
    pub problems: Vec<Problem>,
    /// State of the groups.
    pub quorum: Quorum,
    /// For `status.founded`.
    pub bootstrapped: bool,
    /// For `status.clusterId`.
    pub cluster_id: Option<String>,
    /// `spec.replicas` of the StatefulSet to apply.
    pub control_replicas: u32,
    /// The number of ordinals that need a configuration and an identity.
    pub ordinals: u32,
    /// Size in the StatefulSet's volume template to apply.
    pub storage: String,
    /// Image of relay nodes to apply: the control plane is upgraded first.
    pub relay_image: String,
    /// Whether all control-plane pods are ready and use the newest template.
    pub control_current: bool,
}

impl Plan {
    /// Updates the plan after its objects were applied. If that changed the StatefulSet, the
    /// observation is outdated, so the plan must not report a settled state.
    pub fn after_applying(&mut self, before: Option<&StatefulSetFacts>, after: Option<&StatefulSetFacts>) {
        let generation = |set: Option<&StatefulSetFacts>| set.map(|s| s.generation);
        if self.step.is_none() && self.waiting.is_none() && generation(before) != generation(after) {
            self.waiting = Decision::wait(reason::STEPPING, steps::STATEFUL_SET_BEHIND).waiting;
        }
    }

    /// Records that an object was rejected or is unusable, which needs manual intervention. The
    /// cluster is then reported as degraded and not settled.
    pub fn refused(&mut self, message: String) {
        let next = Decision::stuck(reason::INVALID, message);
        self.problems.extend(next.problem);
        if self.step.is_none() && self.waiting.is_none() {
            self.waiting = next.waiting;
        }
    }

    /// Returns the problem of a restore that cannot continue without intervention.
    pub fn failed_restore(&self) -> Option<&Problem> {
        self.problems.iter().find(|p| p.reason == reason::RESTORE_FAILED)
    }

    /// Records a transient failure. No step is taken, and the next pass retries everything.
    pub fn failed(&mut self, message: String) {
        self.step = None;
        self.waiting = Decision::wait(reason::WAITING, message).waiting;
    }

    /// Records that the spec is invalid, and cancels all changes.
    pub fn halt(&mut self, message: String) {
        self.step = None;
        self.grow.clear();
        self.waiting = Decision::wait(reason::INVALID, message.clone()).waiting;
        self.problems.insert(0, Problem { reason: reason::INVALID, message });
    }
}

/// Computes the plan for one reconciliation pass.
pub fn plan(o: &Observed) -> Plan {
    let view = View::new(o);
    let next = steps::next(&view);
    let replicas_now = o.stateful_set.as_ref().map_or(0, |s| s.replicas);
    let control_replicas = match &next.step {
        Some(
            PlanStep::CreateControlPlane { replicas }
            | PlanStep::RaiseReplicas { replicas }
            | PlanStep::LowerReplicas { replicas },
        ) => *replicas,
        _ => replicas_now,
    };
    let storage = o.stateful_set.as_ref().map_or_else(|| o.wanted.storage.clone(), |s| s.storage.clone());
    let control_current = view.control_current();
    Plan {
        grow: steps::grow(&view),
        quorum: view.quorum(),
        problems: view.problems(next.problem),
        bootstrapped: o.bootstrapped || o.cluster.is_some(),
        cluster_id: match &o.cluster {
            Some(found) if !o.is_foreign_cluster() => Some(found.id.clone()),
            _ => o.cluster_id.clone(),
        },
        control_replicas,
        ordinals: control_replicas.max(replicas_now).max(o.wanted.replicas),
        storage,
        relay_image: relay_image(o.relays.as_ref(), &o.wanted.image, control_current),
        control_current,
        step: next.step,
        waiting: next.waiting,
    }
}

/// Returns the image for the relay nodes. They are upgraded only after the whole control plane,
/// because a newer control plane supports older relay nodes.
fn relay_image(relays: Option<&RelayFacts>, wanted: &str, control_current: bool) -> String {
    match relays {
        Some(r) if !control_current => r.image.clone(),
        _ => wanted.to_owned(),
    }
}

/// The result of [`steps::next`].
#[derive(Debug, Default)]
struct Decision {
    step: Option<PlanStep>,
    waiting: Option<Waiting>,
    problem: Option<Problem>,
}

impl Decision {
    fn step(step: PlanStep) -> Self {
        Self { step: Some(step), ..Self::default() }
    }
    fn wait(reason: &'static str, message: impl Into<String>) -> Self {
        Self { waiting: Some(Waiting { reason, message: message.into() }), ..Self::default() }
    }
    /// Waits, and reports a problem that needs manual intervention.
    fn stuck(reason: &'static str, message: impl Into<String>) -> Self {
        let message = message.into();
        Self { problem: Some(Problem { reason, message: message.clone() }), ..Self::wait(reason::WAITING, message) }
    }
}
