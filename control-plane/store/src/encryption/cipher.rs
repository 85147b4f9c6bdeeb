//! Sealing and opening of single values with AES-256-GCM.
//!
//! | bytes | content |
//! |---|---|
//! | 12 | key id |
//! | 4 | counter, big-endian |
//! | variable | ciphertext |
//! | 16 | authentication tag |
//!
//! The data key encrypts nothing itself. Each process draws a random key id, and derives a subkey
//! from the data key and that id with HKDF-SHA-256 (RFC 5869). The nonce is the counter, after
//! eight zero bytes. Neither is read back for writing, so a crash, a restored disk snapshot or a
//! cloned volume cannot make a nonce repeat under one key.
//!
//! The associated data is the column family, a zero byte and the row key, which includes group and
//! table. A value therefore cannot be moved to another row.
use super::{Secret, random};
use crate::{engine::Family, error::StoreError, layout::corrupt};
use aws_lc_rs::{
    aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    hkdf::{HKDF_SHA256, Prk, Salt},
};
use foldhash::HashMap;
use smallvec::SmallVec;
use std::sync::{Arc, Mutex};

const SUBKEY_SALT: &[u8] = b"sealane subkey";
const TAG_BYTES: usize = 16;
const AES_BLOCK_BYTES: usize = 16;
/// Maximum number of subkeys that are cached for reading.
const MAX_CACHED_SUBKEYS: usize = 256;

type KeyId = [u8; 12];

/// The subkey that seals new values.
struct Current {
    id: KeyId,
    key: Arc<LessSafeKey>,
    /// The next counter. It advances by the AES blocks that a value uses, so a subkey seals at most
    /// 64 GiB before it is replaced.
    counter: u32,
}

impl Current {
    fn new(data_key: &Prk) -> Self {
        let id = random();
        let key = derive(data_key, &id);
        Self { id, key, counter: 0 }
    }
}

pub(crate) struct Cipher {
    data_key: Prk,
    current: Mutex<Current>,
    subkeys: Mutex<HashMap<KeyId, Arc<LessSafeKey>>>,
}

impl std::fmt::Debug for Cipher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Cipher")
    }
}

fn derive(data_key: &Prk, id: &KeyId) -> Arc<LessSafeKey> {
    let info = [id.as_slice()];
    let subkey = data_key.expand(&info, &AES_256_GCM);
    let subkey = UnboundKey::from(subkey.expect("HKDF can yield 32 bytes"));
    Arc::new(LessSafeKey::new(subkey))
}

fn nonce(counter: [u8; 4]) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[NONCE_LEN - counter.len()..].copy_from_slice(&counter);
    Nonce::assume_unique_for_key(nonce)
}

fn associated_data(family: Family, key: &[u8]) -> Aad<SmallVec<[u8; 64]>> {
    let mut data = SmallVec::from_slice(family.as_bytes());
    data.push(0);
    data.extend_from_slice(key);
    Aad::from(data)
}

impl Cipher {
    pub(super) fn new(data_key: &Secret) -> Self {
        let data_key = Salt::new(HKDF_SHA256, SUBKEY_SALT).extract(data_key.as_slice());
        Self { current: Mutex::new(Current::new(&data_key)), subkeys: Mutex::default(), data_key }
    }

    /// Returns a subkey, its id, and a counter that was never used with it.
    fn reserve(&self, bytes: usize) -> (Arc<LessSafeKey>, KeyId, [u8; 4]) {
        let blocks = u32::try_from(bytes.div_ceil(AES_BLOCK_BYTES) + 1).unwrap_or(u32::MAX);
        let mut current = self.current.lock().expect("no panic while held");
        if current.counter.checked_add(blocks).is_none() {
            *current = Current::new(&self.data_key);
        }
        let counter = current.counter;
        current.counter += blocks;
        (current.key.clone(), current.id, counter.to_be_bytes())
    }

    fn subkey(&self, id: &KeyId) -> Arc<LessSafeKey> {
        let mut subkeys = self.subkeys.lock().expect("no panic while held");
        if subkeys.len() >= MAX_CACHED_SUBKEYS {
            subkeys.clear();
        }
        let subkey = subkeys.entry(*id);
        subkey.or_insert_with(|| derive(&self.data_key, id)).clone()
    }

    /// Encrypts the value of a row.
    pub(super) fn seal(&self, family: Family, key: &[u8], value: &[u8]) -> Vec<u8> {
        let (subkey, id, counter) = self.reserve(value.len());
        let head = id.len() + counter.len();
        let mut sealed = Vec::with_capacity(head + value.len() + TAG_BYTES);
        for part in [&id, counter.as_slice(), value] {
            sealed.extend_from_slice(part);
        }
        let data = associated_data(family, key);
        let tag = subkey.seal_in_place_separate_tag(nonce(counter), data, &mut sealed[head..]);
        sealed.extend_from_slice(tag.expect("a value is shorter than 64 GiB").as_ref());
        sealed
    }

    /// Decrypts the value of a row. A value that was altered or moved is damage.
    pub(crate) fn open(&self, family: Family, key: &[u8], sealed: &[u8]) -> Result<Vec<u8>, StoreError> {
        let open = || {
            let (id, rest) = sealed.split_first_chunk()?;
            let (counter, rest) = rest.split_first_chunk()?;
            let (ciphertext, tag) = rest.split_last_chunk::<TAG_BYTES>()?;
            let mut value = ciphertext.to_vec();
            let data = associated_data(family, key);
            self.subkey(id).open_in_place_separate_tag(nonce(*counter), data, tag, &mut value).ok()?;
            Some(value)
        };
        open().ok_or_else(|| corrupt(family, key, "authentication tag does not match"))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::layout::{LOG, SM};
    use std::collections::BTreeSet;

    fn cipher() -> Cipher {
        Cipher::new(&Secret::new([7; 32]))
    }

    #[test]
    fn a_value_opens_only_unaltered_in_its_own_row_and_with_its_own_key() {
        let sealed = cipher().seal(SM, b"row", b"value");
        let cipher = cipher();
        assert_eq!(cipher.open(SM, b"row", &sealed).unwrap(), b"value");
        assert!(cipher.open(SM, b"other", &sealed).is_err());
        assert!(cipher.open(LOG, b"row", &sealed).is_err());
        let other = Cipher::new(&Secret::new([8; 32]));
        assert!(other.open(SM, b"row", &sealed).is_err());
        for at in 0..sealed.len() {
            let mut flipped = sealed.clone();
            flipped[at] ^= 1;
            assert!(cipher.open(SM, b"row", &flipped).is_err(), "changed at {at}");
            assert!(cipher.open(SM, b"row", &sealed[..at]).is_err(), "cut at {at}");
        }
    }

    #[test]
    fn no_nonce_repeats_after_a_restart_or_when_the_counter_runs_out() {
        let mut used = BTreeSet::new();
        for _process in 0..MAX_CACHED_SUBKEYS {
            let cipher = cipher();
            for number in 0..8 {
                if number == 2 {
                    cipher.current.lock().unwrap().counter = u32::MAX - 2;
                }
                let sealed = cipher.seal(SM, b"row", b"");
                assert!(used.insert(sealed[..16].to_vec()));
                assert_eq!(cipher.open(SM, b"row", &sealed).unwrap(), b"");
            }
        }
    }

    /// The bytes were computed with Python's `cryptography` from the description above.
    #[test]
    fn sealed_values_match_the_golden_bytes() {
        let sealed = data_encoding::HEXLOWER
            .decode(b"000102030405060708090a0b00000005db01834181d2cea1d7627e9149f495fd0c3e686187")
            .unwrap();
        assert_eq!(cipher().open(SM, b"row", &sealed).unwrap(), b"value");
    }
}
