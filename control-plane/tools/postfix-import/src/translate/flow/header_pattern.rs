//! Splits a pattern of header_checks(5), which sees a whole line, into the field names and a test
//! of the value, which is what a Flow rule sees.
use crate::{config::Test, translate::matching::literal};
use regex::Regex;

/// The ways to write the white space after the colon.
const SPACES: [&str; 6] = [r"\s", "[[:space:]]", "[[:blank:]]", r"[ \t]", r"\ ", " "];

#[derive(Debug)]
pub(super) struct HeaderPattern {
    pub(super) names: Vec<String>,
    /// Whether the pattern has no colon, and so also matches longer names.
    pub(super) is_prefix: bool,
    /// What must match the start of the value. It is empty if any value does.
    value: String,
    /// Whether `value` also has to match the space after the colon.
    includes_space: bool,
}

impl HeaderPattern {
    /// Understands `^Name`, `^Name:…` and `^(One|Another):…`.
    pub(super) fn parse(test: &Test) -> Option<Self> {
        let pattern = test.regex.as_str().strip_prefix('^').filter(|_| !test.is_negated)?;
        let pattern = pattern.strip_prefix(r"\s*").unwrap_or(pattern);
        let is_prefix = !pattern.contains([':', '|']) && !pattern.ends_with('-');
        let (names, rest) = match pattern.strip_prefix('(') {
            None if is_prefix => (pattern, ""),
            Some(group) => group.trim_start_matches("?:").split_once("):")?,
            None => pattern.split_once(':').filter(|(name, _)| !name.contains('|'))?,
        };
        let names = expand_names(names);
        let is_name =
            |name: &String| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
        if !names.iter().all(is_name) || has_alternatives(rest) {
            return None;
        }
        let after_space = SPACES.iter().find_map(|space| rest.strip_prefix(space));
        let value = after_space.map_or(rest, |value| value.trim_start_matches(['*', '+', '?']));
        let is_any = ["", ".*", "(.*)", ".+", "(.+)"].contains(&value.trim_end_matches('$')) && value != "$";
        let skips_space = value.strip_prefix(".*").is_some_and(|v| v.starts_with(char::is_alphanumeric));
        Some(Self {
            names,
            is_prefix,
            value: if is_any { "" } else { value }.to_owned(),
            includes_space: after_space.is_none() && !skips_space,
        })
    }

    pub(super) fn matches_any_value(&self) -> bool {
        self.value.is_empty()
    }

    /// Returns the condition, in CEL, that the message has a field `name` that matches.
    pub(super) fn expression(&self, name: &str) -> String {
        let field = format!("header({})", literal(name));
        let is_present = format!("{field} != ''");
        if self.matches_any_value() {
            return is_present;
        }
        let pattern = format!("^{}", self.value);
        let (text, when_missing) = if self.includes_space { (format!("(' ' + {field})"), " ") } else { (field, "") };
        let test = format!("{text}.matches({})", literal(&pattern));
        if Regex::new(&pattern).is_ok_and(|regex| regex.is_match(when_missing)) {
            format!("{is_present} && {test}")
        } else {
            test
        }
    }
}

/// Returns the names in `A|X-(B|C)`. Any other group leaves its parentheses in the result.
fn expand_names(pattern: &str) -> Vec<String> {
    let mut depth = 0_i32;
    let alternatives = pattern.split(|c: char| {
        depth += i32::from(c == '(') - i32::from(c == ')');
        c == '|' && depth == 0
    });
    let mut names = Vec::new();
    for alternative in alternatives {
        let group = alternative.strip_suffix(')').and_then(|text| text.split_once('('));
        let (prefix, endings) = group.unwrap_or(("", alternative));
        for ending in endings.split('|') {
            names.push(format!("{prefix}{ending}").replace(r"\-", "-"));
        }
    }
    names
}

/// Whether a pattern has a `|` outside all parentheses.
fn has_alternatives(pattern: &str) -> bool {
    let mut depth = 0_i32;
    let mut is_escaped = false;
    pattern.chars().any(|c| {
        let is_special = !is_escaped;
        is_escaped = is_special && c == '\\';
        depth += i32::from(is_special && c == '(') - i32::from(is_special && c == ')');
        is_special && c == '|' && depth <= 0
    })
}
