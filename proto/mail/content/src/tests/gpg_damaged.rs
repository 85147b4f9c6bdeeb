//! Key files with parts that cannot be read or verified. They load, and their revocations count.
use super::{gpg::Gpg, now, openpgp_cost::packet};
use crate::{
    Keyring, OpenpgpKey,
    armor::{self, Serialized},
};
use data_encoding::HEXUPPER;
use pgp::{armor::BlockType, types::Tag};

const SHA256: u8 = 8;
/// A policy URI that is not UTF-8, for which rPGP rejects a signature.
const LATIN1_URI: &[u8] = &[2, 26, 0xe9];

fn ann_and_bob() -> Gpg {
    let gpg = Gpg::new();
    gpg.key("ann", "ed25519", "cv25519");
    gpg.key("bob", "ed25519", "cv25519");
    gpg
}

/// Whether mail can be encrypted for Ann and for Bob.
fn usable(parts: &[&[u8]]) -> [bool; 2] {
    let keyring = Keyring::read(&parts.concat()).unwrap();
    ["ann@law.example", "bob@law.example"].map(|address| keyring.find(address, now()).is_some())
}

/// A signature that names the key of `issuer`, and whose value is wrong.
fn signature(gpg: &Gpg, issuer: &str, typ: u8, digest: u8, more: &[u8]) -> Vec<u8> {
    let fingerprint = HEXUPPER.decode(gpg.fingerprint(issuer).as_bytes()).unwrap();
    let hashed = [&[5, 2, 0, 0, 0, 1, 22, 33, 4][..], &fingerprint, more].concat();
    let start = [4, typ, 22, digest, 0, hashed.len().try_into().unwrap()];
    let body = [&start[..], &hashed, &[0, 0, 0, 0, 0, 1, 1, 0, 1, 1]].concat();
    packet(Tag::Signature, &body)
}

fn armored(packets: &[u8]) -> Vec<u8> {
    let mut text = Vec::new();
    armor::encode(&Serialized(packets), BlockType::PublicKey, &mut text).unwrap();
    text
}

#[test]
fn a_revocation_counts_with_its_colon_or_with_damaged_armor() {
    let gpg = ann_and_bob();
    let keys = gpg.run("--armor --export");
    let secret = gpg.run("--armor --export-secret-keys ann@law.example");
    let saved = String::from_utf8(gpg.revocation("ann")).unwrap();
    let damaged = saved.replace("\n-----END", "\n?\n-----END");
    let cut_off = saved.split("-----END").next().unwrap();
    for text in [
        saved.replace("-----BEGIN", ":-----BEGIN"),
        saved.replace("\n\n", "\n"),
        saved.lines().flat_map(|line| ["> ", line, "\n"]).collect(),
        cut_off.to_owned(),
        damaged.replace("PUBLIC KEY BLOCK", "SIGNATURE"),
        damaged,
    ] {
        assert_eq!(usable(&[&keys, text.as_bytes()]), [false, true], "{text}");
        assert_eq!(usable(&[text.as_bytes(), &keys]), [false, true], "{text}");
        let own = OpenpgpKey::read(&[&secret, text.as_bytes()].concat()).unwrap();
        assert!(own.check_signing(now()).is_err() && own.can_decrypt(), "{text}");
    }
    let block = |data| format!("-----BEGIN PGP SIGNATURE-----\n\n{data}\n-----END PGP SIGNATURE-----\n");
    // The start of a signature over a document, and of a revocation that names no key.
    assert_eq!(usable(&[&keys, block("iHUEABYI?").as_bytes()]), [true; 2]);
    assert_eq!(usable(&[&keys, block("iHgEIBYI?").as_bytes()]), [false; 2]);
}

#[test]
fn a_revocation_on_one_line_counts_or_the_file_is_refused() {
    let gpg = ann_and_bob();
    let keys = gpg.run("--armor --export");
    let secret = gpg.run("--armor --export-secret-keys ann@law.example");
    let saved = String::from_utf8(gpg.revocation("ann")).unwrap();
    for line_end in [" ", "", "\r", "\\n", " > "] {
        let text = saved.replace('\n', line_end) + "\n";
        assert_eq!(usable(&[&keys, text.as_bytes()]), [false, true], "{text}");
        assert_eq!(usable(&[text.as_bytes(), &keys]), [false, true], "{text}");
        let own = OpenpgpKey::read(&[&secret, text.as_bytes()].concat()).unwrap();
        assert!(own.check_signing(now()).is_err(), "{text}");
    }
    let one_line = String::from_utf8(keys.clone()).unwrap().replace('\n', " ");
    assert_eq!(usable(&[one_line.as_bytes()]), [true, true]);
    let damaged = saved.replace("\n-----END", "?-----END").replace('\n', " ");
    let refusal = Keyring::read(&[&keys, damaged.as_bytes()].concat()).unwrap_err();
    assert_eq!(refusal.to_string(), "has a block that is damaged or cut off");
}

#[test]
fn a_revocation_that_cannot_be_parsed_counts() {
    let gpg = ann_and_bob();
    let [ann, bob] = ["ann", "bob"].map(|name| gpg.run(&format!("--export {name}@law.example")));
    let of_key = signature(&gpg, "ann", 0x20, SHA256, LATIN1_URI);
    assert_eq!(usable(&[&ann, &of_key, &bob]), [false, true]);
    let keys = gpg.run("--armor --export");
    assert_eq!(usable(&[&keys, &armored(&of_key)]), [false, true]);
    let user_id = packet(Tag::UserId, b"ann@law.example");
    for (issuer, expected) in [("ann", [false, true]), ("bob", [true, true])] {
        let of_user_id = signature(&gpg, issuer, 0x30, SHA256, LATIN1_URI);
        assert_eq!(usable(&[&ann, &user_id, &of_user_id, &bob]), expected);
    }
}

#[test]
fn an_unverified_revocation_in_one_export_does_not_revoke_another_key() {
    let gpg = ann_and_bob();
    let [ann, bob] = ["ann", "bob"].map(|name| gpg.run(&format!("--export {name}@law.example")));
    let of_bob = signature(&gpg, "bob", 0x20, 99, &[]);
    assert_eq!(usable(&[&ann, &of_bob, &bob]), [true, true]);
    assert_eq!(usable(&[&ann, &bob, &of_bob]), [true, false]);
    let keys = armored(&[bob, ann].concat());
    assert_eq!(usable(&[&keys, &armored(&of_bob)]), [true, false]);
}

#[test]
fn a_private_key_loads_with_a_secp256k1_subkey() {
    let gpg = Gpg::new();
    gpg.key("ann", "ed25519", "cv25519");
    let fingerprint = gpg.fingerprint("ann");
    gpg.run(&format!("--quick-add-key {fingerprint} secp256k1 encr 0"));
    let own = gpg.secret("ann");
    assert!(own.check_signing(now()).is_ok() && own.can_decrypt());
}
