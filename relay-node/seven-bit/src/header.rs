//! Header fields in 7 bits, in lines that every host takes.
//!
//! Text, comments and names of people become encoded-words (RFC 2047 section 5), parameters become
//! what RFC 2231 has for them. What may not be encoded, as an address, gets `_` for each octet
//! above 127. Long lines are folded at white space.
use crate::{
    LONGEST_LINE,
    head::{self, name_and_value, unfolded},
    walk::Field,
};
use data_encoding::BASE64;
use memchr::memchr3;
use std::{borrow::Cow, fmt::Write, str};

/// Octets of a line with encoded-words (RFC 2047 section 2).
const LINE: usize = 76;
/// Octets of a word that stays as it is. A longer one is encoded or cut.
const WORD: usize = 900;
/// Octets of white space between two words that stay as they are.
const SPACE: usize = 40;
/// Octets that are encoded together: an encoded-word has at most 75 octets (RFC 2047 section 2).
const TOGETHER: usize = 39;
/// Bytes of the name of a parameter that is encoded. RFC 2231 repeats the name for each piece of
/// the value.
const MAX_PARAMETER_NAME: usize = 64;

/// Whether every host takes these lines as they are.
pub(crate) fn fits(lines: &[u8]) -> bool {
    let mut all = lines.split_inclusive(|b| *b == b'\n');
    lines.is_ascii()
        && all.all(|line| {
            let text = line.strip_suffix(b"\r\n").unwrap_or(line);
            text.len() <= LONGEST_LINE && memchr3(b'\r', b'\n', 0, text).is_none()
        })
}

/// Writes a field so that every host takes it.
pub(crate) fn write(field: &Field<'_>, out: &mut Vec<u8>) {
    if fits(field.lines) {
        return out.extend_from_slice(field.lines);
    }
    let (name, value) = if field.continued {
        (&[][..], field.lines)
    } else {
        name_and_value(field.lines)
    };
    write_plain(name, out);
    let value = unfolded(value);
    let mut row = Row {
        out,
        column: name.len(),
        empty: true,
        encoded: false,
    };
    match form(field) {
        Form::Text => row.words(text(&value)),
        Form::Mailboxes => row.words(mailboxes(&value)),
        Form::Parameters => row.parameters(&value),
        Form::Plain => row.words(plain_words(&value)),
    }
    if row.column > 0 {
        row.out.extend_from_slice(b"\r\n");
    }
}

/// Without octets above 127.
pub(crate) fn write_plain(octets: &[u8], out: &mut Vec<u8>) {
    out.extend(octets.iter().map(|b| if b.is_ascii() { *b } else { b'_' }));
}

pub(crate) fn plain(octets: &[u8]) -> Cow<'_, [u8]> {
    if octets.is_ascii() {
        return Cow::Borrowed(octets);
    }
    let mut out = Vec::with_capacity(octets.len());
    write_plain(octets, &mut out);
    Cow::Owned(out)
}

/// What a field consists of.
#[derive(Debug, Clone, Copy)]
enum Form {
    Text,
    /// Addresses with names of people, or names alone.
    Mailboxes,
    Parameters,
    /// Nothing in it may be encoded (RFC 2047 section 5).
    Plain,
}

fn form(field: &Field<'_>) -> Form {
    match field.name.strip_prefix(b"resent-").unwrap_or(field.name) {
        b"content-type" | b"content-disposition" if !field.continued => Form::Parameters,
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
        | b"list-id" => Form::Mailboxes,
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
        | b"authentication-results" => Form::Plain,
        name if name.starts_with(b"list-") || name.starts_with(b"arc-") => Form::Plain,
        _ => Form::Text,
    }
}

/// Whether it cannot stand in a header as it is.
fn needs_change(word: &[u8]) -> bool {
    !word.is_ascii() || word.len() > WORD || word.contains(&0)
}

#[derive(Debug)]
struct Word<'a> {
    /// White space before it.
    space: &'a [u8],
    /// As it is written if it is not encoded.
    written: Cow<'a, [u8]>,
    /// What it says, if it is to be encoded.
    said: Option<Cow<'a, [u8]>>,
    comment: bool,
}

impl<'a> Word<'a> {
    fn plain(space: &'a [u8], word: &'a [u8]) -> Self {
        Self {
            space,
            written: plain(word),
            said: None,
            comment: false,
        }
    }

    fn saying(space: &'a [u8], word: &'a [u8], said: Cow<'a, [u8]>) -> Self {
        Self {
            said: needs_change(word).then_some(said),
            ..Self::plain(space, word)
        }
    }

    fn is_encoded_word(&self) -> bool {
        self.written.starts_with(b"=?") && self.written.ends_with(b"?=")
    }
}

/// The white space at the beginning, and what follows it.
fn after_space(value: &[u8]) -> (&[u8], &[u8]) {
    let space = value.iter().take_while(|b| matches!(b, b' ' | b'\t'));
    value.split_at(space.count())
}

/// What stands between white space.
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
    let words = spaced(value).into_iter();
    let words = words.map(|(space, word)| Word::saying(space, word, Cow::Borrowed(word)));
    words.collect()
}

fn plain_words(value: &[u8]) -> Vec<Word<'_>> {
    let words = spaced(value).into_iter();
    let words = words.map(|(space, word)| Word::plain(space, word));
    words.collect()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Token {
    Word,
    Quoted,
    Comment,
    /// An address in angle brackets.
    Angle,
    /// Between two mailboxes, or behind the name of a group.
    Separator,
}

/// Tokens of a field with mailboxes (RFC 5322 section 3.4). What is not closed goes to the end.
fn tokens(value: &[u8]) -> Vec<(&[u8], &[u8], Token)> {
    let mut tokens = Vec::new();
    let (mut space, mut rest) = after_space(value);
    while let Some(first) = rest.first() {
        let (token, length) = match first {
            b'"' => (Token::Quoted, closed(rest, |octet, _| octet == b'"')),
            b'(' => (Token::Comment, closed(rest, |_, depth| depth == 0)),
            b'<' => (Token::Angle, closed(rest, |octet, _| octet == b'>')),
            b',' | b';' | b':' => (Token::Separator, 1),
            _ => {
                let word = rest.iter().take_while(|b| {
                    !matches!(b, b' ' | b'\t' | b'"' | b'(' | b'<' | b',' | b';' | b':')
                });
                (Token::Word, word.count())
            }
        };
        let (token_octets, behind) = rest.split_at(length);
        tokens.push((space, token_octets, token));
        (space, rest) = after_space(behind);
    }
    tokens
}

/// Octets up to the one that closes what the first octet opened. `closes` is asked with the depth
/// of comments.
fn closed(text: &[u8], closes: impl Fn(u8, u32) -> bool) -> usize {
    let (mut escaped, mut depth) = (false, 0u32);
    for (n, octet) in text.iter().enumerate() {
        match octet {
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
        if n > 0 && closes(*octet, depth) {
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
            Token::Comment => Word {
                comment: true,
                ..Word::saying(space, word, Cow::Borrowed(inside(word)))
            },
            Token::Word if !address => Word::saying(space, word, Cow::Borrowed(word)),
            Token::Quoted if !address => {
                let said = head::unquoted(word.strip_prefix(b"\"").unwrap_or(word));
                Word::saying(space, word, Cow::Owned(said))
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

/// Their charset, and pieces of them that tear no character apart.
fn pieces(octets: &[u8]) -> (&'static str, Vec<&[u8]>) {
    let Ok(mut rest) = str::from_utf8(octets) else {
        // RFC 1428 section 3.
        return ("unknown-8bit", octets.chunks(TOGETHER).collect());
    };
    let mut pieces = Vec::new();
    while !rest.is_empty() {
        let (piece, behind) = rest.split_at(rest.floor_char_boundary(TOGETHER));
        pieces.push(piece.as_bytes());
        rest = behind;
    }
    ("utf-8", pieces)
}

/// Parameters that say what this one does. Those that are too long for one are numbered (RFC 2231
/// section 3).
fn parameter(part: &[u8]) -> Vec<Vec<u8>> {
    if !needs_change(part) {
        return vec![part.to_vec()];
    }
    let Some((name, value)) = head::parameter(part).filter(|(name, _)| {
        // A boundary is plain in the delimiters, too.
        name != b"boundary"
            && name.len() <= MAX_PARAMETER_NAME
            && name.is_ascii()
            && !name.contains(&b'*')
    }) else {
        return vec![plain(part).into_owned()];
    };
    let name = String::from_utf8_lossy(&name);
    let (charset, pieces) = pieces(&value);
    let numbered = pieces.len() > 5;
    let mut words: Vec<String> = Vec::new();
    for (n, piece) in pieces.iter().enumerate() {
        if n == 0 || numbered {
            let number = if numbered {
                format!("*{n}")
            } else {
                String::new()
            };
            let charset = if n == 0 {
                format!("{charset}''")
            } else {
                String::new()
            };
            words.push(format!("{name}{number}*={charset}"));
        }
        let Some(word) = words.last_mut() else {
            continue;
        };
        for octet in *piece {
            if octet.is_ascii_alphanumeric() || b"-._".contains(octet) {
                word.push(char::from(*octet));
            } else {
                let _ = write!(word, "%{octet:02X}");
            }
        }
    }
    words.into_iter().map(String::into_bytes).collect()
}

/// Where the next word of a field goes.
struct Row<'a> {
    out: &'a mut Vec<u8>,
    column: usize,
    /// The line has no word yet.
    empty: bool,
    /// The last word was encoded: white space has to follow.
    encoded: bool,
}

impl Row<'_> {
    fn words(&mut self, words: Vec<Word<'_>>) {
        let mut words = words.into_iter().peekable();
        // Readers show no white space between encoded-words (RFC 2047 section 6.2). So it is
        // encoded, too.
        let mut after_encoded = false;
        while let Some(word) = words.next() {
            let Some(said) = &word.said else {
                after_encoded = word.is_encoded_word();
                self.word(word.space, &word.written);
                continue;
            };
            if word.comment {
                after_encoded = false;
                self.encode(word.space, said, "(", ")");
                continue;
            }
            let mut text = Vec::new();
            if after_encoded {
                text.extend_from_slice(word.space);
            }
            text.extend_from_slice(said);
            while let Some(next) = words.next_if(|next| next.said.is_some() && !next.comment) {
                text.extend_from_slice(next.space);
                text.extend_from_slice(next.said.as_deref().unwrap_or_default());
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
            let space = if n == 0 && (!space.is_empty() || !open.is_empty()) {
                space
            } else {
                b" "
            };
            self.word(space, word.as_bytes());
        }
        self.encoded = close.is_empty();
    }

    fn parameters(&mut self, value: &[u8]) {
        let parts = head::split(value).into_iter().map(<[u8]>::trim_ascii);
        let mut words = parts
            .filter(|part| !part.is_empty())
            .flat_map(parameter)
            .peekable();
        while let Some(mut word) = words.next() {
            if words.peek().is_some() {
                word.push(b';');
            }
            self.word(b" ", &word);
        }
    }

    /// In this line if there is room, else in the next one. One that is too long for a line is cut,
    /// behind a comma if there is one.
    fn word(&mut self, space: &[u8], word: &[u8]) {
        let mut space: &[u8] = if space.len() > SPACE { b" " } else { space };
        if space.is_empty() && (self.encoded || self.column == 0) {
            space = b" ";
        }
        self.encoded = false;
        let mut rest = word;
        while !rest.is_empty() {
            let beginning = rest.get(..WORD).filter(|_| rest.len() > WORD);
            let cut = beginning.map_or(rest.len(), |beginning| {
                let separator = beginning.iter().rposition(|b| matches!(b, b',' | b';'));
                separator.map_or(WORD, |n| n + 1)
            });
            let (piece, behind) = rest.split_at(cut);
            let end = self.column + space.len() + piece.len();
            // Lines with encoded-words have no more octets than that.
            let may_break = !space.is_empty() && (!self.empty || piece.starts_with(b"=?"));
            if end > LINE && may_break || end > LONGEST_LINE {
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
