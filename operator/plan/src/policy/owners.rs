//! Decides which documents the operator records as its own in the control plane.
//!
//! Beside documents of the command line, only this record tells which documents to remove when
//! they leave a RelayPolicy. It cannot be written in one step with the policy, so a change takes
//! three: record [`while_changing`], apply the change, and record [`wanted`]. Wherever the operator
//! stops, every document that it has created is on record.
use super::{PolicyInput, key_of};
use sealane_policy::document_key;
use sealane_records::v1::{self, PolicyOwner};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the owners that the RelayPolicies declare, sorted.
pub fn wanted(policies: &[PolicyInput]) -> Vec<PolicyOwner> {
    let keys = |p: &PolicyInput| p.spec.documents.iter().map(key_of).collect();
    sorted(policies.iter().map(|p| (p.name.clone(), keys(p))).collect())
}

/// Returns the owners to record before the `live` documents are changed: those `recorded` for the
/// documents that exist, and those `wanted` for the documents to be created. A document of the
/// command line is taken over only once it has been replaced.
pub fn while_changing(recorded: &[PolicyOwner], wanted: &[PolicyOwner], live: &[v1::Document]) -> Vec<PolicyOwner> {
    let live: BTreeSet<String> = live.iter().map(document_key).collect();
    let mut all: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for owner in wanted {
        let new = owner.documents.iter().filter(|key| !live.contains(*key));
        all.insert(owner.name.clone(), new.cloned().collect());
    }
    for owner in recorded {
        for key in owner.documents.iter().filter(|key| live.contains(*key)) {
            let keys = all.entry(owner.name.clone()).or_default();
            keys.insert(key.clone());
        }
    }
    sorted(all)
}

/// Drops the documents of the command line from `live`: those that neither are nor were in a
/// RelayPolicy.
pub fn retain_owned(live: &mut Vec<v1::Document>, recorded: &[PolicyOwner], wanted: &[PolicyOwner]) {
    let owners = recorded.iter().chain(wanted);
    let owned: BTreeSet<&String> = owners.flat_map(|owner| &owner.documents).collect();
    live.retain(|document| owned.contains(&document_key(document)));
}

fn sorted(all: BTreeMap<String, BTreeSet<String>>) -> Vec<PolicyOwner> {
    let owner = |(name, keys): (String, BTreeSet<String>)| PolicyOwner { name, documents: keys.into_iter().collect() };
    all.into_iter().map(owner).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::policy::{Verifiers, difference, merge};
    use serde_json::json;

    /// Returns a RelayPolicy with one Domain for each of `domains`.
    fn policy(name: &str, domains: &[&str]) -> [PolicyInput; 1] {
        let domain = |name| json!({ "kind": "Domain", "name": name });
        let documents: Vec<_> = domains.iter().map(domain).collect();
        let spec = json!({ "clusterRef": { "name": "mail" }, "documents": documents });
        let name = name.to_owned();
        let spec = serde_json::from_value(spec).unwrap();
        [PolicyInput { name, spec }]
    }

    fn documents(domains: &[&str]) -> Vec<v1::Document> {
        let merged = merge(&policy("p", domains), &Verifiers::new());
        merged.documents.unwrap()
    }

    #[test]
    fn owners_name_documents_as_the_control_plane_does() {
        let domains = ["bücher.example"];
        let key = document_key(&documents(&domains)[0]);
        assert_eq!(wanted(&policy("p", &domains))[0].documents, [key]);
    }

    #[test]
    fn beside_the_command_line_only_former_documents_of_a_relaypolicy_are_removed() {
        let recorded = wanted(&policy("p", &["kept.example", "old.example"]));
        let now = ["kept.example", "new.example"];
        let mut live = documents(&["kept.example", "old.example", "cli.example"]);
        retain_owned(&mut live, &recorded, &wanted(&policy("p", &now)));
        let change = difference(&live, &documents(&now)).unwrap();
        assert_eq!(change.remove, ["Domain/old.example"]);
        assert_eq!(change.documents, documents(&["new.example"]));
    }

    #[test]
    fn before_a_change_old_and_new_documents_are_on_record_but_none_of_the_command_line() {
        let recorded = wanted(&policy("a", &["old.example", "never-made.example"]));
        let now = wanted(&policy("b", &["new.example", "cli.example"]));
        let live = documents(&["old.example", "cli.example"]);
        let expected = [policy("a", &["old.example"]), policy("b", &["new.example"])];
        let owners = while_changing(&recorded, &now, &live);
        assert_eq!(owners, wanted(&expected.concat()));
    }
}
