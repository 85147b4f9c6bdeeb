//! Named positions in the event log. A consumer is a task of the shard's leader that must see every
//! event, so its position holds back the expiry by age, and a new leader resumes from it.
use crate::{
    records::{decode, get, put},
    step::{ApplyContext, refused},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use sealane_records::v1::{self, EventConsumerRecord, command_reply::Result as Answer};
use std::collections::BTreeMap;

const TABLE: Table = Table::EventConsumer;
const MAX_CONSUMERS: usize = 2000;
const MAX_NAME_BYTES: usize = 512;

/// Returns the position of the consumer `name`, if it exists. Events after that position may have
/// expired all the same.
pub fn consumer(t: &impl ReadTables, name: &str) -> Result<Option<u64>, TableError> {
    let record: Option<EventConsumerRecord> = get(t, TABLE, name.as_bytes())?;
    Ok(record.map(|record| record.position))
}

/// Returns the positions of all consumers by their names.
pub fn consumers(t: &impl ReadTables) -> Result<BTreeMap<String, u64>, TableError> {
    let mut positions = BTreeMap::new();
    for (name, value) in t.scan(TABLE, b"", b"", MAX_CONSUMERS)? {
        let record: EventConsumerRecord = decode(TABLE, value)?;
        positions.insert(String::from_utf8_lossy(&name).into_owned(), record.position);
    }
    Ok(positions)
}

/// Creates, advances or removes a consumer, and replies with 1 if that changed anything. The
/// position never moves backwards, so that a delayed command does no harm, and never past the last
/// event.
pub(crate) fn move_consumer<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: &v1::MoveEventConsumerOp,
) -> Result<Answer, TableError> {
    if o.name.is_empty() || o.name.len() > MAX_NAME_BYTES {
        let reason = format!("must have 1 to {MAX_NAME_BYTES} bytes");
        return Ok(refused("move_event_consumer.name", reason));
    }
    let before = consumer(s.tables, &o.name)?;
    let position = o.position.min(s.clock.events.unwrap_or_default().last);
    let after = before.max(Some(position)).filter(|_| !o.remove);
    if before.is_none() && after.is_some() && consumers(s.tables)?.len() >= MAX_CONSUMERS {
        let reason = format!("a shard has at most {MAX_CONSUMERS} consumers");
        return Ok(refused("move_event_consumer.name", reason));
    }
    let key = o.name.as_bytes();
    match after {
        _ if after == before => {}
        Some(position) => put(s.tables, TABLE, key, &EventConsumerRecord { position }),
        None => s.tables.delete(TABLE, key),
    }
    Ok(Answer::Counted(v1::Counted { effective: u32::from(after != before), accepted: Vec::new() }))
}
