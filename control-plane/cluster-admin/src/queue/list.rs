//! Lists the queued messages of all shards, oldest first.
//!
//! A node lists each shard in the order of the ids, and its page token is the id after which it
//! continues. The token of a merged page therefore has one id for each shard that has been begun.
use super::parse_id;
use crate::{
    CallError, Cluster, NODE_TIMEOUT, NodeChannel,
    cluster::{MAX_RESPONSE_BYTES, is_transient, unreached_node, within},
    status::SurveyedNode,
};
use futures_util::future::{join_all, try_join_all};
use prost::Message;
use sealane_wire::v1::{self, admin_client::AdminClient};
use std::collections::{BTreeMap, VecDeque};
use tonic::Status;

/// Maximum number of messages that a node lists or changes in one request.
pub(super) const MAX_PAGE_SIZE: usize = 1000;
/// The size in bytes at which a merged page ends, so that it stays below the 4 MiB that gRPC
/// clients accept by default.
const MAX_PAGE_BYTES: usize = 2 << 20;
const TOKEN_SEPARATOR: &str = ".";

/// Reads the matching messages of one shard from one node.
pub(super) struct ShardReader {
    shard: u32,
    address: String,
    channel: NodeChannel,
    request: v1::ListQueueRequest,
    is_finished: bool,
    total_waiting: u64,
    /// The messages that [`Self::fill`] has read.
    buffer: VecDeque<v1::QueuedMessage>,
}

impl ShardReader {
    pub(super) fn new(node: &SurveyedNode, shard: u32, filter: &v1::ListQueueRequest, limit: usize) -> Self {
        Self {
            shard,
            address: node.address.clone(),
            channel: node.channel.clone(),
            request: v1::ListQueueRequest {
                shards: vec![shard],
                limit: u32::try_from(limit.min(MAX_PAGE_SIZE)).unwrap_or(u32::MAX),
                page_token: String::new(),
                ..filter.clone()
            },
            is_finished: false,
            total_waiting: 0,
            buffer: VecDeque::new(),
        }
    }

    /// Returns the node's next page, which may be empty, or `None` after the last.
    pub(super) async fn next_page(&mut self) -> Result<Option<Vec<v1::QueuedMessage>>, CallError> {
        if self.is_finished {
            return Ok(None);
        }
        let client = AdminClient::new(self.channel.clone());
        let mut client = client.max_decoding_message_size(MAX_RESPONSE_BYTES);
        let reply = within(NODE_TIMEOUT, client.list_queue(self.request.clone())).await;
        let reply = reply.and_then(|reply| {
            // The replica may have moved to another node since the survey.
            let moved = || Status::unavailable(format!("it no longer holds shard {}", self.shard));
            reply.shards.contains(&self.shard).then_some(reply).ok_or_else(moved)
        });
        let reply = reply.map_err(|status| {
            if is_transient(&status) {
                CallError::Unreachable(vec![unreached_node(&self.address, &status)])
            } else {
                CallError::Refused(status)
            }
        })?;
        self.is_finished = reply.next_page_token.is_empty();
        self.request.page_token = reply.next_page_token;
        self.total_waiting = reply.total_waiting;
        Ok(Some(reply.messages))
    }

    /// Buffers `wanted` messages until there are `limit`, they take `max_bytes`, or none is left.
    async fn fill(
        &mut self,
        limit: usize,
        max_bytes: usize,
        wanted: &(impl Fn(&v1::QueuedMessage) -> bool + Sync),
    ) -> Result<(), CallError> {
        let mut bytes = 0;
        while self.buffer.len() < limit && bytes < max_bytes {
            let Some(messages) = self.next_page().await? else {
                break;
            };
            for message in messages.into_iter().filter(wanted) {
                bytes += message.encoded_len();
                self.buffer.push_back(message);
            }
        }
        Ok(())
    }
}

impl Cluster {
    /// Returns the oldest `limit` messages that match `filter` and `wanted`, however many that
    /// are. Each shard is asked for `limit` messages, because any of them may hold all the oldest.
    pub async fn find_queued(
        &self,
        filter: &v1::ListQueueRequest,
        limit: usize,
        wanted: impl Fn(&v1::QueuedMessage) -> bool + Sync,
    ) -> Result<v1::QueuePage, CallError> {
        let survey = self.reach().await?;
        let mut readers = Vec::new();
        for (shard, node) in survey.shard_holders(&filter.shards) {
            readers.push(ShardReader::new(node, shard, filter, limit));
        }
        try_join_all(readers.iter_mut().map(|r| r.fill(limit, usize::MAX, &wanted))).await?;
        Ok(v1::QueuePage {
            messages: merge(&mut readers, limit, usize::MAX, &mut BTreeMap::new()),
            next_page_token: String::new(),
            total_waiting: readers.iter().map(|reader| reader.total_waiting).sum(),
            gaps: Some(survey.gaps(&filter.shards, readers.iter().map(|r| r.shard))),
        })
    }

    /// Returns the page of up to `limit` messages that follows the request's page token. A shard
    /// that is missing from one page continues on the next page that reaches it.
    pub async fn list_queue(&self, request: &v1::ListQueueRequest, limit: usize) -> Result<v1::QueuePage, CallError> {
        let limit = limit.min(MAX_PAGE_SIZE);
        let mut cursors = parse_token(&request.page_token)?;
        let mut survey = self.reach().await?;
        let mut reads = Vec::new();
        for (shard, node) in survey.shard_holders(&request.shards) {
            let mut reader = ShardReader::new(node, shard, request, limit);
            reader.request.page_token = cursors.get(&shard).cloned().unwrap_or_default();
            reads.push(async move {
                let filled = reader.fill(limit, MAX_PAGE_BYTES, &|_| true).await;
                filled.map(|()| reader)
            });
        }
        let mut readers = Vec::new();
        for outcome in join_all(reads).await {
            match outcome {
                Ok(reader) => readers.push(reader),
                Err(CallError::Unreachable(nodes)) => survey.unreached.extend(nodes),
                Err(refusal) => return Err(refusal),
            }
        }
        let messages = merge(&mut readers, limit, MAX_PAGE_BYTES, &mut cursors);
        if readers.iter().all(|r| r.is_finished && r.buffer.is_empty()) {
            cursors.clear();
        }
        Ok(v1::QueuePage {
            messages,
            next_page_token: Vec::from_iter(cursors.into_values()).join(TOKEN_SEPARATOR),
            total_waiting: readers.iter().map(|reader| reader.total_waiting).sum(),
            gaps: Some(survey.gaps(&request.shards, readers.iter().map(|r| r.shard))),
        })
    }
}

/// Returns the id of the last listed message of each shard.
fn parse_token(token: &str) -> Result<BTreeMap<u32, String>, CallError> {
    let cursor = |text: &str| Ok((parse_id("page_token", text)?.shard().get(), text.to_owned()));
    token.split_terminator(TOKEN_SEPARATOR).map(cursor).collect()
}

/// Takes the oldest buffered messages, until there are `limit` or they take `max_bytes`, and moves
/// the `cursors` behind them. It takes a prefix of each buffer, so that no message is skipped.
fn merge(
    readers: &mut [ShardReader],
    limit: usize,
    max_bytes: usize,
    cursors: &mut BTreeMap<u32, String>,
) -> Vec<v1::QueuedMessage> {
    fn age(message: &v1::QueuedMessage) -> (u64, &str) {
        (message.accepted_at_ms, &message.id)
    }
    let mut messages = Vec::new();
    let mut bytes = 0;
    while messages.len() < limit && bytes < max_bytes {
        let begun = readers.iter_mut().filter(|r| !r.buffer.is_empty());
        let oldest = begun.min_by(|a, b| a.buffer.front().map(age).cmp(&b.buffer.front().map(age)));
        let Some((shard, message)) = oldest.and_then(|r| Some((r.shard, r.buffer.pop_front()?))) else {
            break;
        };
        bytes += message.encoded_len();
        cursors.insert(shard, message.id.clone());
        messages.push(message);
    }
    // A message gets its id before it is accepted, so the two orders differ slightly.
    messages.sort_by(|a, b| age(a).cmp(&age(b)));
    messages
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::testing::{cluster, dead, leader, queued};

    fn shard(number: u32, times: &[u64]) -> NodeChannel {
        leader(number, times.iter().map(|at| queued(number, *at)).collect())
    }

    fn three_shards() -> [NodeChannel; 3] {
        [shard(1, &[1, 2, 3, 4, 9]), shard(2, &[5, 8]), shard(3, &[6, 7])]
    }

    fn times(page: &v1::QueuePage) -> Vec<u64> {
        page.messages.iter().map(|m| m.accepted_at_ms).collect()
    }

    async fn page(cluster: &Cluster, token: &str, limit: usize) -> v1::QueuePage {
        let request = v1::ListQueueRequest { page_token: token.to_owned(), ..Default::default() };
        cluster.list_queue(&request, limit).await.unwrap()
    }

    /// Returns the times of the messages on each page that follows `token`.
    async fn pages(cluster: &Cluster, mut token: String, limit: usize) -> Vec<Vec<u64>> {
        let mut pages = Vec::new();
        loop {
            let page = page(cluster, &token, limit).await;
            pages.push(times(&page));
            token = page.next_page_token;
            if token.is_empty() {
                return pages;
            }
        }
    }

    #[tokio::test]
    async fn pages_of_any_size_list_each_message_once_and_oldest_first() {
        let cluster = cluster(three_shards());
        let all = Vec::from_iter(1..=9);
        for limit in 1..=10 {
            let pages = pages(&cluster, String::new(), limit).await;
            assert_eq!(pages.concat(), all, "pages of {limit}");
            let filter = v1::ListQueueRequest::default();
            let found = cluster.find_queued(&filter, limit, |_| true).await.unwrap();
            assert_eq!((&times(&found), found.total_waiting), (&pages[0], 9));
        }
    }

    #[tokio::test]
    async fn a_missing_shard_is_named_and_continues_where_it_stopped() {
        let whole = cluster(three_shards());
        let first = page(&whole, "", 2).await;
        let [_, two, three] = three_shards();
        let second = page(&cluster([dead(), two, three]), &first.next_page_token, 2).await;
        assert_eq!(times(&second), [5, 6]);
        assert_eq!(second.gaps.unwrap().missing_shards, [1]);
        let rest = pages(&whole, second.next_page_token, 9).await;
        assert_eq!(rest, [[3, 4, 7, 8, 9]]);
    }

    #[tokio::test]
    async fn large_messages_end_a_page_early() {
        let large = |at_ms| v1::QueuedMessage { submitter: "x".repeat(MAX_PAGE_BYTES / 2), ..queued(1, at_ms) };
        let cluster = cluster([leader(1, (1..=3).map(large).collect()), shard(2, &[4])]);
        assert_eq!(pages(&cluster, String::new(), 9).await, [[1, 2], [3, 4]]);
    }

    #[test]
    fn a_foreign_page_token_is_refused() {
        let error = parse_token("next").unwrap_err().to_string();
        assert!(error.starts_with("page_token: next: "), "{error}");
    }
}
