//! Decodes the unstructured text of a header field, with its encoded-words (RFC 2047).
//!
//! A rule must find what a reader sees, so this accepts what mail programs accept. mail-parser drops the end of Base64
//! without padding, and gives up at a wrong escape, so it only converts character sets.
use crate::unfold;
use mail_parser::decoders::charsets::map::charset_decoder;
use memchr::{memchr2, memmem};

/// The beginnings of the character sets in which each word has a state or a byte order mark of its own.
const STATEFUL_CHARSETS: [&[u8]; 3] = [b"iso-2022", b"utf-7", b"utf-16"];

/// Returns the text of a field's value as a mail program shows it.
pub fn decode_field_text(value: &[u8]) -> String {
    let value = unfold(value);
    let mut text = String::new();
    // The bytes of adjacent words are converted together, because some programs split a character between two.
    let mut pending = Vec::new();
    let mut charset = &b""[..];
    let mut plain_from = 0;
    let mut starts = memmem::find_iter(&value, b"=?").filter_map(|at| WordStart::at(&value, at)).peekable();
    while let Some(word) = starts.next() {
        // A word without an end must not swallow the next one. This also keeps the search linear.
        let limit = starts.peek().map_or(value.len(), |next| next.offset + 1);
        let rest = value.get(word.text_offset..limit).unwrap_or_default();
        // A program that limits the length of a value cuts off the end of its last word.
        let is_cut = || limit == value.len() && !rest.trim_ascii_end().contains(&b' ');
        let length = memmem::find(rest, b"?=").or_else(|| is_cut().then_some(rest.len()));
        let (Some(plain), Some(length)) = (value.get(plain_from..word.offset), length) else {
            continue;
        };
        // White space between encoded-words is not part of the text (section 6.2).
        let is_adjacent = plain.trim_ascii().is_empty();
        if !is_adjacent || !word.continues(charset) {
            push_converted(charset, &mut pending, &mut text);
        }
        if !is_adjacent {
            push_plain(plain, &mut text);
        }
        charset = word.charset;
        (word.decode)(rest.split_at(length).0, &mut pending);
        plain_from = value.len().min(word.text_offset + length + 2);
    }
    push_converted(charset, &mut pending, &mut text);
    push_plain(value.split_at(plain_from).1, &mut text);
    text
}

/// The `=?charset?encoding?` with which an encoded-word begins.
struct WordStart<'a> {
    offset: usize,
    /// The offset of the encoded text.
    text_offset: usize,
    charset: &'a [u8],
    decode: fn(&[u8], &mut Vec<u8>),
}

impl<'a> WordStart<'a> {
    /// Reads what follows the `=?` at `offset`.
    fn at(value: &'a [u8], offset: usize) -> Option<Self> {
        let rest = value.get(offset + 2..)?;
        let (label, rest) = rest.split_at(memchr2(b'?', b'=', rest)?);
        let decode = match rest {
            [b'?', b'b' | b'B', b'?', ..] => decode_base64,
            [b'?', b'q' | b'Q', b'?', ..] => decode_quoted,
            _ => return None,
        };
        // A language may follow the character set (RFC 2231 section 5).
        let charset = label.split(|byte| *byte == b'*').next()?.trim_ascii();
        Some(Self { offset, text_offset: offset + label.len() + "=??b?".len(), charset, decode })
    }

    /// Whether the word can complete a character that a word in `charset` has begun.
    fn continues(&self, charset: &[u8]) -> bool {
        let begins_with = |name: &&[u8]| charset.get(..name.len()).is_some_and(|own| own.eq_ignore_ascii_case(name));
        self.charset.eq_ignore_ascii_case(charset) && !STATEFUL_CHARSETS.iter().any(begins_with)
    }
}

/// Decodes Base64 with any padding, and skips bytes outside its alphabet (RFC 2045 section 6.8).
fn decode_base64(encoded: &[u8], out: &mut Vec<u8>) {
    let mut bits = 0u16;
    let mut count = 0;
    for byte in encoded {
        let digit = match byte {
            b'A'..=b'Z' => byte - b'A',
            b'a'..=b'z' => byte - b'a' + 26,
            b'0'..=b'9' => byte - b'0' + 52,
            b'+' => 62,
            b'/' => 63,
            b'=' => {
                count = 0;
                continue;
            }
            _ => continue,
        };
        bits = (bits << 6) | u16::from(digit);
        count += 6;
        if count >= 8 {
            count -= 8;
            let [low, _] = (bits >> count).to_le_bytes();
            out.push(low);
        }
    }
}

/// Decodes the Q encoding. An equals sign that begins no escape is kept.
fn decode_quoted(mut encoded: &[u8], out: &mut Vec<u8>) {
    let digit = |byte: &u8| u8::try_from(char::from(*byte).to_digit(16)?).ok();
    while let [byte, rest @ ..] = encoded {
        encoded = rest;
        if let (b'=', [high, low, behind @ ..]) = (*byte, rest)
            && let Some((high, low)) = digit(high).zip(digit(low))
        {
            out.push((high << 4) | low);
            encoded = behind;
        } else {
            out.push(if *byte == b'_' { b' ' } else { *byte });
        }
    }
}

/// Moves decoded `bytes` to the end of `text`. Programs label any bytes as ASCII, so that is read as UTF-8. So is a
/// character set that has no converter, without the zeros that UTF-32 has between ASCII characters.
fn push_converted(charset: &[u8], bytes: &mut Vec<u8>, text: &mut String) {
    if bytes.is_empty() {
        return;
    }
    let is_mislabelled = charset.eq_ignore_ascii_case(b"us-ascii") && str::from_utf8(bytes).is_ok();
    let converted = charset_decoder(charset).filter(|_| !is_mislabelled).map(|convert| convert(bytes));
    // The Encoding Standard turns a whole text in ISO-2022-KR or HZ into one replacement character.
    match converted.filter(|converted| converted != "\u{fffd}") {
        Some(converted) => text.push_str(&converted),
        None => text.extend(String::from_utf8_lossy(bytes).chars().filter(|c| *c != '\0')),
    }
    bytes.clear();
}

/// Appends bytes that are not encoded. Old programs write Latin-1 where it is not UTF-8.
fn push_plain(bytes: &[u8], text: &mut String) {
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().copied().map(char::from));
    }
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
            (b"=?utf-8?B?eCBbc2VjdXJlXQ?=", "x [secure]"),
            (b"=?utf-8?B?W3NlY3VyZV0?=", "[secure]"),
            (b"=?utf-8?B?eCA=W3Nl Y3V!yZV0===?=", "x [secure]"),
            (b"=?utf-8?Q?why?_1=2_=5bsecure=5D=?=", "why? 1=2 [secure]="),
            (b"=??q?=5Ba?= =?x-new*de?q?=5D?=", "[a]"),
            (b"=?utf-8?q?f=C3?= =?UTF-8?b?vHI?= =?latin1?q?=FC?=", "f\u{fc}r\u{fc}"),
            (b"=?utf-16?b?/v8AYQ?= =?utf-16?b?/v8AYg?=", "ab"),
            (b"=?utf-8?Q?=5Bsecure=5D", "[secure]"),
            (b"=?us-ascii?Q?f=C3=BCr?= =?US-ASCII?x", "f\u{fc}r =?US-ASCII?x"),
            (b"=?hz-gb-2312?Q?~{=3Da~}[a]?= =?utf-32be?B?AAAAYg==?=", "~{=a~}[a]b"),
            (b"=?utf-8?b?open =?utf-8?b?YQ?=?x?q?b?=", "=?utf-8?b?open a?x?q?b?="),
        ] {
            assert_eq!(decode_field_text(value), expected);
        }
    }

    /// A search from each start to the end of these values would take hours.
    #[test]
    fn words_that_never_end_stay_text_at_linear_cost() {
        for shape in ["=?a?q?x", "=?a", "=?a?b?x?"] {
            let value = [shape, " "].concat().repeat(500_000) + "x";
            assert!(decode_field_text(value.as_bytes()) == value, "{shape}");
        }
    }
}
