//! Keys and messages that gpg does not write and rPGP alone does not read, but that may be stored.
use super::{found, now, one, openpgp_cost::packet};
use crate::{
    Keyring, OpenpgpKey, Signed, Trust,
    armor::{self, Serialized},
    decrypt, encrypt_openpgp, oid, openpgp, sign_openpgp,
};
use aes_kw::{KeyInit, KwAes128};
use aws_lc_rs::{
    agreement::{self, PrivateKey, UnparsedPublicKey, X25519},
    digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest},
    signature::{Ed25519KeyPair, KeyPair},
};
use pgp::{
    armor::BlockType,
    bytes::BytesMut,
    crypto::{aead::AeadAlgorithm, ecc_curve::ECCCurve, sym::SymmetricKeyAlgorithm::AES128},
    ser::Serialize,
    types::{Mpi, Tag},
};

const ADDRESS: &str = "ann@law.example";
const CONTENT: &str = "Content-Type: text/plain\r\n\r\nDear court\r\n";
const SIGNING_SECRET: [u8; 32] = [7; 32];
/// The same in both byte orders, and unchanged by clamping.
const ECDH_SECRET: [u8; 32] = [0x48; 32];
const SESSION_KEY: [u8; 16] = [9; 16];

/// Subpackets that rPGP rejects or encodes differently.
const IRREGULAR_SUBPACKETS: [&[u8]; 5] = [
    // A policy URI in Latin-1, without and with the critical bit.
    &[2, 26, 0xe9],
    &[2, 26 | 0x80, 0xe9],
    // Notations with unknown flags.
    &[11, 20, 0x80, 0, 0, 1, 0, 1, 0, 1, b'a', b'b'],
    &[11, 20, 0x40, 0, 0, 0, 0, 1, 0, 1, b'a', b'b'],
    // A primary user ID flag that is neither 0 nor 1.
    &[2, 25, 2],
];

/// An Ed25519 key with a Curve25519 subkey, encoded without rPGP's key and signature types.
struct TestKey {
    primary: Vec<u8>,
    subkey: Vec<u8>,
}

fn signer() -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&SIGNING_SECRET).unwrap()
}

fn ecdh_secret() -> PrivateKey {
    PrivateKey::from_private_key(&X25519, &ECDH_SECRET).unwrap()
}

fn mpi(number: &[u8]) -> Vec<u8> {
    Mpi::from_slice(number).to_bytes().unwrap()
}

fn with_length(bytes: &[u8]) -> Vec<u8> {
    [&u16::try_from(bytes.len()).unwrap().to_be_bytes(), bytes].concat()
}

fn hashed_key(key: &[u8]) -> Vec<u8> {
    [vec![0x99], with_length(key)].concat()
}

fn fingerprint(key: &[u8]) -> Vec<u8> {
    digest(&SHA1_FOR_LEGACY_USE_ONLY, &hashed_key(key)).as_ref().to_vec()
}

impl TestKey {
    /// The right bit count of both points is 263.
    fn new(curve: &[u8], bits: u16) -> Self {
        let key = |algorithm, curve: &[u8], point: &[u8]| {
            let start = [4, 0, 0, 0, 1, algorithm, curve.len().try_into().unwrap()];
            [&start, curve, &bits.to_be_bytes(), &[0x40], point].concat()
        };
        let point = ecdh_secret().compute_public_key().unwrap();
        let subkey = key(18, &ECCCurve::Curve25519Legacy.oid(), point.as_ref());
        Self { primary: key(22, curve, signer().public_key().as_ref()), subkey: [subkey, vec![3, 1, 8, 7]].concat() }
    }

    fn regular() -> Self {
        Self::new(&ECCCurve::Ed25519Legacy.oid(), 263)
    }

    /// The body of a signature over `data`, with more hashed subpackets and these unhashed ones.
    fn sign(&self, signature_type: u8, data: &[u8], hashed: &[u8], unhashed: &[u8]) -> Vec<u8> {
        let issuer = fingerprint(&self.primary);
        let hashed = [&[5, 2, 0, 0, 0, 2, 22, 33, 4][..], &issuer, hashed].concat();
        let start = [vec![4, signature_type, 22, 8], with_length(&hashed)].concat();
        let length = u32::try_from(start.len()).unwrap().to_be_bytes();
        let hash = digest(&SHA256, &[data, &start, &[4, 0xff], &length].concat());
        let value = signer().sign(hash.as_ref());
        let (r, s) = value.as_ref().split_at(32);
        [start, with_length(unhashed), hash.as_ref()[..2].to_vec(), mpi(r), mpi(s)].concat()
    }

    /// The user ID and the subkey's binding, with `more` subpackets in both self-signatures.
    fn self_signatures(&self, more: &[u8]) -> [Vec<u8>; 2] {
        let primary = hashed_key(&self.primary);
        let user_id = [&primary[..], &[0xb4, 0, 0], &with_length(ADDRESS.as_bytes())].concat();
        let certification = self.sign(0x13, &user_id, &[&[2, 27, 3], more].concat(), &[]);
        let both = [primary, hashed_key(&self.subkey)].concat();
        let binding = self.sign(0x18, &both, &[&[2, 27, 12], more].concat(), &[]);
        let user_id = packet(Tag::UserId, ADDRESS.as_bytes());
        [[user_id, packet(Tag::Signature, &certification)].concat(), packet(Tag::Signature, &binding)]
    }

    fn public(&self, more: &[u8]) -> Vec<u8> {
        let [user_id, binding] = self.self_signatures(more);
        let subkey = packet(Tag::PublicSubkey, &self.subkey);
        [packet(Tag::PublicKey, &self.primary), user_id, subkey, binding].concat()
    }

    fn secret(&self) -> OpenpgpKey {
        let [user_id, binding] = self.self_signatures(&[]);
        let body = |key: &[u8], secret: &[u8]| [key, &[0], &mpi(secret), &[0, 0]].concat();
        let primary = packet(Tag::SecretKey, &body(&self.primary, &SIGNING_SECRET));
        let subkey = packet(Tag::SecretSubkey, &body(&self.subkey, &ECDH_SECRET));
        OpenpgpKey::read(&[primary, user_id, subkey, binding].concat()).unwrap()
    }

    /// The result for a message whose signature has these subpackets.
    fn check(&self, keys: &[u8], hashed: &[u8], unhashed: &[u8]) -> Signed {
        let signature = self.sign(0, CONTENT.as_bytes(), hashed, unhashed);
        check(&[literal(CONTENT.as_bytes()), packet(Tag::Signature, &signature)].concat(), keys)
    }

    /// A packet with [`SESSION_KEY`] for the subkey (RFC 9580 section 11.5).
    fn session_key_packet(&self) -> Vec<u8> {
        // The subkey's own secret serves as the ephemeral one.
        let point = ecdh_secret().compute_public_key().unwrap();
        let peer = UnparsedPublicKey::new(&X25519, point.as_ref());
        let shared = agreement::agree(&ecdh_secret(), peer, (), |s| Ok(s.to_vec())).unwrap();
        let curve = ECCCurve::Curve25519Legacy.oid();
        let name = fingerprint(&self.subkey);
        let sender = b"Anonymous Sender    ";
        let input = [&[0, 0, 0, 1][..], &shared, &[10], &curve, &[18, 3, 1, 8, 7], sender, &name];
        let wrapping = digest(&SHA256, &input.concat());
        let wrapping = KwAes128::new_from_slice(&wrapping.as_ref()[..16]).unwrap();
        let padded = [&[7][..], &SESSION_KEY, &[0, 9 * 16], &[5; 5]].concat();
        let mut wrapped = [0; 32];
        wrapping.wrap_key(&padded, &mut wrapped).unwrap();
        let point = mpi(&[&[0x40], point.as_ref()].concat());
        let body = [&[3], &name[12..], &[18], &point, &[32], &wrapped].concat();
        packet(Tag::PublicKeyEncryptedSessionKey, &body)
    }

    fn open(&self, ocb_body: &[u8]) -> Option<Vec<u8>> {
        let message = [self.session_key_packet(), packet(Tag::GnupgAeadData, ocb_body)].concat();
        Some(openpgp::open(&message, &self.secret()).ok()?.content)
    }
}

fn literal(content: &[u8]) -> Vec<u8> {
    packet(Tag::LiteralData, &[b"b\0\0\0\0\0", content].concat())
}

fn check(packets: &[u8], keys: &[u8]) -> Signed {
    let mut text = Vec::new();
    armor::encode(&Serialized(packets), BlockType::Message, &mut text).unwrap();
    let trust = Trust::default().with_keys(keys).unwrap();
    one(&found("From: ann@law.example\r\n\r\n", &text, &trust)).1
}

/// The body of GnuPG's OCB packet, in chunks of 2 to the power of `exponent` bytes.
fn ocb_body(packets: &[u8], exponent: u8) -> Vec<u8> {
    let header = [1, 7, 2, exponent - 6];
    let mut body = [&header[..], &[0x55; 15]].concat();
    let total = u64::try_from(packets.len()).unwrap().to_be_bytes();
    let chunks = packets.chunks(1 << exponent).map(|chunk| (chunk, &[][..]));
    for (index, (chunk, total)) in (0u8..).zip(chunks.chain([(&[][..], &total[..])])) {
        let mut nonce = [0x55; 15];
        nonce[14] ^= index;
        let associated = [&[0xd4][..], &header, &[0; 7], &[index], total].concat();
        let mut buffer = BytesMut::from(chunk);
        AeadAlgorithm::Ocb.encrypt_in_place(&AES128, &SESSION_KEY, &nonce, &associated, &mut buffer).unwrap();
        body.extend_from_slice(&buffer);
    }
    body
}

#[test]
fn keys_with_a_wrong_bit_count_or_the_x509_oid_work() {
    let usual = ECCCurve::Ed25519Legacy.oid();
    for (curve, bits) in [(&*usual, 263), (&usual, 264), (&usual, 257), (oid::ED25519, 263), (oid::ED25519, 264)] {
        let key = TestKey::new(curve, bits);
        let public = key.public(&[]);
        let secret = key.secret();
        assert_eq!(key.check(&public, &[], &[]), Signed::Pass, "{bits}");

        let message = format!("From: {ADDRESS}\r\n{CONTENT}");
        let signed = sign_openpgp(message.as_bytes(), &secret, now()).unwrap();
        let trust = Trust::default().with_keys(&public).unwrap();
        assert_eq!(one(&found("", &signed, &trust)).1, Signed::Pass, "{bits}");

        assert_eq!(key.open(&ocb_body(&literal(b"text"), 16)).unwrap(), b"text");
        let recipient = Keyring::read(&public).unwrap().find(ADDRESS, now());
        let encrypted = encrypt_openpgp(message.as_bytes(), &[recipient.unwrap()]).unwrap();
        let (_, decrypted) = decrypt(&encrypted, None, Some(&secret)).unwrap();
        assert!(decrypted.ends_with(CONTENT.as_bytes()), "{bits}");

        let revocation = key.sign(0x20, &hashed_key(&key.primary), &[], &[]);
        let revoked = [public, packet(Tag::Signature, &revocation)].concat();
        assert_eq!(key.check(&revoked, &[], &[]), Signed::Policy, "{bits}");
    }
}

#[test]
fn a_malformed_subpacket_that_limits_nothing_is_ignored_but_covered() {
    let key = TestKey::regular();
    for subpacket in IRREGULAR_SUBPACKETS {
        let public = key.public(subpacket);
        assert!(Keyring::read(&public).unwrap().find(ADDRESS, now()).is_some());
        assert_eq!(key.check(&public, subpacket, &[]), Signed::Pass, "{subpacket:?}");
        assert_eq!(key.check(&public, &[], subpacket), Signed::Pass, "{subpacket:?}");
        let expired = key.public(&[subpacket, &[5, 9, 0, 0, 0, 9]].concat());
        assert_eq!(key.check(&expired, &[], &[]), Signed::Policy, "{subpacket:?}");

        let mut changed = key.sign(0, CONTENT.as_bytes(), subpacket, &[]);
        // The last byte of the hashed area.
        let last = 5 + usize::from(changed[5]);
        changed[last] ^= 4;
        let message = [literal(CONTENT.as_bytes()), packet(Tag::Signature, &changed)].concat();
        assert_eq!(check(&message, &public), Signed::Fail, "{subpacket:?}");
    }
    let short_expiry = [3, 3, 0, 1];
    let critical_notation = [11, 20 | 0x80, 0x80, 0, 0, 1, 0, 1, 0, 1, b'a', b'b'];
    for subpacket in [&short_expiry[..], &critical_notation] {
        assert_eq!(key.check(&key.public(&[]), subpacket, &[]), Signed::Neutral);
    }
}

#[test]
fn a_back_signature_may_have_a_malformed_subpacket() {
    let key = TestKey::regular();
    // The subkey has the same point, and another fingerprint because of its bit count.
    let subkey = TestKey::new(&ECCCurve::Ed25519Legacy.oid(), 264);
    let both = [hashed_key(&key.primary), hashed_key(&subkey.primary)].concat();
    for (signature_type, expected) in [(0x19, Signed::Pass), (0x18, Signed::Policy)] {
        let back = subkey.sign(signature_type, &both, IRREGULAR_SUBPACKETS[0], &[]);
        let embedded = [vec![u8::try_from(back.len() + 1).unwrap(), 32], back].concat();
        let binding = key.sign(0x18, &both, &[2, 27, 2], &embedded);
        let added = [packet(Tag::PublicSubkey, &subkey.primary), packet(Tag::Signature, &binding)];
        let public = [key.public(&[]), added.concat()].concat();
        assert_eq!(subkey.check(&public, &[], &[]), expected);
    }
}

#[test]
fn the_first_partial_length_may_be_below_512_bytes() {
    let key = TestKey::regular();
    let body = [b"b\0\0\0\0\0", CONTENT.as_bytes()].concat();
    let (first, rest) = body.split_at(16);
    let signature = packet(Tag::Signature, &key.sign(0, CONTENT.as_bytes(), &[], &[]));
    let last_length = [rest.len().try_into().unwrap()];
    let message = [&[0xcb, 0xe4], first, &last_length, rest, &signature].concat();
    assert_eq!(check(&message, &key.public(&[])), Signed::Pass);
}

#[test]
fn gnupg_chunks_above_4_mib_are_decrypted_and_authenticated() {
    let key = TestKey::regular();
    let text = [b'a'; 200];
    // rPGP reads the first two sizes itself, which checks the encoder of this test.
    for exponent in [6, 22, 23, 27, 62] {
        let body = ocb_body(&literal(&text), exponent);
        assert_eq!(key.open(&body).unwrap(), text, "{exponent}");
        for at in [3, 10, 30, body.len() - 1] {
            let mut changed = body.clone();
            changed[at] ^= 1;
            assert_eq!(key.open(&changed), None, "{exponent} {at}");
        }
        for length in [19, 35, 40, body.len() - 16] {
            assert_eq!(key.open(&body[..length]), None, "{exponent} {length}");
        }
    }
    let two_chunks = vec![b'a'; 1 << 23];
    assert!(key.open(&ocb_body(&literal(&two_chunks), 23)) == Some(two_chunks));
}
