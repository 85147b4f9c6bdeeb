//! Decides whether a person's reply answers an offer.
use super::keys;
use sealane_content::{is_encrypted, readable_html, readable_text};
use sealane_evidence::certified::{Offer, ReplyText};
use sealane_message::Header;
use sealane_policy::PolicySnapshot;
use sealane_wording::AnswerFault;

/// The meaning of a reply to an offer.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ReplyMeaning {
    /// The reply does not count, and nobody is told: a program wrote it, or somebody else who does
    /// not try to answer.
    Nothing,
    /// The reply does not count, and the recipient is told why.
    Invalid(AnswerFault),
    /// A valid acceptance or refusal, with the text that is stored as evidence.
    Answer { accepts: bool, text: String },
}

/// A mail that may answer an offer.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reply<'a> {
    /// The content, or only its beginning if it is too large for an answer.
    pub(super) mail: &'a [u8],
    pub(super) is_whole: bool,
    pub(super) has_null_sender: bool,
}

impl Reply<'_> {
    /// Evaluates the reply at `now`, in seconds since 1970. It is a valid answer if it clearly
    /// accepts or refuses, quotes the offer's number, and is signed by the offer's recipient.
    pub(super) fn meaning(&self, offer: &Offer, policy: &PolicySnapshot, now: u64) -> ReplyMeaning {
        let text = self.text();
        let is_automatic = self.is_automatic();
        // A program may answer for its owner, but only with the keyword: other words in automatic
        // mail were not written with this offer in mind.
        let intent = text.intent().filter(|_| !is_automatic || text.has_keyword());
        let author = sealane_content::sender(self.mail).unwrap_or_default();
        let is_from_recipient = author.eq_ignore_ascii_case(&offer.to);
        let checked = match intent {
            None if !is_from_recipient => return ReplyMeaning::Nothing,
            _ if !is_from_recipient => Err(AnswerFault::OtherAuthor),
            _ if !self.is_whole || is_encrypted(self.mail) => Err(AnswerFault::Unreadable),
            None => Err(AnswerFault::Unclear),
            Some(_) if !text.names(&offer.id()) => Err(AnswerFault::NoNumber),
            Some(accepts) => self.signed_answer(accepts, offer, policy, now),
        };
        match checked {
            Ok(answer) => answer,
            // Responding to automatic mail could start a loop (RFC 3834 section 2).
            Err(_) if is_automatic => ReplyMeaning::Nothing,
            // Correcting any other fault would not help.
            Err(_) if !policy.trusts_signatures(&offer.to, &offer.from) => ReplyMeaning::Invalid(AnswerFault::NoTrust),
            Err(fault) => ReplyMeaning::Invalid(fault),
        }
    }

    fn text(&self) -> ReplyText {
        ReplyText::new(readable_text(self.mail), readable_html(self.mail))
    }

    /// Returns the author and the text, if a person clearly accepts or refuses something.
    pub(super) fn statement(&self) -> Option<(String, ReplyText)> {
        let text = (!self.is_automatic()).then(|| self.text())?;
        text.intent()?;
        Some((sealane_content::sender(self.mail)?, text))
    }

    fn signed_answer(
        &self,
        accepts: bool,
        offer: &Offer,
        policy: &PolicySnapshot,
        now: u64,
    ) -> Result<ReplyMeaning, AnswerFault> {
        keys::check_signature(self.mail, offer, policy, now)?;
        let text = str::from_utf8(self.mail).map_err(|_| AnswerFault::Unreadable)?;
        Ok(ReplyMeaning::Answer { accepts, text: text.to_owned() })
    }

    fn is_automatic(&self) -> bool {
        let header = Header::parse(self.mail);
        let value = |name: &str| header.first(name).map(|field| field.text().to_ascii_lowercase());
        let is_bulk = |value: String| matches!(&*value, "bulk" | "junk" | "list" | "auto_reply");
        // Some programs send read receipts without any of the other marks.
        self.has_null_sender
            || value("Content-Type").is_some_and(|value| value.starts_with("multipart/report"))
            || value("Auto-Submitted").is_some_and(|value| !value.starts_with("no"))
            || value("Precedence").is_some_and(is_bulk)
            || value("X-Autoreply").or_else(|| value("X-Autorespond")).is_some()
    }
}
