//! Tests of the state of a letter in group 0.
mod copies;

use super::{
    pickup::{CODE, DEADLINE, HOUR, Link, SECRET},
    *,
};
use crate::{
    evidence,
    letters::{self, certified},
};
use sealane_records::{LetterObstacle as Obstacle, PICKUP_CODE_VALIDITY_MS, gates};
use v1::{
    Letter, LetterMailKind as Mail, LetterState as Is, LetterStep, LetterStepKind as Kind, PickupAction as Action,
    PickupKind, PickupState, PickupVerdict as Verdict, pickup_op::Step,
};

/// The time to answer. Letters begin at `HOUR`, and end by `DEADLINE`, which is 100 hours.
const PERIOD: u64 = 72 * HOUR;

impl Link {
    /// Returns a link whose offer or notice has just been delivered.
    fn announced(kind: PickupKind) -> Self {
        let mut link = Self::with_period(kind, PERIOD);
        link.mail(Kind::MailDelivered, link.announcement());
        link
    }

    fn announcement(&self) -> Mail {
        match self.kind {
            PickupKind::Offer => Mail::Offer,
            _ => Mail::Notice,
        }
    }

    fn tell(&mut self, step: impl Into<LetterStep>) -> Letter {
        self.commit(Op::AdvanceLetters(v1::AdvanceLettersOp {
            message: raw(1),
            steps: vec![v1::RecipientStep { recipient: 0, step: Some(step.into()) }],
        }));
        self.letter()
    }

    fn mail(&mut self, kind: Kind, mail: Mail) -> Letter {
        self.tell(LetterStep::of_mail(kind, mail))
    }

    fn letter(&self) -> Letter {
        letters::find(&self.log.tables, id(1), 0).unwrap().unwrap()
    }

    fn at(&mut self, now: u64) -> Letter {
        self.log.now = now;
        self.tell(Kind::Unspecified)
    }

    fn with_code(&mut self, action: Action) -> v1::PickupReply {
        self.visit(Action::SendCode, CODE);
        self.visit(action, CODE)
    }

    fn has_logged(&self, step: &str) -> bool {
        let last = *self.offer().entries.last().unwrap();
        let entry = evidence::entry(&self.log.tables, last).unwrap().unwrap();
        String::from_utf8_lossy(&entry).contains(step)
    }

    fn upgrade(&mut self) {
        let version = gates::LETTERS;
        self.commit(Op::RecordClusterVersion(v1::RecordClusterVersionOp { version }));
    }
}

const BOTH: [PickupKind; 2] = [PickupKind::Offer, PickupKind::Message];

#[test]
fn the_time_to_answer_begins_with_the_delivery_of_the_offer() {
    for kind in BOTH {
        for (delivered, end, state, obstacle) in [
            (Some(1), 73, Is::Expired, None),
            (Some(20), 92, Is::Expired, None),
            (Some(64), 100, Is::Expired, None),
            (Some(65), 100, Is::Undeliverable, Some(Obstacle::TooLate)),
            (None, 100, Is::Undeliverable, Some(Obstacle::Offer)),
        ] {
            let mut link = Link::with_period(kind, PERIOD);
            link.mail(Kind::MailDeferred, link.announcement());
            if let Some(hour) = delivered {
                link.log.now = hour * HOUR;
                let letter = link.mail(Kind::MailDelivered, link.announcement());
                assert_eq!(letter.state(), Is::OfferDelivered);
            }
            assert!(link.at(end * HOUR).is_open());
            link.log.now += 1;
            let index = link.log.index;
            assert_eq!(link.visit(Action::Look, "").state(), PickupState::Expired);
            assert_eq!(link.log.index, index, "a look writes nothing");
            let ended = link.at(2 * DEADLINE);
            assert_eq!((ended.state(), ended.obstacle()), (state, obstacle));
            assert_eq!(ended.ended_at_ms, end * HOUR);
        }
    }
}

#[test]
fn the_log_tells_how_an_offer_ended() {
    for (step, now, state, logged) in [
        (LetterStep::from(Kind::Withdrawn), HOUR, Is::Withdrawn, "withdraw"),
        (LetterStep::of_mail(Kind::MailBounced, Mail::Offer), HOUR, Is::Undeliverable, "undeliverable"),
        (Kind::Ended.into(), 70 * HOUR, Is::Undeliverable, "undeliverable"),
        (Kind::Withdrawn.into(), 80 * HOUR, Is::Expired, "lapse"),
        (Kind::Ended.into(), 2 * DEADLINE, Is::Expired, "expire"),
    ] {
        let mut link = Link::announced(PickupKind::Offer);
        link.log.now = now;
        assert_eq!(link.tell(step.clone()).state(), state);
        link.reply_by_mail(true);
        assert!(link.has_logged(logged), "{logged}");
        assert_eq!(link.offer().bounce.is_some(), step.kind() == Kind::MailBounced);
    }
}

#[test]
fn a_code_that_does_not_arrive_while_it_is_valid_stops_the_time() {
    for kind in BOTH {
        for (result, delay, state) in [
            (Kind::MailBounced, 0, Is::Undeliverable),
            (Kind::MailDeferred, 0, Is::Undeliverable),
            (Kind::MailDelivered, PICKUP_CODE_VALIDITY_MS, Is::Undeliverable),
            (Kind::MailDelivered, 1000, Is::Expired),
        ] {
            let mut link = Link::announced(kind);
            link.log.now = 70 * HOUR;
            link.visit(Action::SendCode, CODE);
            link.log.now += delay;
            link.mail(result, Mail::Code);
            assert_eq!(link.at(2 * DEADLINE).state(), state, "{result:?}");
        }
    }
}

#[test]
fn a_hold_moves_the_deadline_that_the_page_shows() {
    for kind in BOTH {
        let mut link = Link::announced(kind);
        link.tell(Kind::Held);
        link.log.now += 5 * HOUR;
        let shown = link.visit(Action::Look, "").registration.unwrap();
        assert_eq!(shown.deadline_ms, 78 * HOUR);
        assert_eq!(link.tell(Kind::Released).ends_at_ms(), 78 * HOUR);
    }
}

#[test]
fn the_acceptance_of_a_held_letter_waits_for_its_release() {
    for (step, now, state) in [
        (Kind::Released, DEADLINE, Is::Accepted),
        (Kind::Released, DEADLINE + 1, Is::Undeliverable),
        (Kind::Withdrawn, HOUR, Is::Withdrawn),
    ] {
        let mut link = Link::announced(PickupKind::Offer);
        link.tell(Kind::Held);
        let reply = link.with_code(Action::Accept);
        assert_eq!((reply.state(), reply.verdict()), (PickupState::Waiting, Verdict::Granted));
        assert_eq!(link.visit(Action::Refuse, CODE).verdict(), Verdict::None);
        link.reply_by_mail(false);
        let shown = certified::shown(link.offer());
        assert!(shown.key.is_empty() && shown.answer.is_empty() && shown.waiting_answer.is_empty());
        assert_eq!(shown.entries.len(), 1);

        link.log.now = now;
        assert_eq!(link.tell(step).state(), state);
        assert_eq!(link.has_logged("release"), state == Is::Accepted);
        assert_eq!(link.offer().answer.contains("answer: accept"), state == Is::Accepted);
        assert_eq!(link.offer().waiting_answer, "");
    }
}

#[test]
fn the_queue_cannot_answer_for_a_recipient() {
    let mut link = Link::announced(PickupKind::Offer);
    assert_eq!(link.tell(Kind::Accepted).state(), Is::OfferDelivered);
}

#[test]
fn a_withdrawal_closes_the_link_and_keeps_the_opening() {
    let mut link = Link::announced(PickupKind::Message);
    link.with_code(Action::Open);
    let letter = link.tell(Kind::Withdrawn);
    assert_eq!((letter.words(), letter.opened_at_ms), ("opened, then withdrawn", HOUR));
    assert_eq!(link.visit(Action::Open, CODE).verdict(), Verdict::None);
}

#[test]
fn an_accepted_letter_that_is_kept_opens_with_its_link_until_the_stated_time() {
    let keep = |until_ms| Step::Keep(Box::new(v1::PickupKeeping { until_ms, ..Default::default() }));
    let mut link = Link::announced(PickupKind::Offer);
    link.step(keep(DEADLINE));
    assert_eq!(link.with_code(Action::Open).verdict(), Verdict::None);
    link.visit(Action::Accept, CODE);
    assert_eq!(link.visit(Action::Open, CODE).verdict(), Verdict::None);

    let kept = link.step(keep(9 * HOUR));
    assert_eq!(link.step(keep(DEADLINE)), kept);
    assert!(link.mail(Kind::MailBounced, Mail::Notice).is_readable());
    assert_eq!(kept.registration.unwrap().deadline_ms, 9 * HOUR);
    assert_eq!(link.visit(Action::Refuse, CODE).verdict(), Verdict::None);
    assert_eq!(link.visit(Action::Open, "0").verdict(), Verdict::WrongCode);
    assert_eq!(link.visit(Action::Open, CODE).verdict(), Verdict::Granted);
    link.log.now = 9 * HOUR + 1;
    link.step(keep(DEADLINE));
    assert_eq!(link.with_code(Action::Open).verdict(), Verdict::None);
    let letter = link.letter();
    assert_eq!((letter.state(), letter.opened_at_ms), (Is::Accepted, HOUR));
}

#[test]
fn a_certified_message_that_is_picked_up_has_one_letter() {
    let mut link = Link::announced(PickupKind::Offer);
    link.reply_by_mail(true);
    link.mail(Kind::MailBounced, Mail::Receipt);
    link.kind = PickupKind::Message;
    assert_eq!(link.register(SECRET).state(), PickupState::Waiting);
    assert!(link.mail(Kind::MailBounced, Mail::Offer).is_open());
    link.with_code(Action::Open);
    let letter = link.at(2 * DEADLINE);
    assert_eq!((letter.state(), letter.opened_at_ms), (Is::Accepted, HOUR));
    assert_eq!(letter.last_result(Mail::Receipt).unwrap().kind(), Kind::MailBounced);
    assert_eq!(link.offer().to_letter(), letter);
    assert_eq!(link.register(SECRET).state(), PickupState::Closed);
}

#[test]
fn silence_after_a_restore_is_unknown_and_the_outage_does_not_count() {
    for kind in BOTH {
        let mut link = Link::announced(kind);
        link.log.now = 80 * HOUR;
        assert_eq!(link.tell(letters::restored(70 * HOUR)).ends_at_ms(), 83 * HOUR);
        let ended = link.at(DEADLINE);
        assert_eq!((ended.state(), ended.is_open()), (Is::Unknown, false));
    }
}

#[test]
fn the_steps_are_bounded_and_a_repetition_adds_none() {
    let mut link = Link::announced(PickupKind::Message);
    let once = link.letter();
    link.log.now += 1;
    assert_eq!(link.mail(Kind::MailDelivered, Mail::Notice), once);
    link.with_code(Action::Open);
    for kind in [Kind::Held, Kind::Released].repeat(50) {
        link.tell(kind);
    }
    let letter = link.letter();
    assert_eq!((letter.steps.len(), letter.omitted_steps), (32, 72));
    assert!(letter.last_step(Kind::Opened).is_some() && letter.last_result(Mail::Notice).is_some());
}

#[test]
fn a_link_of_an_older_version_works_until_its_deadline() {
    for (kind, action, state) in
        [(PickupKind::Offer, Action::Accept, Is::Accepted), (PickupKind::Message, Action::Open, Is::Opened)]
    {
        let mut link = Link::with_period(kind, 0);
        link.log.now = DEADLINE;
        assert_eq!(link.visit(Action::SendCode, CODE).letter, None);
        link.upgrade();
        assert_eq!(link.visit(action, CODE).verdict(), Verdict::Granted);
        let letter = link.letter();
        assert_eq!((letter.state(), letter.is_partial), (state, true));
    }
}

#[test]
fn an_older_version_stores_no_letter_and_its_record_still_tells_the_end() {
    for (withdrawn, bounce, now, state) in [
        (true, None, HOUR, Is::Withdrawn),
        (false, Some(v1::OfferBounce::default()), HOUR, Is::Undeliverable),
        (false, None, DEADLINE + 1, Is::Expired),
    ] {
        let mut link = Link::with_period(PickupKind::Offer, 0);
        link.log.now = now;
        link.commit(Op::FollowOffer(v1::FollowOfferOp { message: raw(1), withdrawn, bounce, ..Default::default() }));
        assert!(link.offer().letter.is_none() && link.has_logged("expire"));
        assert_eq!(link.letter().state(), state);
    }
}
