//! The lines of a statement about a letter: a certified message, a pick-up, or both.
use super::{Statement, date, restore_caveat, state_name};
use jiff::SignedDuration;
use sealane_records::{
    LetterObstacle,
    v1::{
        self, Letter, LetterMailKind as Mail, LetterState, LetterStep, LetterStepKind as Kind, recipient_record::State,
    },
};
use sealane_types::MessageId;

/// Whether an attempt with this result only looked at the state of a letter.
pub(super) fn is_wait(reply: &v1::Reply) -> bool {
    let is_due = |letter: Letter| letter.accepted_at_ms > 0 && !letter.is_open() && !letter.is_kept;
    reply.remote.is_empty() && reply.to_letter().is_some_and(|letter| reply.enhanced == "4.7.0" || !is_due(letter))
}

impl Statement {
    /// Writes the letter of a recipient whose state in the queue is `state`. Steps are listed until the
    /// text exceeds `end` bytes.
    pub(super) fn letter(&mut self, letter: &Letter, m: &v1::MessageHistory, state: State, end: usize) {
        let kind = if letter.is_certified { "certified" } else { "pick-up" };
        self.line("letter", outcome(letter, m, state));
        self.line("letter-kind", kind);
        self.line("letter-state", letter.state().name());
        self.line("letter-obstacle", obstacle(letter));
        // A letter that was derived from an older relay's reply has no real times.
        let has_times = letter.period.is_none_or(|p| p.latest_end_ms < u64::MAX);
        match letter.opened_at_ms {
            0 => {}
            at_ms if has_times => self.line("letter-opened", &date(at_ms)),
            _ => self.line("letter-opened", "at the time in the reply"),
        }
        if letter.is_open() && letter.obstacle().is_none() {
            self.line("letter-deadline", &date(letter.ends_at_ms()));
        }
        if matches!(letter.state(), LetterState::Expired | LetterState::Undeliverable) && !letter.is_partial {
            let seconds = i64::try_from(letter.elapsed_ms / 1000).unwrap_or_default();
            self.line("letter-time", &format!("{:#}", SignedDuration::from_secs(seconds)));
        }
        let mut omitted = letter.omitted_steps;
        for step in &letter.steps {
            if self.text.len() > end {
                omitted = omitted.saturating_add(1);
                continue;
            }
            self.line("step", &describe_step(step));
            if let Ok(id) = MessageId::from_slice(&step.mail_id) {
                self.line("step-id", &id.to_string());
            }
            self.hop("step-", step.reply.as_ref(), step.tls.as_ref());
        }
        if letter.is_partial {
            self.line("steps-missing", "those that an earlier release did not record");
        } else if omitted > 0 {
            self.line("steps-missing", &omitted.to_string());
        }
    }
}

/// Says what became of a letter. An acceptance alone does not show that the message then arrived.
fn outcome(letter: &Letter, m: &v1::MessageHistory, state: State) -> &'static str {
    let backup = m.entry.as_ref().and_then(|entry| entry.backup.as_ref());
    let is_restored = backup.is_some_and(|backup| backup.unknown.is_some());
    match letter.state() {
        LetterState::Accepted if letter.opened_at_ms > 0 => {
            if letter.is_withdrawn {
                "accepted and opened, then withdrawn"
            } else {
                "accepted and opened"
            }
        }
        LetterState::Accepted => match state_name(m, state) {
            "delivered" => "accepted and delivered",
            _ if is_restored => "accepted, no delivery is known",
            "waiting" => "accepted, not delivered yet",
            _ => "accepted, not delivered",
        },
        LetterState::Expired if letter.is_partial && letter.is_certified => {
            "expired, and it is not recorded whether the offer arrived"
        }
        LetterState::OfferQueued | LetterState::OfferDelivered if letter.acceptance_waits => {
            "the acceptance waits for the release"
        }
        _ => letter.words(),
    }
}

fn obstacle(letter: &Letter) -> &'static str {
    match letter.obstacle() {
        // The lost cluster may have removed it.
        _ if letter.last_step(Kind::Restored).is_some() => "",
        _ if letter.is_withdrawn || letter.state() == LetterState::Refused => "",
        None => "",
        Some(LetterObstacle::Offer) if letter.awaited_mail() == Mail::Notice => "the notice was not delivered",
        Some(LetterObstacle::Offer) => "the offer was not delivered",
        Some(LetterObstacle::Code) => "the last code that was asked for was not delivered in time",
        Some(LetterObstacle::Hold) => "the server held the message back",
        Some(LetterObstacle::TooLate) => "too little time was left",
    }
}

/// Returns the time of a step, and what happened.
pub fn describe_step(step: &LetterStep) -> String {
    let mail = match step.mail() {
        Mail::Offer => "offer",
        Mail::Notice => "notice",
        Mail::Code => "code mail",
        Mail::Receipt => "receipt for the sender",
        Mail::Unspecified => "mail",
    };
    let what = match step.kind() {
        Kind::MailQueued => format!("{mail} queued"),
        Kind::MailDeferred => format!("{mail} deferred"),
        Kind::MailDelivered => format!("{mail} delivered"),
        Kind::MailBounced => format!("{mail} bounced"),
        Kind::Held => "held".into(),
        Kind::Released => "released".into(),
        Kind::Opened => "opened".into(),
        Kind::AcceptanceWaits => "acceptance given, which counts only after the release".into(),
        Kind::Accepted => "accepted".into(),
        Kind::Refused => "refused".into(),
        Kind::Kept => "message not delivered, and kept for pick-up".into(),
        Kind::Withdrawn => "withdrawn".into(),
        Kind::Ended => "ended".into(),
        Kind::Restored => {
            let from_ms = step.backup_at_ms;
            let until_ms = step.at_ms;
            format!("restored {}", restore_caveat(v1::UnknownPeriod { from_ms, until_ms }))
        }
        Kind::Unspecified => "a step that a newer release recorded".into(),
    };
    format!("{} {what}", date(step.at_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_expiry_of_a_kept_letter_is_no_attempt_to_deliver_it() {
        for is_kept in [true, false] {
            let letter = Letter { accepted_at_ms: 1, ended_at_ms: 2, is_kept, ..Letter::default() };
            let reply = v1::Reply { enhanced: "5.4.7".into(), letter: Some(letter.into()), ..v1::Reply::default() };
            assert_eq!(is_wait(&reply), is_kept);
        }
    }
}
