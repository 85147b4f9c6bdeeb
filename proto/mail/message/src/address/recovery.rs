//! Best-effort extraction of addresses from an [`Unreadable`](super::Unreadable) field.
use super::Mailbox;
use super::lexer::{Lexer, Token};
use super::parser::{is_domain, is_label_char};
use std::{iter, mem};

/// Returns whatever follows an `@` and looks like a domain, also in comments and quoted strings,
/// without dots around it. Where white space or a comment stands beside a dot, both readings are
/// returned: the domain ends there, or it goes on (RFC 5322 section 4.4).
pub fn mentioned_domains(value: &str) -> impl Iterator<Item = String> {
    let domains = value.split('@').skip(1).flat_map(|rest| {
        let short = leading_domain(rest, false);
        let long = leading_domain(rest, true);
        let long = (long != short).then_some(long);
        iter::once(short).chain(long)
    });
    domains.filter(|domain| !domain.is_empty())
}

fn leading_domain(text: &str, bridges_gaps: bool) -> String {
    let mut domain = String::new();
    for token in Lexer::new(text) {
        match token {
            Token::Gap if bridges_gaps || domain.is_empty() => {}
            Token::Special('.') => domain.push('.'),
            Token::Atom(atom) if domain.is_empty() || domain.ends_with('.') => {
                let label = atom.split(|c| !is_label_char(c)).next().unwrap_or_default();
                domain.push_str(label);
                if label.len() < atom.len() {
                    break;
                }
            }
            _ => break,
        }
    }
    domain.trim_matches('.').to_owned()
}

/// Returns the addresses that the author of `value` most likely meant, where a program has pasted a
/// display name into it without quoting: `Ada :-( <ada@a.example>`.
///
/// This is a guess, and other programs guess differently. It does not show that the field has
/// no other author. Time and memory are linear in `value`.
pub fn recover(value: &str) -> Vec<Mailbox> {
    let mut recovery = Recovery::default();
    let mut tokens = Lexer::new(value);
    while let Some(token) = tokens.next() {
        match token {
            // An unclosed quote or parenthesis before an address was probably part of the display
            // name.
            Token::Unclosed(rest) if rest.contains('<') => tokens = Lexer::without_pairs(rest),
            Token::Unclosed(_) | Token::Special(')') => {}
            Token::Gap => recovery.text.push(GAP),
            // Discard the preceding text: it is a display name, a group name or a route.
            Token::Special('<' | ':') => recovery.text.clear(),
            Token::Special('>') => {
                let text = mem::take(&mut recovery.text);
                recovery.angle = mailbox(&text).or(recovery.angle.take());
            }
            Token::Special(',' | ';') => recovery.end_item(),
            Token::Special(special) => recovery.text.push(special),
            Token::Atom(text) | Token::Quoted(text) | Token::Literal(text) => {
                recovery.text.push_str(text);
            }
        }
    }
    recovery.end_item();
    recovery.mailboxes
}

/// Whether `value` names a mailbox. What an encoded-word holds is text (RFC 2047 section 5).
pub(crate) fn has_address(value: &str) -> bool {
    let is_encoded = |word: &str| word.starts_with("=?") && word.ends_with("?=");
    !value.split_ascii_whitespace().all(is_encoded) && recover(value).iter().any(|mailbox| is_domain(&mailbox.domain))
}

pub(crate) fn has_words(value: &str) -> bool {
    Lexer::new(value).any(|token| !matches!(token, Token::Gap | Token::Special(_)))
}

/// The placeholder for white space and comments in [`Recovery::text`].
const GAP: char = '\n';

#[derive(Default)]
struct Recovery {
    mailboxes: Vec<Mailbox>,
    /// The text of the current list item since the last delimiter.
    text: String,
    /// The address in angle brackets, once they are closed.
    angle: Option<Mailbox>,
    /// The number of trailing `mailboxes` that may yet turn out to be parts of a display name.
    doubtful: usize,
}

impl Recovery {
    /// Ends the current list item. An item without an address is treated as part of a display name
    /// with an unquoted comma. So is `Sales @ Firm` before an address in angle brackets.
    fn end_item(&mut self) {
        let text = mem::take(&mut self.text);
        if let Some(mailbox) = self.angle.take() {
            let certain = self.mailboxes.len() - mem::take(&mut self.doubtful);
            self.mailboxes.truncate(certain);
            self.mailboxes.push(mailbox);
        } else if let Some(mailbox) = mailbox(&text) {
            // A non-ASCII domain may separate its labels with other dot characters (UTS 46).
            let is_one_label = mailbox.domain.is_ascii() && !mailbox.domain.contains('.');
            self.doubtful = if is_one_label { self.doubtful + 1 } else { 0 };
            self.mailboxes.push(mailbox);
        }
    }
}

/// Extracts the address in `text`. A name may follow it, so the domain ends at the first white
/// space or comment that is not next to a dot (RFC 5322 section 4.4).
fn mailbox(text: &str) -> Option<Mailbox> {
    let (local, rest) = text.rsplit_once('@')?;
    let local = local.replace(GAP, "");
    let mut domain = String::new();
    for word in rest.split(GAP).filter(|word| !word.is_empty()) {
        if !domain.is_empty() && !domain.ends_with('.') && !word.starts_with('.') {
            break;
        }
        domain.push_str(word);
    }
    if domain.ends_with('.') {
        domain.pop();
    }
    (!local.is_empty()).then_some(Mailbox { local, domain })
}
