//! Connects to the control plane, trying its nodes in turn and reporting one error if none answers.
pub(crate) mod kubernetes;
pub(crate) mod leaders;
pub(crate) mod revoked_nodes;
mod submitters;

use crate::{Connection, commands::operate::node::fetch_nodes, states::NodeState};
use anyhow::{Context, bail};
pub(crate) use sealane_admin_client::unreached::{Unreachable, cause, causes};
use sealane_cluster_admin::{CallError, Cluster, NodeChannel, access};
use sealane_runtime::{
    grpc,
    identity::{Identity, IdentityConfig},
};
use sealane_wire::v1;
use std::{future::Future, time::Duration};
use tonic::{Status, transport::Channel};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

impl Connection {
    pub(crate) fn identity(&self) -> anyhow::Result<Identity> {
        if let Some(tunnel) = &self.tunnel {
            return Ok(tunnel.identity.clone());
        }
        let need = |path: &Option<std::path::PathBuf>, flag: &str, env: &str| {
            path.clone().with_context(|| {
                format!("{flag} is missing: give it, set {env} or choose a context (sealane context --help)")
            })
        };
        Identity::load(&IdentityConfig {
            certificate: need(&self.cert, "--cert", "SEALANE_CERT")?,
            key: need(&self.key, "--key", "SEALANE_KEY")?,
            ca: need(&self.ca, "--ca", "SEALANE_CA")?,
        })
        .map(|identity| self.enforcing_revocations(identity))
        .context("identity")
    }

    /// Returns a gRPC channel for each configured address.
    pub(crate) fn channels(&self) -> anyhow::Result<Vec<(String, Channel)>> {
        if let Some(tunnel) = &self.tunnel {
            return Ok(vec![tunnel.node.clone()]);
        }
        if self.control.is_empty() {
            bail!(
                "--control is missing: give control-plane addresses, \
                 set SEALANE_CONTROL or choose a context (sealane context --help)"
            );
        }
        let identity = self.identity()?;
        self.control.iter().map(|a| Ok((a.clone(), grpc::channel(a, &identity)?))).collect()
    }

    /// Returns only the configured nodes, for the calls that any node answers.
    pub(crate) fn entries(&self) -> anyhow::Result<Cluster> {
        let nodes = cluster_of(self.channels()?);
        Ok(self.preflight.guard(&nodes, self.may_see_status()?))
    }

    /// Returns whether the nodes would tell this identity their cluster id.
    fn may_see_status(&self) -> anyhow::Result<bool> {
        let identity = self.identity()?;
        let path = "/sealane.v1.Admin/ClusterStatus";
        let allowed = access::TABLE.check(path, identity.workload().role, &identity.scope());
        Ok(allowed.is_ok())
    }

    /// Like [`Self::channels`], without the nodes that a `force-new-cluster` has left behind.
    async fn current_channels(&self) -> anyhow::Result<Vec<(String, Channel)>> {
        let mut channels = self.channels()?;
        let nodes = cluster_of(channels.clone());
        let superseded = Box::pin(self.preflight.run(&nodes, self.may_see_status()?)).await;
        let superseded = superseded.map_err(CallError::Refused)?;
        channels.retain(|(address, _)| !superseded.contains(address));
        Ok(channels)
    }

    /// Returns a channel to a member of the cluster, whether or not this machine can reach the
    /// address that it advertises.
    pub(crate) fn member(&self, node: &v1::NodeInfo) -> anyhow::Result<NodeChannel> {
        let mut entries = Vec::new();
        for (address, channel) in self.channels()? {
            if address == node.address {
                return Ok(channel.into());
            }
            entries.push(channel.into());
        }
        let identity = self.identity()?;
        let direct: NodeChannel = grpc::channel(&node.address, &identity)?.into();
        // No node forwards this role's calls, so a probe would only be refused and logged.
        if !grpc::FORWARDED_ROLES.contains(&identity.workload().role) {
            return Ok(direct);
        }
        Ok(NodeChannel::discover(node.node_id, entries, direct))
    }

    /// Returns the control-plane nodes, except those that are lost or removed.
    pub(crate) async fn members(&self) -> anyhow::Result<Vec<v1::NodeInfo>> {
        let mut nodes = fetch_nodes(self).await?.nodes;
        nodes.retain(|node| node.node_id != 0 && !NodeState::of(node).is_gone());
        Ok(nodes)
    }

    /// Returns channels to the configured addresses and to all other members of the cluster,
    /// because not every node holds every shard.
    pub(crate) async fn all_nodes(&self) -> anyhow::Result<Vec<(String, NodeChannel)>> {
        let mut all: Vec<_> =
            self.current_channels().await?.into_iter().map(|(a, channel)| (a, channel.into())).collect();
        for node in self.members().await? {
            if !all.iter().any(|(a, _)| *a == node.address) {
                all.push((node.address.clone(), self.member(&node)?));
            }
        }
        Ok(all)
    }

    /// Returns [`Self::all_nodes`], for the operations that merge their replies.
    pub(crate) async fn cluster(&self) -> anyhow::Result<Cluster> {
        self.all_nodes().await.map(Cluster::new)
    }

    /// Tries `call` on each configured node until one succeeds. Moves on after a timeout or a
    /// transient error, but not after a refusal.
    pub(crate) async fn first<T, F>(&self, call: impl Fn(Channel) -> F) -> anyhow::Result<T>
    where
        F: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        self.first_with(0, call).await
    }

    /// Like [`Self::first`], with a longer timeout for a call that carries `bytes` bytes of
    /// policy.
    pub(crate) async fn first_with<T, F>(&self, bytes: usize, call: impl Fn(Channel) -> F) -> anyhow::Result<T>
    where
        F: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        let deadline = REQUEST_TIMEOUT + sealane_policy::extra_timeout(bytes);
        let reply = sealane_cluster_admin::first_within(deadline, self.current_channels().await?, call);
        reply.await.map_err(call_error)
    }
}

fn cluster_of(channels: Vec<(String, Channel)>) -> Cluster {
    let nodes = channels.into_iter();
    Cluster::new(nodes.map(|(a, channel)| (a, channel.into())).collect())
}

/// Converts the error of a call that any node could have answered, so that it decides the exit
/// code.
pub(crate) fn call_error(error: CallError) -> anyhow::Error {
    match error {
        CallError::Refused(_) => error.into(),
        CallError::Unreachable(nodes) => Unreachable::new(&nodes).into(),
    }
}

/// Names the nodes that were not reached on standard error.
pub(crate) fn report_unreached(nodes: &[v1::UnreachedNode]) {
    for line in causes(nodes) {
        eprintln!("not reached: {}", line.trim_start());
    }
}

/// Says on standard error what a merged reply does not cover.
pub(crate) fn report_gaps(gaps: Option<&v1::Gaps>) {
    report_unreached(gaps.map_or(&[], |gaps| &gaps.unreached));
    for shard in missing_shards(gaps) {
        eprintln!("shard {shard} is missing: no node that holds it answers");
    }
}

/// Adds `missingShards` to the JSON object `reply`, and the same list as `shardsMissing`, which
/// existing scripts read. A new reply needs only `missingShards`, the name in the gRPC API.
pub(crate) fn with_missing_shards(mut reply: serde_json::Value, gaps: Option<&v1::Gaps>) -> serde_json::Value {
    for name in ["missingShards", "shardsMissing"] {
        reply[name] = serde_json::json!(missing_shards(gaps));
    }
    reply
}

pub(crate) fn missing_shards(gaps: Option<&v1::Gaps>) -> &[u32] {
    gaps.map_or(&[], |gaps| &gaps.missing_shards)
}
