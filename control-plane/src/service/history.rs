//! The `History` gRPC service, which answers queries on the message history from this node's state.
pub(crate) mod daily_accounts;
pub(crate) mod events;
pub(crate) mod search;
pub(crate) mod webhooks;

use crate::{
    caller_view::CallerView,
    letters,
    queue::dispatch::Dispatch,
    raft::{Groups, unreadable},
};
use sealane_runtime::blocking;
use sealane_search::View;
use sealane_state_machine::{
    Deliveries,
    history::{self, refusals, traffic},
    queries,
};
use sealane_types::{GroupId, MessageId, ShardId};
use sealane_wire::v1::{self, history_server::History as HistoryService};
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// Maximum total size of the message histories in one reply, in bytes. The first is always
/// included, since each has its own limit.
const MAX_REPLY_BYTES: usize = 4 << 20;

/// The implementation of the `History` service.
#[derive(Debug, Clone)]
pub(crate) struct HistoryRpc {
    pub(crate) groups: Arc<Groups>,
    pub(crate) dispatch: Dispatch,
}

impl HistoryRpc {
    /// Returns the shards that this node holds. With an `id`, returns only that message's shard, if
    /// it is held.
    fn shards(&self, id: Option<MessageId>) -> Vec<GroupId> {
        let wanted = id.map(|id| id.shard().group());
        let all = self.groups.iter().map(|g| g.id());
        let held = all.filter(|g| *g != GroupId::META && self.groups.holds(*g));
        held.filter(|g| wanted.is_none_or(|w| w == *g)).collect()
    }

    /// Reads the counts of mail from group 0 and from the shards that this node holds.
    fn traffic(&self) -> Result<v1::GetTrafficReply, Status> {
        let held = [GroupId::META].into_iter().chain(self.shards(None));
        let mut groups = Vec::new();
        for group in held.filter_map(|id| self.groups.group(id)) {
            let applied_index = group.view().applied;
            let buckets = traffic::buckets(&group.store().reader()).map_err(unreadable)?;
            groups.extend(buckets.map(|buckets| v1::GroupTraffic { group: group.id().0, applied_index, buckets }));
        }
        let now_ms = self.groups.clock().wall_ms();
        Ok(v1::GetTrafficReply { groups, now_ms })
    }

    /// Summarises the TLS of past deliveries, over those requested shards that this node holds.
    fn deliveries(&self, r: &v1::TlsHistoryRequest) -> Result<v1::TlsHistoryReply, Status> {
        let mut all = Deliveries::default();
        let mut shards = Vec::new();
        let wanted = |id: &GroupId| r.shards.is_empty() || r.shards.contains(&id.0);
        for id in self.shards(None).into_iter().filter(wanted) {
            let (Some(group), Some(shard)) = (self.groups.group(id), ShardId::new(id.0)) else {
                continue;
            };
            all.add(&group.store().reader(), shard, r.since_ms).map_err(unreadable)?;
            shards.push(id.0);
        }
        Ok(all.into_reply(shards))
    }

    fn find(
        &self,
        id: Option<MessageId>,
        message_id: &str,
        view: &CallerView,
    ) -> Result<v1::MessageHistoryReply, Status> {
        let mut reply = v1::MessageHistoryReply::default();
        let mut bytes = 0;
        for shard in self.shards(id) {
            let Some(group) = self.groups.group(shard) else {
                continue;
            };
            let reader = group.store().reader();
            let (mut found, more): (Vec<v1::MessageHistory>, bool) = match id {
                Some(id) => {
                    let refusal = refusals::refusal(&reader, id).map_err(unreadable)?;
                    reply.refusal = refusal.and_then(|r| view.refusal(r)).map(Box::new);
                    let found = history::message(&reader, id).map_err(unreadable)?;
                    (found.into_iter().collect(), false)
                }
                None => history::by_message_id(&reader, message_id).map_err(unreadable)?,
            };
            reply.shards.push(shard.0);
            let meta = self.groups.meta().store().reader();
            let brakes = self.dispatch.brakes();
            for m in &mut found {
                brakes.apply_to_history(m);
                letters::add_to_history(&meta, m, self.groups.clock().wall_ms()).map_err(unreadable)?;
            }
            let found: Vec<_> = found.into_iter().filter_map(|m| view.history(m)).collect();
            reply.more |= more && !(found.is_empty() && view.scope.is_limited());
            for mut m in found {
                // A clock jump or an operator may have postponed the stored expiry.
                if m.expires_at_ms > 0
                    && let Ok(id) = MessageId::from_slice(&m.id)
                    && let Some(queued) = queries::message(&reader, id).map_err(unreadable)?
                {
                    let end = self.groups.clock().gaps().expiry(&queued.record);
                    // A caller with limits sees a part of the recipients, and learns nothing of the others.
                    let visible = view.queued(queued);
                    let ends = visible
                        .iter()
                        .flat_map(|queued| queued.recipients.iter().map(|r| queued.record.steered_expiry(r, end)));
                    m.expires_at_ms = ends.fold(end, u64::max);
                }
                bytes += prost::Message::encoded_len(&m);
                if bytes > MAX_REPLY_BYTES && !reply.messages.is_empty() {
                    reply.more = true;
                    break;
                }
                reply.messages.push(m);
            }
        }
        let came = |m: &v1::MessageHistory| m.entry.as_ref().map_or(0, |e| e.accepted_at_ms);
        reply.messages.sort_by_key(came);
        Ok(reply)
    }
}

#[tonic::async_trait]
impl HistoryService for HistoryRpc {
    async fn get_traffic(&self, _: Request<v1::GetTrafficRequest>) -> Result<Response<v1::GetTrafficReply>, Status> {
        blocking::in_place(|| self.traffic()).map(Response::new)
    }

    async fn find(
        &self,
        request: Request<v1::MessageHistoryRequest>,
    ) -> Result<Response<v1::MessageHistoryReply>, Status> {
        let view = CallerView::of(&request)?;
        let r = request.into_inner();
        let id = match (r.id.as_str(), r.message_id.as_str()) {
            ("", "") => return Err(Status::invalid_argument("id: give it, or message_id")),
            ("", _) => None,
            (id, _) => Some(id.parse::<MessageId>().map_err(|e| Status::invalid_argument(format!("id: {e}")))?),
        };
        blocking::in_place(|| self.find(id, &r.message_id, &view)).map(Response::new)
    }

    async fn summarize_tls(
        &self,
        request: Request<v1::TlsHistoryRequest>,
    ) -> Result<Response<v1::TlsHistoryReply>, Status> {
        let history = self.clone();
        let r = request.into_inner();
        let read = blocking::run(move || history.deliveries(&r)).await;
        read.map_err(|e| Status::internal(e.to_string()))?.map(Response::new)
    }
}
