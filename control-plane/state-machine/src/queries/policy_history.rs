//! Queries on earlier policy revisions and on who made them.
use crate::{
    records::{decode, get},
    tables::{ReadTables, Table, TableError},
};
use bytes::Bytes;
use sealane_records::v1;
use std::collections::BTreeMap;

/// Key prefix of the [`v1::PolicyChange`] records.
const CHANGE: u8 = 0;
/// Key prefix of the replaced documents.
const DOCUMENT: u8 = 1;

/// Returns the key of a revision's change record.
pub(crate) fn change_key(revision: u64) -> Vec<u8> {
    [&[CHANGE][..], &revision.to_be_bytes()].concat()
}

/// Returns the key of the old document `name` that a revision replaced. An empty `name` gives the
/// prefix of all such keys.
pub(crate) fn replaced_key(revision: u64, name: &[u8]) -> Vec<u8> {
    [&[DOCUMENT][..], &revision.to_be_bytes(), name].concat()
}

/// Returns whether the row of the policy history with this key is a `Document`.
pub fn is_replaced_key(key: &[u8]) -> bool {
    key.first() == Some(&DOCUMENT)
}

/// Returns the range of revisions that the history covers, or `None` if no history was ever
/// recorded.
pub fn policy_history(t: &impl ReadTables) -> Result<Option<v1::PolicyHistoryRecord>, TableError> {
    get(t, Table::PolicyHistory, b"")
}

/// Returns up to `limit` changes that produced revisions below `before`, newest first.
pub fn policy_changes(t: &impl ReadTables, before: u64, limit: u64) -> Result<Vec<v1::PolicyChange>, TableError> {
    let from = change_key(before.saturating_sub(limit));
    let rows = t.scan(Table::PolicyHistory, &from, &change_key(before), usize::MAX)?;
    let rows = rows.into_iter().rev();
    rows.map(|(_, change)| decode(Table::PolicyHistory, change)).collect()
}

/// Returns each document that changed between the revisions `old` and `new`, encoded as it was in
/// `old`. An empty value means that the document did not exist then. Returns `None` if the history
/// no longer reaches back to `old`.
///
/// This is safe against concurrent changes: later revisions lie outside the range, and trimming
/// during the read is detected.
pub fn policy_before(t: &impl ReadTables, old: u64, new: u64) -> Result<Option<BTreeMap<String, Bytes>>, TableError> {
    let known = || -> Result<bool, TableError> {
        let history = policy_history(t)?;
        Ok(old == new || history.is_some_and(|h| h.oldest <= old && new <= h.latest))
    };
    if old > new || !known()? {
        return Ok(None);
    }
    let from = replaced_key(old + 1, b"");
    let to = replaced_key(new + 1, b"");
    let mut all = BTreeMap::new();
    for (key, document) in t.scan(Table::PolicyHistory, &from, &to, usize::MAX)? {
        let name = key.get(from.len()..).map(<[u8]>::to_vec);
        let name = name.and_then(|name| String::from_utf8(name).ok());
        let name =
            name.ok_or_else(|| TableError { table: Table::PolicyHistory, reason: "a key names no document".into() })?;
        // The earliest change after `old` holds the document as it was in `old`.
        all.entry(name).or_insert(document);
    }
    Ok(known()?.then_some(all))
}

/// Returns the Submitter documents in the history, newest first, each with the revision that
/// replaced or removed it.
pub fn replaced_submitters(t: &impl ReadTables) -> Result<Vec<(u64, v1::SubmitterDocument)>, TableError> {
    let rows = t.scan(Table::PolicyHistory, &[DOCUMENT], b"", usize::MAX)?;
    let mut all = Vec::new();
    for (key, row) in rows.into_iter().rev() {
        if let Some((revision, name)) = key.get(1..).and_then(|key| key.split_first_chunk())
            && name.starts_with(b"Submitter/")
            && let Some(v1::document::Kind::Submitter(submitter)) =
                decode::<v1::Document>(Table::PolicyHistory, row)?.kind
        {
            all.push((u64::from_be_bytes(*revision), submitter));
        }
    }
    Ok(all)
}
