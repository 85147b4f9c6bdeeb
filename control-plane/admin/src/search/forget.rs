//! Deletes the records of an address from all shards.
use super::replies;
use crate::{CallError, Cluster, NodeChannel, cluster::within};
use sealane_wire::v1::{self, search_client::SearchClient};
use std::time::Duration;
use tonic::Status;

/// Timeout for one part of a shard. It is long, because the part may take many log entries.
const PART_TIMEOUT: Duration = Duration::from_secs(60);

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
            let outcome = forget_in(node.channel.clone(), shard, request, &mut total).await;
            outcomes.push((shard, node.address.clone(), outcome));
        }
        let done = replies(&mut survey, outcomes)?;
        total.gaps = Some(survey.gaps(&[], done.into_keys()));
        Ok(total)
    }
}

/// Goes through one shard, and adds what it finds to `total`.
async fn forget_in(
    channel: NodeChannel,
    shard: u32,
    forget: &v1::ForgetAddressRequest,
    total: &mut v1::ForgottenRecords,
) -> Result<(), Status> {
    let mut client = SearchClient::new(channel);
    let mut request = v1::ForgetInShardRequest {
        forget: Some(forget.clone()),
        shard,
        ..Default::default()
    };
    loop {
        let part = within(PART_TIMEOUT, client.forget_address(request.clone())).await?;
        total.removed += part.removed;
        total.queued += part.queued;
        if part.position.is_empty() {
            return Ok(());
        }
        request.position = part.position;
    }
}
