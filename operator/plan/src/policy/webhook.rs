//! The secrets of a Webhook, which `secretSecretRef` and `urlSecretRef` supply.
use sealane_crd::{DocumentKind, PolicyDocument};
use serde_json::Value;

/// Refuses a Webhook that has a secret in the open, or no signing key.
pub(super) fn check(label: &str, d: &PolicyDocument) -> Result<(), String> {
    if d.kind != DocumentKind::Webhook {
        return Ok(());
    }
    if d.rest.contains_key("secret") || !d.rest.contains_key("secretSecretRef") {
        return Err(format!(
            "{label}: secret: a RelayPolicy takes the signing key only from a Secret. Name one with secretSecretRef"
        ));
    }
    let url = d.rest.get("url").and_then(Value::as_str);
    if url.is_some_and(|url| url.contains('@')) {
        return Err(format!(
            "{label}: url: a RelayPolicy takes no password, because anyone who can read the resource would see it. \
             Put the URL in a Secret and name that with urlSecretRef"
        ));
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use crate::policy::{Verifiers, convert, difference};
    use sealane_records::v1::document::Kind;
    use serde_json::{Value, json};

    #[test]
    fn the_secrets_of_a_webhook_come_from_a_secret_and_from_nowhere_else() {
        const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
        const URL: &str = "https://ann:s3cret@a.example/events";
        let entry = |key: &str, value: &str| {
            let at = ("hook".to_owned(), key.to_owned());
            (at, Some(format!("{value}\n")))
        };
        let values = Verifiers::from([entry("secret", SECRET), entry("url", URL)]);
        let read = |mut document: Value| {
            document["kind"] = json!("Webhook");
            document["name"] = json!("app");
            convert(&serde_json::from_value(document).unwrap(), &values).map(|(document, _)| document)
        };
        let [secret, url] = ["secret", "url"].map(|key| json!({ "name": "hook", "key": key }));
        let wanted = [read(json!({ "urlSecretRef": url, "secretSecretRef": secret })).unwrap()];
        let Some(Kind::Webhook(webhook)) = &wanted[0].kind else { panic!("{wanted:?}") };
        assert_eq!(webhook.secret, SECRET);
        assert_eq!(webhook.credentials(), "ann:s3cret");
        let mut live = wanted.clone();
        sealane_policy::hide_private_keys(&mut live[0]);
        assert!(difference(&live, &wanted).unwrap().only_secrets);

        for (document, expected) in [
            (json!({ "urlSecretRef": url, "secret": SECRET }), "with secretSecretRef"),
            (json!({ "urlSecretRef": url }), "with secretSecretRef"),
            (json!({ "url": URL, "secretSecretRef": secret }), "with urlSecretRef"),
        ] {
            let why = read(document).unwrap_err();
            assert!(why.ends_with(expected), "{why}");
        }
    }
}
