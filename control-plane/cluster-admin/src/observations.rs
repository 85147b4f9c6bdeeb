//! Reads and stores the observations of the `Monitoring` service.
use crate::{CallError, Cluster, NODE_TIMEOUT};
use sealane_wire::v1::{self, monitoring_client::MonitoringClient};

impl Cluster {
    /// Returns the observations of the replica that is furthest ahead, or `None` if no node has answered. An older node
    /// lacks the call.
    pub async fn observations(&self) -> Option<v1::Observations> {
        let ask =
            |channel| async { MonitoringClient::new(channel).list_observations(v1::ListObservationsRequest {}).await };
        let replies = self.ask_all(NODE_TIMEOUT, ask).await.replies;
        replies.into_iter().max_by_key(|all| all.observations.iter().map(|observation| observation.revision).max())
    }

    /// Stores an observation, unless the stored one lacks the `expected_revision`. Returns whether it has.
    pub async fn put_observation(
        &self,
        observation: v1::Observation,
        expected_revision: Option<u64>,
    ) -> Result<bool, CallError> {
        let request = v1::PutObservationOp { observation: Some(observation), expected_revision };
        let reply = self.ask_first(|channel| {
            let request = request.clone();
            async move { MonitoringClient::new(channel).put_observation(request).await }
        });
        Ok(reply.await?.is_stored)
    }
}
