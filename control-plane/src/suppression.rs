//! Suppression: the addresses to which a submitter's mail is refused.
//!
//! ```text
//!  DSN or complaint by mail ─► proof ─► a shard's event log ─► feed ─► the lists in group 0
//!                                          ▲          ▲                        │
//!                      a next hop's bounce ┘          └ a relay's refusal ◄────┘
//! ```
//!
//! `proof` decides whether a report counts, `feed` turns events into entries, and `listing` pages
//! through the lists. The module may import `raft`, `members`, `metrics` and `policy_view`.
pub(crate) mod feed;
pub(crate) mod listing;
pub(crate) mod proof;

use sealane_policy::CanonicalAddress;
use sealane_types::{Mailbox, displayable};
use sealane_wire::v1::Suppression;

/// Returns the form in which a list holds an address, or `None` if `text` is not a whole address. It
/// may stand in angle brackets. An extension such as `+news` makes another address.
pub(crate) fn canonical(text: &str) -> Option<String> {
    let text = text.trim();
    let inner = text.strip_prefix('<').and_then(|t| t.strip_suffix('>'));
    let mailbox = Mailbox::parse(inner.unwrap_or(text)).ok()?;
    let address = CanonicalAddress::without_extensions(&mailbox).text();
    // A local part that needs its quotes keeps them, so that what is listed can be removed again.
    let (local, domain) = address.rsplit_once('@').filter(|(_, d)| !d.is_empty())?;
    if local.contains('"') || Mailbox::parse(&address).is_err() {
        let escaped = local.replace('\\', "\\\\").replace('"', "\\\"");
        return Some(format!("\"{escaped}\"@{domain}"));
    }
    Some(address)
}

/// Returns `text` as the `detail` of an entry: one line of bounded length.
pub(crate) fn detail(text: &str) -> String {
    let mut line = displayable(text);
    line.truncate(line.floor_char_boundary(Suppression::MAX_DETAIL_BYTES));
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_of_an_address_has_one_form_which_is_stable() {
        for (text, expected) in [
            (" <Ann@B.Example.> ", "ann@b.example"),
            ("\"ann\"@b.example", "ann@b.example"),
            ("Ann+News@b.example", "ann+news@b.example"),
            ("O\u{308}@B\u{dc}cher.example", "\u{f6}@xn--bcher-kva.example"),
            ("\"Ann B\"@b.example", "\"ann b\"@b.example"),
            (r#""\"a\""@b.example"#, r#""\"a\""@b.example"#),
        ] {
            assert_eq!(canonical(text).as_deref(), Some(expected));
            assert_eq!(canonical(expected).as_deref(), Some(expected));
        }
        for text in ["", "postmaster", "b.example", "Ann <ann@b.example>"] {
            assert_eq!(canonical(text), None, "{text}");
        }
    }

    #[test]
    fn a_detail_is_one_bounded_line() {
        let line = detail(&format!("ab\n{}", "\u{e4}".repeat(500)));
        assert!(line.starts_with("ab \u{e4}"));
        assert_eq!(line.len(), Suppression::MAX_DETAIL_BYTES - 1);
    }
}
