//! Documents that are valid YAML, with certificates and keys that relays can or cannot use.
mod expectations;

use super::*;
use rcgen::{CertificateParams, KeyPair, SanType};

const DAMAGED: &str = "-----BEGIN CERTIFICATE-----\nAA\n-----END CERTIFICATE-----\n";

fn document(yaml: &str) -> v1::Document {
    let documents = sealane_policy::parse_yaml(yaml, "t", &mut || [7; 16]).unwrap();
    documents[0].wire().clone()
}

fn protection(fields: &str) -> v1::Document {
    document(&format!("kind: Protection\nname: law.example\n{fields}\n"))
}

fn certificate(address: &str, key: &KeyPair) -> String {
    let mut parameters = CertificateParams::default();
    parameters.subject_alt_names = vec![SanType::Rfc822Name(address.try_into().unwrap())];
    parameters.self_signed(key).unwrap().pem()
}

fn entry(certificates: &str, key: &KeyPair) -> String {
    format!("{{certificate: {certificates:?}, key: {:?}}}", key.serialize_pem())
}

#[test]
fn certificates_are_taken_in_any_order_and_keys_may_be_left_out() {
    let [key, other] = [(); 2].map(|()| KeyPair::generate().unwrap());
    let ann = certificate("Ann@law.example", &key);
    let issuer = certificate("ca@ca.example", &other);
    for chain in [format!("{ann}{issuer}"), format!("{issuer}{ann}")] {
        for entry in [entry(&chain, &key), format!("{{certificate: {chain:?}}}")] {
            for smime in [format!("[{entry}]"), entry] {
                let good = protection(&format!("decrypt: true\nsign: {{smime: {smime}}}"));
                assert_eq!(check(&good, &[], 0), Ok(()));
            }
        }
    }
}

#[test]
fn what_relays_could_not_use_is_refused_unless_it_is_stored() {
    let [key, other] = [(); 2].map(|()| KeyPair::generate().unwrap());
    let only_signs = KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
    let ann = certificate("ann@law.example", &key);
    let good = entry(&ann, &key);
    let mismatched = entry(&ann, &other);
    let foreign = entry(&certificate("ann@outlaw.example", &key), &key);
    let signer = entry(&certificate("ann@law.example", &only_signs), &only_signs);
    let sign = |smime: &str| protection(&format!("sign: {{smime: {smime}}}"));
    let encrypt = |keys: &str| protection(&format!("encrypt: {{prefer: '*', {keys}}}"));
    let content = "kind: Content\nname: court\nsigned: smime";
    let destination = "kind: Destination\nname: a.example";
    for (bad, start) in [
        (sign(&mismatched), "sign.smime: the key belongs to none"),
        (sign(&format!("[{good}, {mismatched}]")), "sign.smime: user 2: the key belongs to none"),
        (sign(&format!("[{foreign}]")), "sign.smime.certificate: user 1: names no address in law.example"),
        (protection(&format!("decrypt: true\nsign: {{smime: {signer}}}")), "decrypt: "),
        (protection("sign: {openpgp: {key: '-----BEGIN PGP PRIVATE KEY BLOCK-----'}}"), "sign.openpgp: "),
        (encrypt(&format!("certificates: {DAMAGED:?}")), "encrypt.certificates: "),
        (encrypt("openpgpKeys: '-----BEGIN PGP PUBLIC KEY BLOCK-----'"), "encrypt.openpgpKeys: "),
        (document(&format!("{content}\ntrust: {{rootsPem: {DAMAGED:?}}}")), "trust.rootsPem: "),
        (document(&format!("{destination}\ntls: {{level: secure, rootsPem: {DAMAGED:?}}}")), "tls.rootsPem: line 1: "),
    ] {
        let why = check(&bad, &[], 0).unwrap_err().to_string();
        assert!(why.starts_with(start), "{start}: {why}");
        assert_eq!(check(&bad, std::slice::from_ref(&bad), 0), Ok(()));
    }
}

#[test]
fn a_recipient_with_only_a_signing_certificate_gets_a_warning() {
    let key = KeyPair::generate_for(&rcgen::PKCS_RSA_SHA256).unwrap();
    let mut parameters = CertificateParams::default();
    parameters.subject_alt_names = vec![SanType::Rfc822Name("a@b.example".try_into().unwrap())];
    parameters.key_usages = vec![rcgen::KeyUsagePurpose::DigitalSignature];
    let signing = parameters.self_signed(&key).unwrap().pem();
    let warned = |pem: &str| {
        let fields = format!("encrypt: {{prefer: '*', certificates: {pem:?}}}");
        warnings(&protection(&fields)).concat()
    };
    assert!(warned(&signing).contains("a@b.example has only a certificate for signatures"));
    assert_eq!(warned(&(signing + &certificate("a@b.example", &key))), "");
}

#[test]
fn the_filters_and_the_roots_of_a_directory_must_be_readable() {
    let head = "kind: Directory\nname: a\nurl: ldaps://a.example\nschema: openldap\nbase: dc=a\n";
    for (more, field) in [
        ("filters: { logins: '(&(ou=a)(!(cn=b*)))' }", None),
        ("filters: { logins: '(ou)' }", Some("filters.logins")),
        ("filters: { recipients: '((ou=a))' }", Some("filters.recipients")),
        ("tls: { rootsPem: /etc/ssl/ca.pem }", Some("tls.rootsPem")),
    ] {
        let (documents, _) = sealane_policy::parse_with_passwords(format!("{head}{more}"), "t").unwrap();
        let error = check(&documents[0], &[], 0).err();
        assert_eq!(error.map(|e| e.field).as_deref(), field, "{more}");
    }
}

#[test]
fn an_archive_without_a_key_is_named_although_others_have_one() {
    let flow = document(
        "kind: Flow\nname: f\nrules: [{ name: r, listener: submission, copyTo: [ann@b.example, vault@b.example] }]",
    );
    let ann = certificate("ann@b.example", &KeyPair::generate().unwrap());
    for (more, result) in [("", "are held"), (", otherwise: pickup", "links for pick-up")] {
        let all = protection(&format!("encrypt: {{ require: '*', certificates: {ann:?}{more} }}"));
        let warnings = copy_warnings(&[flow.clone(), all], 1_800_000_000);
        assert!(matches!(&warnings[..], [one] if one.contains("for vault@") && one.ends_with(result)), "{warnings:?}");
    }
}
