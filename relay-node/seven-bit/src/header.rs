//! Converts header fields to 7-bit text within SMTP's line length limit.
//!
//! Unstructured text, comments and display names become encoded-words (RFC 2047 section 5), and
//! MIME parameters use the encoding of RFC 2231. Where no encoding is allowed, as in an address,
//! each byte above 127 is replaced by `_`. Long lines are folded at white space.
use crate::{
    MAX_LINE_BYTES,
    mime_fields::{self, name_and_value, unfolded},
    parser::Field,
};
use data_encoding::BASE64;
use memchr::memchr3;
use std::{borrow::Cow, fmt::Write, str};

/// Maximum length of a line that contains encoded-words, in bytes (RFC 2047 section 2).
const MAX_ENCODED_LINE_BYTES: usize = 76;
/// Maximum length of a word that is left unchanged, in bytes. A longer one is encoded or split.
const MAX_WORD_BYTES: usize = 900;
/// Maximum run of white space that is preserved between two words, in bytes.
const MAX_SPACE_BYTES: usize = 40;
/// Maximum number of input bytes per encoded-word, which keeps it within 75 characters (RFC 2047
/// section 2).
const MAX_ENCODED_WORD_INPUT: usize = 39;
/// Maximum length of the name of a parameter that is encoded, in bytes. RFC 2231 repeats the name
/// for each segment of the value.
const MAX_PARAMETER_NAME: usize = 64;

/// Whether these lines are valid 7-bit data: ASCII, not too long, and without NUL or a bare CR or
/// LF.
pub(crate) fn fits(lines: &[u8]) -> bool {
    let mut all = lines.split_inclusive(|b| *b == b'\n');
    lines.is_ascii()
        && all.all(|line| {
            let text = line.strip_suffix(b"\r\n").unwrap_or(line);
            text.len() <= MAX_LINE_BYTES && memchr3(b'\r', b'\n', 0, text).is_none()
        })
}

/// Writes a field, converted to valid 7-bit data if necessary.
pub(crate) fn write(field: &Field<'_>, out: &mut Vec<u8>) {
    if fits(field.lines) {
        return out.extend_from_slice(field.lines);
    }
    let (name, value) = if field.continued { (&[][..], field.lines) } else { name_and_value(field.lines) };
    write_plain(name, out);
    let value = unfolded(value);
    let mut writer = LineWriter { out, column: name.len(), empty: true, encoded: false };
    match syntax(field) {
        FieldSyntax::Text => writer.words(text(&value)),
        FieldSyntax::Mailboxes => writer.words(mailboxes(&value)),
        FieldSyntax::Parameters => writer.parameters(&value),
        FieldSyntax::Plain => writer.words(plain_words(&value)),
    }
    if writer.column > 0 {
        writer.out.extend_from_slice(b"\r\n");
    }
}

/// Copies bytes to `out`, replacing each one above 127 with `_`.
pub(crate) fn write_plain(bytes: &[u8], out: &mut Vec<u8>) {
    out.extend(bytes.iter().map(|b| if b.is_ascii() { *b } else { b'_' }));
}

pub(crate) fn plain(bytes: &[u8]) -> Cow<'_, [u8]> {
    if bytes.is_ascii() {
        return Cow::Borrowed(bytes);
    }
    let mut out = Vec::with_capacity(bytes.len());
    write_plain(bytes, &mut out);
    Cow::Owned(out)
}

/// The syntax of a field's value, which determines how it can be encoded.
#[derive(Debug, Clone, Copy)]
enum FieldSyntax {
    Text,
    /// Addresses with display names, or bare phrases.
    Mailboxes,
    Parameters,
    /// A structured field in which encoded-words are not allowed (RFC 2047 section 5).
    Plain,
}

fn syntax(field: &Field<'_>) -> FieldSyntax {
    match field.name.strip_prefix(b"resent-").unwrap_or(field.name) {
        b"content-type" | b"content-disposition" if !field.continued => FieldSyntax::Parameters,
        b"from"
        | b"sender"
        | b"reply-to"
        | b"to"
        | b"cc"
        | b"bcc"
        | b"errors-to"
        | b"keywords"
        | b"disposition-notification-to"
        | b"return-receipt-to"
        | b"mail-followup-to"
        | b"mail-reply-to"
        | b"list-id" => FieldSyntax::Mailboxes,
        b"received"
        | b"return-path"
        | b"delivered-to"
        | b"date"
        | b"message-id"
        | b"in-reply-to"
        | b"references"
        | b"mime-version"
        | b"content-type"
        | b"content-disposition"
        | b"content-transfer-encoding"
        | b"content-id"
        | b"content-location"
        | b"dkim-signature"
        | b"authentication-results" => FieldSyntax::Plain,
        name if name.starts_with(b"list-") || name.starts_with(b"arc-") => FieldSyntax::Plain,
        _ => FieldSyntax::Text,
    }
}

/// Whether a word is non-ASCII, too long, or contains NUL.
fn needs_change(word: &[u8]) -> bool {
    !word.is_ascii() || word.len() > MAX_WORD_BYTES || word.contains(&0)
}

#[derive(Debug)]
struct Word<'a> {
    /// The white space before the word.
    space: &'a [u8],
    /// The form that is written if the word is not encoded.
    written: Cow<'a, [u8]>,
    /// The text to encode, or `None` if the word is written unencoded.
    to_encode: Option<Cow<'a, [u8]>>,
    comment: bool,
}

impl<'a> Word<'a> {
    fn plain(space: &'a [u8], word: &'a [u8]) -> Self {
        Self { space, written: plain(word), to_encode: None, comment: false }
    }

    fn encodable(space: &'a [u8], word: &'a [u8], to_encode: Cow<'a, [u8]>) -> Self {
        Self { to_encode: needs_change(word).then_some(to_encode), ..Self::plain(space, word) }
    }

    fn is_encoded_word(&self) -> bool {
        self.written.starts_with(b"=?") && self.written.ends_with(b"?=")
    }
}

/// Splits a value into its leading white space and the rest.
fn after_space(value: &[u8]) -> (&[u8], &[u8]) {
    let space = value.iter().take_while(|b| matches!(b, b' ' | b'\t'));
    value.split_at(space.count())
}

/// Splits a value into words, each paired with the white space before it.
fn spaced(value: &[u8]) -> Vec<(&[u8], &[u8])> {
    let mut words = Vec::new();
    let (mut space, mut rest) = after_space(value);
    while !rest.is_empty() {
        let word = rest.iter().take_while(|b| !matches!(b, b' ' | b'\t'));
        let (word, behind) = rest.split_at(word.count());
        words.push((space, word));
        (space, rest) = after_space(behind);
    }
    words
}

fn text(value: &[u8]) -> Vec<Word<'_>> {
    let words = spaced(value).into_iter().map(|(space, word)| Word::encodable(space, word, Cow::Borrowed(word)));
    words.collect()
}

fn plain_words(value: &[u8]) -> Vec<Word<'_>> {
    let words = spaced(value).into_iter().map(|(space, word)| Word::plain(space, word));
    words.collect()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Token {
    Word,
    Quoted,
    Comment,
    /// An address in angle brackets.
    Angle,
    /// The `,` or `;` after a mailbox, or the `:` after a group name.
    Separator,
}

/// Tokenizes an address field (RFC 5322 section 3.4). An unclosed quote, comment or angle bracket
/// extends to the end.
fn tokens(value: &[u8]) -> Vec<(&[u8], &[u8], Token)> {
    let mut tokens = Vec::new();
    let (mut space, mut rest) = after_space(value);
    while let Some(first) = rest.first() {
        let (token, length) = match first {
            b'"' => (Token::Quoted, delimited_length(rest, |byte, _| byte == b'"')),
            b'(' => (Token::Comment, delimited_length(rest, |_, depth| depth == 0)),
            b'<' => (Token::Angle, delimited_length(rest, |byte, _| byte == b'>')),
            b',' | b';' | b':' => (Token::Separator, 1),
            _ => {
                let word =
                    rest.iter().take_while(|b| !matches!(b, b' ' | b'\t' | b'"' | b'(' | b'<' | b',' | b';' | b':'));
                (Token::Word, word.count())
            }
        };
        let (token_bytes, behind) = rest.split_at(length);
        tokens.push((space, token_bytes, token));
        (space, rest) = after_space(behind);
    }
    tokens
}

/// Returns the length of the token that the first byte opens, including its closing byte. `closes`
/// is called with each unescaped byte and the comment nesting depth.
fn delimited_length(text: &[u8], closes: impl Fn(u8, u32) -> bool) -> usize {
    let mut escaped = false;
    let mut depth = 0u32;
    for (n, byte) in text.iter().enumerate() {
        match byte {
            _ if escaped => {
                escaped = false;
                continue;
            }
            b'\\' => {
                escaped = true;
                continue;
            }
            b'(' => depth += 1,
            b')' => depth = depth.saturating_sub(1),
            _ => {}
        }
        if n > 0 && closes(*byte, depth) {
            return n + 1;
        }
    }
    text.len()
}

fn mailboxes(value: &[u8]) -> Vec<Word<'_>> {
    let tokens = tokens(value);
    let mut words = Vec::with_capacity(tokens.len());
    for mailbox in tokens.split_inclusive(|(_, _, token)| *token == Token::Separator) {
        let angle = mailbox.iter().any(|(_, _, token)| *token == Token::Angle);
        let mut plain = mailbox.iter().filter(|(_, _, token)| *token == Token::Word);
        let address = !angle && plain.any(|(_, word, _)| word.contains(&b'@'));
        words.extend(mailbox.iter().map(|&(space, word, token)| match token {
            Token::Comment => Word { comment: true, ..Word::encodable(space, word, Cow::Borrowed(inside(word))) },
            Token::Word if !address => Word::encodable(space, word, Cow::Borrowed(word)),
            Token::Quoted if !address => {
                let to_encode = mime_fields::unquoted(word.strip_prefix(b"\"").unwrap_or(word));
                Word::encodable(space, word, Cow::Owned(to_encode))
            }
            _ => Word::plain(space, word),
        }));
    }
    words
}

/// A comment without its parentheses.
fn inside(comment: &[u8]) -> &[u8] {
    let text = comment.strip_prefix(b"(").unwrap_or(comment);
    text.strip_suffix(b")").unwrap_or(text)
}

/// Chooses a charset for the bytes, and splits them into segments that fit an encoded-word without
/// splitting a UTF-8 character.
fn pieces(bytes: &[u8]) -> (&'static str, Vec<&[u8]>) {
    let Ok(mut rest) = str::from_utf8(bytes) else {
        // RFC 1428 section 3 defines this label for 8-bit text in an unknown charset.
        return ("unknown-8bit", bytes.chunks(MAX_ENCODED_WORD_INPUT).collect());
    };
    let mut pieces = Vec::new();
    while !rest.is_empty() {
        let (piece, behind) = rest.split_at(rest.floor_char_boundary(MAX_ENCODED_WORD_INPUT));
        pieces.push(piece.as_bytes());
        rest = behind;
    }
    ("utf-8", pieces)
}

/// Encodes one MIME parameter if necessary. A long value is split into numbered continuations (RFC
/// 2231 section 3).
fn parameter(part: &[u8]) -> Vec<Vec<u8>> {
    if !needs_change(part) {
        return vec![part.to_vec()];
    }
    let Some((name, value)) = mime_fields::parameter(part).filter(|(name, _)| {
        // Never encode the boundary: it must match the delimiter lines, where 8-bit bytes become
        // `_`.
        name != b"boundary" && name.len() <= MAX_PARAMETER_NAME && name.is_ascii() && !name.contains(&b'*')
    }) else {
        return vec![plain(part).into_owned()];
    };
    let name = String::from_utf8_lossy(&name);
    let (charset, pieces) = pieces(&value);
    let numbered = pieces.len() > 5;
    let mut words: Vec<String> = Vec::new();
    for (n, piece) in pieces.iter().enumerate() {
        if n == 0 || numbered {
            let number = if numbered { format!("*{n}") } else { String::new() };
            let charset = if n == 0 { format!("{charset}''") } else { String::new() };
            words.push(format!("{name}{number}*={charset}"));
        }
        let Some(word) = words.last_mut() else {
            continue;
        };
        for byte in *piece {
            if byte.is_ascii_alphanumeric() || b"-._".contains(byte) {
                word.push(char::from(*byte));
            } else {
                let _ = write!(word, "%{byte:02X}");
            }
        }
    }
    words.into_iter().map(String::into_bytes).collect()
}

/// A writer that folds the words of a field into lines.
struct LineWriter<'a> {
    out: &'a mut Vec<u8>,
    column: usize,
    /// Whether no word has been written yet.
    empty: bool,
    /// Whether the last word was an encoded-word, which must be followed by white space.
    encoded: bool,
}

impl LineWriter<'_> {
    fn words(&mut self, words: Vec<Word<'_>>) {
        let mut words = words.into_iter().peekable();
        // Decoders drop white space between encoded-words (RFC 2047 section 6.2), so such white
        // space must go inside the encoded text.
        let mut after_encoded = false;
        while let Some(word) = words.next() {
            let Some(to_encode) = &word.to_encode else {
                after_encoded = word.is_encoded_word();
                self.word(word.space, &word.written);
                continue;
            };
            if word.comment {
                after_encoded = false;
                self.encode(word.space, to_encode, "(", ")");
                continue;
            }
            let mut text = Vec::new();
            if after_encoded {
                text.extend_from_slice(word.space);
            }
            text.extend_from_slice(to_encode);
            while let Some(next) = words.next_if(|next| next.to_encode.is_some() && !next.comment) {
                text.extend_from_slice(next.space);
                text.extend_from_slice(next.to_encode.as_deref().unwrap_or_default());
            }
            if let Some(next) = words.peek().filter(|next| next.is_encoded_word()) {
                text.extend_from_slice(next.space);
            }
            after_encoded = true;
            self.encode(word.space, &text, "", "");
        }
    }

    fn encode(&mut self, space: &[u8], text: &[u8], open: &str, close: &str) {
        let (charset, pieces) = pieces(text);
        let last = pieces.len().saturating_sub(1);
        for (n, piece) in pieces.into_iter().enumerate() {
            let open = if n == 0 { open } else { "" };
            let close = if n == last { close } else { "" };
            let piece = BASE64.encode(piece);
            let word = format!("{open}=?{charset}?B?{piece}?={close}");
            let space = if n == 0 && (!space.is_empty() || !open.is_empty()) { space } else { b" " };
            self.word(space, word.as_bytes());
        }
        self.encoded = close.is_empty();
    }

    fn parameters(&mut self, value: &[u8]) {
        let parts = mime_fields::split(value).into_iter().map(<[u8]>::trim_ascii);
        let mut words = parts.filter(|part| !part.is_empty()).flat_map(parameter).peekable();
        while let Some(mut word) = words.next() {
            if words.peek().is_some() {
                word.push(b';');
            }
            self.word(b" ", &word);
        }
    }

    /// Writes a word, folding first if it does not fit the line. A word that is too long for any
    /// line is split, after a comma or semicolon if possible.
    fn word(&mut self, space: &[u8], word: &[u8]) {
        let mut space: &[u8] = if space.len() > MAX_SPACE_BYTES { b" " } else { space };
        if space.is_empty() && (self.encoded || self.column == 0) {
            space = b" ";
        }
        self.encoded = false;
        let mut rest = word;
        while !rest.is_empty() {
            let beginning = rest.get(..MAX_WORD_BYTES).filter(|_| rest.len() > MAX_WORD_BYTES);
            let cut = beginning.map_or(rest.len(), |beginning| {
                let separator = beginning.iter().rposition(|b| matches!(b, b',' | b';'));
                separator.map_or(MAX_WORD_BYTES, |n| n + 1)
            });
            let (piece, behind) = rest.split_at(cut);
            let end = self.column + space.len() + piece.len();
            // Fold even before the first word if it is an encoded-word, because its line must not
            // exceed `MAX_ENCODED_LINE_BYTES`.
            let may_break = !space.is_empty() && (!self.empty || piece.starts_with(b"=?"));
            if end > MAX_ENCODED_LINE_BYTES && may_break || end > MAX_LINE_BYTES {
                self.out.extend_from_slice(b"\r\n");
                self.column = 0;
                if space.is_empty() {
                    space = b" ";
                }
            }
            self.out.extend_from_slice(space);
            self.out.extend_from_slice(piece);
            self.column += space.len() + piece.len();
            self.empty = false;
            space = b" ";
            rest = behind;
        }
    }
}
