//! The warnings in the status of a RelayPolicy.
use super::{PolicyInput, key_of, secrets};
use serde_json::json;

/// Maximum number of warnings in a status.
const MAX_WARNINGS: usize = 20;

/// Returns the warnings about the documents of `policy`. `hints` are those about the merged policy, each of which
/// begins with the key of its document.
pub(super) fn of(policy: &PolicyInput, hints: &[String]) -> Vec<String> {
    let mut all = Vec::new();
    for document in &policy.spec.documents {
        let text = json!(document).to_string();
        all.extend(sealane_policy::text_hints(&text));
        let prefix = format!("{}: ", key_of(document));
        let has_secrets = !secrets::references_of(document).is_empty();
        for hint in hints.iter().filter_map(|hint| hint.strip_prefix(&prefix)) {
            // Any field may come from a Secret, and a hint quotes values.
            let field = hint.split(':').next().unwrap_or_default();
            all.push(if has_secrets {
                format!("{prefix}{field}: has a warning that could quote a Secret: `sealane doctor` shows it")
            } else {
                format!("{prefix}{hint}")
            });
        }
    }
    all.dedup();
    all.truncate(MAX_WARNINGS);
    all
}
