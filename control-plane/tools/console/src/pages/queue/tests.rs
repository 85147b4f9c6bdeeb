#![allow(clippy::unwrap_used, reason = "tests")]
use super::{
    change::{Confirmation, Order, Progress},
    *,
};
use crate::{page::Form, ui::Tone};
use sealane_types::{MessageId, ShardId};
use sealane_wire::v1::{self, queued_recipient::Reason};

fn id(at_ms: u64) -> String {
    MessageId::new(ShardId::new(1).unwrap(), at_ms, [7; 9]).to_string()
}

fn order(body: &str) -> Result<Order, StatusPage> {
    Order::parse(&Form::parse(body.as_bytes()).unwrap())
}

#[test]
fn an_empty_destination_never_stands_for_all_mail() {
    for destination in ["", ".", "+"] {
        assert!(order(&format!("action=bounce&destination={destination}")).is_err());
    }
    let order = order("action=bounce&destination=A.Example.&destination=a.example").unwrap();
    assert_eq!(order.destinations, ["a.example"]);
}

#[test]
fn an_action_returns_only_to_a_page_of_the_console() {
    for (back, expected) in [("/messages/x", "/messages/x"), ("//other.example", "/queue"), ("/queue%0D%0Ax", "/queue")]
    {
        let order = order(&format!("action=retry&back={back}")).unwrap();
        assert_eq!(order.back, expected);
    }
}

#[test]
fn a_confirmation_states_the_count_and_carries_what_it_counted() {
    let a = id(1);
    let b = id(2);
    let order = order(&format!("action=bounce&id={a}+{b}&id={a}")).unwrap();
    let html = Confirmation::new(order, false, &v1::Gaps::default(), "t").to_string();
    assert!(html.contains("Bounce 2 messages?"), "{html}");
    assert!(html.contains(&format!("value=\"{a} {b}\"")), "{html}");
}

#[test]
fn a_deletion_is_confirmed_as_final() {
    let order = order(&format!("action=delete&id={}", id(1))).unwrap();
    let html = Confirmation::new(order, false, &v1::Gaps::default(), "t").to_string();
    assert!(html.contains("Delete 1 message?") && html.contains("cannot be undone"), "{html}");
}

#[test]
fn the_report_accounts_for_every_confirmed_message() {
    let order = order(&format!("action=bounce&id={}+{}+{}", id(1), id(2), id(3))).unwrap();
    let progress = Progress { changed: [id(1)].into(), delivering: [id(2)].into(), ..Progress::default() };
    let (tone, text) = progress.report(&order);
    assert_eq!((tone, text.matches("1 message ").count()), (Tone::Warning, 3));
}

#[test]
fn the_report_says_that_a_withdrawal_came_too_late() {
    let order = order(&format!("action=bounce&id={}+{}", id(1), id(2))).unwrap();
    let progress = Progress {
        changed: [id(1)].into(),
        opened: [id(1)].into(),
        delivering: [id(2)].into(),
        accepted: [id(2)].into(),
        ..Progress::default()
    };
    let (_, text) = progress.report(&order);
    assert!(text.contains("already been opened") && text.ends_with("cannot be withdrawn."), "{text}");
}

#[test]
fn withheld_totals_and_forbidden_actions_are_not_shown() {
    let summary = v1::QueueSummary {
        destinations: vec![v1::DestinationSummary {
            destination: "a.example".into(),
            waiting: 3,
            ..Default::default()
        }],
        ..Default::default()
    };
    let html = Destinations::new(&summary, Vec::new(), "t").to_string();
    assert!(html.contains("1 destination<"), "{html}");
    assert!(!html.contains("checkbox"), "{html}");
}

#[test]
fn a_destination_names_its_provider_and_a_provider_is_told_from_a_domain() {
    let destination = |name: &str, provider: &str| v1::DestinationSummary {
        destination: name.to_owned(),
        provider: provider.to_owned(),
        ..Default::default()
    };
    let summary = v1::QueueSummary {
        destinations: vec![
            destination("a.example", "google"),
            destination("b.example", ""),
            destination("yahoo", "yahoo"),
        ],
        ..Default::default()
    };
    let html = Destinations::new(&summary, Vec::new(), "t").to_string();
    assert!(html.contains(">at google<") && html.contains(">provider<"));
    assert_eq!(html.matches(">at ").count(), 1, "{html}");
}

#[test]
fn a_queue_with_a_missing_shard_is_not_called_empty() {
    let mut summary = v1::QueueSummary::default();
    let is_called_empty = |summary: &v1::QueueSummary| {
        let html = Destinations::new(summary, Vec::new(), "t").to_string();
        html.contains("No mail is waiting")
    };
    assert!(is_called_empty(&summary));
    summary.gaps = Some(v1::Gaps { missing_shards: vec![2], unreached: Vec::new() });
    assert!(!is_called_empty(&summary));
}

#[test]
fn only_a_deferral_loses_the_time_of_its_next_try() {
    use crate::pages::messages::labels::without_next_try;
    use sealane_wire::v1::queued_recipient::Reason::{Deferred, Held};
    for (kind, text, shown) in [
        (Deferred, "next try 11:19:29 UTC: 450 a: b", "450 a: b"),
        (Deferred, "next try 11:19:29 UTC", "–"),
        (Deferred, "450 a: b", "450 a: b"),
        (Held, "next try tomorrow: ask", "next try tomorrow: ask"),
    ] {
        let summary =
            v1::DestinationSummary { reason_kind: kind.into(), reason: text.to_owned(), ..Default::default() };
        assert_eq!(without_next_try(text, summary.after_next_try()), shown);
    }
}

#[test]
fn the_filter_takes_a_reason_by_its_name() {
    let request = |reason: &str| {
        let reason = reason.to_owned();
        let filter = Filter { reason, ..Filter::default() };
        filter.request().ok().map(|request| request.reason())
    };
    assert_eq!(request("Held"), Some(Reason::Held));
    assert_eq!(request(""), Some(Reason::Unspecified));
    assert_eq!(request("lost"), None);
}
