//! Messages and refusals in one form, as far as a caller may see them.
use crate::View;
use sealane_records::v1::{self, MailState, recipient_record::State};
use sealane_state_machine::{
    DELETED_BY_ADMINISTRATOR, ReadTables, TableError,
    history::{mail_records, refusals},
};
use sealane_types::MessageId;

/// A message or a refusal.
#[derive(Debug)]
pub(crate) struct Record {
    pub(crate) id: MessageId,
    pub(crate) envelope: v1::Envelope,
    pub(crate) entry: v1::EntryRecord,
    /// The size of the message in bytes, or 0 for a refusal.
    pub(crate) size: u64,
    /// Why the message is held, or was refused.
    pub(crate) reason: String,
    /// Each recipient is in one of these. The refusal of a sender has one without recipients.
    pub(crate) outcomes: Vec<Outcome>,
}

/// What has become of the mail for some recipients.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) state: MailState,
    pub(crate) reply: Option<v1::Reply>,
    /// Their numbers in the envelope.
    pub(crate) recipients: Vec<u32>,
}

impl Record {
    /// Reads a record. Returns `None` if there is none, or if nothing of it is visible.
    pub(crate) fn read(t: &impl ReadTables, id: MessageId, view: &impl View) -> Result<Option<Self>, TableError> {
        if let Some(message) = mail_records::message(t, id)? {
            return Ok(view.message(message).map(|m| Self::of_message(id, m)));
        }
        let refusal = refusals::refusal(t, id)?.and_then(|refusal| view.refusal(refusal));
        Ok(refusal.map(|refusal| Self::of_refusal(id, refusal)))
    }

    fn of_message(id: MessageId, m: v1::MessageHistory) -> Self {
        let has_ended = m.ended_at_ms > 0;
        let outcome = |part: v1::MessageHistoryPart| Outcome {
            state: state_of(&part, has_ended),
            reply: part.reply,
            recipients: part.recipients,
        };
        Self {
            id,
            envelope: m.envelope.unwrap_or_default(),
            entry: m.entry.unwrap_or_default(),
            size: m.size,
            reason: m.hold,
            outcomes: m.recipients.into_iter().map(outcome).collect(),
        }
    }

    fn of_refusal(id: MessageId, refusal: v1::RefusalRecord) -> Self {
        let envelope = refusal.envelope.unwrap_or_default();
        let outcome = Outcome {
            state: MailState::Refused,
            reply: refusal.reply,
            recipients: (0..).take(envelope.recipients.len()).collect(),
        };
        Self {
            id,
            envelope,
            entry: refusal.entry.unwrap_or_default(),
            size: 0,
            reason: refusal.reason,
            outcomes: vec![outcome],
        }
    }

    /// Returns the recipients, each with its number and its outcome.
    pub(crate) fn recipients(&self) -> impl Iterator<Item = (u32, &v1::Recipient, &Outcome)> {
        self.outcomes.iter().flat_map(move |outcome| {
            outcome.recipients.iter().filter_map(move |&number| {
                let index = usize::try_from(number).ok()?;
                Some((number, self.envelope.recipients.get(index)?, outcome))
            })
        })
    }
}

/// A lease changes no state, so a message does not flicker between two states while it is retried.
fn state_of(part: &v1::MessageHistoryPart, has_ended: bool) -> MailState {
    let is_deletion = |reply: &v1::Reply| reply.code == 0 && reply.text == DELETED_BY_ADMINISTRATOR;
    match part.state() {
        State::Delivered => MailState::Delivered,
        State::Failed if part.reply.as_ref().is_some_and(is_deletion) => MailState::Deleted,
        State::Failed | State::Expired => MailState::Bounced,
        _ if has_ended => MailState::Deleted,
        State::Held => MailState::Held,
        _ if part.last_attempt_ms > 0 || part.reply.is_some() => MailState::Deferred,
        _ => MailState::Queued,
    }
}
