//! Replaces the address in a From field.
use sealane_message::{Header, address, unfold};
use sealane_types::Mailbox;

/// The longest value that keeps its display name, in bytes. It must fit on one line.
const MAX_VALUE_BYTES: usize = 900;

/// Returns the address in the From field of `message`, if there is one field with one address.
pub(super) fn of(message: &[u8]) -> Option<Mailbox> {
    let mut fields = Header::parse(message).all("From");
    let (Some(only), None) = (fields.next(), fields.next()) else {
        return None;
    };
    match &address::recover(&only.text())[..] {
        [address] => Mailbox::parse(&address.to_string()).ok(),
        _ => None,
    }
}

/// Returns a From field for `author`, with the display name or comment of the `old` value. These
/// come from the client, so they are kept only if the result plainly names `author` alone.
pub(super) fn field(old: &[u8], author: &str) -> Vec<u8> {
    format!("From: {}\r\n", value(old, author)).into_bytes()
}

/// Returns a Reply-To field for the first address in the `old` From value, unless it has none, or is the `new` one.
pub(super) fn reply_to(old: &[u8], new: &str) -> Option<Vec<u8>> {
    let first = address::recover(&String::from_utf8_lossy(&unfold(old))).first()?.to_string();
    let is_usable = Mailbox::parse(&first).is_ok_and(|mailbox| mailbox.is_plain()) && !first.eq_ignore_ascii_case(new);
    is_usable.then(|| format!("Reply-To: {}\r\n", value(old, &first)).into_bytes())
}

fn value(old: &[u8], author: &str) -> String {
    let old = String::from_utf8(unfold(old)).unwrap_or_default();
    let old = old.replace('\t', " ");
    let with_name = match (old.rsplit_once('<'), old.split_once('(')) {
        (Some((name, _)), _) => format!("{} <{author}>", name.trim()),
        // This is the form that cron writes: `root (Cron Daemon)`.
        (None, Some((_, comment))) => format!("{author} ({}", comment.trim_end()),
        (None, None) => author.to_owned(),
    };
    if names_only(&with_name, author) { with_name.trim_start().to_owned() } else { author.to_owned() }
}

fn names_only(value: &str, author: &str) -> bool {
    let is_author =
        |list: address::AddressList| list.is_plain && matches!(&list.mailboxes[..], [one] if one.to_string() == author);
    value.len() <= MAX_VALUE_BYTES && !value.contains(char::is_control) && address::parse(value).is_ok_and(is_author)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_display_name_is_kept_unless_it_could_name_another_author() {
        for (old, expected) in [
            (" Cron\r\n Daemon <root@h>", "Cron Daemon <it@a.example>"),
            (" \"Lee, Ann\" <ann@h>", "\"Lee, Ann\" <it@a.example>"),
            ("=?utf-8?q?J=C3=BC?= <j@h>", "=?utf-8?q?J=C3=BC?= <it@a.example>"),
            (" root (Cron Daemon)", "it@a.example (Cron Daemon)"),
            (" root@h", "it@a.example"),
            ("", "it@a.example"),
            (" <ceo@b.example>, A <a@h>", "it@a.example"),
            (" a@h (x), ceo@b.example", "it@a.example"),
            (" A\rBcc: x <a@h>", "it@a.example"),
            (" \"A <a@h>", "it@a.example"),
        ] {
            let field = field(old.as_bytes(), "it@a.example");
            let field = String::from_utf8_lossy(&field);
            assert_eq!(field, format!("From: {expected}\r\n"), "{old:?}");
        }
    }
}
