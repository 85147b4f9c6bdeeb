//! Verifies RSA signatures with AWS-LC, because mail-auth's portable arithmetic is much slower.
//!
//! mail-auth still decides whether a key is usable, and judges every signature that AWS-LC does not
//! accept. A key in an encoding that only mail-auth reads therefore works all the same.
use aws_lc_rs::signature::{RSA_PKCS1_2048_8192_SHA256, UnparsedPublicKey};
use data_encoding::BASE64;
use mail_auth::{
    Error,
    common::{
        crypto::{Algorithm, VerifyingKey},
        verify::DomainKey,
    },
    dkim::Canonicalization,
};

struct RsaKey {
    der: Vec<u8>,
    fallback: Box<dyn VerifyingKey + Send + Sync>,
}

/// Returns `key`, which was parsed from `record`, with the faster verification if that applies.
pub(crate) fn accelerate(mut key: DomainKey, record: &[u8]) -> DomainKey {
    // An Ed25519 key reports `usize::MAX` bits.
    if (2048..=8192).contains(&key.p.public_key_bits())
        && let Some(der) = public_key(record)
    {
        let fallback = key.p;
        key.p = Box::new(RsaKey { der, fallback });
    }
    key
}

/// Decodes the `p=` tag of a key record. Returns `None` unless there is exactly one.
fn public_key(record: &[u8]) -> Option<Vec<u8>> {
    let record: String = std::str::from_utf8(record).ok()?.split_ascii_whitespace().collect();
    let tags = record.split(';').filter_map(|tag| tag.split_once('='));
    let mut keys = tags.filter(|(name, _)| name.eq_ignore_ascii_case("p"));
    match (keys.next(), keys.next()) {
        (Some((_, key)), None) => BASE64.decode(key.as_bytes()).ok(),
        _ => None,
    }
}

impl VerifyingKey for RsaKey {
    fn verify<'a>(
        &self,
        headers: &mut dyn Iterator<Item = (&'a [u8], &'a [u8])>,
        signature: &[u8],
        canonicalization: Canonicalization,
        algorithm: Algorithm,
    ) -> Result<(), Error> {
        let mut input = Vec::<u8>::new();
        canonicalization.canonicalize_headers(headers, &mut input);
        self.verify_bytes(&input, signature, algorithm)
    }

    fn verify_bytes(&self, input: &[u8], signature: &[u8], algorithm: Algorithm) -> Result<(), Error> {
        let key = UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA256, &self.der);
        if matches!(algorithm, Algorithm::RsaSha256) && key.verify(input, signature).is_ok() {
            return Ok(());
        }
        self.fallback.verify_bytes(input, signature, algorithm)
    }

    fn public_key_bits(&self) -> usize {
        self.fallback.public_key_bits()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use mail_auth::common::parse::TxtRecordParser;
    use sealane_dkim::Key;

    #[test]
    fn a_valid_signature_needs_no_fallback_and_no_other_passes() {
        let private = Key::generate(sealane_dkim::Algorithm::Rsa).unwrap();
        let signature = private.sign(b"text").unwrap();
        let mut der = private.public().unwrap();
        let record = format!("v=DKIM1; p= {}", BASE64.encode(&der));
        // The fallback gets another modulus, so that it accepts nothing.
        der[100] ^= 1;
        let other = format!("p={}", BASE64.encode(&der));
        let passes = |record: &str, text: &str, algorithm: Algorithm| {
            let key = accelerate(DomainKey::parse(other.as_bytes()).unwrap(), record.as_bytes());
            key.p.verify_bytes(text.as_bytes(), &signature, algorithm).is_ok()
        };
        assert!(passes(&record, "text", Algorithm::RsaSha256));
        assert!(!passes(&record, "next", Algorithm::RsaSha256));
        assert!(!passes(&record, "text", Algorithm::Ed25519Sha256));
        assert!(!passes(&format!("{record}; {other}"), "text", Algorithm::RsaSha256));
    }
}
