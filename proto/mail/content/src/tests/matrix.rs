//! The algorithms and parameters of `openssl cms`, in both directions. What is refused here is
//! listed in docs/content.md.
use super::{found, now, one, openssl::Openssl};
use crate::{DecryptionKey, Recipients, Signed, Trust, as_sent, decrypt, encrypt};

const FROM: &str = "From: alice@law.example\n";
const TEXT: &str = "Content-Type: text/plain\n\nDear court\n";
const PSS: &str = "-keyopt rsa_padding_mode:pss";

/// Signs with openssl. `refusal` is a part of the expected reason; without one the signature has to
/// pass, and to fail over a changed text.
fn check_signature(openssl: &Openssl, options: &str, refusal: Option<&str>) {
    let trust = Trust::default().with_roots(&openssl.read("root.pem"));
    let trust = trust.unwrap();
    let sign = format!("-sign -signer alice.pem -inkey alice.key {options}");
    let message = String::from_utf8(openssl.cms(TEXT, &sign)).unwrap();
    let findings = found(FROM, message.as_bytes(), &trust);
    let (_, result, reason) = one(&findings);
    if let Some(words) = refusal {
        assert_eq!(result, Signed::Policy, "{options}: {reason}");
        assert!(reason.contains(words), "{options}: {reason}");
        return;
    }
    assert_eq!(result, Signed::Pass, "{options}: {reason}");
    if message.contains("Dear") {
        let findings = found(FROM, message.replace("Dear", "dear").as_bytes(), &trust);
        assert_eq!(one(&findings).1, Signed::Fail, "{options}");
    }
}

#[test]
fn every_key_signs_with_every_digest_and_in_every_form() {
    let openssl = Openssl::new();
    for key in ["rsa:2048", "ec:P-256", "ec:P-384", "ec:P-521"] {
        openssl.person("alice", key, "mail");
        for options in [
            "-md sha256",
            "-md sha384",
            "-md sha512",
            "-noattr",
            "-keyid -nosmimecap",
            "-cades -crlfeol",
            "-nodetach -stream",
            "-nodetach -noattr -keyid -md sha512",
        ] {
            check_signature(&openssl, options, None);
        }
        check_signature(&openssl, "-md sha1", Some("SHA-1, which can be forged"));
        check_signature(&openssl, "-md sha224", Some("SHA-224, which is not"));
    }
    for (key, words) in [("rsa:1024", "1024 bits"), ("ec:brainpoolP256r1", "brainpool")] {
        openssl.person("alice", key, "mail");
        check_signature(&openssl, "", Some(words));
    }
}

#[test]
fn pss_takes_every_salt_length_and_mask_digest() {
    let openssl = Openssl::new();
    // The encoded message has one bit less than the modulus: it is a byte shorter with 2049 bits.
    for key in ["rsa:2048", "rsa:2049"] {
        openssl.person("alice", key, "mail");
        for digest in ["sha256", "sha384", "sha512"] {
            // Without attributes, a changed text reaches the verification of the padding.
            let options = format!("-noattr -md {digest} {PSS}");
            check_signature(&openssl, &format!("-md {digest} {PSS}"), None);
            for salt in ["0", "20", "digest", "max"] {
                let salt = format!("-keyopt rsa_pss_saltlen:{salt}");
                check_signature(&openssl, &format!("{options} {salt}"), None);
            }
            for mask in ["sha1", "sha224", "sha512"] {
                let mask = format!("-keyopt rsa_mgf1_md:{mask}");
                check_signature(&openssl, &format!("{options} {mask}"), None);
            }
        }
    }
}

/// Encrypts with openssl, and returns whether that is decrypted to the same text.
fn decrypts(openssl: &Openssl, options: &str) -> bool {
    let certificates = [openssl.read("root.pem"), openssl.read("clerk.pem")].concat();
    let key = DecryptionKey::from_pem(&certificates, &openssl.read("clerk.key")).unwrap();
    let message = openssl.cms(TEXT, &format!("-encrypt -recip clerk.pem {options}"));
    let plain = decrypt(&as_sent(&message), Some(&key), None);
    plain.is_some_and(|(_, plain)| plain.ends_with(b"\r\n\r\nDear court\r\n"))
}

#[test]
fn every_key_decrypts_with_every_cipher_and_parameter() {
    let openssl = Openssl::new();
    let oaep = "-aes256 -keyopt rsa_padding_mode:oaep -keyopt rsa_oaep_md";
    for key in ["rsa:2048", "ec:P-256", "ec:P-384", "ec:P-521"] {
        let mut taken = vec!["-aes256 -stream -keyid".to_owned()];
        let mut refused = ["-des3", "-aes-128-ofb"].map(str::to_owned).to_vec();
        for bits in [128, 192, 256] {
            taken.extend(["cbc", "gcm", "gcm -stream"].map(|mode| format!("-aes-{bits}-{mode}")));
        }
        if key.starts_with("rsa") {
            openssl.person("clerk", key, "encipher");
            for digest in ["sha1", "sha256", "sha384", "sha512"] {
                taken.push(format!("{oaep}:{digest}"));
                taken.push(format!("{oaep}:{digest} -keyopt rsa_oaep_label:0102"));
            }
            refused.push(format!("{oaep}:sha224"));
            refused.push(format!("{oaep}:sha256 -keyopt rsa_mgf1_md:sha1"));
        } else {
            openssl.person("clerk", key, "agree");
            for digest in ["sha1", "sha224", "sha256", "sha384", "sha512"] {
                let kdf = format!("-aes256 -keyopt ecdh_kdf_md:{digest}");
                taken.push(format!("{kdf} -keyopt ecdh_cofactor_mode:1"));
                taken.push(kdf);
            }
            taken.push("-aes128 -wrap aes192-wrap".to_owned());
            taken.push("-aes256 -wrap id-aes128-wrap-pad".to_owned());
            refused.push("-aes128 -wrap des3-wrap".to_owned());
        }
        for options in &taken {
            assert!(decrypts(&openssl, options), "{key} {options}");
        }
        for options in &refused {
            assert!(!decrypts(&openssl, options), "{key} {options}");
        }
    }
}

#[test]
fn mail_is_encrypted_for_the_encryption_certificate_in_any_order() {
    let openssl = Openssl::new();
    for (key, usage) in [("rsa:2048", "encipher"), ("ec:P-256", "agree")] {
        openssl.person("clerk-sign", key, "mail");
        openssl.person("clerk", key, usage);
        for order in [["clerk-sign", "clerk", "root"], ["root", "clerk", "clerk-sign"]] {
            let pem = order.map(|name| openssl.read(&format!("{name}.pem")));
            let recipients = Recipients::from_pem(&pem.concat()).unwrap();
            let chosen = recipients.find("clerk@law.example", now()).unwrap();
            let message = encrypt(&as_sent(TEXT.as_bytes()), &[chosen]).unwrap();
            openssl.write("sent", &message);
            openssl.run("cms -decrypt -in sent -recip clerk.pem -inkey clerk.key -out plain");
            assert!(openssl.read("plain").ends_with(b"Dear court\r\n"));
        }
        if usage == "encipher" {
            // A stored policy with only this certificate still loads.
            let recipients = Recipients::from_pem(&openssl.read("clerk-sign.pem")).unwrap();
            assert_eq!(recipients.find("clerk@law.example", now()), None);
        }
    }
}

#[test]
fn mailboxes_with_only_a_signing_certificate_are_named() {
    let openssl = Openssl::new();
    openssl.person("key", "rsa:2048", "mail");
    for (name, address, usage) in [
        ("sign", "Clerk", "digitalSignature"),
        ("encrypt", "clerk", "keyEncipherment"),
        ("other", "judge", "keyEncipherment"),
        ("issuer", "ca", "digitalSignature, keyCertSign"),
        ("domain", "domain-confidentiality-authority", "keyEncipherment"),
    ] {
        let extensions = format!("subjectAltName = email:{address}@law.example\nkeyUsage = {usage}");
        openssl.issue(name, "key", "root", &extensions, "");
    }
    let named = |names: &[&str]| {
        let pem = names.iter().flat_map(|name| openssl.read(&format!("{name}.pem")));
        Recipients::from_pem(&pem.collect::<Vec<_>>()).unwrap().signing_only()
    };
    assert_eq!(named(&["sign", "sign", "other", "issuer"]), ["clerk@law.example"]);
    assert!(named(&["sign", "encrypt"]).is_empty());
    assert!(named(&["sign", "domain"]).is_empty());
}
