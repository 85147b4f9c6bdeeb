//! The password with which relays bind to a directory.
use super::{Verifiers, secret};
use sealane_crd::SecretKey;
use serde_json::{Value, json};

/// Fills in `document.bind.password` from its Secret. The API server does not look inside `bind`,
/// so this is also where a password in the open is refused.
pub(super) fn resolve_bind(
    label: &str,
    document: &mut Value,
    values: &Verifiers,
) -> Result<(), String> {
    let Some(Value::Object(bind)) = document.get_mut("bind") else {
        return Ok(());
    };
    if bind.contains_key("password") {
        return Err(format!(
            "{label}: bind.password: a RelayPolicy takes no password: everybody who may read it would have it. Name a Secret with passwordSecretRef"
        ));
    }
    let field = "bind.passwordSecretRef";
    let reference = bind.remove("passwordSecretRef").unwrap_or_default();
    let reference: SecretKey = serde_json::from_value(reference)
        .map_err(|_| format!("{label}: {field}: write {{ name, key }} of a Secret"))?;
    // A Secret created from a file usually ends with a newline, which is not part of the password.
    let password = secret(label, field, &reference, values)?.trim_end_matches(['\r', '\n']);
    if password.is_empty() {
        return Err(format!("{label}: {field}: the Secret has no password"));
    }
    bind.insert("password".to_owned(), json!(password));
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use crate::policy::{Verifiers, convert, difference};
    use sealane_records::v1::document::Kind;
    use serde_json::{Value, json};

    #[test]
    fn the_password_of_a_directory_comes_from_a_secret_and_from_nowhere_else() {
        let at = ("ldap".to_owned(), "password".to_owned());
        let values = Verifiers::from([(at, Some("s3cret\n".to_owned()))]);
        let read = |bind: Value| {
            let document = json!({
                "kind": "Directory", "name": "corp", "url": "ldaps://dc.a.example",
                "schema": "activeDirectory", "base": "dc=a", "bind": bind,
            });
            convert(&serde_json::from_value(document).unwrap(), &values)
        };
        let secret = json!({ "name": "ldap", "key": "password" });
        let wanted = [read(json!({ "dn": "cn=relay", "passwordSecretRef": secret })).unwrap()];
        let Some(Kind::Directory(directory)) = &wanted[0].kind else {
            panic!("{wanted:?}")
        };
        assert_eq!(directory.bind.as_ref().unwrap().password, "s3cret");
        let mut live = wanted.clone();
        sealane_policy::hide_passwords(&mut live);
        assert!(difference(&live, &wanted).unwrap().only_secrets);

        let why = read(json!({ "dn": "cn=relay", "password": "s3cret" })).unwrap_err();
        assert!(
            why.contains("bind.password: a RelayPolicy takes no"),
            "{why}"
        );
        let why = read(json!({ "dn": "cn=relay" })).unwrap_err();
        assert!(why.contains("bind.passwordSecretRef: write"), "{why}");
    }
}
