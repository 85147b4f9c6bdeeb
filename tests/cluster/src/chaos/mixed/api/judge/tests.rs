//! Shows that the judge notices the violation of each rule.

use super::Kind::{Accepted, Bounced, Delayed, Deleted, Delivered, Withdrawn};
use super::*;

/// The evidence of a correct run that crosses midnight. The request for `ann` had an attempt that
/// was withdrawn, was answered twice, and was repeated by the last hop.
struct Evidence {
    requests: Vec<Request>,
    arrivals: Vec<Event>,
    places: Vec<(u64, u64)>,
    stream: Vec<Event>,
    webhook: Vec<Event>,
    statements: Vec<Statement>,
}

fn events(all: &[(&str, &str, Kind)]) -> Vec<Event> {
    let event = |(id, to, kind): &(&str, &str, Kind)| Event::new(id, to, *kind);
    all.iter().map(event).collect()
}

fn request(ids: &[&str], recipients: &[(&str, Kind)]) -> Request {
    let recipient = |(to, kind): &(&str, Kind)| ((*to).to_owned(), *kind);
    Request {
        submitter: "shop".to_owned(),
        recipients: recipients.iter().map(recipient).collect(),
        ids: ids.iter().map(|id| (*id).to_owned()).collect(),
    }
}

fn statement(day: &str, account: Account) -> Statement {
    Statement { day: day.to_owned(), is_verified: true, accounts: BTreeMap::from([("shop".to_owned(), account)]) }
}

impl Evidence {
    fn correct() -> Self {
        let stream = events(&[
            ("0", "ann", Accepted),
            ("0", "ann", Withdrawn),
            ("1", "ann", Accepted),
            ("1", "bob", Accepted),
            ("1", "ann", Delayed),
            ("1", "ann", Delayed),
            ("1", "bob", Bounced),
            ("1", "ann", Delivered),
            ("2", "eve", Accepted),
            ("2", "eve", Deleted),
        ]);
        let before_midnight =
            Account { accepted: 3, bounced: 1, deleted: 1, withdrawn: 1, waiting_after: 1, ..Account::default() };
        let after_midnight = Account { waiting_before: 1, accepted: 1, delivered: 1, deleted: 1, ..Account::default() };
        Self {
            requests: vec![
                request(&["1", "1"], &[("ann", Delivered), ("bob", Bounced)]),
                request(&["2"], &[("eve", Deleted)]),
            ],
            arrivals: events(&[("1", "ann", Delivered), ("1", "ann", Delivered), ("1", "bob", Bounced)]),
            places: vec![(1, 1), (2, 1), (1, 2), (1, 3)],
            webhook: stream.iter().rev().cloned().collect(),
            stream,
            statements: vec![statement("2026-03-31", before_midnight), statement("2026-04-01", after_midnight)],
        }
    }

    /// Adds events to the stream and to the webhook.
    fn emit(&mut self, more: &[(&str, &str, Kind)]) {
        self.stream.extend(events(more));
        self.webhook.extend(events(more));
    }

    fn account(&mut self, day: usize) -> &mut Account {
        self.statements[day].accounts.get_mut("shop").unwrap()
    }
}

/// Checks that exactly these rules are broken after `change` to a correct run.
#[track_caller]
fn breaks(expected: &[Rule], change: impl FnOnce(&mut Evidence)) {
    let mut evidence = Evidence::correct();
    change(&mut evidence);
    let found = findings(&Observations {
        requests: &evidence.requests,
        arrivals: &evidence.arrivals,
        places: &evidence.places,
        stream: &evidence.stream,
        webhook: &evidence.webhook,
        statements: &evidence.statements,
    });
    let rules: BTreeSet<Rule> = found.iter().map(|(rule, _)| *rule).collect();
    assert!(rules.iter().eq(expected), "{found:#?}");
}

#[test]
fn a_correct_run_across_midnight_has_no_findings() {
    breaks(&[], |_| {});
}

#[test]
fn a_second_id_is_found_in_a_response_in_the_stream_and_at_the_next_hop() {
    breaks(&[Rule::AcceptedOnce], |e| {
        e.requests[1].ids.push("3".to_owned());
    });
    breaks(&[Rule::AcceptedOnce, Rule::StreamEqualsLedger], |e| {
        e.emit(&[("3", "eve", Accepted), ("3", "eve", Deleted)]);
    });
    // The withdrawn attempt is delivered after all.
    breaks(&[Rule::AcceptedOnce, Rule::NothingLost], |e| {
        e.arrivals.push(Event::new("0", "ann", Delivered));
    });
}

#[test]
fn a_lost_message_a_lost_bounce_and_a_delivery_of_deleted_mail_are_found() {
    for kind in [Delivered, Bounced] {
        breaks(&[Rule::NothingLost], |e| {
            e.arrivals.retain(|arrival| arrival.kind != kind);
        });
    }
    breaks(&[Rule::NothingLost], |e| {
        e.arrivals.push(Event::new("2", "eve", Delivered));
    });
}

#[test]
fn an_acknowledged_message_must_not_be_withdrawn() {
    breaks(&[Rule::StreamEqualsLedger], |e| {
        for event in e.stream.iter_mut().chain(&mut e.webhook) {
            if event.kind == Deleted {
                event.kind = Withdrawn;
            }
        }
    });
}

#[test]
fn a_gap_a_repetition_and_a_late_start_of_the_stream_are_found() {
    for place in [(1, 5), (1, 3), (3, 2)] {
        breaks(&[Rule::StreamIsGapless], |e| e.places.push(place));
    }
}

#[test]
fn an_outcome_needs_exactly_one_event() {
    for kind in [Accepted, Delivered, Bounced, Deleted] {
        breaks(&[Rule::StreamEqualsLedger], |e| {
            e.stream.retain(|event| event.kind != kind);
            e.webhook.retain(|event| event.kind != kind);
        });
    }
    for kind in [Accepted, Delivered, Bounced] {
        breaks(&[Rule::StreamEqualsLedger], |e| {
            e.emit(&[("1", "ann", kind)]);
        });
    }
}

#[test]
fn the_webhook_needs_every_event_under_one_id() {
    for index in 0..Evidence::correct().webhook.len() {
        breaks(&[Rule::WebhookEqualsStream], |e| {
            e.webhook.remove(index);
        });
        breaks(&[Rule::WebhookEqualsStream], |e| {
            e.webhook.push(e.stream[index].clone());
        });
    }
}

#[test]
fn a_statement_must_verify() {
    breaks(&[Rule::StatementVerifies], |e| {
        e.statements[1].is_verified = false;
    });
}

#[test]
fn each_day_must_balance_even_if_the_totals_are_right() {
    breaks(&[Rule::DaysBalance], |e| {
        e.account(0).bounced = 0;
        e.account(1).bounced = 1;
    });
}

#[test]
fn a_day_must_begin_as_the_day_before_ended() {
    breaks(&[Rule::DaysBalance, Rule::StatementsEqualLedger], |e| {
        e.statements.remove(0);
    });
}

#[test]
fn statements_that_balance_must_still_equal_the_ledger() {
    let changes: [fn(&mut Evidence); 4] = [
        |e| e.account(0).withdrawn = 0,
        |e| (e.account(1).delivered, e.account(1).bounced) = (0, 1),
        |e| (e.account(1).delivered, e.account(1).waiting_after) = (0, 1),
        |e| e.statements.truncate(1),
    ];
    for change in changes {
        breaks(&[Rule::StatementsEqualLedger], change);
    }
}
