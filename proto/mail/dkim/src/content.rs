//! Extracts the signed parts of a message, once for all of its signatures.
use crate::{Chain, HEADER_LIMITS, body::BodyHash, fields::signed};
use sealane_message::{
    Header, HeaderBuffer,
    address::{self, Mailbox},
};

/// Why a message has no author whose domain could sign it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoAuthor {
    /// There is no From field, or it contains no address.
    NoAddress,
    /// There are several From fields, so it is unclear which one a mail program will display.
    SeveralFields,
    /// The header is too long to be kept.
    HeaderTooLong,
}

/// A streaming reader that keeps a message's header and hashes its body.
pub struct Reader {
    header: HeaderBuffer,
    body: BodyHash,
}

impl Default for Reader {
    fn default() -> Self {
        Self { header: HeaderBuffer::new(HEADER_LIMITS), body: BodyHash::default() }
    }
}

impl std::fmt::Debug for Reader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Reader").field("header", &self.header).finish_non_exhaustive()
    }
}

impl Reader {
    /// Reads the next bytes of the message.
    pub fn push(&mut self, bytes: &[u8]) {
        if let Ok(body) = self.header.push(bytes) {
            self.body.push(body);
        }
    }

    /// Returns the addresses of the From field, or `None` while the header is incomplete.
    pub fn authors(&self) -> Option<Result<Vec<String>, NoAuthor>> {
        if self.header.is_incomplete() {
            return None;
        }
        let header = self.header.header().map_err(|_| NoAuthor::HeaderTooLong);
        Some(header.and_then(authors))
    }

    /// Returns the ARC sets in the header, or `None` if the header is too long.
    pub fn chain(&self) -> Option<Chain> {
        self.header.header().ok().map(Chain::read)
    }

    /// Ends the message and returns its signed parts, or `None` if the header is too long.
    pub fn finish(self) -> Option<Content> {
        let header = self.header.header().ok()?;
        let (names, fields) = signed(header);
        Some(Content { authors: authors(header), names, fields, body: self.body.finish() })
    }
}

fn authors(header: Header<'_>) -> Result<Vec<String>, NoAuthor> {
    let mut from = header.fields().filter(|field| field.value_if_resembles("From").is_some());
    let first = from.next();
    if from.next().is_some() {
        return Err(NoAuthor::SeveralFields);
    }
    let field = first.filter(|field| !field.is_malformed());
    let mailboxes = mailboxes(&field.ok_or(NoAuthor::NoAddress)?.text());
    if mailboxes.is_empty() {
        return Err(NoAuthor::NoAddress);
    }
    Ok(mailboxes.iter().map(Mailbox::to_string).collect())
}

/// Parses a From value leniently, because programs often insert an unquoted display name and their
/// mail must still be signed. That can even look valid: `Sales @ Firm, Ada <ada@a.example>`.
fn mailboxes(value: &str) -> Vec<Mailbox> {
    match address::parse(value) {
        Ok(list) if list.mailboxes.iter().all(|m| m.domain.contains('.')) => list.mailboxes,
        _ => address::recover(value),
    }
}

/// The signed parts of a message: its canonical header fields and its body hash.
#[derive(Debug)]
pub struct Content {
    /// The From addresses, as returned by [`Reader::authors`].
    pub authors: Result<Vec<String>, NoAuthor>,
    pub(crate) names: Vec<&'static str>,
    pub(crate) fields: Vec<u8>,
    pub(crate) body: [u8; 32],
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn read(message: &[u8], cut: usize) -> Option<Content> {
        let mut reader = Reader::default();
        message.chunks(cut).for_each(|piece| reader.push(piece));
        reader.finish()
    }

    #[test]
    fn header_and_body_are_told_apart_however_the_message_is_cut() {
        for (message, subject, body) in [
            (&b"Subject: a\r\nFrom: x@y\r\n\r\nb\r\n"[..], true, &b"b"[..]),
            (b"Subject: a\r\nFrom: x@y\r\n", true, b""),
            (b"\r\nSubject: a\r\n", false, b"Subject: a"),
            (b"", false, b""),
        ] {
            let mut hash = BodyHash::default();
            hash.push(body);
            let hash = hash.finish();
            for cut in 1..=message.len().max(1) {
                let content = read(message, cut).unwrap();
                let has = content.fields.ends_with(b"subject:a\r\n");
                assert_eq!((has, content.body), (subject, hash), "{message:?} cut {cut}");
            }
        }
    }

    #[test]
    fn two_from_fields_have_no_author() {
        let authors = |header: &str| read(header.as_bytes(), 9).unwrap().authors;
        let one = authors("FROM: Ann <a@b.example>\r\n\r\n");
        assert_eq!(one.unwrap(), ["a@b.example"]);
        let two = authors("From: a@b.example\r\nFrom: c@d.example\r\n\r\n");
        assert_eq!(two, Err(NoAuthor::SeveralFields));
    }

    #[test]
    fn a_display_name_that_lacks_its_quotes_hides_no_address() {
        for (value, expected) in [
            ("Lovelace, Ada; Dr. <a@a.example>", "a@a.example"),
            ("=?utf-8?Q?M=C3=BCller,_Ada?=\r\n <a@a.example>", "a@a.example"),
            ("Sales @ Firm, Ada <a@a.example>", "a@a.example"),
            ("Ada :-( <a@a.example>", "a@a.example"),
            ("ceo@bank.example, Ada <a@a.example>", "ceo@bank.example a@a.example"),
            ("ceo@bank\u{3002}example, Ada <a@a.example>", "ceo@bank\u{3002}example a@a.example"),
            ("root@localhost, a@a.example", "root@localhost a@a.example"),
        ] {
            let content = read(format!("From: {value}\r\n\r\n").as_bytes(), 9).unwrap();
            assert_eq!(content.authors.unwrap().join(" "), expected, "{value}");
        }
    }

    #[test]
    fn an_endless_header_is_not_kept() {
        let mut reader = Reader::default();
        let piece = vec![b'x'; 100_000];
        for _ in 0..30 {
            reader.push(&piece);
        }
        assert!(reader.header.as_bytes().is_empty());
        assert_eq!(reader.authors(), Some(Err(NoAuthor::HeaderTooLong)));
        assert!(reader.finish().is_none());
    }
}
