//! One rule of the classifier.
use super::{Facts, Stage, Verdict, prose::Prose};
use crate::EnhancedStatus;

/// The pattern for a reply without a code, or without an enhanced status.
const NONE: &str = "none";

/// The conditions on a reply, and the verdict if all hold. An empty list is no condition, and of any
/// other list one entry has to match.
#[derive(Debug)]
pub struct Rule<'a, S = &'a str> {
    /// The stages of the session.
    pub stages: &'a [Stage],
    /// [Patterns](is_code_pattern) for the reply code.
    pub codes: &'a [S],
    /// [Patterns](is_status_pattern) for the enhanced status.
    pub statuses: &'a [S],
    /// [Phrases](super::is_phrase) of which one must occur.
    pub words: &'a [S],
    /// Phrases of which none may occur.
    pub unless: &'a [S],
    /// The result.
    pub verdict: Verdict,
}

impl<S: AsRef<str>> Rule<'_, S> {
    pub(super) fn matches(&self, facts: &Facts<'_>, prose: &Prose) -> bool {
        let fits_code = |pattern: &S| code_matches(pattern.as_ref(), facts.code);
        let fits_status = |pattern: &S| status_matches(pattern.as_ref(), facts.status);
        (self.stages.is_empty() || self.stages.contains(&facts.stage))
            && (self.codes.is_empty() || self.codes.iter().any(fits_code))
            && (self.statuses.is_empty() || self.statuses.iter().any(fits_status))
            && prose.has_any_if_given(self.words)
            && !prose.has_any(self.unless)
    }
}

/// Whether this is `none`, or the code of a failure in which `x` stands for any digit, as in `5xx`.
pub fn is_code_pattern(pattern: &str) -> bool {
    let is_digit = |b: &u8| b.is_ascii_digit() || *b == b'x';
    pattern == NONE || matches!(pattern.as_bytes(), [b'4' | b'5' | b'x', b, c] if is_digit(b) && is_digit(c))
}

/// Whether this is `none`, or the enhanced status of a failure in which `x` stands for any number, as
/// in `4.7.x`.
pub fn is_status_pattern(pattern: &str) -> bool {
    let is_number =
        |part: &str| part == "x" || (1..=3).contains(&part.len()) && part.bytes().all(|b| b.is_ascii_digit());
    let parts: Vec<&str> = pattern.splitn(4, '.').collect();
    pattern == NONE || matches!(parts[..], ["4" | "5" | "x", b, c] if is_number(b) && is_number(c))
}

fn code_matches(pattern: &str, code: u32) -> bool {
    if pattern == NONE || code == 0 {
        return pattern == NONE && code == 0;
    }
    let mut digits = pattern.chars().zip([code / 100, code / 10 % 10, code % 10]);
    digits.all(|(wanted, digit)| wanted == 'x' || wanted.to_digit(10) == Some(digit))
}

fn status_matches(pattern: &str, status: Option<EnhancedStatus>) -> bool {
    let Some(EnhancedStatus(class, subject, detail)) = status else {
        return pattern == NONE;
    };
    let mut parts = pattern.split('.').zip([class.into(), subject, detail]);
    parts.all(|(wanted, number)| wanted == "x" || wanted.parse() == Ok(number))
}
