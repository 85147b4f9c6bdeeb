//! Finds the recipient in the text of a bounce.
//!
//! Postfix writes a local part without its quotes. It also replaces each byte that is not ASCII with
//! a question mark, as [`sanitize`] does in every reply that we store.
use crate::{Mailbox, sanitize};

/// Whether a reply names addresses, none of which is `recipient`. It is then about the sender, about
/// another recipient of the same transaction, or about a mailbox to which the recipient forwards.
pub fn names_another_address(text: &str, recipient: &str) -> bool {
    let spellings = Spellings::of(recipient);
    let mut all = tokens(text).into_iter();
    text.contains('@') && !all.any(|token| spellings.address_in(token).is_some())
}

/// Returns `text` in lower case, without the recipient's address and its quoted local part, so that
/// a name such as `john.block` is not taken for the cause of the bounce.
pub fn without_recipient(text: &str, recipient: &str) -> String {
    let spellings = Spellings::of(recipient);
    let mut rest = String::with_capacity(text.len());
    for token in tokens(text) {
        match spellings.address_in(token) {
            Some(address) => rest.push_str(&token.replace(address, "@")),
            None => rest.push_str(token),
        }
    }
    rest.make_ascii_lowercase();
    for quoted in &spellings.quoted_local_parts {
        rest = rest.replace(quoted.as_str(), "\"\"");
    }
    rest
}

/// Whether two different addresses are the same once their bytes outside ASCII are question marks.
pub fn look_alike_in_replies(one: &str, other: &str) -> bool {
    let shown = |b: u8| {
        if b.is_ascii() { b.to_ascii_lowercase() } else { b'?' }
    };
    !one.eq_ignore_ascii_case(other) && one.bytes().map(shown).eq(other.bytes().map(shown))
}

/// The ways in which a reply may write a recipient.
#[derive(Default)]
struct Spellings {
    addresses: Vec<String>,
    /// In lower case, and with the quotes.
    quoted_local_parts: Vec<String>,
}

impl Spellings {
    fn of(recipient: &str) -> Self {
        let both = |text: String| [sanitize(text.as_bytes(), text.len()), text];
        let mut all = Self::default();
        all.addresses.extend(both(recipient.to_owned()));
        if let Ok(mailbox) = Mailbox::parse(recipient)
            && let Some(domain) = mailbox.domain()
            && let Some((_, given_domain)) = recipient.rsplit_once('@')
        {
            let local = mailbox.local_part_unquoted().to_ascii_lowercase();
            for name in [given_domain, domain.as_str()] {
                all.addresses.extend(both(format!("{local}@{name}")));
            }
            all.quoted_local_parts.extend(both(format!("\"{local}\"")));
        }
        all
    }

    /// Returns `token` without its punctuation, if that is the recipient's address.
    fn address_in<'a>(&self, token: &'a str) -> Option<&'a str> {
        let bare = token.trim_matches(is_delimiter);
        [bare, bare.trim_matches(['.', '\'', '"'])]
            .into_iter()
            .find(|text| self.addresses.iter().any(|a| a.eq_ignore_ascii_case(text)))
    }
}

fn is_delimiter(c: char) -> bool {
    c.is_whitespace() || "<>()[],;:".contains(c)
}

/// Splits a text behind each delimiter. What stands in angle brackets stays whole, because
/// `<a b@example.org>` is not about `b@example.org`.
fn tokens(text: &str) -> Vec<&str> {
    let mut all = Vec::new();
    let mut is_open = false;
    for part in text.split_inclusive(['<', '>']) {
        if is_open && part.ends_with('>') {
            all.push(part);
        } else {
            all.extend(part.split_inclusive(is_delimiter));
        }
        is_open = part.ends_with('<');
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_that_names_only_other_addresses_is_not_about_the_recipient() {
        for (text, expected) in [
            ("User unknown", false),
            ("<Ann@B.example>... User unknown", false),
            ("no such user ann@b.example. Ask help@b.example", false),
            ("<joann@b.example>: User unknown", true),
            ("unknown user: bob@b.example", true),
        ] {
            let found = names_another_address(text, "ann@b.example");
            assert_eq!(found, expected, "{text}");
        }
    }

    #[test]
    fn the_spellings_of_postfix_name_the_recipient_and_nobody_else() {
        for (text, recipient, is_another) in [
            ("<j??rg@b.example>: x", "j\u{f6}rg@b.example", false),
            ("<j??rg@b.example>: x", "joerg@b.example", true),
            ("<a b@b.example>: x", "\"a b\"@b.example", false),
            ("<\"a b\"@b.example>: x", "\"a b\"@b.example", false),
            ("<a b@b.example>: x", "b@b.example", true),
        ] {
            let found = names_another_address(text, recipient);
            assert_eq!(found, is_another, "{text} {recipient}");
        }
    }

    #[test]
    fn only_the_name_of_the_recipient_is_removed() {
        for (text, local, expected) in [
            ("User: \"john.block\"", "John.Block", "user: \"\""),
            ("<spam trap@b.example>: x", "\"spam trap\"", "<@>: x"),
            ("user: \"john.block\"", "john", "user: \"john.block\""),
            ("\"quota\" is over quota", "quota", "\"\" is over quota"),
        ] {
            let rest = without_recipient(text, &format!("{local}@b.example"));
            assert_eq!(rest, expected);
        }
    }
}
