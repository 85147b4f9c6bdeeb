//! Revoked and expired keys, subkeys and user IDs.
use super::{found, gpg::Gpg, now, one};
use crate::{Keyring, OpenpgpKey, Signed, Trust, as_sent, check};
use pgp::{
    composed::{Deserializable, SignedSecretKey},
    crypto::hash::HashAlgorithm,
    packet::{Packet, Signature, SignatureConfig, SignatureType, Subpacket, SubpacketData},
    ser::Serialize,
    types::{ExpirationDuration, KeyDetails, Password, Tag, Timestamp},
};
use std::num::NonZero;

const ANN: &str = "ann@law.example";

/// Asserts that `message` gives `policy` with `word` in the reason, if `keys` are trusted.
#[track_caller]
fn assert_refused(message: &[u8], keys: &[u8], word: &str) {
    let findings = found("", message, &Trust::default().with_keys(keys).unwrap());
    let (_, result, reason) = one(&findings);
    assert_eq!(result, Signed::Policy, "{reason}");
    assert!(reason.contains(word), "{reason}");
}

fn encrypts(keys: &[u8], at: u64) -> bool {
    Keyring::read(keys).unwrap().find(ANN, at).is_some()
}

#[test]
fn a_revocation_counts_with_any_digest_and_in_any_place() {
    for (algorithm, digest) in
        [("ed25519", "SHA256"), ("ed25519", "SHA1"), ("rsa2048", "SHA1"), ("rsa2048", "RIPEMD160")]
    {
        let gpg = Gpg::new();
        gpg.key("bob", "ed25519", "cv25519");
        gpg.write("gpg.conf", format!("cert-digest-algo {digest}\n").as_bytes());
        gpg.key("ann", algorithm, "cv25519");
        let message = gpg.signed("ann", "--digest-algo SHA256");
        let export = |name| gpg.run(&format!("--armor --export {name}@law.example"));
        let valid = export("ann");
        let other = export("bob");
        let revocation = gpg.revocation("ann");
        let secret = gpg.run("--armor --export-secret-keys ann@law.example");
        let trust = Trust::default().with_keys(&valid).unwrap();
        assert_eq!(one(&found("", &message, &trust)).1, Signed::Pass);
        gpg.write("revocation", &revocation);
        gpg.run("--import revocation");
        assert!(!gpg.verifies(&message));
        let revoked = export("ann");
        let with_bom = [b"\xef\xbb\xbf", &revoked[..]].concat();
        for blocks in [
            &[&revoked[..]][..],
            &[&valid, &revoked],
            &[&revoked, &valid],
            &[&valid, &with_bom],
            &[&valid, &other, &revocation],
            &[&revocation, &other, &valid],
        ] {
            assert_refused(&message, &blocks.concat(), "key is revoked");
            assert!(!encrypts(&blocks.concat(), now()), "{algorithm} {digest}");
        }
        let two_files = trust.with_keys(&revocation).unwrap();
        assert_eq!(one(&found("", &message, &two_files)).1, Signed::Policy);
        let alone = Trust::default().with_keys(&revocation).unwrap_err();
        assert!(alone.to_string().contains("same file"), "{alone}");
        let own = OpenpgpKey::read(&[secret, revocation].concat()).unwrap();
        assert!(own.check_signing(now()).is_err() && own.can_decrypt());
    }
}

#[test]
fn subkeys_and_user_ids_are_revoked_with_sha1_too() {
    let gpg = Gpg::new();
    gpg.key("ann", "ed25519", "cv25519");
    let fingerprint = gpg.fingerprint("ann");
    gpg.run(&format!("--quick-add-uid {fingerprint} old@law.example"));
    gpg.run(&format!("--quick-add-key {fingerprint} ed25519 sign 0"));
    let by_ann = gpg.signed("ann", "");
    let by_old = gpg.signed("old", "");
    let valid = gpg.run("--export");
    let both = || [&valid[..], &gpg.run("--export")].concat();
    let sha1 = "--cert-digest-algo SHA1";

    gpg.run(&format!("{sha1} --quick-revoke-uid {fingerprint} old@law.example"));
    assert_refused(&by_old, &both(), "old@law.example of the signer's key is revoked");
    assert!(!Keyring::read(&both()).unwrap().names("old@law.example"));
    let trust = Trust::default().with_keys(&both()).unwrap();
    assert_eq!(one(&found("", &by_ann, &trust)).1, Signed::Pass);
    assert!(encrypts(&both(), now()));

    gpg.write("commands", b"key 1\nkey 2\nrevkey\ny\n0\n\ny\nsave\n");
    gpg.run(&format!("{sha1} --command-file commands --edit-key {fingerprint}"));
    assert!(!gpg.verifies(&by_ann));
    assert_refused(&by_ann, &both(), "key is revoked");
    assert!(!encrypts(&both(), now()));
}

/// Signs with rPGP what gpg has no option for. The signature is newer than those of gpg.
fn config(key: &SignedSecretKey, typ: SignatureType, more: Vec<SubpacketData>) -> SignatureConfig {
    let mut config = SignatureConfig::v4(typ, key.algorithm(), HashAlgorithm::Sha256);
    let created = Timestamp::from_secs(u32::try_from(now()).unwrap() + 10);
    let usual = [SubpacketData::SignatureCreationTime(created), SubpacketData::IssuerFingerprint(key.fingerprint())];
    let all = usual.into_iter().chain(more);
    config.hashed_subpackets = all.map(|data| Subpacket::regular(data).unwrap()).collect();
    config
}

fn secret_key(gpg: &Gpg, name: &str) -> SignedSecretKey {
    let file = gpg.run(&format!("--export-secret-keys {name}@law.example"));
    SignedSecretKey::from_bytes(&file[..]).unwrap()
}

/// A copy of the primary key with only one component and its signature.
fn update(key: &SignedSecretKey, component: Option<Packet>, signature: Signature) -> Vec<u8> {
    let primary = Packet::from(key.primary_key.public_key().clone());
    let packets = [Some(primary), component, Some(signature.into())];
    Vec::from_iter(packets.into_iter().flatten()).to_bytes().unwrap()
}

#[test]
fn an_expired_self_signature_ends_what_it_binds() {
    const LIFETIME: u32 = 1000;
    let gpg = Gpg::new();
    gpg.key("ann", "ed25519", "cv25519");
    let message = as_sent(&gpg.signed("ann", "")).into_owned();
    let public = gpg.run("--export");
    let key = secret_key(&gpg, "ann");
    let signer = &key.primary_key;
    let primary = key.primary_key.public_key();
    let expiring = |typ| {
        let lifetime = ExpirationDuration::from_secs(NonZero::new(LIFETIME).unwrap());
        config(&key, typ, vec![SubpacketData::SignatureExpirationTime(lifetime)])
    };
    let later = now() + 2 * u64::from(LIFETIME);
    let result = |keys: &[u8], at| {
        let findings = check(&message, &Trust::default().with_keys(keys).unwrap(), at);
        (one(&findings).1, one(&findings).2.contains("expired"))
    };

    let subkey = key.secret_subkeys[0].key.public_key();
    let binding = expiring(SignatureType::SubkeyBinding)
        .sign_subkey_binding(signer, primary, &Password::empty(), subkey)
        .unwrap();
    let keys = [public.clone(), update(&key, Some(subkey.clone().into()), binding)].concat();
    assert!(encrypts(&keys, now()) && !encrypts(&keys, later));
    assert_eq!(result(&keys, later), (Signed::Pass, false));

    let id = &key.details.users[0].id;
    let certification = expiring(SignatureType::CertPositive)
        .sign_certification(signer, primary, &Password::empty(), Tag::UserId, id)
        .unwrap();
    let keys = [public, update(&key, Some(id.clone().into()), certification)].concat();
    assert!(encrypts(&keys, now()) && !encrypts(&keys, later));
    assert_eq!(result(&keys, now()), (Signed::Pass, false));
    assert_eq!(result(&keys, later), (Signed::Policy, true));
}

#[test]
fn only_a_designated_key_can_revoke_another() {
    let gpg = Gpg::new();
    gpg.key("ann", "ed25519", "cv25519");
    gpg.key("bob", "ed25519", "cv25519");
    let message = gpg.signed("ann", "");
    let ann = secret_key(&gpg, "ann");
    let bob = secret_key(&gpg, "bob");
    let revocation = config(&bob, SignatureType::KeyRevocation, Vec::new())
        .sign_key(&bob.primary_key, &Password::empty(), ann.primary_key.public_key())
        .unwrap();
    let keys = || [update(&ann, None, revocation.clone()), gpg.run("--export")].concat();
    let trust = Trust::default().with_keys(&keys()).unwrap();
    assert_eq!(one(&found("", &message, &trust)).1, Signed::Pass);
    gpg.write("commands", b"addrevoker\nbob@law.example\ny\nsave\n");
    gpg.run("--command-file commands --edit-key ann@law.example");
    assert_refused(&message, &keys(), "key is revoked");
}
