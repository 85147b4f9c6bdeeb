//! Earlier revisions of the policy, and who made them.
use crate::{
    records::{decode, get},
    tables::{ReadTables, Table, TableError},
};
use bytes::Bytes;
use sealane_records::v1;
use std::collections::BTreeMap;

/// Before the keys of [`v1::PolicyChange`].
const CHANGE: u8 = 0;
/// Before the keys of documents.
const DOCUMENT: u8 = 1;

/// Key of the record of a revision.
pub(crate) fn change_key(revision: u64) -> Vec<u8> {
    [&[CHANGE][..], &revision.to_be_bytes()].concat()
}

/// Key of a document that a revision replaced; without `name`, what all of them begin with.
pub(crate) fn replaced_key(revision: u64, name: &[u8]) -> Vec<u8> {
    [&[DOCUMENT][..], &revision.to_be_bytes(), name].concat()
}

/// What is kept; `None`: nothing ever was.
pub fn policy_history(t: &impl ReadTables) -> Result<Option<v1::PolicyHistoryRecord>, TableError> {
    get(t, Table::PolicyHistory, b"")
}

/// Up to `limit` changes that led to revisions below `before`, the newest first.
pub fn policy_changes(
    t: &impl ReadTables,
    before: u64,
    limit: u64,
) -> Result<Vec<v1::PolicyChange>, TableError> {
    let from = change_key(before.saturating_sub(limit));
    let rows = t.scan(Table::PolicyHistory, &from, &change_key(before), usize::MAX)?;
    let rows = rows.into_iter().rev();
    rows.map(|(_, change)| decode(Table::PolicyHistory, change))
        .collect()
}

/// Each document that changed after the revision `old`, up to the revision `new`, encoded as it was
/// in `old`; empty: there was none. `None`: what `old` had is not known any more.
///
/// Tables may go on while they are read: later changes are in `new` or behind it, and what was
/// forgotten meanwhile is seen.
pub fn policy_before(
    t: &impl ReadTables,
    old: u64,
    new: u64,
) -> Result<Option<BTreeMap<String, Bytes>>, TableError> {
    let known = || -> Result<bool, TableError> {
        let history = policy_history(t)?;
        Ok(old == new || history.is_some_and(|h| h.oldest <= old && new <= h.latest))
    };
    if old > new || !known()? {
        return Ok(None);
    }
    let (from, to) = (replaced_key(old + 1, b""), replaced_key(new + 1, b""));
    let mut all = BTreeMap::new();
    for (key, document) in t.scan(Table::PolicyHistory, &from, &to, usize::MAX)? {
        let name = key.get(from.len()..).map(<[u8]>::to_vec);
        let name = name.and_then(|name| String::from_utf8(name).ok());
        let name = name.ok_or_else(|| TableError {
            table: Table::PolicyHistory,
            reason: "a key names no document".into(),
        })?;
        // The first change after `old` replaced what was there.
        all.entry(name).or_insert(document);
    }
    Ok(known()?.then_some(all))
}
