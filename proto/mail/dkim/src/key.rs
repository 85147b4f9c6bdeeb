//! DKIM private keys, and their public keys as published in DNS.
use aws_lc_rs::{
    encoding::AsDer,
    rand::SystemRandom,
    rsa::KeySize,
    signature::{Ed25519KeyPair, KeyPair, RSA_PKCS1_SHA256, RsaKeyPair},
};
use std::fmt;

/// The signature algorithms of RFC 8301 section 3 and RFC 8463.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Algorithm {
    /// `rsa-sha256`.
    Rsa,
    /// `ed25519-sha256`.
    Ed25519,
}

impl Algorithm {
    /// Returns the value of the `k=` tag in a key record.
    pub fn name(self) -> &'static str {
        match self {
            Self::Rsa => "rsa",
            Self::Ed25519 => "ed25519",
        }
    }
}

/// Why a key could not be loaded or generated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// The key is neither RSA with 2048 to 4096 bits nor Ed25519.
    #[error("the key cannot be used: DKIM needs RSA from 2048 to 4096 bits, or Ed25519")]
    Unusable,
    /// The cryptography library failed to generate or encode the key.
    #[error("the key could not be generated or encoded")]
    GenerationFailed,
}

/// The largest RSA modulus that verifiers must support, in bytes (RFC 8301 section 3.2).
const MAX_MODULUS_BYTES: usize = 4096 / 8;

/// A private key.
pub enum Key {
    /// An RSA key of at least 2048 bits.
    Rsa(RsaKeyPair),
    /// An Ed25519 key.
    Ed25519(Ed25519KeyPair),
}

/// Prints only the algorithm, never the key.
impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", self.algorithm().name())
    }
}

impl Key {
    /// Generates a key. For RSA this blocks for some tenths of a second.
    pub fn generate(algorithm: Algorithm) -> Result<Self, KeyError> {
        let made = match algorithm {
            Algorithm::Rsa => RsaKeyPair::generate(KeySize::Rsa2048).map(Self::Rsa),
            Algorithm::Ed25519 => Ed25519KeyPair::generate().map(Self::Ed25519),
        };
        made.map_err(|_| KeyError::GenerationFailed)
    }

    /// Parses a key in PKCS #8 or, for RSA, PKCS #1.
    pub fn from_der(der: &[u8]) -> Result<Self, KeyError> {
        if let Ok(key) = Ed25519KeyPair::from_pkcs8(der) {
            return Ok(Self::Ed25519(key));
        }
        let rsa = RsaKeyPair::from_pkcs8(der).or_else(|_| RsaKeyPair::from_der(der));
        match rsa {
            Ok(key) if key.public_modulus_len() <= MAX_MODULUS_BYTES => Ok(Self::Rsa(key)),
            _ => Err(KeyError::Unusable),
        }
    }

    /// Encodes the key as PKCS #8 DER.
    pub fn to_der(&self) -> Result<Vec<u8>, KeyError> {
        let der = match self {
            Self::Rsa(key) => key.as_der(),
            Self::Ed25519(key) => key.as_der(),
        };
        let der = der.map_err(|_| KeyError::GenerationFailed)?;
        Ok(der.as_ref().to_vec())
    }

    /// Encodes the key as PKCS #8 PEM.
    pub fn to_pem(&self) -> Result<String, KeyError> {
        let text = data_encoding::BASE64.encode(&self.to_der()?);
        let mut out = "-----BEGIN PRIVATE KEY-----\n".to_owned();
        let mut rest = text.as_str();
        while !rest.is_empty() {
            let (line, more) = rest.split_at(rest.len().min(64));
            out.push_str(line);
            out.push('\n');
            rest = more;
        }
        out.push_str("-----END PRIVATE KEY-----\n");
        Ok(out)
    }

    /// Returns the key's algorithm.
    pub fn algorithm(&self) -> Algorithm {
        match self {
            Self::Rsa(_) => Algorithm::Rsa,
            Self::Ed25519(_) => Algorithm::Ed25519,
        }
    }

    /// Returns the public key for the `p=` tag, before Base64: SubjectPublicKeyInfo for RSA
    /// (erratum 3017 of RFC 6376), or the raw 32 bytes for Ed25519 (RFC 8463 section 4.2).
    pub fn public(&self) -> Result<Vec<u8>, KeyError> {
        match self {
            Self::Rsa(key) => {
                let der = key.public_key().as_der();
                der.map(|d| d.as_ref().to_vec()).map_err(|_| KeyError::GenerationFailed)
            }
            Self::Ed25519(key) => Ok(key.public_key().as_ref().to_vec()),
        }
    }

    /// Signs the SHA-256 of `text` (RFC 8463 section 3: Ed25519 takes the hash as its message).
    pub fn sign(&self, text: &[u8]) -> Option<Vec<u8>> {
        match self {
            Self::Rsa(key) => {
                let mut out = vec![0; key.public_modulus_len()];
                let random = SystemRandom::new();
                key.sign(&RSA_PKCS1_SHA256, &random, text, &mut out).ok()?;
                Some(out)
            }
            Self::Ed25519(key) => {
                let hash = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, text);
                Some(key.try_sign(hash.as_ref()).ok()?.as_ref().to_vec())
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_key_round_trips_through_der_and_debug_omits_it() {
        for algorithm in [Algorithm::Rsa, Algorithm::Ed25519] {
            let key = Key::generate(algorithm).unwrap();
            let again = Key::from_der(&key.to_der().unwrap()).unwrap();
            assert_eq!(again.algorithm(), algorithm);
            assert_eq!(again.public().unwrap(), key.public().unwrap());
            assert_eq!(format!("{key:?}"), format!("Key({})", algorithm.name()));
        }
        assert_eq!(Key::from_der(b"no key").unwrap_err(), KeyError::Unusable);
    }
}
