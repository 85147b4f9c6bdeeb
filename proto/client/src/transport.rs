//! What the cluster remembers of others: their TLS or the want of it, and how much they got from
//! new addresses.
use crate::{
    any_node::{AnyNode, DECISION},
    members::{Line, Members},
};
use sealane_wire::v1::{self, transport_client::TransportClient as Calls};
use std::time::Duration;

/// For an answer of one node.
const PATIENCE: Duration = Duration::from_millis(700);

/// Asks any node: each has all of it.
#[derive(Debug, Clone)]
pub struct TransportClient(AnyNode);

impl TransportClient {
    /// Connects when it is asked for something.
    pub fn new(members: Members) -> Self {
        Self(AnyNode::new(members))
    }

    /// The MTA-STS policy that is kept for a domain.
    pub async fn sts_policy(&self, domain: &str) -> anyhow::Result<Option<v1::StsPolicyRecord>> {
        let request = v1::GetStsPolicyRequest {
            domain: domain.to_owned(),
        };
        let reply = self.ask(PATIENCE, |mut calls| {
            let request = request.clone();
            async move { calls.get_sts_policy(request).await }
        });
        Ok(reply.await?.policy)
    }

    /// Keeps a policy, or ends what is kept if it is not enforced.
    pub async fn keep_sts_policy(
        &self,
        domain: &str,
        policy: v1::StsPolicyRecord,
    ) -> anyhow::Result<()> {
        let request = v1::PutStsPolicyRequest {
            domain: domain.to_owned(),
            policy: Some(policy),
        };
        let reply = self.ask(DECISION, |mut calls| {
            let request = request.clone();
            async move { calls.put_sts_policy(request).await }
        });
        reply.await.map(drop)
    }

    /// Whether a message may leave from an address that warms up. It counts then.
    pub async fn count_warm_up(&self, asked: &v1::CountWarmUpRequest) -> anyhow::Result<bool> {
        let reply = self.ask(DECISION, |mut calls| {
            let asked = asked.clone();
            async move { calls.count_warm_up(asked).await }
        });
        Ok(reply.await?.counted)
    }

    /// Tells of clients that were refused for want of TLS.
    pub async fn note_tls_refusals(&self, clients: Vec<v1::TlsRefusal>) -> anyhow::Result<()> {
        let reply = self.ask(DECISION, |mut calls| {
            let request = v1::NoteTlsRefusalsRequest {
                clients: clients.clone(),
            };
            async move { calls.note_tls_refusals(request).await }
        });
        reply.await.map(drop)
    }

    async fn ask<T, F>(
        &self,
        patience: Duration,
        call: impl Fn(Calls<Line>) -> F,
    ) -> anyhow::Result<T>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        let answer = self.0.ask(patience, |line| call(Calls::new(line)));
        answer.await
    }
}
