//! The policy history, which keeps the documents that each revision replaced so that earlier
//! revisions can be reconstructed. The oldest revisions are dropped first.
use crate::{
    queries::{self, change_key, replaced_key},
    records::{get, put},
    step::ApplyContext,
    tables::{Table, TableError, WriteTables},
};
use bytes::Bytes;
use sealane_records::v1;

/// Maximum number of revisions that can be reconstructed and listed.
pub(crate) const REVISIONS: u64 = 1000;
/// Maximum total size of the replaced documents that are kept, in bytes.
pub(crate) const MAX_BYTES: u64 = 32 << 20;
/// Maximum number of created, updated or removed document names that a change record lists.
const NAMES: usize = 20;

/// The old documents that a policy change replaces, collected while the change is applied.
#[derive(Debug, Default)]
pub(crate) struct Replaced {
    documents: Vec<(String, Bytes)>,
    bytes: u64,
}

impl Replaced {
    /// Adds the previous version of the document `key`. `old` is its encoding, or `None` if it did
    /// not exist.
    pub(crate) fn add(&mut self, key: &str, old: Option<Bytes>) {
        let old = old.unwrap_or_default();
        let size = key.len().saturating_add(old.len());
        self.bytes = self.bytes.saturating_add(u64::try_from(size).unwrap_or(u64::MAX));
        if self.bytes > MAX_BYTES {
            // The history would drop this much at once, so do not keep a second copy of a large
            // policy in memory.
            self.documents = Vec::new();
        } else {
            self.documents.push((key.to_owned(), old));
        }
    }
}

/// Records the change that produced the revision in `reply`, and trims the history to its limits.
pub(crate) fn keep<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    reply: &v1::PolicyApplyReply,
    replaced: Replaced,
    actor: &str,
    reason: String,
) -> Result<(), TableError> {
    let old = reply.revision.saturating_sub(1);
    let new = reply.revision;
    let mut history = queries::policy_history(s.tables)?.unwrap_or_default();
    if history.latest != old {
        // The previous revision was applied by a release without policy history. Older revisions
        // cannot be reconstructed across that gap.
        delete(s, 0, old)?;
        history = v1::PolicyHistoryRecord { oldest: old, ..Default::default() };
    }
    let first = |keys: &[String]| keys.iter().take(NAMES).cloned().collect();
    let all = [&reply.created, &reply.updated, &reply.removed];
    let documents = all.iter().map(|keys| keys.len()).sum::<usize>();
    let change = v1::PolicyChange {
        revision: new,
        at_ms: s.now,
        actor: actor.to_owned(),
        reason,
        created: first(&reply.created),
        updated: first(&reply.updated),
        removed: first(&reply.removed),
        documents: u32::try_from(documents).unwrap_or(u32::MAX),
        octets: replaced.bytes,
    };
    put(s.tables, Table::PolicyHistory, &change_key(new), &change);
    for (key, document) in replaced.documents {
        let key = replaced_key(new, key.as_bytes());
        s.tables.put(Table::PolicyHistory, &key, &document);
    }
    history.latest = new;
    history.octets = history.octets.saturating_add(replaced.bytes);
    let least = new.saturating_sub(REVISIONS);
    while history.oldest < new && (history.oldest < least || history.octets > MAX_BYTES) {
        history.oldest += 1;
        delete(s, history.oldest, history.oldest)?;
        let key = change_key(history.oldest);
        let change = get::<v1::PolicyChange>(s.tables, Table::PolicyHistory, &key)?;
        let bytes = change.map_or(0, |c| c.octets);
        history.octets = history.octets.saturating_sub(bytes);
    }
    if least > 0 {
        s.tables.delete(Table::PolicyHistory, &change_key(least));
    }
    put(s.tables, Table::PolicyHistory, b"", &history);
    Ok(())
}

/// Deletes the old documents that were kept for the revisions `first..=last`.
fn delete<T: WriteTables>(s: &mut ApplyContext<'_, T>, first: u64, last: u64) -> Result<(), TableError> {
    let from = replaced_key(first, b"");
    let to = replaced_key(last + 1, b"");
    let rows = s.tables.scan(Table::PolicyHistory, &from, &to, usize::MAX)?;
    for (key, _) in rows {
        s.tables.delete(Table::PolicyHistory, &key);
    }
    Ok(())
}
