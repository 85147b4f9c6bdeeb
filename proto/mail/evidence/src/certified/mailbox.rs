//! The answer that a recipient gives on the pick-up page, with a code from its mailbox.
use crate::{Hash, hex, plain, statement};
use data_encoding::HEXLOWER;
use std::collections::BTreeMap;

const HEAD: &str = "sealane-mailbox-answer/v1";
const MEANING: &str = "the signer of the offer states that this answer was given on its web page, \
                       with a code that it had mailed to this mailbox";

/// The cluster's record of an answer on the pick-up page. The recipient signs nothing. The cluster
/// vouches for the text by logging its hash under a signed checkpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MailboxAnswer {
    /// The [`super::Offer::id`] of the answered offer.
    pub offer: Hash,
    /// Whether the offer was accepted or refused.
    pub accepts: bool,
    /// The address to which the code was mailed.
    pub mailbox: String,
    /// When the code was last mailed, in seconds since 1970.
    pub code_sent: u64,
}

impl MailboxAnswer {
    /// Returns the canonical text. It must never change, because every replica derives it and logs
    /// its hash.
    pub fn text(&self) -> String {
        let offer = hex(&self.offer);
        let mailbox = plain(&self.mailbox, &[]);
        let answer = if self.accepts { "accept" } else { "refuse" };
        let sent = self.code_sent;
        format!("{HEAD}\noffer: {offer}\nanswer: {answer}\nmailbox: {mailbox}\ncode-sent: {sent}\nmeaning: {MEANING}\n")
    }

    /// Parses an answer. Returns `None` unless `text` is exactly in canonical form.
    pub fn parse(text: &str) -> Option<Self> {
        if !text.starts_with(HEAD) {
            return None;
        }
        let tags: BTreeMap<&str, &str> = statement::lines(text).collect();
        let offer = HEXLOWER.decode(tags.get("offer")?.as_bytes()).ok()?;
        let answer = Self {
            offer: offer.try_into().ok()?,
            accepts: *tags.get("answer")? == "accept",
            mailbox: (*tags.get("mailbox")?).to_owned(),
            code_sent: tags.get("code-sent")?.parse().ok()?,
        };
        (answer.text() == text).then_some(answer)
    }
}
