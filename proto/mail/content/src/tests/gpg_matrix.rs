//! Key types, digests, ciphers and compression that gpg offers, in both directions. We agree with
//! gpg, or refuse for a reason that docs/content.md lists.
use super::{
    found,
    gpg::{Gpg, parts, pgp_mime},
    now, one,
};
use crate::{Keyring, Signed, Trust, decrypt, encrypt_openpgp, sign_openpgp};

const ENTITY: &str = "Content-Type: text/plain\r\n\r\nDear court\r\n";

/// The algorithms of a primary key and its subkey, the bits of the shortest digest that gpg signs
/// with, and the cause of our refusal.
const KEY_TYPES: [(&str, &str, u32, Option<&str>); 10] = [
    ("rsa2048", "rsa2048", 0, None),
    ("rsa3072", "cv25519", 0, None),
    ("ed25519", "cv25519", 0, None),
    ("nistp256", "nistp256", 256, None),
    ("nistp384", "nistp384", 384, None),
    ("nistp521", "nistp521", 512, None),
    ("rsa1024", "rsa1024", 0, Some("RSA with 1024 bits")),
    ("dsa1024", "elg1024", 160, Some("DSA")),
    ("brainpoolP256r1", "brainpoolP256r1", 256, Some("brainpool")),
    ("secp256k1", "cv25519", 256, Some("secp256k1")),
];

/// gpg's name, the bits, and our name if we refuse it over content.
const DIGESTS: [(&str, u32, Option<&str>); 6] = [
    ("SHA1", 160, Some("SHA-1")),
    ("RIPEMD160", 160, Some("RIPEMD-160")),
    ("SHA224", 224, Some("SHA-224")),
    ("SHA256", 256, None),
    ("SHA384", 384, None),
    ("SHA512", 512, None),
];

fn encrypted_by(gpg: &Gpg, name: &str, options: &str, content: &str) -> Vec<u8> {
    gpg.write("plain", content.as_bytes());
    pgp_mime(&gpg.run(&format!("{options} --recipient {name}@law.example --armor --output - --encrypt plain")))
}

#[test]
fn every_key_type_and_digest_agrees_with_gpg_or_is_refused_by_name() {
    let gpg = Gpg::new();
    for (primary, subkey, min_bits, refused_key) in KEY_TYPES {
        let name = &primary.to_lowercase();
        gpg.key(name, primary, subkey);
        let public = gpg.run(&format!("--export {name}@law.example"));
        let trust = Trust::default().with_keys(&public).unwrap();
        for (digest, _, refused_digest) in DIGESTS.iter().filter(|d| d.1 >= min_bits) {
            let message = gpg.signed(name, &format!("--digest-algo {digest}"));
            let findings = found("", &message, &trust);
            let (_, result, reason) = one(&findings);
            if let Some(cause) = refused_digest.or(refused_key) {
                assert_eq!(result, Signed::Policy, "{name} {digest}: {reason}");
                assert!(reason.contains(cause), "{name} {digest}: {reason}");
                continue;
            }
            assert_eq!(result, Signed::Pass, "{name} {digest}: {reason}");
            let changed = String::from_utf8(message).unwrap().replace("Dear", "dear");
            assert_eq!(one(&found("", changed.as_bytes(), &trust)).1, Signed::Fail);
        }
        let secret = gpg.secret(name);
        if let Some(cause) = refused_key {
            let error = Keyring::read(&public).unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
            assert!(secret.check_signing(now()).is_err() && !secret.can_decrypt());
            continue;
        }
        let signed = sign_openpgp(ENTITY.as_bytes(), &secret, now()).unwrap();
        assert!(gpg.verifies(&signed), "{name}");
        let keyring = Keyring::read(&public).unwrap();
        let key = keyring.find(&format!("{name}@law.example"), now());
        let ours = encrypt_openpgp(ENTITY.as_bytes(), &[key.unwrap()]).unwrap();
        gpg.write("message", &parts(&ours)[1]);
        assert_eq!(gpg.run("--decrypt message"), ENTITY.as_bytes(), "{name}");
        for options in ["--cipher-algo AES", "--cipher-algo AES256 --throw-keyids"] {
            let theirs = encrypted_by(&gpg, name, options, ENTITY);
            let (_, opened) = decrypt(&theirs, None, Some(&secret)).expect(name);
            assert!(opened.ends_with(ENTITY.as_bytes()), "{name} {options}");
        }
    }
}

#[test]
fn only_aes_with_integrity_protection_and_without_bzip2_is_decrypted() {
    let gpg = Gpg::new();
    gpg.key("court", "ed25519", "cv25519");
    let secret = gpg.secret("court");
    // Long enough for partial body lengths.
    let entity = format!("{ENTITY}{}", "more\r\n".repeat(3000));
    let opens = |options: &str| {
        let message = encrypted_by(&gpg, "court", options, &entity);
        decrypt(&message, None, Some(&secret)).map(|(_, m)| m.ends_with(entity.as_bytes()))
    };
    for cipher in ["AES", "AES192", "AES256"] {
        for compression in ["none", "zip", "zlib", "bzip2"] {
            let options = format!("--cipher-algo {cipher} --compress-algo {compression}");
            let expected = (compression != "bzip2").then_some(true);
            assert_eq!(opens(&options), expected, "{options}");
        }
    }
    for cipher in ["3DES", "CAST5", "TWOFISH", "CAMELLIA256", "AES --rfc2440"] {
        assert_eq!(opens(&format!("--cipher-algo {cipher}")), None, "{cipher}");
    }
}

#[test]
fn an_inner_signature_stays_good_or_the_message_stays_closed() {
    let gpg = Gpg::new();
    gpg.key("bob", "ed25519", "cv25519");
    let secret = gpg.secret("bob");
    for (line_end, options, opens) in [
        ("\r\n", "--sign", true),
        ("\r\n", "--sign --textmode", true),
        ("\n", "--sign --textmode", true),
        ("\n", "--sign", false),
    ] {
        for content in [ENTITY, "Dear court \r\n\r\n-- \r\nBob\r\n", "a\r\nb"] {
            let content = content.replace("\r\n", line_end);
            let message = encrypted_by(&gpg, "bob", options, &content);
            let opened = decrypt(&message, None, Some(&secret));
            let is_good = opened.map(|(_, opened)| gpg.verifies(&opened));
            assert_eq!(is_good, opens.then_some(true), "{options} {content:?}");
        }
    }
}

#[test]
fn sha1_self_signatures_count_only_on_keys_that_the_operator_gave() {
    for (primary, subkey) in [("rsa2048", "rsa2048"), ("ed25519", "cv25519")] {
        let gpg = Gpg::new();
        gpg.write("gpg.conf", b"cert-digest-algo SHA1\n");
        gpg.key("ann", primary, subkey);
        let public = gpg.run("--export");
        let trust = Trust::default().with_keys(&public).unwrap();
        for (digest, expected) in [("SHA256", Signed::Pass), ("SHA1", Signed::Policy)] {
            let message = gpg.signed("ann", &format!("--digest-algo {digest}"));
            assert_eq!(one(&found("", &message, &trust)).1, expected, "{primary}");
        }
        let message = encrypted_by(&gpg, "ann", "", ENTITY);
        assert!(decrypt(&message, None, Some(&gpg.secret("ann"))).is_some());
        let keyring = Keyring::read(&public).unwrap();
        assert!(keyring.find("ann@law.example", now()).is_some());
        let error = Keyring::read_discovered(&public).unwrap_err().to_string();
        assert!(error.contains("self-signature with SHA-1"), "{error}");
    }
}
