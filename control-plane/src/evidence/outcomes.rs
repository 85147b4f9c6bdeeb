//! The task that has the shards log the outcomes of deliveries exactly while checkpoints get time
//! stamps. The setting goes through each shard's log, because replicas consult no configuration.
use crate::raft::{Group, Groups};
use bytes::Bytes;
use sealane_runtime::blocking;
use sealane_state_machine::{TableError, evidence::outcomes};
use sealane_types::GroupId;
use sealane_wire::v1::{self, command::Op};
use std::{sync::Arc, time::Duration};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Timeout for one shard's entry, so that a shard without a quorum does not hold up the others.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the shards that this node leads, and whose switch is not `wanted`.
pub(super) fn differing(groups: &Groups, wanted: bool) -> Result<Vec<Group>, TableError> {
    let mut found = Vec::new();
    let shards = groups.iter().filter(|g| g.id() != GroupId::META);
    for shard in shards.filter(Group::is_leader) {
        if outcomes::are_logged(&shard.store().reader())? != wanted {
            found.push(shard);
        }
    }
    Ok(found)
}

/// Keeps the switch of the shards that this node leads at `enabled`, until `stop`.
pub(crate) async fn run(groups: Arc<Groups>, enabled: bool, stop: CancellationToken) {
    let keep = async {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            if let Err(e) = switch(&groups, enabled).await {
                tracing::debug!(error = %e, "the logging of outcomes is not checked");
            }
        }
    };
    stop.run_until_cancelled(keep).await;
}

async fn switch(groups: &Groups, enabled: bool) -> Result<(), TableError> {
    for shard in blocking::in_place(|| differing(groups, enabled))? {
        let salt_key = Bytes::copy_from_slice(&rand::random::<[u8; 32]>());
        let op = Op::LogOutcomes(v1::LogOutcomesOp { enabled, salt_key });
        // This fails until all members have cluster version 7. `sealane doctor` reports that.
        let proposed = timeout(PROPOSE_TIMEOUT, shard.propose(op, Bytes::new())).await;
        if !matches!(proposed, Ok(Ok(_))) {
            tracing::debug!(group = %shard.id(), "the logging of outcomes is not switched yet");
        }
    }
    Ok(())
}
