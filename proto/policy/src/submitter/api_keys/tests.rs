use super::*;
use crate::{PolicySnapshot, compare, describe_change, hide_private_keys, keep_passwords, parse_yaml, to_yaml};

const ONE: &str = "1111111111111111111111111111111111111111";
const TWO: &str = "wJalrXUtnFEMI/K7MDENG+bPxRfiCY222222222=";

fn yaml(name: &str, api_keys: &str) -> String {
    format!("kind: Submitter\nname: {name}\nsenders: ['*']\napiKeys: {api_keys}\n")
}

fn parse(text: &str) -> Result<Vec<v1::Document>, String> {
    let documents = parse_yaml(text, "t", &mut || [0; 16]).map_err(|e| e.to_string())?;
    Ok(documents.iter().map(|d| d.wire().clone()).collect())
}

fn with_key(name: &str, id: &str, secret: &str) -> Vec<v1::Document> {
    parse(&yaml(name, &format!("[{{ id: {id}, secret: {secret} }}]"))).unwrap()
}

#[test]
fn a_key_is_found_by_its_id_and_by_its_secret() {
    let documents = [with_key("web", "one", ONE), with_key("app", "two", TWO)].concat();
    let policy = PolicySnapshot::new(1, documents).unwrap();
    assert!(policy.submitters().has_api_keys() && policy.submitters().can_log_in("web"));
    assert_eq!(policy.submitters().api_key("one").unwrap().submitter, "web");
    let by_secret = policy.submitters().api_key_with_secret(TWO.as_bytes());
    assert_eq!(by_secret.unwrap().submitter, "app");
    assert!(policy.submitters().api_key("ONE").is_none() && policy.submitters().api_key(ONE).is_none());
    assert!(policy.submitters().api_key_with_secret(b"one").is_none());
    assert_eq!(policy.submitters().verifiers("web").next(), None, "a key is no SMTP password");
    assert!(!format!("{policy:?}").contains(ONE));
    assert!(!PolicySnapshot::default().submitters().has_api_keys());
}

#[test]
fn a_submitter_with_an_empty_list_is_valid_and_cannot_log_in() {
    let documents = parse(&yaml("web", "[]")).unwrap();
    assert_eq!(parse(&to_yaml(&documents)).unwrap(), documents);
    let policy = PolicySnapshot::new(1, documents).unwrap();
    assert!(policy.submitters().has_api_keys() && !policy.submitters().can_log_in("web"));
}

#[test]
fn a_key_without_its_secret_authenticates_nobody_and_blocks_no_change() {
    let mut restored = with_key("web", "one", ONE);
    restored.iter_mut().for_each(hide_private_keys);
    let mut again = restored.clone();
    keep_passwords(&mut again, &restored).unwrap();
    assert_eq!(again, restored);
    let policy = PolicySnapshot::new(1, restored).unwrap();
    assert!(policy.submitters().api_key("one").is_none() && policy.submitters().api_key_with_secret(b"").is_none());
}

#[test]
fn a_printed_submitter_has_no_secret_and_is_applied_as_it_was() {
    let stored = with_key("web", "007", ONE);
    let printed = to_yaml(&stored);
    assert!(!printed.contains(ONE), "{printed}");
    let mut applied = parse(&printed).unwrap();
    assert!(keep_passwords(&mut applied, &stored).unwrap());
    assert_eq!(applied, stored);
}

#[test]
fn keys_are_kept_without_the_field_and_revoked_by_an_empty_list() {
    let stored = with_key("web", "one", ONE);
    let device = |name: &str| format!("kind: Submitter\nname: {name}\nsenders: ['*']\nnetworks: 10.0.0.1\n");
    for (text, is_kept) in [(device("web"), true), (device("app"), false), (yaml("web", "[]"), false)] {
        let mut applied = parse(&text).unwrap();
        keep_api_keys(&mut applied, &stored);
        let policy = PolicySnapshot::new(1, applied).unwrap();
        assert_eq!(policy.submitters().api_key("one").is_some(), is_kept, "{text}");
    }
}

#[test]
fn a_secret_is_kept_for_no_other_key_and_no_other_submitter() {
    let stored = with_key("web", "one", ONE);
    for (name, id) in [("web", "two"), ("app", "one")] {
        let mut new = parse(&yaml(name, &format!("[{{ id: {id} }}]"))).unwrap();
        let why = keep_passwords(&mut new, &stored).unwrap_err().to_string();
        let start = format!("Submitter/{name}: apiKeys.secret: is missing for {id}");
        assert!(why.starts_with(&start), "{why}");
    }
}

#[test]
fn an_invalid_key_is_refused_without_quoting_a_secret() {
    let many: Vec<String> = (0..=MAX_API_KEYS).map(|n| format!("{{ id: key{n} }}")).collect();
    for (api_keys, reason) in [
        (format!("[{{ id: {TWO} }}]"), "apiKeys.id: needs 3 to 128"),
        ("[{ id: one }, { id: one }]".into(), "apiKeys.id: one is"),
        ("[{ id: one, secret: '' }]".into(), "secret: is empty"),
        ("[{ id: one, secret: wJalr }]".into(), "secret: needs 32"),
        (format!("[{{ id: one, secret: a {TWO} }}]"), "needs 32"),
        (format!("[{}]", many.join(", ")), "has more than 100 keys"),
    ] {
        let why = parse(&yaml("web", &api_keys)).unwrap_err();
        assert!(why.contains(reason) && !why.contains("wJalr"), "{why}");
    }
}

#[test]
fn a_line_ending_is_no_part_of_a_secret() {
    let from_file = with_key("web", "one", &format!("\"{ONE}\\r\\n\""));
    assert_eq!(from_file, with_key("web", "one", ONE));
}

#[test]
fn no_two_keys_share_an_id_or_a_secret() {
    let beside_one = |id, secret| {
        let documents = [with_key("web", "one", ONE), with_key("app", id, secret)];
        check_unique_api_keys(documents.concat()).map_err(|e| e.to_string())
    };
    assert_eq!(beside_one("two", TWO), Ok(()));
    assert_eq!(beside_one("one", TWO).unwrap_err(), "Submitter/app: apiKeys.id: one is already a key of Submitter/web");
    assert_eq!(
        beside_one("two", ONE).unwrap_err(),
        "Submitter/app: apiKeys.secret: two has the secret of one: each key needs its own"
    );
    let file = ["web", "app"].map(|name| yaml(name, "[{ id: one }]"));
    let why = parse(&file.join("---\n")).unwrap_err();
    assert!(why.contains("already a key of Submitter/web"), "{why}");
}

#[test]
fn a_change_names_the_ids_and_never_a_secret() {
    let old = with_key("web", "one", ONE);
    for (new, expected) in [
        (with_key("web", "two", TWO), "apiKeys: [one] → [two]"),
        (with_key("web", "one", TWO), "apiKeys.secret: changed"),
        (parse(&yaml("web", "[]")).unwrap(), "apiKeys: [one] → []"),
    ] {
        let changes = compare(&old, &new).changes;
        let changes: Vec<String> = changes.iter().map(describe_change).collect();
        assert_eq!(changes, [format!("Submitter/web: {expected}")]);
    }
}

#[test]
fn a_new_key_has_the_lengths_of_one_from_aws_and_needs_no_quoting() {
    let key = new_api_key(&[0xff; 10], &[0xfb; 20]);
    assert_eq!((key.id.len(), key.secret.len()), (20, 40));
    let both = format!("{}{}", key.id, key.secret);
    assert!(both.bytes().all(|b| b.is_ascii_alphanumeric()), "{both}");
    assert!(with_key("web", &key.id, &key.secret).iter().all(lists_api_keys));
}
