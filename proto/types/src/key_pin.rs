//! The pin of a server's public key.
use data_encoding::HEXLOWER_PERMISSIVE;
use serde::Deserialize;
use std::str::FromStr;

/// The SHA-256 digest of a public key (SubjectPublicKeyInfo).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct KeyPin(pub [u8; 32]);

impl KeyPin {
    /// What a pin is, for an error message.
    pub const EXPECTED: &str = "a pin is the SHA-256 of the public key: 64 hexadecimal digits";
}

impl FromStr for KeyPin {
    type Err = String;

    /// Parses hexadecimal digits, which openssl separates by colons.
    fn from_str(text: &str) -> Result<Self, String> {
        let digest = HEXLOWER_PERMISSIVE.decode(text.replace(':', "").as_bytes());
        let digest = digest.ok().and_then(|digest| digest.try_into().ok());
        digest.map(Self).ok_or_else(|| format!("{text:?}: {}", Self::EXPECTED))
    }
}

impl TryFrom<String> for KeyPin {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl AsRef<[u8]> for KeyPin {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}
