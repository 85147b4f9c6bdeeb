//! The task that adds the trace records of the shards that this node leads to the evidence log.
use crate::{
    members::proposer::Proposer,
    raft::{Committed, Group, Groups},
};
use bytes::Bytes;
use sealane_runtime::blocking;
use sealane_state_machine::evidence;
use sealane_types::GroupId;
use sealane_wire::v1::{self, command::Op, command_reply::Result as Answer};
use std::{sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;

/// Interval between checks for new trace records, in milliseconds. A shard without any causes no
/// write.
pub(super) const INTERVAL_MS: u64 = 10_000;

/// Logs new trace records at every multiple of [`INTERVAL_MS`] on the wall clock, until `stop`. All
/// nodes thus hand over their batches together, just before the checkpoint that joins them.
pub(crate) async fn run(groups: Arc<Groups>, proposer: Proposer, stop: CancellationToken) {
    loop {
        let wait = Duration::from_millis(INTERVAL_MS - groups.clock().wall_ms() % INTERVAL_MS);
        tokio::select! {
            () = tokio::time::sleep(wait) => {}
            () = stop.cancelled() => return,
        }
        let led = groups.iter().filter(|g| g.id() != GroupId::META);
        for shard in led.filter(Group::is_leader) {
            let done = stop.run_until_cancelled(log_new_traces(&groups, &proposer, &shard));
            if let Some(Err(e)) = done.await {
                tracing::debug!(group = %shard.id(), error = %format!("{e:#}"), "traces are not in the log yet");
                continue;
            }
            let done = stop.run_until_cancelled(report_deleted(&groups, &proposer, &shard));
            if let Some(Err(e)) = done.await {
                tracing::debug!(
                    group = %shard.id(),
                    error = %format!("{e:#}"),
                    "deleted trace batches are not reported yet"
                );
            }
        }
    }
}

/// Closes batches over a shard's new trace records, and adds every unlogged batch to the evidence
/// log. This is idempotent, also across leader changes.
async fn log_new_traces(groups: &Groups, proposer: &Proposer, shard: &Group) -> anyhow::Result<()> {
    while evidence::is_open(&shard.store().reader())? {
        let close = Op::CloseTraceBatch(v1::CloseTraceBatchOp {});
        carried_out(shard.propose(close, Bytes::new()).await?)?;
    }
    let mut last = evidence::logged(&groups.meta().store().reader(), shard.id().0)?;
    while let Some(batch) = evidence::next_batch(&shard.store().reader(), last)? {
        last = batch.last;
        let op = || evidence::log_command(&shard.store().reader(), shard.id().0, batch);
        let op = Op::LogTraceBatch(blocking::in_place(op)?);
        carried_out(proposer.propose(GroupId::META, op).await?)?;
    }
    Ok(())
}

/// Fails if a command was refused, as it is while the records of a backup are being restored.
fn carried_out(committed: Committed) -> anyhow::Result<()> {
    match committed.reply.result {
        Some(Answer::Refused(r)) => anyhow::bail!("{}: {}", r.field, r.reason),
        _ => Ok(()),
    }
}

/// Tells group 0 which batches a shard has deleted, unless it knows already.
async fn report_deleted(groups: &Groups, proposer: &Proposer, shard: &Group) -> anyhow::Result<()> {
    let op = blocking::in_place(|| {
        let meta = groups.meta().store().reader();
        let op =
            v1::ForgetTraceBatchesOp { shard: shard.id().0, before: evidence::first_kept(&shard.store().reader())? };
        let is_news = op.before > evidence::forgotten_before(&meta, op.shard)?;
        anyhow::Ok(is_news.then_some(Op::ForgetTraceBatches(op)))
    });
    if let Some(op) = op? {
        proposer.propose(GroupId::META, op).await?;
    }
    Ok(())
}
