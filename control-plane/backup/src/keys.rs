//! Private keys in a backup. They are either encrypted ("sealed") with a passphrase or omitted.
//!
//! ```text
//!  value of a policy document = the document without private keys, and `KeysOfDocument`
//!  value of the ACME record   = `KeysOfDocument` alone
//!  value of another record    = the record without its secrets, and `KeysOfDocument`
//!  sealed                     = salt (16)  nonce (12)  ciphertext  authentication tag (16)
//!  ciphertext                 = AES-256-GCM of the whole document, with no associated data
//!  keys                       = Argon2id of the passphrase with the salt
//! ```
//!
//! Older readers that do not know `KeysOfDocument` skip it, like any unknown Protobuf field.
use crate::{BackupError, Row, export::has_secrets};
use argon2::Argon2;
use aws_lc_rs::{
    aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    hmac,
};
use bytes::Bytes;
use prost::Message;
use sealane_records::v1;

/// Length of the Argon2 salt, in bytes. Each backup has its own salt.
pub const SALT_LEN: usize = 16;
/// Length in bytes of the secret derived from the passphrase: a 32-byte AES key, then a 32-byte
/// HMAC key for deriving nonces.
const SECRET_LEN: usize = 64;

/// The keys that encrypt and decrypt policy documents in a backup.
pub struct BackupCipher {
    salt: [u8; SALT_LEN],
    secret: [u8; SECRET_LEN],
}

impl std::fmt::Debug for BackupCipher {
    /// Omits the secret, so that it cannot end up in a log.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Seal").finish_non_exhaustive()
    }
}

impl BackupCipher {
    /// Derives the keys from a passphrase with Argon2id, which is deliberately slow.
    pub fn new(passphrase: &[u8], salt: [u8; SALT_LEN]) -> Result<Self, BackupError> {
        let mut secret = [0; SECRET_LEN];
        Argon2::default()
            .hash_password_into(passphrase, &salt, &mut secret)
            .map_err(|e| BackupError::Io(format!("passphrase: {e}")))?;
        Ok(Self { salt, secret })
    }

    /// Serializes the salt and the derived secret for the node that does the encryption, so that
    /// the passphrase itself is never sent.
    pub fn to_bytes(&self) -> Vec<u8> {
        [&self.salt[..], &self.secret].concat()
    }

    /// Parses the output of [`Self::to_bytes`]. Returns `None` if the length is wrong.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (salt, secret) = bytes.split_first_chunk()?;
        Some(Self { salt: *salt, secret: secret.try_into().ok()? })
    }

    /// Returns what the header of a backup of all records has as `sealed_probe`.
    pub(crate) fn probe(&self) -> Bytes {
        self.seal(b"").unwrap_or_default().into()
    }

    /// Derives the keys of a backup of all records. Returns `None` if the passphrase is wrong.
    pub fn of_backup(header: &v1::BackupHeader, passphrase: &[u8]) -> Option<Self> {
        let cipher = Self::new(passphrase, *header.sealed_probe.first_chunk()?).ok()?;
        cipher.open(&header.sealed_probe).map(|_| cipher)
    }

    /// Returns the value of a row as it is restored: with its secrets if `cipher` is given, and otherwise
    /// without. Returns `None` if they cannot be decrypted.
    pub fn unseal(cipher: Option<&Self>, row: &Row) -> Option<Bytes> {
        let may_be_sealed = row.table.is_some_and(|table| has_secrets(table, &row.key));
        match may_be_sealed.then(|| keys(&row.value)) {
            Some(PrivateKeys::Sealed(sealed)) => match cipher {
                Some(cipher) => cipher.open(&sealed).map(Bytes::from),
                None => {
                    let suffix = v1::KeysOfDocument { sealed, left_out: false };
                    Some(row.value.slice(..row.value.len().checked_sub(suffix.encoded_len())?))
                }
            },
            _ => Some(row.value.clone()),
        }
    }

    fn cipher(&self) -> Option<LessSafeKey> {
        let key = UnboundKey::new(&AES_256_GCM, &self.secret[..32]).ok()?;
        Some(LessSafeKey::new(key))
    }

    /// Encrypts with AES-256-GCM and no associated data. Returns the salt, the nonce, the
    /// ciphertext and the authentication tag, concatenated.
    fn seal(&self, plaintext: &[u8]) -> Option<Vec<u8>> {
        // The nonce is an HMAC of the plaintext, so different plaintexts never share a nonce, even
        // if a group is backed up a second time with the same keys.
        let nonce_key = hmac::Key::new(hmac::HMAC_SHA256, &self.secret[32..]);
        let mac = hmac::sign(&nonce_key, plaintext);
        let nonce_bytes: [u8; NONCE_LEN] = mac.as_ref().get(..NONCE_LEN)?.try_into().ok()?;
        let nonce = Nonce::assume_unique_for_key(nonce_bytes);
        let associated_data = Aad::empty();
        let mut ciphertext_and_tag = plaintext.to_vec();
        let cipher = self.cipher()?;
        cipher.seal_in_place_append_tag(nonce, associated_data, &mut ciphertext_and_tag).ok()?;
        Some([&self.salt[..], &nonce_bytes, &ciphertext_and_tag].concat())
    }

    /// Decrypts the output of [`Self::seal`]. Returns `None` if it is too short or its
    /// authentication tag does not verify.
    fn open(&self, sealed: &[u8]) -> Option<Vec<u8>> {
        let (nonce, ciphertext_and_tag) = sealed.get(SALT_LEN..)?.split_first_chunk()?;
        let mut buffer = ciphertext_and_tag.to_vec();
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let associated_data = Aad::empty();
        let cipher = self.cipher()?;
        let plaintext = cipher.open_in_place(nonce, associated_data, &mut buffer).ok()?;
        Some(plaintext.to_vec())
    }
}

/// Converts a stored policy document to its form in a backup: the private keys are removed and, if
/// `seal` is given, an encrypted copy of the whole document is appended. Returns `None` if the
/// document has no private keys and can be written unchanged.
pub fn without_private_keys(stored: &[u8], seal: Option<&BackupCipher>) -> Option<Vec<u8>> {
    let document = v1::Document::decode(stored).ok()?;
    let mut redacted = document.clone();
    sealane_policy::hide_private_keys(&mut redacted);
    if redacted == document {
        return None;
    }
    let mut out = redacted.encode_to_vec();
    out.extend(sealed_or_omitted(stored, seal));
    Some(out)
}

/// What reports call the ACME record, where they list it with policy documents.
pub const ACME_NAME: &str = "Certificate/acme";

/// Like `without_private_keys`, for the stored `AcmeRecord`. Nothing of it stays readable, because
/// the certificate is of no use without its key.
pub(crate) fn without_acme_keys(stored: &[u8], seal: Option<&BackupCipher>) -> Option<Vec<u8>> {
    let has_no_keys = v1::AcmeRecord::decode(stored).is_ok_and(|record| record.keys.is_none());
    (!has_no_keys).then(|| sealed_or_omitted(stored, seal))
}

/// Returns an encoded `KeysOfDocument`.
pub(crate) fn sealed_or_omitted(stored: &[u8], seal: Option<&BackupCipher>) -> Vec<u8> {
    let sealed = seal.and_then(|seal| seal.seal(stored));
    let keys = v1::KeysOfDocument { left_out: sealed.is_none(), sealed: sealed.unwrap_or_default().into() };
    keys.encode_to_vec()
}

/// How a backup stores the private keys of a policy document.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PrivateKeys {
    /// The document is complete. It either has no private keys or, in older backups, has them in
    /// the clear.
    Complete,
    /// The private keys were omitted from the backup.
    Omitted,
    /// The encrypted document, which [`decrypt_documents`] decrypts.
    Sealed(Bytes),
}

/// Determines how the private keys of the backed-up policy document `value` are stored.
pub fn keys(value: &Bytes) -> PrivateKeys {
    match v1::KeysOfDocument::decode(value.clone()) {
        Ok(keys) if !keys.sealed.is_empty() => PrivateKeys::Sealed(keys.sealed),
        Ok(keys) if keys.left_out => PrivateKeys::Omitted,
        _ => PrivateKeys::Complete,
    }
}

/// Decrypts sealed documents, with their private keys. Returns `None` if the passphrase is wrong or
/// a document is malformed.
pub fn decrypt_documents(sealed: &[&Bytes], passphrase: &[u8]) -> Option<Vec<v1::Document>> {
    decrypt(sealed, passphrase)
}

/// Like [`decrypt_documents`], for the sealed ACME record.
pub fn decrypt_acme(sealed: &Bytes, passphrase: &[u8]) -> Option<v1::AcmeRecord> {
    decrypt(&[sealed], passphrase)?.pop()
}

fn decrypt<M: Message + Default>(sealed: &[&Bytes], passphrase: &[u8]) -> Option<Vec<M>> {
    let mut seal: Option<BackupCipher> = None;
    let mut out = Vec::new();
    for bytes in sealed {
        let salt: &[u8; SALT_LEN] = bytes.first_chunk()?;
        // All documents of one backup share a salt, so the slow key derivation normally runs once.
        if seal.as_ref().is_none_or(|seal| seal.salt != *salt) {
            seal = Some(BackupCipher::new(passphrase, *salt).ok()?);
        }
        let stored = seal.as_ref()?.open(bytes)?;
        out.push(M::decode(stored.as_slice()).ok()?);
    }
    Some(out)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use v1::document::Kind;

    fn key(private_key: &str) -> v1::Document {
        v1::Document {
            kind: Some(Kind::DkimKey(v1::DkimKeyDocument {
                name: "a.example".into(),
                keys: vec![v1::DkimKey { private_key: private_key.into(), ..Default::default() }],
                ..Default::default()
            })),
        }
    }

    fn has_secret(bytes: &[u8]) -> bool {
        bytes.windows(6).any(|part| part == b"SECRET")
    }

    #[test]
    fn private_keys_decrypt_only_with_the_right_passphrase() {
        let stored = key("SECRET").encode_to_vec();
        let seal = BackupCipher::new(b"horse", [7; SALT_LEN]).unwrap();
        let sent = BackupCipher::from_bytes(&seal.to_bytes()).unwrap();
        let value: Bytes = without_private_keys(&stored, Some(&sent)).unwrap().into();
        assert!(has_secret(&stored) && !has_secret(&value));
        assert_eq!(v1::Document::decode(value.clone()).unwrap(), key(""));
        let PrivateKeys::Sealed(sealed) = keys(&value) else { panic!("{value:?}") };
        let all = [&sealed, &sealed];
        let both = Some(vec![key("SECRET"), key("SECRET")]);
        assert_eq!(decrypt_documents(&all, b"horse"), both);
        assert_eq!(decrypt_documents(&all, b"house"), None);
        assert_eq!(decrypt_documents(&[&Bytes::from_static(b"short")], b"horse"), None);
    }

    #[test]
    fn acme_keys_are_sealed_or_omitted() {
        let record = v1::AcmeRecord {
            keys: Some(v1::AcmeKeys { account: "SECRET".into(), certificate: "SECRET".into() }),
            state: None,
        };
        let stored = record.encode_to_vec();
        let omitted: Bytes = without_acme_keys(&stored, None).unwrap().into();
        assert_eq!(keys(&omitted), PrivateKeys::Omitted);
        let seal = BackupCipher::new(b"horse", [7; SALT_LEN]).unwrap();
        let value: Bytes = without_acme_keys(&stored, Some(&seal)).unwrap().into();
        assert!(!has_secret(&omitted) && !has_secret(&value));
        let PrivateKeys::Sealed(sealed) = keys(&value) else { panic!("{value:?}") };
        assert_eq!(decrypt_acme(&sealed, b"horse"), Some(record));
    }

    #[test]
    fn private_keys_are_omitted_without_a_passphrase_and_plain_in_older_backups() {
        let stored = key("SECRET").encode_to_vec();
        let value: Bytes = without_private_keys(&stored, None).unwrap().into();
        assert!(!has_secret(&value));
        assert_eq!(keys(&value), PrivateKeys::Omitted);
        assert_eq!(keys(&stored.into()), PrivateKeys::Complete);
        let plain = key("").encode_to_vec();
        assert_eq!(without_private_keys(&plain, None), None);
    }
}
