//! The documents of a file (YAML 1.2.2 section 9).
use crate::{YamlError, errors, keys, line_of};
use serde::de::DeserializeOwned;

/// One document of a YAML file, with its position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Document<'a> {
    /// The document's text, including its markers and the directives and comments before it.
    text: &'a str,
    /// The number of lines in the file before `text`.
    above: u64,
    /// The line of the document's first content in the file, counted from 1.
    line: u64,
}

impl Document<'_> {
    /// Deserialises the document. Line numbers in errors refer to the whole file.
    pub fn parse<T: DeserializeOwned>(&self) -> Result<T, YamlError> {
        errors::parse(self.text)
            .map_err(|e| YamlError { line: Some(e.line.map_or(self.line, |n| n + self.above)), ..e })
    }

    /// Returns the line of the document's first content in the file, counted from 1.
    pub fn line(&self) -> u64 {
        self.line
    }

    /// Returns the value of a top-level `key: value` line without parsing the document. It is used
    /// to name an unparsable document in an error.
    pub fn peek_value(&self, key: &str) -> Option<&str> {
        let mut values = self
            .text
            .lines()
            .filter_map(|line| {
                let value = line.strip_prefix(key)?.strip_prefix(": ")?;
                value.split(" #").next()
            })
            .map(|v| v.trim().trim_matches(['"', '\'']));
        values.next().filter(|value| !value.is_empty())
    }

    /// Returns a fault for each value that YAML reads as something else because it lacks quotes, such as
    /// `password: !secret`. The document may parse all the same. No fault quotes the value.
    pub fn unquoted_values(&self) -> impl Iterator<Item = YamlError> {
        let lines = (self.above + 1..).zip(self.text.lines());
        let suspects = lines.filter(|(_, line)| line.contains(['!', '&', '#']));
        suspects.flat_map(|(number, line)| {
            keys::unquoted(line).map(move |(key, first)| YamlError {
                line: Some(number),
                field: Some(key.to_owned()),
                reason: format!(
                    "YAML drops text that begins with {first}: put the whole value in quotes, as in {key}: \"{first}…\""
                ),
            })
        })
    }

    /// Whether the text contains `value` in quotes, which shows that it is meant literally.
    pub fn quotes(&self, value: &str) -> bool {
        let single = format!("'{}'", value.replace('\'', "''"));
        self.text.contains(&single) || self.text.contains(&format!("{value:?}"))
    }

    /// Returns the line in the file of a dotted `field`, or the document's line if it is not found.
    pub fn line_of(&self, field: &str) -> u64 {
        line_of(self.text, field).map_or(self.line, |n| n + self.above)
    }
}

/// Splits a file into its documents, and omits the empty ones.
pub fn documents(text: &str) -> Vec<Document<'_>> {
    let mut found = Vec::new();
    // The byte offset of the current document, and the number of lines before it.
    let mut begin = 0;
    let mut above = 0;
    // The current document's first line with content.
    let mut line = None;
    let mut opened = false;
    let mut at = 0;
    let mut next = |begin: usize, end: usize, above: u64, line: Option<u64>| {
        if let (Some(line), Some(text)) = (line, text.get(begin..end)) {
            found.push(Document { text, above, line });
        }
    };
    for (n, whole) in (0u64..).zip(text.split_inclusive('\n')) {
        let end = at + whole.len();
        match marker(whole) {
            Some(("---", rest)) => {
                if opened || line.is_some() {
                    next(begin, at, above, line);
                    begin = at;
                    above = n;
                }
                opened = true;
                line = has_content(rest).then_some(n + 1);
            }
            Some(_) => {
                next(begin, end, above, line);
                begin = end;
                above = n + 1;
                line = None;
                opened = false;
            }
            None => {
                let directive = whole.starts_with('%') && !opened;
                if line.is_none() && has_content(whole) && !directive {
                    line = Some(n + 1);
                }
            }
        }
        at = end;
    }
    next(begin, at, above, line);
    found
}

/// Splits a leading `---` or `...` marker from the rest of its line.
fn marker(line: &str) -> Option<(&str, &str)> {
    let (marker, rest) = line.split_at_checked(3)?;
    let alone = rest.is_empty() || rest.starts_with([' ', '\t', '\n']);
    (alone && matches!(marker, "---" | "...")).then_some((marker, rest))
}

fn has_content(line: &str) -> bool {
    let line = line.trim();
    !line.is_empty() && !line.starts_with('#')
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Line and text of each document.
    fn read(text: &str) -> Vec<(u64, String)> {
        let value = |d: &Document<'_>| match d.parse::<String>() {
            Ok(value) => value,
            Err(e) => e.to_string(),
        };
        documents(text).iter().map(|d| (d.line, value(d))).collect()
    }

    #[test]
    fn markers_comments_and_directives_are_no_documents() {
        let one = |line: u64| vec![(line, "a".to_owned())];
        for (text, line) in [
            ("a", 1),
            ("a\n", 1),
            ("---\na\n", 2),
            ("--- a\n", 1),
            ("--- # new\na\n", 2),
            ("# comment\n\n---\na\n", 4),
            ("%YAML 1.2\n---\na\n", 3),
            ("%YAML 1.2\n# comment\n---\na\n...\n", 4),
            ("---\n---\na\n---\n", 3),
            ("...\na\n...\n...\n# end\n", 2),
            ("a\n---\n# nothing\n", 1),
        ] {
            assert_eq!(read(text), one(line), "{text:?}");
        }
        for text in ["", "\n", "# a\n", "---\n", "...\n", "%YAML 1.2\n---\n...\n"] {
            assert_eq!(read(text), [], "{text:?}");
        }
    }

    #[test]
    fn documents_are_parted_by_whole_markers() {
        let text = "a\n---\nb\n...\n%YAML 1.2\n---\nc\n--- |\n  --- d\n  ...\n";
        let all = [(1, "a"), (3, "b"), (7, "c"), (8, "--- d\n...\n")];
        assert_eq!(read(text), all.map(|(n, t)| (n, t.to_owned())));
        assert_eq!(read("----\n"), [(1, "----".to_owned())]);
        assert_eq!(read("---a\n"), [(1, "---a".to_owned())]);
    }

    #[test]
    fn a_key_is_seen_where_the_document_cannot_be_read() {
        let text = "---\n# name: a\nx: { name: b }\nname: 'c d'  # e\nbad: [\n";
        let seen = |key| documents(text).iter().find_map(|d| d.peek_value(key).map(str::to_owned));
        assert_eq!(seen("name").as_deref(), Some("c d"));
        assert_eq!(seen("kind"), None);
    }

    #[test]
    fn a_value_in_quotes_is_known_from_a_plain_one() {
        let text = "- a b\n- 'c d'\n- \"e \\\"f\\\"\"\n- 'o''brien x'\n";
        let all = documents(text);
        let quoted = |value| all.iter().any(|d| d.quotes(value));
        assert!(quoted("c d") && quoted("e \"f\"") && quoted("o'brien x"));
        assert!(!quoted("a b") && !quoted("c"));
    }

    #[test]
    fn lines_are_those_of_the_file() {
        let text = "# one\na: 1\n---\n# two\nb:\n  c: 1\n";
        let all = documents(text);
        assert_eq!(all.len(), 2);
        let lines = |field: &str| all.iter().map(|d| d.line_of(field)).collect::<Vec<_>>();
        assert_eq!(lines("b.c"), [2, 6]);
        assert_eq!(lines("a"), [2, 5]);
        let wrong = all.iter().map(|d| d.parse::<u8>().map_err(|e| e.line));
        assert!(wrong.eq([Err(Some(2)), Err(Some(5))]));
    }
}
