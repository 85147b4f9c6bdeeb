//! What certified delivery and pick-up share: the times of a letter, and its state as the result of
//! an attempt.
//!
//! The shard's leader adds the letter itself to each result, so the diagnostics are for people. Scripts
//! and older control planes match them too, so they are never reworded or translated.
use crate::queue::lease::{HopFailure, Lease, OutcomeKind};
use sealane_types::{EnhancedStatus, Mailbox};
use sealane_wire::{
    LetterObstacle,
    v1::{self, Letter, LetterMailKind, LetterState as State, LetterStep, LetterStepKind},
};

/// The time that a message may spend in the queue, in Unix milliseconds.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Lifetime {
    pub(crate) begins_ms: u64,
    ends_ms: u64,
}

impl Lifetime {
    pub(crate) fn of(lease: &Lease, length_ms: u64) -> Self {
        let begins_ms = lease.key.id.time_ms().max(lease.envelope.parameters.release_at_ms);
        let bounce_at = lease.envelope.parameters.deliver_by.filter(|by| !by.notify);
        let ends_ms = begins_ms.saturating_add(length_ms);
        Self { begins_ms, ends_ms: bounce_at.map_or(ends_ms, |by| by.at_ms.min(ends_ms)) }
    }

    /// Returns the time to answer or to read that begins at `from_ms`. It is three quarters of what is
    /// left. Delays may add an eighth, and the last eighth is for the attempt that acts on the outcome.
    pub(crate) fn period_from(self, from_ms: u64) -> v1::LetterPeriod {
        let eighth_ms = self.ends_ms.saturating_sub(from_ms) / 8;
        v1::LetterPeriod { length_ms: 6 * eighth_ms, latest_end_ms: from_ms + 7 * eighth_ms }
    }

    /// Like [`Self::period_from`], but no longer than `max_ms`, unless that is 0.
    pub(crate) fn period_within(self, from_ms: u64, max_ms: u64) -> v1::LetterPeriod {
        match self.period_from(from_ms) {
            period if max_ms == 0 || period.length_ms <= max_ms => period,
            _ => v1::LetterPeriod { length_ms: max_ms, latest_end_ms: from_ms + max_ms / 6 * 7 },
        }
    }

    pub(crate) fn is_in_last_quarter(self, now_ms: u64) -> bool {
        now_ms >= self.begins_ms + self.period_from(self.begins_ms).length_ms
    }
}

/// Maps the letter of the recipient `to` to the result of an attempt that does not mail the message.
pub(crate) fn result(to: &Mailbox, letter: &Letter, now_ms: u64) -> HopFailure {
    let is_offer = letter.is_certified && letter.state() != State::Accepted;
    let topic = if is_offer { "certified" } else { "pick-up" };
    let until = date(letter.deadline_ms(now_ms));
    let opened = format!("pick-up: {to} opened it at {}", date(letter.opened_at_ms));
    let is_open = letter.is_open();
    let is_opened = letter.opened_at_ms > 0;
    let (status, text) = match letter.state() {
        State::Unspecified => ((4, 3, 0), "the control plane has no such letter".to_owned()),
        _ if is_open && is_offer => ((4, 7, 0), format!("certified: waits until {to} accepts it")),
        _ if is_open && is_opened => ((4, 7, 0), format!("{opened}, and can read it until {until}")),
        _ if is_open => ((4, 7, 0), format!("pick-up: {to} can open it until {until}")),
        _ if letter.is_withdrawn => ((5, 0, 0), format!("{topic}: withdrawn at {until}")),
        _ if is_opened => {
            return HopFailure { kind: OutcomeKind::Delivered, ..HopFailure::own((2, 0, 0), opened) };
        }
        _ if letter.is_kept => {
            let text = format!("certified: {to} accepted it, but it was not delivered");
            return failure(text, letter.last_step(LetterStepKind::Kept));
        }
        State::Refused => ((5, 7, 1), format!("{to} refuses this certified message")),
        State::Unknown => ((5, 4, 7), format!("{topic}: the outcome is unknown since a backup")),
        _ if letter.obstacle().is_some() => return not_offered(topic, to, letter),
        _ if is_offer => ((5, 4, 7), format!("{to} did not accept this certified message in time")),
        _ => ((5, 4, 7), format!("pick-up: {to} did not open it by {until}")),
    };
    HopFailure::own(status, text)
}

fn not_offered(topic: &str, to: &Mailbox, letter: &Letter) -> HopFailure {
    let (name, mail) = match (letter.obstacle(), letter.awaited_mail()) {
        (Some(LetterObstacle::Offer), mail @ LetterMailKind::Offer) => ("offer", mail),
        (Some(LetterObstacle::Offer), mail) => ("notice", mail),
        (Some(LetterObstacle::Code), _) => ("code", LetterMailKind::Code),
        (Some(LetterObstacle::Hold), _) => {
            return failure(format!("{topic}: held until the deadline"), None);
        }
        _ => return failure(format!("{topic}: {to} was left too little time"), None),
    };
    let last = letter.last_result(mail);
    let last = last.filter(|step| step.kind() != LetterStepKind::MailDelivered);
    let text = match last.map(LetterStep::kind) {
        Some(LetterStepKind::MailBounced) => format!("{topic}: the {name} bounced for {to}"),
        _ => format!("{topic}: the {name} did not reach {to} in time"),
    };
    failure(text, last)
}

/// Returns a permanent failure that quotes the reply of the step which has caused it.
fn failure(text: String, cause: Option<&LetterStep>) -> HopFailure {
    let Some((step, reply)) = cause.and_then(|step| Some((step, step.reply.as_ref()?))) else {
        return HopFailure::own((5, 4, 7), text);
    };
    // Only a bounce about the address or the mailbox is true of the message as well. A status about
    // the network would also count against the destination, which this attempt has not contacted.
    let status = match reply.enhanced.parse::<EnhancedStatus>() {
        _ if step.kind() == LetterStepKind::MailDeferred => (5, 4, 7),
        Ok(EnhancedStatus(4, ..)) if step.kind() == LetterStepKind::Kept => (5, 4, 7),
        Ok(EnhancedStatus(_, subject @ (1 | 2), detail)) => (5, subject, detail),
        _ => (5, 0, 0),
    };
    let quoted = match reply.code {
        0 => reply.text.clone(),
        code => format!("{code} {}", reply.text),
    };
    HopFailure::own(status, format!("{text} ({}): {quoted}", reply.enhanced))
}

/// Formats Unix milliseconds as in RFC 3339, to the second.
fn date(ms: u64) -> String {
    let seconds = i64::try_from(ms / 1000).unwrap_or_default();
    jiff::Timestamp::from_second(seconds).unwrap_or_default().to_string()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use LetterMailKind::{Notice, Offer};
    use LetterStepKind::{Accepted, Held, Kept, MailDelivered, Opened, Refused, Withdrawn};

    /// Returns the status and the text for a letter that takes `steps`, and ends by 200 ms.
    fn diagnostic(mail: LetterMailKind, steps: Vec<LetterStep>, now_ms: u64) -> String {
        let mut letter = Letter::default();
        let first = LetterStep::announcement(mail, 100, 200);
        let period = first.period;
        for step in [first].into_iter().chain(steps) {
            letter.advance(LetterStep { period, ..step }, 1);
        }
        letter.settle(now_ms);
        let reply = result(&Mailbox::parse("b@b.example").unwrap(), &letter, now_ms).reply;
        format!("{} {}", reply.enhanced.unwrap(), reply.text)
    }

    #[test]
    fn only_a_letter_that_has_ended_gives_a_final_result() {
        for (mail, steps, now_ms, expected) in [
            (Offer, &[][..], 150, "4.7.0 certified: waits until"),
            (Offer, &[], 300, "5.4.7 certified: the offer did not reach"),
            (Offer, &[MailDelivered], 150, "5.4.7 b@b.example did not accept"),
            (Offer, &[MailDelivered, Held], 300, "5.4.7 certified: held"),
            (Offer, &[Refused], 2, "5.7.1 b@b.example refuses"),
            (Offer, &[Withdrawn], 2, "5.0.0 certified: withdrawn"),
            (Offer, &[Accepted, Kept], 2, "4.7.0 pick-up: b@b.example can"),
            (Offer, &[Accepted, Kept], 300, "but it was not delivered"),
            (Offer, &[Accepted, Kept, Opened], 300, "2.0.0 pick-up"),
            (Notice, &[MailDelivered], 150, "5.4.7 pick-up: b@b.example did"),
            (Notice, &[Opened], 2, "4.7.0 pick-up: b@b.example opened"),
            (Notice, &[Opened], 300, "2.0.0 pick-up: b@b.example opened"),
            (Notice, &[Opened, Withdrawn], 2, "5.0.0 pick-up: withdrawn"),
        ] {
            let steps = steps.iter().map(|kind| LetterStep::of_mail(*kind, mail));
            let found = diagnostic(mail, steps.collect(), now_ms);
            assert!(found.contains(expected), "{expected}: {found}");
        }
    }

    #[test]
    fn a_bounced_offer_fails_its_message_with_the_status_of_the_address() {
        for (given, expected) in [("5.1.1", "5.1.1"), ("4.2.2", "5.2.2"), ("4.4.1", "5.0.0"), ("", "5.0.0")] {
            let bounce = v1::OfferBounce { status: given.into(), diagnostic: "no".into() };
            assert_eq!(
                diagnostic(Offer, vec![bounce.to_step()], 2),
                format!("{expected} certified: the offer bounced for b@b.example ({given}): no")
            );
        }
    }

    #[test]
    fn a_period_ends_before_the_lifetime_however_late_it_begins() {
        let lifetime = Lifetime { begins_ms: 0, ends_ms: 120 };
        for (from_ms, expected) in [(0, (90, 105)), (104, (12, 118)), (130, (0, 130))] {
            let period = lifetime.period_from(from_ms);
            assert_eq!((period.length_ms, period.latest_end_ms), expected);
        }
        assert!(!lifetime.is_in_last_quarter(89) && lifetime.is_in_last_quarter(90));
    }
}
