//! Compares an explanation with what a case expects.
use super::Failure;
use crate::{Delivery, Explanation, Source, fold};
use sealane_records::v1::ExpectedOutcome;
use std::collections::BTreeSet;

/// Maximum number of mailboxes that a failure names.
const MAX_NAMED_MAILBOXES: usize = 5;

/// Returns the first difference. What a case expects of a delivery must hold for each that is no copy.
pub(super) fn compare(expect: &ExpectedOutcome, explanation: &Explanation) -> Result<(), Failure> {
    let differs = |field: &'static str, expected: &str, found: &str, by: Source| {
        let named = |value: &str| {
            if field.is_empty() { value.to_owned() } else { format!("{field}: {value}") }
        };
        Err(Failure::Differs { field, expected: named(expected), found: named(found), by })
    };
    match (&explanation.refused, expect.is_refused) {
        (Some(_), true) => return Ok(()),
        (Some(reply), false) => {
            return differs("", "accepted", &format!("refused with {reply}"), source("", explanation));
        }
        (None, true) => return differs("", "refused", "accepted", source("", explanation)),
        (None, false) => {}
    }
    let origin = match (&explanation.submitter, explanation.forwarded) {
        (None, _) => "incoming",
        (Some(_), true) => "forwarded",
        (Some(_), false) => "submitted",
    };
    if !expect.origin.is_empty() && expect.origin != origin {
        return differs("origin", &expect.origin, origin, source("origin", explanation));
    }
    let (copies, own): (Vec<_>, Vec<_>) = explanation.deliveries.iter().partition(|delivery| delivery.copy.is_some());
    let mailboxes = Some(&expect.mailboxes).filter(|all| !all.is_empty());
    for (field, expected, deliveries) in
        [("mailboxes", mailboxes, &own), ("copies", expect.copies.as_ref().map(|list| &list.mailboxes), &copies)]
    {
        let found: BTreeSet<_> = deliveries.iter().map(|delivery| fold(&delivery.mailbox)).collect();
        let expected = expected.map(|all| all.iter().map(|mailbox| fold(mailbox)).collect());
        if let Some(expected) = expected.filter(|expected| *expected != found) {
            return differs(field, &list(&expected), &list(&found), source(field, explanation));
        }
    }
    if let Some(expected) = expect.is_held.filter(|is_held| *is_held != explanation.held.is_some()) {
        return differs("held", &expected.to_string(), &(!expected).to_string(), source("held", explanation));
    }
    let text = |value: &String| Some(value.clone()).filter(|value| !value.is_empty());
    let expected = [
        ("route", text(&expect.route)),
        ("tls", text(&expect.tls_level)),
        ("encrypted", text(&expect.encryption)),
        ("signed", expect.is_signed.map(|is| is.to_string())),
        ("pickup", expect.is_picked_up.map(|is| is.to_string())),
    ];
    for (field, expected) in expected {
        let Some(expected) = expected else { continue };
        for delivery in &own {
            let (found, by) = value(field, delivery);
            if found != expected && !(field == "route" && is_same_host(&expected, &found)) {
                return differs(field, &expected, &found, by);
            }
        }
    }
    Ok(())
}

/// Returns the document that decides a `field` of `expect`, or the verdict if that is empty.
pub(super) fn source(field: &str, explanation: &Explanation) -> Source {
    let mut deliveries = explanation.deliveries.iter();
    let found = match field {
        "" => Some(
            explanation
                .rule
                .as_ref()
                .filter(|_| explanation.refused.is_none())
                .map_or_else(|| explanation.decided_by.clone(), |rule| Source::of_rule("Access", rule)),
        ),
        "origin" => Some(explanation.decided_by.clone()),
        "held" => explanation.held.clone(),
        "mailboxes" => deliveries.find_map(|delivery| delivery.alias.clone()),
        "copies" => deliveries.find_map(|delivery| delivery.copy.clone()),
        _ => deliveries.next().map(|delivery| value(field, delivery).1),
    };
    found.unwrap_or_default()
}

/// Returns a `field` of `expect` as a delivery has it, and the document that decides it.
fn value(field: &str, delivery: &Delivery) -> (String, Source) {
    let protection = delivery.protection.as_ref();
    let by = |field: &'static str| Source {
        document: protection.map(|owed| owed.document.clone()).unwrap_or_default(),
        field: field.into(),
    };
    match field {
        "route" => {
            let address = delivery.next_hop.as_deref().unwrap_or("mx");
            (address.trim_start_matches("unix:").to_owned(), delivery.route.clone())
        }
        "tls" => (delivery.tls_level.to_owned(), delivery.tls.clone()),
        "encrypted" => (protection.map_or("never", |owed| owed.encryption).to_owned(), by("encrypt")),
        "signed" => (protection.is_some_and(|owed| owed.signature).to_string(), by("sign")),
        _ => (delivery.pickup.is_some().to_string(), by("encrypt.otherwise")),
    }
}

/// Whether `expected`, which may lack the port, names the next hop `found`.
fn is_same_host(expected: &str, found: &str) -> bool {
    let host = found.rsplit_once(':').map_or(found, |(host, _)| host);
    [found, host, host.trim_matches(['[', ']'])].iter().any(|form| form.eq_ignore_ascii_case(expected))
}

fn list(mailboxes: &BTreeSet<String>) -> String {
    let mut named: Vec<&str> = mailboxes.iter().take(MAX_NAMED_MAILBOXES).map(String::as_str).collect();
    named.extend((mailboxes.len() > MAX_NAMED_MAILBOXES).then_some("…"));
    format!("[{}]", named.join(", "))
}
