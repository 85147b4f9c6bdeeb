//! Reports the mail that a relay has refused, so that it can be searched for.
use crate::{
    any_node::{AnyNode, COMMIT_TIMEOUT},
    members::Members,
};
use sealane_wire::v1::{self, search_client::SearchClient};

/// A client that stores refusals through any node.
#[derive(Debug, Clone)]
pub struct RefusalClient(AnyNode);

impl RefusalClient {
    /// Creates a client that connects on first use.
    pub fn new(members: Members) -> Self {
        Self(AnyNode::new(members))
    }

    /// Stores a batch. It may be repeated after a failure, because each refusal has an id.
    pub async fn record(&self, batch: &v1::RecordRefusalsRequest) -> anyhow::Result<()> {
        let reply = self.0.ask(COMMIT_TIMEOUT, |channel| {
            let batch = batch.clone();
            async move { SearchClient::new(channel).record_refusals(batch).await }
        });
        reply.await.map(drop)
    }
}
