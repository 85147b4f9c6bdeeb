//! OpenPGP in MIME (RFC 3156).
use super::{ProtectError, Split, split};
use crate::{
    armor::{MESSAGE, SIGNATURE},
    openpgp::{OpenpgpKey, RecipientKey, armored, seal},
};
use aws_lc_rs::digest::{SHA256, digest};
use data_encoding::HEXLOWER;

/// As `multipart/signed` names it, and the file that programs show.
pub(super) const BESIDE: (&str, &str) = ("application/pgp-signature", "signature.asc");

/// The message with an OpenPGP signature beside its content (RFC 3156 section 5), otherwise like
/// [`super::sign`].
pub fn sign_openpgp(message: &[u8], key: &OpenpgpKey, now: u64) -> Result<Vec<u8>, ProtectError> {
    let mut split = split(message);
    split.protect_header();
    let (signature, digest) = key.sign(&split.content, now)?;
    let mut part = b"\r\n".to_vec();
    part.extend(armored(SIGNATURE, &signature));
    Ok(split.beside(BESIDE, digest, &part))
}

/// The message with content that only the owners of these keys can read (RFC 3156 section 4).
/// Fields about the message stay readable.
pub fn encrypt_openpgp(message: &[u8], keys: &[RecipientKey]) -> Result<Vec<u8>, ProtectError> {
    let Split {
        mut message,
        content,
    } = split(message);
    let sealed = seal(&content, keys);
    let sealed = sealed.ok_or_else(|| ProtectError::new("it cannot be encrypted"))?;
    let digest = digest(&SHA256, &sealed);
    let boundary = format!("=_{}", HEXLOWER.encode(&digest.as_ref()[..20]));
    let head = format!(
        "Content-Type: multipart/encrypted; protocol=\"application/pgp-encrypted\";\r\n\tboundary=\"{boundary}\"\r\n\r\n\
         --{boundary}\r\nContent-Type: application/pgp-encrypted\r\n\r\nVersion: 1\r\n\r\n\
         --{boundary}\r\nContent-Type: application/octet-stream; name=encrypted.asc\r\n\
         Content-Disposition: inline; filename=encrypted.asc\r\n\r\n"
    );
    message.extend_from_slice(head.as_bytes());
    message.extend(armored(MESSAGE, &sealed));
    message.extend_from_slice(format!("\r\n--{boundary}--\r\n").as_bytes());
    Ok(message)
}
