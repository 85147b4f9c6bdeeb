//! Reads and stores the observations of routes.
use crate::{
    any_node::{AnyNode, COMMIT_TIMEOUT},
    members::Members,
};
use sealane_wire::v1::{self, monitoring_client::MonitoringClient as Calls};

/// A client of the `Monitoring` service. Every node has a replica, so any node can be asked.
#[derive(Debug, Clone)]
pub struct MonitoringClient(AnyNode);

impl MonitoringClient {
    /// Creates a client that connects on first use.
    pub fn new(members: Members) -> Self {
        Self(AnyNode::new(members))
    }

    /// Returns the observations of the policy's routes.
    pub async fn observations(&self) -> anyhow::Result<v1::Observations> {
        let call = |line| async move { Calls::new(line).list_observations(v1::ListObservationsRequest {}).await };
        self.0.ask(COMMIT_TIMEOUT, call).await
    }

    /// Stores an observation, unless the stored one lacks the `expected_revision`. Returns whether it has.
    pub async fn put(&self, observation: v1::Observation, expected_revision: Option<u64>) -> anyhow::Result<bool> {
        let request = v1::PutObservationOp { observation: Some(observation), expected_revision };
        let reply = self.0.ask(COMMIT_TIMEOUT, |line| {
            let request = request.clone();
            async move { Calls::new(line).put_observation(request).await }
        });
        Ok(reply.await?.is_stored)
    }
}
