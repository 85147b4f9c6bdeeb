//! Protection documents in YAML, and the private keys in them.
use super::*;
use crate::PolicySnapshot;
use crate::{hide_private_keys, keep_passwords, parse_yaml, to_yaml};
use sealane_records::v1;
use sealane_records::v1::document::Kind;
use sealane_types::Mailbox;

const LAW: &str = "kind: Protection\nname: law.example\n\
                   sign:\n  smime:\n    certificate: '-----BEGIN CERTIFICATE-----'\n    key: '-----BEGIN PRIVATE \
                   KEY----- secret'\nencrypt:\n  require: '@court.example'\n  prefer: '*'\n  certificates: \
                   '-----BEGIN CERTIFICATE-----'\n";

fn parsed(yaml: &str) -> Result<Vec<v1::Document>, String> {
    let documents = parse_yaml(yaml, "t", &mut || [7; 16]).map_err(|e| e.to_string())?;
    Ok(documents.iter().map(|d| d.wire().clone()).collect())
}

/// Checks that private keys are never printed, and that applying the printed YAML again keeps them.
/// Returns that YAML.
fn assert_keys_are_hidden_and_kept(stored: &[v1::Document]) -> String {
    let shown = to_yaml(stored);
    assert!(!shown.contains("secret") && !format!("{stored:?}").contains("secret"));
    let mut again = parsed(&shown).unwrap();
    assert!(keep_passwords(&mut again, stored).unwrap());
    assert_eq!(again, stored);
    again.iter_mut().for_each(hide_private_keys);
    assert_eq!(again, parsed(&shown).unwrap());
    shown
}

#[test]
fn a_key_is_never_shown_and_is_kept_for_its_certificate_only() {
    let stored = parsed(LAW).unwrap();
    let shown = assert_keys_are_hidden_and_kept(&stored);
    let mut other = parsed(&shown.replacen("CERTIFICATE-----", "CERTIFICATE----- other", 1)).unwrap();
    let why = keep_passwords(&mut other, &stored).unwrap_err().to_string();
    assert!(why.starts_with("Protection/law.example: sign.smime.key: is missing"), "{why}");
}

/// A document with a list in `sign.smime`. Each entry is a name and further fields.
fn list(entries: &[(&str, &str)]) -> String {
    let mut yaml = "kind: Protection\nname: law.example\nsign:\n  smime:\n".to_owned();
    for (name, more) in entries {
        yaml += &format!("    - {{certificate: \"-----BEGIN CERTIFICATE-----\\n{name}\\n\"{more}}}\n");
    }
    yaml
}

const KEY: &str = ", key: '-----BEGIN PRIVATE KEY----- secret'";

#[test]
fn keys_of_users_are_never_shown_and_are_kept_by_their_certificates() {
    let bobs = KEY.replace("secret", "secret of bob");
    let default = format!("{KEY}, default: true");
    let stored = parsed(&list(&[("ann", KEY), ("office", &default), ("bob", &bobs)])).unwrap();
    let Some(Kind::Protection(law)) = &stored[0].kind else {
        panic!("{stored:?}");
    };
    assert!(law.smime.as_ref().unwrap().certificate_pem.contains("office"));
    assert_eq!(law.smime_users.len(), 2);
    assert_keys_are_hidden_and_kept(&stored);

    let mut changed = parsed(&list(&[("bob", ""), ("carl", KEY)])).unwrap();
    assert!(keep_passwords(&mut changed, &stored).unwrap());
    assert_eq!(changed, parsed(&list(&[("bob", &bobs), ("carl", KEY)])).unwrap());
    let mut unknown = parsed(&list(&[("bob", ""), ("carl", "")])).unwrap();
    let why = keep_passwords(&mut unknown, &stored).unwrap_err().to_string();
    assert!(why.contains("sign.smime.key: user 2: is missing"), "{why}");
}

#[test]
fn a_list_has_at_most_one_default_and_a_single_key_is_shown_as_one() {
    let why = parsed(&list(&[("a", ", default: true"), ("b", ", default: true")])).unwrap_err();
    assert!(why.contains("sign.smime.default: "), "{why}");
    let shown = serde_json::to_value(crate::readable(&parsed(LAW).unwrap())).unwrap();
    let expected = serde_json::json!({ "certificate": "-----BEGIN CERTIFICATE-----" });
    assert_eq!(shown[0]["sign"]["smime"], expected);
}

#[test]
fn the_strictest_encryption_setting_for_a_recipient_applies() {
    let documents = parsed(LAW).unwrap();
    let Some(Kind::Protection(law)) = &documents[0].kind else {
        panic!("{documents:?}");
    };
    let rule = ProtectionRule::new(law.clone());
    let policy = PolicySnapshot::default();
    let wish = |to: &str| rule.encryption(&policy.domains().canonical(&Mailbox::parse(to).unwrap()));
    assert_eq!(wish("clerk@court.example"), Encryption::Required);
    assert_eq!(wish("bob@other.example"), Encryption::Preferred);

    let demand = "kind: Content\nname: bank\nto: '@bank.example'\nencrypted: smime\n";
    let documents = [documents, parsed(demand).unwrap()].concat();
    let policy = PolicySnapshot::new(1, documents).unwrap();
    for (from, to, expected) in [
        ("ann@law.example", "kim@bank.example", true),
        ("ann@law.example", "clerk@court.example", true),
        ("ann@law.example", "bob@other.example", false),
        ("ann@other.example", "clerk@court.example", false),
        ("", "clerk@court.example", false),
    ] {
        let recipient = |to: &str| v1::Recipient { mailbox: to.into(), ..Default::default() };
        let envelope = v1::Envelope {
            reverse_path: from.into(),
            recipients: vec![recipient("eve@other.example"), recipient(to)],
            ..Default::default()
        };
        assert_eq!(policy.has_to_be_encrypted(&envelope, "office"), expected, "{from} {to}");
    }
}

#[test]
fn an_openpgp_key_is_hidden_and_kept_like_one_of_smime() {
    let yaml = "kind: Protection\nname: law.example\n\
                sign:\n  openpgp:\n    key: '-----BEGIN PGP PRIVATE KEY BLOCK----- secret'\n\
                encrypt:\n  require: '@court.example'\n  lookUp: true\ndecrypt: true\n";
    let stored = parsed(yaml).unwrap();
    let shown = to_yaml(&stored);
    assert!(!shown.contains("secret") && !format!("{stored:?}").contains("secret"));
    assert!(shown.contains("decrypt: true") && !shown.contains("lookUp"), "{shown}");
    let mut again = parsed(&shown).unwrap();
    assert!(keep_passwords(&mut again, &stored).unwrap());
    assert_eq!(again, stored);
    again.iter_mut().for_each(hide_private_keys);
    assert_eq!(again, parsed(&shown).unwrap());
    let why = keep_passwords(&mut again, &[]).unwrap_err().to_string();
    assert!(why.starts_with("Protection/law.example: sign.openpgp.key: is missing"), "{why}");
}

/// Returns the error, or else the warnings: a UserKey or a Flow rule may complete a document.
fn objection(parsed: Result<Vec<v1::Document>, impl ToString>) -> String {
    parsed.map_or_else(|why| why.to_string(), |documents| crate::hints(&documents).concat())
}

#[test]
fn a_document_that_does_nothing_is_refused_or_warned_of() {
    for (yaml, reason) in [
        ("kind: Protection\nname: law.example\n", "sign: is missing"),
        ("kind: Protection\nname: law.example\ndecrypt: true\nencrypt: {require: '*'}\n", "decrypt: needs"),
        ("kind: Protection\nname: law.example\nencrypt: {require: '*', lookUp: false}\n", "encrypt.lookUp: "),
        ("kind: Protection\nname: law.example\nencrypt: {require: '*'}\nalgorithms: {aesGcm: '*'}\n", "Thunderbird"),
        (&LAW.replace("PRIVATE KEY", "KEY"), "sign.smime.key: is no private key"),
        (
            &LAW.replace("  certificates: '-----BEGIN CERTIFICATE-----'", "  certificates: 'x'"),
            "encrypt.certificates: ",
        ),
    ] {
        let why = objection(parsed(yaml));
        assert!(why.contains(reason) && !why.contains("secret"), "{why}");
    }
}

#[test]
fn pickup_needs_no_keys_and_survives_a_round_trip() {
    let with = |fields: &str| parsed(&format!("kind: Protection\nname: law.example\nencrypt: {{{fields}}}\n"));
    for (fields, looks_up) in
        [("require: '*', otherwise: pickup", true), ("require: '*', otherwise: pickup, lookUp: false", false)]
    {
        let stored = with(fields).unwrap();
        assert_eq!(parsed(&to_yaml(&stored)).unwrap(), stored);
        let policy = PolicySnapshot::new(1, stored).unwrap();
        let rule = policy.protections().of(&DomainName::parse("law.example").unwrap()).unwrap();
        assert!(policy.protections().has_pickup());
        // Older relays would reject a document with `only_given` and no keys.
        assert_eq!((rule.looks_up(), rule.document().only_given), (looks_up, false));
    }
    assert_eq!(with("require: '*', otherwise: reject").unwrap(), with("require: '*'").unwrap());
    for (fields, expected) in [
        ("prefer: '*', otherwise: pickup", "encrypt.require is missing"),
        ("require: '*', otherwise: pick-up", "write pickup"),
    ] {
        let why = objection(with(fields));
        assert!(why.contains(expected), "{why}");
    }
}
