//! Restoring the records of a group, row by row. Two rules keep them apart from what the fresh cluster
//! does itself:
//!
//! 1. Records are numbered by log index, and the new log begins low. So the group adds an offset to
//!    its indexes from now on, which lies above every number in the backup. The few records that it has
//!    numbered before move up by the same offset.
//! 2. Until its last row has arrived, the group refuses every command that would read or change these
//!    tables. Background tasks therefore cannot sweep, log or close anything that is incomplete.
use super::save;
use crate::{
    evidence,
    history::{
        daily_accounts::{self, restore as old_accounts},
        events::{self, EventWriter},
        refusals, webhooks,
    },
    letters::{self, certified, pickup},
    policy::suppressions,
    queue::message,
    records::clock,
    step::{ApplyContext, Effect, refused},
    tables::{InBackup, ReadTables, Table, TableError, WriteTables},
};
use prost::Message;
use sealane_records::v1::{self, command::Op, command_reply::Result as Answer, suppression_op::Change};
use sealane_types::{GroupId, MessageId};

/// The offset is a multiple of this, and exceeds the backup's numbers by at least as much. That keeps the
/// log index readable in a number, and allows for a salvage whose position is lost or out of date.
const OFFSET_STEP: u64 = 1_000_000_000;

/// Returns whether a group is still receiving the rows of a backup. Its records are then incomplete.
pub fn awaits_rows(t: &impl ReadTables) -> Result<bool, TableError> {
    Ok(clock(t)?.awaits_rows)
}

/// Returns whether a table is restored as rows. One that is backed up is, unless it is listed here.
pub fn has_rows(table: Table) -> bool {
    match table {
        // The new cluster has its own.
        Table::Node | Table::Placement | Table::Upload => false,
        // Other steps check these and restore them, from every kind of backup.
        Table::Clock | Table::Cluster | Table::Policy | Table::Revocation => false,
        Table::Message | Table::Recipient | Table::Dedupe => false,
        Table::Idempotency | Table::IdempotencyIndex => false,
        _ => table.handling().backup != InBackup::Never,
    }
}

/// Returns whether a record of a backup is restored as a row. The entries of the suppression lists
/// have a step of their own, which counts them.
pub fn is_row(table: Table, key: &[u8]) -> bool {
    has_rows(table) && (table != Table::Suppression || suppressions::is_position_key(key))
}

/// Prepares a fresh group for the rows of `source`.
pub(super) fn begin<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    source: v1::RestoreSource,
) -> Result<v1::RowsProgress, TableError> {
    let old = source.clock.unwrap_or_default();
    let highest = old.index_offset.saturating_add(source.index);
    let offset = (highest / OFFSET_STEP + 2).saturating_mul(OFFSET_STEP);
    for table in [Table::Audit, Table::TraceKey] {
        renumber(s.tables, table, offset)?;
    }
    // The backup's counters would not include what these tables have now.
    for table in [Table::Throttle, Table::StsPolicy] {
        for (key, _) in s.tables.scan(table, b"", b"", usize::MAX)? {
            s.tables.delete(table, &key);
        }
    }
    s.clock.index_offset = offset;
    s.clock.awaits_rows = true;
    s.clock.finished = old.finished;
    s.clock.traffic = old.traffic.or(s.clock.traffic);
    if let Some(range) = old.events {
        s.clock.events = Some(range);
        s.events = Some(EventWriter::new(range));
    }
    // DailyAccounts that were still counting older mail have no closed day yet, so new ones lose nothing.
    let open_books = old.books.filter(|accounts| accounts.recount_from.is_none());
    let progress = v1::RowsProgress {
        policy_revision: source.policy_revision,
        continues_books: open_books.is_some(),
        continues_events: old.events.is_some(),
        ..Default::default()
    };
    match open_books {
        Some(open) => old_accounts::adopt(s, open)?,
        None if source.is_added => old_accounts::backdate(s.tables)?,
        None => {}
    }
    Ok(progress)
}

/// Adds `offset` to the keys of a table, which are log indexes.
fn renumber(t: &mut impl WriteTables, table: Table, offset: u64) -> Result<(), TableError> {
    for (key, value) in t.scan(table, b"", b"", usize::MAX)?.into_iter().rev() {
        if let Ok(index) = key.as_ref().try_into().map(u64::from_be_bytes) {
            t.delete(table, &key);
            t.put(table, &index.saturating_add(offset).to_be_bytes(), &value);
        }
    }
    Ok(())
}

/// Returns the reply to a command that a group cannot carry out while it awaits rows, or `None` if it
/// can. A command that is not listed here is refused.
pub(crate) fn intercept<T: WriteTables>(s: &mut ApplyContext<'_, T>, op: &Op) -> Result<Option<Answer>, TableError> {
    Ok(match op {
        Op::Restore(_) | Op::RestoreCluster(_) | Op::RecordClusterVersion(_) | Op::Audit(_) => None,
        Op::AllocateNode(_) | Op::ChangeNode(_) | Op::WantCopies(_) | Op::SetZone(_) => None,
        Op::InitCluster(_) | Op::GroupReport(_) | Op::ForgetReplica(_) => None,
        Op::ChangeRevocations(_) | Op::HoldDestination(_) | Op::SetPolicyOwners(_) => None,
        Op::Acme(_) | Op::Chunk(_) | Op::Abort(_) | Op::Recall(_) => None,
        Op::Suppression(o) if matches!(o.change, Some(Change::Restore(_))) => None,
        // A relay that still has the lost cluster's policy takes a refusal for permanent.
        Op::Enqueue(o) if s.group != GroupId::META => Some(message::abort(s, v1::AbortOp { id: o.id.clone() })?),
        _ => Some(refused("restore", "the records of a backup are being restored: let `sealane restore` finish")),
    })
}

/// Stores those of `o.rows` that the group does not have yet, and replies with the progress.
pub(super) fn store<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    mut r: v1::RestoreRecord,
    o: v1::RestoredRows,
) -> Result<Answer, TableError> {
    let Some(progress) = r.rows.as_mut() else {
        return Ok(refused("rows", "the restore was begun without records"));
    };
    if progress.is_complete {
        return Ok(Answer::Restore(r.into()));
    }
    let Some(known) = progress.received.checked_sub(o.first) else {
        return Ok(refused("rows.first", "would skip rows"));
    };
    let mut checked = Vec::new();
    for row in o.rows.into_iter().skip(usize::try_from(known).unwrap_or(usize::MAX)) {
        let table = u8::try_from(row.table).ok().and_then(Table::from_number);
        match table.filter(|table| is_row(*table, &row.key)) {
            Some(table) => checked.push((table, row)),
            None => return Ok(refused("rows.table", format!("{} has no rows", row.table))),
        }
    }
    for (table, row) in checked {
        store_row(s, progress, r.backup_at_ms, table, &row)?;
        restore_letter(s, table, &row.key, r.backup_at_ms, !r.hold.is_empty())?;
        progress.received += 1;
    }
    if o.is_last && s.group != GroupId::META {
        webhooks::forget_unknown_progress(s.tables, progress.policy_revision)?;
        if progress.continues_books {
            let period = v1::UnknownPeriod { from_ms: r.backup_at_ms, until_ms: s.now };
            old_accounts::note_unknown(s.tables, period)?;
        }
        complete(s, progress);
        daily_accounts::follow_time(s)?;
    }
    Ok(save(s, r))
}

fn store_row<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    progress: &v1::RowsProgress,
    backup_at_ms: u64,
    table: Table,
    row: &v1::RestoredRow,
) -> Result<(), TableError> {
    let is_stored = match table {
        Table::Refusal => return refusals::restore(s.tables, &row.key, &row.value),
        Table::Account | Table::ClosedDay => progress.continues_books,
        Table::EventConsumer | Table::WebhookProgress => progress.continues_events,
        // The range in a salvage can be older than its rows.
        Table::Event => events::is_within(&row.key, s.clock.events.unwrap_or_default()),
        Table::Certified => match v1::CertifiedRecord::decode(row.value.clone()) {
            // The log's rows precede these, because its table has a lower number.
            Ok(record) if certified::is_open(&record) => {
                return certified::restore_open(s, record, backup_at_ms, row.lacks_message);
            }
            decoded => decoded.is_ok(),
        },
        // Without its secret, a link is left out, so that a relay sends a new one.
        Table::Pickup if pickup::is_record_key(&row.key) => {
            let link = v1::PickupRecord::decode(row.value.clone());
            link.is_ok_and(|link| link.closed || link.registration.is_some_and(|r| !r.secret.is_empty()))
        }
        Table::TraceKey => {
            let key = v1::TraceKeyRecord::decode(row.value.clone());
            key.is_ok_and(|key| key.seed.is_empty() && evidence::public_key(&key).is_some())
        }
        _ => true,
    };
    if is_stored {
        s.tables.put(table, &row.key, &row.value);
    }
    Ok(())
}

/// Records the restore, and the hold of all restored mail, in the open letter of a stored row.
fn restore_letter<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    table: Table,
    key: &[u8],
    backup_at_ms: u64,
    is_held: bool,
) -> Result<(), TableError> {
    let recipient_key = match table {
        Table::Certified => Some(key),
        Table::Pickup => key.strip_prefix(pickup::removal::KEY_PREFIX),
        _ => None,
    };
    if let Some((id, &[high, low, ..])) = recipient_key.and_then(<[u8]>::split_first_chunk::<16>)
        && let Ok(id) = MessageId::from_slice(id)
        && letters::are_stored(s.tables)?
    {
        let mut steps = vec![letters::restored(backup_at_ms)];
        steps.extend(is_held.then(|| v1::LetterStep::from(v1::LetterStepKind::Held)));
        letters::take(s, id, u16::from_be_bytes([high, low]).into(), &steps)?;
    }
    Ok(())
}

/// Lets a group that has all its rows take every command again.
pub(super) fn complete<T>(s: &mut ApplyContext<'_, T>, progress: &mut v1::RowsProgress) {
    progress.is_complete = true;
    s.clock.awaits_rows = false;
    s.effects.push(Effect::Restored);
}
