//! `openssl` verifies and decrypts the messages that this crate makes.
use super::{found, now, one, openssl::Openssl};
use crate::{Encrypted, Recipients, Signed, SigningKey, Trust, encrypt, sign};

const MESSAGE: &str = "From: alice@law.example\r\nMIME-Version: 1.0\r\nSubject: Case 7\r\ncontent-type: text/html;\r\n\
                       \tcharset=utf-8\r\n\r\n<p>Dear court</p>\r\n.\r\n";

fn key(openssl: &Openssl, name: &str) -> SigningKey {
    let read = |file: String| openssl.read(&file);
    SigningKey::from_pem(&read(format!("{name}.pem")), &read(format!("{name}.key"))).unwrap()
}

#[test]
fn openssl_takes_what_we_sign_with_every_kind_of_key() {
    let openssl = Openssl::new();
    let trust = Trust::default().with_roots(&openssl.read("root.pem")).unwrap();
    for (name, kind) in
        [("alice-rsa", "rsa:2048"), ("alice-p256", "ec:P-256"), ("alice-p384", "ec:P-384"), ("alice-ed", "ed25519")]
    {
        openssl.person(name, kind, "mail");
        let signed = sign(MESSAGE.as_bytes(), &key(&openssl, name), now()).unwrap();
        assert!(signed.starts_with(b"From: alice@law.example\r\nSubject: Case 7\r\nMIME-Version: 1.0\r\n"));
        let findings = found("", &signed, &trust);
        assert_eq!(one(&findings).1, Signed::Pass, "{name}: {}", one(&findings).2);
        let other = String::from_utf8(signed.clone()).unwrap().replacen("Case 7", "Case 8", 1);
        assert_eq!(one(&found("", other.as_bytes(), &trust)).1, Signed::Policy, "the header is signed, too");
        // OpenSSL 3.0 knows no Ed25519 in CMS.
        if name != "alice-ed" {
            openssl.write("signed", &signed);
            openssl.run("cms -verify -in signed -CAfile root.pem -out content");
            let content = openssl.read("content");
            let expected = "From: alice@law.example\r\nSubject: Case 7\r\ncontent-type: text/html;\r\n\
                            \tcharset=utf-8;\r\n\thp=\"clear\"\r\n\r\n<p>Dear court</p>\r\n.\r\n";
            assert_eq!(String::from_utf8(content).unwrap(), expected, "{name}");
        }
    }
}

#[test]
fn openssl_decrypts_what_we_encrypt_for_each_recipient() {
    let openssl = Openssl::new();
    openssl.person("clerk", "rsa:2048", "encipher");
    openssl.person("judge", "rsa:3072", "encipher");
    openssl.person("usher", "ec:P-256", "agree");
    openssl.person("scribe", "ec:P-384", "agree");
    openssl.person("guard", "ec:P-521", "agree");
    let names = ["clerk", "judge", "usher", "scribe", "guard"];
    let all = names.map(|name| openssl.read(&format!("{name}.pem")));
    let recipients = Recipients::from_pem(&all.concat()).unwrap();
    let certificates: Vec<&[u8]> =
        names.iter().map(|name| recipients.find(&format!("{name}@LAW.example"), now()).unwrap()).collect();
    assert!(recipients.find("eve@law.example", now()).is_none());
    assert!(recipients.find("clerk@law.example", now() + 20 * 366 * 86_400).is_none(), "expired");
    let encrypted = encrypt(MESSAGE.as_bytes(), &certificates).unwrap();
    assert!(!String::from_utf8_lossy(&encrypted).contains("court"));
    assert_eq!(found("", &encrypted, &Trust::default())[0].encrypted, Encrypted::Yes);
    openssl.write("encrypted", &encrypted);
    for name in names {
        openssl.run(&format!("cms -decrypt -in encrypted -recip {name}.pem -inkey {name}.key -out content"));
        let content = openssl.read("content");
        assert!(content.ends_with(b"\r\n\r\n<p>Dear court</p>\r\n.\r\n"), "{}", content.escape_ascii());
    }
}

#[test]
fn keys_and_certificates_that_do_not_fit_are_refused_and_not_repeated() {
    let openssl = Openssl::new();
    for (name, kind) in
        [("alice", "rsa:2048"), ("alice-other", "rsa:2048"), ("alice-ec", "ec:P-256"), ("alice-ed", "ed25519")]
    {
        openssl.person(name, kind, "mail");
    }
    let read = |file: &str| openssl.read(file);
    for (certificate, key, word) in [
        ("alice.pem", "alice-other.key", "belongs to none of the certificates"),
        ("alice.pem", "alice-ec.key", "belongs to none of the certificates"),
        ("alice.key", "alice.key", "certificate is missing"),
        ("alice.pem", "alice.pem", "key is missing"),
    ] {
        let error = SigningKey::from_pem(&read(certificate), &read(key)).unwrap_err().to_string();
        assert!(error.contains(word), "{certificate} {key}: {error}");
    }
    for (name, word) in
        [("alice-ed.pem", "mail can be encrypted for RSA keys"), ("alice-ec.pem", "its keyUsage lacks keyAgreement")]
    {
        let error = Recipients::from_pem(&read(name)).unwrap_err().to_string();
        let expected = format!("certificate 1, alice@law.example: {word}");
        assert!(error.contains(&expected), "{error}");
    }
}

#[test]
fn a_signing_key_may_begin_with_a_byte_order_mark() {
    let openssl = Openssl::new();
    openssl.person("alice", "ec:P-256", "mail");
    let key = [b"\xef\xbb\xbf", &openssl.read("alice.key")[..]].concat();
    let read = SigningKey::from_pem(&openssl.read("alice.pem"), &key);
    assert_eq!(read.err(), None);
}
