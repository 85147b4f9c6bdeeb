//! Removes an address from one part of a shard. The parts follow one another:
//!
//! ```text
//!  records ─► events ─► group 0
//! ```
//!
//! The events follow the records, so that those of a message that leaves the queue meanwhile are not
//! missed. [`sealane_state_machine::history::forget`] decides what each row loses.
mod events;
mod group_zero;
mod records;

use super::invalid;
use crate::{
    members::proposer::Proposer,
    raft::{Group, ProposeError, unreadable},
    service::{backup::restore::check_finished, evidence::check_complete},
};
use bytes::Bytes;
use sealane_runtime::blocking;
use sealane_search::Address;
use sealane_state_machine::{TableError, history::forget::Granularity};
use sealane_types::subject_text;
use sealane_wire::{
    gates,
    v1::{self, command::Op},
};
use std::time::Duration;
use tokio::time::timeout;
use tonic::Status;

/// How long one request reads, in milliseconds.
const READ_BUDGET_MS: u64 = 2000;
/// The number of rows at which a request stops reading, and changes them.
const ENOUGH_ROWS: usize = 500;
/// Timeout for confirming the leadership, and for committing one entry.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(5);

/// The first byte of a position in the event log, and in group 0. Positions among the records begin
/// with a small number.
const EVENTS: u8 = 0xe0;
const GROUP_ZERO: u8 = 0xe1;

/// A validated request.
#[derive(Debug, Clone)]
struct Forgetting {
    shard: Group,
    proposer: Proposer,
    address: Address,
    is_dry_run: bool,
    actor: String,
    reason: String,
}

pub(super) async fn run(
    shard: Group,
    proposer: Proposer,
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
    let task = Forgetting { shard, proposer, address, is_dry_run: forget.dry_run, actor, reason };
    task.confirm_leading().await?;
    check_finished(&task.proposer.groups.meta(), "the address could come back")?;
    // This node's replica of group 0 may not know of the restore yet.
    blocking::in_place(|| check_complete(&task.shard.store().reader()))?;
    let granularity = task.granularity().await?;
    let mut reply = match &request.position[..] {
        [GROUP_ZERO, position @ ..] => Box::pin(group_zero::run(&task, position)).await?,
        [EVENTS, after @ ..] => {
            let mut reply = Box::pin(events::run(&task, after, granularity)).await?;
            if reply.position.is_empty() && request.with_group_zero {
                reply.position = vec![GROUP_ZERO].into();
            }
            reply
        }
        position => Box::pin(records::run(&task, position, granularity)).await?,
    };
    reply.details.get_or_insert_default().needs_upgrade |= granularity == Granularity::Whole;
    Ok(reply)
}

/// Returns the command that changes nothing, and that a group refuses if a member cannot redact.
fn require_redaction() -> Op {
    let version = gates::REDACTION;
    Op::RecordClusterVersion(v1::RecordClusterVersionOp { version })
}

impl Forgetting {
    /// Fails unless this replica has all that the shard has committed. One that lags could miss
    /// records, and would still report success.
    async fn confirm_leading(&self) -> Result<(), Status> {
        match timeout(QUORUM_TIMEOUT, self.shard.confirm_leading()).await {
            Ok(Ok(())) => Ok(()),
            _ => Err(Status::unavailable(
                "the shard has no leader with a quorum: try again when most of its nodes are up",
            )),
        }
    }

    /// Finds out whether the shard can redact. Its log may not show that yet right after an upgrade,
    /// and a record that is deleted whole cannot be brought back.
    async fn granularity(&self) -> Result<Granularity, Status> {
        let recorded = self.shard.recorded_version();
        if recorded.is_ok_and(|version| version >= gates::REDACTION) {
            return Ok(Granularity::Parts);
        }
        match self.commit(require_redaction()).await {
            Ok(_) => Ok(Granularity::Parts),
            Err(older) if older.code() == tonic::Code::FailedPrecondition => Ok(Granularity::Whole),
            Err(status) => Err(status),
        }
    }

    /// Commits a command to the shard.
    async fn commit(&self, op: Op) -> Result<v1::Counted, Status> {
        let proposal = Box::pin(self.shard.propose(op, Bytes::new()));
        match timeout(QUORUM_TIMEOUT, proposal).await {
            Ok(Ok(committed)) => Ok(committed.answer()?),
            Ok(Err(ProposeError::Older(why))) => Err(Status::failed_precondition(why)),
            Ok(Err(error)) => Err(Status::unavailable(error.to_string())),
            Err(_) => Err(Status::unavailable("the shard has no quorum")),
        }
    }

    /// Returns the command for records, without any.
    fn command(&self) -> v1::ForgetRecordsOp {
        v1::ForgetRecordsOp { actor: self.actor.clone(), reason: self.reason.clone(), ..Default::default() }
    }

    /// Runs `read` on a blocking thread. Its second argument tells whether it may go on reading.
    async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Self, &dyn Fn() -> bool) -> Result<T, TableError> + Send + 'static,
    ) -> Result<T, Status> {
        let task = self.clone();
        let clock = self.proposer.groups.shared_clock();
        let found = blocking::run(move || {
            let deadline_ms = clock.steady_ms() + READ_BUDGET_MS;
            read(&task, &|| clock.steady_ms() < deadline_ms)
        });
        let found = found.await.map_err(|e| Status::internal(e.to_string()))?;
        found.map_err(unreadable)
    }
}
