//! Time stamps that `openssl ts` made.
use super::{now, openssl::Openssl};
use crate::{
    SignerRule, Trust,
    timestamp::{Timestamp, TimestampError, request, token},
};

const DATA: &[u8] = b"checkpoint\n";
/// A nonce whose first bit is set, so that DER needs a zero byte in front of it.
const NONCE: u64 = u64::MAX - 1;
const AUTHORITY: &str = "extendedKeyUsage = critical, timeStamping";
const ISSUER: &str = "basicConstraints = critical, CA:TRUE";

/// Returns a CA with the authority `tsa` below an intermediate one that has the extension `purpose`.
fn authority(key: &str, purpose: &str) -> Openssl {
    let ca = Openssl::new();
    ca.certify("a", "ec:P-256", "root", &[]);
    ca.certify("b", key, "root", &[]);
    ca.issue("issuer", "a", "root", &format!("{ISSUER}\n{purpose}"), "");
    ca.issue("tsa", "b", "issuer", AUTHORITY, "");
    ca
}

/// Returns the response to a request, from an authority with these further settings.
fn respond(ca: &Openssl, settings: &str) -> Vec<u8> {
    let config = format!(
        "[it]\nserial = serial\nsigner_digest = sha256\ndefault_policy = 1.2.3.4\n\
         digests = sha256\n{settings}\n"
    );
    ca.write("tsa.cnf", config.as_bytes());
    ca.write("query", &request(DATA, NONCE));
    ca.run(
        "ts -reply -config tsa.cnf -section it -signer tsa.pem -inkey tsa.key -chain issuer.pem \
         -queryfile query -out response",
    );
    ca.read("response")
}

fn trust(ca: &Openssl) -> Trust {
    let trust = Trust::new(SignerRule::Address).with_roots(&ca.read("root.pem"));
    trust.unwrap()
}

#[test]
fn a_token_counts_for_its_data_its_request_and_its_ca_only() {
    let optional = "accuracy = secs:1, millisecs:500\nclock_precision_digits = 3\n\
                    ordering = yes\ntsa_name = yes\ness_cert_id_alg = sha256";
    let other = trust(&Openssl::new());
    for (key, settings) in [("ec:P-384", ""), ("rsa:2048", optional)] {
        let ca = authority(key, "");
        let response = respond(&ca, settings);
        let token_of = |data: &[u8], nonce| token(&response, data, nonce);
        assert_eq!(token_of(b"other", NONCE), Err(TimestampError::Mismatch));
        assert_eq!(token_of(DATA, 1), Err(TimestampError::Mismatch));
        let stamp = Timestamp::read(&token_of(DATA, NONCE).unwrap(), DATA).unwrap();
        assert!(stamp.at.abs_diff(now()) < 600);
        assert_eq!(stamp.authority(), "CN=tsa");
        assert_eq!(stamp.check_authority(&trust(&ca)), Ok(()));
        assert!(stamp.check_authority(&other).is_err());
    }
}

#[test]
fn no_changed_byte_of_a_token_moves_its_time() {
    let ca = authority("ec:P-256", "");
    let token = token(&respond(&ca, ""), DATA, NONCE).unwrap();
    let trust = trust(&ca);
    let verified = |token: &[u8]| {
        let stamp = Timestamp::read(token, DATA).ok()?;
        stamp.check_authority(&trust).ok()?;
        Some((stamp.at, stamp.authority()))
    };
    let original = verified(&token).unwrap();
    for at in 0..token.len() {
        let mut changed = token.clone();
        changed[at] ^= 1;
        // CMS has fields that no signature covers, such as version numbers.
        let found = verified(&changed);
        assert!(found.is_none_or(|found| found == original), "byte {at}");
        assert_eq!(verified(&token[..at]), None);
    }
}

#[test]
fn an_issuer_for_mail_cannot_vouch_for_an_authority() {
    let ca = authority("ec:P-256", "extendedKeyUsage = emailProtection");
    let token = token(&respond(&ca, ""), DATA, NONCE).unwrap();
    let stamp = Timestamp::read(&token, DATA).unwrap();
    let why = stamp.check_authority(&trust(&ca)).unwrap_err().to_string();
    assert!(why.contains("lacks the purpose timeStamping"), "{why}");
}

#[test]
fn a_refusal_and_a_weak_signature_are_explained() {
    let ca = authority("ec:P-256", "");
    for (settings, expected) in [("digests = sha512", "refused with status 2"), ("signer_digest = sha1", "over SHA-1")]
    {
        let why = token(&respond(&ca, settings), DATA, NONCE).unwrap_err();
        assert!(why.to_string().contains(expected), "{why}");
    }
    assert_eq!(token(b"<html>", DATA, NONCE), Err(TimestampError::Malformed));
}
