//! Reading the event log. Entries may be applied between two reads of the tables, so a function
//! here never relies on an earlier read for what is still there.
use super::row::rows_after;
use crate::{
    records::clock,
    tables::{ReadTables, TableError},
};
use sealane_records::v1;

/// Maximum number of rows that are scanned at a time.
const SCAN_ROWS: usize = 64;
/// Size of the stored rows at which a page ends, in bytes.
const FULL_PAGE_BYTES: usize = 1 << 20;

/// Consecutive events of one shard.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct EventPage {
    /// The number of events between the requested position and `events` that are no longer kept.
    pub missed: u64,
    /// The events, oldest first. Those that `message forget` has erased are among them; see
    /// [`v1::Event::is_forgotten`].
    pub events: Vec<v1::Event>,
    /// The position from which to read the next page.
    pub position: u64,
}

/// Returns the range of the events that a group keeps, or `None` if it has no event log.
pub fn range(t: &impl ReadTables) -> Result<Option<v1::EventRange>, TableError> {
    Ok(clock(t)?.events)
}

/// Returns up to `limit` of the oldest events after the position `after`. A page of large events is
/// shorter, so only an empty one shows that there are no more.
pub fn read(t: &impl ReadTables, after: u64, limit: usize) -> Result<EventPage, TableError> {
    let mut page = read_stored(t, after, limit)?;
    for event in &mut page.events {
        event.recipients.retain(|recipient| !recipient.is_empty());
    }
    Ok(page)
}

/// Like [`read`], for a caller that refers to recipients by their numbers. One that `message forget`
/// has removed is an empty string here.
pub fn read_stored(t: &impl ReadTables, after: u64, limit: usize) -> Result<EventPage, TableError> {
    let range = range(t)?.unwrap_or_default();
    let mut page = EventPage { position: after.max(range.expired), ..EventPage::default() };
    let mut bytes = 0;
    'page: while page.position < range.last && page.events.len() < limit {
        let wanted = (limit - page.events.len()).min(SCAN_ROWS);
        let rows = rows_after(t, page.position, wanted)?;
        if rows.is_empty() && page.events.is_empty() {
            // A sweep has deleted all the rest since `range` was read.
            page.position = range.last;
        }
        if rows.is_empty() {
            break;
        }
        for row in rows {
            let (first, stored) = row.decode()?;
            let is_overtaken = first > page.position + 1 && !page.events.is_empty();
            if is_overtaken || page.events.len() == limit || bytes >= FULL_PAGE_BYTES {
                break 'page;
            }
            bytes += row.bytes();
            for (sequence, event) in (first..).zip(stored.events) {
                if sequence > page.position && page.events.len() < limit {
                    page.position = sequence;
                    page.events.push(v1::Event { sequence, at_ms: stored.at_ms, ..event });
                }
            }
        }
    }
    page.missed = page.position - after - page.events.len() as u64;
    Ok(page)
}

/// Returns a position after which lie all kept events of `at_ms` or later. Earlier events lie after
/// it only if a leader's clock was behind the group's time.
pub fn position_at(t: &impl ReadTables, at_ms: u64) -> Result<u64, TableError> {
    let range = range(t)?.unwrap_or_default();
    let mut low = range.expired;
    let mut high = range.last;
    while low < high {
        let middle = low + (high - low) / 2;
        match rows_after(t, middle, 1)?.first() {
            Some(row) if row.written_ms < at_ms => low = row.last,
            _ => high = middle,
        }
    }
    Ok(low)
}
