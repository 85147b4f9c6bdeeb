//! What a restore has to know about the groups in a backup. `t` is always such a group.
use crate::{
    evidence::{batches, logged_batches},
    history::events,
    policy::suppressions,
    records::{clock, get},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use sealane_records::v1;

/// Describes a group that was backed up at the log index `index`.
pub fn source_of(t: &impl ReadTables, index: u64, policy_revision: u64) -> Result<v1::RestoreSource, TableError> {
    Ok(v1::RestoreSource { index, clock: get(t, Table::Clock, b"")?, is_added: false, policy_revision })
}

/// Returns up to when a backup that was begun at `created_at_ms` is known to have a group's changes. A
/// salvage is made long after the last of them.
pub fn backup_at_ms(t: &impl ReadTables, created_at_ms: u64) -> Result<u64, TableError> {
    Ok(match clock(t)?.now_ms {
        0 => created_at_ms,
        last_change_ms => last_change_ms.min(created_at_ms),
    })
}

/// Returns how far the events and the trace batches of shard number `shard` reach.
pub fn reach_of(shard: u32, t: &impl ReadTables) -> Result<v1::RestoredShard, TableError> {
    Ok(v1::RestoredShard {
        shard,
        last_event: events::range(t)?.unwrap_or_default().last,
        last_batch: batches::last_closed(t)?,
    })
}

/// Moves group 0's positions in a shard back to what is left of that shard. Group 0 would otherwise
/// take the shard's next bounces and trace batches for repetitions.
pub(crate) fn rewind(meta: &mut impl WriteTables, reach: &v1::RestoredShard) -> Result<(), TableError> {
    suppressions::rewind(meta, reach.shard, reach.last_event)?;
    logged_batches::rewind(meta, reach.shard, reach.last_batch)
}
