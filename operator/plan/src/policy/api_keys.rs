//! The API keys of a Submitter, whose secrets come from Secrets.
use serde_json::Value;

/// Requires a `secretSecretRef` in each of `document.apiKeys`. The API server does not look inside
/// that list, so this is also where a secret in the open is refused.
pub(super) fn check_references(label: &str, document: &Value) -> Result<(), String> {
    let keys = document.get("apiKeys").and_then(Value::as_array);
    for key in keys.into_iter().flatten() {
        if key.get("secret").is_some() {
            return Err(format!(
                "{label}: apiKeys.secret: a RelayPolicy takes no secret, \
                 because anyone who can read the resource would see it. Name a Secret with secretSecretRef"
            ));
        }
        if key.get("secretSecretRef").is_none() {
            return Err(format!("{label}: apiKeys.secretSecretRef: write {{ name, key }} of a Secret"));
        }
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use crate::policy::{Merged, PolicyInput, Verifiers, difference, merge};
    use sealane_policy::PolicySnapshot;
    use serde_json::{Value, json};

    const SECRET: &str = "0123456789abcdef0123456789abcdef01234567";

    fn merged(key: Value, sender: &str, secret: &str) -> Merged {
        let document = json!({ "kind": "Submitter", "name": "web", "senders": [sender], "apiKeys": [key] });
        let spec = json!({ "clusterRef": { "name": "mail" }, "documents": [document] });
        let policy = PolicyInput { name: "p".to_owned(), spec: serde_json::from_value(spec).unwrap() };
        let at = ("web-mail".to_owned(), "secret".to_owned());
        merge(&[policy], &Verifiers::from([(at, Some(secret.to_owned()))]))
    }

    fn by_reference() -> Value {
        json!({ "id": "web-1", "secretSecretRef": { "name": "web-mail", "key": "secret" } })
    }

    #[test]
    fn the_secret_comes_from_a_secret_and_the_control_plane_compares_it() {
        let wanted = merged(by_reference(), "*", &format!("{SECRET}\n"));
        let wanted = wanted.documents.unwrap();
        let policy = PolicySnapshot::new(1, wanted.clone()).unwrap();
        assert_eq!(policy.submitters().api_key("web-1").unwrap().secret, SECRET);
        let mut live = wanted.clone();
        live.iter_mut().for_each(sealane_policy::hide_private_keys);
        let change = difference(&live, &wanted).unwrap();
        assert!(change.only_secrets);
        assert_eq!(change.documents, wanted);
    }

    #[test]
    fn an_error_names_its_cause_and_never_the_secret() {
        let inline = json!({ "id": "web-1", "secret": SECRET });
        for (key, sender, secret, expected) in [
            (inline, "*", SECRET, "a RelayPolicy takes no secret"),
            (json!({ "id": "web-1" }), "*", SECRET, "secretSecretRef: write"),
            (by_reference(), "*", &SECRET[..16], "secret: needs 32 to 128"),
            (by_reference(), "nobody", SECRET, "\"nobody\""),
        ] {
            let why = merged(key, sender, secret).refusal().unwrap();
            assert!(why.contains(expected) && !why.contains(&SECRET[..16]), "{why}");
        }
    }
}
