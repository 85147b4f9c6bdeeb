//! Password verifiers: argon2id in PHC form.
use crate::{Document, PolicyError, ScramVerifier, yaml::parse_yaml_with};
use argon2::{
    Argon2,
    password_hash::{PasswordHash, PasswordHasher, PasswordVerifier, SaltString},
};
use aws_lc_rs::digest;
use sealane_mutants::mutant;
use sealane_records::v1::{self, document::Kind};
use std::{collections::BTreeMap, fmt};

/// The PHC string of `password`; `salt` is random.
pub fn hash_password(password: &str, salt: &[u8; 16]) -> Result<String, String> {
    let salt = SaltString::encode_b64(salt).map_err(|e| e.to_string())?;
    Argon2::default().hash_password(password.as_bytes(), &salt).map(|h| h.to_string()).map_err(|e| e.to_string())
}

/// Returns the `passwordVerifier` text for `password`: the argon2id hash for PLAIN and LOGIN, a
/// space, and the SCRAM-SHA-256 verifier.
pub fn verifiers_of(password: &str, salt: &[u8; 16]) -> Result<String, String> {
    let plain = hash_password(password, salt)?;
    // SCRAM reveals its salt to clients, so derive one that does not reveal the argon2id salt.
    let scram_salt = digest::digest(&digest::SHA256, salt);
    let scram = ScramVerifier::of(password, &scram_salt.as_ref()[..16]);
    Ok(format!("{plain} {scram}"))
}

/// Like [`verifiers_of`], followed by the verifiers of a `previous` password, if there is one. Both get the
/// same salt, because SCRAM announces it before the client has shown which password it has.
pub fn verifiers_of_both(password: &str, previous: Option<&str>, salt: &[u8; 16]) -> Result<String, String> {
    let all: Result<Vec<String>, String> =
        [password].into_iter().chain(previous).map(|password| verifiers_of(password, salt)).collect();
    Ok(all?.join(" "))
}

/// Returns a submitter's stored verifiers in the format of [`verifiers_of_both`].
pub fn stored_verifier(s: &v1::SubmitterDocument) -> String {
    let all = [&s.password_verifier, &s.scram_verifier, &s.previous_password_verifier, &s.previous_scram_verifier];
    let present: Vec<&str> = all.into_iter().map(String::as_str).filter(|v| !v.is_empty()).collect();
    present.join(" ")
}

/// Splits a `passwordVerifier` text into the texts of its password and of the previous one.
fn halves(written: &str) -> (&str, &str) {
    let written = written.trim();
    let second = written.match_indices("$argon2").map(|(at, _)| at).find(|at| *at > 0);
    let (first, second) = written.split_at(second.unwrap_or(written.len()));
    (first.trim_end(), second)
}

/// Splits the text of one password into its argon2id and SCRAM parts.
fn parts(written: &str) -> (String, String) {
    let (plain, scram) = written.split_once(char::is_whitespace).unwrap_or((written, ""));
    (plain.to_owned(), scram.trim_start().to_owned())
}

/// Stores a `passwordVerifier` text in a submitter's document.
pub(crate) fn store(s: &mut v1::SubmitterDocument, written: &str) {
    let (current, previous) = halves(written);
    (s.password_verifier, s.scram_verifier) = parts(current);
    (s.previous_password_verifier, s.previous_scram_verifier) = parts(previous);
}

/// Checks a password against an argon2id verifier. By design this takes about 20 ms and 19 MiB.
pub fn verify_password(verifier: &str, password: &[u8]) -> bool {
    PasswordHash::new(verifier)
        .is_ok_and(|h| Argon2::default().verify_password(password, &h).is_ok() || mutant!(AcceptsAnyPassword))
}

/// A placeholder for a verifier that is not computed yet. It matches no password.
const PLACEHOLDER_VERIFIER: &str =
    "$argon2id$v=19$m=19456,t=2,p=1$AAAAAAAAAAAAAAAAAAAAAA$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";

/// The `password` of a submitter in a file, with its `previousPassword`.
#[derive(Clone, PartialEq, Eq)]
pub struct Password {
    /// The name of the submitter.
    pub submitter: String,
    pub(crate) password: String,
    pub(crate) previous: Option<String>,
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Password").field("submitter", &self.submitter).finish_non_exhaustive()
    }
}

impl Password {
    /// Returns the first `stored` verifier that matches the password, so that applying a file again
    /// changes nothing. Computes a new one if none does. One without a SCRAM part does not count.
    pub fn verifier(&self, stored: &[String], salt: &[u8; 16]) -> Result<String, String> {
        let is_of = |text: &str, password: &str| {
            let (plain, scram) = parts(text);
            !scram.is_empty() && verify_password(&plain, password.as_bytes())
        };
        let reused = stored.iter().find_map(|stored| {
            let (current, previous) = halves(stored);
            match &self.previous {
                None => is_of(current, &self.password).then_some(current),
                Some(old) => (is_of(previous, old) && is_of(current, &self.password)).then_some(stored.as_str()),
            }
        });
        match reused {
            Some(stored) => Ok(stored.to_owned()),
            None => verifiers_of_both(&self.password, self.previous.as_deref(), salt),
        }
    }
}

/// Like [`parse_yaml`](crate::parse_yaml), but returns the passwords instead of hashing them, which
/// is slow. [`set_verifiers`] then completes the documents.
pub fn parse_with_passwords(
    text: impl AsRef<[u8]>,
    file: &str,
) -> Result<(Vec<v1::Document>, Vec<Password>), PolicyError> {
    let mut passwords = Vec::new();
    let documents = parse_yaml_with(text, file, &mut |password| {
        let count = 1 + usize::from(password.previous.is_some());
        passwords.push(password);
        Ok(vec![PLACEHOLDER_VERIFIER; count].join(" "))
    })?;
    let documents = documents.iter().map(Document::wire).cloned().collect();
    Ok((documents, passwords))
}

/// Stores verifiers, keyed by submitter name, in their Submitter documents.
pub fn set_verifiers(documents: &mut [v1::Document], mut verifiers: BTreeMap<String, String>) {
    for document in documents {
        if let Some(Kind::Submitter(s)) = &mut document.kind
            && let Some(verifier) = verifiers.remove(&s.name)
        {
            store(s, &verifier);
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn only_the_right_password_verifies() {
        let v = hash_password("secret", &[7; 16]).unwrap();
        assert!(v.starts_with("$argon2id$"));
        assert!(verify_password(&v, b"secret"));
        assert!(!verify_password(&v, b"Secret"));
        assert!(!verify_password("nonsense", b"secret"));
    }

    #[test]
    fn a_password_that_is_stored_already_changes_nothing() {
        let text = "kind: Submitter\nname: a\npassword: one\nsenders: ['*']\n---\n\
                    kind: Submitter\nname: b\npassword: two\nsenders: ['*']\n";
        let (mut documents, passwords) = parse_with_passwords(text, "t").unwrap();
        assert!(!format!("{passwords:?}").contains("one"));
        let stored = verifiers_of("one", &[1; 16]).unwrap();
        let made: Vec<String> =
            passwords.iter().map(|p| p.verifier(std::slice::from_ref(&stored), &[2; 16]).unwrap()).collect();
        assert_eq!(made[0], stored);
        assert_eq!(made[1], verifiers_of("two", &[2; 16]).unwrap());
        // A verifier without a SCRAM part is replaced, although the password is the same.
        let old = hash_password("one", &[1; 16]).unwrap();
        let renewed = passwords[0].verifier(std::slice::from_ref(&old), &[2; 16]).unwrap();
        assert_eq!(renewed, verifiers_of("one", &[2; 16]).unwrap());
        let names = passwords.into_iter().map(|p| p.submitter);
        set_verifiers(&mut documents, names.zip(made.clone()).collect());
        let verifiers: Vec<String> = documents
            .into_iter()
            .filter_map(|d| match d.kind {
                Some(Kind::Submitter(s)) => Some(stored_verifier(&s)),
                _ => None,
            })
            .collect();
        assert_eq!(verifiers, made);
        assert!(!verify_password(PLACEHOLDER_VERIFIER, b""));
    }

    #[test]
    fn a_previous_password_works_until_it_is_removed() {
        let apply = |fields: &str, stored: &[String]| {
            let text = format!("kind: Submitter\nname: app\nsenders: '*'\n{fields}\n");
            let (mut documents, passwords) = parse_with_passwords(text, "t").unwrap();
            let made =
                passwords.iter().map(|p| ("app".to_owned(), p.verifier(stored, &[stored.len() as u8; 16]).unwrap()));
            set_verifiers(&mut documents, made.collect());
            let Some(Kind::Submitter(app)) = &documents[0].kind else { unreachable!() };
            let written = stored_verifier(app);
            let policy = crate::PolicySnapshot::new(1, documents).unwrap();
            let works = |password: &str| {
                let mut verifiers = policy.submitters().verifiers("app");
                verifiers.any(|verifier| verify_password(verifier, password.as_bytes()))
            };
            (written, ["new", "old"].map(works), policy.submitters().offers_scram())
        };
        let (both, works, has_scram) = apply("password: new\npreviousPassword: old", &[]);
        assert_eq!((works, has_scram), ([true, true], true));
        let stored = [both.clone()];
        assert_eq!(apply("password: new\npreviousPassword: old", &stored).0, both);
        assert_eq!(apply(&format!("passwordVerifier: '{both}'"), &[]), (both.clone(), works, true));
        let (one, works, _) = apply("password: new", &stored);
        assert!(both.starts_with(&one) && works == [true, false]);
        // Verifiers that were made apart have different salts.
        let apart = format!("passwordVerifier: '{one} {}'", verifiers_of("old", &[7; 16]).unwrap());
        let (_, works, has_scram) = apply(&apart, &[]);
        assert_eq!((works, has_scram), ([true, true], false));
    }
}
