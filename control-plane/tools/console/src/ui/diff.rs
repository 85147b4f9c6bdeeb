//! The difference between two texts.
use askama::{Template, filters::HtmlSafe};
use similar::{Change, ChangeTag, TextDiff};
use std::time::Duration;

/// Unchanged lines that are shown before and after a change.
const CONTEXT_LINES: usize = 3;
/// After this time the search settles for a difference that is longer than necessary.
const SEARCH_TIMEOUT: Duration = Duration::from_millis(200);

/// A unified diff by lines.
#[derive(Debug, Template)]
#[template(path = "ui/diff.html")]
pub struct Diff {
    hunks: Vec<Vec<Line>>,
}

#[derive(Debug)]
struct Line {
    class: &'static str,
    sign: &'static str,
    /// The line's number in the old text, or nothing if it was added.
    old: String,
    /// The line's number in the new text, or nothing if it was removed.
    new: String,
    text: String,
}

impl Diff {
    pub fn new(old: &str, new: &str) -> Self {
        let mut config = TextDiff::configure();
        let diff = config.timeout(SEARCH_TIMEOUT).diff_lines(old, new);
        let mut hunks = Vec::new();
        for operations in diff.grouped_ops(CONTEXT_LINES) {
            let mut lines = Vec::new();
            for operation in &operations {
                lines.extend(diff.iter_changes(operation).map(|change| line(&change)));
            }
            hunks.push(lines);
        }
        Self { hunks }
    }
}

impl HtmlSafe for Diff {}

fn line(change: &Change<&str>) -> Line {
    let (class, sign) = match change.tag() {
        ChangeTag::Equal => ("unchanged", ""),
        ChangeTag::Delete => ("removed", "-"),
        ChangeTag::Insert => ("added", "+"),
    };
    let number = |index: Option<usize>| index.map_or_else(String::new, |i| (i + 1).to_string());
    Line {
        class,
        sign,
        old: number(change.old_index()),
        new: number(change.new_index()),
        text: change.value().trim_end_matches(['\r', '\n']).to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_shown_with_its_line_numbers_and_three_lines_around_it() {
        let diff = Diff::new("a\nb\nc\nd\ne\n", "a\nb\nc\nd\nE\n");
        let lines = diff.hunks.iter().flatten().map(|l| format!("{}|{}|{}{}", l.old, l.new, l.sign, l.text));
        let expected = ["2|2|b", "3|3|c", "4|4|d", "5||-e", "|5|+E"];
        assert_eq!(lines.collect::<Vec<_>>(), expected);
        let same = Diff::new("a\n", "a\n").to_string();
        assert!(same.contains("There is no difference"));
    }
}
