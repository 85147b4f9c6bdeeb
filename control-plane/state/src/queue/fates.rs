//! What is known of an id: a message, the fate of one, or nothing.
use crate::{
    records::{clock, get, put},
    step::Step,
    tables::{Table, TableError, WriteTables},
};
use sealane_records::v1::{self, dedupe_record::Fate};
use sealane_types::MessageId;

/// A finished or withdrawn id is remembered for this long after its message was made, milliseconds:
/// a repetition of its enqueue gets the first answer. Relays settle within a minute.
pub const REMEMBER_MS: u64 = 3_600_000;

/// What became of an id that is not (or no longer) a message.
pub(crate) fn fate<T: WriteTables>(
    s: &Step<'_, T>,
    id: MessageId,
) -> Result<Option<v1::DedupeRecord>, TableError> {
    get(s.tables, Table::Dedupe, id.as_bytes())
}

pub(crate) fn exists<T: WriteTables>(s: &Step<'_, T>, id: MessageId) -> Result<bool, TableError> {
    Ok(s.tables.get(Table::Message, id.as_bytes())?.is_some())
}

/// An id that nobody asks for any more is not remembered. So the records are those of young ids,
/// and the sweep, which goes through them from old to young, turns back only for a clock that was
/// ahead.
pub(crate) fn set_fate<T: WriteTables>(
    s: &mut Step<'_, T>,
    id: MessageId,
    fate: Fate,
) -> Result<(), TableError> {
    if id.time_ms().saturating_add(REMEMBER_MS) < s.now {
        return Ok(());
    }
    let record = v1::DedupeRecord {
        fate: fate.into(),
        at_ms: s.now,
        log_index: s.index,
    };
    put(s.tables, Table::Dedupe, id.as_bytes(), &record);
    // The sweep was here by a clock that was ahead: it turns back for this one.
    let mut c = clock(s.tables)?;
    if c.swept_to.as_ref() > id.as_bytes().as_slice() {
        c.swept_to = bytes::Bytes::copy_from_slice(id.as_bytes());
        put(s.tables, Table::Clock, b"", &c);
    }
    Ok(())
}
