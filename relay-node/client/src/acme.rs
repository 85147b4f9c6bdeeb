//! Access to the certificate that relays obtain by ACME, and to the lease on ordering it.
use crate::{
    any_node::{AnyNode, COMMIT_TIMEOUT},
    members::Members,
};
use sealane_wire::v1::{self, acme_client::AcmeClient as Calls};
use std::time::Duration;

/// Timeout for reading the challenges from one node.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// A client for the `Acme` service. Every node has a replica, so any node can be asked.
#[derive(Debug, Clone)]
pub struct AcmeClient(AnyNode);

impl AcmeClient {
    /// Creates a client that connects on first use.
    pub fn new(members: Members) -> Self {
        Self(AnyNode::new(members))
    }

    /// Announces this relay, and returns the certificate, its keys and the current order.
    pub async fn sync(&self, request: &v1::AcmeSync) -> anyhow::Result<v1::AcmeRecord> {
        let reply =
            self.0.ask(COMMIT_TIMEOUT, |channel| async move { Calls::new(channel).sync(request.clone()).await });
        reply.await
    }

    /// Stores the challenges of an order. It fails if the lease has ended.
    pub async fn publish(&self, request: &v1::AcmeChallenges) -> anyhow::Result<()> {
        let reply = self.0.ask(COMMIT_TIMEOUT, |channel| async move {
            Calls::new(channel).publish_challenges(request.clone()).await
        });
        reply.await.map(drop)
    }

    /// Returns all pending challenges. A node that has none may lag, so the next is asked, and the
    /// call fails if no node has any.
    pub async fn challenges(&self) -> anyhow::Result<Vec<v1::AcmeChallenge>> {
        let reply = self.0.ask(READ_TIMEOUT, |channel| async move {
            let record = Calls::new(channel).sync(v1::AcmeSync::default()).await?;
            let order = record.into_inner().state.and_then(|state| state.order);
            let challenges = order.map(|order| order.challenges).unwrap_or_default();
            if challenges.is_empty() {
                return Err(tonic::Status::not_found("no challenge is pending"));
            }
            Ok(tonic::Response::new(challenges))
        });
        reply.await
    }

    /// Records the result of an order.
    pub async fn finish(&self, result: &v1::AcmeOrderResult) -> anyhow::Result<()> {
        let reply =
            self.0.ask(COMMIT_TIMEOUT, |channel| async move { Calls::new(channel).finish_order(result.clone()).await });
        reply.await.map(drop)
    }
}
