//! Deduplication records, which remember the fate of a message id (finished or aborted) after the
//! message has left the queue.
use crate::{
    records::{get, put},
    step::ApplyContext,
    tables::{Table, TableError, WriteTables},
};
use sealane_records::v1::{self, dedupe_record::Fate};
use sealane_types::MessageId;

/// How long after its creation a finished or aborted message id is remembered, in milliseconds.
/// During this time a repeated enqueue gets the original reply. Relays normally resolve an enqueue
/// within a minute.
pub const DEDUPE_WINDOW_MS: u64 = 3_600_000;

/// Returns the deduplication record of an id that was finished or aborted.
pub(crate) fn fate<T: WriteTables>(
    s: &ApplyContext<'_, T>,
    id: MessageId,
) -> Result<Option<v1::DedupeRecord>, TableError> {
    get(s.tables, Table::Dedupe, id.as_bytes())
}

pub(crate) fn exists<T: WriteTables>(s: &ApplyContext<'_, T>, id: MessageId) -> Result<bool, TableError> {
    Ok(s.tables.get(Table::Message, id.as_bytes())?.is_some())
}

/// Records the fate of an id, unless the id is older than [`DEDUPE_WINDOW_MS`]. Only recent ids are
/// thus recorded, so the sweep, which advances from old to new ids, normally never has to go back.
pub(crate) fn set_fate<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    id: MessageId,
    fate: Fate,
) -> Result<(), TableError> {
    if id.time_ms().saturating_add(DEDUPE_WINDOW_MS) < s.now {
        return Ok(());
    }
    let record = v1::DedupeRecord { fate: fate.into(), at_ms: s.now, log_index: s.index };
    put(s.tables, Table::Dedupe, id.as_bytes(), &record);
    // The sweep has already passed this id because a clock was ahead. Move its cursor back.
    if s.clock.swept_to.as_ref() > id.as_bytes().as_slice() {
        s.clock.swept_to = bytes::Bytes::copy_from_slice(id.as_bytes());
    }
    Ok(())
}
