use super::{found, one, openssl::Openssl};
use crate::{ContentFormat, Encrypted, Signed, Trust};

/// Figures of RFC 1421 section 4.6.
const FIGURE_2: &str = include_str!("pem/rfc1421-figure-2");
const FIGURE_3: &str = include_str!("pem/rfc1421-figure-3");
const FIGURE_4: &str = include_str!("pem/rfc1421-figure-4");

const FROM_ALICE: &str = "From: alice@law.example\n\n";

#[test]
fn the_examples_of_rfc_1421_are_read_and_never_pass() {
    for figure in [FIGURE_2, FIGURE_3] {
        let findings = found(FROM_ALICE, figure.as_bytes(), &Trust::default());
        assert_eq!((findings[0].kind, findings[0].encrypted), (ContentFormat::Pem, Encrypted::Weak));
    }
    let findings = found(FROM_ALICE, FIGURE_4.as_bytes(), &Trust::default());
    assert_eq!(one(&findings).1, Signed::Policy);
    assert!(one(&findings).2.contains("the signature holds, but RSA-MD5"));
    // "- A message", "- B message".
    let changed = FIGURE_4.replace("LSBBIG1l", "LSBCIG1l");
    assert_ne!(changed, FIGURE_4);
    assert_eq!(one(&found(FROM_ALICE, changed.as_bytes(), &Trust::default())).1, Signed::Fail);
}

#[test]
fn a_message_with_the_algorithms_of_today_passes() {
    let openssl = Openssl::new();
    let trust = Trust::default().with_roots(&openssl.read("root.pem")).unwrap();
    for (name, key, mic) in [
        ("alice-rsa", "rsa:2048", "SHA256,RSA"),
        ("alice-ec", "ec:P-256", "SHA256,ECDSA-P256"),
        ("alice-ed", "ed25519", "SHA512,ED25519"),
    ] {
        openssl.person(name, key, "mail");
        openssl.write("text", b"Dear court,\r\n-- \r\nAlice\r\n");
        openssl.run(&match key {
            "ed25519" => format!("pkeyutl -sign -rawin -inkey {name}.key -in text -out signature"),
            _ => format!("dgst -sha256 -sign {name}.key -out signature text"),
        });
        openssl.run(&format!("x509 -in {name}.pem -outform DER -out der"));
        let base64 = |file| data_encoding::BASE64.encode(&openssl.read(file));
        let message = |text: &str| {
            format!(
                "-----BEGIN PRIVACY-ENHANCED MESSAGE-----\nProc-Type: 4,MIC-CLEAR\nContent-Domain: RFC822\n\
                 Originator-Certificate:\n {}\nMIC-Info: {mic},\n {}\n\n{text}\n\
                 -----END PRIVACY-ENHANCED MESSAGE-----\n",
                base64("der"),
                base64("signature")
            )
        };
        for (text, result) in [
            ("Dear court,\n- -- \nAlice", Signed::Pass),
            ("Dear Court,\n- -- \nAlice", Signed::Fail),
            ("Dear court,\n-- \nAlice", Signed::Permerror),
        ] {
            let findings = found(FROM_ALICE, message(text).as_bytes(), &trust);
            assert_eq!(one(&findings).1, result, "{name}: {}", one(&findings).2);
        }
        let behind = message("Dear court,\n- -- \nAlice") + "and more\n";
        assert_eq!(one(&found(FROM_ALICE, behind.as_bytes(), &trust)).1, Signed::Policy);
    }
}
