//! The `Webhooks` gRPC service: the state of the webhooks in this node's replicas, and test events.
use crate::{
    raft::{Groups, unreadable},
    webhooks::Endpoint,
};
use sealane_runtime::blocking;
use sealane_state_machine::{TableError, history::webhooks};
use sealane_types::GroupId;
use sealane_webhook::{event_id, test_event};
use sealane_wire::v1::{self, webhooks_server::Webhooks};
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// The implementation of the `Webhooks` service.
#[derive(Debug, Clone)]
pub(crate) struct WebhooksRpc {
    pub(crate) groups: Arc<Groups>,
    /// The name of this node.
    pub(crate) node: String,
    pub(crate) hostname: String,
}

impl WebhooksRpc {
    fn list(&self) -> Result<v1::ListWebhooksReply, TableError> {
        let (policy_revision, all) = webhooks::configured(&self.groups.meta().store().reader())?;
        let now_ms = self.groups.clock().wall_ms();
        let is_held = |id: GroupId| id != GroupId::META && self.groups.holds(id);
        let mut shards = Vec::new();
        for shard in self.groups.iter().filter(|group| is_held(group.id())) {
            let applied_index = shard.view().applied;
            let mut states = Vec::new();
            for webhook in &all {
                states.extend(webhooks::state(&shard.store().reader(), webhook, now_ms)?);
            }
            shards.push(v1::ShardWebhooks { shard: shard.id().0, applied_index, states });
        }
        Ok(v1::ListWebhooksReply {
            policy_revision,
            webhooks: all.into_iter().map(|w| shown(w.document)).collect(),
            shards,
        })
    }
}

/// Returns the fields that a listing shows, which include no secret.
fn shown(document: v1::WebhookDocument) -> v1::WebhookDocument {
    v1::WebhookDocument {
        name: document.name,
        url: document.url,
        events: document.events,
        submitters: document.submitters,
        format: document.format,
        ..Default::default()
    }
}

#[tonic::async_trait]
impl Webhooks for WebhooksRpc {
    async fn list_webhooks(
        &self,
        _: Request<v1::ListWebhooksRequest>,
    ) -> Result<Response<v1::ListWebhooksReply>, Status> {
        let reply = blocking::in_place(|| self.list()).map_err(unreadable)?;
        Ok(Response::new(reply))
    }

    async fn test_webhook(
        &self,
        request: Request<v1::TestWebhookRequest>,
    ) -> Result<Response<v1::TestWebhookReply>, Status> {
        let name = request.into_inner().name;
        let (_, all) = self.groups.meta().read(webhooks::configured)?;
        let Some(webhook) = all.into_iter().find(|w| w.document.name == name) else {
            let why = format!("this node's policy has no Webhook {name:?}");
            return Err(Status::not_found(why));
        };
        let now_ms = self.groups.clock().wall_ms();
        // Group 0 has no events, so this is not the id of a real one.
        let id = event_id(self.groups.cluster_id(), GroupId::META.0, rand::random());
        let endpoint = Endpoint::new(webhook, &self.hostname);
        let event = test_event(now_ms);
        let outcome = Box::pin(endpoint.post(&id, &event, now_ms)).await;
        Ok(Response::new(v1::TestWebhookReply {
            node: self.node.clone(),
            failure: outcome.failure().unwrap_or_default().to_owned(),
        }))
    }
}
