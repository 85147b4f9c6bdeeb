//! The task that adds the trace records of the shards that this node leads to the evidence log.
use crate::{
    members::proposer::Proposer,
    raft::{Group, Groups},
};
use bytes::Bytes;
use sealane_state::evidence;
use sealane_types::GroupId;
use sealane_wire::v1::{self, command::Op};
use std::{sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;

/// Interval between checks for new trace records. A shard without any causes no write.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// Logs new trace records every [`POLL_INTERVAL`], until `stop`.
pub(crate) async fn run(groups: Arc<Groups>, proposer: Proposer, stop: CancellationToken) {
    let mut ticks = tokio::time::interval(POLL_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            () = stop.cancelled() => return,
        }
        let led = groups.iter().filter(|g| g.id() != GroupId::META);
        for shard in led.filter(Group::is_leader) {
            let done = stop.run_until_cancelled(log_new_traces(&groups, &proposer, &shard));
            if let Some(Err(e)) = done.await {
                tracing::debug!(group = %shard.id(), error = %format!("{e:#}"), "traces are not in the log yet");
            }
        }
    }
}

/// Closes batches over a shard's new trace records, and adds every unlogged batch to the evidence
/// log. This is idempotent, also across leader changes.
async fn log_new_traces(groups: &Groups, proposer: &Proposer, shard: &Group) -> anyhow::Result<()> {
    while evidence::is_open(&shard.store().reader())? {
        let close = Op::CloseTraceBatch(v1::CloseTraceBatchOp {});
        shard.propose(close, Bytes::new()).await?;
    }
    let mut last = evidence::logged(&groups.meta().store().reader(), shard.id().0)?;
    while let Some(batch) = evidence::next_batch(&shard.store().reader(), last)? {
        last = batch.last;
        let op = Op::LogTraceBatch(v1::LogTraceBatchOp {
            shard: shard.id().0,
            batch: batch.last,
            root: batch.root,
            records: batch.records,
        });
        proposer.propose(GroupId::META, op).await?;
    }
    Ok(())
}
