use super::{
    changes::Changes,
    documents::{DocumentsPage, Search},
    edit::{Editor, with_stored_verifier},
    explain::{Question, evaluate},
    history::HistoryPage,
    ownership::Ownership,
    redacted_yaml,
};
use sealane_admin_client::policy::{Draft, history::Diff};
use sealane_policy::{compare, keep_passwords};
use sealane_wire::v1::{self, document::Kind, policy_owners::Scope};

fn parse(text: &str) -> Vec<v1::Document> {
    let draft = Draft::parse(text.as_bytes(), "test").unwrap();
    draft.into_documents(&[]).unwrap()
}

fn destination(name: &str, password: &str) -> v1::Document {
    let login = v1::RouteLogin { username: "relay".to_owned(), password: password.to_owned(), ..Default::default() };
    let route = v1::Route { host: "smtp.example".to_owned(), login: Some(login), ..Default::default() };
    v1::Document {
        kind: Some(Kind::Destination(v1::DestinationDocument {
            name: name.to_owned(),
            route: Some(route),
            ..Default::default()
        })),
    }
}

fn large_policy() -> v1::PolicySet {
    let documents = (0..10_000).map(|n| destination(&format!("d{n}.example"), "x"));
    v1::PolicySet { revision: 3, documents: documents.collect() }
}

fn ownership(scope: Scope) -> Ownership {
    Ownership::new(&v1::PolicyOwners {
        owners: vec![v1::PolicyOwner { name: "team".to_owned(), documents: vec!["Destination/d0.example".to_owned()] }],
        scope: scope.into(),
        ..Default::default()
    })
}

#[test]
fn a_diff_says_that_a_password_changed_without_showing_it() {
    let old = [destination("a.example", "old-s3cret")];
    let new = [destination("a.example", "new-s3cret"), destination("b.example", "b-s3cret")];
    let html = Changes::new(&compare(&old, &new), &old, &new).to_string();
    assert!(html.contains("password") && html.contains("name: b.example"), "{html}");
    assert!(!html.contains("s3cret"), "{html}");
}

/// Returns a Webhook and a Submitter with an API key. Each of their secrets contains `mark`, which
/// has eight letters and digits.
fn webhook_and_api_key(mark: &str) -> Vec<v1::Document> {
    let secret = mark.repeat(4);
    parse(&format!(
        "kind: Webhook\nname: shop\nurl: https://ann:{mark}@shop.example/events\n\
         secret: whsec_{secret}\n---\n\
         kind: Submitter\nname: shop\nsenders: ['*']\napiKeys: [{{ id: key1, secret: {secret} }}]\n"
    ))
}

#[test]
fn a_diff_says_that_the_secrets_of_a_webhook_and_an_api_key_changed_without_showing_them() {
    let [old, new] = ["s3cretAA", "s3cretBB"].map(webhook_and_api_key);
    let created = Changes::new(&compare(&[], &new), &[], &new).to_string();
    assert!(created.contains("***@shop.example") && created.contains("key1"));
    let updated = Changes::new(&compare(&old, &new), &old, &new).to_string();
    for field in ["shop: secret", "url (password)", "apiKeys.secret"] {
        assert!(updated.contains(&format!("{field}: changed")), "{updated}");
    }
    for html in [created, updated] {
        assert!(!html.contains("s3cret"), "{html}");
    }
}

#[test]
fn an_edited_webhook_or_api_key_keeps_the_secrets_that_the_editor_hides() {
    let stored = webhook_and_api_key("s3cretAA");
    for document in &stored {
        let shown = redacted_yaml(document);
        assert!(!shown.contains("s3cret"), "{shown}");
        let mut edited = parse(&with_stored_verifier(&shown, Some(document)));
        keep_passwords(&mut edited, &stored).unwrap();
        assert_eq!(edited.first(), Some(document));
    }
}

#[test]
fn ten_thousand_documents_make_small_pages() {
    let policy = large_policy();
    let ownership = ownership(Scope::Listed);
    let list = |search| DocumentsPage::new(&policy, &ownership, search, false).to_string();
    let html = list(Search::default());
    assert!(html.contains("1 to 100 of 10,000") && html.contains("team"));
    assert!(!html.contains("Add documents"));
    let search = Search { q: "D9999".to_owned(), ..Search::default() };
    assert!(list(search).contains("1 to 1 of 1<"));
    let all = &policy.documents;
    let html = Changes::new(&compare(all, &[]), all, &[]).to_string();
    assert!(html.contains("not shown: 9,950"));
}

#[test]
fn a_document_is_locked_only_while_the_operator_enforces_it() {
    let is_locked = |scope, key: &str| ownership(scope).lock(key).is_some();
    assert!(is_locked(Scope::Listed, "Destination/d0.example"));
    assert!(!is_locked(Scope::Nothing, "Destination/d0.example"));
    assert!(!is_locked(Scope::Listed, "Domain/a.example"));
    assert!(is_locked(Scope::WholePolicy, "Domain/a.example"));
    assert!(!is_locked(Scope::WholePolicy, "DkimKey/a.example"));
}

#[test]
fn an_edited_submitter_keeps_the_password_that_the_editor_hides() {
    let stored = parse("kind: Submitter\nname: app\npassword: a long enough s3cret\nsenders: [app@a.example]\n");
    let shown = redacted_yaml(&stored[0]);
    assert!(!shown.contains("argon2"), "{shown}");
    assert_eq!(parse(&with_stored_verifier(&shown, stored.first())), stored);
}

#[test]
fn a_dry_run_holds_for_one_text_and_revision_whatever_its_line_ends() {
    let digest = |revision, text: &str| Editor::new("", "", revision, text).digest();
    assert_eq!(digest(1, "a\r\nb"), digest(1, "a\nb"));
    assert_ne!(digest(1, "a"), digest(1, "b"));
    assert_ne!(digest(1, "a"), digest(2, "a"));
}

#[test]
fn after_a_conflict_the_text_is_kept_and_needs_another_dry_run() {
    let mut editor = Editor::new("", "", 1, "mine</textarea>");
    let new = v1::PolicySet { revision: 2, documents: vec![destination("theirs.example", "x")] };
    editor.show_conflict(Some(Diff { changes: compare(&[], &new.documents), old: v1::PolicySet::default(), new }));
    let html = editor.to_string();
    for text in ["\nmine&", "theirs.example", r#"name="revision" value="2""#] {
        assert!(html.contains(text), "no {text:?} in {html}");
    }
    assert!(!html.contains(r#"name="apply""#), "{html}");
}

#[test]
fn a_rollback_is_offered_to_administrators_for_earlier_revisions_that_are_kept() {
    let change = |revision| v1::PolicyChange { revision, ..Default::default() };
    let reply = v1::PolicyHistoryReply { changes: vec![change(3), change(2), change(1)], oldest: 2 };
    let html = HistoryPage::new(&reply, 0, true).to_string();
    assert_eq!(html.matches("/policy/rollback").count(), 1);
    assert!(html.contains("/policy/rollback?revision=2"));
    assert!(!HistoryPage::new(&reply, 0, false).to_string().contains("rollback"));
}

#[tokio::test]
async fn an_explanation_gives_the_verdict_or_names_the_wrong_field() {
    let verdict = async |client: &str| {
        let question = Question { to: "<bob@b.example>".to_owned(), client: client.to_owned(), ..Question::default() };
        evaluate(None, v1::PolicySet::default(), &question).await.map(|outcome| outcome.verdict)
    };
    assert_eq!(verdict("192.0.2.1").await, Ok("Refused"));
    assert!(verdict("mx.example").await.unwrap_err().starts_with("the client"));
}
