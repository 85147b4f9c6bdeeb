//! Unstructured text in a header field, with its encoded-words (RFC 2047).
use data_encoding::BASE64;
use mail_parser::parsers::MessageStream;
use sealane_message::unfold;

/// The bytes of text in one encoded-word. It then has 60 characters, and fits on a line of 76 behind
/// a usual field name (RFC 2047 section 2).
const WORD_BYTES: usize = 36;

/// Returns the text of a field's value as a mail program shows it.
pub(crate) fn decode(value: &[u8]) -> String {
    let value = unfold(value);
    let (mut text, mut plain_from, mut at) = (String::new(), 0, 0);
    while let Some(rest) = value.get(at..).filter(|rest| !rest.is_empty()) {
        let Some((word, length)) = encoded_word(rest) else {
            at += 1;
            continue;
        };
        let plain = &value[plain_from..at];
        // White space between encoded-words is not part of the text (section 6.2).
        if !plain.trim_ascii().is_empty() {
            push_plain(plain, &mut text);
        }
        text.push_str(&word);
        at += length;
        plain_from = at;
    }
    push_plain(&value[plain_from..], &mut text);
    text
}

/// Appends bytes that are not encoded. Old programs write Latin-1 where it is not UTF-8.
fn push_plain(bytes: &[u8], text: &mut String) {
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().copied().map(char::from));
    }
}

/// Decodes the encoded-word with which `bytes` begin, and returns it with its length. Its end is
/// found here, because the library would search the rest of the field for each `=?`.
fn encoded_word(bytes: &[u8]) -> Option<(String, usize)> {
    if !bytes.starts_with(b"=?") {
        return None;
    }
    let length = memchr::memchr_iter(b'?', bytes).nth(3)? + 2;
    let word = bytes.get(1..length).filter(|word| word.ends_with(b"="))?;
    Some((MessageStream::new(word).decode_rfc2047()?, length))
}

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
    [&words[..first], &[encoded.as_str()], &words[last + 1..]]
        .concat()
        .join(" ")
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
    fn a_value_is_decoded_as_a_reader_sees_it() {
        for (value, expected) in [
            (
                &b"=?utf-8?q?wire_tr?=\r\n =?UTF-8?B?YW5zZmVy?="[..],
                "wire transfer",
            ),
            (b"a =?iso-8859-1?Q?f=FCr?= b", "a f\u{fc}r b"),
            (b"f\xfcr f\xc3\xbcr", "f\u{fc}r f\u{fc}r"),
            (b"wi=?utf-8?q?re?=s", "wires"),
            (b"=?utf-8?x?a?= =? ?=", "=?utf-8?x?a?= =? ?="),
        ] {
            assert_eq!(decode(value), expected);
        }
    }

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
