//! The line formats of tables: postmap(1), regexp_table(5), pcre_table(5) and cidr_table(5).
use super::{
    Entry, Key, Test,
    pattern::{Dialect, Written},
    table::Table,
};
use crate::{
    alias_file::split_entry,
    networks,
    report::{Origin, Report},
};
use sealane_types::Network;

/// Maximum number of patterns in a table. Each is compiled, and each look-up tries all.
const MAX_PATTERNS: usize = 10_000;
/// Maximum nesting of `if` lines.
const MAX_DEPTH: usize = 10;

type Lines = [(usize, String)];
/// The left side of a line as it is written, its meaning or why it has none here, and the result.
type Split<'a, T> = (&'a str, Result<T, &'static str>, &'a str);

/// Builds a table, and enters each of its lines in the report.
pub(super) struct Reader<'a> {
    report: &'a Report,
    /// Returns the origin of a line, given its number and its key.
    place: &'a dyn Fn(usize, &str) -> Origin,
    pub(super) table: Table,
}

impl<'a> Reader<'a> {
    pub(super) fn new(report: &'a Report, place: &'a dyn Fn(usize, &str) -> Origin) -> Self {
        Self { report, place, table: Table::default() }
    }

    fn add(&mut self, origin: Origin, key: Key, value: &str) {
        self.report.expect(&origin);
        let value = value.to_owned();
        self.table.entries.push(Entry { origin, key, value });
    }

    /// Reports a line without quoting it, because it may be a stray password.
    fn malformed(&self, line: usize) {
        let note = "The line lacks a key or a value, so Postfix ignores it too. Separate them \
                    with plain spaces, or remove the line.";
        self.report.not_possible(&(self.place)(line, "(malformed)"), note);
    }

    pub(super) fn constant(&mut self, origin: Origin, value: &str) {
        self.add(origin, Key::Pattern(Vec::new()), value);
    }

    /// Reads lines whose key ends at one of `separators`. Of equal keys, the first counts.
    pub(super) fn indexed(&mut self, lines: &Lines, separators: &[char]) {
        for (line, text) in lines {
            let Some((key, value)) = split_entry(text, separators) else {
                self.malformed(*line);
                continue;
            };
            let origin = (self.place)(*line, key);
            let key = key.to_lowercase();
            if self.table.index.contains_key(&key) {
                let note = "An earlier line has the same key, so Postfix ignores it too.";
                self.report.not_needed(&origin, note);
                continue;
            }
            self.table.index.insert(key.clone(), self.table.entries.len());
            self.add(origin, Key::Exact(key), value);
        }
    }

    pub(super) fn patterns(&mut self, lines: &Lines, dialect: Dialect) {
        let mut count = 0;
        self.ordered(
            lines,
            |text| {
                let (written, rest) = Written::split(text)?;
                count += 1;
                let test = match count {
                    ..=MAX_PATTERNS => written.compile(dialect),
                    _ => Err("The table has too many patterns."),
                };
                Some((written.text, test, rest))
            },
            |tests: Vec<Test>| Key::Pattern(tests),
        );
    }

    pub(super) fn networks(&mut self, lines: &Lines) {
        // Postfix skips a rule without a result.
        let (lines, bare): (Vec<_>, Vec<_>) = lines.iter().cloned().partition(|(_, text)| {
            let text = text.trim_ascii();
            text.contains([' ', '\t']) || strip_keyword(text, "if").is_some() || strip_keyword(text, "endif").is_some()
        });
        bare.iter().for_each(|(line, _)| self.malformed(*line));
        self.ordered(
            &lines,
            |text| {
                let (key, rest) = text.split_once([' ', '\t']).unwrap_or((text, ""));
                let network = networks::parse(key.trim_start_matches('!'))?;
                let mut matched = vec![network];
                if key.starts_with('!') {
                    // A negated pattern matches only addresses of its own family.
                    let mut family = networks::all();
                    family.retain(|all| all.contains(network.base()));
                    matched = networks::subtract(&family, &matched);
                }
                Some((key, Ok(matched), rest.trim_ascii()))
            },
            |sets: Vec<Vec<Network>>| {
                let common = sets.into_iter().reduce(|a, b| networks::intersect(&a, &b));
                Key::Networks(common.unwrap_or_default())
            },
        );
    }

    /// Reads a table that is searched from the top, and may have `if` and `endif` lines.
    fn ordered<T: Clone>(
        &mut self,
        lines: &Lines,
        mut split: impl FnMut(&str) -> Option<Split<'_, T>>,
        join: impl Fn(Vec<T>) -> Key,
    ) {
        let mut guards: Vec<Result<T, &str>> = Vec::new();
        for (line, text) in lines {
            let text = text.trim_ascii();
            let note = "It applies to the lines of its block.";
            let guard = strip_keyword(text, "if");
            if strip_keyword(text, "endif").is_some() {
                guards.pop();
                self.report.translated(&(self.place)(*line, "endif"), note);
                continue;
            }
            let Some((key, test, value)) = split(guard.unwrap_or(text)) else {
                self.malformed(*line);
                continue;
            };
            if guard.is_some() {
                guards.push(test);
                let origin = (self.place)(*line, &format!("if {key}"));
                self.report.translated(&origin, note);
                continue;
            }
            let origin = (self.place)(*line, key);
            let tests = match guards.len() {
                ..=MAX_DEPTH => guards.iter().cloned().chain([test]).collect(),
                _ => Err("The line is inside too many if blocks."),
            };
            match tests {
                Ok(tests) => self.add(origin, join(tests), value),
                Err(why) => {
                    self.table.has_gaps = true;
                    let note = format!("{why} Simplify it, and import again.");
                    self.report.not_possible(&origin, &note);
                }
            }
        }
    }
}

fn strip_keyword<'a>(text: &'a str, keyword: &str) -> Option<&'a str> {
    let (word, rest) = text.split_at_checked(keyword.len())?;
    let is_keyword = word.eq_ignore_ascii_case(keyword) && !rest.starts_with(char::is_alphanumeric);
    is_keyword.then(|| rest.trim_ascii_start())
}
