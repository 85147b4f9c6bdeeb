use super::*;
use crate::{Question, compare, describe_change, hide_private_keys, keep_passwords, parse_with_passwords, to_yaml};
use sealane_records::v1::document::Kind;
use sealane_types::{Mailbox, ReversePath};

const KEY: &str = "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";

fn parse(yaml: &str) -> Result<Vec<v1::Document>, String> {
    let parsed = parse_with_passwords(yaml, "t");
    parsed.map(|(all, _)| all).map_err(|e| e.to_string())
}

fn with(url: &str, fields: &str) -> Result<Vec<v1::Document>, String> {
    parse(&format!("kind: Webhook\nname: app\nurl: '{url}'\n{fields}"))
}

fn signed(url: &str) -> Vec<v1::Document> {
    with(url, &format!("secret: whsec_{KEY}\n")).unwrap()
}

fn webhook(documents: &[v1::Document]) -> &v1::WebhookDocument {
    match &documents[0].kind {
        Some(Kind::Webhook(x)) => x,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_url_is_stored_in_canonical_form_and_apart_from_its_password() {
    for (written, url, credentials, port, target) in [
        ("https://a.example", "https://a.example", None, 443, "/"),
        (
            " HTTPS://Ann:p%2Fw@d@A.example:8443/Hook?k=V ",
            "https://a.example:8443/Hook?k=V",
            Some("Ann:p/w@d"),
            8443,
            "/Hook?k=V",
        ),
        ("https://token@bücher.example:444?k", "https://xn--bcher-kva.example:444?k", Some("token:"), 444, "/?k"),
        ("http://[::1]/x", "http://[::1]/x", None, 80, "/x"),
    ] {
        let documents = signed(written);
        let stored = webhook(&documents);
        assert_eq!(stored.url, url);
        assert_eq!(stored.credentials.as_deref(), credentials);
        let parsed: WebhookUrl = stored.url.parse().unwrap();
        assert_eq!((parsed.port, parsed.target.as_str()), (port, target));
    }
}

#[test]
fn a_wrong_field_is_named_and_no_secret_is_quoted() {
    let good = "https://a.example";
    for (url, fields, expected) in [
        ("a.example/hunter2", "", "url: write https://"),
        ("ftp://u:hunter2@a.example", "", "url: write https://"),
        ("https://u:1/hunter2@a.example", "", "url: write https://"),
        ("https://a.example:hunter2/", "", "url: write https://"),
        ("https://a.example:0/", "", "url: write https://"),
        ("https://a.example/a b", "", "url: write https://"),
        ("https://u:hunter2%0A@a.example", "", "control character"),
        ("http://u:hunter2@a.example", "", "only for 127.0.0.1"),
        (good, "secret: whsec_hunter2A", "secret: needs"),
        (good, "secret: ''", "secret: is empty"),
        (good, "events: [bounce]", "events: \"bounce\" is unknown"),
        (good, "submitters: []", "submitters: an empty list"),
        (good, "format: json", "format: \"json\" is unknown"),
    ] {
        let why = with(url, fields).unwrap_err();
        assert!(why.contains(expected) && !why.contains("hunter2"), "{why}");
    }
    let why = parse("kind: Webhook\nname: a b\nurl: https://a.example\n").unwrap_err();
    assert!(why.contains("name: needs 1 to 64 letters"), "{why}");
}

#[test]
fn a_key_needs_neither_prefix_nor_padding() {
    let padded = data_encoding::BASE64.encode(&[7; 32]);
    let unpadded = padded.trim_end_matches('=').to_owned();
    for secret in [format!("whsec_{padded}"), padded, unpadded] {
        assert_eq!(webhook_key(&secret), Some(vec![7; 32]));
    }
    assert_eq!(webhook_key(&data_encoding::BASE64.encode(&[7; 23])), None);
}

#[test]
fn what_was_shown_without_secrets_is_applied_as_it_was() {
    let fields = format!("secret: whsec_{KEY}\nevents: Bounced\nsubmitters: [a]\nformat: sns\n");
    let stored = with("https://ann:hunter2@a.example/x", &fields).unwrap();
    let mut hidden = stored.clone();
    hide_private_keys(&mut hidden[0]);
    let encoded = prost::Message::encode_to_vec(&hidden[0]);
    let encoded = String::from_utf8_lossy(&encoded).into_owned();
    for text in [to_yaml(&stored), format!("{stored:?}"), encoded] {
        assert!(!text.contains(KEY) && !text.contains("hunter2"), "{text}");
    }
    let mut again = parse(&to_yaml(&hidden)).unwrap();
    assert_eq!(again, hidden);
    assert!(keep_passwords(&mut again, &stored).unwrap());
    assert_eq!(again, stored);
    assert!(!keep_passwords(&mut again, &[]).unwrap());
}

#[test]
fn a_password_is_kept_only_for_the_same_server() {
    let stored = signed("https://ann:hunter2@a.example/x");
    let keep = |url: &str, stored: &[v1::Document]| {
        let mut new = with(url, "").unwrap();
        let kept = keep_passwords(&mut new, stored).map_err(|e| e.field);
        kept.map(|_| webhook(&new).credentials.clone())
    };
    let moved = keep("https://***@a.example:443/y", &stored);
    assert_eq!(moved, Ok(Some("ann:hunter2".to_owned())));
    assert_eq!(keep("https://b.example/x", &stored), Ok(None));
    for url in ["https://***@b.example/x", "https://***@a.example:444/x"] {
        assert_eq!(keep(url, &stored), Err("Webhook/app: url".to_owned()));
    }
    let unsigned = keep("https://a.example/x", &[]);
    assert_eq!(unsigned, Err("Webhook/app: secret".to_owned()));
}

#[test]
fn a_diff_shows_only_that_a_secret_changed() {
    let old = signed("https://ann:one@a.example");
    let secret = format!("secret: whsec_{}\n", KEY.to_ascii_lowercase());
    let new = with("https://ann:two@a.example", &secret).unwrap();
    let changes = compare(&old, &new).changes;
    let lines: Vec<String> = changes.iter().map(describe_change).collect();
    assert_eq!(lines, ["Webhook/app: secret: changed", "Webhook/app: url (password): changed"]);
}

#[test]
fn an_event_has_to_pass_both_filters() {
    let filters = "events: [bounced, deleted]\nsubmitters: shop\n";
    let filtered = with("https://a.example", filters).unwrap();
    let unfiltered = signed("https://a.example");
    for (kind, submitter, expected) in [
        (EventKind::Bounced, "shop", (true, true)),
        (EventKind::Delivered, "shop", (false, true)),
        (EventKind::Bounced, "Shop", (false, true)),
        (EventKind::Bounced, "", (false, true)),
        (EventKind::Unspecified, "shop", (false, false)),
    ] {
        let event = v1::Event {
            kind: kind.into(),
            mail: Some(v1::EventMail { submitter: submitter.to_owned(), ..Default::default() }),
            ..Default::default()
        };
        let wants = |documents: &[v1::Document]| webhook_wants(webhook(documents), &event);
        assert_eq!((wants(&filtered), wants(&unfiltered)), expected);
        let copy = v1::Event { copies: true, ..event };
        assert!(!webhook_wants(webhook(&unfiltered), &copy));
    }
}

#[test]
fn explain_names_the_webhooks_of_a_submitter_and_a_misspelt_one_gets_a_warning() {
    let documents = parse(
        "kind: Submitter\nname: shop\nnetworks: [10.0.0.0/8]\nsenders: ['@a.example']\n---\n\
         kind: Webhook\nname: all\nurl: https://a.example\n---\n\
         kind: Webhook\nname: other\nurl: https://a.example\nsubmitters: [shob]\n",
    )
    .unwrap();
    let warning = ["Webhook/other: submitters: there is no Submitter \"shob\""];
    assert_eq!(crate::unknown_submitters(&documents, &[]), warning);
    let alone = parse("kind: Webhook\nname: other\nurl: https://a.example\nsubmitters: [shop, shob]\n").unwrap();
    assert_eq!(crate::unknown_submitters(&alone, &documents), warning);
    let policy = PolicySnapshot::new(1, documents).unwrap();
    assert!(policy.reads_reports() && !PolicySnapshot::default().reads_reports());
    let question = Question {
        from: ReversePath::parse("ann@a.example").unwrap(),
        author: None,
        to: Mailbox::parse("bob@b.example").unwrap(),
        client: Some([10, 0, 0, 1].into()),
        client_name: None,
        helo: String::new(),
        user: None,
        listener: None,
    };
    let explanation = crate::explain(&policy, &question);
    assert_eq!(explanation.webhooks, ["Webhook/all"]);
    let text = explanation.to_string();
    assert!(text.contains("\nevents     go to Webhook/all"), "{text}");
}
