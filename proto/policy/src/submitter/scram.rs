//! SCRAM-SHA-256 verifiers (RFC 5802 section 3, RFC 7677). A leaked verifier is not enough to log
//! in, but allows offline password guessing and impersonating the server.
use aws_lc_rs::{digest, hmac, pbkdf2};
use data_encoding::BASE64;
use std::{fmt, num::NonZeroU32, str::FromStr};

/// Names the algorithm, in the text of a verifier and in AUTH.
const NAME: &str = "SCRAM-SHA-256";
/// The PBKDF2 iteration count of new verifiers. RFC 7677 section 4 asks for at least 4096.
const ITERATIONS: u32 = 15_000;
/// The highest accepted iteration count. More would stall slow clients.
const MAX_ITERATIONS: u32 = 1_000_000;
/// The accepted lengths of a salt, in bytes.
const SALT: std::ops::RangeInclusive<usize> = 8..=64;

/// The verifier of one password.
#[derive(Clone, PartialEq, Eq)]
pub struct ScramVerifier {
    /// The PBKDF2 iteration count.
    pub iterations: u32,
    /// The salt, which is sent to any client that gives the user name.
    pub salt: Vec<u8>,
    /// The RFC's StoredKey, which verifies the client's proof.
    pub stored_key: [u8; 32],
    /// The RFC's ServerKey, with which the server signs its final message.
    pub server_key: [u8; 32],
}

impl fmt::Debug for ScramVerifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ScramVerifier")
    }
}

/// Applies SASLprep (RFC 4013). Text that it prohibits is left unchanged, as clients do.
pub fn prepared(text: &str) -> String {
    match stringprep::saslprep(text) {
        Ok(prepared) => prepared.into_owned(),
        Err(_) => text.to_owned(),
    }
}

fn hmac_sha256(key: &[u8], text: &[u8]) -> [u8; 32] {
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text);
    let mut out = [0; 32];
    out.copy_from_slice(tag.as_ref());
    out
}

/// The key from which fake verifiers for unknown users are derived. It is never printed.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Secret(Vec<u8>);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

impl Secret {
    /// Derives the key from the text of a real verifier.
    pub(crate) fn of(verifier: &str) -> Self {
        let hashed = digest::digest(&digest::SHA256, verifier.as_bytes());
        Self(hashed.as_ref().to_vec())
    }
}

impl ScramVerifier {
    /// Computes the verifier of a password, with a random `salt`.
    pub fn of(password: &str, salt: &[u8]) -> Self {
        let mut salted = [0; 32];
        let iterations = NonZeroU32::new(ITERATIONS).unwrap_or(NonZeroU32::MIN);
        let password = prepared(password);
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, iterations, salt, password.as_bytes(), &mut salted);
        let client_key = hmac_sha256(&salted, b"Client Key");
        let mut stored_key = [0; 32];
        stored_key.copy_from_slice(digest::digest(&digest::SHA256, &client_key).as_ref());
        Self {
            iterations: ITERATIONS,
            salt: salt.to_vec(),
            stored_key,
            server_key: hmac_sha256(&salted, b"Server Key"),
        }
    }

    /// Returns a fake verifier for an unknown user, which matches no password. Like a real one, it
    /// has the same salt on every attempt, as long as `secret` is unchanged.
    pub(crate) fn for_unknown_user(name: &str, secret: &Secret) -> Self {
        let about = |what: &str| hmac_sha256(&secret.0, format!("{what}\0{name}").as_bytes());
        Self {
            iterations: ITERATIONS,
            salt: about("salt")[..16].to_vec(),
            stored_key: about("stored key"),
            server_key: about("server key"),
        }
    }
}

impl fmt::Display for ScramVerifier {
    /// The form of RFC 5803 section 3.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [salt, stored, server] =
            [&self.salt[..], &self.stored_key, &self.server_key].map(|bytes| BASE64.encode(bytes));
        write!(f, "{NAME}${}:{salt}${stored}:{server}", self.iterations)
    }
}

impl FromStr for ScramVerifier {
    type Err = String;

    /// Parses the form of RFC 5803. Errors never quote the input.
    fn from_str(text: &str) -> Result<Self, String> {
        let form = || format!("write {NAME}$iterations:salt$storedKey:serverKey (RFC 5803)");
        let bytes = |text: &str| BASE64.decode(text.as_bytes()).map_err(|_| form());
        let key = |text: &str| <[u8; 32]>::try_from(bytes(text)?).map_err(|_| form());
        let parts = text.strip_prefix(NAME).and_then(|t| t.strip_prefix('$'));
        let (asked, kept) = parts.and_then(|t| t.split_once('$')).ok_or_else(form)?;
        let (iterations, salt) = asked.split_once(':').ok_or_else(form)?;
        let (stored, server) = kept.split_once(':').ok_or_else(form)?;
        let iterations = iterations.parse().map_err(|_| form())?;
        if !(4096..=MAX_ITERATIONS).contains(&iterations) {
            return Err(format!("{NAME}: {iterations} iterations: 4096 to {MAX_ITERATIONS} are taken"));
        }
        let salt = bytes(salt)?;
        if !SALT.contains(&salt.len()) {
            return Err(format!("{NAME}: the salt needs 8 to 64 bytes"));
        }
        Ok(Self { iterations, salt, stored_key: key(stored)?, server_key: key(server)? })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_verifier_reads_back_and_what_is_none_is_refused_without_repeating_it() {
        let made = ScramVerifier::of("secret", &[7; 16]);
        assert_eq!(made.to_string().parse(), Ok(made.clone()));
        assert_ne!(made, ScramVerifier::of("Secret", &[7; 16]));
        let good = made.to_string();
        for bad in [
            String::new(),
            "hunter2".to_owned(),
            good.replace("256$", "1$"),
            good.replace("$15000:", "$1000:"),
            good.replace("$15000:", "$99999999:"),
            good[..good.len() - 4].to_owned(),
        ] {
            let why = bad.parse::<ScramVerifier>().unwrap_err();
            assert!(why.contains("SCRAM-SHA-256") && !why.contains("hunter2"), "{why}");
        }
    }

    #[test]
    fn clients_prepare_a_password_and_so_does_the_verifier() {
        let of = |password| ScramVerifier::of(password, &[7; 16]);
        // SASLprep drops a soft hyphen, and maps a no-break space to a space (RFC 4013 section
        // 2.1).
        assert_eq!(of("se\u{ad}cret\u{a0}x"), of("secret x"));
        // A password that SASLprep prohibits is used unchanged.
        assert_ne!(of("\u{1f511}"), of(""));
    }

    #[test]
    fn an_unknown_user_always_gets_the_same_salt() {
        let of = |name, secret| ScramVerifier::for_unknown_user(name, &Secret::of(secret)).salt;
        assert_eq!(of("eve", "one"), of("eve", "one"));
        assert_ne!(of("eve", "one"), of("bob", "one"));
        assert_ne!(of("eve", "one"), of("eve", "two"));
    }
}
