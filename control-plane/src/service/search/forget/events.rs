//! Finds the events that name an address in a part of a shard's log, and has them erased.
use super::{READ_BUDGET_MS, with_quorum};
use crate::{raft::Group, service::search::unreadable};
use bytes::Bytes;
use sealane_runtime::{blocking, clock::Clock};
use sealane_search::Address;
use sealane_state::{ReadTables, Table, TableError, events};
use sealane_wire::v1::{self, command::Op, command_reply::Result as Answer};
use std::sync::Arc;
use tonic::Status;

/// The first byte of a position in the event log. Positions among the records begin with a small
/// number.
const MARKER: u8 = 0xe0;
/// The number of events that are read at a time, and of matches at which a request stops reading.
/// One command can thus take all matches.
const PAGE: usize = events::MAX_FORGOTTEN / 2;

pub(super) fn encode_position(after: u64) -> Vec<u8> {
    [MARKER].into_iter().chain(after.to_be_bytes()).collect()
}

/// Returns the position in the event log that a request names, or `None` if it names another.
pub(super) fn decode_position(position: &[u8]) -> Option<u64> {
    let after = position.strip_prefix(&[MARKER])?;
    after.try_into().ok().map(u64::from_be_bytes)
}

pub(super) async fn run(
    group: Group,
    clock: Arc<Clock>,
    address: Address,
    after: u64,
    is_dry_run: bool,
) -> Result<v1::ForgetInShardReply, Status> {
    let tables = group.store().reader();
    let found = blocking::run(move || find(&tables, &clock, &address, after)).await;
    let found = found.map_err(|e| Status::internal(e.to_string()))?;
    let (sequences, next) = found.map_err(unreadable)?;
    let mut erased = sequences.len() as u64;
    if !is_dry_run && !sequences.is_empty() {
        let op = Op::ForgetEvents(v1::ForgetEventsOp { sequences });
        let committed = with_quorum(group.propose(op, Bytes::new())).await?;
        let Some(Answer::Counted(done)) = committed.reply.result else {
            return Err(Status::internal("unexpected answer of the state machine"));
        };
        erased = done.effective.into();
    }
    Ok(v1::ForgetInShardReply {
        events: erased,
        position: next.map(encode_position).unwrap_or_default().into(),
        ..Default::default()
    })
}

/// Returns the sequence numbers of the next events to erase, and the position at which to continue
/// unless the log has ended. The events of queued messages stay, like those messages.
fn find(
    tables: &impl ReadTables,
    clock: &Clock,
    address: &Address,
    mut after: u64,
) -> Result<(Vec<u64>, Option<u64>), TableError> {
    let deadline_ms = clock.steady_ms() + READ_BUDGET_MS;
    let mut sequences = Vec::new();
    loop {
        let page = events::read(tables, after, PAGE)?;
        if page.position == after {
            return Ok((sequences, None));
        }
        after = page.position;
        for event in page.events.iter().filter(|e| address.is_party_to_event(e)) {
            if tables.get(Table::Message, &event.id)?.is_none() {
                sequences.push(event.sequence);
            }
        }
        if sequences.len() >= PAGE || clock.steady_ms() >= deadline_ms {
            return Ok((sequences, Some(after)));
        }
    }
}
