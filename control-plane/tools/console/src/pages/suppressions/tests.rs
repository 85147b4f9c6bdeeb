use super::{
    add::{AddPage, parse_addresses},
    listing::{Listing, Search},
    remove::{Confirmation, Removal, entry_key},
};
use crate::{page::Form, ui::Tone};
use sealane_types::{MessageId, ShardId};
use sealane_wire::v1::{self, suppression::Reason};

fn search(query: &str) -> Search {
    serde_urlencoded::from_str(query).unwrap()
}

fn form(fields: &[(&str, &str)]) -> Form {
    Form::parse(serde_urlencoded::to_string(fields).unwrap().as_bytes()).unwrap()
}

#[test]
fn the_search_takes_a_reason_by_its_name() {
    let reasons = |query: &str| search(query).request().ok().map(|request| request.reasons);
    let complaint = vec![i32::from(Reason::Complaint)];
    assert_eq!(reasons("reason=Complaint"), Some(complaint));
    assert_eq!(reasons("submitter=shop"), Some(Vec::new()));
    assert_eq!(reasons("reason=lost"), None);
}

#[test]
fn an_entry_links_to_its_message_and_only_an_administrator_can_select_it() {
    let id = MessageId::new(ShardId::new(1).unwrap(), 1, [7; 9]);
    let page = v1::SuppressionPage {
        entries: vec![v1::Suppression {
            submitter: "shop".into(),
            address: "\"<i>\"@b.example".into(),
            reason: Reason::Bounce.into(),
            detail: "550 <i>unknown".into(),
            message: id.as_bytes().to_vec().into(),
            ..Default::default()
        }],
        next_page_token: String::new(),
    };
    let html = Listing::new(&page, &search(""), Some("t")).to_string();
    assert!(html.contains(&format!("\"/messages/{id}\"")), "{html}");
    assert!(html.contains("checkbox") && !html.contains("<i>"), "{html}");
    let html = Listing::new(&page, &search(""), None).to_string();
    assert!(html.contains("1 address<") && !html.contains("checkbox"));
}

#[test]
fn an_empty_page_says_whether_there_may_be_more() {
    let html = |token: &str, query: &str| {
        let page = v1::SuppressionPage { entries: Vec::new(), next_page_token: token.to_owned() };
        Listing::new(&page, &search(query), None).to_string()
    };
    assert!(html("", "").contains("No suppressed addresses"));
    assert!(html("", "submitter=shop").contains("No address matches"));
    assert!(html("", "submitter=shop").contains("case-sensitive"));
    assert!(!html("", "address=a@b.example").contains("case-sensitive"));
    assert!(html("", "page=THIS").contains("No further addresses"));
    let unfinished = html("NEXT", "reason=manual");
    assert!(unfinished.contains("Nothing so far") && unfinished.contains("page=NEXT"));
}

#[test]
fn pasted_addresses_are_trimmed_and_have_to_fit_into_one_call() {
    let parsed = parse_addresses("\u{feff}Ann@b.example\r\n\r\n <bob@b.example> \r\n");
    assert_eq!(parsed.unwrap(), ["Ann@b.example", "<bob@b.example>"]);
    assert!(parse_addresses("1042,ann@b.example").is_err());
    for (count, is_valid) in [(0, false), (500, true), (501, false)] {
        let text = "ann@b.example\n".repeat(count);
        assert_eq!(parse_addresses(&text).is_ok(), is_valid, "{count}");
    }
}

#[test]
fn a_refused_form_keeps_what_was_typed() {
    let sent = form(&[
        ("submitter", "shop"),
        ("addresses", "mine</textarea><i>"),
        ("reason", "complaint"),
        ("note", "ticket 7"),
    ]);
    let html = AddPage::refused(&sent, "not whole".to_owned(), "t").to_string();
    for text in ["\"shop\"", "mine&", "\"complaint\" selected", "ticket 7", "not whole"] {
        assert!(html.contains(text), "no {text:?} in {html}");
    }
    assert!(!html.contains("<i>"), "{html}");
}

#[test]
fn a_removal_carries_any_address_and_accounts_for_each_entry() {
    let quoted = "\"a\\\",] <i>\"@b.example";
    let one = entry_key("shop", quoted);
    let other = entry_key("bank", "b@b.example");
    let fields = [&one, &other, &one].map(|key| ("entry", key.as_str()));
    let removal = Removal::parse(&form(&fields)).unwrap();
    assert_eq!(removal.lists["shop"], [quoted]);
    assert_eq!(removal.report(2), (Tone::Good, "2 addresses removed.".into()));
    let text = "1 address removed. 1 address no longer listed.";
    assert_eq!(removal.report(1), (Tone::Warning, text.into()));
    let html = Confirmation::new(removal, "t").to_string();
    assert!(html.contains("Remove 2 addresses?") && !html.contains("<i>"));
    assert_eq!(html.matches("name=\"entry\"").count(), 2);
    assert!(Removal::parse(&form(&[("entry", "b@b.example")])).is_err());
}

#[test]
fn a_removal_returns_only_to_the_list() {
    for (back, expected) in [
        ("/suppressions?submitter=a", "/suppressions?submitter=a"),
        ("//other.example", "/suppressions"),
        ("/suppressions\r\nx", "/suppressions"),
    ] {
        let removal = Removal::parse(&form(&[("back", back)])).unwrap();
        assert_eq!(removal.back, expected);
    }
}
