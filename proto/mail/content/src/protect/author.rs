//! The From field of a message that a relay is to sign.
//!
//! A signature vouches for the From address, so every reader has to find the same one. Programs
//! often paste a display name into the field without quotes, as in `Lee, Ann <ann@a.example>`, which
//! some readers take for two authors. Such a name is quoted before the message is signed.
use super::push_field;
use crate::{address::only_address, mime::Entity};
use sealane_message::{Field, Fields, address};

/// Whom a signature on a message would vouch for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Author {
    /// The only address in From.
    Address(String),
    /// The message has no From field, or one with only a local name, as cron writes it.
    Missing,
    /// Mail programs could disagree on the author, or the header is too large to parse. The text
    /// gives the cause and the remedy.
    Ambiguous(&'static str),
}

/// Returns the author that readers will see after the message is signed.
pub fn author(message: &[u8]) -> Author {
    let entity = Entity::parse(message);
    if entity.is_too_large {
        return Author::Ambiguous("the header has more than 2 MiB or 10,000 fields. Shorten it");
    }
    let mut fields = Fields::new(message).filter(|field| field.is("From"));
    let Some(field) = fields.next() else {
        return Author::Missing;
    };
    if fields.next().is_some() {
        return Author::Ambiguous("it has several From fields. Send it with one");
    }
    if entity.has_malformed_field() {
        return Author::Ambiguous("the header has a line that is not a field. Correct or remove that line");
    }
    if !field.value().contains(&b'@') {
        return Author::Missing;
    }
    match only_address(&field.text()).ok() {
        Some(address) => Author::Address(address),
        None => repaired(field).map_or(
            Author::Ambiguous("its From field is not exactly one address. Write it as \"Name\" <user@domain>"),
            |(_, address)| Author::Address(address),
        ),
    }
}

/// Returns header fields with the display name in From quoted, if it needs that.
pub(super) fn with_plain_from(fields: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(fields.len());
    for field in Fields::new(fields) {
        let needs_repair = field.is("From") && only_address(&field.text()).is_err();
        match needs_repair.then(|| repaired(field)).flatten() {
            Some((line, _)) => out.extend(line),
            None => push_field(&mut out, field),
        }
    }
    out
}

/// Returns the field with its display name quoted, and its address. Returns `None` unless the field
/// has one address and the same one afterwards.
fn repaired(field: Field<'_>) -> Option<(Vec<u8>, String)> {
    let list = address::parse(&field.text()).ok()?;
    let [mailbox] = list.mailboxes.as_slice() else {
        return None;
    };
    let value = field.value();
    let (name, angle_address) = value.split_at(memchr::memrchr(b'<', value)?);
    let name = quoted_name(name.trim_ascii());
    let angle_address = angle_address.trim_ascii_end();
    let line = [b"From: ", &name[..], b" ", angle_address, b"\r\n"].concat();
    let address = only_address(&Fields::new(&line).next()?.text()).ok()?;
    (address == mailbox.to_string()).then_some((line, address))
}

/// Encoded words are not decoded inside quotes (RFC 2047 section 5), so a name that has any is quoted
/// word by word.
fn quoted_name(name: &[u8]) -> Vec<u8> {
    if memchr::memmem::find(name, b"=?").is_none() {
        return quoted(name);
    }
    let mut words = Vec::new();
    for word in name.split(u8::is_ascii_whitespace) {
        let end = memchr::memmem::rfind(word, b"?=").filter(|_| word.starts_with(b"=?"));
        let (encoded, rest) = word.split_at(end.map_or(0, |at| at + 2));
        if !encoded.is_empty() {
            // Only the Q encoding can contain a comma.
            let pieces: Vec<&[u8]> = encoded.split(|b| *b == b',').collect();
            words.push(pieces.join(&b"=2C"[..]));
        }
        if !rest.is_empty() {
            words.push(quoted(rest));
        }
    }
    words.join(&b"\r\n "[..])
}

fn quoted(text: &[u8]) -> Vec<u8> {
    let mut out = vec![b'"'];
    for byte in text {
        if matches!(byte, b'"' | b'\\') {
            out.push(b'\\');
        }
        out.push(*byte);
    }
    out.push(b'"');
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_display_name_is_quoted_only_if_it_needs_quotes() {
        for (from, expected) in [
            ("Ann  Lee <a@b>", "Ann  Lee <a@b>"),
            ("\"Lee, Ann\" <a@b>", "\"Lee, Ann\" <a@b>"),
            ("Lee, Ann <a@b>", "\"Lee, Ann\" <a@b>"),
            ("Lee,\r\n Ann<a@b> (x)", "\"Lee,\r\n Ann\" <a@b> (x)"),
            ("Lee, Ann (Sales) <a@b>", "\"Lee, Ann (Sales)\" <a@b>"),
            ("Lee, \"Ann\" <a@b>", "\"Lee, \\\"Ann\\\"\" <a@b>"),
            ("a@b <a@b>", "\"a@b\" <a@b>"),
            ("Sales: Ann <a@b>", "\"Sales: Ann\" <a@b>"),
            ("=?utf-8?q?L=C3=A9e?=, Ann <a@b>", "=?utf-8?q?L=C3=A9e?=\r\n \",\"\r\n \"Ann\" <a@b>"),
            ("=?utf-8?q?Lee,_A?= <a@b>", "=?utf-8?q?Lee=2C_A?= <a@b>"),
        ] {
            let header = format!("To: x, y <c@d>\r\nFrom: {from}\r\n");
            let expected = format!("To: x, y <c@d>\r\nFrom: {expected}\r\n");
            let repaired = with_plain_from(header.as_bytes());
            assert_eq!(String::from_utf8_lossy(&repaired), expected);
            assert_eq!(author(header.as_bytes()), Author::Address("a@b".into()));
        }
    }

    #[test]
    fn a_from_field_that_quotes_cannot_repair_is_ambiguous() {
        for from in [
            "a@b, c@d",
            "c@d, Ann <a@b>",
            "c@d <a@b>",
            "<c@d> <a@b>",
            "Team: a@b;",
            "<@route:a@b>",
            "Ann <a@b.>",
            "Ann :-( <a@b>",
            "\"Ann <a@b>",
            "a@b\r\nFrom: a@b",
            "a@b\r\nnot a field",
        ] {
            let found = author(format!("From: {from}\r\n\r\n").as_bytes());
            assert!(matches!(found, Author::Ambiguous(_)), "{from}: {found:?}");
        }
        assert_eq!(author(b"From: root (Cron)\r\n\r\n"), Author::Missing);
        assert_eq!(author(b"To: a@b\r\n\r\nFrom: a@b\r\n"), Author::Missing);
    }
}
