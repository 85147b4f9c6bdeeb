//! Applies the log entries that a group's stored state does not reflect yet.
//!
//! A message is acknowledged once its entry is synced, but the state that the entry produces is
//! synced only later. The newest messages may therefore exist in the log alone.
use super::finding::{Finding, cause};
use crate::{
    engine::Range,
    error::StoreError,
    group::GroupStore,
    layout::{LOG, index_key, unframe},
    log::{Applied, LogPosition, StoredEntry, StoredPayload, decode_entry},
};

/// Applies the group's entries that come after both its applied position and `done`, and advances
/// `done`. Entries that are missing or cannot be applied are skipped.
pub(crate) fn apply_log(group: &GroupStore, done: &mut Option<LogPosition>, findings: &mut Vec<Finding>) {
    let mut not_applied = |cause| {
        let group = group.id();
        findings.push(Finding::NotApplied { group, cause });
    };
    let mut entries = Vec::new();
    if let Err(e) = read_unapplied(group, &mut entries) {
        not_applied(cause(&e));
    }
    for (entry, body_length) in entries {
        let position = Some(entry.position);
        if position <= *done {
            continue;
        }
        *done = position;
        if !apply(group, &entry, body_length) {
            let index = entry.position.index;
            not_applied(format!("log entry {index} needs a record that is lost"));
        }
    }
}

/// Collects the entries after the applied position, each with the length of its body. The bodies
/// are not read, because an entry must be applied even if its body is lost.
fn read_unapplied(group: &GroupStore, entries: &mut Vec<(StoredEntry, u32)>) -> Result<(), StoreError> {
    let first = group.applied()?.last.map_or(0, |last| last.index + 1);
    let range =
        Range { family: LOG, from: &index_key(group.id(), first), to: &index_key(group.id(), u64::MAX), cache: false };
    group.core.engine.scan(range, &mut |key, value| {
        entries.push(decode_entry(unframe(LOG, key, value.to_vec())?)?);
        Ok(true)
    })
}

/// Applies one entry, and returns whether that succeeded.
fn apply(group: &GroupStore, entry: &StoredEntry, body_length: u32) -> bool {
    let mut transaction = group.transaction();
    if let StoredPayload::Command { header, .. } = &entry.payload {
        let id = group.id();
        let index = entry.position.index;
        let body_length = usize::try_from(body_length).unwrap_or(usize::MAX);
        let effects = &mut Vec::new();
        if sealane_state_machine::apply(&mut transaction, id, index, header, body_length, effects).is_err() {
            return false;
        }
    }
    transaction.set_applied(Applied { last: Some(entry.position), ..Applied::default() });
    transaction.commit().is_ok()
}
