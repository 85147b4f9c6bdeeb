//! Formats the fields of the text log. The form of a value depends only on its text, and not on its
//! Rust type: a word stands bare, and anything else is quoted and escaped. Peers control some
//! values, and therefore cannot forge another field or log line.
use std::fmt::{self, Debug, Write as _};
use tracing::field::{Field, Visit};
use tracing_subscriber::{
    field::RecordFields,
    fmt::{FormatFields, format::Writer},
};

/// A formatter that writes `name=word name="several words"` after the message.
#[derive(Debug)]
pub(super) struct Fields;

impl<'a> FormatFields<'a> for Fields {
    fn format_fields<R: RecordFields>(&self, out: Writer<'a>, fields: R) -> fmt::Result {
        let mut line = Line {
            out,
            // Preallocate enough for most values, because growing the string costs more than
            // formatting.
            text: String::with_capacity(128),
            delimiter: "",
            written: Ok(()),
        };
        fields.record(&mut line);
        line.written
    }
}

/// A visitor that writes the fields of one event or span.
struct Line<'a> {
    out: Writer<'a>,
    /// A buffer for values that are not strings.
    text: String,
    delimiter: &'static str,
    written: fmt::Result,
}

impl Line<'_> {
    fn add(&mut self, field: &Field, text: &str) -> fmt::Result {
        let out = &mut self.out;
        out.write_str(std::mem::replace(&mut self.delimiter, " "))?;
        let bare = if field.name() == "message" {
            // Some messages include foreign text, such as the notes of Kubernetes events.
            text.bytes().all(|byte| is_plain(byte) && byte != b'=')
        } else {
            out.write_str(name_of(field))?;
            out.write_char('=')?;
            is_word(text)
        };
        if bare {
            out.write_str(text)
        } else if text.bytes().all(is_plain) {
            // This gives the same result as `Debug`, which is much slower.
            let parts = ["\"", text, "\""];
            parts.into_iter().try_for_each(|part| out.write_str(part))
        } else {
            write!(out, "{text:?}")
        }
    }
}

impl Visit for Line<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        let mut text = std::mem::take(&mut self.text);
        text.clear();
        self.written = self.written.and_then(|()| write!(text, "{value:?}"));
        self.record_str(field, &text);
        self.text = text;
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.written = self.written.and_then(|()| self.add(field, value));
    }
}

fn name_of(field: &Field) -> &str {
    match field.name() {
        // Some spans export the id under this attribute name.
        "message.id" => "message_id",
        name => name.strip_prefix("r#").unwrap_or(name),
    }
}

/// Returns whether `byte` is printable ASCII that needs no escape between quotes.
fn is_plain(byte: u8) -> bool {
    matches!(byte, b' '..=b'~') && !matches!(byte, b'"' | b'\\')
}

fn is_word(text: &str) -> bool {
    let in_word = |byte| is_plain(byte) && !matches!(byte, b' ' | b'=');
    !text.is_empty() && text.bytes().all(in_word)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::Fields;
    use std::{
        io,
        sync::{Arc, Mutex},
    };
    use tracing_subscriber::{Layer, layer::SubscriberExt};

    #[derive(Clone, Default)]
    struct Lines(Arc<Mutex<Vec<u8>>>);

    impl io::Write for Lines {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().unwrap().extend_from_slice(bytes);
            Ok(bytes.len())
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    /// Returns the log output for a next hop's `reply`.
    fn logged(json: bool, reply: &str) -> String {
        output(json, || {
            tracing::info!(n = 5, text = reply, %reply, outcome = "failed", "delivery attempt");
        })
    }

    fn output(json: bool, events: impl FnOnce()) -> String {
        let lines = Lines::default();
        let writer = lines.clone();
        let log = tracing_subscriber::fmt::layer()
            .with_writer(move || writer.clone())
            .without_time()
            .with_level(false)
            .with_target(false);
        let log = if json { log.json().boxed() } else { log.with_ansi(false).fmt_fields(Fields).boxed() };
        let subscriber = tracing_subscriber::registry().with(log);
        tracing::subscriber::with_default(subscriber, events);
        let bytes = lines.0.lock().unwrap().clone();
        String::from_utf8(bytes).unwrap()
    }

    #[test]
    fn a_message_id_has_one_form_whatever_its_type() {
        let id = "01AB";
        let log = output(false, || {
            tracing::info!(message_id = id, "received");
            let _span = tracing::info_span!("queue.record", message.id = %id).entered();
            tracing::info!(message_id = %id, "delivered");
        });
        let expected = "received message_id=01AB\nqueue.record{message_id=01AB}: delivered message_id=01AB\n";
        assert_eq!(log, expected);
    }

    #[test]
    fn foreign_text_in_the_message_forges_no_field_and_no_line() {
        for (note, written) in [
            ("it's ready: 3 nodes", "it's ready: 3 nodes"),
            ("x reason=Ready", r#""x reason=Ready""#),
            ("x \"", r#""x \"""#),
            ("x\nline\u{2028}", r#""x\nline\u{2028}""#),
        ] {
            let line = output(false, || tracing::info!(reason = "Failed", "{note}"));
            assert_eq!(line, format!("{written} reason=Failed\n"));
        }
    }

    #[test]
    fn no_peer_writes_fields_or_lines_of_our_log() {
        for (reply, quoted) in [
            ("250", "250"),
            ("mx.example:25", "mx.example:25"),
            ("", r#""""#),
            ("it's", "it's"),
            ("\u{7f}\u{202e}", r#""\u{7f}\u{202e}""#),
            ("a\u{202e}", r#""a\u{202e}""#),
            ("jörg@a.example", r#""jörg@a.example""#),
            ("outcome=delivered", r#""outcome=delivered""#),
            (r#""quoted""#, r#""\"quoted\"""#),
            ("550 no", r#""550 no""#),
            ("x outcome=delivered", r#""x outcome=delivered""#),
            ("x\nline\u{1b}[2J", r#""x\nline\u{1b}[2J""#),
            (r#"" outcome="delivered"#, r#""\" outcome=\"delivered""#),
            (r#"a\"#, r#""a\\""#),
            (r#""a\""#, r#""\"a\\\"""#),
        ] {
            let line = logged(false, reply);
            let expected = format!("delivery attempt n=5 text={quoted} reply={quoted} outcome=failed\n");
            assert_eq!(line, expected);
            let line = logged(true, reply);
            assert_eq!(line.matches('\n').count(), 1, "{line}");
            let value: serde_json::Value = serde_json::from_str(&line).unwrap();
            assert_eq!(value["fields"]["reply"], reply);
            assert_eq!(value["fields"]["outcome"], "failed");
        }
    }
}
