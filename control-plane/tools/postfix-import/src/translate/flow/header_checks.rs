//! Translates header_checks(5).
use super::{ALL_MAIL, Flow, header_pattern::HeaderPattern};
use crate::{
    config::{Entry, Key, Scope, Tables},
    translate::{
        listeners::{Listener, Listeners, SUBMISSION},
        matching::Condition,
        site::Site,
    },
    yaml::{Fields, Value},
};
use std::collections::HashMap;

/// Maximum number of earlier lines about the same field that a rule excludes. More would not fit.
const MAX_EXCLUDED: usize = 50;

pub(super) fn add(site: &Site<'_>, listeners: &Listeners<'_>, flow: &mut Flow<'_>) {
    fn cleanup<'a>(listener: &Listener<'a>) -> Scope<'a> {
        let scope = listener.scope;
        let name = scope.take(
            "cleanup_service_name",
            "Its header_checks become Flow rules.",
        );
        scope.of(scope.postfix.service(&name.value))
    }
    // What applies on port 25 also applies to the submitters that relay there.
    let common = listeners.mx().map_or(site.main, cleanup);
    let mut seen = Vec::new();
    let sources = [
        (common, "header_checks", ALL_MAIL),
        (site.main, "smtp_header_checks", ALL_MAIL),
    ];
    let submission = listeners
        .submission()
        .map(|l| (cleanup(l), "header_checks", &[SUBMISSION][..]));
    for (scope, name, listeners) in sources.into_iter().chain(submission) {
        let tables = scope.tables(
            name,
            "Flow rules. They see the fields decoded and unfolded.",
        );
        let value = scope.get(name).value;
        if !seen.contains(&value) {
            seen.push(value);
            add_table(site, &tables, listeners, flow);
        }
    }
}

fn add_table(site: &Site<'_>, tables: &Tables, listeners: &[&str], flow: &mut Flow<'_>) {
    // For each field, the earlier lines and their effects. `None` matches every value.
    let mut earlier: HashMap<String, Vec<(Option<String>, Effect)>> = HashMap::new();
    for entry in tables.entries() {
        let origins = std::slice::from_ref(&entry.origin);
        let Some(pattern) = pattern(entry) else {
            let note =
                "The pattern is not of the form /^Name: …/. Write a Flow rule with header('Name').";
            flow.not_possible(origins, note);
            continue;
        };
        let effect = Effect::of(&entry.value);
        for name in &pattern.names {
            let before = earlier.entry(name.to_ascii_lowercase()).or_default();
            if before.last().is_some_and(|(test, _)| test.is_none()) {
                flow.report
                    .not_needed(&entry.origin, "An earlier line matches every such field.");
                continue;
            }
            let test = pattern.expression(name);
            let others = before
                .iter()
                .filter(|(_, other)| other.conflicts_with(effect));
            let others: Vec<&String> = others
                .flat_map(|(test, _)| test)
                .take(MAX_EXCLUDED)
                .collect();
            match action(site, entry, &pattern, name, flow) {
                Ok(Some(action)) => {
                    let is_removal = effect == Effect::Removal && pattern.matches_any_value();
                    let own = if is_removal {
                        Condition::default()
                    } else {
                        Condition::test(&test)
                    };
                    let when = others
                        .iter()
                        .fold(own, |when, other| when.except(&Condition::test(*other)));
                    flow.add(origins, listeners, &when, action);
                }
                Ok(None) => flow
                    .report
                    .translated(&entry.origin, "The later rules for this field exclude it."),
                Err(why) => flow.not_possible(origins, why),
            }
            before.push(((!pattern.matches_any_value()).then_some(test), effect));
        }
    }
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
    Other,
}

impl Effect {
    fn of(result: &str) -> Self {
        match split(result).0.as_str() {
            "IGNORE" | "STRIP" => Self::Removal,
            "HOLD" | "REJECT" | "DISCARD" => Self::Hold,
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
        return Err(
            "Flow rules do not see the fields of MIME parts. Check attachments with a hook.",
        );
    }
    let edits_some = !pattern.matches_any_value()
        && (Effect::of(&entry.value) == Effect::Removal || word == "REPLACE");
    if edits_some && name.eq_ignore_ascii_case("Received") {
        return Err(
            "A Flow rule removes all Received fields or none: `removeHeaders: [Received]`.",
        );
    }
    Ok(Some(match word.as_str() {
        "DUNNO" | "OK" | "WARN" | "INFO" => return Ok(None),
        "IGNORE" | "STRIP" => remove(),
        "PREPEND" => add(text)?,
        "REPLACE" => match subject_prefix(text).filter(|_| pattern.matches_any_value()) {
            Some(prefix) if name.eq_ignore_ascii_case("Subject") => {
                Fields::default().with("subjectPrefix", prefix)
            }
            _ => remove().and(add(text)?),
        },
        "BCC" => {
            let address = site.qualify(text).filter(|_| !text.contains('$'));
            let address = address.ok_or("A Flow rule needs one fixed, full address.")?;
            Fields::default().with("copyTo", Value::list([address]))
        }
        "HOLD" | "REJECT" | "DISCARD" => {
            if word != "HOLD" {
                let note =
                    "Flow rules refuse no mail, so the rule holds it. To refuse it, use a hook.";
                flow.report.not_possible(&entry.origin, note);
            }
            Fields::default().with(
                "hold",
                if text.is_empty() {
                    "header check"
                } else {
                    text
                },
            )
        }
        _ => return Err("Write a Flow rule with a route, or use a hook."),
    }))
}

/// Returns the prefix of a replacement such as `Subject: [EXTERN] $1`.
fn subject_prefix(replacement: &str) -> Option<String> {
    let (name, value) = replacement.split_once(':')?;
    let prefix = ["$1", "${1}", "$(1)"]
        .iter()
        .find_map(|end| value.strip_suffix(end))?;
    let is_fixed = name.eq_ignore_ascii_case("Subject") && !prefix.contains('$');
    is_fixed.then(|| format!("{} ", prefix.trim()))
}
