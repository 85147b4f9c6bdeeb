//! What a server keeps of a password for SCRAM-SHA-256 (RFC 5802 section 3, RFC 7677): with it
//! nobody can log in, but passwords can be guessed, and a server be played.
use aws_lc_rs::{digest, hmac, pbkdf2};
use data_encoding::BASE64;
use std::{fmt, num::NonZeroU32, str::FromStr};

/// Names the algorithm, in the text of a verifier and in AUTH.
const NAME: &str = "SCRAM-SHA-256";
/// Each login costs the client so many hashes. RFC 7677 section 4 asks for 4096 at least.
const ITERATIONS: u32 = 15_000;
/// More would stop slow clients.
const MOST_ITERATIONS: u32 = 1_000_000;
/// Octets.
const SALT: std::ops::RangeInclusive<usize> = 8..=64;

/// The verifier of one password.
#[derive(Clone, PartialEq, Eq)]
pub struct ScramVerifier {
    /// How often the client hashes.
    pub iterations: u32,
    /// Told to everybody who gives the name.
    pub salt: Vec<u8>,
    /// Proves the client.
    pub stored_key: [u8; 32],
    /// Proves the server.
    pub server_key: [u8; 32],
}

impl fmt::Debug for ScramVerifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ScramVerifier")
    }
}

/// As clients prepare names and passwords (RFC 4013). What that refuses is taken as it is: so do
/// clients.
pub fn prepared(text: &str) -> String {
    match stringprep::saslprep(text) {
        Ok(prepared) => prepared.into_owned(),
        Err(_) => text.to_owned(),
    }
}

fn keyed(key: &[u8], text: &[u8]) -> [u8; 32] {
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text);
    let mut out = [0; 32];
    out.copy_from_slice(tag.as_ref());
    out
}

/// What salts of nobody are made with; never printed.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Secret(Vec<u8>);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

impl Secret {
    /// From the text of a verifier.
    pub(crate) fn of(verifier: &str) -> Self {
        let hashed = digest::digest(&digest::SHA256, verifier.as_bytes());
        Self(hashed.as_ref().to_vec())
    }
}

impl ScramVerifier {
    /// Of a password; `salt` is random.
    pub fn of(password: &str, salt: &[u8]) -> Self {
        let mut salted = [0; 32];
        let iterations = NonZeroU32::new(ITERATIONS).unwrap_or(NonZeroU32::MIN);
        let password = prepared(password);
        pbkdf2::derive(
            pbkdf2::PBKDF2_HMAC_SHA256,
            iterations,
            salt,
            password.as_bytes(),
            &mut salted,
        );
        let client_key = keyed(&salted, b"Client Key");
        let mut stored_key = [0; 32];
        stored_key.copy_from_slice(digest::digest(&digest::SHA256, &client_key).as_ref());
        Self {
            iterations: ITERATIONS,
            salt: salt.to_vec(),
            stored_key,
            server_key: keyed(&salted, b"Server Key"),
        }
    }

    /// Of nobody: no password is right for it. Who asks again for this name gets the same salt, as
    /// for a real one, as long as `secret` is the same.
    pub(crate) fn of_nobody(name: &str, secret: &Secret) -> Self {
        let about = |what: &str| keyed(&secret.0, format!("{what}\0{name}").as_bytes());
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
        let [salt, stored, server] = [&self.salt[..], &self.stored_key, &self.server_key]
            .map(|octets| BASE64.encode(octets));
        write!(f, "{NAME}${}:{salt}${stored}:{server}", self.iterations)
    }
}

impl FromStr for ScramVerifier {
    type Err = String;

    /// Never repeats the text.
    fn from_str(text: &str) -> Result<Self, String> {
        let form = || format!("write {NAME}$iterations:salt$storedKey:serverKey (RFC 5803)");
        let octets = |text: &str| BASE64.decode(text.as_bytes()).map_err(|_| form());
        let key = |text: &str| <[u8; 32]>::try_from(octets(text)?).map_err(|_| form());
        let parts = text.strip_prefix(NAME).and_then(|t| t.strip_prefix('$'));
        let (asked, kept) = parts.and_then(|t| t.split_once('$')).ok_or_else(form)?;
        let (iterations, salt) = asked.split_once(':').ok_or_else(form)?;
        let (stored, server) = kept.split_once(':').ok_or_else(form)?;
        let iterations = iterations.parse().map_err(|_| form())?;
        if !(4096..=MOST_ITERATIONS).contains(&iterations) {
            return Err(format!(
                "{NAME}: {iterations} iterations: 4096 to {MOST_ITERATIONS} are taken"
            ));
        }
        let salt = octets(salt)?;
        if !SALT.contains(&salt.len()) {
            return Err(format!("{NAME}: the salt needs 8 to 64 octets"));
        }
        Ok(Self {
            iterations,
            salt,
            stored_key: key(stored)?,
            server_key: key(server)?,
        })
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
            assert!(
                why.contains("SCRAM-SHA-256") && !why.contains("hunter2"),
                "{why}"
            );
        }
    }

    #[test]
    fn clients_prepare_a_password_and_so_does_the_verifier() {
        let of = |password| ScramVerifier::of(password, &[7; 16]);
        // A soft hyphen is nothing, and a no-break space is a space (RFC 4013 section 2.1).
        assert_eq!(of("se\u{ad}cret\u{a0}x"), of("secret x"));
        // One that the profile refuses is still a password.
        assert_ne!(of("\u{1f511}"), of(""));
    }

    #[test]
    fn who_is_nobody_has_one_salt() {
        let of = |name, secret| ScramVerifier::of_nobody(name, &Secret::of(secret)).salt;
        assert_eq!(of("eve", "one"), of("eve", "one"));
        assert_ne!(of("eve", "one"), of("bob", "one"));
        assert_ne!(of("eve", "one"), of("eve", "two"));
    }
}
