//! Domains and addresses in the form in which the policy compares them.
use sealane_types::{DomainName, Mailbox};

/// Returns a domain in lower case, as A-labels and without a final dot.
pub(crate) fn domain(text: &str) -> Option<String> {
    let text = text.strip_suffix('.').unwrap_or(text);
    let ascii = idna::domain_to_ascii_cow(text.as_bytes(), idna::AsciiDenyList::EMPTY).ok()?;
    let name = DomainName::parse(&ascii).ok()?;
    name.literal().is_none().then(|| name.as_str().to_owned())
}

/// Like [`domain`], but keeps a leading dot, which stands for all subdomains.
pub(crate) fn domain_pattern(text: &str) -> Option<String> {
    match text.strip_prefix('.') {
        Some(parent) => Some(format!(".{}", domain(parent)?)),
        None => domain(text),
    }
}

/// Returns `user@domain` with its domain as [`domain`] gives it, if it needs no quotes.
pub(crate) fn address(text: &str) -> Option<String> {
    let (local, name) = text.rsplit_once('@')?;
    let address = format!("{local}@{}", domain(name)?);
    (is_local_part(local) && Mailbox::parse(&address).is_ok()).then_some(address)
}

/// Whether a local part needs no quotes (RFC 5321 section 4.1.2).
pub(crate) fn is_local_part(text: &str) -> bool {
    let is_accent = |c: char| ('\u{300}'..='\u{36f}').contains(&c);
    let is_allowed = |c: char| c.is_alphanumeric() || is_accent(c) || "!#$%&'+-/=?^_`{|}~.".contains(c);
    let is_plain = || Mailbox::parse(&format!("{text}@example.org")).is_ok_and(|m| m.is_plain());
    text.chars().all(is_allowed) && is_plain()
}

/// Returns the patterns for subdomains that cover a domain or such a pattern, nearest first:
/// `.b.example` and `.example` for `a.b.example`.
pub(crate) fn parents(name: &str) -> impl Iterator<Item = &str> {
    let dots = name.match_indices('.').filter(|(at, _)| *at > 0);
    dots.filter_map(|(at, _)| name.get(at..))
}
