//! Decides whether a DSN or a feedback report is about one of our deliveries.
//!
//! A message's id proves nothing, because it may be part of the Message-ID, which replies repeat. The
//! hash `rec` of its trace field is salted, so only somebody who has seen the header of a copy knows
//! it. All recipients get the same field, and one of them could speak for another. A report therefore
//! counts only for a message with a single recipient.
use super::canonical;
use sealane_policy::PolicySnapshot;
use sealane_wire::v1::{self, event::Kind, recipient_record::State};

/// The values of Feedback-Type that are complaints (RFC 5965 section 7.3, and `opt-out` of its
/// drafts). `auth-failure` and `not-spam` are not.
const COMPLAINTS: [&str; 5] = ["abuse", "fraud", "virus", "other", "opt-out"];
/// The length of the hash `rec`, which is the first in `RelayTrace.hashes`.
const HASH_BYTES: usize = 32;

/// Why a report causes no event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unproven {
    /// It has overtaken the result of the delivery, and may count in a moment.
    TooEarly,
    /// It will never count, for this reason.
    Ignored(&'static str),
}

/// Returns the event for a report about `message`. The reply in a DSN is classified by `policy`.
pub(crate) fn event(
    report: &v1::Feedback,
    message: &v1::MessageHistory,
    policy: &PolicySnapshot,
) -> Result<v1::Event, Unproven> {
    let (Some(envelope), Some(entry)) = (&message.envelope, &message.entry) else {
        return Err(Unproven::Ignored("the message has no records"));
    };
    let trace = entry.relay_trace.as_ref();
    let hash = trace.and_then(|trace| trace.hashes.get(..HASH_BYTES));
    if !hash.is_some_and(|hash| is_equal(hash, &report.record_hash)) {
        return Err(Unproven::Ignored("the trace field is not the message's"));
    }
    let (number, recipient) =
        only_recipient(envelope).ok_or(Unproven::Ignored("the message had several recipients"))?;
    let mut event = v1::Event {
        id: report.id.clone(),
        mail: Some(v1::EventMail {
            submitter: entry.submitter.clone(),
            sender: envelope.reverse_path.clone(),
            message_id: entry.message_id.clone(),
            accepted_at_ms: entry.accepted_at_ms,
            labels: entry.labels.clone(),
            letter: envelope.letter.clone(),
            original_sender: entry.original_sender().unwrap_or_default().to_owned(),
        }),
        recipients: vec![recipient.to_owned()],
        ..Default::default()
    };
    if report.feedback_type.is_empty() {
        // Original-Recipient does not count: a list or a group outlives the failure of one member.
        let address = canonical(recipient);
        let failure = report.failures.iter().find(|failure| canonical(&failure.address) == address);
        let failure = failure.ok_or(Unproven::Ignored("the DSN is about another address"))?;
        event.set_kind(Kind::Bounced);
        event.late = true;
        event.reply.clone_from(&failure.reply);
        if let Some(reply) = &mut event.reply {
            policy.destinations().classify_late_bounce(&sealane_wire::domain_of(recipient), reply);
        }
    } else if COMPLAINTS.contains(&report.feedback_type.as_str()) {
        // Providers often redact the address (RFC 6590), and there is only one that it can be.
        event.set_kind(Kind::Complained);
        event.reason.clone_from(&report.feedback_type);
    } else {
        return Err(Unproven::Ignored("the report is not a complaint"));
    }
    let part = message.recipients.iter().find(|part| part.recipients.contains(&number));
    match part.map(v1::MessageHistoryPart::state) {
        Some(State::Delivered) => Ok(event),
        Some(State::Leased) => Err(Unproven::TooEarly),
        _ => Err(Unproven::Ignored("the message was not delivered")),
    }
}

/// Returns the number and the address of the only recipient. The copies of Flow rules do not count,
/// because the operator has chosen their mailboxes.
fn only_recipient(envelope: &v1::Envelope) -> Option<(u32, &str)> {
    let numbered = (0..).zip(&envelope.recipients);
    let mut requested = numbered.filter(|(number, _)| !envelope.is_copy(*number));
    let (number, recipient) = requested.next()?;
    let is_only = requested.next().is_none();
    is_only.then_some((number, recipient.mailbox.as_str()))
}

/// Compares a secret with a guess. It compares their hashes, so that the time tells nothing about how
/// much of the guess is right.
fn is_equal(secret: &[u8], guess: &[u8]) -> bool {
    sealane_evidence::sha256(secret) == sealane_evidence::sha256(guess)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn message(recipients: &[&str], state: State) -> v1::MessageHistory {
        let recipient = |mailbox: &&str| v1::Recipient { mailbox: (*mailbox).to_owned(), ..Default::default() };
        v1::MessageHistory {
            envelope: Some(v1::Envelope {
                recipients: recipients.iter().map(recipient).collect(),
                ..Default::default()
            }),
            entry: Some(v1::EntryRecord {
                submitter: "shop".into(),
                relay_trace: Some(v1::RelayTrace {
                    hashes: [[7_u8; 32], [8; 32]].concat().into(),
                    ..Default::default()
                }),
                ..Default::default()
            }),
            recipients: vec![v1::MessageHistoryPart {
                recipients: vec![0, 1],
                state: state.into(),
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    fn dsn(address: &str) -> v1::Feedback {
        v1::Feedback {
            record_hash: vec![7; 32].into(),
            failures: vec![v1::FailedRecipient { address: address.into(), reply: Some(v1::Reply::default()) }],
            ..Default::default()
        }
    }

    fn feedback(feedback_type: &str) -> v1::Feedback {
        v1::Feedback { feedback_type: feedback_type.into(), ..dsn("redacted@b.example") }
    }

    fn event(report: &v1::Feedback, message: &v1::MessageHistory) -> Result<v1::Event, Unproven> {
        super::event(report, message, &PolicySnapshot::default())
    }

    fn is_ignored(report: &v1::Feedback, message: &v1::MessageHistory) -> bool {
        matches!(event(report, message), Err(Unproven::Ignored(_)))
    }

    #[test]
    fn a_report_with_the_trace_field_of_a_delivered_message_causes_an_event() {
        let delivered = message(&["Ann@b.example"], State::Delivered);
        let bounce = event(&dsn("ann@B.example"), &delivered).unwrap();
        assert!(bounce.kind() == Kind::Bounced && bounce.late);
        assert!(bounce.reply.is_some_and(|reply| !reply.cause.is_empty()));
        assert_eq!(bounce.mail.unwrap().submitter, "shop");
        let complaint = event(&feedback("abuse"), &delivered).unwrap();
        assert_eq!(complaint.kind(), Kind::Complained);
        assert_eq!(complaint.recipients, ["Ann@b.example"]);
    }

    #[test]
    fn the_id_alone_proves_nothing() {
        let mut delivered = message(&["ann@b.example"], State::Delivered);
        let with_hash = |hash: Vec<u8>| v1::Feedback { record_hash: hash.into(), ..feedback("abuse") };
        for hash in [vec![], vec![7; 31], vec![8; 32]] {
            assert!(is_ignored(&with_hash(hash), &delivered));
        }
        delivered.entry.as_mut().unwrap().relay_trace = None;
        assert!(is_ignored(&with_hash(vec![]), &delivered));
    }

    #[test]
    fn a_recipient_cannot_speak_for_another_address() {
        let one = message(&["eve@b.example"], State::Delivered);
        assert!(is_ignored(&dsn("ann@b.example"), &one));
        let mut two = message(&["ann@b.example", "eve@b.example"], State::Delivered);
        assert!(is_ignored(&dsn("ann@b.example"), &two));
        assert!(is_ignored(&feedback("abuse"), &two));
        two.envelope.as_mut().unwrap().flow =
            Some(Box::new(v1::FlowDelivery { copies: vec![1], ..Default::default() }));
        assert!(event(&dsn("ann@b.example"), &two).is_ok());
        assert!(is_ignored(&dsn("eve@b.example"), &two));
    }

    #[test]
    fn only_a_complaint_about_a_delivered_message_counts() {
        let in_state = |state| message(&["ann@b.example"], state);
        for other in ["not-spam", "auth-failure"] {
            assert!(is_ignored(&feedback(other), &in_state(State::Delivered)));
        }
        for state in [State::Waiting, State::Held, State::Failed] {
            assert!(is_ignored(&feedback("abuse"), &in_state(state)));
        }
        let early = event(&feedback("abuse"), &in_state(State::Leased));
        assert_eq!(early, Err(Unproven::TooEarly));
    }
}
