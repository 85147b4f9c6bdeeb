//! Fetches the pages that a merge wants from the shards' leaders.
use super::{
    cursor,
    merge::{Merge, Order},
};
use crate::{
    CallError, Cluster, Survey,
    cluster::{is_transient, unreached_node, within},
};
use futures_util::future::join_all;
use prost::Message;
use sealane_types::MessageId;
use sealane_wire::v1::{self, event_log_client::EventLogClient};
use std::time::Duration;

/// Maximum number of events in a reply to the caller.
pub(super) const MAX_EVENTS: u32 = 500;
/// Size at which a reply to the caller is full, in bytes. It is well below the 4 MiB that gRPC
/// clients accept by default.
const FULL_BYTES: usize = 1 << 20;
/// Timeout for one page.
const PAGE_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for the nodes' status when a leader has changed. It is short, because a dead node is the
/// usual reason.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(2);

/// A shard that did not return its page, and may do so later.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) shard: u32,
    pub(super) node: v1::UnreachedNode,
}

/// A merge, and the way to its shards.
#[derive(Debug)]
pub(super) struct ShardReader {
    cluster: Cluster,
    cluster_id: String,
    survey: Survey,
    filter: Option<v1::EventFilter>,
    pub(super) merge: Merge,
}

impl ShardReader {
    /// Begins at the cursor in the request's `field`, or at the ends of the logs if that is empty.
    pub(super) async fn open(
        cluster: &Cluster,
        order: Order,
        filter: Option<v1::EventFilter>,
        field: &str,
        text: &str,
    ) -> Result<Self, CallError> {
        let survey = cluster.reach().await?;
        let status = survey.status().unwrap_or_default();
        let shards = status.groups.iter().filter(|g| g.group > 0).count();
        let positions = match text.trim_start_matches('\u{feff}').trim() {
            "" => vec![None; shards],
            text => {
                let decoded = cursor::decode(&status.cluster_id, shards, text);
                let positions = decoded.map_err(|e| CallError::Refused(e.status(field)))?;
                positions.into_iter().map(Some).collect()
            }
        };
        Ok(Self {
            cluster: cluster.clone(),
            cluster_id: status.cluster_id,
            survey,
            filter,
            merge: Merge::new(order, positions),
        })
    }

    /// Asks the nodes again who leads each shard.
    pub(super) async fn find_leaders(&mut self) {
        self.survey = self.cluster.survey(SURVEY_TIMEOUT).await;
    }

    /// Returns the nodes that did not tell their status.
    pub(super) fn unreached(&self) -> Vec<v1::UnreachedNode> {
        self.survey.unreached.clone()
    }

    /// Asks each wanted shard for up to `limit` events, and adds them to the merge.
    pub(super) async fn fetch(&mut self, limit: u32) -> Result<Vec<Failure>, CallError> {
        let mut calls = Vec::new();
        let mut failures = Vec::new();
        let holders = self.survey.holders();
        for (shard, position) in self.merge.wanted() {
            let Some(holder) = holders.get(&shard) else {
                let node = v1::UnreachedNode {
                    address: format!("shard {shard}"),
                    cause: "no node that holds it answers".to_owned(),
                };
                failures.push(Failure { shard, node });
                continue;
            };
            let request = v1::ListShardEventsRequest {
                filter: self.filter.clone(),
                shard,
                position,
                newest_first: self.merge.order == Order::NewestFirst,
                limit,
            };
            let mut client = EventLogClient::new(holder.channel.clone());
            let address = holder.address.clone();
            calls.push(async move {
                let page = within(PAGE_TIMEOUT, client.list_shard_events(request)).await;
                (shard, address, page)
            });
        }
        for (shard, address, page) in join_all(calls).await {
            match page {
                Ok(page) => self.merge.add(shard, page),
                Err(status) if is_transient(&status) => {
                    let node = unreached_node(&address, &status);
                    failures.push(Failure { shard, node });
                }
                Err(refusal) => return Err(CallError::Refused(refusal)),
            }
        }
        Ok(failures)
    }

    /// Moves events from the merge to `reply`, until that has `limit` or is too large. Returns
    /// whether it is full. Oldest first, each event gets its cursor.
    pub(super) fn take(&mut self, reply: &mut Vec<v1::ListedEvent>, limit: u32) -> bool {
        let mut bytes: usize = reply.iter().map(Message::encoded_len).sum();
        while reply.len() < limit as usize && bytes < FULL_BYTES {
            let Some((shard, event)) = self.merge.pop() else {
                return false;
            };
            let id = MessageId::from_slice(&event.id);
            let listed = v1::ListedEvent {
                event: Some(event),
                shard,
                id: id.map(|id| id.to_string()).unwrap_or_default(),
                cursor: match self.merge.order {
                    Order::OldestFirst => self.cursor(),
                    Order::NewestFirst => String::new(),
                },
            };
            bytes += listed.encoded_len();
            reply.push(listed);
        }
        true
    }

    /// Returns the cursor behind the events that have been taken. A shard that has never answered
    /// gets the position 0.
    pub(super) fn cursor(&self) -> String {
        let positions = self.merge.positions().map(Option::unwrap_or_default);
        cursor::encode(&self.cluster_id, positions)
    }
}
