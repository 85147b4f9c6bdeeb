//! Read access to a shard's queued, finished and refused mail as one set, for searches.
use crate::{
    history::{self, look_up::of_waiting, refusals},
    queries,
    records::get,
    tables::{ReadTables, Table, TableError},
};
use bytes::Bytes;
use sealane_records::v1;
use sealane_types::MessageId;
use std::ops::Range;

/// Number of rows that are read at a time.
pub(crate) const PAGE: usize = 500;
/// Bytes of a message id.
pub(crate) const ID_BYTES: usize = 16;
/// The difference between two ids, read as numbers, that were made one second apart.
const ONE_SECOND: u128 = 1000 << 72;

/// Returns the history of a finished or queued message, without its id and its steps.
pub fn message(t: &impl ReadTables, id: MessageId) -> Result<Option<v1::MessageHistory>, TableError> {
    // Most messages have finished, and then take one look-up.
    if let Some(finished) = get(t, Table::History, id.as_bytes())? {
        return Ok(Some(finished));
    }
    match queries::message(t, id)? {
        Some(queued) => Ok(Some(of_waiting(queued))),
        // It may have finished since the first look-up.
        None => get(t, Table::History, id.as_bytes()),
    }
}

/// Returns the ids of all finished messages and refusals, in no order. Messages that are retained
/// only for their trace records are left out, since nothing limits their number.
pub fn ended_ids(t: &impl ReadTables) -> Result<Vec<MessageId>, TableError> {
    let (finished_start, finished_end) = history::finished_keys(t)?;
    let mut ids = Vec::new();
    for (table, mut start, end) in [
        (Table::HistoryIndex, finished_start, finished_end),
        (Table::Refusal, refusals::FIRST_KEY.to_vec(), Vec::new()),
    ] {
        loop {
            let rows = t.scan(table, &start, &end, PAGE)?;
            for (key, _) in &rows {
                ids.push(id_at_end(table, key)?);
            }
            match next_start(&rows, PAGE) {
                Some(next) => start = next,
                None => break,
            }
        }
    }
    Ok(ids)
}

/// Returns the ids of the newest few hundred queued messages in `range`, in no order, and the id down
/// to which the range was examined, inclusive. That id is below the end of a range that is not empty.
///
/// Tables can only be scanned forwards. So this scans windows that move backwards and double in
/// width, and bisects the first window that holds more than a page.
pub fn newest_queued_ids(
    t: &impl ReadTables,
    range: &Range<MessageId>,
) -> Result<(Vec<MessageId>, MessageId), TableError> {
    let table = Table::Message;
    let lowest = u128::from_be_bytes(*range.start.as_bytes());
    let mut end = u128::from_be_bytes(*range.end.as_bytes());
    let mut ids = Vec::new();
    let mut width = ONE_SECOND;
    let mut is_bisecting = false;
    while end > lowest && width > 0 && ids.len() < PAGE / 2 {
        let start = end.saturating_sub(width).max(lowest);
        let rows = t.scan(table, &start.to_be_bytes(), &end.to_be_bytes(), PAGE)?;
        if rows.len() == PAGE {
            width = (end - start) / 2;
            is_bisecting = true;
            continue;
        }
        for (key, _) in &rows {
            ids.push(id_at_end(table, key)?);
        }
        end = start;
        width = if is_bisecting { width / 2 } else { width.saturating_mul(2) };
    }
    Ok((ids, id_at_end(table, &end.to_be_bytes())?))
}

/// Returns the key at which a scan for `limit` rows continues after `rows`, or `None` if they were the
/// last.
pub(crate) fn next_start(rows: &[(Bytes, Bytes)], limit: usize) -> Option<Vec<u8>> {
    let (last, _) = rows.last().filter(|_| rows.len() == limit)?;
    Some([&last[..], &[0]].concat())
}

fn id_at_end(table: Table, key: &[u8]) -> Result<MessageId, TableError> {
    let (_, id) = key.split_at(key.len().saturating_sub(ID_BYTES));
    MessageId::from_slice(id).map_err(|e| TableError { table, reason: e.to_string() })
}
