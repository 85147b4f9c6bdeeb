//! Removes an address from the records of all groups.
use super::replies;
use crate::{
    CallError, Cluster, NODE_TIMEOUT, NodeChannel,
    cluster::{is_transient, within},
};
use sealane_wire::v1::{self, search_client::SearchClient, suppressions_client::SuppressionsClient};
use std::time::Duration;
use tonic::{Code, Status};

/// Timeout for one part of a shard. It is long, because the part may take many log entries.
const PART_TIMEOUT: Duration = Duration::from_secs(60);
/// How often a shard is tried again after a pause, because its leadership may be moving.
const MAX_RETRIES: u32 = 2;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

impl Cluster {
    /// Removes an address from the records of finished and refused mail. It reads the whole history,
    /// one shard after another, so that it takes one processor at most from the mail.
    ///
    /// # Cancel safety
    /// A cancelled call may have deleted some of the records. Repeating it deletes the rest.
    pub async fn forget_address(&self, request: &v1::ForgetAddressRequest) -> Result<v1::ForgottenRecords, CallError> {
        let mut survey = self.reach().await?;
        let mut total = v1::ForgottenRecords::default();
        let mut outcomes = Vec::new();
        for (shard, node) in survey.shard_holders(&[]) {
            let forgetting = self.forget_in(node.channel.clone(), shard, request, &mut total);
            outcomes.push((shard, node.address.clone(), Box::pin(forgetting).await));
        }
        let done = replies(&mut survey, outcomes)?;
        let mut gaps = survey.gaps(&[], done.into_keys());
        // The lists come last, because until now an event could have added the address to one.
        let suppressions = Box::pin(self.forget_suppressions(request)).await;
        total.removed += u64::from(suppressions.unwrap_or_default());
        let details = total.details.get_or_insert_default();
        details.lacks_group_zero |= suppressions.is_none();
        if details.lacks_group_zero {
            gaps.missing_shards.insert(0, 0);
        }
        total.gaps = Some(gaps);
        Ok(total)
    }

    /// Removes the address from all suppression lists and learnt keys, and returns the number of its entries. Returns
    /// `None` if there may be some, and the leader of group 0 has not done so.
    async fn forget_suppressions(&self, request: &v1::ForgetAddressRequest) -> Option<u32> {
        for attempt in 0..=MAX_RETRIES {
            if attempt > 0 {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            let done = self.ask_first(|channel| {
                let mut client = SuppressionsClient::new(channel);
                let request = request.clone();
                async move { client.forget_suppressions(request).await }
            });
            match done.await {
                Ok(done) => return Some(done.changed),
                Err(CallError::Refused(status)) => {
                    // A cluster with an older node has no lists, and that node knows no such call.
                    let is_older = matches!(status.code(), Code::Unimplemented | Code::PermissionDenied);
                    return is_older.then_some(0);
                }
                Err(CallError::Unreachable(_)) => {}
            }
        }
        // A cluster that does not use suppression can forget an address without that leader.
        let usage = self.suppression_usage().await.ok()?;
        let learnt = self.learnt_keys(&request.address).await.ok()?;
        (usage.lists.is_empty() && learnt.is_empty()).then_some(0)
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
            // Each further shard would wait for the missing leader too.
            with_group_zero: !total.details.is_some_and(|d| d.lacks_group_zero),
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
            add(total, &part);
            if part.position.is_empty() {
                return Ok(());
            }
            request.position = part.position;
        }
    }
}

fn add(total: &mut v1::ForgottenRecords, part: &v1::ForgetInShardReply) {
    total.removed += part.removed;
    total.queued += part.queued;
    total.events += part.events;
    let all = total.details.get_or_insert_default();
    let Some(details) = part.details else {
        // An older node ignores `with_group_zero`.
        all.needs_upgrade = true;
        return;
    };
    all.shared += details.shared;
    all.mentions += details.mentions;
    all.letters += details.letters;
    all.open_letters += details.open_letters;
    all.tls_clients += details.tls_clients;
    all.needs_upgrade |= details.needs_upgrade;
    all.lacks_group_zero |= details.lacks_group_zero;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_part_from_an_older_node_marks_the_whole_run() {
        let older = v1::ForgetInShardReply { removed: 2, ..Default::default() };
        let current = v1::ForgetInShardReply { details: Some(v1::ForgetDetails::default()), ..older.clone() };
        let mut total = v1::ForgottenRecords::default();
        let marks = [&current, &older, &current].map(|part| {
            add(&mut total, part);
            total.details.is_some_and(|details| details.needs_upgrade)
        });
        assert_eq!((marks, total.removed), ([false, true, true], 6));
    }
}
