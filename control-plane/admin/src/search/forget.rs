//! Deletes the records of an address from all shards.
use super::replies;
use crate::{
    CallError, Cluster, NODE_TIMEOUT, NodeChannel,
    cluster::{is_transient, within},
};
use sealane_wire::v1::{
    self, search_client::SearchClient, suppressions_client::SuppressionsClient,
};
use std::time::Duration;
use tonic::{Code, Status};

/// Timeout for one part of a shard. It is long, because the part may take many log entries.
const PART_TIMEOUT: Duration = Duration::from_secs(60);
/// How often a shard is tried again after a pause, because its leadership may be moving.
const MAX_RETRIES: u32 = 2;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

impl Cluster {
    /// Deletes the records of the finished and refused mail from or to an address. It reads the whole
    /// history, one shard after another, so that it takes one processor at most from the mail.
    ///
    /// # Cancel safety
    /// A cancelled call may have deleted some of the records. Repeating it deletes the rest.
    pub async fn forget_address(
        &self,
        request: &v1::ForgetAddressRequest,
    ) -> Result<v1::ForgottenRecords, CallError> {
        let mut survey = self.reach().await?;
        let (mut total, mut outcomes) = (v1::ForgottenRecords::default(), Vec::new());
        for (shard, node) in survey.shard_holders(&[]) {
            let forgetting = self.forget_in(node.channel.clone(), shard, request, &mut total);
            outcomes.push((shard, node.address.clone(), Box::pin(forgetting).await));
        }
        let done = replies(&mut survey, outcomes)?;
        let mut gaps = survey.gaps(&[], done.into_keys());
        // The lists come last, because until now an event could have added the address to one.
        match Box::pin(self.forget_suppressions(request)).await {
            Some(removed) => total.removed += u64::from(removed),
            None => gaps.missing_shards.insert(0, 0),
        }
        total.gaps = Some(gaps);
        Ok(total)
    }

    /// Removes the address from all suppression lists, and returns the number of its entries. Returns
    /// `None` if there are lists, and the leader of group 0 has not done so.
    async fn forget_suppressions(&self, request: &v1::ForgetAddressRequest) -> Option<u32> {
        for attempt in 0..=MAX_RETRIES {
            if attempt > 0 {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            let done = self.ask_first(|channel| {
                let (mut client, request) = (SuppressionsClient::new(channel), request.clone());
                async move { client.forget_suppressions(request).await }
            });
            match done.await {
                Ok(done) => return Some(done.changed),
                Err(CallError::Refused(status)) => {
                    // A cluster with an older node has no lists, and that node knows no such call.
                    let is_older =
                        matches!(status.code(), Code::Unimplemented | Code::PermissionDenied);
                    return is_older.then_some(0);
                }
                Err(CallError::Unreachable(_)) => {}
            }
        }
        // A cluster that does not use suppression can forget an address without that leader.
        let usage = self.suppression_usage().await.ok()?;
        usage.lists.is_empty().then_some(0)
    }

    /// Goes through one shard, and adds what it finds to `total`.
    async fn forget_in(
        &self,
        mut leader: NodeChannel,
        shard: u32,
        forget: &v1::ForgetAddressRequest,
        total: &mut v1::ForgottenRecords,
    ) -> Result<(), Status> {
        let mut request = v1::ForgetInShardRequest {
            forget: Some(forget.clone()),
            shard,
            ..Default::default()
        };
        let mut retries = 0;
        loop {
            let mut client = SearchClient::new(leader.clone());
            let part = match within(PART_TIMEOUT, client.forget_address(request.clone())).await {
                Err(status) if is_transient(&status) && retries < MAX_RETRIES => {
                    retries += 1;
                    tokio::time::sleep(RETRY_PAUSE).await;
                    let survey = self.survey(NODE_TIMEOUT).await;
                    leader = survey.holders().get(&shard).ok_or(status)?.channel.clone();
                    continue;
                }
                reply => reply?,
            };
            total.removed += part.removed;
            total.queued += part.queued;
            total.events += part.events;
            if part.position.is_empty() {
                return Ok(());
            }
            request.position = part.position;
        }
    }
}
