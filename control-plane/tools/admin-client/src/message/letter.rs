//! The state and the steps of a certified or pick-up message, in words.
use super::{id_text, tls_text};
use crate::text::last_reply;
use sealane_runtime::world::now_ms;
use sealane_wire::{
    LetterObstacle,
    v1::{self, LetterMailKind, LetterState, LetterStepKind},
};

/// Whether the letter has ended with its acceptance, and was not kept for pick-up afterwards. Its
/// attempts and replies are then those of ordinary mail.
pub fn is_sent_as_mail(letter: &v1::Letter) -> bool {
    letter.state() == LetterState::Accepted && letter.ended_at_ms == letter.accepted_at_ms
}

/// Says where a letter stands, such as "certified mail: offer delivered; waiting for an answer".
pub fn status(letter: &v1::Letter) -> String {
    let service = if letter.is_certified { "certified mail" } else { "pick-up" };
    match circumstance(letter) {
        Some(why) => format!("{service}: {}; {why}", letter.words()),
        None => format!("{service}: {}", letter.words()),
    }
}

fn circumstance(letter: &v1::Letter) -> Option<&'static str> {
    let state = letter.state();
    let is_open = letter.is_open();
    let is_accepted = state == LetterState::Accepted;
    Some(match letter.obstacle() {
        _ if is_sent_as_mail(letter) || state == LetterState::Opened => return None,
        _ if letter.opened_at_ms > 0 => "opened on the pick-up page",
        _ if is_accepted && !is_open => "not delivered, and not opened on the pick-up page",
        _ if !is_open && state != LetterState::Undeliverable => return None,
        _ if is_open && letter.acceptance_waits => "an acceptance waits for the release",
        Some(LetterObstacle::Offer) => "the mail that announces it has not been delivered",
        Some(LetterObstacle::Code) => "the code mail has not been delivered",
        Some(LetterObstacle::Hold) => "the time of a hold does not count",
        Some(LetterObstacle::TooLate) => "too little time was left",
        None if letter.is_certified && !is_accepted => "waiting for the recipient's answer",
        None => "waiting for the recipient to open it",
    })
}

/// Returns until when the recipient can answer or read an open letter, in Unix milliseconds.
pub fn deadline_ms(letter: &v1::Letter) -> Option<u64> {
    let deadline_ms = letter.deadline_ms(now_ms());
    // The reply of an older relay does not tell.
    (letter.is_open() && (1..u64::MAX).contains(&deadline_ms)).then_some(deadline_ms)
}

/// Explains a recipient's latest result by the `text` of its reply, by its letter, or by both. The
/// reply for an open letter only says that it waits.
pub fn explain(letter: Option<&v1::Letter>, text: String) -> String {
    match letter {
        None => text,
        Some(letter) if text.is_empty() || (letter.is_open() && !letter.is_partial) => status(letter),
        Some(letter) => format!("{} ({text})", status(letter)),
    }
}

/// Returns what people call a mail of a letter.
pub fn mail_noun(kind: LetterMailKind) -> &'static str {
    match kind {
        LetterMailKind::Unspecified => "mail",
        LetterMailKind::Offer => "offer",
        LetterMailKind::Notice => "notice",
        LetterMailKind::Code => "code mail",
        LetterMailKind::Receipt => "receipt",
    }
}

/// One step of a letter. The texts of a mail's delivery are empty for other steps.
#[derive(Debug, Clone, PartialEq)]
pub struct LetterStep {
    pub kind: LetterStepKind,
    /// What happened, such as "code mail delivered".
    pub title: String,
    pub mail: LetterMailKind,
    /// The queue id of that mail, if it is known.
    pub mail_id: String,
    pub host: String,
    pub tls: String,
    pub reply: String,
}

impl LetterStep {
    pub fn new(step: &v1::LetterStep) -> Self {
        let mail = mail_noun(step.mail());
        let reply = step.reply.as_ref();
        let title: &str = match step.kind() {
            LetterStepKind::MailQueued => &format!("{mail} queued"),
            LetterStepKind::MailDeferred => &format!("{mail} deferred"),
            LetterStepKind::MailDelivered => &format!("{mail} delivered"),
            LetterStepKind::MailBounced => &format!("{mail} bounced"),
            LetterStepKind::Held => "held",
            LetterStepKind::Released => "released",
            LetterStepKind::Opened => "opened on the pick-up page",
            LetterStepKind::AcceptanceWaits => "answered during a hold",
            LetterStepKind::Accepted => "accepted by the recipient",
            LetterStepKind::Refused => "refused by the recipient",
            LetterStepKind::Kept => "delivery refused, kept for pick-up",
            LetterStepKind::Withdrawn => "withdrawn",
            LetterStepKind::Ended => "closed",
            LetterStepKind::Restored => "restored from a backup",
            LetterStepKind::Unspecified => "a step that this version does not know",
        };
        Self {
            kind: step.kind(),
            title: title.to_owned(),
            mail: step.mail(),
            mail_id: id_text(&step.mail_id),
            host: reply.map(|r| r.remote.clone()).unwrap_or_default(),
            tls: tls_text(step.tls.as_ref(), reply),
            reply: reply.map(last_reply).unwrap_or_default(),
        }
    }
}

/// Says what has been done to a pick-up link, and whether its recipient had opened the message.
pub fn describe_change(request: &v1::ChangeLinkRequest, reply: &v1::ChangeLinkReply) -> String {
    let recipient = &request.recipient;
    let opened = match reply.opened_at_ms {
        0 => "The message had not been opened there.".to_owned(),
        ms => format!("The message had been opened there at {}.", crate::text::date(ms - ms % 1000)),
    };
    match request.action() {
        v1::change_link_request::Action::Resend => format!("The notice is mailed to {recipient} again. {opened}"),
        _ if reply.is_sender_told => format!("The link of {recipient} is withdrawn. {opened} The sender is told."),
        _ => format!("The link of {recipient} is withdrawn. {opened} Tell the sender, who takes no bounce for it."),
    }
}
