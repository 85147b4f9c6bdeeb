//! Connects to the control plane, trying its nodes in turn and reporting one error if none answers.
use crate::{Connection, states::NodeState};
use anyhow::{Context, bail};
use sealane_runtime::{
    grpc,
    identity::{Identity, IdentityConfig},
};
use sealane_wire::v1::{self, admin_client::AdminClient};
use std::{collections::BTreeSet, future::Future, time::Duration};
use tonic::{Code, Status, transport::Channel};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The error when no node accepted or refused a request, so that a retry may succeed.
#[derive(Debug, thiserror::Error)]
#[error("no control-plane node answered:\n{0}")]
pub(crate) struct Unreachable(pub(crate) String);

impl Connection {
    pub(crate) fn identity(&self) -> anyhow::Result<Identity> {
        if let Some(tunnel) = &self.tunnel {
            return Ok(tunnel.identity.clone());
        }
        let need = |path: &Option<std::path::PathBuf>, flag: &str, env: &str| {
            path.clone()
                .with_context(|| format!("{flag} is missing: give it, set {env} or choose a context (sealane context --help)"))
        };
        Identity::load(&IdentityConfig {
            certificate: need(&self.cert, "--cert", "SEALANE_CERT")?,
            key: need(&self.key, "--key", "SEALANE_KEY")?,
            ca: need(&self.ca, "--ca", "SEALANE_CA")?,
        })
        .context("identity")
    }

    /// Returns a gRPC channel for each configured address.
    pub(crate) fn channels(&self) -> anyhow::Result<Vec<(String, Channel)>> {
        if let Some(tunnel) = &self.tunnel {
            return Ok(vec![tunnel.node.clone()]);
        }
        if self.control.is_empty() {
            bail!(
                "--control is missing: give control-plane addresses, set SEALANE_CONTROL or choose a context (sealane context \
                 --help)"
            );
        }
        let identity = self.identity()?;
        self.control
            .iter()
            .map(|a| Ok((a.clone(), grpc::channel(a, &identity)?)))
            .collect()
    }

    /// Returns channels to the configured addresses and to all other members of the cluster,
    /// because not every node holds every shard.
    pub(crate) async fn all_nodes(&self) -> anyhow::Result<Vec<(String, Channel)>> {
        let mut all = self.channels()?;
        let identity = self.identity()?;
        let asked = self.first(|c| async move {
            AdminClient::new(c)
                .list_nodes(v1::ListNodesRequest {})
                .await
        });
        for node in asked.await?.nodes {
            let member = node.node_id != 0 && !NodeState::of(&node).is_gone();
            if member && !all.iter().any(|(a, _)| *a == node.address) {
                all.push((
                    node.address.clone(),
                    grpc::channel(&node.address, &identity)?,
                ));
            }
        }
        Ok(all)
    }

    /// Assigns each Raft group to the first reachable node with a replica of it. Unreachable nodes
    /// are reported on standard error.
    pub(crate) async fn replica_holders(&self) -> anyhow::Result<Vec<(Channel, Vec<u32>)>> {
        let (mut replica_holders, mut known) = (Vec::new(), BTreeSet::new());
        for (address, channel) in self.all_nodes().await? {
            let mut client = AdminClient::new(channel.clone());
            let status = client.cluster_status(v1::ClusterStatusRequest {});
            let why = match tokio::time::timeout(REQUEST_TIMEOUT, status).await {
                Ok(Ok(status)) => {
                    let groups = status.into_inner().groups.into_iter();
                    let held = groups.filter(|g| g.held).map(|g| g.group);
                    let new: Vec<u32> = held.filter(|g| known.insert(*g)).collect();
                    if !new.is_empty() {
                        replica_holders.push((channel, new));
                    }
                    continue;
                }
                Ok(Err(s)) => cause(&s),
                Err(_) => "no answer".to_owned(),
            };
            eprintln!("not reached: {address}: {why}");
        }
        Ok(replica_holders)
    }

    /// Tries `call` on each configured node until one succeeds. Moves on after a timeout or a
    /// transient error, but not after a refusal.
    pub(crate) async fn first<T, F>(&self, call: impl Fn(Channel) -> F) -> anyhow::Result<T>
    where
        F: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        first_of(self.channels()?, call).await
    }

    /// Like [`Self::first`], with a longer timeout for a call that carries `bytes` bytes of
    /// policy.
    pub(crate) async fn first_with<T, F>(
        &self,
        bytes: usize,
        call: impl Fn(Channel) -> F,
    ) -> anyhow::Result<T>
    where
        F: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        let deadline = REQUEST_TIMEOUT + sealane_policy::extra_timeout(bytes);
        first_within(deadline, self.channels()?, call).await
    }
}

/// Like `Connection::first`, but tries the given `nodes`.
pub(crate) async fn first_of<T, F>(
    nodes: Vec<(String, Channel)>,
    call: impl Fn(Channel) -> F,
) -> anyhow::Result<T>
where
    F: Future<Output = Result<tonic::Response<T>, Status>>,
{
    first_within(REQUEST_TIMEOUT, nodes, call).await
}

async fn first_within<T, F>(
    deadline: Duration,
    nodes: Vec<(String, Channel)>,
    call: impl Fn(Channel) -> F,
) -> anyhow::Result<T>
where
    F: Future<Output = Result<tonic::Response<T>, Status>>,
{
    let mut causes = Vec::new();
    for (address, channel) in nodes {
        match tokio::time::timeout(deadline, call(channel)).await {
            Ok(Ok(r)) => return Ok(r.into_inner()),
            Ok(Err(s))
                if !matches!(
                    s.code(),
                    Code::Unavailable | Code::Unknown | Code::Internal | Code::Cancelled
                ) =>
            {
                bail!("{}", s.message());
            }
            Ok(Err(s)) => causes.push(format!("  {address}: {}", cause(&s))),
            Err(_) => causes.push(format!("  {address}: no answer within {deadline:?}")),
        }
    }
    Err(Unreachable(causes.join("\n")).into())
}

/// Returns the text of the innermost error, which tonic wraps in several layers.
pub(crate) fn cause(s: &Status) -> String {
    let mut text = s.message().to_owned();
    let mut source = std::error::Error::source(s);
    while let Some(e) = source {
        text = e.to_string();
        source = e.source();
    }
    explain_tls_alert(text)
}

/// Translates a TLS alert about our client certificate into advice. In TLS 1.3, such an alert
/// arrives only after the handshake.
fn explain_tls_alert(text: String) -> String {
    let Some((_, alert)) = text.split_once("received fatal alert: ") else {
        return text;
    };
    let why = match alert {
        "CertificateExpired" => {
            "your certificate has expired: make a new one with sealane pki issue --force"
        }
        "UnknownCA" | "DecryptError" | "BadCertificate" | "CertificateUnknown" => {
            "your certificate is of another CA than that of this cluster"
        }
        _ => return text,
    };
    format!("{why} ({alert})")
}

#[cfg(test)]
mod tests {
    use super::explain_tls_alert;

    #[test]
    fn a_tls_alert_is_translated_into_certificate_advice() {
        let advice = |alert: &str| explain_tls_alert(format!("received fatal alert: {alert}"));
        assert!(advice("UnknownCA").starts_with("your certificate is of another CA"));
        assert!(advice("CertificateExpired").contains("pki issue --force"));
        assert_eq!(
            advice("InternalError"),
            "received fatal alert: InternalError"
        );
    }
}
