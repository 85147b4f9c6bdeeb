//! The difference between two sets of documents, for a revision, a rollback or a dry run.
use super::redacted_yaml;
use crate::ui::{Count, Diff};
use askama::{Template, filters::HtmlSafe};
use sealane_admin_client::policy::replay::Replay;
use sealane_policy::{describe_change, document_key};
use sealane_runtime::blocking;
use sealane_wire::v1;
use std::collections::BTreeMap;

/// Maximum number of documents whose changes are shown.
const MAX_DOCUMENTS: usize = 50;
/// Maximum number of warnings that are shown.
const MAX_WARNINGS: usize = 50;

#[derive(Template)]
#[template(path = "policy/changes.html")]
pub(super) struct Changes {
    documents: Vec<Document>,
    /// Says how many more there are.
    omitted: Option<String>,
    warnings: Vec<String>,
    replay: Option<Replay>,
}

struct Document {
    key: String,
    action: &'static str,
    /// The changed fields in words. They include changed secrets, which the diff cannot show.
    fields: Vec<String>,
    /// `None` if only secrets differ.
    diff: Option<Diff>,
}

impl Changes {
    /// Shows how the documents that `reply` names as changed differ between `old` and `new`.
    pub(super) fn new(reply: &v1::PolicyApplyReply, old: &[v1::Document], new: &[v1::Document]) -> Self {
        let old = by_key(old);
        let new = by_key(new);
        // Removals come first, so that they are the last to be omitted.
        let lists = [("Removed", &reply.removed), ("Updated", &reply.updated), ("Created", &reply.created)];
        let mut changed = Vec::new();
        for (action, keys) in lists {
            changed.extend(keys.iter().map(|key| (action, key)));
        }
        let omitted = Count(changed.len().saturating_sub(MAX_DOCUMENTS) as u64);
        changed.truncate(MAX_DOCUMENTS);
        let documents = changed.into_iter().map(|(action, key)| {
            let [before, after] =
                [old.get(key), new.get(key)].map(|found| found.copied().map(redacted_yaml).unwrap_or_default());
            let fields = reply.changes.iter().filter(|change| change.document == *key);
            Document {
                key: key.clone(),
                action,
                fields: fields.map(describe_change).collect(),
                diff: (before != after).then(|| Diff::new(&before, &after)),
            }
        });
        Self {
            documents: blocking::in_place(|| documents.collect()),
            omitted: (omitted.0 > 0).then(|| format!("Changed documents that are not shown: {omitted}")),
            warnings: reply.warnings.clone(),
            replay: None,
        }
    }

    /// Adds what only a dry run of a text has: the warnings about that text, and the replay of recent mail.
    pub(super) fn with_preview(mut self, warnings: Vec<String>, replay: Option<Replay>) -> Self {
        self.warnings.extend(warnings);
        let more = self.warnings.len().saturating_sub(MAX_WARNINGS);
        self.warnings.truncate(MAX_WARNINGS);
        self.warnings.extend((more > 0).then(|| format!("There are {more} more, which sealane policy lint prints.")));
        self.replay = replay.filter(|replay| replay.recipients > 0);
        self
    }

    pub(super) fn is_empty(&self) -> bool {
        self.documents.is_empty()
    }
}

impl HtmlSafe for Changes {}

fn by_key(documents: &[v1::Document]) -> BTreeMap<String, &v1::Document> {
    documents.iter().map(|d| (document_key(d), d)).collect()
}
