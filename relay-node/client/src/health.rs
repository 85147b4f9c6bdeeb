//! Reports the state of a relay's surroundings to the control plane.
use crate::{any_node::AnyNode, members::Members};
use sealane_wire::v1::{self, relay_health_client::RelayHealthClient};
use std::time::Duration;
use tokio::{task::JoinSet, time::timeout};

/// Timeout for the call to one node.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// A client that reports to every node, because nodes do not replicate reports.
#[derive(Debug, Clone)]
pub struct HealthClient(AnyNode);

impl HealthClient {
    /// Creates a client that connects on first use.
    pub fn new(members: Members) -> Self {
        Self(AnyNode::new(members))
    }

    /// Sends `report` to all nodes at once, and returns the replies of those that have taken it. Older
    /// nodes lack the call.
    ///
    /// # Cancel safety
    /// Cancel safe: some nodes then keep the previous report.
    pub async fn report(&self, report: &v1::RelayReport) -> Vec<v1::PutRelayReportReply> {
        let mut calls = JoinSet::new();
        for channel in self.0.channels() {
            let mut client = RelayHealthClient::new(channel);
            let report = report.clone();
            calls.spawn(async move {
                let reply = timeout(CALL_TIMEOUT, client.put_relay_report(report)).await;
                Some(reply.ok()?.ok()?.into_inner())
            });
        }
        calls.join_all().await.into_iter().flatten().collect()
    }
}
