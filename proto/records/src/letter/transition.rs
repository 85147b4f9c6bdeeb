//! The state machine of a letter. Replicas must agree on it, so a change needs a new cluster version.
//!
//! ```text
//!  OFFER_QUEUED ─► OFFER_DELIVERED ─┬─► ACCEPTED, REFUSED   the answer to a certified letter
//!                                   ├─► OPENED              a message that is only picked up
//!                                   ├─► WITHDRAWN
//!                                   ├─► EXPIRED             the recipient had the time
//!                                   ├─► UNDELIVERABLE       the recipient did not
//!                                   └─► UNKNOWN             restored; only the recipient changes that
//! ```
//!
//! OFFER_DELIVERED may be skipped, because an answer can overtake the report of the delivery. An
//! accepted letter gets a second period if it is then kept for its recipient to read.
use crate::{
    PICKUP_CODE_VALIDITY_MS,
    v1::{Letter, LetterMailKind as Mail, LetterState as State, LetterStep, LetterStepKind as Kind},
};

const MAX_STEPS: usize = 32;
/// The maximum length of the text of a step's reply, in bytes.
const MAX_TEXT_BYTES: usize = 300;

impl Letter {
    /// Takes a step at `now_ms`, after ending a period that is over. A step that is repeated, or does
    /// not apply in this state, is not recorded.
    pub fn advance(&mut self, mut step: LetterStep, now_ms: u64) {
        // The time between a backup and its restore does not count against the recipient.
        let known_until_ms = match step.kind() {
            Kind::Restored => step.backup_at_ms.min(now_ms),
            _ => now_ms,
        };
        self.settle(known_until_ms);
        if step.kind() == Kind::Accepted && self.is_held {
            step.set_kind(Kind::AcceptanceWaits);
        }
        if self.admits(&step) {
            self.run_clock(known_until_ms);
            self.take(step, now_ms);
        }
        if self.acceptance_waits && !self.is_held && self.is_open() {
            self.take(Kind::Accepted.into(), now_ms);
        }
    }

    /// Ends the letter if its period was over before `now_ms`. The step has the time of that end.
    pub fn settle(&mut self, now_ms: u64) {
        let end_ms = self.ends_at_ms();
        if self.is_open() && now_ms > end_ms {
            self.run_clock(end_ms);
            self.take(Kind::Ended.into(), end_ms);
        }
    }

    /// Returns the letter of a certified message that `step` ends before it has an offer.
    pub fn never_offered(step: LetterStep, now_ms: u64) -> Self {
        let mut letter = Self {
            state: State::OfferQueued.into(),
            is_certified: true,
            awaited_mail: Mail::Offer.into(),
            ..Self::default()
        };
        letter.take(step, now_ms);
        letter
    }

    fn admits(&self, step: &LetterStep) -> bool {
        let state = self.state();
        let is_open = self.is_open();
        let is_answerable = is_open && self.is_certified && state != State::Accepted && !self.acceptance_waits;
        match (step.kind(), step.mail()) {
            (Kind::MailQueued, Mail::Offer | Mail::Notice) if state == State::Unspecified => true,
            _ if state == State::Unspecified => false,
            (Kind::MailQueued, Mail::Notice) => state == State::Accepted && !self.is_withdrawn,
            (Kind::MailQueued, mail) => mail == Mail::Code && is_open,
            (Kind::MailDeferred | Kind::MailDelivered | Kind::MailBounced, _) => {
                !self.steps.iter().any(|known| repeats(step, known))
            }
            (Kind::Held, _) => is_open && !self.is_held,
            (Kind::Released, _) => is_open && self.is_held,
            (Kind::Opened, _) => is_open && self.opened_at_ms == 0 && (!self.is_certified || state == State::Accepted),
            (Kind::AcceptanceWaits | Kind::Accepted | Kind::Refused, _) => is_answerable,
            (Kind::Kept, _) => state == State::Accepted && !is_open && !self.is_kept && !self.is_withdrawn,
            (Kind::Withdrawn | Kind::Ended, _) => is_open,
            (Kind::Restored, _) => {
                let last = self.last_step(Kind::Restored);
                is_open && last.is_none_or(|last| last.backup_at_ms != step.backup_at_ms)
            }
            (Kind::Unspecified, _) => false,
        }
    }

    fn run_clock(&mut self, until_ms: u64) {
        let has_length = self.period.is_some_and(|period| period.length_ms > 0);
        if self.is_open() && has_length && self.obstacle().is_none() {
            self.elapsed_ms += until_ms.saturating_sub(self.changed_at_ms);
        }
    }

    fn take(&mut self, mut step: LetterStep, now_ms: u64) {
        // The steps stay in order under a clock that is set back, and 0 means never.
        step.at_ms = now_ms.max(self.changed_at_ms).max(1);
        self.changed_at_ms = step.at_ms;
        match step.kind() {
            Kind::MailQueued if step.mail() == Mail::Code => self.code_requested_at_ms = step.at_ms,
            Kind::MailQueued | Kind::Kept => self.begin_period(&step),
            Kind::MailDelivered if self.is_open() => self.note_delivery(step.mail()),
            Kind::MailBounced if self.depends_on(step.mail()) => {
                self.awaited_mail = step.mail;
                self.end(State::Undeliverable);
            }
            Kind::Held | Kind::Released => self.is_held = step.kind() == Kind::Held,
            Kind::Opened | Kind::AcceptanceWaits | Kind::Accepted | Kind::Refused => {
                self.note_action(step.kind());
            }
            Kind::Withdrawn => {
                self.is_withdrawn = true;
                self.end(State::Withdrawn);
            }
            Kind::Ended if self.has_had_the_time() => self.end(State::Expired),
            Kind::Ended => self.end(State::Undeliverable),
            Kind::Restored => self.conclude(State::Unknown),
            Kind::MailDeferred | Kind::MailDelivered | Kind::MailBounced | Kind::Unspecified => {}
        }
        self.record(step);
    }

    fn begin_period(&mut self, step: &LetterStep) {
        if self.state() == State::Unspecified {
            self.set_state(State::OfferQueued);
            self.is_certified = step.mail() == Mail::Offer;
        }
        self.period = step.period;
        self.elapsed_ms = 0;
        self.ended_at_ms = 0;
        if step.kind() == Kind::Kept {
            self.is_kept = true;
        } else if step.period.is_some_and(|period| period.length_ms > 0) {
            self.awaited_mail = step.mail;
        } else {
            self.is_partial = true;
        }
    }

    fn note_delivery(&mut self, mail: Mail) {
        let code_age_ms = self.changed_at_ms.saturating_sub(self.code_requested_at_ms);
        if mail == Mail::Code && code_age_ms < PICKUP_CODE_VALIDITY_MS {
            self.code_requested_at_ms = 0;
        } else if self.depends_on(mail) {
            self.set_awaited_mail(Mail::Unspecified);
            self.conclude(State::OfferDelivered);
        }
    }

    /// Records what the recipient has done, which also shows that they lack no mail.
    fn note_action(&mut self, kind: Kind) {
        let now_ms = self.changed_at_ms;
        self.set_awaited_mail(Mail::Unspecified);
        self.code_requested_at_ms = 0;
        self.acceptance_waits = kind == Kind::AcceptanceWaits;
        match kind {
            Kind::Opened if self.is_certified => self.opened_at_ms = now_ms,
            Kind::Opened => {
                self.opened_at_ms = now_ms;
                self.set_state(State::Opened);
            }
            Kind::Accepted => {
                self.accepted_at_ms = now_ms;
                self.ended_at_ms = now_ms;
                self.set_state(State::Accepted);
            }
            Kind::Refused => {
                self.ended_at_ms = now_ms;
                self.set_state(State::Refused);
            }
            _ => {}
        }
    }

    /// Whether `mail` announces the present period, in which the recipient has not acted yet.
    fn depends_on(&self, mail: Mail) -> bool {
        let is_offer = self.is_certified && self.state() != State::Accepted;
        let announcement = if is_offer { Mail::Offer } else { Mail::Notice };
        // The recipient of a kept letter already has its link.
        mail == announcement && !self.is_kept && self.is_open() && self.opened_at_ms == 0 && !self.acceptance_waits
    }

    /// Whether silence is the recipient's own: the period has run out with nothing in their way, and
    /// its latest end has cut off no more than half of it.
    fn has_had_the_time(&self) -> bool {
        let length_ms = self.period.unwrap_or_default().length_ms;
        self.obstacle().is_none() && self.changed_at_ms >= self.ends_at_ms() && self.elapsed_ms >= length_ms.div_ceil(2)
    }

    fn end(&mut self, state: State) {
        self.ended_at_ms = self.changed_at_ms;
        self.conclude(state);
    }

    /// Sets the state, unless the recipient has acted, or may have done so in a lost cluster.
    fn conclude(&mut self, state: State) {
        if matches!(self.state(), State::OfferQueued | State::OfferDelivered) {
            self.set_state(state);
        }
    }

    /// Appends a step. A full list loses the oldest of those that can occur any number of times.
    fn record(&mut self, mut step: LetterStep) {
        if let Some(reply) = &mut step.reply {
            reply.letter = None;
            reply.text = sealane_types::sanitize(reply.text.as_bytes(), MAX_TEXT_BYTES);
        }
        if self.steps.len() >= MAX_STEPS {
            let recurs = |step: &LetterStep| {
                matches!(step.kind(), Kind::MailDeferred | Kind::Held | Kind::Released)
                    || matches!(step.mail(), Mail::Code | Mail::Receipt)
            };
            let oldest = self.steps.iter().position(recurs);
            self.steps.remove(oldest.unwrap_or(1));
            self.omitted_steps = self.omitted_steps.saturating_add(1);
        }
        self.steps.push(step);
    }
}

/// Whether the result of a mail adds nothing to a known step.
fn repeats(step: &LetterStep, known: &LetterStep) -> bool {
    let status = |step: &LetterStep| step.reply.as_ref().map(|r| (r.code, r.enhanced.clone()));
    (step.kind, step.mail) == (known.kind, known.mail)
        && step.mail_id == known.mail_id
        && (step.kind() != Kind::MailDeferred || status(step) == status(known))
}
