//! Validation of Access documents.
use super::{EXISTS, MISSING, NO_MAIL, condition::Condition, listeners};
use crate::{
    ListenerRole,
    content::check_addresses,
    document::{Document, FieldError, err},
    flow,
    submitter::certificates,
};
use sealane_records::v1::{
    self,
    access_rule::{Decision, Listener},
    rate::Per,
};
use sealane_types::{DAY_MS, DomainName, Network};
use std::collections::BTreeSet;

/// Maximum number of rules in a document.
const MAX_RULES: usize = 1000;
/// Maximum number of entries in one field of a rule.
const MAX_ENTRIES: usize = 10_000;
/// Maximum delay of `slow` in milliseconds. It stays well below a client's five-minute RCPT timeout
/// (RFC 5321 section 4.5.3.2.3).
const MAX_DELAY_MS: u64 = 60_000;
/// Maximum number of messages or recipients per period of a rate.
const MAX_COUNTED: u32 = 1_000_000;
/// Maximum bytes of a reply text, which must fit on one line with the document and rule names.
const MAX_TEXT_BYTES: usize = 300;
/// Maximum number of DNS blocklists in a rule. They are all queried in parallel.
const MAX_LISTS: usize = 10;

/// Whether `name` is a valid document or rule name. SMTP replies cite it as "document/rule".
pub(crate) fn is_name(name: &str) -> bool {
    let good = |b: u8| b.is_ascii_graphic() && b != b'/';
    (1..=64).contains(&name.len()) && name.bytes().all(good)
}

pub(crate) fn check(x: &v1::AccessDocument) -> Result<(), FieldError> {
    check_rules(&x.name, &x.rules, |rule| &rule.name, rule)
}

/// Validates the names in an Access or Flow document, and each of its rules with `check`.
pub(crate) fn check_rules<R>(
    document: &str,
    rules: &[R],
    name_of: fn(&R) -> &str,
    check: fn(&R) -> Result<(), FieldError>,
) -> Result<(), FieldError> {
    let name = "needs 1 to 64 letters, digits or signs without blanks and slashes: refusals name it";
    if !is_name(document) {
        return err("name", name);
    }
    if rules.is_empty() || rules.len() > MAX_RULES {
        let n = rules.len();
        return err("rules", format!("has {n} rules: write 1 to {MAX_RULES}"));
    }
    let mut seen = BTreeSet::new();
    for (n, one) in (1..).zip(rules) {
        if !is_name(name_of(one)) {
            return err("rules", format!("rule {n}: name: {name}"));
        }
        if !seen.insert(name_of(one)) {
            return err("rules", format!("{}: two rules have this name", name_of(one)));
        }
        check(one).map_err(|e| FieldError { field: "rules".to_owned(), reason: format!("{}: {e}", name_of(one)) })?;
    }
    Ok(())
}

impl Document {
    /// Checks a document that is being applied. Beyond [`Document::check`], which stored documents
    /// must keep passing, it refuses conditions that cost too much.
    pub fn check_new(document: &v1::Document) -> Result<(), FieldError> {
        Self::check(document)?;
        if let Some(v1::document::Kind::Access(access)) = &document.kind {
            for rule in &access.rules {
                if let Err(why) = Condition::parse(&rule.condition) {
                    return err("rules", format!("{}: if: {why}", rule.name));
                }
            }
        }
        if let Some(v1::document::Kind::Flow(flow)) = &document.kind {
            flow::check_cost(flow)?;
        }
        Ok(())
    }
}

/// Validates the conditions that Access and Flow rules share, apart from `if`.
pub(super) fn conditions(x: &v1::AccessRule) -> Result<(), FieldError> {
    for (field, entries) in [
        ("client", &x.client),
        ("clientName", &x.client_name),
        ("helo", &x.helo),
        ("from", &x.from),
        ("to", &x.to),
        ("certificate", &x.certificate),
    ] {
        if entries.len() > MAX_ENTRIES {
            let n = entries.len();
            return err(field, format!("has {n} entries, at most {MAX_ENTRIES} are taken"));
        }
    }
    if let Some(unknown) = x.empty_conditions.iter().find(|name| !super::LIST_CONDITIONS.contains(&name.as_str())) {
        return err("emptyConditions", format!("{unknown:?} is no condition with a list"));
    }
    listeners::check(x)?;
    networks("client", &x.client)?;
    for (field, hosts) in [("clientName", &x.client_name), ("helo", &x.helo)] {
        for host in hosts {
            let name = host.strip_prefix('.').unwrap_or(host);
            DomainName::parse(name).or_else(|e| {
                let suggestion = "write host.example, or .example for all below it";
                err(field, format!("{host:?}: {e}: {suggestion}"))
            })?;
        }
    }
    check_addresses("from", &x.from)?;
    check_addresses("to", &x.to)?;
    if !["", EXISTS, MISSING, NO_MAIL].contains(&x.from_domain.as_str()) {
        let all = [EXISTS, MISSING, NO_MAIL].join(", ");
        return err("fromDomain", format!("{:?}: write one of {all}", x.from_domain));
    }
    if !["", "1.2", "1.3"].contains(&x.tls.as_str()) {
        return err("tls", format!("{:?}: write 1.2 or 1.3", x.tls));
    }
    for certificate in &x.certificate {
        certificates::check(certificate).or_else(|e| err("certificate", e))?;
    }
    lists(x)
}

fn rule(x: &v1::AccessRule) -> Result<(), FieldError> {
    conditions(x)?;
    rate(x)?;
    condition(x)?;
    let printable = x.text.bytes().all(|b| (0x20..0x7f).contains(&b));
    if !printable || x.text.len() > MAX_TEXT_BYTES {
        let why = format!("needs one line of at most {MAX_TEXT_BYTES} ASCII characters: it is part of a reply");
        return err("text", why);
    }
    match x.then() {
        Decision::Unspecified => err("then", "is missing: write accept, slow, tempfail, reject or greylist"),
        Decision::Greylist if !(1_000..=DAY_MS).contains(&x.delay_ms) => err("delay", "must be from 1s to 1d"),
        Decision::Slow if !(1..=MAX_DELAY_MS).contains(&x.delay_ms) => err("delay", "must be above 0 and at most 1m"),
        Decision::Accept | Decision::Slow if !x.text.is_empty() => {
            err("text", "is for tempfail and reject: nobody hears it otherwise")
        }
        _ => Ok(()),
    }
}

fn condition(x: &v1::AccessRule) -> Result<(), FieldError> {
    let Some(condition) = Condition::stored(&x.condition).or_else(|e| err("if", e))? else {
        return Ok(());
    };
    condition.check_marked(x).or_else(|e| err("if", e))?;
    if !condition.needs_message() {
        return Ok(());
    }
    if x.rate.is_some() || matches!(x.then(), Decision::Slow | Decision::Greylist) {
        let why = "spf, dkim, dmarc and arc go with accept, tempfail or reject, and without a rate";
        return err("if", why);
    }
    if x.listener().any(|l| l == Listener::Submission) || !listeners::applies_to(x, ListenerRole::Mx) {
        let why = "spf, dkim, dmarc and arc are for listener: mx, because submissions are not checked";
        return err("if", why);
    }
    Ok(())
}

fn rate(x: &v1::AccessRule) -> Result<(), FieldError> {
    let Some(rate) = &x.rate else { return Ok(()) };
    check_rate(rate.most, rate.per_ms, "messages").or_else(|why| err("rate", why))?;
    if !matches!(x.then(), Decision::Tempfail | Decision::Slow) {
        return err("rate", "goes with tempfail or slow: what comes too fast may come later");
    }
    let at_mx = listeners::applies_to(x, ListenerRole::Mx);
    if at_mx && rate.per().any(|per| per == Per::Submitter) {
        return err("per", "submitter is for listener: submission, because nobody logs in at mx");
    }
    Ok(())
}

fn networks(field: &str, all: &[String]) -> Result<(), FieldError> {
    for network in all {
        network.parse::<Network>().or_else(|e| err(field, e))?;
    }
    Ok(())
}

fn lists(x: &v1::AccessRule) -> Result<(), FieldError> {
    if x.lists.len() > MAX_LISTS {
        let n = x.lists.len();
        return err("lists", format!("has {n} zones, at most {MAX_LISTS} are taken"));
    }
    for list in &x.lists {
        // The zone must leave room for a reversed IPv6 address, which takes 64 bytes of the query
        // name.
        let is_zone =
            DomainName::parse(&list.zone).is_ok_and(|zone| zone.is_fully_qualified() && zone.literal().is_none());
        if !is_zone || list.zone.len() > 180 {
            let zone = &list.zone;
            return err("lists", format!("{zone:?} is no zone: write a name such as bl.example"));
        }
        networks("lists.answers", &list.answers)?;
        if list.weight == 0 {
            return err("lists.weight", "0 would count for nothing");
        }
    }
    let most = x.lists.iter().fold(0, |sum: u32, l| sum.saturating_add(l.weight));
    match (x.lists.len(), x.score) {
        (0, 0) => Ok(()),
        (0, _) => err("score", "is about lists, and there are none"),
        (_, 0) => err("score", "0 would fit everybody"),
        (_, score) if score > most => err("score", format!("{score} is never reached: all lists weigh {most}")),
        _ => Ok(()),
    }
}

/// Checks the bounds of a rate, which counts these `units`.
pub(crate) fn check_rate(most: u32, per_ms: u64, units: &str) -> Result<(), String> {
    if (1..=MAX_COUNTED).contains(&most) && (1_000..=DAY_MS).contains(&per_ms) {
        return Ok(());
    }
    Err(format!("needs 1 to {MAX_COUNTED} {units} in 1s to 1d"))
}
