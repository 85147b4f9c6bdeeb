//! Which file has brought each document of the policy, so that a file and the cluster do not drift apart in silence.
//!
//! A document belongs to the file that was last applied with it, until it is removed.
use crate::{
    records::{get, put},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use sealane_records::v1;
use std::collections::BTreeSet;

/// Key of the record in [`Table::Cluster`].
const KEY: &[u8] = b"policy-files";
/// Maximum number of files that are remembered although no document belongs to them any more. A script may apply
/// each change from a file with a new name.
const MAX_EMPTY_FILES: usize = 16;

/// Returns the stored record.
pub fn stored(t: &impl ReadTables) -> Result<v1::PolicyFiles, TableError> {
    Ok(get(t, Table::Cluster, KEY)?.unwrap_or_default())
}

/// Enters a change of the policy that came from the `applied` files, or else from a command.
pub(super) fn record(
    t: &mut impl WriteTables,
    applied: Vec<v1::PolicyFile>,
    change: &v1::PolicyApplyReply,
) -> Result<(), TableError> {
    let before = stored(t)?;
    let after = v1::PolicyFiles { files: after_change(before.files.clone(), applied, change) };
    if after != before {
        put(t, Table::Cluster, KEY, &after);
    }
    Ok(())
}

fn after_change(
    known: Vec<v1::PolicyFile>,
    mut applied: Vec<v1::PolicyFile>,
    change: &v1::PolicyApplyReply,
) -> Vec<v1::PolicyFile> {
    let touched = BTreeSet::from_iter(change.updated.iter().chain(&change.removed));
    let taken: BTreeSet<String> =
        applied.iter().flat_map(|file| &file.documents).chain(&change.removed).cloned().collect();
    let mut all = Vec::new();
    for mut file in known {
        let changed = file.changed.iter().chain(file.documents.iter().filter(|key| touched.contains(key)));
        file.changed = Vec::from_iter(BTreeSet::from_iter(changed.cloned()));
        file.documents.retain(|key| !taken.contains(key));
        match applied.iter_mut().find(|new| new.name == file.name) {
            // What it no longer has is named again at each apply, until it is removed.
            Some(new) => new.documents.append(&mut file.documents),
            None => all.push(file),
        }
    }
    all.extend(applied.into_iter().map(|file| v1::PolicyFile { changed: Vec::new(), ..file }));
    all.retain(|file| !file.documents.is_empty() || !file.changed.is_empty());
    let excess = all.iter().filter(|file| file.documents.is_empty()).count().saturating_sub(MAX_EMPTY_FILES);
    all.extract_if(.., |file| file.documents.is_empty()).take(excess).for_each(drop);
    all
}

/// How the files of a request differ from the cluster.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Drift {
    /// The documents that they once brought, and now lack.
    pub left_over: Vec<String>,
    /// The documents that something else has changed since they were last applied.
    pub changed: BTreeSet<String>,
}

impl Drift {
    /// Compares the files and folders of `request` with the stored `record`.
    pub fn of(record: &v1::PolicyFiles, request: &v1::PolicyApplyRequest) -> Self {
        let present = BTreeSet::from_iter(request.files.iter().flat_map(|file| &file.documents).chain(&request.remove));
        let is_applied = |name: &str| {
            request.files.iter().any(|file| file.name == name)
                || request.folders.iter().any(|folder| name.rsplit_once('/').is_some_and(|(own, _)| own == folder))
        };
        let files = record.files.iter().filter(|file| is_applied(&file.name));
        let brought = files.clone().flat_map(|file| &file.documents);
        Self {
            left_over: brought.filter(|key| !present.contains(key)).cloned().collect(),
            changed: files.flat_map(|file| file.changed.clone()).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    fn file(name: &str, documents: &str) -> Vec<v1::PolicyFile> {
        vec![v1::PolicyFile { name: name.into(), documents: keys(documents), changed: Vec::new() }]
    }

    fn change(updated: &str, removed: &str) -> v1::PolicyApplyReply {
        v1::PolicyApplyReply { updated: keys(updated), removed: keys(removed), ..Default::default() }
    }

    fn drift(known: &[v1::PolicyFile], files: Vec<v1::PolicyFile>, folders: &str) -> (Vec<String>, Vec<String>) {
        let request = v1::PolicyApplyRequest { files, folders: keys(folders), ..Default::default() };
        let drift = Drift::of(&v1::PolicyFiles { files: known.to_vec() }, &request);
        (drift.left_over, Vec::from_iter(drift.changed))
    }

    #[test]
    fn a_document_is_left_over_until_it_is_removed_or_another_file_has_it() {
        let mut known = after_change(Vec::new(), file("m:/d/f", "a b c d"), &change("", ""));
        known = after_change(known, file("m:/d/f", "a"), &change("", ""));
        assert_eq!(drift(&known, file("m:/d/f", "a"), "").0, keys("b c d"));
        known = after_change(known, file("n:/d/f", "b"), &change("", "c"));
        assert_eq!(drift(&known, file("m:/d/f", "a"), "").0, keys("d"));
        assert_eq!(drift(&known, file("m:/d/g", "d"), "m:/d").0, keys("a"));
        assert_eq!(drift(&known, file("m:/g", "d"), "m:").0, keys(""));
    }

    #[test]
    fn a_change_by_a_command_counts_until_the_file_is_applied_again() {
        let mut known = after_change(Vec::new(), file("f", "a b c"), &change("a", ""));
        known = after_change(known, Vec::new(), &change("b x", "c"));
        assert_eq!(drift(&known, file("f", "a b c"), "").1, keys("b c"));
        known = after_change(known, file("f", "a b c"), &change("b", ""));
        assert_eq!(drift(&known, file("f", "a b c"), "").1, keys(""));
    }

    #[test]
    fn files_with_ever_new_names_do_not_pile_up() {
        let apply = |known, number: usize| after_change(known, file(&number.to_string(), "a"), &change("a", ""));
        assert_eq!((0..100).fold(Vec::new(), apply).len(), MAX_EMPTY_FILES + 1);
    }
}
