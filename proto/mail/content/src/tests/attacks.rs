use super::{found, one, openssl::Openssl};
use crate::{Encrypted, Signed, Trust};

const FROM_ALICE: &str = "From: alice@law.example\nTo: clerk@court.example\n";

struct Scene {
    openssl: Openssl,
    trust: Trust,
    /// Signed by Alice.
    signed: String,
}

fn scene() -> Scene {
    let openssl = Openssl::new();
    openssl.person("alice", "ec:P-256", "mail");
    openssl.person("eve", "ec:P-256", "mail");
    let signed = openssl.cms("Content-Type: text/plain\n\nPay 7\n", "-sign -signer alice.pem -inkey alice.key");
    Scene {
        trust: Trust::default().with_roots(&openssl.read("root.pem")).unwrap(),
        signed: String::from_utf8(signed).unwrap(),
        openssl,
    }
}

#[test]
fn text_next_to_a_signed_part_is_not_signed() {
    let Scene { trust, signed, .. } = scene();
    let part = signed.replace("MIME-Version: 1.0\n", "");
    let text = "Content-Type: text/plain\n\nPay 7000\n";
    for parts in [[text, &part], [&part, text]] {
        let message =
            format!("Content-Type: multipart/mixed; boundary=b\n\n--b\n{}\n--b\n{}\n--b--\n", parts[0], parts[1]);
        let findings = found(FROM_ALICE, message.as_bytes(), &trust);
        assert_eq!(one(&findings).1, Signed::Policy);
        assert!(one(&findings).2.contains("only a part"));
    }
    // A third part in the signed message itself.
    let boundary = signed.split("boundary=\"").nth(1).unwrap().split('"').next().unwrap();
    let last = format!("--{boundary}--");
    let message = signed.replace(&last, &format!("--{boundary}\n{text}\n{last}"));
    assert_eq!(one(&found(FROM_ALICE, message.as_bytes(), &trust)).1, Signed::Permerror);
}

#[test]
fn encryption_between_other_parts_does_not_count() {
    let Scene { openssl, trust, .. } = scene();
    openssl.person("clerk", "rsa:2048", "encipher");
    let encrypted = openssl.cms("secret\n", "-encrypt -aes-256-cbc clerk.pem");
    let encrypted = String::from_utf8(encrypted).unwrap().replace("MIME-Version: 1.0\n", "");
    let html = |text| format!("--b\nContent-Type: text/html\n\n{text}\n");
    let message = format!(
        "Content-Type: multipart/mixed; boundary=b\n\n{}--b\n{encrypted}\n{}--b--\n",
        html("<img src=\"http://evil.example/"),
        html("\">")
    );
    let findings = found(FROM_ALICE, message.as_bytes(), &trust);
    assert_eq!(findings[0].encrypted, Encrypted::No);
}

#[test]
fn a_second_signer_neither_spoils_nor_replaces_the_first_unnoticed() {
    let Scene { openssl, trust, .. } = scene();
    let both = "-sign -signer alice.pem -inkey alice.key -signer eve.pem -inkey eve.key";
    let message = openssl.cms("Content-Type: text/plain\n\nPay 7\n", both);
    let findings = found(FROM_ALICE, &message, &trust);
    assert_eq!(one(&findings).1, Signed::Pass);
    assert_eq!(findings[0].signer.as_deref(), Some("alice@law.example"));
    let from_bob = "From: bob@law.example\n";
    assert_eq!(one(&found(from_bob, &message, &trust)).1, Signed::Policy);
}

#[test]
fn a_sender_that_programs_read_differently_has_not_signed() {
    let Scene { trust, signed, .. } = scene();
    for fields in [
        "From: alice@law.example\nFrom: eve@evil.example\n",
        "From: alice@law.example <eve@evil.example>\n",
        "From: eve@evil.example, alice@law.example\n",
        "From: alice@law.example\nno field\nFrom: eve@evil.example\n",
        "To: clerk@court.example\n",
    ] {
        let findings = found(fields, signed.as_bytes(), &trust);
        assert_eq!(one(&findings).1, Signed::Policy, "{fields}");
    }
}

#[test]
fn an_issuer_for_other_names_cannot_hide_one_in_the_subject() {
    let Scene { openssl, trust, .. } = scene();
    openssl.person("narrow", "ec:P-256", "narrow");
    for (issuer, result) in [("root", Signed::Pass), ("narrow", Signed::Policy)] {
        let issued = format!("-CA {issuer}.pem -CAkey {issuer}.key");
        let subject = "-subj /CN=x/emailAddress=alice@law.example";
        openssl.certify("hidden", "ec:P-256", "nameless", &[&issued, subject]);
        let message = openssl.cms(
            "Content-Type: text/plain\n\nPay 7\n",
            &format!("-sign -signer hidden.pem -inkey hidden.key -certfile {issuer}.pem"),
        );
        let findings = found(FROM_ALICE, &message, &trust);
        assert_eq!(one(&findings).1, result, "{issuer}: {}", one(&findings).2);
    }
}

#[test]
fn a_signed_message_that_is_encoded_as_a_whole_is_refused() {
    let Scene { trust, signed, .. } = scene();
    let fields = format!("{FROM_ALICE}Content-Transfer-Encoding: base64\n");
    let findings = found(&fields, signed.as_bytes(), &trust);
    assert_eq!(one(&findings).1, Signed::Permerror);
}

#[test]
fn two_content_type_fields_count_as_none() {
    let Scene { trust, signed, .. } = scene();
    let fields = format!("{FROM_ALICE}Content-Type: text/html\n");
    assert!(found(&fields, signed.as_bytes(), &trust).is_empty());
}

#[test]
fn nesting_beyond_the_limit_is_not_followed() {
    let mut message = String::new();
    for n in 0..20_000 {
        message.push_str(&format!("Content-Type: multipart/mixed; boundary=b{n}\n\n--b{n}\n"));
    }
    assert!(found(FROM_ALICE, message.as_bytes(), &Trust::default()).is_empty());
    let many = "--b\n\nx\n".repeat(100_000);
    let message = format!("Content-Type: multipart/mixed; boundary=b\n\n{many}--b--\n");
    assert!(found(FROM_ALICE, message.as_bytes(), &Trust::default()).is_empty());
    let object = data_encoding::BASE64.encode(&[0x30, 0x80].repeat(100_000));
    let message = format!("Content-Type: application/pkcs7-mime\nContent-Transfer-Encoding: base64\n\n{object}\n");
    assert_eq!(one(&found(FROM_ALICE, message.as_bytes(), &Trust::default())).1, Signed::Permerror);
}

#[test]
fn a_name_with_a_comma_needs_quotes_in_incoming_mail() {
    let openssl = Openssl::new();
    openssl.person("ann", "ec:P-256", "mail");
    let trust = Trust::default().with_roots(&openssl.read("root.pem")).unwrap();
    let text = "Content-Type: text/plain\r\n\r\nDear court\r\n";
    let message = openssl.cms(text, "-sign -signer ann.pem -inkey ann.key");
    for (name, expected) in [("Lee, Ann", Signed::Policy), ("\"Lee, Ann\"", Signed::Pass)] {
        let from = format!("From: {name} <ann@law.example>\r\n");
        assert_eq!(one(&found(&from, &message, &trust)).1, expected, "{name}");
    }
}
