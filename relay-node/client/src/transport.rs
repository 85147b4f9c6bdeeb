//! Access to cluster-wide state about other mail systems: cached MTA-STS policies, clients refused
//! for lack of TLS, message counts for source addresses that are warming up, and rotated refresh tokens.
use crate::{
    any_node::{AnyNode, COMMIT_TIMEOUT},
    members::{Members, NodeChannel},
};
use sealane_runtime::grpc::is_unknown_method;
use sealane_wire::v1::{self, transport_client::TransportClient as Calls};
use std::time::Duration;
use tonic::{Code, Status};

/// Timeout for a read from one node.
const READ_TIMEOUT: Duration = Duration::from_millis(700);

/// How long a call about a refresh token waits for a leader, or for another relay's request to the token endpoint.
const REFRESH_TOKEN_TIMEOUT: Duration = Duration::from_secs(20);

/// A client for the shared transport state. Every node has a replica, so any node can be asked.
#[derive(Debug, Clone)]
pub struct TransportClient(AnyNode);

impl TransportClient {
    /// Creates a client that connects on first use.
    pub fn new(members: Members) -> Self {
        Self(AnyNode::new(members))
    }

    /// Returns the cluster's cached MTA-STS policy for a domain.
    pub async fn sts_policy(&self, domain: &str) -> anyhow::Result<Option<v1::StsPolicyRecord>> {
        let request = v1::GetStsPolicyRequest { domain: domain.to_owned() };
        let reply = self.ask(READ_TIMEOUT, |mut calls| {
            let request = request.clone();
            async move { calls.get_sts_policy(request).await }
        });
        Ok(reply.await?.policy)
    }

    /// Caches a domain's MTA-STS policy. A policy that is not enforced removes the cached one.
    pub async fn keep_sts_policy(&self, domain: &str, policy: v1::StsPolicyRecord) -> anyhow::Result<()> {
        let request = v1::PutStsPolicyRequest { domain: domain.to_owned(), policy: Some(policy) };
        let reply = self.ask(COMMIT_TIMEOUT, |mut calls| {
            let request = request.clone();
            async move { calls.put_sts_policy(request).await }
        });
        reply.await.map(drop)
    }

    /// Asks whether a message may leave from a source address that is warming up. If so, the
    /// message is counted against that address's limit.
    pub async fn count_warm_up(&self, asked: &v1::CountWarmUpRequest) -> anyhow::Result<bool> {
        let reply = self.ask(COMMIT_TIMEOUT, |mut calls| {
            let asked = asked.clone();
            async move { calls.count_warm_up(asked).await }
        });
        Ok(reply.await?.counted)
    }

    /// Records SMTP clients that were refused because they did not use TLS.
    pub async fn note_tls_refusals(&self, clients: Vec<v1::TlsRefusal>) -> anyhow::Result<()> {
        let reply = self.ask(COMMIT_TIMEOUT, |mut calls| {
            let request = v1::NoteTlsRefusalsRequest { clients: clients.clone() };
            async move { calls.note_tls_refusals(request).await }
        });
        reply.await.map(drop)
    }

    /// Leases or releases a refresh token. Returns `None` if a node is too old to keep such tokens.
    pub async fn use_refresh_token(&self, op: v1::RefreshTokenOp) -> Result<Option<v1::RefreshTokenRecord>, Status> {
        fn is_too_old(status: &Status) -> bool {
            matches!(status.code(), Code::FailedPrecondition | Code::Unimplemented) || is_unknown_method(status)
        }
        let is_final = |status: &Status| is_too_old(status) || status.code() == Code::InvalidArgument;
        let reply = self.0.ask_leader(REFRESH_TOKEN_TIMEOUT, is_final, |line| {
            let op = op.clone();
            async move { Calls::new(line).use_refresh_token(op).await }
        });
        match reply.await {
            Err(status) if is_too_old(&status) => Ok(None),
            reply => reply.map(Some),
        }
    }

    async fn ask<T, F>(&self, timeout: Duration, call: impl Fn(Calls<NodeChannel>) -> F) -> anyhow::Result<T>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        let answer = self.0.ask(timeout, |line| call(Calls::new(line)));
        answer.await
    }
}
