//! Tells the automatic replies that a forwarder has written from the mail that it passes on.
//!
//! Both come from `<>`, and receivers refuse a reply that passes neither SPF nor DKIM. Mail that was passed on has the
//! Received field of this cluster, which its author cannot prevent.
use super::Draft;
use crate::PolicySnapshot;
use sealane_message::{Fields, address};
use sealane_mutants::mutant;
use sealane_types::Mailbox;

impl Draft {
    /// Whether [`Self::is_automatic_reply`] depends on the header.
    pub fn may_be_automatic_reply(&self, policy: &PolicySnapshot) -> bool {
        self.only_forwards(policy) && (self.sender.is_null() || mutant!(SignsReplyWithSender))
    }

    /// Whether a message gets a DKIM signature although it counts as forwarded. `message` must begin with its whole
    /// header, before any edit.
    pub fn is_automatic_reply(&self, policy: &PolicySnapshot, message: &[u8]) -> bool {
        let all = |name| Fields::new(message).filter(move |field| field.is(name));
        let is_served = |author: &address::Mailbox| {
            Mailbox::parse(&author.to_string()).is_ok_and(|author| policy.domains().of(&author).is_some())
                || mutant!(SignsReplyOfAnyDomain)
        };
        let mut authors = all("From").map(|field| address::parse(&field.text()));
        self.may_be_automatic_reply(policy)
            && !Fields::new(message).any(|field| field.is_malformed())
            && (all("Auto-Submitted").any(|field| is_automatic(&field.text())) || mutant!(SignsUnmarkedReply))
            && (all("Received").next().is_none() || mutant!(SignsReceivedReply))
            && matches!(authors.next(), Some(Ok(list)) if matches!(&list.mailboxes[..], [one] if is_served(one)))
            && authors.next().is_none()
    }
}

/// Whether a value of Auto-Submitted has another keyword than `no` (RFC 3834 section 5).
pub(crate) fn is_automatic(value: &str) -> bool {
    let keyword = value.split([' ', '\t', ';', '(']).next().unwrap_or_default();
    !keyword.is_empty() && !keyword.eq_ignore_ascii_case("no")
}
