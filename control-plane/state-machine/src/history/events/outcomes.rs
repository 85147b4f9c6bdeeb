//! The events of queued mail. A handler emits one where its change takes effect, so a repeated
//! command emits nothing.
//!
//! These events are encoded field by field from the message's record, because building a
//! `v1::Event` would clone each of its strings.
use super::{MAX_RECIPIENTS, writer::nested};
use crate::{records::recipient_count, step::ApplyContext, tables::WriteTables};
use prost::{
    Message,
    encoding::{message, string, uint64},
};
use sealane_records::v1::{self, Event, event::Kind, recipient_record::State};
use sealane_types::MessageId;

// The field numbers of `Event`.
const ID: u32 = 4;
const MAIL: u32 = 5;
const RECIPIENTS: u32 = 6;
const REPLY: u32 = 7;
// The field numbers of `EventMail`.
const SUBMITTER: u32 = 1;
const SENDER: u32 = 2;
const MESSAGE_ID: u32 = 3;
const ACCEPTED_AT_MS: u32 = 4;
const LABELS: u32 = 5;
const ORIGINAL_SENDER: u32 = 6;
const LETTER: u32 = 500;

/// What happened to the recipients of one event.
#[derive(Debug, Clone, Copy, PartialEq)]
struct Outcome<'a> {
    kind: Kind,
    reply: Option<&'a v1::Reply>,
    expired: bool,
    reason: &'static str,
}

impl<'a> Outcome<'a> {
    fn new(kind: Kind, reason: &'static str) -> Self {
        Self { kind, reply: None, expired: false, reason }
    }

    /// Returns the outcome of a recipient whose result has just been recorded. Of its deferrals
    /// only those after 1, 2, 4, 8 ... attempts have one, so that a next hop that stays down
    /// cannot flood the log.
    fn of_result(r: &'a v1::RecipientRecord) -> Option<Self> {
        let kind = match r.state() {
            State::Delivered => Kind::Delivered,
            State::Failed | State::Expired => Kind::Bounced,
            _ if r.attempts.is_power_of_two() => Kind::Delayed,
            _ => return None,
        };
        Some(Self { reply: r.last_reply.as_ref(), expired: r.state() == State::Expired, ..Self::new(kind, "") })
    }
}

fn all_recipients(m: &v1::MessageRecord) -> std::ops::Range<u32> {
    0..u32::try_from(recipient_count(m)).unwrap_or(u32::MAX)
}

/// Emits the acceptance of a new message, whether a client submitted it or the cluster wrote it.
pub(crate) fn accepted<T: WriteTables>(s: &mut ApplyContext<'_, T>, id: MessageId, m: &v1::MessageRecord) {
    added(s, id, m, all_recipients(m));
}

/// Emits the acceptance of the recipients with these `numbers`.
pub(crate) fn added<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    id: MessageId,
    m: &v1::MessageRecord,
    numbers: std::ops::Range<u32>,
) {
    emit(s, id, m, Outcome::new(Kind::Accepted, ""), numbers);
}

/// Emits the acceptance of the `open` recipients of a message from a backup.
pub(crate) fn restored<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    id: MessageId,
    m: &v1::MessageRecord,
    open: impl Iterator<Item = u32> + Clone,
) {
    let outcome = Outcome::new(Kind::Accepted, Event::RESTORED);
    emit(s, id, m, outcome, open);
}

/// Emits the deletion of a message that its relay has aborted.
pub(crate) fn withdrawn<T: WriteTables>(s: &mut ApplyContext<'_, T>, id: MessageId, m: &v1::MessageRecord) {
    let outcome = Outcome::new(Kind::Deleted, Event::WITHDRAWN);
    emit(s, id, m, outcome, all_recipients(m));
}

/// Emits an administrator's deletion of the recipients with these `numbers`.
pub(crate) fn deleted<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    id: MessageId,
    m: &v1::MessageRecord,
    numbers: impl Iterator<Item = u32> + Clone,
) {
    let outcome = Outcome::new(Kind::Deleted, Event::ADMINISTRATOR);
    emit(s, id, m, outcome, numbers);
}

/// Emits the results of some recipients, given by their numbers and their new records. Consecutive
/// recipients with the same result share an event.
pub(crate) fn results<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    id: MessageId,
    m: &v1::MessageRecord,
    settled: &[(u32, v1::RecipientRecord)],
) {
    for run in settled.chunk_by(|a, b| Outcome::of_result(&a.1) == Outcome::of_result(&b.1)) {
        if let Some(outcome) = run.first().and_then(|(_, r)| Outcome::of_result(r)) {
            emit(s, id, m, outcome, run.iter().map(|(n, _)| *n));
        }
    }
}

/// Emits one outcome of the recipients with these `numbers`. The copies that Flow rules added get
/// events of their own, so that a reader can withhold them from the sender.
fn emit<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    id: MessageId,
    m: &v1::MessageRecord,
    outcome: Outcome<'_>,
    numbers: impl Iterator<Item = u32> + Clone,
) {
    // Without an event log nothing would take the recipients, and the inner loop would not end.
    let Some(envelope) = m.envelope.as_ref().filter(|_| s.events.is_some()) else {
        return;
    };
    for copies in [false, true] {
        let selected = numbers.clone().filter(|n| envelope.is_copy(*n) == copies);
        let recipients = selected.filter_map(|n| envelope.recipients.get(n as usize));
        let mut recipients = recipients.peekable();
        while recipients.peek().is_some() {
            let scalars = Event {
                kind: outcome.kind.into(),
                expired: outcome.expired,
                reason: outcome.reason.to_owned(),
                copies,
                ..Default::default()
            };
            s.emit_encoded(|out| {
                scalars.encode_raw(out);
                nested(ID, out, |out| out.extend_from_slice(id.as_bytes()));
                nested(MAIL, out, |out| encode_mail(envelope, m.entry.as_ref(), out));
                for recipient in recipients.by_ref().take(MAX_RECIPIENTS) {
                    string::encode(RECIPIENTS, &recipient.mailbox, out);
                }
                if let Some(reply) = outcome.reply {
                    message::encode(REPLY, reply, out);
                }
            });
        }
    }
}

/// Appends the fields of a message's `EventMail`.
fn encode_mail(envelope: &v1::Envelope, entry: Option<&v1::EntryRecord>, out: &mut Vec<u8>) {
    string::encode(SENDER, &envelope.reverse_path, out);
    if let Some(letter) = envelope.letter.as_deref() {
        message::encode(LETTER, letter, out);
    }
    let Some(entry) = entry else {
        return;
    };
    string::encode(SUBMITTER, &entry.submitter, out);
    string::encode(MESSAGE_ID, &entry.message_id, out);
    uint64::encode(ACCEPTED_AT_MS, &entry.accepted_at_ms, out);
    if let Some(labels) = entry.labels.as_deref() {
        message::encode(LABELS, labels, out);
    }
    if let Some(flow) = entry.flow.as_deref() {
        string::encode(ORIGINAL_SENDER, &flow.original_sender, out);
    }
}
