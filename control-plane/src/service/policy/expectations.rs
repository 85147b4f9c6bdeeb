//! Builds the policy that a change would produce, and tries the cases of its Expectations.
use crate::policy_view::PolicyRevision;
use sealane_policy::{FieldError, PolicySnapshot, document_key};
use sealane_policy_check::{Change, Halves};
use sealane_runtime::world;
use sealane_wire::v1::{self, document::Kind};
use std::collections::HashSet;
use tonic::Status;

/// Returns the warnings about cases that fail already, or refuses the change that applies `documents` and removes those
/// with the keys in `remove`.
pub(super) fn check(
    current: &PolicyRevision,
    documents: &[v1::Document],
    remove: &[String],
    is_rollback: bool,
) -> Result<Vec<String>, Status> {
    let is_expectation = |d: &v1::Document| matches!(d.kind, Some(Kind::Expectation(_)));
    if current.parsed.trials().next().is_none() && !documents.iter().any(is_expectation) {
        return Ok(Vec::new());
    }
    let named: HashSet<String> = documents.iter().map(document_key).collect();
    let removed: HashSet<&String> = remove.iter().filter(|key| !named.contains(*key)).collect();
    let is_replaced = |key: &String| named.contains(key) || removed.contains(key);
    let after = edited(current, is_replaced, documents).map_err(|e| Status::invalid_argument(e.to_string()))?;
    let is_removed_submitter = |key: &String| key.starts_with("Submitter/") && removed.contains(key);
    let halves = || {
        remove.iter().find(|key| is_removed_submitter(key))?;
        // The rest is not valid by itself if a new Submitter takes over a credential of a removed one.
        let rest = edited(current, |key| is_replaced(key) && !is_removed_submitter(key), documents);
        Some(Halves { removal: edited(current, is_removed_submitter, &[]).ok()?, rest: rest.ok()? })
    };
    let change = Change { before: &current.parsed, after: &after, is_rollback };
    change.check(world::now_ms() / 1000, halves).map_err(Status::failed_precondition)
}

/// Returns the `current` policy without the documents whose keys `is_dropped` selects, and with those `added`.
fn edited(
    current: &PolicyRevision,
    is_dropped: impl Fn(&String) -> bool,
    added: &[v1::Document],
) -> Result<PolicySnapshot, FieldError> {
    let kept = current.documents().filter(|d| !is_dropped(&document_key(d)));
    PolicySnapshot::new(0, kept.chain(added.iter().cloned()))
}
