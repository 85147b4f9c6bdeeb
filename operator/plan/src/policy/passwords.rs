//! The passwords of Submitters, which `passwordSecretRef` and `previousPasswordSecretRef` supply.
use sealane_policy::{Password, set_verifiers, stored_verifier};
use sealane_records::v1::{self, document::Kind};
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// The salt of zeros that operators before release 0.5 gave to every password, as a PHC string has it.
const ZERO_SALT: &str = "$AAAAAAAAAAAAAAAAAAAAAA$";

/// Removes the line end with which a Secret that is made from a file ends. A program that reads the same Secret may send
/// it, so that form works too, unless there is a previous password.
pub(super) fn trim(fields: &mut Map<String, Value>) {
    for name in ["previousPassword", "password"] {
        let Some(Value::String(text)) = fields.get_mut(name) else { continue };
        let whole = text.clone();
        text.truncate(whole.trim_end_matches(['\r', '\n']).len());
        if *text != whole {
            fields.entry("previousPassword").or_insert(whole.into());
        }
    }
}

/// Gives the `documents` the verifiers of their `passwords`. A `live` verifier that matches is kept, so that a pass
/// changes nothing, and any other gets a random salt from `salt`. This blocks for about 50 ms per password.
pub fn hash(
    documents: &mut [v1::Document],
    passwords: &[Password],
    live: &[v1::Document],
    mut salt: impl FnMut() -> [u8; 16],
) -> Result<(), String> {
    let stored = live.iter().filter_map(|document| match &document.kind {
        Some(Kind::Submitter(submitter)) => Some((&submitter.name, stored_verifier(submitter))),
        _ => None,
    });
    let stored: BTreeMap<_, _> = stored.filter(|(_, verifier)| !verifier.contains(ZERO_SALT)).collect();
    let verifiers = passwords.iter().map(|password| {
        let known = Vec::from_iter(stored.get(&password.submitter).cloned());
        Ok((password.submitter.clone(), password.verifier(&known, &salt())?))
    });
    set_verifiers(documents, verifiers.collect::<Result<_, String>>()?);
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::policy::{PolicyInput, Verifiers, merge};
    use sealane_policy::{PolicySnapshot, verify_password};
    use serde_json::json;

    #[test]
    fn a_password_from_a_secret_is_salted_once() {
        let document = json!({ "kind": "Submitter", "name": "a", "senders": "*", "passwordSecretRef": { "name": "s", "key": "k" } });
        let spec = json!({ "clusterRef": { "name": "mail" }, "documents": [document] });
        let input = [PolicyInput { name: "p".to_owned(), spec: serde_json::from_value(spec).unwrap() }];
        let pass = |password: &str, live: &[v1::Document], salt: u8| {
            let merged = merge(&input, &Verifiers::from([(("s".into(), "k".into()), Some(password.to_owned()))]));
            let mut documents = merged.documents.unwrap();
            hash(&mut documents, &merged.passwords, live, || [salt; 16]).unwrap();
            documents
        };
        let unsalted = pass("one\n", &[], 0);
        let salted = pass("one\n", &unsalted, 1);
        assert_ne!(salted, unsalted);
        assert_eq!(pass("one\n", &salted, 2), salted);
        assert_ne!(pass("two", &salted, 2), salted);
        let policy = PolicySnapshot::new(1, salted).unwrap();
        for (password, expected) in [("one", true), ("one\n", true), ("two", false)] {
            let mut verifiers = policy.submitters().verifiers("a");
            assert_eq!(verifiers.any(|verifier| verify_password(verifier, password.as_bytes())), expected);
        }
    }
}
