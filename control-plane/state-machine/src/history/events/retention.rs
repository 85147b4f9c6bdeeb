//! The two ways in which events leave the log: the oldest expire, and those that name a person are
//! erased in place.
use super::{MAX_FORGOTTEN, consumers, row::rows_after};
use crate::{
    records::texts,
    step::{ApplyContext, refused},
    tables::{Table, TableError, WriteTables},
};
use prost::Message;
use sealane_records::v1::{self, command_reply::Result as Answer};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of rows that a sweep scans at a time.
const SCAN_ROWS: usize = 100;

fn counted(effective: u32) -> Answer {
    Answer::Counted(v1::Counted { effective, accepted: Vec::new() })
}

/// Deletes the oldest rows while they are too old or too many, and replies with their number. The
/// cut-off times are capped by the group's time, whatever the leader's clock says.
pub(crate) fn sweep<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::SweepEventsOp) -> Result<Answer, TableError> {
    let mut range = s.clock.events.unwrap_or_default();
    let passed = consumers(s.tables)?.into_values().min().unwrap_or(u64::MAX);
    let mut deleted = 0;
    'sweep: loop {
        // Beginning at the first kept event skips the tombstones of earlier sweeps.
        let rows = rows_after(s.tables, range.expired, SCAN_ROWS)?;
        for row in &rows {
            let before_ms = if row.last <= passed { o.before_ms } else { o.held_before_ms };
            let is_old = row.written_ms < before_ms.min(s.latest);
            let newer = range.last.saturating_sub(row.last);
            let is_surplus = o.max_events > 0 && newer >= o.max_events;
            if deleted == o.limit || !(is_old || is_surplus) {
                break 'sweep;
            }
            s.tables.delete(Table::Event, &row.key());
            range.expired = row.last;
            deleted += 1;
        }
        if rows.len() < SCAN_ROWS {
            break;
        }
    }
    if deleted > 0 {
        s.clock.events = Some(range);
    }
    Ok(counted(deleted))
}

/// Replaces events by empty ones, so that the sequence keeps no trace of their content and has no
/// gap, and redacts others. Replies with the number of replaced events that had any content.
pub(crate) fn forget<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: &v1::ForgetEventsOp,
) -> Result<Answer, TableError> {
    if o.sequences.len() + o.redactions.len() > MAX_FORGOTTEN {
        return Ok(refused("forget_events.sequences", "too many"));
    }
    let expired = s.clock.events.unwrap_or_default().expired;
    let sequences: BTreeSet<u64> = o.sequences.iter().copied().collect();
    let redactions: BTreeMap<u64, &v1::EventRedaction> = o.redactions.iter().map(|r| (r.sequence, r)).collect();
    let changed: BTreeSet<&u64> = sequences.iter().chain(redactions.keys()).collect();
    let mut position = expired;
    let mut erased = 0;
    for sequence in changed {
        if *sequence <= position {
            continue;
        }
        let Some(row) = rows_after(s.tables, sequence - 1, 1)?.pop() else {
            break;
        };
        let (first, mut stored) = row.decode()?;
        for (sequence, event) in (first..).zip(&mut stored.events) {
            if sequences.contains(&sequence) && !event.is_forgotten() {
                *event = v1::Event::default();
                erased += 1;
            } else if let Some(part) = redactions.get(&sequence) {
                redact(event, part);
            }
        }
        s.tables.redact(Table::Event, &row.key(), &stored.encode_to_vec());
        position = row.last;
    }
    Ok(counted(erased))
}

fn redact(event: &mut v1::Event, o: &v1::EventRedaction) {
    texts::remove(texts::of_event(event), &o.texts);
    for number in &o.recipients {
        if let Some(recipient) = event.recipients.get_mut(*number as usize) {
            recipient.clear();
        }
    }
}
