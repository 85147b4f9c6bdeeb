#![allow(clippy::unwrap_used, reason = "tests")]
use super::*;
use sealane_types::ShardId;
use sealane_wire::v1::{MailState, recipient_record::State};

const HOSTILE: &str = "<script>alert(1)</script>";
/// 2026-03-01 at midnight in UTC.
const MARCH_MS: u64 = 1_772_323_200_000;
const HOUR_MS: u64 = 3_600_000;

fn parse(query: &str) -> Search {
    serde_urlencoded::from_str(query).unwrap()
}

fn id() -> MessageId {
    MessageId::new(ShardId::new(1).unwrap(), MARCH_MS, [7; 9])
}

fn entry() -> v1::EntryRecord {
    v1::EntryRecord {
        peer: "192.0.2.1:4000".into(),
        helo: HOSTILE.into(),
        subject: HOSTILE.into(),
        rule: "in/spam".into(),
        ..Default::default()
    }
}

#[test]
fn a_day_is_included_and_a_time_keeps_its_offset() {
    let filter = parse("since=2026-03-01&until=2026-03-01").filter().unwrap();
    assert_eq!(filter.since_ms, MARCH_MS);
    assert_eq!(filter.until_ms, MARCH_MS + 24 * HOUR_MS);
    let filter = parse("until=2026-03-01T00:00%2B01:00").filter().unwrap();
    assert_eq!((filter.since_ms, filter.until_ms), (0, MARCH_MS - HOUR_MS));
    assert!(parse("since=2h").filter().unwrap().since_ms > 0);
    let form = SearchForm::new(parse("until=2026-03-01"));
    assert_eq!(form.until.day, "2026-03-01");
    assert_eq!(form.until.instant, "2026-03-02T00:00:00Z");
}

#[test]
fn a_condition_that_cannot_be_read_is_not_ignored() {
    for query in ["state=lost", "since=may", "since=2026-03-02&until=2026-03-01"] {
        assert!(parse(query).filter().is_err(), "{query}");
    }
}

#[test]
fn an_empty_page_with_a_token_leads_on_and_keeps_the_conditions() {
    let page = v1::MessagePage { next_page_token: "next".into(), dropped_refusals: 1200, ..Default::default() };
    let html = Results::new(&page, &parse("to=a%40b.example")).to_string();
    for expected in ["/messages?to=a%40b.example", "page=next", "1,200"] {
        assert!(html.contains(expected), "{expected} in {html}");
    }
    assert!(!html.contains("No message matches"), "{html}");
    assert_eq!(export_name(&page), "messages-newest-0.csv");
}

#[test]
fn a_result_names_the_rule_of_a_refusal_and_keeps_mail_as_text() {
    let page = v1::MessagePage {
        messages: vec![v1::MessageSummary {
            state: MailState::Refused.into(),
            reverse_path: HOSTILE.into(),
            subject: HOSTILE.into(),
            rule: "in/spam".into(),
            ..Default::default()
        }],
        ..Default::default()
    };
    let html = Results::new(&page, &Search::default()).to_string();
    assert!(html.contains("in/spam") && !html.contains("<script"), "{html}");
}

#[test]
fn a_refusal_has_a_timeline_but_no_actions_and_no_proof() {
    let refusal = v1::RefusalRecord {
        entry: Some(entry()),
        reply: Some(v1::Reply { code: 451, text: HOSTILE.into(), ..Default::default() }),
        ..Default::default()
    };
    let html = History::of_refusal(id(), &refusal).to_string();
    for expected in ["192.0.2.1", "in/spam", "451", "temporary"] {
        assert!(html.contains(expected), "{expected} in {html}");
    }
    for unexpected in ["<script", "<button", "/proof"] {
        assert!(!html.contains(unexpected), "{unexpected} in {html}");
    }
}

#[test]
fn a_message_offers_only_the_actions_that_would_change_it() {
    let names = ["retry", "release", "hold", "bounce"];
    for (state, expected) in [
        (State::Held, vec!["release", "bounce"]),
        (State::Waiting, vec!["retry", "hold", "bounce"]),
        (State::Delivered, vec![]),
    ] {
        let message = v1::MessageHistory {
            entry: Some(entry()),
            recipients: vec![v1::MessageHistoryPart { recipients: vec![0], state: state.into(), ..Default::default() }],
            ..Default::default()
        };
        let buttons = names.map(|name| ActionButton::named(name).unwrap());
        let timeline = Timeline::new(&message, None);
        let html = History::of_message(id(), &message, timeline, buttons.into(), true).to_string();
        let is_offered = |name: &&str| html.contains(&format!("value=\"{name}\""));
        let offered: Vec<&str> = names.into_iter().filter(is_offered).collect();
        assert_eq!(offered, expected);
        assert!(html.contains("/proof") && !html.contains("<script"), "{html}");
    }
}

#[test]
fn a_domain_with_a_labels_is_shown_in_both_forms() {
    let shown = labels::sender("x@xn--bcher-kva.example");
    assert_eq!(shown, "x@xn--bcher-kva.example (bücher.example)");
    for name in ["xn--bcher-kva@Shop.example", "x@xn--.example"] {
        assert_eq!(labels::with_unicode(name), name);
    }
}

#[test]
fn the_day_of_a_search_is_that_of_the_browser_on_every_page() {
    let search = parse("q=yesterday&today=2026-02-28T23:00:00.000Z");
    assert_eq!(search.filter().unwrap().today_ms, MARCH_MS - HOUR_MS);
    assert!(search.url(PATH, "next").contains("today=2026-02-28"));
}

/// Returns the page of a deferred letter whose offer is queued, after these further steps.
fn letter_page(steps: &[v1::LetterStepKind]) -> String {
    let mut letter = v1::Letter::default();
    for &kind in [v1::LetterStepKind::MailQueued].iter().chain(steps) {
        let step = v1::LetterStep {
            mail: v1::LetterMailKind::Offer.into(),
            mail_id: vec![2; 16].into(),
            period: Some(v1::LetterPeriod { length_ms: HOUR_MS, latest_end_ms: MARCH_MS + 9 * HOUR_MS }),
            ..kind.into()
        };
        letter.advance(step, MARCH_MS);
    }
    let part = v1::MessageHistoryPart {
        recipients: vec![0],
        state: State::Waiting.into(),
        reply: Some(v1::Reply { letter: Some(Box::new(letter.clone())), ..Default::default() }),
        ..Default::default()
    };
    let message = v1::MessageHistory {
        steps: vec![v1::MessageHistoryStep { parts: vec![part.clone()], ..Default::default() }],
        recipients: vec![part],
        letters: vec![v1::RecipientLetter { recipient: 0, letter: Some(letter) }],
        ..Default::default()
    };
    let timeline = Timeline::new(&message, None);
    History::of_message(id(), &message, timeline, Vec::new(), false).to_string()
}

#[test]
fn a_waiting_letter_has_not_failed_and_links_to_its_offer() {
    let html = letter_page(&[v1::LetterStepKind::MailDelivered]);
    let link = format!("/messages/{}\">See the offer", message::id_text(&[2; 16]));
    for expected in ["Awaits answer", "Offer delivered", "Open until", &link] {
        assert!(html.contains(expected), "{expected} in {html}");
    }
    assert!(!html.contains("failed") && !html.contains("Deferred"), "{html}");
}

#[test]
fn the_delivery_of_an_accepted_letter_can_fail_like_any_other() {
    let html = letter_page(&[v1::LetterStepKind::MailDelivered, v1::LetterStepKind::Accepted]);
    for expected in ["Accepted by the recipient", "failed temporarily", "Deferred"] {
        assert!(html.contains(expected), "{expected} in {html}");
    }
}
