//! The warnings about documents that are valid but probably a mistake.
use super::expiring;
use sealane_policy::{PolicySnapshot, document_key, hints, unknown_submitters};
use sealane_policy_check::{copy_warnings, failing_cases};
use sealane_runtime::world::now_ms;
use sealane_wire::v1::{self, document::Kind};
use std::collections::HashSet;

/// Returns the warnings about the documents of a file, which may be only a part of the policy.
pub fn warnings(documents: &[v1::Document]) -> Vec<String> {
    [about_rules(documents), expiring(documents)].concat()
}

/// Returns those of the [`warnings`] that the UserKey and Flow documents among `stored` make untrue, because they
/// complete a Protection document of the file.
pub fn answered_warnings(documents: &[v1::Document], stored: Vec<v1::Document>) -> Vec<String> {
    let replaced: HashSet<String> = documents.iter().map(document_key).collect();
    let completing = stored.into_iter().filter(|document| {
        matches!(document.kind, Some(Kind::UserKey(_) | Kind::Flow(_))) && !replaced.contains(&document_key(document))
    });
    let together = hints(&Vec::from_iter(documents.iter().cloned().chain(completing)));
    let mut answered = hints(documents);
    answered.retain(|warning| warning.starts_with("Protection/") && !together.contains(warning));
    answered
}

/// Returns the warnings about a whole policy, apart from those of [`expiring`]. The cases that fail come first.
pub fn stored_warnings(policy: &v1::PolicySet) -> Vec<String> {
    let parsed = PolicySnapshot::from_wire(policy);
    let failing = parsed.map_or_else(|_| Vec::new(), |parsed| failing_cases(&parsed, now_ms() / 1000));
    [failing, about_rules(&policy.documents), unknown_submitters(&policy.documents, &[])].concat()
}

fn about_rules(documents: &[v1::Document]) -> Vec<String> {
    let mut all = hints(documents);
    all.extend(documents.iter().flat_map(sealane_policy_check::warnings));
    all.extend(copy_warnings(documents, now_ms() / 1000));
    all
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_stored_rule_completes_a_protection_document_unless_the_file_replaces_it() {
        let parse = |yaml: &str| {
            let read = sealane_policy::parse_yaml(yaml, "t", &mut || [7; 16]).unwrap();
            Vec::from_iter(read.iter().map(|document| document.wire().clone()))
        };
        let protection = "kind: Protection\nname: a.example\nencrypt: { otherwise: pickup }\n";
        let flow = |action| format!("kind: Flow\nname: f\nrules: [{{ name: r, listener: submission, {action} }}]\n");
        let file = parse(protection);
        let stored = parse(&flow("encrypt: required"));
        assert_eq!(warnings(&file).len(), 1);
        assert_eq!(answered_warnings(&file, stored.clone()), warnings(&file));
        let replacing = parse(&format!("{protection}---\n{}", flow("hold: why")));
        assert_eq!(answered_warnings(&replacing, stored), [""; 0]);
    }
}
