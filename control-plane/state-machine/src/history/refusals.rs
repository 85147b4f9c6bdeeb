//! The records of mail that relays rejected or deferred. Anyone can cause one, so their size and
//! number are bounded, and the oldest give way. No decision about mail depends on them.
//!
//! | key | value |
//! |---|---|
//! | empty | `RefusalCounts` |
//! | id | `RefusalRecord` |
use crate::{
    history::traffic,
    records::{get, put},
    step::{ApplyContext, Effect, parse_id, refused},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use prost::Message;
use sealane_records::v1::{self, RefusalCounts, RefusalRecord, command_reply::Result as Answer};
use sealane_types::MessageId;

const TABLE: Table = Table::Refusal;
/// A key that lies behind that of the counts, and before every id.
pub(crate) const FIRST_KEY: &[u8] = &[0];
/// Maximum number of records that one batch evicts. It exceeds the size of a batch, so that the
/// table shrinks when its limit is lowered.
const MAX_EVICTED: usize = 2 * RefusalRecord::MAX_BATCH;

/// Returns the refusal with this id.
pub fn refusal(t: &impl ReadTables, id: MessageId) -> Result<Option<RefusalRecord>, TableError> {
    get(t, TABLE, id.as_bytes())
}

/// Returns the number of refusals that were not stored, or 0 if the latest of them is older than
/// `since_ms`. The count begins anew when the history no longer reaches back to any of them.
pub fn dropped(t: &impl ReadTables, since_ms: u64) -> Result<u64, TableError> {
    let counts = counts(t)?;
    let is_recent = counts.last_dropped_at_ms >= since_ms;
    Ok(if is_recent { counts.dropped } else { 0 })
}

fn counts(t: &impl ReadTables) -> Result<RefusalCounts, TableError> {
    Ok(get(t, TABLE, b"")?.unwrap_or_default())
}

/// Stores the refusals of a batch that are new, and replies with their number.
pub(crate) fn record<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: v1::RecordRefusalsOp,
) -> Result<Answer, TableError> {
    if o.refusals.len() > RefusalRecord::MAX_BATCH {
        return Ok(refused("record_refusals.refusals", "too many"));
    }
    let mut counts = counts(s.tables)?;
    let mut stored = 0_u32;
    let mut dropped = o.dropped;
    let mut is_repeated = false;
    for refusal in o.refusals {
        let fits = refusal.encoded_len() <= RefusalRecord::MAX_BYTES;
        let Some(id) = parse_id(s, &refusal.id).ok().filter(|_| fits) else {
            dropped = dropped.saturating_add(1);
            continue;
        };
        if s.tables.get(TABLE, id.as_bytes())?.is_some() {
            is_repeated = true;
            continue;
        }
        put(s.tables, TABLE, id.as_bytes(), &refusal);
        s.effects.push(Effect::Refused(id));
        if refusal.id < counts.first {
            counts.first = refusal.id;
        }
        counts.records += 1;
        stored += 1;
    }
    // The first copy of a repeated batch has counted what it left out.
    let dropped = if is_repeated { 0 } else { dropped };
    if dropped > 0 {
        counts.dropped = counts.dropped.saturating_add(dropped);
        counts.last_dropped_at_ms = s.latest;
    }
    traffic::count_refusals(s, dropped.saturating_add(stored.into()));
    let surplus = counts.records.saturating_sub(o.max_records);
    let surplus = usize::try_from(surplus).map_or(MAX_EVICTED, |n| n.min(MAX_EVICTED));
    delete_oldest(s, &mut counts, surplus, u64::MAX)?;
    put(s.tables, TABLE, b"", &counts);
    Ok(Answer::Counted(v1::Counted { effective: stored, accepted: Vec::new() }))
}

/// Stores a row from a backup. Refusals are counted again, because this shard may have refusals of its own.
pub(crate) fn restore(t: &mut impl WriteTables, key: &[u8], value: &[u8]) -> Result<(), TableError> {
    let mut counts = counts(t)?;
    if key.is_empty() {
        let restored = RefusalCounts::decode(value).unwrap_or_default();
        counts.dropped = counts.dropped.saturating_add(restored.dropped);
        counts.last_dropped_at_ms = counts.last_dropped_at_ms.max(restored.last_dropped_at_ms);
    } else if t.get(TABLE, key)?.is_none() {
        t.put(TABLE, key, value);
        counts.records += 1;
        counts.first.clear();
    }
    put(t, TABLE, b"", &counts);
    Ok(())
}

/// Deletes up to `limit` refusals from before `before_ms`, and returns their number. It writes
/// nothing in a shard that never had a refusal, so older cluster versions sweep alike.
pub(crate) fn sweep<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    before_ms: u64,
    limit: usize,
) -> Result<u32, TableError> {
    let before_ms = before_ms.min(s.latest);
    let old = counts(s.tables)?;
    let mut counts = old.clone();
    if counts.last_dropped_at_ms < before_ms {
        counts.dropped = 0;
    }
    let deleted = delete_oldest(s, &mut counts, limit, before_ms)?;
    if counts != old {
        put(s.tables, TABLE, b"", &counts);
    }
    Ok(deleted)
}

fn delete_oldest<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    counts: &mut RefusalCounts,
    limit: usize,
    before_ms: u64,
) -> Result<u32, TableError> {
    if limit == 0 || counts.records == 0 {
        return Ok(0);
    }
    // Begin at `first`, to skip the tombstones of earlier deletions.
    let start = FIRST_KEY.max(&counts.first[..]);
    let rows = s.tables.scan(TABLE, start, b"", limit)?;
    let mut deleted = 0;
    for (key, _) in rows {
        let id = MessageId::from_slice(&key).map_err(|e| TableError { table: TABLE, reason: e.to_string() })?;
        if id.time_ms() >= before_ms {
            break;
        }
        delete(s, counts, id);
        counts.first = key;
        deleted += 1;
    }
    Ok(deleted)
}

fn delete<T: WriteTables>(s: &mut ApplyContext<'_, T>, counts: &mut RefusalCounts, id: MessageId) {
    s.tables.delete(TABLE, id.as_bytes());
    s.effects.push(Effect::Forgotten(id));
    counts.records = counts.records.saturating_sub(1);
}

/// Deletes one refusal ahead of its time, and returns whether it existed.
pub(crate) fn remove<T: WriteTables>(s: &mut ApplyContext<'_, T>, id: MessageId) -> Result<bool, TableError> {
    if s.tables.get(TABLE, id.as_bytes())?.is_none() {
        return Ok(false);
    }
    let mut counts = counts(s.tables)?;
    delete(s, &mut counts, id);
    put(s.tables, TABLE, b"", &counts);
    Ok(true)
}
