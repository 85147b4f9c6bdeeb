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
mod caveats;
pub(crate) mod cluster;
mod rows;
pub(crate) mod shard;
mod source;

pub use caveats::caveats;
pub(crate) use rows::intercept;
pub use rows::{awaits_rows, has_rows, is_row};
pub(crate) use source::rewind;
pub use source::{backup_at_ms, reach_of, source_of};

use crate::{
    cluster_version::reached,
    queries,
    records::{RESTORE, put},
    step::{ApplyContext, refused},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use sealane_records::{
    gates,
    v1::{self, command_reply::Result as Answer, restore_record::State as Progress},
};

/// Length of the digest that identifies a backup, in bytes.
const DIGEST: usize = 32;

/// Returns whether a group is still to get records or messages from a backup. Group 0 answers for the
/// whole cluster. Time ends no restore: only its last step does, or an administrator who abandons it.
///
/// It is false below [`gates::ALL_RECORDS`], because older replicas know no rule that depends on it.
pub fn is_unfinished(t: &impl ReadTables) -> Result<bool, TableError> {
    let is_restoring = queries::restore(t)?.is_some_and(|r| r.state() == Progress::Restoring);
    Ok(is_restoring && reached(t)? >= gates::ALL_RECORDS)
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
        Some(r) if r.backup != backup => Err(refused("backup", "another backup was restored here")),
        Some(r) if r.state() == Progress::Abandoned => Err(refused("backup", "its restore was abandoned")),
        Some(r) => Ok(r),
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
    if queries::restore(s.tables)?.is_some() {
        return Ok(match under_way(s, &backup)? {
            Ok(r) if r.hold == o.hold => Answer::Restore(r.into()),
            Ok(r) => refused("hold", format!("the restore was begun with {:?}", r.hold)),
            Err(refusal) => refusal,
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
