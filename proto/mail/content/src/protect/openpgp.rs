//! OpenPGP in MIME (RFC 3156).
use super::{Format, ProtectError, Split, smtp_form::for_smtp, split};
use crate::{
    armor::{self, Serialized},
    openpgp::{OpenpgpKey, Plaintext, RecipientKey, encrypt, rng},
};
use data_encoding::HEXLOWER;
use getrandom::rand_core::Rng;
use pgp::{armor::BlockType, ser::Serialize};

/// Like [`Format::sign_openpgp`], in the default format.
pub fn sign_openpgp(message: &[u8], key: &OpenpgpKey, now: u64) -> Result<Vec<u8>, ProtectError> {
    Format::default().sign_openpgp(message, key, now)
}

/// Like [`Format::encrypt_openpgp`], in the default format.
pub fn encrypt_openpgp(message: &[u8], keys: &[RecipientKey]) -> Result<Vec<u8>, ProtectError> {
    Format::default().encrypt_openpgp(message, keys)
}

impl Format {
    /// Signs a message as `multipart/signed` with OpenPGP (RFC 3156 section 5). It is otherwise like
    /// [`Self::sign`].
    pub fn sign_openpgp(self, message: &[u8], key: &OpenpgpKey, now: u64) -> Result<Vec<u8>, ProtectError> {
        let mut split = split(message);
        split.protect_header(self);
        let (signature, micalg) = key.sign(&split.content, now)?;
        multipart_signed(split, &micalg, &signature)
            .ok_or_else(|| ProtectError::new("the OpenPGP signature cannot be written"))
    }

    /// Encrypts a message for these keys (RFC 3156 section 4). The outer header stays readable.
    pub fn encrypt_openpgp(self, message: &[u8], keys: &[RecipientKey]) -> Result<Vec<u8>, ProtectError> {
        let Split { mut message, content } = self.split_for_encryption(message);
        let failed = || ProtectError::new("it cannot be encrypted");
        let packets = encrypt(content, keys).map_err(|_| failed())?;
        let mut random = [0; 20];
        rng().fill_bytes(&mut random);
        let boundary = format!("=_{}", HEXLOWER.encode(&random));
        let head = format!(
            "Content-Type: multipart/encrypted; protocol=\"application/pgp-encrypted\";\r\n\
             \tboundary=\"{boundary}\"\r\n\r\n--{boundary}\r\nContent-Type: application/pgp-encrypted\r\n\r\n\
             Version: 1\r\n\r\n--{boundary}\r\nContent-Type: application/octet-stream; name=encrypted.asc\r\n\
             Content-Disposition: inline; filename=encrypted.asc\r\n\r\n"
        );
        message.extend_from_slice(head.as_bytes());
        armor::encode(&packets, BlockType::Message, &mut message).ok_or_else(failed)?;
        message.extend_from_slice(format!("\r\n--{boundary}--\r\n").as_bytes());
        Ok(message)
    }
}

/// Turns content that was signed and encrypted in one step (RFC 3156 section 6.2) into
/// `multipart/signed`. `None`: SMTP cannot carry the content without breaking a signature.
pub(super) fn with_detached_signatures(plaintext: &Plaintext) -> Option<Vec<u8>> {
    let content = for_smtp(&plaintext.content, true)?;
    let micalg = plaintext.micalg_for(&content)?;
    let split = Split { message: Vec::new(), content };
    multipart_signed(split, &micalg, &Serialized(&plaintext.signatures))
}

fn multipart_signed(split: Split, micalg: &str, signatures: &impl Serialize) -> Option<Vec<u8>> {
    let mut part = b"\r\n".to_vec();
    armor::encode(signatures, BlockType::Signature, &mut part)?;
    Some(split.with_signature("application/pgp-signature", "signature.asc", micalg, &part))
}
