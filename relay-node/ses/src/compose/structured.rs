//! Items of `Headers` that programs parse. An encoded-word may replace a phrase in such a field, but
//! never an address, an identifier or a URL (RFC 2047 section 5).
use super::fields::{MAX_LINE_BYTES, needs_no_encoding};
use crate::{
    Error, Label,
    address::{self, Address},
};
use jiff::fmt::rfc2822;
use mail_builder::headers::{Header, raw::Raw};

/// The fields that a message may have only once (RFC 5322 section 3.6).
const UNIQUE: [&str; 6] = ["Date", "Message-ID", "Sender", "Reply-To", "In-Reply-To", "References"];

/// The syntax of a structured field.
#[derive(Debug, Clone, Copy)]
pub(super) enum Syntax {
    Addresses,
    Date,
    MessageId,
    ListId,
    /// A syntax in which nothing is encoded for the client.
    Other,
}

impl Syntax {
    /// Returns the syntax of the field `name`, or `None` if it is taken for free text.
    pub(super) fn of(name: &str) -> Option<Self> {
        match name.to_ascii_lowercase().as_str() {
            "reply-to"
            | "sender"
            | "disposition-notification-to"
            | "return-receipt-to"
            | "errors-to"
            | "mail-followup-to"
            | "mail-reply-to"
            | "resent-from"
            | "resent-sender"
            | "resent-to"
            | "resent-cc" => Some(Self::Addresses),
            "date" | "resent-date" => Some(Self::Date),
            "message-id" | "resent-message-id" => Some(Self::MessageId),
            "list-id" => Some(Self::ListId),
            "in-reply-to"
            | "references"
            | "keywords"
            | "received"
            | "archived-at"
            | "auto-submitted"
            | "feedback-id"
            | "content-id"
            | "content-language"
            | "content-location"
            | "disposition-notification-options"
            | "authentication-results"
            | "dkim-signature" => Some(Self::Other),
            other => other.starts_with("list-").then_some(Self::Other),
        }
    }

    /// Writes the field `name`, whose `value` is one line. An error names `parameter`.
    pub(super) fn write(self, out: &mut Vec<u8>, parameter: &str, name: &str, value: &str) -> Result<(), Error> {
        let refuse = |problem: &str| Err(Error::invalid(parameter, problem));
        let lacks_quotes =
            matches!(self, Self::Addresses) && split_addresses(value).into_iter().any(address::lacks_quotes);
        match self {
            Self::Date if rfc2822::parse(value).is_err() => {
                refuse("must be a date such as Sun, 1 Mar 2026 14:30:00 +0100, or be left out")
            }
            Self::MessageId if !is_message_id(value) => {
                refuse("must have the form <unique@example.org> in ASCII, or be left out")
            }
            _ if needs_no_encoding(name, value) && !lacks_quotes => {
                out.extend_from_slice(format!("{name}: ").as_bytes());
                Raw::new(value).write_header(out, name.len() + 2);
                Ok(())
            }
            Self::Addresses => {
                let addresses =
                    split_addresses(value).into_iter().map(Address::parse).collect::<Result<Vec<_>, _>>()?;
                if addresses.iter().any(|address| address.mailbox.is_international()) {
                    return refuse("must have ASCII before each '@': use ReplyToAddresses or Raw content");
                }
                address::write_field(out, name, &addresses);
                Ok(())
            }
            Self::ListId => match address::split(value) {
                Some((phrase, id)) if is_identifier(id) && value.len() <= address::MAX_BYTES => {
                    out.extend_from_slice(format!("{name}: ").as_bytes());
                    address::write_named(out, name.len() + 2, phrase, id);
                    out.extend_from_slice(b"\r\n");
                    Ok(())
                }
                _ => refuse(&format!(
                    "must have the form Name <list.example.org>, with ASCII between the brackets and at most {} bytes",
                    address::MAX_BYTES
                )),
            },
            _ if value.is_ascii() => refuse(&format!(
                "does not fit into lines of {MAX_LINE_BYTES} bytes: shorten its items, and put a space between them"
            )),
            _ => refuse(
                "must be ASCII: percent-encode URLs, write domains as A-labels (xn--), and other text as encoded-words",
            ),
        }
    }
}

/// Refuses `headers` that repeat a field which a message may have only once.
pub(super) fn check_unique(headers: &[Label]) -> Result<(), Error> {
    for name in UNIQUE {
        let mut found = headers.iter().filter(|h| h.name.eq_ignore_ascii_case(name));
        if found.nth(1).is_some() {
            return Err(Error::invalid(&format!("The header {name}"), "may be given only once"));
        }
    }
    Ok(())
}

fn is_identifier(text: &str) -> bool {
    let is_allowed = |b: u8| b.is_ascii_graphic() && !matches!(b, b'<' | b'>');
    !text.is_empty() && text.bytes().all(is_allowed)
}

fn is_message_id(value: &str) -> bool {
    let inner = value.strip_prefix('<').and_then(|id| id.strip_suffix('>'));
    let halves = inner.and_then(|id| id.split_once('@'));
    halves.is_some_and(|(left, right)| is_identifier(left) && is_identifier(right))
}

/// Splits a list at each comma that follows an address. Other commas belong to display names.
fn split_addresses(list: &str) -> Vec<&str> {
    let mut items = Vec::new();
    let mut start = 0;
    let mut is_quoted = false;
    let mut has_address = false;
    let mut bytes = list.bytes().enumerate();
    while let Some((at, byte)) = bytes.next() {
        match byte {
            b'\\' if is_quoted => {
                bytes.next();
            }
            b'"' => is_quoted = !is_quoted,
            b'@' if !is_quoted => has_address = true,
            b',' if !is_quoted && has_address => {
                items.push(&list[start..at]);
                start = at + 1;
                has_address = false;
            }
            _ => {}
        }
    }
    items.push(&list[start..]);
    items.retain(|item| !item.is_empty());
    items
}
