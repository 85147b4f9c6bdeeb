//! Removing a delivery ahead of its time, for `message forget`. The signed offer names both parties,
//! so the record goes whole. Its final state stays, and keeps the message from being offered again.
use super::{TABLE, expire, is_open, remember_end};
use crate::{
    records::get,
    step::ApplyContext,
    tables::{TableError, WriteTables},
};
use sealane_records::v1::{self, certified_record::State};

/// Returns whether the recipient can still answer the offer at `now_ms`.
pub(crate) fn is_answerable(record: &v1::CertifiedRecord, now_ms: u64) -> bool {
    is_open(record) && now_ms <= record.to_letter().ends_at_ms()
}

/// Reduces the delivery with this key to its final state, unless its offer can still be answered.
/// Returns whether it did.
pub(crate) fn remove<T: WriteTables>(s: &mut ApplyContext<'_, T>, key: &[u8]) -> Result<bool, TableError> {
    let found: Option<v1::CertifiedRecord> = get(s.tables, TABLE, key)?;
    let Some(mut record) = found.filter(|record| !is_answerable(record, s.now)) else {
        return Ok(false);
    };
    if is_open(&record) {
        // The log must show how the offer ended.
        expire(s, record.clone())?;
        record.set_state(State::Expired);
    }
    s.tables.delete(TABLE, key);
    remember_end(s, &record);
    Ok(true)
}
