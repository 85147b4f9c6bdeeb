//! The password with which relays bind to a directory.
use super::{Verifiers, secrets::fill_in};
use serde_json::Value;

/// Fills in `document.bind.password` from its Secret. The API server does not look inside `bind`,
/// so this is also where a password in the open is refused.
pub(super) fn resolve_bind(label: &str, document: &mut Value, values: &Verifiers) -> Result<(), String> {
    let Some(bind) = document.get_mut("bind").filter(|bind| bind.is_object()) else {
        return Ok(());
    };
    if fill_in(label, "bind", "password", bind, values)? {
        Ok(())
    } else {
        Err(format!("{label}: bind.passwordSecretRef: write {{ name, key }} of a Secret"))
    }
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
            convert(&serde_json::from_value(document).unwrap(), &values).map(|(document, _)| document)
        };
        let secret = json!({ "name": "ldap", "key": "password" });
        let wanted = [read(json!({ "dn": "cn=relay", "passwordSecretRef": secret })).unwrap()];
        let Some(Kind::Directory(directory)) = &wanted[0].kind else { panic!("{wanted:?}") };
        assert_eq!(directory.bind.as_ref().unwrap().password, "s3cret");
        let mut live = wanted.clone();
        sealane_policy::hide_passwords(&mut live);
        assert!(difference(&live, &wanted).unwrap().only_secrets);

        let why = read(json!({ "dn": "cn=relay", "password": "s3cret" })).unwrap_err();
        assert!(why.contains("bind.password: a RelayPolicy takes no"), "{why}");
        let why = read(json!({ "dn": "cn=relay" })).unwrap_err();
        assert!(why.contains("bind.passwordSecretRef: write"), "{why}");
    }
}
