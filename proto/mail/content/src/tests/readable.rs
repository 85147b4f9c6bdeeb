//! Readable text beside ciphertext.
use super::{found, openssl::Openssl};
use crate::{Encrypted, Keyring, Trust, as_sent, encrypt_openpgp, is_encrypted};
use data_encoding::BASE64;

const TEXT: &str = "The offer is 9000.";

/// Asserts that `message` is encrypted, and that it no longer is after any of the `edits`, for rules as well.
fn assert_only_unedited_is_encrypted(message: &str, edits: &[(&str, String)]) {
    let counts = |message: &str| {
        let findings = found("", message.as_bytes(), &Trust::default());
        let for_rules = findings.iter().any(|finding| finding.encrypted == Encrypted::Yes);
        assert_eq!(is_encrypted(&as_sent(message.as_bytes())), for_rules, "{message}");
        for_rules
    };
    assert!(counts(message), "{message}");
    assert!(!counts(&format!("{message}{TEXT}\n")), "{message}");
    for (old, new) in edits {
        assert!(message.contains(old), "{old} {message}");
        assert!(!counts(&message.replacen(old, new, 1)), "{new}");
    }
}

#[test]
fn signed_ciphertext_with_text_in_any_layer_is_not_encrypted() {
    let openssl = Openssl::new();
    openssl.person("alice", "ec:P-256", "mail");
    openssl.person("clerk", "ec:P-256", "agree");
    let cms = |input: &str, options: &str| String::from_utf8(openssl.cms(input, options)).unwrap();
    let sign = "-sign -signer alice.pem -inkey alice.key";
    let signed = cms(&cms("\nsecret\n", "-encrypt -aes256 clerk.pem"), sign);
    let edits = [
        ("This is an S/MIME signed message", TEXT.to_owned()),
        ("filename=\"smime.p7s\"\n", format!("filename=\"smime.p7s\"\n\n{TEXT}\n")),
        ("filename=\"smime.p7s\"\n", format!("filename=\"smime.p7s\"\n{TEXT}\n")),
    ];
    assert_only_unedited_is_encrypted(&signed, &edits);
    for options in ["", "-nodetach"] {
        let wrap = |inner: &str| is_encrypted(&as_sent(cms(inner, &format!("{sign} {options}")).as_bytes()));
        assert!(wrap(&signed) && !wrap(&format!("{signed}{TEXT}\n")), "{options}");
    }

    let object = openssl.cms("\nsecret\n", "-encrypt -aes256 -outform DER clerk.pem");
    for (behind, expected) in [("", true), ("\0\0", true), (TEXT, false)] {
        let body = BASE64.encode(&[&object, behind.as_bytes()].concat());
        let message =
            format!("Content-Type: application/pkcs7-mime\r\nContent-Transfer-Encoding: base64\r\n\r\n{body}");
        assert_eq!(is_encrypted(message.as_bytes()), expected, "{behind}");
    }
}

#[test]
fn pgp_mime_with_text_beside_its_armor_is_not_encrypted() {
    let keys = Keyring::read(include_bytes!("openpgp/clerk.asc")).unwrap();
    let key = keys.find("clerk@law.example", super::now()).unwrap();
    let message = String::from_utf8(encrypt_openpgp(b"\r\nsecret\r\n", &[key]).unwrap()).unwrap();
    let message = message.replace("\r\n", "\n");
    let notice = "This is an OpenPGP/MIME encrypted message (RFC 4880 and 3156)";
    let message = message.replacen("\n\n", &format!("\n\n{notice}\n"), 1);
    let begin = "-----BEGIN PGP MESSAGE-----\n";
    let end = "-----END PGP MESSAGE-----";
    let edits = [
        (notice, format!("{notice}\n{TEXT}")),
        ("Version: 1\n", format!("Version: 1\n{TEXT}\n")),
        (begin, format!("{TEXT}\n{begin}")),
        (begin, format!("{begin}{TEXT}\n")),
        (end, format!("{end}\n{TEXT}")),
    ];
    assert_only_unedited_is_encrypted(&message, &edits);
    assert_only_unedited_is_encrypted(&message.replace("multipart/encrypted", "multipart/mixed"), &edits);
}
