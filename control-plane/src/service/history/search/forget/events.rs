//! Removes an address from a part of a shard's event log.
use super::{EVENTS, Forgetting};
use sealane_state_machine::history::forget::{FoundEvents, Granularity};
use sealane_wire::v1::{self, command::Op};
use tonic::Status;

/// Returns the position of the part that begins after the event with this number.
pub(super) fn position(after: u64) -> Vec<u8> {
    [EVENTS].into_iter().chain(after.to_be_bytes()).collect()
}

/// `after` is a [`position`] without its first byte. The reply has none once the log has ended.
pub(super) async fn run(
    task: &Forgetting,
    after: &[u8],
    granularity: Granularity,
) -> Result<v1::ForgetInShardReply, Status> {
    let after = after.try_into().map(u64::from_be_bytes);
    let mut after = after.map_err(|_| Status::invalid_argument("position: not from a reply"))?;
    let found = task.read(move |task, has_time| {
        let mut found = FoundEvents::default();
        let tables = task.shard.store().reader();
        loop {
            match found.read_page(&tables, after, &task.address, granularity)? {
                Some(next) if found.count() < FoundEvents::PAGE && has_time() => after = next,
                next => return Ok((found, next)),
            }
        }
    });
    let (found, next) = found.await?;
    let mentions = found.op.redactions.len() as u64 - found.shared;
    let erased = if task.is_dry_run || found.count() == 0 {
        found.op.sequences.len() as u64
    } else {
        let done = task.commit(Op::ForgetEvents(found.op)).await?;
        done.effective.into()
    };
    Ok(v1::ForgetInShardReply {
        events: erased + found.shared,
        position: next.map(position).unwrap_or_default().into(),
        details: Some(v1::ForgetDetails { mentions, ..Default::default() }),
        ..Default::default()
    })
}
