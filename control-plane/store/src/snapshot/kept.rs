//! Kept bodies: those that the receiver of a snapshot already has, and that are therefore not sent.
//!
//! An applied entry is committed, so its body is the same on every replica. A body is released only
//! once and never referenced again. So any body that the snapshot needs is still present on a
//! replica that has applied its entry and is behind the snapshot.
use super::{BODY_TABLE, SnapshotRecord, damaged};
use crate::{
    engine::Range,
    error::StoreError,
    group::GroupStore,
    layout::{BODY, index_key, key_index},
};
use bytes::Bytes;

/// The table number that marks a snapshot record as a reference to a kept body. No state machine
/// table uses it.
pub(super) const TABLE: u8 = u8::MAX;
/// Maximum number of bodies deleted in one batch.
const MAX_DELETES_PER_BATCH: usize = 1000;

/// Replaces a body record with a reference if the receiver has `applied` its log entry.
pub(super) fn replace_with_reference(record: &mut SnapshotRecord, applied: u64) {
    if record.table == BODY_TABLE && record.log_index().is_ok_and(|index| index <= applied) {
        record.table = TABLE;
        record.value = Bytes::new();
    }
}

impl GroupStore {
    /// Deletes the bodies that are not in `referenced`, an ascending list of log indexes, up to its
    /// last index. A referenced body that is missing counts as damage, because the state refers to
    /// it.
    pub(super) fn keep_only(&self, referenced: &[u64]) -> Result<(), StoreError> {
        let Some(last) = referenced.last() else {
            return Ok(());
        };
        let range =
            Range { family: BODY, from: &index_key(self.id(), 0), to: &index_key(self.id(), last + 1), cache: false };
        let mut missing = referenced.iter().peekable();
        let mut released = Vec::new();
        let read = self.core.engine.scan(range, &mut |key, _| {
            if let Some(index) = key_index(self.id(), key)
                && missing.next_if_eq(&&index).is_none()
            {
                released.push(index);
            }
            Ok(true)
        });
        self.core.check_read(read)?;
        if let Some(index) = missing.next() {
            let why = format!("the body of the applied entry {index} is missing");
            return Err(self.core.on_read_error(damaged(&why)));
        }
        for part in released.chunks(MAX_DELETES_PER_BATCH) {
            self.core.write_once(|batch| {
                for index in part {
                    batch.delete(BODY, &index_key(self.id(), *index));
                }
                Ok(())
            })?;
        }
        Ok(())
    }
}
