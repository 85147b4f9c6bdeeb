//! Hides the secrets of documents from those who may not read them. The option `secret_kind` in
//! `policy.proto` says which fields they are.
pub(crate) mod logins;

use crate::{FieldError, HIDDEN, document::err, submitter::password};
use sealane_records::{
    Secret, Secrets,
    v1::{self, document::Kind},
};

/// What a viewer gets in place of a verifier. It matches no password, and is well-formed, so that
/// every build can load the policy that has it.
const HIDDEN_VERIFIER: &str =
    "$argon2id$v=19$m=19456,t=2,p=1$hiddenhiddenhiddenhidA$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";

/// Removes the keys that only relays, or only the control plane, may read.
pub fn hide_private_keys(document: &mut v1::Document) {
    document.hide(Secret::KEYS);
}

/// Removes the passwords, and replaces the verifiers. The documents can still be applied, and then
/// keep what is stored.
pub fn hide_passwords(documents: &mut [v1::Document]) {
    for document in documents {
        document.hide(&[Secret::Password]);
        replace_verifiers(document, HIDDEN_VERIFIER);
    }
}

/// Replaces each password verifier with [`HIDDEN`]. The result is for display, not for `apply`.
pub fn hide_verifiers(documents: &mut [v1::Document]) {
    for document in documents {
        replace_verifiers(document, HIDDEN);
    }
}

fn replace_verifiers(document: &mut v1::Document, placeholder: &str) {
    if document.hide(&[Secret::Verifier])
        && let Some(Kind::Submitter(submitter)) = &mut document.kind
    {
        placeholder.clone_into(&mut submitter.password_verifier);
    }
}

/// Puts the verifiers of the `stored` Submitter of the same name in the place of hidden ones.
/// Returns whether it did.
pub(crate) fn keep_verifiers(document: &mut v1::Document, stored: &[v1::Document]) -> Result<bool, FieldError> {
    let Some(Kind::Submitter(new)) = &mut document.kind else {
        return Ok(false);
    };
    if new.password_verifier != HIDDEN_VERIFIER {
        return Ok(false);
    }
    let old = stored.iter().find_map(|d| match &d.kind {
        Some(Kind::Submitter(old)) if old.name == new.name => Some(old),
        _ => None,
    });
    let Some(old) = old.filter(|old| !old.password_verifier.is_empty()) else {
        return err(
            &format!("Submitter/{}: passwordVerifier", new.name),
            "is the placeholder that viewers get, and none is stored: write the password instead",
        );
    };
    password::store(new, &password::stored_verifier(old));
    Ok(true)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::{PolicySnapshot, keep_passwords, parse_yaml, to_yaml, verify_password};

    fn documents(yaml: &str) -> Vec<v1::Document> {
        let parsed = parse_yaml(yaml, "t", &mut || [7; 16]).unwrap();
        parsed.iter().map(|d| d.wire().clone()).collect()
    }

    #[test]
    fn a_viewers_copy_has_no_verifier_and_still_loads_and_applies() {
        let stored = documents("kind: Submitter\nname: app\npassword: secret\nsenders: ['*']\n");
        let mut shown = stored.clone();
        hide_passwords(&mut shown);
        let text = to_yaml(&shown);
        assert!(text.contains(HIDDEN_VERIFIER) && !text.contains("SCRAM"));
        assert!(!verify_password(HIDDEN_VERIFIER, b"secret"));
        PolicySnapshot::new(1, shown).unwrap();

        let why = keep_passwords(&mut documents(&text), &[]).unwrap_err();
        assert_eq!(why.field, "Submitter/app: passwordVerifier");
        let mut applied = documents(&text);
        assert!(keep_passwords(&mut applied, &stored).unwrap());
        assert_eq!(applied, stored);
    }
}
