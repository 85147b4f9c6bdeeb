//! Hostile OpenPGP input at two sizes, n and 10 n. Cost is counted in allocations.
use super::{
    gpg::{Gpg, pgp_mime},
    now, one,
};
use crate::{
    Keyring, Signed, Trust,
    armor::{self, Serialized},
    check, decrypt, openpgp,
};
use allocation_counter::{AllocationInfo, measure};
use pgp::{armor::BlockType, packet::PacketHeader, ser::Serialize, types::Tag};

pub(super) fn packet(tag: Tag, body: &[u8]) -> Vec<u8> {
    let header = PacketHeader::new_fixed(tag, body.len().try_into().unwrap());
    [&header.to_bytes().unwrap(), body].concat()
}

fn literal() -> Vec<u8> {
    packet(Tag::LiteralData, b"b\0\0\0\0\0text")
}

/// The result and the cost of a text message with these packets.
fn checking(packets: &[u8]) -> (Signed, AllocationInfo) {
    let mut message = b"\r\n".to_vec();
    armor::encode(&Serialized(packets), BlockType::Message, &mut message).unwrap();
    let mut findings = Vec::new();
    let cost = measure(|| findings = check(&message, &Trust::default(), now()));
    (one(&findings).1, cost)
}

#[test]
fn packets_beyond_the_limit_are_not_read() {
    let with_markers = |n| checking(&[packet(Tag::Marker, b"PGP").repeat(n), literal()].concat());
    assert_eq!(with_markers(2000).0, Signed::None);
    assert_eq!(with_markers(20_000).0, Signed::Permerror);
}

#[test]
fn signatures_beyond_the_limit_are_not_parsed() {
    let signature = armor::decode(include_bytes!("openpgp/ed25519.asc"), armor::SIGNATURE);
    let signature = signature.unwrap().remove(0);
    let [small, large] = [100, 1000].map(|n| {
        let (result, cost) = checking(&[literal(), signature.repeat(n)].concat());
        assert_eq!(result, Signed::Permerror);
        cost.count_total
    });
    assert!(large < 2 * small, "{small} allocations, then {large}");
}

#[test]
fn subpackets_of_an_oversized_signature_are_not_parsed() {
    for n in [40_000u32, 400_000] {
        let subpackets = b"\x01\x64".repeat(n as usize);
        let body = [&[6, 0, 27, 8], &(2 * n).to_be_bytes()[..], &subpackets].concat();
        let (_, cost) = checking(&[literal(), packet(Tag::Signature, &body)].concat());
        assert!(cost.bytes_max < 10 * body.len() as u64, "{cost:?}");
    }
}

#[test]
fn compression_is_limited_in_depth_and_in_growth() {
    let nested = |depth| {
        let wrap = |inner: Vec<u8>, _| packet(Tag::CompressedData, &[&[0], &inner[..]].concat());
        checking(&(0..depth).fold(literal(), wrap)).0
    };
    assert_eq!([1, 2, 1000].map(nested), [Signed::None, Signed::Permerror, Signed::Permerror]);
    let gpg = Gpg::new();
    let [small, large] = [2 << 20, 20 << 20].map(|n| {
        gpg.write("zeros", &vec![0; n]);
        let (result, cost) = checking(&gpg.run("--compress-algo zlib --output - --store zeros"));
        assert_eq!(result, Signed::Permerror);
        cost.bytes_max
    });
    assert!(large < 2 * small, "{small} bytes, then {large}");
}

#[test]
fn only_a_few_session_keys_are_decrypted() {
    let gpg = Gpg::new();
    gpg.key("ann", "ed25519", "cv25519");
    let secret = gpg.secret("ann");
    let keyring = Keyring::read(&gpg.run("--export"));
    let key = keyring.unwrap().find("ann@law.example", now()).unwrap();
    let encrypted = || openpgp::encrypt(b"\r\ntext".to_vec(), std::slice::from_ref(&key)).unwrap();
    let right = encrypted();
    let mut wrong = encrypted()[0].to_bytes().unwrap();
    *wrong.last_mut().unwrap() ^= 1;
    let opens_after = |n| {
        let packets = [wrong.repeat(n), right.to_bytes().unwrap()].concat();
        let mut text = Vec::new();
        armor::encode(&Serialized(&packets), BlockType::Message, &mut text).unwrap();
        text.retain(|byte| *byte != b'\r');
        decrypt(&pgp_mime(&text), None, Some(&secret)).is_some()
    };
    assert_eq!([7, 8, 80].map(opens_after), [true, false, false]);
}

#[test]
fn a_discovered_key_beyond_the_limit_is_refused() {
    let key = armor::decode(include_bytes!("openpgp/clerk.asc"), armor::PUBLIC_KEY);
    let key = key.unwrap().remove(0);
    let user_id = packet(Tag::UserId, b"a@b");
    let [small, large] = [2000, 20_000].map(|n| {
        let file = [key.clone(), user_id.repeat(n)].concat();
        let cost = measure(|| {
            let error = Keyring::read_discovered(&file).unwrap_err().to_string();
            assert!(error.contains("too many"), "{error}");
        });
        cost.count_total
    });
    assert_eq!(small, large);
}

#[test]
fn a_large_discovered_key_gets_fewer_signature_checks() {
    let is_refused = |bits: u16, revocations| {
        let modulus = vec![0xff; usize::from(bits / 8)];
        let key = [&[4, 0, 0, 0, 1, 1][..], &bits.to_be_bytes(), &modulus, &[0, 17, 1, 0, 1]];
        let revocation = [4, 0x20, 1, 8, 0, 6, 5, 2, 0, 0, 0, 1, 0, 0, 0, 0, 0, 2, 2];
        let revocations = packet(Tag::Signature, &revocation).repeat(revocations);
        let file = [packet(Tag::PublicKey, &key.concat()), revocations].concat();
        let result = openpgp::add_keys(&mut Vec::new(), &file, openpgp::Origin::Discovered);
        result.is_err_and(|error| error.contains("too many"))
    };
    assert!(!is_refused(2048, 160) && !is_refused(16384, 15));
    assert!(is_refused(16384, 16) && is_refused(16384, 160));
}

#[test]
fn a_discovered_dsa_key_is_not_parsed() {
    let file = packet(Tag::PublicKey, &[4, 0, 0, 0, 1, 17]);
    let error = Keyring::read_discovered(&file).unwrap_err().to_string();
    assert!(error.contains("DSA"), "{error}");
}
