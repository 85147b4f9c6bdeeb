//! The patterns of regexp_table(5) and pcre_table(5), converted to the syntax of the crate `regex`,
//! which conditions in the policy use.
use regex::{Regex, RegexBuilder};

/// Maximum size of a compiled pattern in bytes, as in the policy.
const MAX_COMPILED_BYTES: usize = 1 << 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Dialect {
    Posix,
    Pcre,
}

/// A pattern that must match, or must not. It ignores letter case.
#[derive(Debug, Clone)]
pub(crate) struct Test {
    pub(crate) regex: Regex,
    pub(crate) is_negated: bool,
}

/// A pattern as it is written: `!/expression/flags`.
#[derive(Debug)]
pub(super) struct Written<'a> {
    pub(super) text: &'a str,
    expression: &'a str,
    flags: &'a str,
    is_negated: bool,
}

impl<'a> Written<'a> {
    /// Splits a line into its pattern and the rest.
    pub(super) fn split(line: &'a str) -> Option<(Self, &'a str)> {
        let body = line.trim_start_matches(['!', ' ', '\t']);
        let negations = line.get(..line.len() - body.len())?.matches('!').count();
        let delimiter = body.chars().next().filter(char::is_ascii_punctuation)?;
        let mut is_escaped = false;
        let (expression, rest) = body.strip_prefix(delimiter)?.split_once(|c| {
            let ends = c == delimiter && !is_escaped;
            is_escaped = c == '\\' && !is_escaped;
            ends
        })?;
        let (flags, rest) = rest.split_at(rest.find([' ', '\t']).unwrap_or(rest.len()));
        let written =
            Self { text: line.get(..line.len() - rest.len())?, expression, flags, is_negated: negations % 2 == 1 };
        Some((written, rest.trim_ascii()))
    }

    pub(super) fn compile(&self, dialect: Dialect) -> Result<Test, &'static str> {
        // `m` and `s` only affect line ends, and conditions see header fields unfolded.
        if self.flags.contains(|flag| !"ms".contains(flag)) {
            return Err("Conditions always ignore letter case, and have no flags for patterns.");
        }
        let regex = RegexBuilder::new(&convert(self.expression, dialect)?)
            .case_insensitive(true)
            .size_limit(MAX_COMPILED_BYTES)
            .build();
        let why = "The pattern is too large, or needs look-around or back-references.";
        Ok(Test { regex: regex.map_err(|_| why)?, is_negated: self.is_negated })
    }
}

/// Rewrites what the crate `regex` would read differently: its `\w` covers all of Unicode, and
/// `\`, `[`, `&` and `~` are special inside brackets.
fn convert(expression: &str, dialect: Dialect) -> Result<String, &'static str> {
    let mut out = String::new();
    let mut chars = expression.chars().peekable();
    let mut is_in_brackets = false;
    while let Some(c) = chars.next() {
        match c {
            '\\' if is_in_brackets && dialect == Dialect::Posix => out += r"\\",
            '\\' => match (chars.next(), dialect) {
                (Some('w'), _) => out += "[[:word:]]",
                (Some('W'), _) => out += "[[:^word:]]",
                (Some('d'), Dialect::Pcre) => out += "[0-9]",
                (Some(c @ ('<' | '>')), Dialect::Pcre) => out.push(c),
                (Some(c), Dialect::Posix) if c.is_alphabetic() && !"sSbB".contains(c) => {
                    return Err(r"A regexp: table has no escapes such as \d, which only pcre: has.");
                }
                (escaped, _) => out.extend(std::iter::once('\\').chain(escaped)),
            },
            '[' if !is_in_brackets => {
                is_in_brackets = true;
                out.push('[');
                out.extend(chars.next_if_eq(&'^'));
                out.extend(chars.next_if_eq(&']').map(|_| r"\]"));
            }
            '[' if chars.peek() == Some(&':') => {
                out.push('[');
                out.extend(chars.by_ref().take_while(|c| *c != ']'));
                out.push(']');
            }
            '[' | '&' | '~' if is_in_brackets => out.extend(['\\', c]),
            _ => {
                is_in_brackets &= c != ']';
                out.push(c);
            }
        }
    }
    Ok(out)
}
