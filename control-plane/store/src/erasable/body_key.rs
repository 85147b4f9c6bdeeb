//! Sealing a body with a key of its own.
//!
//! The payload of the body is its AES-256-GCM ciphertext and the authentication tag. A key seals one
//! body only, so the nonce is zero. The associated data is the body's row key. The 32 bytes of the
//! key are a row of the family `sm`, which an encrypted volume seals like any other.
use super::buffers::BufferPool;
use crate::{
    encryption::{Secret, random},
    engine::{Encoding, Payload},
    layout::{BODY_KEY_TABLE, Key, frame},
};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use bytes::Bytes;

/// Returns the row key of the key of the body under `body_row`. It keeps the order of the bodies.
pub(crate) fn row_key(body_row: &[u8]) -> Key {
    let (group, index) = body_row.split_at(body_row.len().min(4));
    let mut key = Key::from_slice(group);
    key.push(BODY_KEY_TABLE);
    key.extend_from_slice(index);
    key
}

fn cipher(key: &[u8]) -> Option<LessSafeKey> {
    let key = UnboundKey::new(&AES_256_GCM, key).ok()?;
    Some(LessSafeKey::new(key))
}

fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

/// Seals a body with a new key. Returns the payload, and the key as a framed record.
pub(super) fn seal(body_row: &[u8], body: &[u8], buffers: &BufferPool) -> (Payload, Vec<u8>) {
    let key = Secret::new(random());
    let bytes = buffers.fill(body.len() + AES_256_GCM.tag_len(), |sealed| {
        let (ciphertext, tag) = sealed.split_at_mut(body.len());
        cipher(key.as_slice())
            .expect("the key has 32 bytes")
            .seal_out_of_place_scatter(nonce(), Aad::from(body_row), body, ciphertext, &[], tag)
            .expect("a body is shorter than 64 GiB");
    });
    let payload = Payload { encoding: Encoding::OwnKey, bytes };
    (payload, frame(&[key.as_slice()]))
}

/// Opens a body. Returns `None` if it was altered or moved, or if `key` is not its key.
pub(crate) fn open(body_row: &[u8], sealed: Bytes, key: &[u8]) -> Option<Bytes> {
    let mut body = Vec::from(sealed);
    let opened = cipher(key)?.open_in_place(nonce(), Aad::from(body_row), &mut body);
    let length = opened.ok()?.len();
    body.truncate(length);
    Some(body.into())
}
