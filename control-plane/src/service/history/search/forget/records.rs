//! Removes an address from a part of a shard's history and refusals.
use super::{ENOUGH_ROWS, Forgetting, events};
use prost::Message;
use sealane_state_machine::history::forget::{FoundRecords, Granularity};
use sealane_wire::v1::{self, command::Op};
use std::mem::take;
use tonic::Status;

/// The size of the redactions at which a command takes no further one, in bytes. One may list
/// thousands of recipients.
const FULL_COMMAND_BYTES: usize = 256 << 10;

pub(super) async fn run(
    task: &Forgetting,
    position: &[u8],
    granularity: Granularity,
) -> Result<v1::ForgetInShardReply, Status> {
    let mut position = position.to_vec();
    let found = task.read(move |task, has_time| {
        let mut found = FoundRecords::default();
        loop {
            let tables = task.shard.store().reader();
            position = found.read_page(&tables, &position, &task.address, granularity)?;
            let is_enough = found.ids.len() + found.redactions.len() >= ENOUGH_ROWS;
            if is_enough || !has_time() || position.is_empty() {
                return Ok((found, position));
            }
        }
    });
    let (mut found, position) = found.await?;
    let is_last = position.is_empty();
    let deleted = if task.is_dry_run {
        found.ids.len() as u64
    } else if found.ids.is_empty() && found.redactions.is_empty() && !is_last {
        0
    } else {
        // The last part of a shard is committed even without rows, so that every run is audited.
        remove(task, &mut found).await?
    };
    let position = if is_last { events::position(0) } else { position };
    Ok(v1::ForgetInShardReply {
        removed: deleted + found.shared,
        queued: found.queued,
        position: position.into(),
        events: 0,
        details: Some(v1::ForgetDetails { shared: found.shared, mentions: found.mentions, ..Default::default() }),
    })
}

/// Commits at least one command, and as many as the rows need. Returns the number of deleted records.
async fn remove(task: &Forgetting, found: &mut FoundRecords) -> Result<u64, Status> {
    let mut redactions = take(&mut found.redactions).into_iter();
    let mut deleted = 0;
    loop {
        let mut op = task.command();
        let mut bytes = 0;
        while bytes < FULL_COMMAND_BYTES
            && let Some(redaction) = redactions.next()
        {
            bytes += redaction.encoded_len();
            op.redactions.push(redaction);
        }
        op.ids.clone_from(&found.ids);
        let done = task.commit(Op::ForgetRecords(op)).await?;
        deleted += u64::from(done.effective);
        found.ids.drain(..done.accepted.len());
        if found.ids.is_empty() && redactions.as_slice().is_empty() {
            return Ok(deleted);
        }
    }
}
