//! Addresses as programs give them: bare, or with a display name that may lack its quotes.
use crate::{Error, ErrorKind};
use mail_builder::headers::{Header as _, address};
use sealane_message::{
    Header,
    address::{self as list, AddressList},
};
use sealane_types::Mailbox;

/// Maximum bytes of an address with its display name. It then fits into one line of a header.
pub(crate) const MAX_BYTES: usize = 900;

/// One address of a request.
#[derive(Debug)]
pub(crate) struct Address<'a> {
    pub(crate) mailbox: Mailbox,
    text: &'a str,
    /// Whether `text` can stand in a header as it is. Encoded-words in it then keep their meaning.
    is_verbatim: bool,
}

impl<'a> Address<'a> {
    /// Parses text that names exactly one mailbox.
    pub(crate) fn parse(text: &'a str) -> Result<Self, Error> {
        let text = text.trim();
        if text.len() > MAX_BYTES {
            return Err(malformed(text, "it is too long"));
        }
        if text.contains(char::is_control) {
            return Err(malformed(text, "it contains a control character"));
        }
        // Only its final semicolon tells a group from a typing error.
        if !text.ends_with(';') {
            refuse_colon(split(text).map_or(text, |(_, address)| address))?;
        }
        if let Some((name, last)) = split(text)
            && let Some((_, first)) = split(name.trim_end())
            && first.contains('@')
            && first != last
        {
            return Err(malformed(text, "it has two addresses"));
        }
        let whole = list::parse(text);
        let is_verbatim = text.is_ascii() && !lacks_quotes(text) && whole.as_ref().is_ok_and(|list| list.is_plain);
        // A display name with unquoted special characters is only text, whatever it resembles.
        let parsed = whole.or_else(|e| split(text).map_or(Err(e), |(_, at)| list::parse(at)));
        let mailboxes = parsed.map(|list| list.mailboxes).unwrap_or_default();
        let [only] = mailboxes.as_slice() else {
            return Err(malformed(text, "expected local@domain or Name <local@domain>"));
        };
        Ok(Self { mailbox: to_mailbox(only)?, text, is_verbatim })
    }

    pub(crate) fn parse_all(texts: &'a [String]) -> Result<Vec<Self>, Error> {
        texts.iter().map(|text| Self::parse(text)).collect()
    }

    /// Writes the address, beginning in `column`, without a line end.
    fn write(&self, out: &mut Vec<u8>, column: usize) {
        if self.is_verbatim {
            out.extend_from_slice(self.text.as_bytes());
            return;
        }
        let (name, _) = split(self.text).unwrap_or_default();
        if name.is_ascii() && name.split(' ').any(is_encoded_word) {
            // Quotes around an encoded-word would make it plain text (RFC 2047 section 5).
            for word in unquote(name.trim()).split_whitespace() {
                let quoted = format!("\"{}\"", word.replace('\\', r"\\").replace('"', "\\\""));
                let word = if is_encoded_word(word) { word } else { &quoted };
                out.extend_from_slice(format!("{word}\r\n ").as_bytes());
            }
            out.extend_from_slice(format!("<{}>", self.mailbox.as_given()).as_bytes());
            return;
        }
        write_named(out, column, name, self.mailbox.as_given());
    }
}

fn is_encoded_word(word: &str) -> bool {
    let is_special = |c: char| "()<>[]:;@\\,\"".contains(c);
    word.starts_with("=?") && word.ends_with("?=") && !word.contains(is_special)
}

/// Returns `text` without its quoted strings and comments.
fn unprotected(text: &str) -> String {
    let mut rest = String::new();
    let mut is_quoted = false;
    let mut depth = 0_usize;
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match character {
            '\\' if is_quoted || depth > 0 => {
                characters.next();
            }
            '"' if depth == 0 => is_quoted = !is_quoted,
            '(' if !is_quoted => depth += 1,
            ')' if depth > 0 => depth -= 1,
            _ if is_quoted || depth > 0 => {}
            _ => rest.push(character),
        }
    }
    rest
}

/// Whether a display name has what our parser tolerates, but RFC 5322 section 3.2.5 does not allow.
pub(crate) fn lacks_quotes(text: &str) -> bool {
    let text = unprotected(text);
    text.split_once('<')
        .is_some_and(|(name, rest)| name.contains(['[', ']', '\\']) || !rest.trim_end().ends_with(['>', ';']))
}

/// Refuses `ann:lee@example.org`, which a header parser reads as the group `ann` with the member `lee`.
fn refuse_colon(address: &str) -> Result<(), Error> {
    match unprotected(address).split_once('@') {
        Some((local, _)) if local.contains(':') && !local.contains('<') => {
            Err(malformed(address, "it has a colon before the '@'"))
        }
        _ => Ok(()),
    }
}

/// Writes `name <target>`, beginning in `column`, without a line end. Only the name is encoded.
pub(crate) fn write_named(out: &mut Vec<u8>, column: usize, name: &str, target: &str) {
    let name = Some(unquote(name.trim())).filter(|name| !name.is_empty());
    address::Address::new_address(name, target).write_header(out, column);
    out.truncate(out.trim_ascii_end().len());
}

/// Writes a field with one address on each line, or nothing if there is no address.
pub(crate) fn write_field(out: &mut Vec<u8>, name: &str, addresses: &[Address<'_>]) {
    let Some((first, others)) = addresses.split_first() else {
        return;
    };
    out.extend_from_slice(name.as_bytes());
    out.extend_from_slice(b": ");
    first.write(out, name.len() + 2);
    for address in others {
        out.extend_from_slice(b",\r\n ");
        address.write(out, 1);
    }
    out.extend_from_slice(b"\r\n");
}

/// Returns the mailboxes in all fields called `name`.
pub(crate) fn in_header(header: &Header<'_>, name: &str) -> Result<Vec<Mailbox>, Error> {
    let mut all = Vec::new();
    for field in header.all(name) {
        let text = field.text();
        let bare = unprotected(&text);
        let after_groups = bare.rsplit(';').next().unwrap_or_default();
        after_groups.split([',', ' ', '\t']).try_for_each(refuse_colon)?;
        let AddressList { mailboxes, .. } = list::parse(&text).map_err(|e| {
            let text = format!("The {name} field of the message cannot be read: {e}");
            Error::new(ErrorKind::Rejected, text)
        })?;
        for mailbox in &mailboxes {
            all.push(to_mailbox(mailbox)?);
        }
        if all.len() > list::MAX_MAILBOXES {
            let text = format!("The {name} fields of the message have too many addresses");
            return Err(Error::new(ErrorKind::Rejected, text));
        }
    }
    Ok(all)
}

fn to_mailbox(mailbox: &list::Mailbox) -> Result<Mailbox, Error> {
    let text = mailbox.to_string();
    Mailbox::parse(&text).map_err(|e| malformed(&text, e.0))
}

/// Splits `Name <address>` into the name and the address.
pub(crate) fn split(text: &str) -> Option<(&str, &str)> {
    text.strip_suffix('>')?.rsplit_once('<')
}

fn unquote(name: &str) -> String {
    let Some(inner) = name.strip_prefix('"').and_then(|n| n.strip_suffix('"')) else {
        return name.to_owned();
    };
    let mut unquoted = String::with_capacity(inner.len());
    let mut characters = inner.chars();
    while let Some(character) = characters.next() {
        match character {
            '\\' => unquoted.extend(characters.next()),
            _ => unquoted.push(character),
        }
    }
    unquoted
}

fn malformed(text: &str, problem: &str) -> Error {
    let shown = &text[..text.floor_char_boundary(Mailbox::MAX_BYTES)];
    Error::invalid(&format!("The address '{shown}'"), &format!("is invalid: {problem}"))
}
