//! The state of one recipient of a letter: a certified message, a message that is kept for pick-up, or
//! both. This file reads that record, `transition` changes it, and `legacy` derives it from the
//! records of older builds.
mod legacy;
mod transition;

use crate::v1::{self, Letter, LetterMailKind, LetterState, LetterStep, LetterStepKind};

/// What keeps a recipient from answering or opening a letter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LetterObstacle {
    /// The offer or the notice has not been delivered.
    Offer,
    /// The code for which the recipient asked has not been delivered while it was valid.
    Code,
    /// The message is held.
    Hold,
    /// Nothing was in the way at the end, but too little of the period had run by then.
    TooLate,
}

impl LetterState {
    /// Returns the name that programs read.
    pub fn name(self) -> &'static str {
        match self {
            Self::Unspecified => "",
            Self::OfferQueued => "offer-queued",
            Self::OfferDelivered => "offer-delivered",
            Self::Undeliverable => "undeliverable",
            Self::Opened => "opened",
            Self::Accepted => "accepted",
            Self::Refused => "refused",
            Self::Withdrawn => "withdrawn",
            Self::Expired => "expired",
            Self::Unknown => "unknown",
        }
    }

    /// Returns the name that people read.
    pub fn words(self) -> &'static str {
        match self {
            Self::OfferQueued => "offer queued",
            Self::OfferDelivered => "offer delivered",
            Self::Undeliverable => "could not be offered",
            Self::Expired => "not answered",
            Self::Unknown => "unknown since a backup",
            other => other.name(),
        }
    }
}

impl From<LetterStepKind> for LetterStep {
    fn from(kind: LetterStepKind) -> Self {
        Self { kind: kind.into(), ..Self::default() }
    }
}

impl LetterStep {
    /// Returns a step of one of the letter's mails.
    pub fn of_mail(kind: LetterStepKind, mail: LetterMailKind) -> Self {
        Self { mail: mail.into(), ..kind.into() }
    }

    /// Returns the step with which an offer or a notice begins a period. With a length of 0, the period
    /// simply lasts until its latest end.
    pub fn announcement(mail: LetterMailKind, length_ms: u64, latest_end_ms: u64) -> Self {
        Self {
            period: Some(v1::LetterPeriod { length_ms, latest_end_ms }),
            ..Self::of_mail(LetterStepKind::MailQueued, mail)
        }
    }
}

impl Letter {
    /// Describes the state for people.
    pub fn words(&self) -> &'static str {
        match self.state() {
            LetterState::OfferQueued if !self.is_certified => "notice queued",
            LetterState::OfferDelivered if !self.is_certified => "notice delivered",
            LetterState::Expired if !self.is_certified => "not opened",
            LetterState::Opened if self.is_withdrawn => "opened, then withdrawn",
            state => state.words(),
        }
    }

    /// Whether the time to answer or to read has begun and not ended. [`Self::settle`] ends it.
    pub fn is_open(&self) -> bool {
        self.state() != LetterState::Unspecified && self.ended_at_ms == 0
    }

    /// Whether the link of the offer shows the message.
    pub fn is_readable(&self) -> bool {
        self.is_kept && self.is_open()
    }

    /// Returns why the period is paused, or why the letter ended before it had run.
    pub fn obstacle(&self) -> Option<LetterObstacle> {
        if self.awaited_mail() != LetterMailKind::Unspecified {
            Some(LetterObstacle::Offer)
        } else if self.is_held {
            Some(LetterObstacle::Hold)
        } else if self.code_requested_at_ms > 0 {
            Some(LetterObstacle::Code)
        } else {
            (self.state() == LetterState::Undeliverable).then_some(LetterObstacle::TooLate)
        }
    }

    /// Returns the deadline to state at `now_ms`, in Unix milliseconds. It moves while the period is
    /// paused, and never becomes earlier. For a letter that has ended, it is that end.
    pub fn deadline_ms(&self, now_ms: u64) -> u64 {
        if !self.is_open() {
            return self.ended_at_ms;
        }
        let period = self.period.unwrap_or_default();
        let runs_from_ms = match self.obstacle() {
            _ if period.length_ms == 0 => return period.latest_end_ms,
            Some(_) => now_ms.max(self.changed_at_ms),
            None => self.changed_at_ms,
        };
        let left_ms = period.length_ms.saturating_sub(self.elapsed_ms);
        period.latest_end_ms.min(runs_from_ms.saturating_add(left_ms))
    }

    /// Returns the last moment of the period if no further step is taken, in Unix milliseconds.
    pub fn ends_at_ms(&self) -> u64 {
        self.deadline_ms(u64::MAX)
    }

    /// Returns the latest step of this kind.
    pub fn last_step(&self, kind: LetterStepKind) -> Option<&LetterStep> {
        self.steps.iter().rfind(|step| step.kind() == kind)
    }

    /// Returns the latest deferral, delivery or bounce of this kind of mail.
    pub fn last_result(&self, mail: LetterMailKind) -> Option<&LetterStep> {
        let is_result = |s: &&LetterStep| s.mail() == mail && s.kind() != LetterStepKind::MailQueued;
        self.steps.iter().rfind(is_result)
    }

    /// Drops all steps but the last, for a copy that is stored with every attempt.
    pub fn abridge(&mut self) {
        let dropped = self.steps.len().saturating_sub(1);
        self.steps.drain(..dropped);
        let dropped = u32::try_from(dropped).unwrap_or(u32::MAX);
        self.omitted_steps = self.omitted_steps.saturating_add(dropped);
    }
}

impl v1::Reply {
    /// Puts a copy of `letter` into a recipient's reply, which is created if there is none.
    pub fn attach_letter(reply: &mut Option<Self>, letter: Letter) {
        let reply = reply.get_or_insert_with(|| Self {
            text: letter.words().to_owned(),
            origin: v1::reply::Origin::Relay.into(),
            ..Self::default()
        });
        reply.letter = Some(Box::new(letter));
    }
}

impl v1::RecipientRecord {
    /// Returns the shard's copy of the recipient's letter.
    pub fn letter(&self) -> Option<&Letter> {
        self.last_reply.as_ref()?.letter.as_deref()
    }
}

impl v1::MessageHistory {
    /// Returns the letter of the recipient with this index in the envelope.
    pub fn letter(&self, recipient: u32) -> Option<&Letter> {
        let found = self.letters.iter().find(|l| l.recipient == recipient);
        found?.letter.as_ref()
    }
}
