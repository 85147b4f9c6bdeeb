//! The letters of records from before cluster version 16. They are partial, and claim no more than
//! those records show.
use crate::v1::{
    self, Letter, LetterMailKind as Mail, LetterState as State, LetterStep, LetterStepKind as Kind,
    certified_record::State as Offer, reply::Origin,
};

/// The number of log entries of a delivery that ended without an answer, and was never restored.
const UNANSWERED_ENTRIES: usize = 2;
/// The time of a step whose time was not recorded. It is not 0, which means never.
const SOME_TIME_MS: u64 = 1;

fn partial(is_certified: bool, latest_end_ms: u64) -> Letter {
    Letter {
        state: State::OfferQueued.into(),
        is_certified,
        is_partial: true,
        period: Some(v1::LetterPeriod { length_ms: 0, latest_end_ms }),
        ..Letter::default()
    }
}

impl v1::OfferBounce {
    /// Returns the step that this DSN reports.
    pub fn to_step(&self) -> LetterStep {
        LetterStep {
            reply: Some(v1::Reply {
                enhanced: self.status.clone(),
                text: self.diagnostic.clone(),
                origin: Origin::Host.into(),
                ..Default::default()
            }),
            ..LetterStep::of_mail(Kind::MailBounced, Mail::Offer)
        }
    }
}

impl v1::CertifiedRecord {
    /// Returns the stored letter, or else what the other fields show of it.
    pub fn to_letter(&self) -> Letter {
        if let Some(letter) = self.letter.as_deref() {
            return letter.clone();
        }
        let mut letter = partial(true, self.answer_by_ms);
        let is_open = matches!(self.state(), Offer::Submitted | Offer::Offered);
        if self.entries.len() + usize::from(is_open) > UNANSWERED_ENTRIES {
            letter.set_state(State::Unknown);
        }
        let last = match (self.state(), &self.bounce) {
            (Offer::Unspecified, _) => return Letter::default(),
            (Offer::Submitted | Offer::Offered, _) => return letter,
            (Offer::Released, _) => Kind::Accepted.into(),
            (Offer::Refused, _) => Kind::Refused.into(),
            (Offer::Expired, Some(bounce)) => bounce.to_step(),
            (Offer::Expired, None) if self.changed_at_ms < self.answer_by_ms && letter.state() != State::Unknown => {
                Kind::Withdrawn.into()
            }
            (Offer::Expired, None) => Kind::Ended.into(),
        };
        letter.advance(last, self.changed_at_ms.min(self.answer_by_ms));
        letter
    }
}

impl v1::PickupRecord {
    /// Returns what the other fields of a message's link show of its letter. `accepted` is the letter
    /// up to its acceptance, if the message is certified.
    pub fn derive_letter(&self, accepted: Option<Letter>) -> Letter {
        let deadline_ms = self.registration.as_ref().map_or(0, |r| r.deadline_ms);
        let mut letter = partial(false, deadline_ms);
        if let Some(accepted) = accepted {
            letter = Letter { period: letter.period, ended_at_ms: 0, ..accepted };
        }
        if self.opened_at_ms > 0 {
            letter.advance(Kind::Opened.into(), self.opened_at_ms);
        }
        if self.closed {
            letter.settle(u64::MAX);
        }
        letter
    }
}

impl v1::Reply {
    /// Returns the copy of the recipient's letter, or else the state that an older relay has put into
    /// words. Such a letter has no steps, and its times only tell whether something has happened.
    pub fn to_letter(&self) -> Option<Letter> {
        if let Some(letter) = self.letter.as_deref() {
            return Some(letter.clone());
        }
        if self.effective_origin() == Origin::Host {
            return None;
        }
        let text = self.text.as_str();
        let is_pickup = self.is_pickup();
        // The reason for a bounce is foreign text and may end in anything, so prefixes come first.
        let tests = [
            (is_pickup && text.contains(" opened it at "), State::Opened),
            (is_pickup && self.enhanced == "4.7.0", State::OfferQueued),
            (is_pickup && self.enhanced == "5.4.7", State::Expired),
            (text.starts_with("certified: the offer bounced for "), State::Undeliverable),
            (text.starts_with("certified: waits until "), State::OfferQueued),
            (text.ends_with(" refuses this certified message"), State::Refused),
            (text.ends_with(" did not accept this certified message in time"), State::Expired),
        ];
        let (_, state) = tests.into_iter().find(|(is_met, _)| *is_met)?;
        let mut letter = partial(!is_pickup, u64::MAX);
        letter.set_state(state);
        match state {
            State::Opened => letter.opened_at_ms = SOME_TIME_MS,
            State::Undeliverable => letter.set_awaited_mail(Mail::Offer),
            _ => {}
        }
        if !matches!(state, State::OfferQueued | State::Opened) || self.enhanced == "2.0.0" {
            letter.ended_at_ms = SOME_TIME_MS;
        }
        Some(letter)
    }
}
