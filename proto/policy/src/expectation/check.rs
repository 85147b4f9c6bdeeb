//! Validation of Expectation documents.
use super::{MAX_CASES, author};
use crate::{
    Findings, Listener,
    access::{RESULT_WORDS, RESULTS, is_field_name, is_name},
    destination::LEVELS,
    document::{FieldError, err},
    submitter::certificates,
};
use sealane_records::v1;
use sealane_types::{DomainName, Mailbox, ReversePath};
use std::net::IpAddr;

/// Maximum number of entries in one list or map of a case.
const MAX_ENTRIES: usize = 1000;
/// Maximum bytes of a text in a case, which is the length of a line (RFC 5322 section 2.1.1).
const MAX_TEXT_BYTES: usize = 998;
/// The values of `expect.encrypted`.
const ENCRYPTIONS: [&str; 3] = ["required", "preferred", "never"];

pub(crate) fn check(x: &v1::ExpectationDocument) -> Result<(), FieldError> {
    if !is_name(&x.name) {
        return err("name", "needs 1 to 64 letters, digits or signs without blanks and slashes");
    }
    if !(1..=MAX_CASES).contains(&x.cases.len()) {
        return err("cases", format!("has {} cases: write 1 to {MAX_CASES}", x.cases.len()));
    }
    for (number, one) in (1..).zip(&x.cases) {
        case(one).or_else(|e| err("cases", format!("case {number}: {e}")))?;
    }
    Ok(())
}

fn case(x: &v1::ExpectationCase) -> Result<(), FieldError> {
    if x.submitter.is_empty() && x.client.is_empty() && x.certificate.is_empty() {
        return err("client", "is missing: say who sends, with submitter, client or certificate");
    }
    if !x.client.is_empty() && x.client.parse::<IpAddr>().is_err() {
        return err("client", format!("{:?} is no IP address: write one, such as 198.51.100.7", x.client));
    }
    if !x.certificate.is_empty() {
        certificates::check(&x.certificate).or_else(|why| err("certificate", why))?;
    }
    if !x.via.is_empty() && Listener::from_name(&x.via).is_none() {
        return err("via", "is an unknown listener");
    }
    one_line("submitter", &x.submitter)?;
    one_line("helo", &x.helo)?;
    if !ReversePath::parse(&x.from).is_ok_and(|from| from.mailbox().is_none_or(|m| m.domain().is_some())) {
        return err("from", format!("{:?} is no address: write user@domain, or \"\" for a bounce", x.from));
    }
    mailboxes("to", std::slice::from_ref(&x.to))?;
    at_most("headers", x.headers.len())?;
    for field in &x.headers {
        if !is_field_name(&field.name) {
            return err("headers", format!("{:?} is no field name", field.name));
        }
        one_line("headers", &field.value)?;
        let name = &field.name;
        let value = &field.value;
        if ["From", "Sender"].iter().any(|known| name.eq_ignore_ascii_case(known)) && author(value).is_none() {
            return err("headers", format!("{name}: write user@domain or Name <user@domain>"));
        }
        if value.contains("=?") && value.contains("?=") {
            return err("headers", format!("{name}: write the text as the reader sees it, without encoded-words"));
        }
    }
    x.given.as_ref().map_or(Ok(()), facts)?;
    x.expect.as_ref().map_or_else(|| err("expect", "is missing"), outcome)
}

fn facts(x: &v1::StatedFacts) -> Result<(), FieldError> {
    let name = x.client_name.as_deref().filter(|name| !name.is_empty());
    for (field, name) in name
        .map(|name| ("given.clientName", name))
        .into_iter()
        .chain(x.lists.iter().map(|list| ("given.lists", &*list.zone)))
    {
        DomainName::parse(name).or_else(|e| err(field, format!("{name:?}: {e}")))?;
    }
    one_of("given.fromDomain", &x.from_domain, &[Findings::EXISTS, Findings::MISSING, Findings::NO_MAIL])?;
    one_of("given.dmarcPolicy", &x.dmarc_policy, &["none", "quarantine", "reject"])?;
    one_line("given.sealer", &x.sealer)?;
    at_most("given", x.lists.len().max(x.results.len()).max(x.recipients.len()))?;
    if let Some(list) = x.lists.iter().find(|list| !list.answer.is_empty() && list.answer.parse::<IpAddr>().is_err()) {
        return err(
            "given.lists",
            format!("{}: write true, false, or the list's answer, such as 127.0.0.4", list.zone),
        );
    }
    for stated in &x.results {
        one_of("given", &stated.method, &RESULTS)?;
        one_of(&format!("given.{}", stated.method), &stated.result, &RESULT_WORDS)?;
    }
    for stated in &x.recipients {
        mailboxes("given.recipients", std::slice::from_ref(&stated.address))?;
        mailboxes("given.recipients", &stated.members)?;
    }
    Ok(())
}

fn outcome(x: &v1::ExpectedOutcome) -> Result<(), FieldError> {
    if x.is_refused && *x != (v1::ExpectedOutcome { is_refused: true, ..Default::default() }) {
        return err("expect", "refused mail has no other outcome");
    }
    mailboxes("expect.mailboxes", &x.mailboxes)?;
    x.copies.iter().try_for_each(|copies| mailboxes("expect.copies", &copies.mailboxes))?;
    one_line("expect.route", &x.route)?;
    one_of("expect.tls", &x.tls_level, &LEVELS.map(|(name, _)| name))?;
    one_of("expect.origin", &x.origin, &["submitted", "forwarded", "incoming"])?;
    one_of("expect.encrypted", &x.encryption, &ENCRYPTIONS)
}

fn mailboxes(field: &str, all: &[String]) -> Result<(), FieldError> {
    at_most(field, all.len())?;
    let is_mailbox = |text: &str| Mailbox::parse(text).is_ok_and(|m| m.domain().is_some()) && !text.starts_with("*@");
    match all.iter().find(|text| !is_mailbox(text)) {
        Some(text) => err(field, format!("{text:?} is no single address: write user@domain")),
        None => Ok(()),
    }
}

fn at_most(field: &str, entries: usize) -> Result<(), FieldError> {
    if entries > MAX_ENTRIES {
        return err(field, format!("has {entries} entries, at most {MAX_ENTRIES} are taken"));
    }
    Ok(())
}

fn one_line(field: &str, text: &str) -> Result<(), FieldError> {
    if text.len() > MAX_TEXT_BYTES || text.contains(char::is_control) {
        return err(field, format!("needs one line of at most {MAX_TEXT_BYTES} bytes"));
    }
    Ok(())
}

/// Checks a keyword, which may be absent.
fn one_of(field: &str, word: &str, all: &[&str]) -> Result<(), FieldError> {
    if word.is_empty() || all.contains(&word) {
        return Ok(());
    }
    err(field, format!("{word:?} is unknown: write one of {}", all.join(", ")))
}
