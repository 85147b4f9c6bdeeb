//! What one step does to a link and its letter. Nothing here writes.
use super::{MESSAGE, OFFER, TABLE, record_key};
use crate::{
    letters::{self, certified, pickup_codes},
    records::get,
    tables::{ReadTables, TableError},
};
use sealane_evidence::certified::MailboxAnswer;
use sealane_records::v1::{
    self, Letter, LetterMailKind, LetterStep, LetterStepKind, PickupAction, PickupKind, PickupState, PickupVerdict,
    certified_record, pickup_op::Step,
};
use sealane_types::MessageId;

/// The length of a link's secret, in bytes.
const SECRET_BYTES: usize = 16;

/// What a step returns and changes. The default is that of a link that does not exist.
#[derive(Default)]
pub(super) struct Transition {
    pub(super) reply: v1::PickupReply,
    /// The key and the new record, if the record changes.
    pub(super) write: Option<(Vec<u8>, v1::PickupRecord)>,
    /// The answer to the certified offer, if the step gives one.
    pub(super) answer: Option<v1::AnswerOfferOp>,
    /// The certified delivery and its new letter, if another step changes that.
    pub(super) delivery: Option<(v1::CertifiedRecord, Letter)>,
}

pub(super) fn transition(t: &impl ReadTables, op: &v1::PickupOp, now: u64) -> Result<Transition, TableError> {
    let (Ok(id), Some(step)) = (MessageId::from_slice(&op.message), &op.step) else {
        return Ok(Transition::default());
    };
    let Some(mut link) = Link::read(t, id, op)? else {
        return Ok(Transition::default());
    };
    let letter = link.letter_at(t, id, now)?;
    let is_over = link.is_over(letter.as_ref(), now);
    let mut reply = v1::PickupReply { letter: letter.map(Box::new), ..Default::default() };
    reply.set_state(link.state(is_over));
    let mut answer = None;
    match step {
        Step::Register(_) => link.record.closed = is_over && !link.is_offer(),
        Step::Notified(notified) => link.record.notified |= *notified,
        Step::Resend(_) => link.record.notified &= is_over || link.is_offer(),
        Step::SettleReadReceipt(_) => link.record.is_read_receipt_settled = true,
        Step::Keep(keeping) if link.is_offer() => advance(&mut reply, kept(keeping), now),
        Step::Visit(visit) if pickup_codes::is_same(&visit.secret, &link.registration.secret) => {
            answer = link.visit(visit, &mut reply, now);
        }
        Step::Visit(_) | Step::Keep(_) | Step::ForgetBeforeMs(_) => {
            return Ok(Transition::default());
        }
    }
    link.describe(&mut reply, now);
    Ok(link.into_transition(step, reply, answer))
}

/// A link during one step, with what else is stored about its recipient.
struct Link {
    kind: PickupKind,
    key: Vec<u8>,
    /// The record before the step, or `None` if the step registers the link.
    stored: Option<v1::PickupRecord>,
    /// The record as the step changes it.
    record: v1::PickupRecord,
    /// The record's registration. That of an offer has the offer's deadline.
    registration: v1::PickupRegistration,
    /// The certified delivery, if that stores the letter in place of the link.
    delivery: Option<v1::CertifiedRecord>,
    /// Whether the cluster has the version that stores letters.
    has_letters: bool,
    /// The letter before the step.
    letter_before: Option<Letter>,
}

impl Link {
    /// Reads the link that `op` names. Returns `None` if it does not exist and `op` does not register it.
    fn read(t: &impl ReadTables, id: MessageId, op: &v1::PickupOp) -> Result<Option<Self>, TableError> {
        let kind = op.kind();
        let key = match kind {
            PickupKind::Offer => record_key(id, op.recipient, OFFER),
            PickupKind::Message => record_key(id, op.recipient, MESSAGE),
            PickupKind::Unspecified => return Ok(None),
        };
        let stored: Option<v1::PickupRecord> = get(t, TABLE, &key)?;
        let record = match (&stored, &op.step) {
            (Some(stored), _) => stored.clone(),
            (None, Some(Step::Register(new))) if new.secret.len() == SECRET_BYTES => {
                v1::PickupRecord { registration: Some(new.clone()), ..Default::default() }
            }
            (None, _) => return Ok(None),
        };
        let is_offer = kind == PickupKind::Offer;
        let delivery = certified::find(t, id, op.recipient)?.filter(|delivery| {
            is_offer || (delivery.state() == certified_record::State::Released && record.letter.is_none())
        });
        let mut registration = record.registration.clone().unwrap_or_default();
        if is_offer && let Some(offer) = &delivery {
            registration.deadline_ms = offer.answer_by_ms;
        }
        let has_letters = letters::are_stored(t)?;
        let letter_before = letters::of(delivery.as_ref(), stored.as_ref().filter(|_| !is_offer));
        let letter_before = letter_before.filter(|_| has_letters);
        Ok(Some(Self { kind, key, stored, record, registration, delivery, has_letters, letter_before }))
    }

    fn is_offer(&self) -> bool {
        self.kind == PickupKind::Offer
    }

    fn offer(&self) -> Option<&v1::CertifiedRecord> {
        self.delivery.as_ref().filter(|_| self.is_offer())
    }

    /// Returns the letter as the step finds it: announced if the link to a message is new, and settled at `now`.
    fn letter_at(&self, t: &impl ReadTables, id: MessageId, now: u64) -> Result<Option<Letter>, TableError> {
        let mut letter = self.letter_before.clone();
        if self.has_letters && !self.is_offer() && self.stored.is_none() {
            announce(t, id, letter.get_or_insert_default(), &self.registration, now)?;
        }
        if let Some(letter) = &mut letter {
            letter.settle(now);
        }
        Ok(letter)
    }

    /// Returns whether the link's period has ended. The letter decides that, if there is one.
    fn is_over(&self, letter: Option<&Letter>, now: u64) -> bool {
        self.record.closed || letter.map_or(now > self.registration.deadline_ms, |letter| !letter.is_open())
    }

    fn state(&self, is_over: bool) -> PickupState {
        if self.is_offer() { offer_state(self.offer(), is_over) } else { message_state(&self.record, is_over) }
    }

    /// Carries out a visit whose link is right. Returns its answer to the offer, if it gives the first one.
    fn visit(&mut self, visit: &v1::PickupVisit, reply: &mut v1::PickupReply, now: u64) -> Option<v1::AnswerOfferOp> {
        let is_unanswered = reply.state() == PickupState::Waiting && !acceptance_waits(reply);
        let verdict = act(&mut self.record, self.kind, visit, reply, now);
        reply.set_verdict(verdict);
        if verdict != PickupVerdict::Granted || !is_unanswered {
            return None;
        }
        let (offer, accepts) = self.offer().zip(decision(visit))?;
        note_answer(reply, accepts, now);
        Some(mailbox_answer(offer, &self.record, accepts))
    }

    /// Makes `reply` show the link after the step.
    fn describe(&self, reply: &mut v1::PickupReply, now: u64) {
        let mut registration = self.registration.clone();
        if let Some(letter) = &reply.letter {
            registration.deadline_ms = letter.deadline_ms(now);
        }
        reply.registration = Some(registration);
        reply.tries_left = pickup_codes::tries_left(&self.record, now);
        reply.notified = self.record.notified;
        reply.is_read_receipt_settled = self.record.is_read_receipt_settled;
        reply.opened_at_ms = self.record.opened_at_ms;
    }

    /// Decides what the step writes. A changed letter goes to the delivery, or to the link if there is none.
    fn into_transition(self, step: &Step, reply: v1::PickupReply, answer: Option<v1::AnswerOfferOp>) -> Transition {
        let Self { key, stored, mut record, delivery, letter_before, .. } = self;
        let changed = reply.letter.as_deref().filter(|l| Some(*l) != letter_before.as_ref());
        // That the period is over does not by itself make a visit write.
        let is_changed = answer.is_some()
            || stored.as_ref() != Some(&record)
            || (changed.is_some() && matches!(step, Step::Keep(_)));
        let changed = changed.filter(|_| is_changed).cloned();
        if delivery.is_none() && changed.is_some() {
            record.letter.clone_from(&reply.letter);
        }
        Transition { reply, write: is_changed.then_some((key, record)), answer, delivery: delivery.zip(changed) }
    }
}

/// Begins the time to read a message that has just got its link.
fn announce(
    t: &impl ReadTables,
    id: MessageId,
    letter: &mut Letter,
    link: &v1::PickupRegistration,
    now: u64,
) -> Result<(), TableError> {
    let notice = LetterStep::announcement(LetterMailKind::Notice, link.period_ms, link.deadline_ms);
    letter.advance(notice, now);
    if let Some(backup_at_ms) = letters::unknown_since(t, id)? {
        letter.advance(letters::restored(backup_at_ms), now);
    }
    Ok(())
}

fn kept(keeping: &v1::PickupKeeping) -> LetterStep {
    LetterStep {
        reply: keeping.reply.clone(),
        tls: keeping.tls.clone(),
        period: Some(v1::LetterPeriod { length_ms: 0, latest_end_ms: keeping.until_ms }),
        ..LetterStepKind::Kept.into()
    }
}

fn advance(reply: &mut v1::PickupReply, step: LetterStep, now: u64) {
    if let Some(letter) = &mut reply.letter {
        letter.advance(step, now);
    }
}

fn acceptance_waits(reply: &v1::PickupReply) -> bool {
    reply.letter.as_ref().is_some_and(|l| l.acceptance_waits)
}

/// Makes `reply` show what the answer will do to the delivery.
fn note_answer(reply: &mut v1::PickupReply, accepts: bool, now: u64) {
    advance(reply, certified::answer_step(accepts), now);
    if !accepts {
        reply.set_state(PickupState::Refused);
    } else if !acceptance_waits(reply) {
        reply.set_state(PickupState::Accepted);
    }
}

/// `offer` is `None` if the delivery is so old that its record has been deleted.
fn offer_state(offer: Option<&v1::CertifiedRecord>, is_over: bool) -> PickupState {
    match offer.map(v1::CertifiedRecord::state) {
        Some(certified_record::State::Released) => PickupState::Accepted,
        Some(certified_record::State::Refused) => PickupState::Refused,
        _ if !is_over && offer.is_some_and(certified::is_open) => PickupState::Waiting,
        _ => PickupState::Expired,
    }
}

fn message_state(record: &v1::PickupRecord, is_over: bool) -> PickupState {
    match (record.opened_at_ms > 0, is_over) {
        (false, false) => PickupState::Waiting,
        (false, true) => PickupState::Expired,
        (true, false) => PickupState::Opened,
        (true, true) => PickupState::Closed,
    }
}

/// Returns whether the visit accepts or refuses an offer, if it does either.
fn decision(visit: &v1::PickupVisit) -> Option<bool> {
    match visit.action() {
        PickupAction::Accept => Some(true),
        PickupAction::Refuse => Some(false),
        PickupAction::Look | PickupAction::SendCode | PickupAction::Open | PickupAction::Reply => None,
    }
}

/// Carries out the action of a visit whose link is right, apart from answering the offer. `reply`
/// has the state before the visit.
fn act(
    record: &mut v1::PickupRecord,
    kind: PickupKind,
    visit: &v1::PickupVisit,
    reply: &mut v1::PickupReply,
    now: u64,
) -> PickupVerdict {
    let is_kept = reply.letter.as_deref().is_some_and(Letter::is_readable);
    let is_answer = kind == PickupKind::Offer && decision(visit).is_some();
    let is_answered = matches!(reply.state(), PickupState::Accepted | PickupState::Refused) || acceptance_waits(reply);
    let is_open = if is_answered {
        is_kept && !is_answer
    } else {
        matches!(reply.state(), PickupState::Waiting | PickupState::Opened)
    };
    match visit.action() {
        // The relay repeats its call because the reply was lost, for example with the leader.
        _ if is_answer && is_answered && pickup_codes::is_repeated(record, visit) => PickupVerdict::Granted,
        _ if !is_open => PickupVerdict::None,
        PickupAction::Look if pickup_codes::has_session(record, visit, now) => PickupVerdict::Granted,
        PickupAction::Reply if visit.is_reply => pickup_codes::count_reply(record, visit, now),
        PickupAction::SendCode => {
            let is_new = visit.tracks_code && !pickup_codes::is_repeated(record, visit);
            let verdict = pickup_codes::issue(record, visit, now);
            if verdict == PickupVerdict::Granted {
                reply.code.clone_from(&record.code);
                if is_new {
                    let queued = LetterStep::of_mail(LetterStepKind::MailQueued, LetterMailKind::Code);
                    advance(reply, queued, now);
                }
            }
            verdict
        }
        PickupAction::Open if kind == PickupKind::Message || is_kept => {
            let verdict = pickup_codes::check(record, visit, now);
            if verdict == PickupVerdict::Granted {
                reply.session = pickup_codes::begin_session(record, visit, now);
                advance(reply, LetterStepKind::Opened.into(), now);
                if kind == PickupKind::Message {
                    reply.set_state(PickupState::Opened);
                }
                if record.opened_at_ms == 0 {
                    record.opened_at_ms = now.max(1);
                }
            }
            verdict
        }
        _ if is_answer => {
            let verdict = pickup_codes::check(record, visit, now);
            if verdict == PickupVerdict::Granted {
                record.last_request = visit.request;
            }
            verdict
        }
        _ => PickupVerdict::None,
    }
}

fn mailbox_answer(offer: &v1::CertifiedRecord, record: &v1::PickupRecord, accepts: bool) -> v1::AnswerOfferOp {
    let mailbox = record.registration.as_ref().map(|r| r.mailbox.clone());
    let answer = MailboxAnswer {
        offer: offer.offer_id[..].try_into().unwrap_or_default(),
        accepts,
        mailbox: mailbox.unwrap_or_default(),
        code_sent: record.code_sent_ms.last().map_or(0, |ms| ms / 1000),
    };
    v1::AnswerOfferOp {
        message: offer.message.clone(),
        recipient: offer.recipient,
        offer_id: offer.offer_id.clone(),
        accepts,
        answer: answer.text(),
    }
}
