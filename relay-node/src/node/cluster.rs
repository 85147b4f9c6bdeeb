//! A relay's clients of the control plane that several of its parts share.
use super::Tasks;
use crate::config::RelayNodeConfig;
use anyhow::Context;
use sealane_client::{
    Members, PolicyWatch, RevokedNodesWatch, SubmitClient, SuppressionClient, TraceKeyWatch, TransportClient, mtls,
};
use sealane_evidence::SigningKey;
use sealane_policy::PolicySnapshot;
use sealane_runtime::identity::Identity;
use std::sync::Arc;
use tokio::sync::watch;

#[derive(Clone)]
pub(super) struct Cluster {
    pub(super) identity: Identity,
    pub(super) members: Members,
    pub(super) submit: SubmitClient,
    pub(super) policy: watch::Receiver<Option<Arc<PolicySnapshot>>>,
    pub(super) policy_is_outdated: watch::Receiver<bool>,
    pub(super) trace_key: watch::Receiver<Option<Arc<SigningKey>>>,
    pub(super) suppressions: SuppressionClient,
    pub(super) transport: TransportClient,
}

impl Cluster {
    /// Starts the streams to the control plane, and waits for none of them.
    pub(super) fn connect(config: &RelayNodeConfig, identity: Identity, tasks: &Tasks) -> anyhow::Result<Self> {
        let name = &config.name;
        let tracker = tasks.tracker();
        let members = Members::new(config.control_plane.clone(), mtls(identity.clone()));
        let members = members.called(name).context("name")?;
        RevokedNodesWatch::start(members.clone(), identity.clone(), tracker, tasks.end());
        let submit = SubmitClient::start(name, members.clone(), tracker, tasks.end());
        let PolicyWatch { policy, is_outdated } = PolicyWatch::start(name, members.clone(), tracker, tasks.end());
        Ok(Self {
            submit,
            trace_key: TraceKeyWatch::start(members.clone(), policy.clone(), tracker, tasks.end()),
            policy,
            policy_is_outdated: is_outdated,
            suppressions: SuppressionClient::new(members.clone()),
            transport: TransportClient::new(members.clone()),
            members,
            identity,
        })
    }
}
