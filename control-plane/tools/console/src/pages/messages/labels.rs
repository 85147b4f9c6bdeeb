//! The words, colours and links that all pages use for mail.
use crate::ui::{Count, Tone};
use sealane_admin_client::message::letter::mail_noun;
use sealane_wire::v1::{self, LetterState, MailState, queued_recipient::Reason};

/// The colour and the text of a badge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Badge {
    pub(crate) tone: Tone,
    pub(crate) label: &'static str,
}

impl Badge {
    pub(crate) fn of_state(state: MailState) -> Self {
        let (tone, label) = match state {
            MailState::Held => (Tone::Warning, "Held"),
            MailState::Deferred => (Tone::Warning, "Deferred"),
            MailState::Queued => (Tone::Info, "Queued"),
            MailState::Bounced => (Tone::Bad, "Bounced"),
            MailState::Deleted => (Tone::Neutral, "Deleted"),
            MailState::Delivered => (Tone::Good, "Delivered"),
            MailState::Refused => (Tone::Violet, "Refused"),
            MailState::Unspecified => (Tone::Neutral, "Unknown"),
        };
        Self { tone, label }
    }

    /// Returns the badge of a recipient. The queue defers an open letter, but nothing has failed.
    pub(crate) fn of_recipient(state: MailState, letter: Option<&v1::Letter>) -> Self {
        let is_active = matches!(state, MailState::Deferred | MailState::Queued);
        let Some(letter) = letter.filter(|letter| is_active && letter.is_open()) else {
            return Self::of_state(state);
        };
        let (tone, label) = match (letter.state(), letter.is_certified) {
            _ if letter.opened_at_ms > 0 => (Tone::Good, "Opened"),
            (LetterState::OfferQueued, true) => (Tone::Info, "Offer queued"),
            (LetterState::OfferQueued, false) => (Tone::Info, "Notice queued"),
            (LetterState::Accepted, _) | (_, false) => (Tone::Info, "Awaits pick-up"),
            (_, true) => (Tone::Info, "Awaits answer"),
        };
        Self { tone, label }
    }

    /// Like [`Self::of_reason`], for mail that may be deferred only because it `awaits_recipient`.
    pub(crate) fn of_wait(reason: Reason, awaits_recipient: bool) -> Self {
        match reason {
            Reason::Deferred if awaits_recipient => Self { tone: Tone::Info, label: "Awaits recipient" },
            _ => Self::of_reason(reason),
        }
    }

    pub(crate) fn of_reason(reason: Reason) -> Self {
        let (tone, label) = match reason {
            Reason::Unspecified => (Tone::Info, "Queued"),
            Reason::Ready => (Tone::Info, "Ready"),
            Reason::Delivering => (Tone::Info, "Being delivered"),
            Reason::Connections => (Tone::Info, "Connection limit"),
            Reason::Rate => (Tone::Info, "Rate limit"),
            Reason::Deferred => (Tone::Warning, "Deferred"),
            Reason::Paused => (Tone::Warning, "Paused"),
            Reason::Held => (Tone::Warning, "Held"),
            Reason::Relays => (Tone::Bad, "No relay"),
            Reason::Majority => (Tone::Bad, "No quorum"),
            Reason::Finished => (Tone::Neutral, "Finished"),
        };
        Self { tone, label }
    }
}

/// Returns the text of a reason for a table that has a column for the next attempt. `after_next_try` is
/// what it says after that time, if it begins with one.
pub(crate) fn without_next_try(text: &str, after_next_try: Option<&str>) -> String {
    match after_next_try {
        None => text.to_owned(),
        Some("") => "–".to_owned(),
        Some(failure) => failure.to_owned(),
    }
}

pub(crate) fn capitalized(text: &str) -> String {
    let mut rest = text.chars();
    let first = rest.next().map(|c| c.to_ascii_uppercase());
    first.into_iter().chain(rest).collect()
}

pub(crate) fn letter_mail_title(mail: &v1::LetterMail) -> String {
    format!("{} for a letter", capitalized(mail_noun(mail.kind())))
}

pub(crate) fn message_url(id: &str) -> String {
    format!("{}/{id}", super::PATH)
}

pub(crate) fn sender(reverse_path: &str) -> String {
    match reverse_path {
        "" => "<> (null sender)".to_owned(),
        address => with_unicode(address),
    }
}

/// Returns an address or a domain, followed by the domain's Unicode form if it has A-labels. The
/// A-labels stay, because a Unicode name can look like another.
pub(crate) fn with_unicode(name: &str) -> String {
    let domain = name.rsplit_once('@').map_or(name, |(_, domain)| domain);
    if domain.to_ascii_lowercase().contains("xn--")
        && let (unicode, Ok(())) = idna::domain_to_unicode(domain)
        && !unicode.is_ascii()
    {
        return format!("{name} ({unicode})");
    }
    name.to_owned()
}

/// Returns "1 message" or "1,200 messages", for a noun with a regular plural.
pub(crate) fn counted(count: usize, noun: &str) -> String {
    let ending = if count == 1 { "" } else { "s" };
    format!("{} {noun}{ending}", Count(count as u64))
}

/// Returns "and 2 more" for a list of 3 whose first item is shown, and nothing for a shorter one.
pub(crate) fn others(count: usize) -> String {
    match count {
        0 | 1 => String::new(),
        count => format!("and {} more", Count(count as u64 - 1)),
    }
}

/// Joins the first few `names`, and counts the rest.
pub(crate) fn abridged(names: &[String]) -> String {
    const MAX_NAMES: usize = 5;
    match names.split_at_checked(MAX_NAMES) {
        Some((first, rest)) if !rest.is_empty() => {
            format!("{} and {} more", first.join(", "), rest.len())
        }
        _ => names.join(", "),
    }
}

/// Names the form in which mail has left. In a search, no form stands for any.
pub(super) fn encryption_label(encryption: v1::MailEncryption) -> &'static str {
    match encryption {
        v1::MailEncryption::Unspecified => "Any",
        v1::MailEncryption::None => "Not encrypted",
        v1::MailEncryption::Encrypted => "Encrypted",
        v1::MailEncryption::Pickup => "Pick-up",
    }
}
