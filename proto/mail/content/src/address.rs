//! The author (RFC 5322 section 3.6.2) and the visible recipients of a message.
use crate::mime::Entity;
use sealane_message::address;

/// Returns the From address if every mail program reads the same one, or else the reason.
pub(crate) fn sender(message: &Entity<'_>) -> Result<String, &'static str> {
    if message.is_too_large {
        return Err("the header has more than 2 MiB or 10,000 fields");
    }
    if message.has_malformed_field() {
        return Err("the header has a line that is no field, so programs disagree on where it ends");
    }
    match message.all("from").as_slice() {
        [] => Err("there is no From field"),
        [one] => only_address(one),
        _ => Err("there are several From fields"),
    }
}

/// Accepts only `name <user@domain>` and `user@domain`, with or without comments.
pub(crate) fn only_address(field: &str) -> Result<String, &'static str> {
    const AMBIGUOUS: &str = "the From field can be read in several ways";
    let list = address::parse(field).map_err(|_| AMBIGUOUS)?;
    match list.mailboxes.as_slice() {
        [one] if list.is_plain => Ok(one.to_string()),
        [] | [_] => Err(AMBIGUOUS),
        _ => Err("the From field has several addresses"),
    }
}

/// Returns the addresses in the To and Cc fields. Display names are ignored, even if they look like
/// addresses.
pub(crate) fn recipients(message: &Entity<'_>) -> Vec<String> {
    let values = [message.all("to"), message.all("cc")].concat();
    let mailboxes = values
        .iter()
        .flat_map(|value| address::parse(value).map_or_else(|_| address::recover(value), |list| list.mailboxes));
    mailboxes.map(|mailbox| mailbox.to_string()).collect()
}

/// Returns the text after the last `@`.
pub(crate) fn domain(address: &str) -> &str {
    address.rsplit_once('@').map_or("", |(_, domain)| domain)
}

/// Compares two addresses without regard to letter case, or to quotes around the local part.
pub(crate) fn is_same(a: &str, b: &str) -> bool {
    let canonical = |address: &str| {
        let quoted = address.strip_prefix('"').and_then(|a| a.rsplit_once("\"@"));
        match quoted {
            Some((local, domain)) => format!("{local}@{domain}").to_lowercase(),
            None => address.to_lowercase(),
        }
    };
    canonical(a) == canonical(b)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_and_letter_case_do_not_make_another_address() {
        assert!(is_same("\"Ann\"@law.example", "ann@LAW.example"));
        assert!(!is_same("\"ann \"@law.example", "ann@law.example"));
    }

    #[test]
    fn a_name_or_comment_is_no_recipient() {
        let message = b"To: \"b@b.example\" <a@a.example> (c@c.example)\r\nCc: :-( <d@d.example>\r\n\r\n";
        assert_eq!(recipients(&Entity::parse(message)), ["a@a.example", "d@d.example"]);
    }

    #[test]
    fn an_address_is_taken_where_no_program_reads_another() {
        for (field, address) in [
            ("alice@law.example", "alice@law.example"),
            ("Alice <alice@law.example>", "alice@law.example"),
            ("\"Alice, (law) <x> a@b\" (a, b) <alice@law.example> (c)", "alice@law.example"),
            ("<\"a b\"@law.example>", "\"a b\"@law.example"),
            ("Zoë <zoë@bücher.example>", "zoë@bücher.example"),
        ] {
            assert_eq!(only_address(field).as_deref(), Ok(address), "{field}");
        }
        for field in [
            "",
            "alice",
            "alice@law.example, eve@evil.example",
            "alice@law.example <eve@evil.example>",
            "<alice@law.example> <eve@evil.example>",
            "<alice@law.example>, <eve@evil.example>",
            "Team: alice@law.example;",
            "<@evil.example:alice@law.example>",
            "alice@law.example\0@evil.example",
            "\"alice@law.example",
            "alice@law.example eve@evil.example",
            "<alice@law.example@evil.example>",
        ] {
            assert!(only_address(field).is_err(), "{field}");
        }
    }
}
