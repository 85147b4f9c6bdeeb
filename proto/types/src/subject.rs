//! Normalises the text of a Subject field for the history.
use crate::address::is_hidden;

/// Maximum bytes of a subject that are kept.
pub const MAX_SUBJECT_BYTES: usize = 250;

/// Returns a decoded subject as it is recorded and searched for: with single spaces between its
/// words, and cut to [`MAX_SUBJECT_BYTES`]. Control characters become spaces, and invisible ones are
/// removed, because they could act on a terminal or disguise the text beside them.
pub fn subject_text(decoded: &str) -> String {
    let mut text = String::new();
    let mut follows_space = false;
    for c in decoded.chars() {
        if c.is_whitespace() || c.is_control() {
            follows_space = !text.is_empty();
        } else if c == char::REPLACEMENT_CHARACTER || !is_hidden(c) {
            if text.len() + usize::from(follows_space) + c.len_utf8() > MAX_SUBJECT_BYTES {
                break;
            }
            if std::mem::take(&mut follows_space) {
                text.push(' ');
            }
            text.push(c);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subject_is_one_bounded_line_of_visible_text() {
        for (given, expected) in [
            ("  Grüße\r\n\taus  Köln ", "Grüße aus Köln"),
            ("\u{1b}[2Jred\0", "[2Jred"),
            ("invoice\u{202e}fdp.exe", "invoicefdp.exe"),
            ("f\u{fffd}r", "f\u{fffd}r"),
            (" \u{a0}", ""),
        ] {
            assert_eq!(subject_text(given), expected);
        }
        assert_eq!(subject_text(&"€".repeat(999)), "€".repeat(83));
    }
}
