//! Shares the counts of brakes with every control-plane node.
use crate::{any_node::AnyNode, members::Members};
use sealane_wire::v1::{self, brakes_client::BrakesClient};
use std::time::Duration;
use tokio::time::timeout;

/// Timeout for a node's answer.
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// A client of the `Brakes` service.
#[derive(Debug, Clone)]
pub struct BrakeClient(AnyNode);

impl BrakeClient {
    /// Creates a client that connects on first use.
    pub fn new(members: Members) -> Self {
        Self(AnyNode::new(members))
    }

    /// Returns a call for each node. None is repeated, because the other nodes have the count too.
    pub fn count(&self, logins: &[v1::CountedLogin]) -> Vec<impl Future<Output = Option<Vec<v1::LoginState>>> + use<>> {
        let call = |channel| {
            let request = v1::CountRecipientsRequest { logins: logins.to_vec() };
            Box::pin(async move {
                let reply = timeout(CALL_TIMEOUT, BrakesClient::new(channel).count_recipients(request)).await;
                Some(reply.ok()?.ok()?.into_inner().logins)
            })
        };
        self.0.channels().into_iter().map(call).collect()
    }
}
