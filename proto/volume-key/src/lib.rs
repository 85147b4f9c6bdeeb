//! The volume keys that an administrator provides: their text form and their fingerprints.
//!
//! The store wraps a volume's data key with one of them. The operator only checks that a Secret still
//! has the key that the nodes need. Both begin with [`WrappingKeys::parse`].
#![forbid(unsafe_code)]

use aws_lc_rs::{
    aead::{AES_256_GCM, LessSafeKey, UnboundKey},
    hmac,
};
use data_encoding::{BASE64, HEXLOWER, HEXLOWER_PERMISSIVE};
use std::fmt;
use zeroize::Zeroizing;

/// Maximum number of keys in one text. A rotation needs two.
const MAX_KEYS: usize = 16;
const FINGERPRINT_LABEL: &[u8] = b"sealane key fingerprint";

/// A name for a wrapping key that may be shown and stored.
pub type Fingerprint = [u8; 8];

/// A key that encrypts the data key of a volume.
#[derive(Clone)]
pub struct WrappingKey(Zeroizing<[u8; 32]>);

impl WrappingKey {
    fn parse(line: &[u8]) -> Option<Self> {
        let decoded = HEXLOWER_PERMISSIVE.decode(line).or(BASE64.decode(line));
        let decoded = Zeroizing::new(decoded.ok()?);
        Some(Self(Zeroizing::new(decoded.as_slice().try_into().ok()?)))
    }

    /// Returns the name of this key.
    pub fn fingerprint(&self) -> Fingerprint {
        let key = hmac::Key::new(hmac::HMAC_SHA256, self.0.as_slice());
        let tag = hmac::sign(&key, FINGERPRINT_LABEL);
        *tag.as_ref().first_chunk().expect("a tag has 32 bytes")
    }

    /// Returns the cipher that wraps and unwraps a data key.
    pub fn aead(&self) -> LessSafeKey {
        let key = UnboundKey::new(&AES_256_GCM, self.0.as_slice());
        LessSafeKey::new(key.expect("the key has 32 bytes"))
    }
}

impl fmt::Debug for WrappingKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&HEXLOWER.encode(&self.fingerprint()))
    }
}

/// One or more wrapping keys. The first wraps, and any of them may unwrap, so that a node can start
/// at every moment of a rotation.
#[derive(Debug, Clone)]
pub struct WrappingKeys(Vec<WrappingKey>);

/// The reason why a text holds no usable keys. It never quotes the text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum KeyTextError {
    /// The text has only blank lines and comments.
    #[error("there is no key; `openssl rand -hex 32` makes one")]
    Empty,
    /// The line with this number, counted from 1, is not a key.
    #[error(
        "line {0} is not a key: a key has 32 bytes, written as 64 hexadecimal digits or in base64; \
         `openssl rand -hex 32` makes one"
    )]
    Malformed(usize),
    /// The text has too many keys.
    #[error("there are more than {MAX_KEYS} keys: remove those that no volume needs")]
    TooMany,
}

impl WrappingKeys {
    /// Parses one key per line. Ignores a byte order mark, white space around a line, blank lines
    /// and lines that begin with `#`.
    pub fn parse(text: &[u8]) -> Result<Self, KeyTextError> {
        let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text);
        let lines = text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
        let keys = (1..)
            .zip(lines)
            .filter(|(_, line)| !line.is_empty() && !line.starts_with(b"#"))
            .map(|(number, line)| WrappingKey::parse(line).ok_or(KeyTextError::Malformed(number)))
            .collect::<Result<Vec<_>, _>>()?;
        match keys.len() {
            0 => Err(KeyTextError::Empty),
            1..=MAX_KEYS => Ok(Self(keys)),
            _ => Err(KeyTextError::TooMany),
        }
    }

    /// Returns the fingerprint of the first key, in hexadecimal.
    pub fn fingerprint(&self) -> String {
        HEXLOWER.encode(&self.first().fingerprint())
    }

    /// Returns whether one of the keys has this fingerprint, which is in hexadecimal.
    pub fn contains(&self, fingerprint: &str) -> bool {
        self.iter().any(|key| HEXLOWER.encode(&key.fingerprint()) == fingerprint)
    }

    /// Returns the key that wraps.
    pub fn first(&self) -> &WrappingKey {
        self.0.first().expect("`parse` refuses an empty list")
    }

    /// Iterates over the keys that may unwrap.
    pub fn iter(&self) -> impl Iterator<Item = &WrappingKey> {
        self.0.iter()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_the_same_however_it_was_saved() {
        let digits = "ab".repeat(32);
        let expected = WrappingKey(Zeroizing::new([0xab; 32])).fingerprint();
        for text in [
            digits.clone(),
            format!("\u{feff}{}\r\n", digits.to_uppercase()),
            format!("# 2027\n\n  {digits}  \n{}\n", "cd".repeat(32)),
            BASE64.encode(&[0xab; 32]) + "\n",
        ] {
            let keys = WrappingKeys::parse(text.as_bytes()).unwrap();
            assert_eq!(keys.first().fingerprint(), expected, "{text}");
            assert!(!format!("{keys:?}").contains("abab"));
        }
    }

    #[test]
    fn text_that_is_not_a_list_of_keys_is_refused() {
        let line = "ab".repeat(32) + "\n";
        for (text, error) in [
            ("\n# none\n".to_owned(), KeyTextError::Empty),
            ("ab".repeat(16), KeyTextError::Malformed(1)),
            ("ab".repeat(33), KeyTextError::Malformed(1)),
            (format!("{line}correct horse"), KeyTextError::Malformed(2)),
            (line.repeat(MAX_KEYS + 1), KeyTextError::TooMany),
        ] {
            assert_eq!(WrappingKeys::parse(text.as_bytes()).unwrap_err(), error);
        }
    }
}
