//! What services and background tasks of a node share.
use crate::{
    config::ControlPlaneConfig,
    destinations::coordinator::LocalCoordinator,
    evidence::Timestamper,
    members::{leadership::LeaderAdvertisements, proposer::Proposer, reachability::Reachability},
    metrics::Metrics,
    policy_view::PolicyView,
    queue::{
        deliver::ResultRecorder,
        dispatch::{DeathLimit, Dispatch},
    },
    raft::{CheckedPeers, EffectBatch, Groups, Missed},
    search::SearchIndexes,
};
use sealane_evidence::witness::Witness;
use sealane_runtime::{clock::Clock, identity::Identity};
use sealane_store::Store;
use std::{
    num::NonZeroU32,
    sync::{Arc, atomic::AtomicBool},
};
use tokio::sync::{mpsc, watch};

/// The handles that most components of a node need.
pub(super) struct NodeHandles {
    pub(super) config: ControlPlaneConfig,
    pub(super) cluster_name: String,
    /// The external witnesses that are asked to co-sign the evidence log.
    pub(super) witnesses: Vec<Witness>,
    pub(super) timestamper: Arc<Timestamper>,
    pub(super) groups: Arc<Groups>,
    pub(super) policy: PolicyView,
    pub(super) proposer: Proposer,
    pub(super) identity: Identity,
    pub(super) store: Arc<Store>,
    pub(super) clock: Arc<Clock>,
    pub(super) checked_peers: Arc<CheckedPeers>,
    pub(super) reachability: Arc<Reachability>,
    pub(super) search: Arc<SearchIndexes>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) ports: sealane_runtime::ports::Ports,
    /// Set on shutdown: new mail is refused.
    pub(super) closing: Arc<AtomicBool>,
}

/// The channels on which this node's groups report state changes to the dispatcher.
pub(super) struct Changes {
    pub(super) effects: mpsc::Receiver<EffectBatch>,
    pub(super) missed: watch::Receiver<Missed>,
}

/// The components on the mail path, which the gRPC services and the background tasks share.
pub(super) struct MailPath {
    pub(super) advertisements: LeaderAdvertisements,
    pub(super) dispatch: Dispatch,
    pub(super) recorder: Arc<ResultRecorder>,
    pub(super) coordinator: Arc<LocalCoordinator>,
}

impl MailPath {
    pub(super) fn new(common: &NodeHandles) -> Self {
        let groups = &common.groups;
        let policy = &common.policy;
        let metrics = &common.metrics;
        let dispatch = Dispatch::new(
            groups.clone(),
            policy.clone(),
            metrics.clone(),
            common.config.lease.0,
            NonZeroU32::new(common.config.hold_after_relay_deaths)
                .map(|deaths| DeathLimit { deaths, tries_alone: common.config.healing }),
        );
        Self {
            advertisements: LeaderAdvertisements::new(),
            recorder: ResultRecorder::new(
                common.proposer.clone(),
                policy.clone(),
                metrics.clone(),
                dispatch.clone(),
                &common.config,
            ),
            dispatch,
            coordinator: Arc::new(LocalCoordinator::new(
                groups.clone(),
                policy.clone(),
                metrics.clone(),
                common.identity.clone(),
            )),
        }
    }
}
