//! The `Search` gRPC service, which searches one shard, removes an address from its records,
//! and stores the refusals that relays report.
mod forget;

use crate::{
    caller_view::CallerView,
    config::HistoryConfig,
    members::proposer::Proposer,
    policy_view::PolicyView,
    queue::{brakes::Brakes, dispatch::Dispatch},
    raft::{Group, Groups},
    search::SearchIndexes,
};
use bytes::Bytes;
use prost::Message;
use sealane_runtime::{grpc::Peer, identity::WorkloadId};
use sealane_search::{Query, View};
use sealane_state_machine::history::refusals;
use sealane_types::{GroupId, MessageId};
use sealane_wire::{
    FieldError, message_id,
    v1::{self, RefusalRecord, command::Op, search_server::Search},
};
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// Maximum number of messages in a reply.
const MAX_LIMIT: u32 = 1000;
/// Maximum size of a batch of refusals, in bytes. Relays send half of it at most.
const MAX_BATCH_BYTES: usize = 512 << 10;
/// The history keeps one refusal for this many of `history.messages`.
const MESSAGES_PER_REFUSAL: u64 = 10;

/// The implementation of the `Search` service.
#[derive(Debug, Clone)]
pub(crate) struct SearchRpc {
    pub(crate) groups: Arc<Groups>,
    pub(crate) proposer: Proposer,
    pub(crate) policy: PolicyView,
    pub(crate) indexes: Arc<SearchIndexes>,
    pub(crate) history: HistoryConfig,
    pub(crate) dispatch: Dispatch,
}

/// A caller's view, in which the mail that brakes hold is held.
struct BrakedView(CallerView, Arc<Brakes>);

impl View for BrakedView {
    fn message(&self, mut message: v1::MessageHistory) -> Option<v1::MessageHistory> {
        self.1.apply_to_history(&mut message);
        self.0.message(message)
    }

    fn refusal(&self, refusal: RefusalRecord) -> Option<RefusalRecord> {
        self.0.refusal(refusal)
    }
}

fn invalid(error: FieldError) -> Status {
    Status::invalid_argument(error.to_string())
}

impl SearchRpc {
    fn shard(&self, number: u32) -> Result<Group, Status> {
        let group = self.groups.group(GroupId(number)).filter(|_| number > 0);
        group.ok_or_else(|| Status::invalid_argument(format!("shard: there is no shard {number}")))
    }

    /// Builds the command that stores a relay's batch.
    fn refusals_op(&self, relay: &str, batch: v1::RecordRefusalsRequest) -> v1::RecordRefusalsOp {
        let mut refusals = batch.refusals;
        let mut dropped = batch.dropped;
        if self.groups.is_full() {
            // What space is left belongs to accepted mail.
            dropped = dropped.saturating_add(refusals.len() as u64);
            refusals.clear();
        }
        for entry in refusals.iter_mut().filter_map(|r| r.entry.as_mut()) {
            relay.clone_into(&mut entry.relay);
            if !self.history.subjects {
                entry.remove_subject_and_name();
            }
        }
        let shards = u64::from(self.groups.shards().max(1));
        let max_records = self.history.messages / MESSAGES_PER_REFUSAL / shards;
        v1::RecordRefusalsOp { refusals, dropped, max_records: max_records.max(RefusalRecord::MAX_BATCH as u64) }
    }
}

#[tonic::async_trait]
impl Search for SearchRpc {
    async fn list_messages(
        &self,
        request: Request<v1::ListShardMessagesRequest>,
    ) -> Result<Response<v1::ShardMessages>, Status> {
        let view = CallerView::of(&request)?;
        let r = request.into_inner();
        let filter = r.filter.unwrap_or_default();
        let query = Query::new(&filter, &view.scope).map_err(invalid)?.with_policy(self.policy.current().parsed);
        let before = (!r.before.is_empty()).then(|| message_id("before", &r.before));
        let before = before.transpose().map_err(invalid)?;
        let group = self.shard(r.shard)?;
        if !self.groups.holds(group.id()) {
            let why = format!("it does not hold shard {}", r.shard);
            return Err(Status::unavailable(why));
        }
        let dropped_refusals = if query.includes_refusals() {
            group.read(|tables| refusals::dropped(tables, filter.since_ms))?
        } else {
            0
        };
        let limit = r.limit.clamp(1, MAX_LIMIT) as usize;
        let indexes = self.indexes.clone();
        let brakes = self.dispatch.brakes();
        let query = if brakes.is_any_on() { query.with_holds_of_view() } else { query };
        let page = indexes.search(group, query, BrakedView(view, brakes), before, limit).await?;
        let bytes = |id: MessageId| Bytes::copy_from_slice(id.as_bytes());
        Ok(Response::new(v1::ShardMessages {
            messages: page.messages,
            next: page.next.map(bytes).unwrap_or_default(),
            dropped_refusals,
        }))
    }

    async fn forget_address(
        &self,
        request: Request<v1::ForgetInShardRequest>,
    ) -> Result<Response<v1::ForgetInShardReply>, Status> {
        let actor = Peer::of(request.extensions())?.workload.to_string();
        let r = request.into_inner();
        let shard = self.shard(r.shard)?;
        let proposer = self.proposer.clone();
        let reply = Box::pin(forget::run(shard, proposer, r, actor)).await?;
        Ok(Response::new(reply))
    }

    async fn record_refusals(
        &self,
        request: Request<v1::RecordRefusalsRequest>,
    ) -> Result<Response<v1::RecordRefusalsReply>, Status> {
        let caller = request.extensions().get::<WorkloadId>();
        let relay = caller.map(|c| c.name.clone()).unwrap_or_default();
        let batch = request.into_inner();
        if batch.refusals.len() > RefusalRecord::MAX_BATCH || batch.encoded_len() > MAX_BATCH_BYTES {
            return Err(Status::invalid_argument("refusals: the batch is too large"));
        }
        if let Some(why) = self.policy.absence() {
            return Err(Status::unavailable(why));
        }
        let shard = self.shard(batch.shard)?.id();
        let op = Op::RecordRefusals(self.refusals_op(&relay, batch));
        Box::pin(self.proposer.propose(shard, op)).await?;
        Ok(Response::new(v1::RecordRefusalsReply {}))
    }
}
