//! Restoring a backup into a fresh cluster, entry by entry.
//!
//! ```text
//!  group 0   begin ───────────────────► rows ─► policy ──────────────────────────► end
//!  a shard         open ─► rows ─► last row            fates ─► messages ─► keys ─► close
//! ```
//!
//! Only a backup of all records has rows. They are copied as they are, and `rows.rs` says how they are
//! kept apart from what the fresh cluster does meanwhile. Every step is idempotent, and each group
//! records its progress, so an interrupted restore can be resumed.
pub(crate) mod cluster;
mod rows;
pub(crate) mod shard;
mod source;

pub(crate) use rows::intercept;
pub use rows::{awaits_rows, has_rows, is_row};
pub(crate) use source::rewind;
pub use source::{backup_at_ms, reach_of, source_of};

use crate::{
    queries,
    records::{RESTORE, put},
    step::{ApplyContext, refused},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use sealane_records::v1::{
    self, command_reply::Result as Answer, restore_record::State as Progress,
};

/// The cluster version from which a backup can hold all records.
pub const ALL_RECORDS_VERSION: u32 = 14;
/// Length of the digest that identifies a backup, in bytes.
const DIGEST: usize = 32;

/// How long after its beginning an unfinished restore of messages counts as abandoned, in milliseconds.
const ABANDONED_AFTER_MS: u64 = 24 * 3_600_000;

/// Returns whether the cluster whose group 0 is `meta` is still to get records or messages from a backup.
pub fn is_unfinished(meta: &impl ReadTables, now_ms: u64) -> Result<bool, TableError> {
    let is_recent =
        |r: &v1::RestoreRecord| now_ms.saturating_sub(r.begun_at_ms) < ABANDONED_AFTER_MS;
    let record = queries::restore(meta)?.filter(is_recent);
    Ok(record.is_some_and(|r| r.state() == Progress::Restoring) || awaits_rows(meta)?)
}

fn save<T: WriteTables>(s: &mut ApplyContext<'_, T>, record: v1::RestoreRecord) -> Answer {
    put(s.tables, Table::Cluster, RESTORE, &record);
    Answer::Restore(record.into())
}

/// Returns the group's restore record, or a refusal if no restore of `backup` was begun here.
fn under_way<T: WriteTables>(
    s: &ApplyContext<'_, T>,
    backup: &[u8],
) -> Result<Result<v1::RestoreRecord, Answer>, TableError> {
    Ok(match queries::restore(s.tables)? {
        Some(r) if r.backup == backup => Ok(r),
        Some(_) => Err(refused("backup", "another backup was restored here")),
        None => Err(refused("backup", "its restore was not begun here")),
    })
}

/// Begins a restore, or replies with the existing record if the same restore was already begun.
/// `fresh` holds the refusal to give if the group is already in use.
fn begin<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    backup: bytes::Bytes,
    o: v1::RestoreOpen,
    fresh: Result<(), Answer>,
) -> Result<Answer, TableError> {
    if backup.len() != DIGEST {
        return Ok(refused("backup", format!("needs {DIGEST} bytes")));
    }
    if let Some(r) = queries::restore(s.tables)? {
        return Ok(if r.backup != backup {
            refused("backup", "another backup was restored here")
        } else if r.hold != o.hold {
            refused("hold", format!("the restore was begun with {:?}", r.hold))
        } else {
            Answer::Restore(r.into())
        });
    }
    if let Err(a) = fresh {
        return Ok(a);
    }
    let rows = o.source.map(|source| rows::begin(s, source)).transpose()?;
    let record = v1::RestoreRecord {
        backup,
        backup_at_ms: o.backup_at_ms,
        rows,
        state: Progress::Restoring.into(),
        source_cluster: o.source_cluster,
        begun_at_ms: s.now,
        hold: o.hold,
        ..Default::default()
    };
    Ok(save(s, record))
}
