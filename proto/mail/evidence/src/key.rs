//! Ed25519 keys (RFC 8032), with the names and encoding of C2SP signed-note.
use crate::{Hash, hex, sha256};
use aws_lc_rs::{
    hmac,
    signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey},
};
use data_encoding::BASE64;
use std::fmt;

/// The signature type of a key in a signed note. A key is valid for only one type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
enum SignatureType {
    /// Signs plain texts (C2SP signed-note).
    Text = 1,
    /// Signs timestamped attestations that a log is append-only (C2SP tlog-cosignature).
    Cosignature = 4,
}
/// Maximum length of a key name in bytes.
const MAX_NAME_BYTES: usize = 100;

/// Why a key, key file or witness file is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// A line of the file is invalid: its number counted from 1, and the reason.
    #[error("line {0}: {1}")]
    Line(usize, &'static str),
    /// The key file contains no key.
    #[error("has no key: write it with `sealane trace keys > FILE`")]
    Empty,
    /// The witness file contains no witness.
    #[error("has no line of the form: witness NAME KEY URL")]
    NoWitness,
    /// A private key's seed is not 32 bytes long.
    #[error("the seed of a key has 32 bytes")]
    Seed,
}

/// A private key, used to sign and to derive pseudonyms.
pub struct SigningKey {
    pair: Ed25519KeyPair,
    secret: hmac::Key,
    public: PublicKey,
}

impl fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SigningKey({})", self.public.id())
    }
}

impl SigningKey {
    /// Creates a key for signing texts from a seed of 32 random bytes.
    pub fn new(name: &str, seed: &[u8]) -> Result<Self, KeyError> {
        Self::of_kind(SignatureType::Text, name, seed)
    }

    /// Creates a key for cosignatures from a seed of 32 random bytes.
    pub fn cosigner(name: &str, seed: &[u8]) -> Result<Self, KeyError> {
        Self::of_kind(SignatureType::Cosignature, name, seed)
    }

    fn of_kind(kind: SignatureType, name: &str, seed: &[u8]) -> Result<Self, KeyError> {
        let pair = Ed25519KeyPair::from_seed_unchecked(seed).map_err(|_| KeyError::Seed)?;
        let mut key = [0; 32];
        key.copy_from_slice(pair.public_key().as_ref());
        // Derive a separate key for pseudonyms, so that they can be checked without the ability to
        // sign.
        let secret = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, seed), b"sealane pseudonyms");
        Ok(Self {
            pair,
            secret: hmac::Key::new(hmac::HMAC_SHA256, secret.as_ref()),
            public: PublicKey::new(kind, name, key),
        })
    }

    /// Returns the public key.
    pub fn public(&self) -> &PublicKey {
        &self.public
    }

    /// Returns the Ed25519 signature of the given bytes.
    pub fn sign(&self, bytes: &[u8]) -> [u8; 64] {
        let mut signature = [0; 64];
        signature.copy_from_slice(self.pair.sign(bytes).as_ref());
        signature
    }

    /// Returns a deterministic pseudonym of `text` (an HMAC), which reveals nothing without this
    /// key.
    pub fn pseudonym(&self, purpose: &str, text: &str) -> Hash {
        let mut hash = [0; 32];
        let tag = hmac::sign(&self.secret, format!("{purpose}\n{text}").as_bytes());
        hash.copy_from_slice(tag.as_ref());
        hash
    }
}

/// A named public key for verifying signatures.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublicKey {
    kind: SignatureType,
    name: String,
    key: [u8; 32],
}

impl PublicKey {
    fn new(kind: SignatureType, name: &str, key: [u8; 32]) -> Self {
        let safe = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_' | '/');
        let name = name.chars().take(MAX_NAME_BYTES);
        let name: String = name.map(|c| if safe(c) { c } else { '-' }).collect();
        Self { kind, name, key }
    }

    /// Returns the key's name, without the hash that distinguishes keys of the same name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the 4-byte key hash with which each signature in a note begins.
    pub(crate) fn hash(&self) -> [u8; 4] {
        let text = [self.name.as_bytes(), b"\n", &[self.kind as u8], &self.key].concat();
        let [a, b, c, d, ..] = sha256(&text);
        [a, b, c, d]
    }

    /// Returns the key hash as a big-endian number.
    pub fn number(&self) -> u32 {
        u32::from_be_bytes(self.hash())
    }

    /// Returns the key id: the name and the key hash, as in "name+1a2b3c4d".
    pub fn id(&self) -> String {
        format!("{}+{}", self.name, hex(&self.hash()))
    }

    /// Whether `signature` is this key's signature of the given bytes.
    pub fn verify(&self, bytes: &[u8], signature: &[u8]) -> bool {
        let key = UnparsedPublicKey::new(&ED25519, &self.key);
        key.verify(bytes, signature).is_ok()
    }

    /// Formats the key as a line of a key file: "name+1a2b3c4d+AbCd...".
    pub fn line(&self) -> String {
        let key = [&[self.kind as u8][..], &self.key].concat();
        format!("{}+{}", self.id(), BASE64.encode(&key))
    }

    /// Formats the key as PEM, for use with OpenSSL.
    pub fn pem(&self) -> String {
        // The DER prefix of an Ed25519 SubjectPublicKeyInfo (RFC 8410 section 4).
        let frame = [0x30, 0x2a, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x03, 0x21, 0x00];
        let key = BASE64.encode(&[&frame[..], &self.key].concat());
        format!("-----BEGIN PUBLIC KEY-----\n{key}\n-----END PUBLIC KEY-----\n")
    }

    /// Whether this key is only for cosigning checkpoints.
    pub(crate) fn is_cosigner(&self) -> bool {
        self.kind == SignatureType::Cosignature
    }

    /// Parses a line of a key file. The error is the reason for people.
    pub fn parse(line: &str) -> Result<Self, &'static str> {
        let mut parts = line.splitn(3, '+');
        let mut part = || parts.next().unwrap_or_default();
        let name = part();
        let id = part();
        let key = part();
        if key.is_empty() {
            return Err("is no key: it has three parts, as name+1a2b3c4d+AbCd");
        }
        let key = BASE64.decode(key.as_bytes());
        let key = key.map_err(|_| "the last part is not Base64: was the line cut?")?;
        let (kind, key) = match key.split_first() {
            Some((1, key)) => (SignatureType::Text, key),
            Some((4, key)) => (SignatureType::Cosignature, key),
            _ => return Err("is a key of a kind that this version does not know"),
        };
        let key = key.try_into().map_err(|_| "the key is not 32 bytes long")?;
        // Do not sanitise the name: C2SP signed-note allows others, such as "host/log:witness".
        let name = name.to_owned();
        let key = Self { kind, name, key };
        let is_unfit = |c: char| c.is_whitespace() || c.is_control();
        if key.name.is_empty() || key.name.contains(is_unfit) || hex(&key.hash()) != id {
            return Err("name, number and key do not belong together: was the line changed?");
        }
        Ok(key)
    }
}

/// The public keys that a verifier trusts.
#[derive(Debug, Clone, Default)]
pub struct Keys(Vec<PublicKey>);

impl Keys {
    /// Parses a key file with one key per line. Empty lines and lines that begin with `#` are
    /// ignored.
    pub fn parse(file: &str) -> Result<Self, KeyError> {
        let lines = file.lines().enumerate().map(|(n, line)| (n + 1, line.trim().trim_start_matches('\u{feff}')));
        let keys = lines
            .filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
            .map(|(n, line)| PublicKey::parse(line).map_err(|why| KeyError::Line(n, why)))
            .collect::<Result<Vec<_>, _>>()?;
        if keys.is_empty() {
            return Err(KeyError::Empty);
        }
        Ok(Self(keys))
    }

    /// Finds a text-signing key by its [`PublicKey::id`]. Cosignature keys are never returned.
    pub fn find(&self, id: &str) -> Option<&PublicKey> {
        self.of_texts().find(|key| key.id() == id)
    }

    /// Returns the keys that sign trace fields, checkpoints, proofs of delivery and certified
    /// offers. Keys for cosignatures are left out.
    pub(crate) fn of_texts(&self) -> impl Iterator<Item = &PublicKey> {
        self.0.iter().filter(|key| !key.is_cosigner())
    }

    /// Returns the keys that cosign checkpoints.
    pub fn cosigners(&self) -> impl Iterator<Item = &PublicKey> {
        self.0.iter().filter(|key| key.is_cosigner())
    }
}

impl From<PublicKey> for Keys {
    fn from(key: PublicKey) -> Self {
        Self(vec![key])
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_keys_is_read_as_people_save_it() {
        let key = SigningKey::new("mail example", &[7; 32]).unwrap();
        let line = key.public().line();
        assert!(line.starts_with("mail-example+"));
        let node = SigningKey::cosigner("mail example", &[7; 32]).unwrap();
        let node = node.public();
        let file = format!("\u{feff}# mine\r\n\r\n {line} \r\n{}\n", node.line());
        let keys = Keys::parse(&file).unwrap();
        assert_eq!(keys.find(&key.public().id()), Some(key.public()));
        // The same seed gives a different key id when it is used for cosignatures.
        assert_eq!(keys.find(&node.id()), None);
        assert_eq!(keys.cosigners().collect::<Vec<_>>(), [node]);
        for (file, expected) in [
            ("# mine\n".to_owned(), "has no key"),
            (format!("\n{}", &line[..line.len() - 4]), "line 2: the key is not 32 bytes long"),
            (format!("x{line}"), "do not belong together"),
            ("mail".to_owned(), "line 1: is no key"),
        ] {
            let why = Keys::parse(&file).unwrap_err().to_string();
            assert!(why.contains(expected), "{file}: {why}");
        }
    }

    #[test]
    fn a_key_that_is_printed_does_not_show_its_seed() {
        let key = SigningKey::new("a", &[0xab; 32]).unwrap();
        assert_eq!(format!("{key:?}"), format!("SigningKey({})", key.public().id()));
    }
}
