//! The operations on the queue of all shards.
mod change;
mod list;
mod summary;

pub use change::{Batch, Change, Selection};

use crate::{CallError, Cluster, NODE_TIMEOUT, cluster::MAX_RESPONSE_BYTES};
use sealane_types::MessageId;
use sealane_wire::v1::{self, admin_client::AdminClient};
use tonic::{Status, Streaming};

/// Parses the message id in a request field, and names that field in the error.
pub(crate) fn parse_id(field: &str, text: &str) -> Result<MessageId, CallError> {
    let invalid = |e| Status::invalid_argument(format!("{field}: {text}: {e}"));
    text.parse().map_err(|e| CallError::Refused(invalid(e)))
}

impl Cluster {
    /// Returns one queued message. Its shard's leader is asked first, because only it knows why
    /// the message is waiting.
    pub async fn show_message(&self, id: &str) -> Result<v1::ShowMessageReply, CallError> {
        let shard = parse_id("id", id)?.shard().get();
        let survey = self.survey(NODE_TIMEOUT).await;
        let mut nodes = self.clone();
        if let Some(best) = survey.holders().get(&shard) {
            nodes.nodes.sort_by_key(|(address, _)| *address != best.address);
        }
        let reply = nodes.ask_first(|channel| {
            let request = v1::ShowMessageRequest { id: id.to_owned() };
            let client = AdminClient::new(channel);
            let mut client = client.max_decoding_message_size(MAX_RESPONSE_BYTES);
            async move { client.show_message(request).await }
        });
        reply.await
    }

    /// Opens the content of a queued message, on the first node that has a replica of its shard.
    pub async fn read_message(
        &self,
        request: &v1::ReadMessageRequest,
    ) -> Result<Streaming<v1::ContentPiece>, CallError> {
        self.ask_first(|channel| {
            let request = request.clone();
            async move { AdminClient::new(channel).read_message(request).await }
        })
        .await
    }
}
