//! Finds the records that name an address in a part of a shard, and has them deleted.
//!
//! It reads the tables and not the search index, because those also hold the messages that are
//! retained only for their trace records. The events come last, so that those of a message that
//! leaves the queue meanwhile are not missed.
mod events;

use super::{invalid, unreadable};
use crate::raft::{Group, ProposeError};
use bytes::Bytes;
use sealane_runtime::{blocking, clock::Clock};
use sealane_search::Address;
use sealane_state::{TableError, mail_records};
use sealane_types::subject_text;
use sealane_wire::v1::{self, command::Op, command_reply::Result as Answer};
use std::{sync::Arc, time::Duration};
use tokio::time::timeout;
use tonic::Status;

/// How long one request reads, in milliseconds.
const READ_BUDGET_MS: u64 = 2000;
/// The number of records at which a request stops reading, and deletes them.
const ENOUGH_RECORDS: usize = 500;
/// Timeout for confirming the leadership, and for committing one entry.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(5);

/// The records that were found in a part of a shard.
#[derive(Debug, Default)]
struct Found {
    ids: Vec<Bytes>,
    queued: u64,
    /// Where the next part begins. Empty after the last.
    position: Vec<u8>,
}

pub(super) async fn run(
    group: Group,
    clock: Arc<Clock>,
    request: v1::ForgetInShardRequest,
    actor: String,
) -> Result<v1::ForgetInShardReply, Status> {
    let forget = request.forget.unwrap_or_default();
    let address = Address::parse(&forget.address).map_err(invalid)?;
    // Like a subject, a reason is one bounded line of visible text.
    let reason = subject_text(&forget.reason);
    if address.occurs_in(&reason) {
        return Err(Status::invalid_argument(
            "reason: the audit trail keeps it for ever, so it must not name the address",
        ));
    }
    // A replica that lags could miss records, and would still report success.
    let confirmed = timeout(QUORUM_TIMEOUT, group.confirm_leading()).await;
    if !matches!(confirmed, Ok(Ok(()))) {
        return Err(Status::unavailable(
            "the shard has no leader with a quorum: try again when most of its nodes are up",
        ));
    }
    if let Some(after) = events::decode_position(&request.position) {
        return events::run(group, clock, address, after, forget.dry_run).await;
    }
    let (read, position) = (group.clone(), request.position.to_vec());
    let found = blocking::run(move || find(&read, &clock, &address, position)).await;
    let found = found.map_err(|e| Status::internal(e.to_string()))?;
    let found = found.map_err(unreadable)?;
    let removed = if forget.dry_run {
        found.ids.len() as u64
    } else if found.ids.is_empty() && !found.position.is_empty() {
        0
    } else {
        // The last part of a shard is committed even without ids, so that every run is audited.
        let ids = found.ids;
        delete(&group, v1::ForgetRecordsOp { ids, actor, reason }).await?
    };
    let position = if found.position.is_empty() {
        events::encode_position(0)
    } else {
        found.position
    };
    Ok(v1::ForgetInShardReply {
        removed,
        queued: found.queued,
        position: position.into(),
        events: 0,
    })
}

fn find(
    group: &Group,
    clock: &Clock,
    address: &Address,
    position: Vec<u8>,
) -> Result<Found, TableError> {
    let deadline_ms = clock.steady_ms() + READ_BUDGET_MS;
    let mut found = Found {
        position,
        ..Found::default()
    };
    loop {
        let (page, next) = mail_records::walk(&group.store().reader(), &found.position)?;
        found.position = next;
        let named = (page.iter()).filter(|mail| address.is_party_to(&mail.envelope, &mail.entry));
        for mail in named {
            if mail.is_queued {
                found.queued += 1;
            } else {
                found.ids.push(Bytes::copy_from_slice(mail.id.as_bytes()));
            }
        }
        let is_enough = found.ids.len() >= ENOUGH_RECORDS || clock.steady_ms() >= deadline_ms;
        if is_enough || found.position.is_empty() {
            return Ok(found);
        }
    }
}

/// Proposes the command at least once, and until it has handled all its ids. Returns the number of
/// deleted records.
async fn delete(group: &Group, mut op: v1::ForgetRecordsOp) -> Result<u64, Status> {
    let mut removed = 0;
    loop {
        let proposal = group.propose(Op::ForgetRecords(op.clone()), Bytes::new());
        let Some(Answer::Counted(done)) = with_quorum(proposal).await?.reply.result else {
            return Err(Status::internal("unexpected answer of the state machine"));
        };
        removed += u64::from(done.effective);
        op.ids.drain(..done.accepted.len());
        if op.ids.is_empty() {
            return Ok(removed);
        }
    }
}

async fn with_quorum<T>(work: impl Future<Output = Result<T, ProposeError>>) -> Result<T, Status> {
    match timeout(QUORUM_TIMEOUT, work).await {
        Ok(Ok(result)) => Ok(result),
        Ok(Err(ProposeError::Older(why))) => Err(Status::failed_precondition(why)),
        Ok(Err(error)) => Err(Status::unavailable(error.to_string())),
        Err(_) => Err(Status::unavailable("the shard has no quorum")),
    }
}
