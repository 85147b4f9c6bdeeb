//! Unstructured text in a header field, with its encoded-words (RFC 2047).
use data_encoding::BASE64;
pub(crate) use sealane_message::decode_field_text as decode;

/// The bytes of text in one encoded-word. It then has 60 characters, and fits on a line of 76 behind
/// a usual field name (RFC 2047 section 2).
const WORD_BYTES: usize = 36;

/// Whether a word must be encoded to reach the reader as it is.
pub(super) fn needs_encoding(word: &str) -> bool {
    !word.is_ascii() || word.contains("=?")
}

/// Writes one line of text as a field's value. Only the words from the first to the last that need
/// it are encoded, so that an address behind a name stays an address.
pub(in crate::accept::checks) fn encode(text: &str) -> String {
    let words: Vec<&str> = text.split(' ').collect();
    let first = words.iter().position(|word| needs_encoding(word));
    let last = words.iter().rposition(|word| needs_encoding(word));
    let (Some(first), Some(last)) = (first, last) else {
        return text.to_owned();
    };
    let encoded = encode_all(&words[first..=last].join(" "));
    [&words[..first], &[encoded.as_str()], &words[last + 1..]].concat().join(" ")
}

/// Writes all of `text` as encoded-words, each on a line of its own.
pub(super) fn encode_all(mut text: &str) -> String {
    let mut words = Vec::new();
    while !text.is_empty() {
        // A character must not be split between two words (section 5).
        let mut ends = (1..=WORD_BYTES.min(text.len())).rev();
        let end = ends.find(|end| text.is_char_boundary(*end));
        let (part, rest) = text.split_at(end.unwrap_or(text.len()));
        words.push(format!("=?UTF-8?B?{}?=", BASE64.encode(part.as_bytes())));
        text = rest;
    }
    words.join("\r\n ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoded_text_is_ascii_and_decodes_to_itself() {
        let long = "\u{fc}\u{20ac} ".repeat(100) + "x";
        for text in ["plain", "a \u{e4} b \u{f6} c", "=?utf-8?q?a?=", &long] {
            let encoded = encode(text);
            assert!(encoded.is_ascii() && encoded.lines().all(|line| line.len() <= 76));
            assert_eq!(decode(encoded.as_bytes()), text);
        }
        let name = encode("J\u{fc}rgen <j@a.example>");
        assert_eq!(name, "=?UTF-8?B?SsO8cmdlbg==?= <j@a.example>");
    }
}
