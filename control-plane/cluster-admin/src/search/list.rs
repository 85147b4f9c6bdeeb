//! Lists the matches of all shards, newest first.
//!
//! Mail is ordered by the time in its id, and then by the id. Neither ever changes, so a page token
//! is simply the id down to which all shards were searched. It stays valid while mail arrives, ends
//! or expires, and when leaders change.
use super::replies;
use crate::{
    CallError, Cluster, NODE_TIMEOUT,
    cluster::{MAX_RESPONSE_BYTES, within},
    queue::parse_id,
};
use futures_util::future::join_all;
use sealane_types::{MessageId, ShardId};
use sealane_wire::v1::{self, search_client::SearchClient};
use std::cmp::{Ordering, Reverse};

/// Maximum number of messages on a page. It keeps the page below the 4 MiB that gRPC clients accept
/// by default.
pub const MAX_MESSAGES_PER_PAGE: u32 = 500;
const DEFAULT_LIMIT: u32 = 100;

/// A place in the order of all mail. Greater is newer.
type Position = (u64, MessageId);

fn position(id: MessageId) -> Position {
    (id.time_ms(), id)
}

impl Cluster {
    /// Returns the page of queued, finished and refused mail that follows the request's page token.
    /// It is short without being the last if a node is still building its index.
    pub async fn list_messages(&self, request: &v1::ListMessagesRequest) -> Result<v1::MessagePage, CallError> {
        let limit = match request.limit {
            0 => DEFAULT_LIMIT,
            limit => limit.min(MAX_MESSAGES_PER_PAGE),
        };
        let after = match request.page_token.trim() {
            "" => None,
            token => Some(parse_id("page_token", token)?),
        };
        let mut survey = self.reach().await?;
        let mut calls = Vec::new();
        for (shard, node) in survey.shard_holders(&[]) {
            let before = after.zip(ShardId::new(shard)).map(|(id, s)| bound(id, s));
            let request = v1::ListShardMessagesRequest {
                filter: request.filter.clone(),
                shard,
                // One more shows whether another page follows.
                limit: limit + 1,
                before: before.map_or(Vec::new(), |id| id.as_bytes().to_vec()).into(),
            };
            let client = SearchClient::new(node.channel.clone());
            let mut client = client.max_decoding_message_size(MAX_RESPONSE_BYTES);
            let address = node.address.clone();
            calls.push(async move {
                let reply = within(NODE_TIMEOUT, client.list_messages(request)).await;
                (shard, address, reply)
            });
        }
        let outcomes = join_all(calls).await;
        let replies = replies(&mut survey, outcomes)?;
        // An older node ignores the condition, and would answer with all mail.
        let needs_encryption = request.filter.as_ref().is_some_and(|filter| filter.encryption != 0);
        if needs_encryption && replies.values().flat_map(|reply| &reply.messages).any(|m| m.encryptions.is_empty()) {
            let why = "encryption: needs cluster version 19 on every node";
            return Err(CallError::Refused(tonic::Status::failed_precondition(why)));
        }
        let gaps = survey.gaps(&[], replies.keys().copied());
        Ok(v1::MessagePage { gaps: Some(gaps), ..merge(replies.into_values(), limit as usize) })
    }
}

/// Returns the id below which the mail of `shard` is older than `after`.
fn bound(after: MessageId, shard: ShardId) -> MessageId {
    match shard.cmp(&after.shard()) {
        Ordering::Less => MessageId::new(shard, after.time_ms() + 1, [0; 9]),
        Ordering::Equal => after,
        Ordering::Greater => MessageId::new(shard, after.time_ms(), [0; 9]),
    }
}

/// Takes the newest `limit` messages from the range that every shard has searched.
fn merge(replies: impl Iterator<Item = v1::ShardMessages>, limit: usize) -> v1::MessagePage {
    let mut found = Vec::new();
    let mut dropped_refusals = 0_u64;
    let mut searched_to: Option<Position> = None;
    for reply in replies {
        dropped_refusals = dropped_refusals.saturating_add(reply.dropped_refusals);
        searched_to = searched_to.max(MessageId::from_slice(&reply.next).ok().map(position));
        for message in reply.messages {
            let at = message.id.parse().ok().map(position);
            found.push((at, message));
        }
    }
    found.retain(|(at, _)| *at >= searched_to);
    found.sort_unstable_by_key(|(at, _)| Reverse(*at));
    if found.len() > limit {
        found.truncate(limit);
        searched_to = found.last().and_then(|(at, _)| *at);
    }
    v1::MessagePage {
        messages: found.into_iter().map(|(_, message)| message).collect(),
        next_page_token: searched_to.map_or(String::new(), |(_, id)| id.to_string()),
        dropped_refusals,
        gaps: None,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::{
        NodeChannel,
        testing::{cluster, dead, message, reply, status},
    };
    use tonic::Status;

    fn id(shard: u32, at_ms: u64) -> MessageId {
        MessageId::new(ShardId::new(shard).unwrap(), at_ms, [7; 9])
    }

    /// A node that leads the shard of the same number, whose mail has these `times`, newest first.
    /// It examines at most `budget` records per request, and those at even times match. Without a
    /// budget it is an older node, which refuses the method.
    fn leader(shard: u32, times: &'static [u64], budget: usize) -> NodeChannel {
        NodeChannel::from_fn(move |request| async move {
            if request.uri().path().ends_with("/ClusterStatus") {
                let node = u64::from(shard);
                return Ok(reply(&status(node, &[(shard, node, 1)])));
            }
            if budget == 0 {
                return Ok(Status::permission_denied("no such method").into_http());
            }
            let r: v1::ListShardMessagesRequest = message(request).await;
            let before = MessageId::from_slice(&r.before).ok();
            let ids = times.iter().map(|at_ms| id(shard, *at_ms));
            let older = ids.filter(|id| before.is_none_or(|before| *id < before));
            let mut page = v1::ShardMessages::default();
            for (examined, id) in (1..).zip(older) {
                if id.time_ms().is_multiple_of(2) {
                    page.messages.push(v1::MessageSummary { id: id.to_string(), ..Default::default() });
                }
                if budget == examined || page.messages.len() == r.limit as usize {
                    page.next = id.as_bytes().to_vec().into();
                    break;
                }
            }
            Ok(reply(&page))
        })
    }

    async fn page(cluster: &Cluster, token: &str, limit: u32) -> v1::MessagePage {
        let request = v1::ListMessagesRequest { filter: None, limit, page_token: token.to_owned() };
        cluster.list_messages(&request).await.unwrap()
    }

    #[tokio::test]
    async fn pages_list_each_match_once_and_newest_first_even_if_a_node_is_slow() {
        let expected = [(1, 20), (3, 8), (2, 8), (1, 8), (1, 6), (2, 4), (3, 2)];
        let expected = expected.map(|(shard, at_ms)| id(shard, at_ms).to_string());
        for (budget, limit) in [(99, 1), (99, 2), (99, 7), (1, 3), (2, 100)] {
            let nodes = cluster([
                leader(1, &[20, 8, 6], 99),
                leader(2, &[19, 17, 15, 8, 4], budget),
                leader(3, &[8, 2, 1], 99),
            ]);
            let mut listed = Vec::new();
            let mut token = String::new();
            loop {
                let page = page(&nodes, &token, limit).await;
                assert!(budget < 99 || !page.messages.is_empty());
                listed.extend(page.messages.into_iter().map(|message| message.id));
                token = page.next_page_token;
                if token.is_empty() {
                    break;
                }
            }
            assert_eq!(listed, expected, "budget {budget}, pages of {limit}");
        }
    }

    #[tokio::test]
    async fn a_dead_or_older_node_leaves_a_gap() {
        let nodes = cluster([leader(1, &[2], 99), dead(), leader(3, &[4], 0)]);
        let found = page(&nodes, "", 9).await;
        let gaps = found.gaps.unwrap();
        assert_eq!((found.messages.len(), gaps.unreached.len()), (1, 2));
        assert_eq!(gaps.missing_shards, [2, 3]);
        let old = cluster([leader(1, &[2], 0)]);
        let error = old.list_messages(&Default::default()).await.unwrap_err();
        assert!(matches!(error, CallError::Refused(_)), "{error}");
    }
}
