use super::{found, now, one, openssl::Openssl};
use crate::{
    ContentFormat, Encrypted, Signed, SignerRule, Trust, as_sent,
    ber::{self, Reader, encode},
    check,
    cms::{self, Cms},
    mime::Entity,
    oid,
};

const FROM_ALICE: &str = "From: Alice <alice@law.example>\nTo: clerk@court.example\nSubject: Case 7\n";
const TEXT: &str = "Content-Type: text/plain\n\nDear court,\n-- \nAlice  \n";

fn trust(openssl: &Openssl) -> Trust {
    Trust::default().with_roots(&openssl.read("root.pem")).unwrap()
}

#[test]
fn signatures_of_openssl_pass_with_every_allowed_algorithm() {
    let openssl = Openssl::new();
    for (name, key) in
        [("alice-p256", "ec:P-256"), ("alice-p384", "ec:P-384"), ("alice-rsa", "rsa:2048"), ("alice-short", "rsa:1024")]
    {
        openssl.person(name, key, "mail");
    }
    let trust = trust(&openssl);
    for (signer, options, result) in [
        ("alice-p256", "", Signed::Pass),
        ("alice-p256", "-md sha512 -nodetach", Signed::Pass),
        ("alice-p256", "-nodetach -stream -keyid", Signed::Pass),
        ("alice-p256", "-noattr", Signed::Pass),
        ("alice-p256", "-md sha1", Signed::Policy),
        ("alice-p256", "-nocerts", Signed::Neutral),
        ("alice-p384", "-md sha384", Signed::Pass),
        ("alice-rsa", "-md sha256", Signed::Pass),
        ("alice-rsa", "-keyopt rsa_padding_mode:pss -keyopt rsa_pss_saltlen:digest", Signed::Pass),
        ("alice-rsa", "-keyopt rsa_padding_mode:pss -keyopt rsa_pss_saltlen:max", Signed::Pass),
        ("alice-short", "", Signed::Policy),
    ] {
        let inkey = format!("-signer {signer}.pem -inkey {signer}.key");
        let message = openssl.cms(TEXT, &format!("-sign {inkey} {options}"));
        let findings = found(FROM_ALICE, &message, &trust);
        let (kind, signed, reason) = one(&findings);
        assert_eq!((kind, signed), (ContentFormat::Smime, result), "{signer} {options}: {reason}");
    }
}

/// OpenSSL 3.0 does not sign CMS with Ed25519 (RFC 8419), so the object is put together here.
#[test]
fn an_ed25519_signature_passes() {
    let openssl = Openssl::new();
    openssl.person("alice", "ed25519", "mail");
    let text = "Content-Type: text/plain\r\n\r\nDear court";
    openssl.write("text", text.as_bytes());
    openssl.run("pkeyutl -sign -rawin -inkey alice.key -in text -out signature");
    openssl.run("x509 -in alice.pem -outform DER -out der");
    let certificate = openssl.read("der");
    let mut body = Reader(&certificate).next().unwrap().inside().next().unwrap().inside();
    let serial = (body.next().unwrap(), body.next().unwrap()).1.whole;
    let issuer = (body.next().unwrap(), body.next().unwrap()).1.whole;
    let id = |bytes| encode(ber::OBJECT_ID, bytes);
    let of = |tag, parts: &[&[u8]]| encode(tag, &parts.concat());
    let digest = of(ber::SEQUENCE, &[&id(oid::SHA512)]);
    let version = encode(ber::INTEGER, &[1]);
    let signer = of(
        ber::SEQUENCE,
        &[
            &version,
            &of(ber::SEQUENCE, &[issuer, serial]),
            &digest,
            &of(ber::SEQUENCE, &[&id(oid::ED25519)]),
            &encode(ber::OCTET_STRING, &openssl.read("signature")),
        ],
    );
    let data = of(
        ber::SEQUENCE,
        &[
            &version,
            &of(ber::SET, &[&digest]),
            &of(ber::SEQUENCE, &[&id(b"\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01")]),
            &encode(ber::context(0), &certificate),
            &encode(ber::SET, &signer),
        ],
    );
    let object = of(ber::SEQUENCE, &[&id(oid::SIGNED_DATA), &encode(ber::context(0), &data)]);
    let object = data_encoding::BASE64.encode(&object);
    for (text, result) in [(text.to_owned(), Signed::Pass), (text.replace("Dear", "dear"), Signed::Fail)] {
        let message = format!(
            "Content-Type: multipart/signed; protocol=\"application/pkcs7-signature\"; boundary=b\n\n--b\n{text}\n--b\n\
             Content-Type: application/pkcs7-signature\nContent-Transfer-Encoding: base64\n\n{object}\n--b--\n"
        );
        let findings = found(FROM_ALICE, message.as_bytes(), &trust(&openssl));
        assert_eq!(one(&findings).1, result, "{}", one(&findings).2);
    }
}

#[test]
fn a_signature_of_gpgsm_passes() {
    let armored = include_str!("gpgsm/signature.pem");
    let lines: Vec<&str> = armored.lines().filter(|line| !line.starts_with('-')).collect();
    let message = format!(
        "Content-Type: multipart/signed; protocol=\"application/pkcs7-signature\"; boundary=b\n\n--b\n\
         Content-Type: text/plain\n\nDear court,\n-- \nAlice  \n--b\nContent-Type: application/pkcs7-signature\n\
         Content-Transfer-Encoding: base64\n\n{}\n--b--\n",
        lines.join("\n")
    );
    let trust = Trust::default().with_roots(include_bytes!("gpgsm/root.pem")).unwrap();
    let findings = found(FROM_ALICE, message.as_bytes(), &trust);
    assert_eq!(one(&findings).1, Signed::Pass, "{}", one(&findings).2);
}

#[test]
fn a_signature_is_the_senders_only_with_a_matching_certificate() {
    let openssl = Openssl::new();
    for (name, extensions) in [("alice", "mail"), ("alice-web", "web"), ("alice-encipher", "encipher"), ("bob", "mail")]
    {
        openssl.person(name, "ec:P-256", extensions);
    }
    let other_ca = Openssl::new();
    let known = trust(&openssl);
    let by = |signer: &str| openssl.cms(TEXT, &format!("-sign -signer {signer}.pem -inkey {signer}.key"));
    for (signer, result, word) in [
        ("alice", Signed::Pass, "holds"),
        ("alice-web", Signed::Policy, "not for mail"),
        ("alice-encipher", Signed::Policy, "not for signatures"),
        ("bob", Signed::Policy, "not alice@law.example"),
    ] {
        let findings = found(FROM_ALICE, &by(signer), &known);
        let (_, signed, reason) = one(&findings);
        assert_eq!(signed, result, "{signer}: {reason}");
        assert!(reason.contains(word), "{signer}: {reason}");
    }
    let message = by("bob");
    let findings = found(FROM_ALICE, &message, &Trust { signer: SignerRule::Domain, ..known.clone() });
    assert_eq!(one(&findings).1, Signed::Pass, "anybody of the domain signs for it");
    assert_eq!(findings[0].signer.as_deref(), Some("bob@law.example"));
    let message = by("alice");
    for other in [Trust::default(), trust(&other_ca)] {
        assert_eq!(one(&found(FROM_ALICE, &message, &other)).1, Signed::Neutral);
    }
    let itself = Trust::default().with_roots(&openssl.read("alice.pem")).unwrap();
    assert_eq!(one(&found(FROM_ALICE, &message, &itself)).1, Signed::Pass, "trusted without an issuer");
    let sent = [FROM_ALICE.as_bytes(), &message].concat();
    for trust in [&known, &itself] {
        let later = check(&as_sent(&sent), trust, now() + 20 * 366 * 86_400);
        assert_eq!(one(&later).1, Signed::Policy, "expired");
    }
}

/// Returns the content that a message claims to be signed.
fn content(message: &[u8]) -> Option<Vec<u8>> {
    let entity = Entity::parse(message);
    let content_type = entity.content_type().ok()?;
    if let Some(boundary) = content_type.parameter("boundary") {
        return Some(entity.parts(boundary)?.first()?.to_vec());
    }
    match cms::parse(&entity.decoded()?).ok()? {
        Cms::Signed(data) => Some(data.content?.into_owned()),
        _ => None,
    }
}

#[test]
fn changed_content_never_passes_and_nothing_fails_that_openssl_accepts() {
    let openssl = Openssl::new();
    openssl.person("alice", "ec:P-256", "mail");
    let trust = trust(&openssl);
    let signer = "-sign -signer alice.pem -inkey alice.key";
    for options in ["", "-nodetach"] {
        let message = as_sent(&openssl.cms(TEXT, &format!("{signer} {options}"))).into_owned();
        let original = content(&message).unwrap();
        let from = memchr::memmem::find(&message, b"\r\n\r\n").unwrap();
        let mut failed = 0;
        for at in from + 4..message.len() {
            let mut changed = message.clone();
            changed[at] = if changed[at] == b'x' { b'y' } else { b'x' };
            let findings = found(FROM_ALICE, &changed, &trust);
            let result = findings.first().map_or(Signed::None, |f| f.signed);
            if result == Signed::Pass {
                assert_eq!(content(&as_sent(&changed)).unwrap(), original, "byte {at} of {options:?}");
            }
            if result == Signed::Fail {
                failed += 1;
                // Starting a program takes longer than all the rest.
                if failed % 16 == 0 {
                    openssl.write("changed", &changed);
                    let verify = "cms -verify -in changed -CAfile root.pem -out /dev/null";
                    assert!(!openssl.try_run("", verify), "byte {at} of {options:?}: {findings:?}");
                }
            }
        }
        assert!(failed > original.len(), "{failed} of {options:?}");
    }
}

#[test]
fn encryption_is_recognised_by_the_cms_object_not_by_its_label() {
    let openssl = Openssl::new();
    openssl.person("alice", "rsa:2048", "mail");
    openssl.person("clerk", "rsa:2048", "encipher");
    for (options, encrypted, word) in [
        ("-aes-256-gcm", Encrypted::Yes, "would be noticed"),
        ("-aes-256-cbc", Encrypted::Yes, "would not be noticed"),
        ("-des3", Encrypted::Weak, "broken"),
    ] {
        let message = openssl.cms(TEXT, &format!("-encrypt {options} clerk.pem"));
        // The type in the MIME header is only a hint.
        let text = String::from_utf8(message).unwrap();
        let message = text.replace("enveloped-data", "signed-data").into_bytes();
        let findings = found(FROM_ALICE, &message, &Trust::default());
        assert_eq!(findings[0].encrypted, encrypted, "{options}");
        assert_eq!(findings[0].signed, Signed::None);
        assert!(findings[0].reason.contains(word), "{options}: {}", findings[0].reason);
    }
    let inner = openssl.cms(TEXT, "-encrypt -aes-128-cbc clerk.pem");
    let inner = String::from_utf8(inner).unwrap();
    let message = openssl.cms(&inner, "-sign -signer alice.pem -inkey alice.key");
    let findings = found(FROM_ALICE, &message, &trust(&openssl));
    assert_eq!(findings.len(), 1);
    assert_eq!((findings[0].signed, findings[0].encrypted), (Signed::Pass, Encrypted::Yes));
}

#[test]
fn certificates_alone_and_compression_protect_nothing() {
    let openssl = Openssl::new();
    openssl.write("text", TEXT.as_bytes());
    openssl.run("crl2pkcs7 -nocrl -certfile root.pem -outform DER -out certificates");
    let object = data_encoding::BASE64.encode(&openssl.read("certificates"));
    let message = format!("Content-Type: application/pkcs7-mime\nContent-Transfer-Encoding: base64\n\n{object}\n");
    let findings = found(FROM_ALICE, message.as_bytes(), &trust(&openssl));
    assert_eq!((findings[0].signed, findings[0].encrypted), (Signed::None, Encrypted::No));
}

#[test]
fn protected_header_fields_must_match_the_outer_ones() {
    let openssl = Openssl::new();
    openssl.person("alice", "ec:P-256", "mail");
    let trust = trust(&openssl);
    let inside = format!("{FROM_ALICE}Content-Type: text/plain; hp=\"clear\"\n\nDear court\n");
    let message = openssl.cms(&inside, "-sign -signer alice.pem -inkey alice.key");
    let findings = found(FROM_ALICE, &message, &trust);
    assert_eq!(one(&findings).1, Signed::Pass);
    assert!(one(&findings).2.contains("header"));
    for (field, other) in [("Subject", "Subject: Case 8\n"), ("To", "To: eve@evil.example\n")] {
        let own = FROM_ALICE.lines().find(|line| line.starts_with(field)).unwrap();
        let changed = FROM_ALICE.replace(&format!("{own}\n"), other);
        let findings = found(&changed, &message, &trust);
        assert_eq!(one(&findings).1, Signed::Policy, "{field}");
        assert!(one(&findings).2.contains(field));
    }
}
