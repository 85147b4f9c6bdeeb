//! Which S/MIME key of a domain signs, and for whom its keys decrypt.
use super::{found, now, one, openssl::Openssl};
use crate::{Identities, Identity, Signed, Trust, as_sent, sign};
use aws_lc_rs::cipher::{AES_128, DecryptionContext, PaddedBlockDecryptingKey, UnboundCipherKey};
use data_encoding::BASE64_MIME;

const DAY: u64 = 86_400;
const SECRET: &str = "Content-Type: text/plain\r\n\r\nThe verdict\r\n";

/// Every chain begins with the issuer.
fn pem(openssl: &Openssl, name: &str) -> (Vec<u8>, Vec<u8>) {
    let chain = ["root", name].map(|name| openssl.read(&format!("{name}.pem")));
    (chain.concat(), openssl.read(&format!("{name}.key")))
}

fn identities(openssl: &Openssl, default: Option<&str>, users: &[&str]) -> Identities {
    let default = default.map(|name| pem(openssl, name));
    let default = default.map(|(chain, key)| Identity::from_pem(&chain, &key).unwrap());
    let mut identities = Identities::new("law.example", default);
    for (chain, key) in users.iter().map(|name| pem(openssl, name)) {
        identities.add_user(&chain, &key).unwrap();
    }
    identities
}

fn addresses(local_parts: &[&str]) -> Vec<String> {
    local_parts.iter().map(|local| format!("{local}@law.example")).collect()
}

/// Issues another certificate for the key of `name`, with other options than the usual ones.
fn reissue(openssl: &Openssl, name: &str, address: &str, options: &str) {
    let request = format!(
        "req -x509 -new -config config -key {name}.key -out {name}.pem -subj /CN={name} \
         -CA root.pem -CAkey root.key {options}"
    );
    assert!(openssl.try_run(address, &request), "{request}");
}

/// Asserts that openssl finds a signature of the certificate `expected` on the author's mail.
fn assert_signer(openssl: &Openssl, all: &Identities, author: &[&str], at: u64, expected: &str) {
    let key = all.signer(&addresses(author), at).unwrap().unwrap();
    openssl.write("signed", &sign(SECRET.as_bytes(), key, now()).unwrap());
    openssl.run("cms -verify -in signed -CAfile root.pem -signer signer -out content");
    let is_expected = openssl.read("signer") == openssl.read(&format!("{expected}.pem"));
    assert!(is_expected, "{author:?} is not signed by {expected}");
}

#[test]
fn the_author_signs_with_an_own_certificate_or_else_with_that_of_the_domain() {
    let openssl = Openssl::new();
    for name in ["ann", "ann_bills", "bob", "office", "authority"] {
        openssl.person(name, "ec:P-256", "mail");
    }
    let authority = "domain-signing-authority@law.example";
    reissue(&openssl, "authority", authority, "-extensions mail");
    openssl.person("ann-agree", "ec:P-256", "agree");
    openssl.person("carl-agree", "ec:P-256", "agree");
    let users = ["ann", "ann-agree", "ann_bills", "bob", "carl-agree"];
    let all = identities(&openssl, Some("office"), &users);
    for (author, expected) in [
        (&["ann"][..], "ann"),
        (&["ann_bills", "ann"], "ann_bills"),
        (&["bob+x", "bob"], "bob"),
        (&["carl"], "office"),
        (&["dora"], "office"),
    ] {
        assert_signer(&openssl, &all, author, now(), expected);
    }
    let all = identities(&openssl, None, &["ann", "authority"]);
    assert_signer(&openssl, &all, &["dora"], now(), "authority");
    // The issuer's certificate is in the chain, and names root@law.example.
    reissue(&openssl, "root", "root@law.example", "-extensions mail");
    let all = identities(&openssl, None, &users);
    for author in ["dora", "carl", "root"] {
        assert!(all.signer(&addresses(&[author]), now()).unwrap().is_none());
    }
}

#[test]
fn a_valid_certificate_is_preferred_and_an_expired_one_is_reported() {
    let openssl = Openssl::new();
    for name in ["ann", "ann-short", "office"] {
        openssl.person(name, "ec:P-256", "mail");
    }
    let options = "-extensions mail -days 1";
    reissue(&openssl, "ann-short", "ann@law.example", options);
    let later = now() + 2 * DAY;
    for users in [["ann", "ann-short"], ["ann-short", "ann"]] {
        let all = identities(&openssl, None, &users);
        assert_signer(&openssl, &all, &["ann"], later, "ann");
    }
    let all = identities(&openssl, Some("office"), &["ann-short"]);
    let key = all.signer(&addresses(&["ann"]), later).unwrap().unwrap();
    let why = key.check_signing(later).unwrap_err().to_string();
    assert!(why.contains("ann@law.example expired on"), "{why}");
}

#[test]
fn mail_with_an_unquoted_comma_in_from_passes_once_it_is_signed() {
    let openssl = Openssl::new();
    openssl.person("ann", "ec:P-256", "mail");
    let all = identities(&openssl, None, &["ann"]);
    let key = all.signer(&addresses(&["ann"]), now()).unwrap().unwrap();
    let signed = sign(b"From: Lee, Ann <ann@law.example>\r\n\r\nx\r\n", key, now()).unwrap();
    assert!(signed.starts_with(b"From: \"Lee, Ann\" <ann@law.example>\r\n"));
    let trust = Trust::default().with_roots(&openssl.read("root.pem"));
    let findings = found("", &signed, &trust.unwrap());
    assert_eq!(one(&findings).1, Signed::Pass, "{findings:?}");
}

fn is_decrypted(all: &Identities, message: &[u8], recipients: &[&str]) -> bool {
    let recipients: Vec<_> = recipients.iter().map(|name| addresses(&[name])).collect();
    let message = as_sent(message);
    let decrypted = all.decrypt_for_domain(&message).or_else(|| all.decrypt_for_users(&message, &recipients));
    decrypted.is_some_and(|decrypted| decrypted.ends_with(b"The verdict\r\n"))
}

#[test]
fn users_keys_decrypt_only_what_every_recipient_could_read() {
    let openssl = Openssl::new();
    let users = ["ann-old", "ann", "bob", "eve"];
    for name in users.into_iter().chain(["office"]) {
        openssl.person(name, "ec:P-256", "agree");
    }
    let all = identities(&openssl, Some("office"), &users);
    for (certificates, recipients, expected) in [
        ("ann.pem", &["ann"][..], true),
        ("ann-old.pem", &["ann"], true),
        ("ann.pem bob.pem", &["ann", "bob"], true),
        ("ann.pem bob.pem", &["bob"], true),
        ("office.pem", &["ann", "keyless"], true),
        ("ann.pem", &["eve"], false),
        ("ann.pem", &["keyless"], false),
        ("ann.pem", &["ann", "eve"], false),
        ("ann.pem", &["eve", "ann"], false),
        ("ann.pem", &["ann", "keyless"], false),
        ("ann.pem", &[], false),
    ] {
        let message = openssl.cms(SECRET, &format!("-encrypt -aes256 {certificates}"));
        let outcome = is_decrypted(&all, &message, recipients);
        assert_eq!(outcome, expected, "{certificates} to {recipients:?}");
    }

    let message = openssl.cms(SECRET, "-encrypt -aes256 ann.pem bob.pem");
    let message = as_sent(&message);
    // Ann's first key is tried in vain.
    let recipients = [addresses(&["ann"]), addresses(&["bob"])];
    let within = |tries: usize| all.decrypt_within(&message, &recipients, tries * message.len());
    assert!(within(3).is_some() && within(2).is_none());
}

fn enveloped(object: &[u8]) -> String {
    format!(
        "Content-Type: application/pkcs7-mime\r\nContent-Transfer-Encoding: base64\r\n\r\n{}",
        BASE64_MIME.encode(object)
    )
}

#[test]
fn an_entry_without_the_content_key_does_not_make_a_recipient() {
    let openssl = Openssl::new();
    openssl.person("ann", "rsa:2048", "encipher");
    openssl.person("eve", "rsa:3072", "encipher");
    let all = identities(&openssl, None, &["ann", "eve"]);
    let mut object = openssl.cms(SECRET, "-encrypt -aes256 -outform DER ann.pem eve.pem");
    // Eve's encrypted key is the only OCTET STRING of 384 bytes.
    let of_eve = object.windows(4).position(|b| b == [4, 0x82, 1, 0x80]);
    object[of_eve.unwrap() + 100] ^= 1;
    let message = enveloped(&object);
    assert!(is_decrypted(&all, message.as_bytes(), &["ann"]));
    for recipients in [["ann", "eve"], ["eve", "ann"]] {
        assert!(!is_decrypted(&all, message.as_bytes(), &recipients));
    }
}

#[test]
fn valid_padding_under_two_content_keys_is_not_the_same_plaintext() {
    let openssl = Openssl::new();
    openssl.person("ann", "rsa:2048", "encipher");
    openssl.person("eve", "rsa:3072", "encipher");
    let all = identities(&openssl, None, &["ann", "eve"]);
    let mut object = openssl.cms("one block", "-encrypt -aes128 -outform DER ann.pem eve.pem");
    // The object ends with the IV and the ciphertext, which has two bytes of tag and length.
    let tail = &object[object.len() - 34..];
    let iv: [u8; 16] = tail[..16].try_into().unwrap();
    let gives_one_line = |key: &[u8; 16]| {
        let key = UnboundCipherKey::new(&AES_128, key).unwrap();
        let key = PaddedBlockDecryptingKey::cbc_pkcs7(key).unwrap();
        let mut block = tail[18..].to_vec();
        let plaintext = key.decrypt(&mut block, DecryptionContext::Iv128(iv.into()));
        plaintext.is_ok_and(|text| !text.iter().any(u8::is_ascii_control))
    };
    let mut keys = (0..100_000).map(u128::to_be_bytes);
    openssl.write("other", &keys.find(gives_one_line).unwrap());
    openssl.run("pkeyutl -encrypt -certin -inkey eve.pem -in other -out wrapped");
    let of_eve = object.windows(4).position(|b| b == [4, 0x82, 1, 0x80]);
    object[of_eve.unwrap() + 4..][..384].copy_from_slice(&openssl.read("wrapped"));

    let message = enveloped(&object);
    let decrypt = |recipients: &[Vec<String>]| all.decrypt_for_users(message.as_bytes(), recipients);
    let both = [addresses(&["ann"]), addresses(&["eve"])];
    assert!(decrypt(&both[..1]).is_some() && decrypt(&both[1..]).is_some());
    assert_eq!(decrypt(&both), None);
}
