//! The author domains of a message: each one that a mail program might show as the sender's.
//!
//! RFC 9989 section 5.3.1 lets a receiver skip DMARC unless there is exactly one. A forger would
//! then only have to add a second author or a syntax error, so we check them all.
use crate::domain::normalize;
use sealane_message::{Header, address, decode_field_text, unfold};

/// Maximum number of distinct author domains in a message. Each costs a DNS tree walk.
pub(crate) const MAX_AUTHOR_DOMAINS: usize = 10;

/// The error for more than [`MAX_AUTHOR_DOMAINS`] author domains. One with a reject policy could
/// hide among those that are not checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TooManyAuthors;

#[derive(Debug, Default)]
pub(crate) struct Authors {
    /// Distinct, normalized, and in the order of the header.
    pub(crate) domains: Vec<String>,
    /// Whether any From field is malformed.
    pub(crate) has_unreadable_field: bool,
}

impl Authors {
    /// Collects the domains of all From fields. If a field has no parsable address, every domain
    /// that it mentions counts.
    pub(crate) fn of(header: Header<'_>) -> Result<Self, TooManyAuthors> {
        let mut authors = Self::default();
        for value in header.fields().filter_map(|f| f.value_if_resembles("From")) {
            let value = unfold(value);
            let value = String::from_utf8_lossy(&value);
            let list = address::parse(&value);
            authors.has_unreadable_field |= list.is_err();
            let mailboxes = list.map(|list| list.mailboxes).unwrap_or_default();
            for mailbox in &mailboxes {
                let displayed = as_displayed(&mailbox.domain);
                authors.add(normalize(&displayed))?;
            }
            if mailboxes.is_empty() {
                let recovered = address::recover(&value).into_iter().map(|m| m.domain);
                let displayed = as_displayed(&value);
                let all = recovered
                    .map(|domain| as_displayed(&domain))
                    .chain(address::mentioned_domains(&value))
                    .chain(address::mentioned_domains(&displayed));
                // A single label has no policy, and is more likely part of a name.
                for domain in all.map(|d| normalize(&d)).filter(|d| d.contains('.')) {
                    authors.add(domain)?;
                }
            }
        }
        Ok(authors)
    }

    fn add(&mut self, domain: String) -> Result<(), TooManyAuthors> {
        if domain.is_empty() || self.domains.contains(&domain) {
            return Ok(());
        }
        if self.domains.len() == MAX_AUTHOR_DOMAINS {
            return Err(TooManyAuthors);
        }
        self.domains.push(domain);
        Ok(())
    }
}

/// Returns `text` as a lenient mail program may show it: with encoded-words decoded, although
/// RFC 2047 section 5 forbids them in addresses, and without quotes, escapes and square brackets.
fn as_displayed(text: &str) -> String {
    let decoded = decode_field_text(text.as_bytes());
    decoded.replace(['"', '\\', '[', ']'], "").replace(['\u{ff20}', '\u{fe6b}'], "@")
}
