//! Applies a hook's header changes. Unlike those of Flow rules, they refer to fields by position.
use super::super::flow::text;
use sealane_mail_checks::{Change, Operation, Value};
use sealane_message::{Field, Header};
use std::borrow::Cow;

/// The longest line that is written, in bytes. With a tab in front it is within the limit of RFC 5322
/// section 2.1.1.
const MAX_LINE_BYTES: usize = 997;

/// A field of the header that is being edited.
#[derive(Debug, Default)]
struct Entry<'a> {
    name: &'a [u8],
    /// The whole field. It is empty once the field has been removed.
    text: Cow<'a, [u8]>,
    malformed: Option<Field<'a>>,
}

/// A header with the changes so far.
#[derive(Debug)]
pub(super) struct Editor<'a> {
    /// The first entry is empty, and stands for our own Received field, which milters count.
    entries: Vec<Entry<'a>>,
    /// Whether the header came as ASCII. It then has to stay so, because the envelope says so.
    is_ascii: bool,
}

impl<'a> Editor<'a> {
    pub(super) fn new(header: &Header<'a>) -> Self {
        let entries = header.fields().map(|field| Entry {
            name: field.name(),
            text: field.raw().into(),
            malformed: field.is_malformed().then_some(field),
        });
        Self {
            entries: [Entry::default()].into_iter().chain(entries).collect(),
            is_ascii: header.as_bytes().is_ascii(),
        }
    }

    /// Makes a change whose name is a valid field name.
    pub(super) fn apply(&mut self, change: &'a Change) {
        let name = change.name.as_str();
        match &change.operation {
            Operation::Append(value) => self.insert(usize::MAX, name, value),
            Operation::Insert(index, value) => self.insert(*index, name, value),
            Operation::Replace(nth, value) => {
                let field = field(name, value, self.is_ascii);
                match select(self.entries.iter_mut(), name, *nth) {
                    Some(entry) => entry.text = field.into(),
                    None => self.insert(usize::MAX, name, value),
                }
            }
            Operation::Remove(nth) => remove(select(self.entries.iter_mut(), name, *nth)),
            Operation::RemoveFromEnd(nth) => {
                remove(select(self.entries.iter_mut().rev(), name, *nth));
            }
            Operation::RemoveAll => remove(self.entries.iter_mut().filter(|entry| {
                let resembles = |field: Field<'_>| field.value_if_resembles(name).is_some();
                entry.name.eq_ignore_ascii_case(name.as_bytes()) || entry.malformed.is_some_and(resembles)
            })),
        }
    }

    /// Adds a field, but never below a malformed line, where some programs begin the body.
    fn insert(&mut self, index: usize, name: &'a str, value: &Value) {
        let above = self.entries.iter().take(index);
        let index = above.take_while(|e| e.malformed.is_none()).count();
        let entry = Entry { name: name.as_bytes(), text: field(name, value, self.is_ascii).into(), malformed: None };
        self.entries.insert(index, entry);
    }

    /// Returns the edited header, without the empty line.
    pub(super) fn finish(self) -> Vec<u8> {
        let mut header = Vec::new();
        for entry in self.entries.iter().filter(|entry| !entry.text.is_empty()) {
            // The last field of a message that is sent by BDAT may lack its line end.
            if header.last().is_some_and(|byte| *byte != b'\n') {
                header.extend_from_slice(b"\r\n");
            }
            header.extend_from_slice(&entry.text);
        }
        header
    }
}

/// Returns the nth entry called `name`, or the next one if that has been removed.
///
/// Sendmail goes on counting removed fields and Postfix does not, so milters remove all fields of a
/// name either as 1, 2, 3, or as 1, 1, 1, or as 3, 2, 1. This way all three work.
fn select<'e, 'a>(
    entries: impl Iterator<Item = &'e mut Entry<'a>>,
    name: &str,
    nth: usize,
) -> Option<&'e mut Entry<'a>> {
    let named = entries.filter(|entry| entry.name.eq_ignore_ascii_case(name.as_bytes()));
    let mut from_nth = named.skip(nth.saturating_sub(1));
    from_nth.find(|entry| !entry.text.is_empty())
}

fn remove<'e, 'a: 'e>(entries: impl IntoIterator<Item = &'e mut Entry<'a>>) {
    for entry in entries {
        entry.text = Cow::default();
    }
}

/// Writes exactly one field, whatever `value` contains. A well-formed value keeps its bytes and its
/// folding, on which a DKIM signature may depend.
fn field(name: &str, value: &Value, must_be_ascii: bool) -> Vec<u8> {
    let encoded = |plain: &str| {
        let plain = plain.replace(char::is_control, " ");
        format!(" {}", text::encode(plain.trim())).into_bytes()
    };
    let value = match value {
        Value::Text(plain) => encoded(plain),
        Value::Raw(bytes) if must_be_ascii && !bytes.is_ascii() => encoded(&text::decode(bytes)),
        Value::Raw(bytes) => bytes.clone(),
    };
    let mut out = Vec::new();
    for line in [name.as_bytes(), b":", &value].concat().split(|b| *b == b'\n') {
        let line = line.strip_suffix(b"\r").unwrap_or(line).iter();
        let clean = |byte: &u8| {
            if matches!(byte, b'\r' | 0) { b' ' } else { *byte }
        };
        push_line(&line.map(clean).collect::<Vec<_>>(), &mut out);
    }
    out
}

/// Appends a line to the field in `out`, folded if it is too long. Every line but the first begins
/// with white space, and none is blank, so no line can begin another field or the body.
fn push_line(mut line: &[u8], out: &mut Vec<u8>) {
    let is_space = |byte: &u8| matches!(byte, b' ' | b'\t');
    while !line.is_empty() {
        let end = match line.get(..=MAX_LINE_BYTES) {
            Some(start) => start.iter().rposition(is_space).filter(|at| *at > 0),
            None => Some(line.len()),
        };
        let part;
        (part, line) = line.split_at(end.unwrap_or(MAX_LINE_BYTES));
        if part.trim_ascii().is_empty() {
            continue;
        }
        if !out.is_empty() && !part.first().is_some_and(is_space) {
            out.push(b'\t');
        }
        out.extend_from_slice(part);
        out.extend_from_slice(b"\r\n");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Operation::{Append, Insert, Remove, RemoveAll, RemoveFromEnd, Replace};
    use sealane_message::Edits;

    fn raw(value: &str) -> Value {
        Value::Raw(value.into())
    }

    /// Applies `operations` to the fields called X.
    fn edited(header: &str, operations: &[Operation]) -> String {
        let change = |operation: &Operation| Change { name: "X".into(), operation: operation.clone() };
        let changes: Vec<_> = operations.iter().map(change).collect();
        let mut editor = Editor::new(&Header::parse(header.as_bytes()));
        changes.iter().for_each(|change| editor.apply(change));
        String::from_utf8_lossy(&editor.finish()).replace("\r\n", "|")
    }

    #[test]
    fn fields_are_found_and_placed_as_milters_count_them() {
        let header = "x: 1\r\nA: a\r\nX: 2\r\n 2\r\nX: 3\r\n";
        let new = || raw(" n");
        for (operations, expected) in [
            (vec![Append(new())], "x: 1|A: a|X: 2| 2|X: 3|X: n|"),
            (vec![Insert(0, new())], "X: n|x: 1|A: a|X: 2| 2|X: 3|"),
            (vec![Insert(1, new())], "X: n|x: 1|A: a|X: 2| 2|X: 3|"),
            (vec![Insert(2, new())], "x: 1|X: n|A: a|X: 2| 2|X: 3|"),
            (vec![Insert(99, new())], "x: 1|A: a|X: 2| 2|X: 3|X: n|"),
            (vec![Replace(2, new())], "x: 1|A: a|X: n|X: 3|"),
            (vec![Replace(4, new())], "x: 1|A: a|X: 2| 2|X: 3|X: n|"),
            (vec![Remove(2), Remove(9)], "x: 1|A: a|X: 3|"),
            (vec![RemoveFromEnd(1)], "x: 1|A: a|X: 2| 2|"),
            (vec![Remove(1), Remove(2), Remove(3)], "A: a|"),
            (vec![Remove(1), Remove(1), Remove(1)], "A: a|"),
            (vec![Remove(3), Remove(2), Remove(1)], "A: a|"),
            (vec![RemoveAll, Replace(1, new())], "A: a|X: n|"),
        ] {
            assert_eq!(edited(header, &operations), expected, "{operations:?}");
        }
    }

    #[test]
    fn a_malformed_header_neither_hides_a_new_field_nor_saves_an_old_one() {
        let append = [Append(raw(" n"))];
        assert_eq!(edited("A: a\r\n?\r\nB: b\r\n", &append), "A: a|X: n|?|B: b|");
        assert_eq!(edited("A: a", &append), "A: a|X: n|");
        assert_eq!(edited("X\x0b: 1\r\nx : 2\r\nA: a\r\n", &[RemoveAll]), "A: a|");
    }

    #[test]
    fn no_value_makes_more_than_one_field() {
        for (value, expected) in [
            (raw("a\n\tb\r\n c "), "X:a|\tb| c |"),
            (raw(" a\r\nBcc: b\n\n \nbody\n"), "X: a|\tBcc: b|\tbody|"),
            (raw(" a\rBcc: b\0"), "X: a Bcc: b |"),
            (raw(" \u{e4}\n b"), "X: =?UTF-8?B?w6Q=?= b|"),
            (Value::Text("a\r\nBcc: b".into()), "X: a  Bcc: b|"),
            (Value::Text("\u{e4}".into()), "X: =?UTF-8?B?w6Q=?=|"),
        ] {
            assert_eq!(edited("", &[Append(value)]), expected);
        }
        let kept = edited("A: \u{e4}\r\n", &[Append(raw(" \u{e4}"))]);
        assert_eq!(kept, "A: \u{e4}|X: \u{e4}|");
    }

    #[test]
    fn a_long_line_is_folded_without_losing_text() {
        for value in ["x".repeat(5000), "word ".repeat(900), " ".repeat(3000) + "x"] {
            let field = field("X", &raw(&value), true);
            assert!(Edits::default().prepend(&field).is_ok(), "one valid field");
            let field = String::from_utf8_lossy(&field);
            assert!(field.lines().all(|l| l.len() <= 998 && !l.trim().is_empty()));
            let visible = |text: &str| text.split_whitespace().collect::<String>();
            assert_eq!(visible(&field), format!("X:{}", visible(&value)));
        }
    }
}
