//! Translates header_checks(5).
use super::{Flow, RULES, header_pattern::HeaderPattern, scopes};
use crate::{
    config::{Entry, Key, Tables},
    report::Origin,
    translate::{
        listeners::{Listeners, MX, SUBMISSION, Via},
        matching::Condition,
        site::Site,
    },
    yaml::{Fields, Value},
};
use std::collections::HashMap;

/// Maximum number of earlier lines about the same field that a rule excludes. More would not fit.
const MAX_EXCLUDED: usize = 50;

/// `is_gateway` says whether the mail of a served domain leaves by SMTP.
pub(super) fn add(site: &Site<'_>, listeners: &Listeners<'_>, is_gateway: bool, flow: &mut Flow<'_>) {
    for (scope, via) in scopes(site, listeners, "header_checks") {
        let tables = scope.tables("header_checks", RULES);
        add_table(site, &tables, &via, via.roles(), flow);
    }

    // Postfix makes these edits after the milters, so they must not break a signature that one verifies.
    let has_milters = listeners.mx().is_some_and(|mx| !mx.scope.get("smtpd_milters").value.is_empty());
    let outgoing = site.main.get("smtp_header_checks");
    if is_gateway && has_milters && !outgoing.value.is_empty() {
        let note = "The rules leave incoming mail alone, because the milters would verify its \
                    signatures after the edits. Add mx to their listener, and verify with hooks \
                    that lack afterFlow.";
        flow.report.not_possible(&outgoing.origin, note);
    }
    let roles: &[&str] = if is_gateway && !has_milters { &[MX, SUBMISSION] } else { &[SUBMISSION] };
    let tables = site.main.tables("smtp_header_checks", RULES);
    add_table(site, &tables, &Via::default(), roles, flow);
}

/// Whether a line removes or replaces the Received field that Postfix writes for a user's mail.
fn hides_user(site: &Site<'_>, entry: &Entry) -> bool {
    let field = format!(
        "Received: from pc.example (pc.example [192.0.2.1]) (using TLSv1.3) (Authenticated \
         sender: user) by {} (Postfix) with ESMTPSA id 1 for <a@b.example>; Mon, 1 Jan 2024",
        site.main.get("myhostname").value
    );
    let is_edit = ["IGNORE", "STRIP", "REPLACE"].contains(&split(&entry.value).0.as_str());
    is_edit && entry.key.matches(&field)
}

fn add_table(site: &Site<'_>, tables: &Tables, via: &Via, roles: &[&str], flow: &mut Flow<'_>) {
    let mut rules = Vec::new();
    // For each field, the earlier lines and their effects. `None` matches every value.
    let mut earlier: HashMap<String, Vec<(Option<String>, Effect)>> = HashMap::new();
    for entry in tables.entries() {
        let origins = std::slice::from_ref(&entry.origin);
        let (word, _) = split(&entry.value);
        flow.report.uses(&entry.origin, &format!("header {word}"));
        let note = "Flow rules do not see the headers of attached messages or MIME parts, and \
                    take an empty field for a missing one. They add a field once, at the top.";
        flow.report.differs(&Origin::built_in("header checks"), note);
        if new_author(site, entry).is_some_and(|address| flow.common_sender.as_ref() == Some(&address)) {
            let note =
                "The rule that rewrites every sender writes this address into From too, and keeps the display name.";
            flow.report.differs(&entry.origin, note);
            continue;
        }
        let pattern = pattern(entry);
        if hides_user(site, entry) {
            let action = via.to_fields().with("hideClient", true);
            flow.add(origins, &[SUBMISSION], &Condition::default(), action);
            if word == "REPLACE" || !pattern.as_ref().is_some_and(HeaderPattern::matches_any_value) {
                let note = "A Flow rule hides every submitter's address in the relay's own \
                            Received field. No other field is changed.";
                flow.report.differs(&entry.origin, note);
                if word != "REPLACE" && pattern.as_ref().is_none_or(|p| p.names.len() > 1) {
                    let note = "Only the client in the relay's own Received field is hidden. Write \
                                a Flow rule with removeHeaders for the other fields.";
                    flow.not_possible(origins, note);
                }
                continue;
            }
            if roles.contains(&MX) {
                let note = "Flow rules. The relay's own Received field still names an \
                            unauthenticated client.";
                flow.report.differs(&entry.origin, note);
            }
        }
        let Some(pattern) = pattern else {
            let note = "The pattern is not of the form /^Name: …/. Write a Flow rule with header('Name').";
            flow.not_possible(origins, note);
            continue;
        };
        if pattern.is_prefix {
            let note = "Flow rules for exactly this name. Postfix also matches longer names.";
            flow.report.differs(&entry.origin, note);
        }
        let effect = Effect::of(&entry.value);
        for name in &pattern.names {
            let before = earlier.entry(name.to_ascii_lowercase()).or_default();
            if before.last().is_some_and(|(test, _)| test.is_none()) {
                flow.report.not_needed(&entry.origin, "An earlier line matches every such field.");
                continue;
            }
            if !pattern.matches_any_value() {
                let note = "A Flow rule. It sees the field decoded, whereas Postfix sees \
                            encoded-words, and it acts on all fields of that name.";
                flow.report.differs(&entry.origin, note);
            }
            if effect != Effect::Removal && name.eq_ignore_ascii_case("Received") {
                flow.report.differs(&entry.origin, "Flow rules do not see the relay's own Received field.");
            }
            let test = pattern.expression(name);
            let others: Vec<&String> = before
                .iter()
                .filter(|(_, other)| other.conflicts_with(effect))
                .flat_map(|(test, _)| test)
                .take(MAX_EXCLUDED)
                .collect();
            match action(site, entry, &pattern, name, flow) {
                Ok(Some(action)) => {
                    let is_removal = effect == Effect::Removal && pattern.matches_any_value();
                    let own = if is_removal { Condition::default() } else { Condition::test(&test) };
                    let when = others.iter().fold(own, |when, other| when.except(&Condition::test(*other)));
                    let rank = (effect != Effect::Removal, word == "PREPEND");
                    rules.push((rank, origins, when, action));
                }
                Ok(None) => flow.report.translated(&entry.origin, "The later rules for this field exclude it."),
                Err(why) => flow.not_possible(origins, why),
            }
            before.push(((!pattern.matches_any_value()).then_some(test), effect));
        }
    }
    // Postfix does not check the fields that its checks write, so removals have to act before additions.
    rules.sort_by_key(|(rank, ..)| *rank);
    for (_, origins, when, action) in rules {
        flow.add(origins, roles, &when, via.to_fields().and(action));
    }
}

/// Returns the fixed address of a line that replaces the From field.
fn new_author(site: &Site<'_>, entry: &Entry) -> Option<String> {
    let (word, text) = split(&entry.value);
    let (name, value) = text.split_once(':').filter(|_| word == "REPLACE")?;
    let address = value.rsplit('<').next()?.trim();
    site.qualify(address).filter(|_| name.eq_ignore_ascii_case("From") && !address.contains('$'))
}

fn pattern(entry: &Entry) -> Option<HeaderPattern> {
    let Key::Pattern(tests) = &entry.key else {
        return None;
    };
    let (own, guards) = tests.split_last()?;
    let pattern = HeaderPattern::parse(own)?;
    // An `if` that only names the field, to save time, changes nothing.
    let is_redundant = |guard| {
        HeaderPattern::parse(guard).is_some_and(|guard| {
            let is_named = |name: &String| guard.names.iter().any(|n| n.eq_ignore_ascii_case(name));
            guard.matches_any_value() && pattern.names.iter().all(is_named)
        })
    };
    guards.iter().all(is_redundant).then_some(pattern)
}

/// Splits a result into its action, in upper case, and the text after it.
fn split(result: &str) -> (String, &str) {
    let (word, text) = result.split_once([' ', '\t']).unwrap_or((result, ""));
    (word.to_ascii_uppercase(), text.trim())
}

/// What a line does to a field that it matches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Effect {
    Removal,
    Hold,
    Rejection,
    Other,
}

impl Effect {
    fn of(result: &str) -> Self {
        match split(result).0.as_str() {
            "IGNORE" | "STRIP" => Self::Removal,
            "HOLD" | "DISCARD" => Self::Hold,
            "REJECT" => Self::Rejection,
            _ => Self::Other,
        }
    }

    /// Whether it makes a difference if a line with the effect `later` acts on the field too.
    fn conflicts_with(self, later: Self) -> bool {
        self != later || self == Self::Other
    }
}

/// Returns the actions of the rule for a line, or `None` if the line leaves the field alone.
fn action(
    site: &Site<'_>,
    entry: &Entry,
    pattern: &HeaderPattern,
    name: &str,
    flow: &Flow<'_>,
) -> Result<Option<Fields>, &'static str> {
    let (word, text) = split(&entry.value);
    let remove = || Fields::default().with("removeHeaders", Value::list([name]));
    let add = |field: &str| -> Result<Fields, &'static str> {
        let (name, value) = field
            .split_once(':')
            .filter(|_| !field.contains('$'))
            .ok_or("A Flow rule adds only fixed text. Write one without $1, or use a hook.")?;
        Ok(Fields::default().with("addHeaders", Fields::default().with(name, value.trim())))
    };
    if name.to_ascii_lowercase().starts_with("content-") {
        return Err("Flow rules do not see the fields of MIME parts. Check attachments with a hook.");
    }
    let edits_some = !pattern.matches_any_value() && (Effect::of(&entry.value) == Effect::Removal || word == "REPLACE");
    if edits_some && name.eq_ignore_ascii_case("Received") {
        return Err("A Flow rule removes all Received fields or none: `removeHeaders: [Received]`.");
    }
    Ok(Some(match word.as_str() {
        "DUNNO" | "OK" | "WARN" | "INFO" => return Ok(None),
        "IGNORE" | "STRIP" => remove(),
        "PREPEND" => add(text)?,
        "REPLACE" => match subject_prefix(text).filter(|_| pattern.matches_any_value()) {
            Some(prefix) if name.eq_ignore_ascii_case("Subject") => {
                flow.report
                    .differs(&entry.origin, "A Flow rule. It does not repeat a prefix that the subject already has.");
                Fields::default().with("subjectPrefix", prefix)
            }
            _ => remove().and(add(text)?),
        },
        "BCC" => {
            let address = site.qualify(text).filter(|_| !text.contains('$'));
            let address = address.ok_or("A Flow rule needs one fixed, full address.")?;
            flow.copy_to(address)
        }
        "REJECT" => {
            // The reply has a status of its own, and no part of the field.
            let text = text.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.').trim();
            let is_fixed = !text.is_empty() && text.is_ascii() && !text.contains('$');
            Fields::default().with("reject", if is_fixed { text } else { "Message content rejected" })
        }
        "HOLD" | "DISCARD" => {
            if word == "DISCARD" {
                let note = "Sealane discards no mail, so the rule holds it. Write reject for hold to refuse it.";
                flow.report.not_possible(&entry.origin, note);
            }
            Fields::default().with("hold", if text.is_empty() { "header check" } else { text })
        }
        _ => return Err("Write a Flow rule with a route, or use a hook."),
    }))
}

/// Returns the prefix of a replacement such as `Subject: [EXTERN] $1`.
fn subject_prefix(replacement: &str) -> Option<String> {
    let (name, value) = replacement.split_once(':')?;
    let prefix = ["$1", "${1}", "$(1)"].iter().find_map(|end| value.strip_suffix(end))?;
    let is_fixed = name.eq_ignore_ascii_case("Subject") && !prefix.contains('$');
    is_fixed.then(|| format!("{} ", prefix.trim()))
}
