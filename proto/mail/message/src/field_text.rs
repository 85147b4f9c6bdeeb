//! Decodes the unstructured text of a header field, with its encoded-words (RFC 2047).
use crate::unfold;
use mail_parser::parsers::MessageStream;

/// Returns the text of a field's value as a mail program shows it.
pub fn decode_field_text(value: &[u8]) -> String {
    let value = unfold(value);
    let mut text = String::new();
    let mut plain_from = 0;
    let mut at = 0;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_decoded_as_a_reader_sees_it() {
        for (value, expected) in [
            (&b"=?utf-8?q?wire_tr?=\r\n =?UTF-8?B?YW5zZmVy?="[..], "wire transfer"),
            (b"a =?iso-8859-1?Q?f=FCr?= b", "a f\u{fc}r b"),
            (b"f\xfcr f\xc3\xbcr", "f\u{fc}r f\u{fc}r"),
            (b"wi=?utf-8?q?re?=s", "wires"),
            (b"=?utf-8?x?a?= =? ?=", "=?utf-8?x?a?= =? ?="),
        ] {
            assert_eq!(decode_field_text(value), expected);
        }
    }
}
