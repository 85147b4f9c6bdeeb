//! Targets for S/MIME and OpenPGP. They wrap binary input in a message, because a mutation of
//! base64 text rarely reaches the parser behind it.
use crate::parsers::{NOW, clean};
use data_encoding::BASE64_MIME;
use sealane_content::{
    DecryptionKey, Keyring, OpenpgpKey, Recipients, SignerRule, Trust, check, decrypt, encrypt, encrypt_openpgp,
};
use std::sync::LazyLock;

const MAILBOX: &str = "clerk@court.example";
const CERTIFICATE: &[u8] = include_bytes!("../fixtures/clerk.pem");
const PUBLIC_KEY: &[u8] = include_bytes!("../fixtures/public.pgp");

/// The content that the samples sign.
const SIGNED_PART: &str = "Subject: inner\r\nContent-Type: text/plain\r\n\r\nDear clerk\r\n";

pub(crate) const CMS: &[&[u8]] = &[
    include_bytes!("../fixtures/cbc.der"),
    include_bytes!("../fixtures/gcm.der"),
    include_bytes!("../fixtures/signed.der"),
];

pub(crate) const PACKETS: &[&[u8]] = &[
    include_bytes!("../fixtures/encrypted.pgp"),
    include_bytes!("../fixtures/signed.pgp"),
    include_bytes!("../fixtures/signature.pgp"),
    PUBLIC_KEY,
];

static SMIME_KEY: LazyLock<DecryptionKey> =
    LazyLock::new(|| DecryptionKey::from_pem(CERTIFICATE, include_bytes!("../fixtures/clerk.key")).unwrap());
static OPENPGP_KEY: LazyLock<OpenpgpKey> =
    LazyLock::new(|| OpenpgpKey::read(include_bytes!("../fixtures/clerk.asc")).unwrap());
static TRUST: LazyLock<Trust> = LazyLock::new(|| Trust::new(SignerRule::Domain).with_keys(PUBLIC_KEY).unwrap());

/// Verifies and decrypts a message, as the relay does for a protected domain.
fn open(message: &[u8]) -> Option<Vec<u8>> {
    check(message, &TRUST, NOW);
    let (_, decrypted) = decrypt(message, Some(&SMIME_KEY), Some(&OPENPGP_KEY))?;
    check(&decrypted, &TRUST, NOW);
    Some(decrypted)
}

fn two_parts(subtype: &str, protocol: &str, first: &str, second: &str) -> Vec<u8> {
    format!(
        "From: {MAILBOX}\r\nContent-Type: multipart/{subtype}; protocol=\"{protocol}\"; boundary=b\r\n\r\n\
         --b\r\n{first}\r\n--b\r\n{second}\r\n--b--\r\n"
    )
    .into_bytes()
}

/// Reads the input as a CMS object: as the whole content, and as a detached signature.
pub(crate) fn cms(input: &[u8]) {
    let object = BASE64_MIME.encode(input);
    let entity =
        |subtype| format!("Content-Type: application/{subtype}\r\nContent-Transfer-Encoding: base64\r\n\r\n{object}");
    open(format!("From: {MAILBOX}\r\n{}", entity("pkcs7-mime")).as_bytes());
    let protocol = "application/pkcs7-signature";
    let signature = entity("pkcs7-signature");
    open(&two_parts("signed", protocol, SIGNED_PART, &signature));
}

/// Reads the input as OpenPGP packets: as a message, a detached signature and a public key.
pub(crate) fn packets(input: &[u8]) {
    let text = BASE64_MIME.encode(input);
    let part = |subtype, label| {
        format!(
            "Content-Type: application/{subtype}\r\n\r\n-----BEGIN PGP {label}-----\r\n\r\n\
             {text}-----END PGP {label}-----\r\n"
        )
    };
    let version = "Content-Type: application/pgp-encrypted\r\n\r\nVersion: 1\r\n";
    let protocol = "application/pgp-encrypted";
    let message = part("octet-stream", "MESSAGE");
    open(&two_parts("encrypted", protocol, version, &message));
    let signature = part("pgp-signature", "SIGNATURE");
    let protocol = "application/pgp-signature";
    open(&two_parts("signed", protocol, SIGNED_PART, &signature));
    if let Ok(keyring) = Keyring::read(input) {
        keyring.find(MAILBOX, NOW);
    }
}

/// Encrypts the input and decrypts it again. A sender chooses the plaintext too, and no mutation of
/// a ciphertext passes the integrity check.
pub(crate) fn round_trip(input: &[u8]) {
    static RECIPIENTS: LazyLock<Recipients> = LazyLock::new(|| Recipients::from_pem(CERTIFICATE).unwrap());
    static KEYRING: LazyLock<Keyring> = LazyLock::new(|| Keyring::read(PUBLIC_KEY).unwrap());
    let message = clean(input);
    let encrypted = if message.len().is_multiple_of(2) {
        encrypt(&message, &[RECIPIENTS.find(MAILBOX, NOW).unwrap()])
    } else {
        encrypt_openpgp(&message, &[KEYRING.find(MAILBOX, NOW).unwrap()])
    };
    let encrypted = encrypted.unwrap();
    if let Some(decrypted) = open(&encrypted) {
        assert!(decrypted.len() <= 8 * encrypted.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_samples_are_decrypted() {
        let object = BASE64_MIME.encode(CMS[0]);
        let smime =
            format!("Content-Type: application/pkcs7-mime\r\nContent-Transfer-Encoding: base64\r\n\r\n{object}");
        let text = BASE64_MIME.encode(PACKETS[0]);
        let armored = format!("\r\n-----BEGIN PGP MESSAGE-----\r\n\r\n{text}-----END PGP MESSAGE-----\r\n");
        let openpgp = two_parts("encrypted", "application/pgp-encrypted", "\r\nVersion: 1", &armored);
        for message in [smime.into_bytes(), openpgp] {
            let decrypted = String::from_utf8(open(&message).unwrap()).unwrap();
            assert!(decrypted.contains("Dear clerk"), "{decrypted}");
        }
    }
}
