//! Address lists (RFC 5322 section 3.4), as in From, To and Cc.
//!
//! [`parse`] accepts the obsolete syntax of section 4.4, UTF-8 (RFC 6532), and these common
//! mistakes, none of which can hide an address:
//!
//! | form | example |
//! |---|---|
//! | an unquoted comma in a display name | `Lee, Ann <ann@a.example>` |
//! | the address as its own display name | `ann@a.example <ann@a.example>` |
//! | brackets or a backslash in a display name, or a name after the address | `[ops] <ann@a.example> Ann` |
//! | a trailing dot | `ann@a.example.` |
//! | a semicolon for a comma, or a group without its semicolon | `a@a.example; b@b.example` |
//!
//! Anything else is [`Unreadable`]. Two functions serve callers that must still handle such a
//! field: [`recover`] guesses the intended addresses, and [`mentioned_domains`] finds every domain
//! that a mail program might display.
//!
//! A list that says who is to get a message is read by [`recipients`], which allows bare names and never guesses.
mod lexer;
mod parser;
mod recipients;
mod recovery;

pub use parser::parse;
pub use recipients::{Entry, EntryKind, LocalName, Source, recipients};
pub(crate) use recovery::{has_address, has_words};
pub use recovery::{mentioned_domains, recover};

use std::{borrow::Cow, fmt};

/// Maximum number of mailboxes in one list.
pub const MAX_MAILBOXES: usize = 10_000;
/// Maximum bytes of a local part or domain. SMTP allows 64 and 255, but U-labels take up to four
/// times that.
pub const MAX_PART_BYTES: usize = 1024;

/// Why an address list cannot be parsed unambiguously.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Unreadable {
    /// The syntax is broken, and programs will repair it in different ways.
    #[error("the address list is malformed")]
    Malformed,
    /// The list exceeds [`MAX_MAILBOXES`] or [`MAX_PART_BYTES`].
    #[error("the address list has too many or too long addresses")]
    TooLarge,
}

/// The mailboxes of a field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddressList {
    /// The mailboxes in order, including members of groups. Empty for an empty field or group.
    pub mailboxes: Vec<Mailbox>,
    /// Whether the field is free of groups, routes, empty items, unquoted commas and `@` in names,
    /// trailing dots, and white space in addresses. Even naive parsers agree on such a field.
    pub is_plain: bool,
}

/// An address without display name, comments, route and white space. It is displayed as
/// `local@domain`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mailbox {
    /// The local part as written, with its quotes.
    pub local: String,
    /// The domain as written but without a trailing dot, or an address literal in brackets.
    pub domain: String,
}

impl Mailbox {
    /// The local part without quotes and escapes (RFC 5322 section 3.2.4).
    pub fn unquoted_local(&self) -> Cow<'_, str> {
        if !self.local.contains('"') {
            return Cow::Borrowed(&self.local);
        }
        let mut unquoted = String::with_capacity(self.local.len());
        let mut characters = self.local.chars();
        while let Some(character) = characters.next() {
            match character {
                '"' => {}
                '\\' => unquoted.extend(characters.next()),
                _ => unquoted.push(character),
            }
        }
        Cow::Owned(unquoted)
    }
}

impl fmt::Display for Mailbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.local, self.domain)
    }
}
