//! Validation of the `replies` of a Destination.
use crate::document::{FieldError, err};
use sealane_records::v1;
use sealane_types::classifier::{Bounce, Cause, Scope, Stage, is_code_pattern, is_phrase, is_status_pattern};
use sealane_yaml::closest_name;

/// Maximum number of rules in one document.
const MAX_RULES: usize = 50;
/// Maximum number of entries in each list of a rule.
const MAX_ENTRIES: usize = 10;
const MAX_PHRASE_BYTES: usize = 100;

pub(crate) fn check(rules: &[v1::ReplyRule]) -> Result<(), FieldError> {
    if rules.len() > MAX_RULES {
        return err("replies", format!("has more than {MAX_RULES} rules"));
    }
    for (n, rule) in (1..).zip(rules) {
        check_rule(rule).or_else(|(field, why)| err("replies", format!("rule {n}: {field}: {why}")))?;
    }
    Ok(())
}

/// A field of a rule, and what is wrong with it.
type Fault = (&'static str, String);

fn check_rule(rule: &v1::ReplyRule) -> Result<(), Fault> {
    each("stage", &rule.stages, |name| one_of(name, Stage::NAMES))?;
    each("code", &rule.codes, |code| {
        let why = "is no code of a failure: write one such as 550, 4xx or none";
        require(is_code_pattern(code), code, why)
    })?;
    each("status", &rule.statuses, |status| {
        let why = "is no status of a failure: write one such as 5.1.1, 4.7.x or none";
        require(is_status_pattern(status), status, why)
    })?;
    each("words", &rule.words, phrase)?;
    each("unless", &rule.unless, phrase)?;
    if rule.codes.is_empty() && rule.statuses.is_empty() && rule.words.is_empty() {
        let why = "the rule would match every reply: give code, status or words";
        return Err(("words", why.to_owned()));
    }
    for (field, name, names) in [
        ("cause", &rule.cause, Cause::NAMES),
        ("scope", &rule.scope, Scope::NAMES),
        ("bounce", &rule.bounce, Bounce::NAMES),
    ] {
        one_of(name, names).map_err(|why| (field, why))?;
    }
    let fits = rule.bounce == Bounce::Transient.name() || rule.scope == Scope::Recipient.name();
    let why = "is about the recipient's address, so it needs the scope recipient";
    require(fits, &rule.bounce, why).map_err(|why| ("bounce", why))
}

fn each(field: &'static str, entries: &[String], check: impl Fn(&str) -> Result<(), String>) -> Result<(), Fault> {
    if entries.len() > MAX_ENTRIES {
        return Err((field, format!("has more than {MAX_ENTRIES} entries")));
    }
    let checked = entries.iter().try_for_each(|entry| check(entry));
    checked.map_err(|why| (field, why))
}

fn require(holds: bool, value: &str, why: &str) -> Result<(), String> {
    if holds { Ok(()) } else { Err(format!("{value:?} {why}")) }
}

fn one_of(name: &str, names: &'static [&'static str]) -> Result<(), String> {
    if names.contains(&name) {
        return Ok(());
    }
    let suggestion =
        closest_name(name, names.iter().copied()).map_or_else(|| format!("one of {}", names.join(", ")), str::to_owned);
    Err(format!("{name:?} is unknown: write {suggestion}"))
}

fn phrase(text: &str) -> Result<(), String> {
    if text.len() > MAX_PHRASE_BYTES {
        return Err(format!("a phrase has more than {MAX_PHRASE_BYTES} bytes"));
    }
    let why = "would never match: write words in ASCII, with * only at their start or end, and no \
               address, URL, host name or quoted word";
    require(is_phrase(text), text, why)
}
