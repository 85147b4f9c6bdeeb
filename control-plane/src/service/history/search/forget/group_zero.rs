//! Removes an address from a part of the certified records and pick-up links of a shard's messages.
//! The clients that were refused for their TLS belong to no shard, so the first one takes them too.
use super::{ENOUGH_ROWS, Forgetting, GROUP_ZERO, QUORUM_TIMEOUT, require_redaction};
use bytes::Bytes;
use sealane_state_machine::{
    TableError,
    history::forget::{self, Letter, MAX_KEYS},
};
use sealane_types::{GroupId, ShardId};
use sealane_wire::v1::{self, command::Op};
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};

/// The pause between two looks at whether this node's replica has applied an entry.
const APPLY_POLL: Duration = Duration::from_millis(2);

/// `position` is that of the request without its first byte.
pub(super) async fn run(task: &Forgetting, position: &[u8]) -> Result<v1::ForgetInShardReply, Status> {
    let shard = ShardId::new(task.shard.id().0);
    let shard = shard.ok_or_else(|| Status::invalid_argument("shard: not a shard"))?;
    let mut details = v1::ForgetDetails::default();
    let mut next = Vec::new();
    match catch_up(task).await {
        Ok(()) => {
            if position.is_empty() {
                details.tls_clients = forget_tls_clients(task, shard).await?;
            }
            next = forget_letters(task, shard, position.to_vec(), &mut details).await?;
        }
        Err(older) if older.code() == Code::FailedPrecondition => details.needs_upgrade = true,
        // A cluster that has no such rows can forget an address without a leader of group 0.
        Err(_) => details.lacks_group_zero = has_rows(task, shard).await?,
    }
    if !next.is_empty() {
        next.insert(0, GROUP_ZERO);
    }
    Ok(v1::ForgetInShardReply { position: next.into(), details: Some(details), ..Default::default() })
}

/// Waits until this node's replica of group 0 has all that was committed before the call.
async fn catch_up(task: &Forgetting) -> Result<(), Status> {
    let meta = task.proposer.groups.meta();
    let no_leader = || Status::unavailable("group 0 has no leader with a quorum");
    if meta.leads().is_none() && !meta.view().leader_contact {
        return Err(no_leader());
    }
    let applied = async {
        let proposal = task.proposer.propose(GroupId::META, require_redaction());
        let index = Box::pin(proposal).await?.index;
        while meta.view().applied < index {
            sleep(APPLY_POLL).await;
        }
        Ok::<(), Status>(())
    };
    let applied = timeout(QUORUM_TIMEOUT, applied).await;
    applied.map_err(|_| no_leader())?
}

fn tls_clients(task: &Forgetting, shard: ShardId) -> Result<Vec<Bytes>, TableError> {
    if shard.get() > 1 {
        return Ok(Vec::new());
    }
    let meta = task.proposer.groups.meta().store().reader();
    forget::find_tls_clients(&meta, &task.address)
}

/// Returns whether this node's replica of group 0 has rows that may name the address.
async fn has_rows(task: &Forgetting, shard: ShardId) -> Result<bool, Status> {
    let found = task.read(move |task, _| {
        let meta = task.proposer.groups.meta().store().reader();
        Ok(forget::has_letters(&meta, shard)? || !tls_clients(task, shard)?.is_empty())
    });
    found.await
}

async fn forget_tls_clients(task: &Forgetting, shard: ShardId) -> Result<u64, Status> {
    let keys = task.read(move |task, _| tls_clients(task, shard)).await?;
    let mut removed = 0;
    for keys in keys.chunks(MAX_KEYS) {
        let rows = v1::ForgetInGroupZero { tls_clients: keys.to_vec(), ..Default::default() };
        removed += remove(task, rows, keys.len() as u64).await?;
    }
    Ok(removed)
}

/// Handles the letters from `position` on, and returns the position at which to continue.
async fn forget_letters(
    task: &Forgetting,
    shard: ShardId,
    mut position: Vec<u8>,
    details: &mut v1::ForgetDetails,
) -> Result<Vec<u8>, Status> {
    let now_ms = task.proposer.groups.clock().wall_ms();
    let found = task.read(move |task, has_time| {
        let meta = task.proposer.groups.meta().store().reader();
        let mut letters: Vec<Letter> = Vec::new();
        loop {
            let (page, next) = forget::find_letters(&meta, shard, &position, &task.address, now_ms)?;
            letters.extend(page);
            position = next;
            if letters.len() >= ENOUGH_ROWS || !has_time() || position.is_empty() {
                return Ok((letters, position));
            }
        }
    });
    let (letters, next) = found.await?;
    let count = letters.len() as u64;
    // Each letter is younger than its message, so from here on the queue has all that have not left.
    task.confirm_leading().await?;
    let finished = task.read(move |task, _| {
        let queue = task.shard.store().reader();
        let mut rows = v1::ForgetInGroupZero::default();
        for letter in letters {
            if !letter.is_open(&queue)? {
                letter.add_to(&mut rows);
            }
        }
        Ok(rows)
    });
    let rows = finished.await?;
    let listed = (rows.certified.len() + rows.links.len()) as u64;
    details.letters = remove(task, rows, listed).await?;
    details.open_letters = count.saturating_sub(details.letters);
    Ok(next)
}

/// Commits the command for these `count` rows, and returns the number that it has changed.
async fn remove(task: &Forgetting, rows: v1::ForgetInGroupZero, count: u64) -> Result<u64, Status> {
    if task.is_dry_run || count == 0 {
        return Ok(count);
    }
    let op = Op::ForgetRecords(v1::ForgetRecordsOp { group_zero: Some(rows), ..task.command() });
    let counted: v1::Counted = Box::pin(task.proposer.ask(GroupId::META, op)).await?;
    Ok(counted.effective.into())
}
