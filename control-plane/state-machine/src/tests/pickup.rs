//! Tests of pick-up: links, codes and their limits, and the race with other answers.
use super::*;
use crate::{
    evidence,
    letters::{certified, pickup},
};
use sealane_evidence::certified::MailboxAnswer;
use sealane_records::PICKUP_CODE_VALIDITY_MS;
use v1::{PickupAction as Action, PickupKind as Kind, PickupState as Is, PickupVerdict as Verdict, pickup_op::Step};

pub(super) const HOUR: u64 = 3_600_000;
pub(super) const DEADLINE: u64 = 100 * HOUR;
pub(super) const SECRET: [u8; 16] = [7; 16];
pub(super) const CODE: &str = "12345678";

/// One link, and the log of group 0 behind it.
pub(super) struct Link {
    pub(super) log: Log,
    pub(super) kind: Kind,
    requests: u64,
    /// The time to answer. With 0, the relay and the cluster have a version without letters.
    period_ms: u64,
}

impl Link {
    fn new(kind: Kind) -> Self {
        Self::with_period(kind, 0)
    }

    pub(super) fn with_period(kind: Kind, period_ms: u64) -> Self {
        let mut link = Self { log: Log::default(), kind, requests: 0, period_ms };
        link.log.now = HOUR;
        if kind == Kind::Offer {
            link.commit(Op::OfferMessage(v1::OfferMessageOp {
                message: raw(1),
                offer: "offer".into(),
                key: vec![1; 32].into(),
                offer_id: vec![2; 32].into(),
                answer_by_ms: DEADLINE,
                period_ms,
                ..Default::default()
            }));
        }
        assert_eq!(link.register(SECRET).state(), Is::Waiting);
        link
    }

    pub(super) fn commit(&mut self, op: Op) -> Answer {
        self.log.commit_in(GroupId::META, op, 0)
    }

    /// Takes a step as the leader does: it commits only what the preview cannot answer.
    pub(super) fn step(&mut self, step: Step) -> v1::PickupReply {
        let op = v1::PickupOp { message: raw(1), recipient: 0, kind: self.kind.into(), step: Some(step) };
        if let Some(reply) = pickup::preview(&self.log.tables, &op, self.log.now).unwrap() {
            return reply;
        }
        match self.commit(Op::Pickup(Box::new(op))) {
            Answer::Pickup(reply) => *reply,
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn register(&mut self, secret: [u8; 16]) -> v1::PickupReply {
        self.step(Step::Register(v1::PickupRegistration {
            secret: secret.to_vec().into(),
            mailbox: "bob@b.example".into(),
            deadline_ms: DEADLINE,
            period_ms: self.period_ms,
            ..Default::default()
        }))
    }

    fn request(&mut self, action: Action, code: &str) -> v1::PickupVisit {
        self.requests += 1;
        v1::PickupVisit {
            secret: SECRET.to_vec().into(),
            action: action.into(),
            request: self.requests,
            code: code.into(),
            session: self.requests.to_be_bytes().to_vec().into(),
            tracks_code: self.period_ms > 0,
            is_reply: action == Action::Reply,
        }
    }

    pub(super) fn visit(&mut self, action: Action, code: &str) -> v1::PickupReply {
        let visit = self.request(action, code);
        self.step(Step::Visit(visit))
    }

    pub(super) fn reply_by_mail(&mut self, accepts: bool) {
        self.commit(Op::AnswerOffer(v1::AnswerOfferOp {
            message: raw(1),
            offer_id: vec![2; 32].into(),
            accepts,
            answer: "signed".into(),
            ..Default::default()
        }));
    }

    pub(super) fn offer(&self) -> v1::CertifiedRecord {
        certified::find(&self.log.tables, id(1), 0).unwrap().unwrap()
    }
}

#[test]
fn an_answer_with_the_code_is_logged_once_however_often_it_is_repeated() {
    for (action, state, entries) in [(Action::Accept, Is::Accepted, 3), (Action::Refuse, Is::Refused, 2)] {
        let mut link = Link::new(Kind::Offer);
        assert_eq!(link.visit(action, CODE).verdict(), Verdict::NoCode);
        assert_eq!(link.visit(Action::SendCode, CODE).code, CODE);
        let press = link.request(action, CODE);
        let first = link.step(Step::Visit(press.clone()));
        assert_eq!((first.state(), first.verdict()), (state, Verdict::Granted));
        let index = link.log.index;
        assert_eq!(link.step(Step::Visit(press)), first);
        for other in [Action::Accept, Action::Refuse, Action::SendCode] {
            let late = link.visit(other, CODE);
            assert_eq!((late.state(), late.verdict()), (state, Verdict::None));
        }
        assert_eq!(link.log.index, index);
        link.reply_by_mail(action == Action::Refuse);
        let answer = MailboxAnswer::parse(&link.offer().answer).unwrap();
        assert_eq!(answer.accepts, action == Action::Accept);
        assert_eq!((answer.offer, answer.code_sent), ([2; 32], 3600));
        assert_eq!(evidence::size(&link.log.tables).unwrap(), entries);
    }
}

#[test]
fn an_earlier_signed_reply_or_the_deadline_wins_over_the_page() {
    let mut link = Link::new(Kind::Offer);
    link.visit(Action::SendCode, CODE);
    link.reply_by_mail(false);
    assert_eq!(link.visit(Action::Accept, CODE).state(), Is::Refused);
    assert_eq!(link.offer().answer, "signed");

    let mut link = Link::new(Kind::Offer);
    link.log.now = DEADLINE;
    link.visit(Action::SendCode, CODE);
    link.log.now += 1;
    assert_eq!(link.visit(Action::Accept, CODE).state(), Is::Expired);
    assert_eq!(link.offer().answer, "");
}

#[test]
fn only_an_offer_that_was_registered_has_a_link() {
    let link = Link::new(Kind::Offer);
    let mut offer = link.offer();
    assert!(pickup::has_link(&link.log.tables, &offer).unwrap());
    offer.recipient = 1;
    assert!(!pickup::has_link(&link.log.tables, &offer).unwrap());
}

#[test]
fn a_wrong_link_learns_nothing_and_a_look_changes_nothing() {
    let mut link = Link::new(Kind::Message);
    let index = link.log.index;
    for secret in [vec![8; 16], Vec::new()] {
        let visit = v1::PickupVisit { secret: secret.into(), ..link.request(Action::SendCode, CODE) };
        assert_eq!(link.step(Step::Visit(visit)), v1::PickupReply::default());
    }
    assert_eq!(link.visit(Action::Look, CODE).verdict(), Verdict::None);
    assert_eq!(link.visit(Action::Open, "").verdict(), Verdict::NoCode);
    assert_eq!(link.register([9; 16]).registration.unwrap().secret, &SECRET[..]);
    assert_eq!(link.log.index, index);
}

#[test]
fn five_wrong_tries_or_half_an_hour_end_a_code() {
    let mut link = Link::new(Kind::Offer);
    link.visit(Action::SendCode, CODE);
    let wrong = link.request(Action::Accept, "00000000");
    for _ in 0..2 {
        assert_eq!(link.step(Step::Visit(wrong.clone())).tries_left, 4);
    }
    // Mailing the code again gives no further tries.
    let again = link.visit(Action::SendCode, "87654321");
    assert_eq!((again.code.as_str(), again.tries_left), (CODE, 4));
    for left in [3, 2, 1, 0] {
        let reply = link.visit(Action::Accept, "00000000");
        assert_eq!((reply.verdict(), reply.tries_left), (Verdict::WrongCode, left));
        assert_eq!(reply.code, "");
    }
    assert_eq!(link.visit(Action::Accept, CODE).verdict(), Verdict::NoCode);
    assert_eq!(link.visit(Action::SendCode, "87654321").code, "87654321");
    link.log.now += PICKUP_CODE_VALIDITY_MS;
    let late = link.visit(Action::Accept, "87654321");
    assert_eq!((late.state(), late.verdict()), (Is::Waiting, Verdict::NoCode));
}

#[test]
fn a_link_causes_a_bounded_number_of_mails_and_log_entries() {
    let mut link = Link::new(Kind::Message);
    let index = link.log.index;
    let mut mails = Vec::new();
    for _ in 0..8 {
        let mut this_hour = 0;
        for _ in 0..10 {
            let verdict = link.visit(Action::SendCode, CODE).verdict();
            this_hour += u32::from(verdict == Verdict::Granted);
            for _ in 0..10 {
                link.visit(Action::Open, "00000000");
            }
        }
        mails.push(this_hour);
        link.log.now += HOUR;
    }
    assert_eq!(mails, [5, 5, 5, 5, 5, 5, 0, 0]);
    assert_eq!(link.visit(Action::SendCode, CODE).verdict(), Verdict::Locked);
    assert_eq!(link.log.index - index, 30 + 30 * 5);
}

#[test]
fn the_code_opens_a_message_for_an_hour_and_the_deadline_closes_it() {
    let mut link = Link::new(Kind::Message);
    link.visit(Action::SendCode, CODE);
    assert_eq!(link.visit(Action::Accept, CODE).verdict(), Verdict::None);
    let opened = link.visit(Action::Open, CODE);
    assert_eq!((opened.state(), opened.opened_at_ms), (Is::Opened, HOUR));
    let index = link.log.index;
    assert_eq!(link.visit(Action::Open, CODE).session, opened.session);
    assert_eq!(link.log.index, index);
    let look = |link: &mut Link, session: &Bytes| {
        let visit = v1::PickupVisit { session: session.clone(), ..link.request(Action::Look, "") };
        link.step(Step::Visit(visit)).verdict()
    };
    assert_eq!(look(&mut link, &opened.session), Verdict::Granted);
    assert_eq!(look(&mut link, &Bytes::from_static(b"other")), Verdict::None);
    link.log.now += HOUR;
    assert_eq!(look(&mut link, &opened.session), Verdict::None);
    link.log.now = DEADLINE + 1;
    assert_eq!(link.register(SECRET).state(), Is::Closed);
}

#[test]
fn a_message_that_has_expired_stays_so_when_the_clock_goes_back() {
    let mut link = Link::new(Kind::Message);
    link.log.now = DEADLINE;
    link.visit(Action::SendCode, CODE);
    link.log.now += 1;
    assert_eq!(link.register(SECRET).state(), Is::Expired);
    link.log.now = DEADLINE;
    assert_eq!(link.visit(Action::Open, CODE).state(), Is::Expired);
}

#[test]
fn old_links_are_forgotten() {
    let mut link = Link::new(Kind::Message);
    assert!(link.step(Step::Notified(true)).notified);
    link.log.now = 2 * DEADLINE;
    for (before_ms, is_old) in [(DEADLINE, false), (DEADLINE + 1, true)] {
        assert_eq!(pickup::is_any_old(&link.log.tables, before_ms).unwrap(), is_old);
        link.commit(Op::Pickup(Box::new(v1::PickupOp {
            step: Some(Step::ForgetBeforeMs(before_ms)),
            ..Default::default()
        })));
        let rows = link.log.tables.scan(Table::Pickup, b"", b"", 9).unwrap();
        assert_eq!(rows.is_empty(), is_old);
    }
}
