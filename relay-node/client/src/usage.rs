//! Asks the leaders of the shards how much mail of a submitter is waiting.
use crate::{any_node::AnyNode, members::Members};
use futures_util::{StreamExt, stream::FuturesUnordered};
use sealane_wire::v1::{self, books_client::BooksClient};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::timeout;

/// Timeout for a node's answer. It is short, because a client is waiting.
const READ_TIMEOUT: Duration = Duration::from_millis(500);

/// A client for the use of submitters' quotas.
#[derive(Debug, Clone)]
pub struct UsageClient(AnyNode);

impl UsageClient {
    /// Creates a client that connects on first use.
    pub fn new(members: Members) -> Self {
        Self(AnyNode::new(members))
    }

    /// Returns the submitter's waiting mail in each shard whose leader answers in time. It asks all
    /// nodes at once, and does not wait for the others once every shard is covered.
    pub async fn waiting(&self, submitter: &str) -> Vec<v1::ShardUsage> {
        let mut calls = FuturesUnordered::new();
        for channel in self.0.channels() {
            let request = v1::GetUsageRequest { submitter: submitter.to_owned() };
            let call = async move { BooksClient::new(channel).get_usage(request).await };
            calls.push(timeout(READ_TIMEOUT, call));
        }
        let mut by_shard = BTreeMap::new();
        while let Some(answer) = calls.next().await {
            let Ok(Ok(reply)) = answer else { continue };
            let reply = reply.into_inner();
            by_shard.extend(reply.led.into_iter().map(|usage| (usage.shard, usage)));
            if (1..=reply.shards).all(|shard| by_shard.contains_key(&shard)) {
                break;
            }
        }
        by_shard.into_values().collect()
    }
}
