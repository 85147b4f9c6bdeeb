//! The values of an encrypted volume.
//!
//! `key_file.rs` and `cipher.rs` in `control-plane/store/src/encryption` define the formats.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::hkdf::{HKDF_SHA256, Prk, Salt};
use data_encoding::HEXLOWER;

/// The data key of one volume.
pub(crate) struct DataKey(Prk);

pub(super) fn open(key: UnboundKey, nonce: &[u8], associated: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
    let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
    let mut bytes = sealed.to_vec();
    let opened = LessSafeKey::new(key).open_in_place(nonce, Aad::from(associated), &mut bytes);
    Some(opened.ok()?.to_vec())
}

impl DataKey {
    /// Unwraps the data key of `volume` with the key in `key_file`.
    pub(crate) fn of(volume: &Path, key_file: &Path) -> Result<Self> {
        let wrapping = HEXLOWER.decode(fs::read(key_file)?.trim_ascii())?;
        let record = fs::read(volume.join("KEY"))?;
        let unwrap = || {
            let key = UnboundKey::new(&AES_256_GCM, &wrapping).ok()?;
            open(key, record.get(14..26)?, record.get(..26)?, record.get(26..74)?)
        };
        let key = unwrap().context("the key file does not open the volume")?;
        Ok(Self(Salt::new(HKDF_SHA256, b"sealane subkey").extract(&key)))
    }

    /// Opens the sealed payload of a row.
    pub(super) fn open(&self, family: &str, key: &[u8], payload: &[u8]) -> Option<Vec<u8>> {
        let (id, rest) = payload.split_at_checked(12)?;
        let (counter, sealed) = rest.split_at_checked(4)?;
        let subkey = self.0.expand(&[id], &AES_256_GCM).ok()?.into();
        let associated = [family.as_bytes(), &[0], key].concat();
        open(subkey, &[&[0; 8], counter].concat(), &associated, sealed)
    }
}
