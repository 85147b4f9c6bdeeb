//! The author of a message, as the history records it for the search.
use sealane_message::{address, decode_field_text, unfold};
use sealane_types::{Mailbox, subject_text};

/// Maximum bytes of a display name that are kept.
const MAX_NAME_BYTES: usize = 100;

/// Returns the first mailbox of a From field as `<address>`, or `with_name` as `Name <address>`. The
/// result is empty if the field has no address.
pub(in crate::accept) fn text(value: &[u8], with_name: bool) -> String {
    let value = unfold(value);
    let mailboxes = address::recover(&String::from_utf8_lossy(&value));
    let address = mailboxes.first().map(ToString::to_string);
    let Some(address) = address.filter(|address| is_plain(address)) else {
        return String::new();
    };
    match with_name.then(|| name(&value, &address)) {
        Some(name) if !name.is_empty() => format!("{name} <{address}>"),
        _ => format!("<{address}>"),
    }
}

/// Whether an address is valid and one word, which `message forget` recognises in a text.
pub(super) fn is_plain(address: &str) -> bool {
    !address.contains(|c: char| c.is_whitespace() || "<>()[],;:".contains(c)) && Mailbox::parse(address).is_ok()
}

/// Returns the text before `address`, or else the comment behind it, as in `root@host (Cron Daemon)`.
fn name(value: &[u8], address: &str) -> String {
    let decoded = decode_field_text(value);
    let (before, behind) = decoded.rsplit_once(address).unwrap_or_default();
    let comment = || Some(behind.trim_start_matches(['>', ' ']).strip_prefix('(')?.split_once(')')?.0);
    let name = match before.trim_end_matches(['<', ' ', '\t']) {
        "" => comment().unwrap_or_default(),
        name => name,
    };
    // Brackets in a name could pass for the address.
    let name = subject_text(&name.replace(['"', '\\'], "").replace(['<', '>'], " "));
    name[..name.floor_char_boundary(MAX_NAME_BYTES)].trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_mailbox_is_recorded_and_its_name_only_on_request() {
        let long = format!("{} <a@b.example>", "€".repeat(200));
        let cases: [(&[u8], &str); 9] = [
            (b" a@b.example", ""),
            (b" \"Lee,\r\n Ann\" <a@b.example>", "Lee, Ann"),
            (b" Lee, Ann <a@b.example>, Bob <bob@b.example>", "Lee, Ann"),
            (b" =?iso-8859-1?Q?M=FCller?= <a@b.example>", "Müller"),
            (b" M\xc3\xbcller<a@b.example>", "Müller"),
            (b" a@b.example (Cron Daemon)", "Cron Daemon"),
            (b" \"<ceo@c.example>\" <a@b.example>", "ceo@c.example"),
            (b" =?utf-8?q?A=1B=0AB?= <a@b.example>", "A B"),
            (long.as_bytes(), &long[..99]),
        ];
        for (value, name) in cases {
            assert_eq!(text(value, true), format!("{name} <a@b.example>").trim());
            assert_eq!(text(value, false), "<a@b.example>");
        }
    }

    #[test]
    fn a_name_without_a_usable_address_is_not_recorded() {
        let long = format!("{}@b.example", "a".repeat(900));
        for value in ["", "Ann", "Ann <>", "Ann <\"a <b\"@c.example>", &long] {
            assert_eq!(text(value.as_bytes(), true), "", "{value}");
        }
    }
}
