//! The certified records and pick-up links of a forgotten address.
use super::leader::{Exact, envelope};
use crate::{
    evidence,
    history::forget::Granularity,
    letters::certified,
    tests::{
        groups::{DAY, Groups, bytes_of},
        *,
    },
};
use v1::{PickupKind, PickupState, certified_record::State as Delivery};

const ANN: &str = "ann@a.example";
const BOB: &str = "bob@b.example";

/// Forgets Ann, and returns the numbers of the letters that went, and of those that stay.
fn forget(groups: &mut Groups) -> (u32, u32) {
    let totals = groups.forget(&Exact(ANN), Granularity::Parts);
    (totals.letters, totals.open_letters)
}

fn state(answer: Answer) -> (Delivery, String) {
    match answer {
        Answer::Certified(record) => (record.state(), record.offer),
        other => panic!("{other:?}"),
    }
}

fn accept(groups: &mut Groups, id: MessageId) -> Answer {
    let answer =
        v1::AnswerOfferOp { message: bytes_of(id), offer_id: vec![2; 32].into(), accepts: true, ..Default::default() };
    groups.commit(0, Op::AnswerOffer(answer))
}

#[test]
fn a_certified_letter_goes_after_its_message_and_is_never_offered_again() {
    let mut groups = Groups::new(1);
    let id = groups.submit(envelope(BOB, &[ANN]), |_| {});
    groups.offer(id, BOB, ANN);
    groups.link(id, PickupKind::Offer, [BOB, ANN]);
    let other = groups.new_message(1).0;
    groups.offer(other, BOB, "carol@c.example");
    accept(&mut groups, other);
    assert_eq!(forget(&mut groups), (0, 2));
    assert_eq!(state(accept(&mut groups, id)).0, Delivery::Released);
    assert_eq!(forget(&mut groups), (0, 2), "its receipt may still be owed");

    groups.answer(id, &[0], Outcome::Delivered, "ok");
    assert_eq!(forget(&mut groups), (2, 0));
    assert_eq!(forget(&mut groups), (0, 0));
    let again = state(groups.offer(id, BOB, ANN));
    assert_eq!(again, (Delivery::Released, String::new()));
    assert!(certified::find(groups.of(0), other, 0).unwrap().is_some());
}

#[test]
fn an_offer_without_its_message_stays_until_its_deadline_and_then_ends_in_the_log() {
    let mut groups = Groups::new(1);
    let id = groups.new_message(1).0;
    groups.offer(id, ANN, BOB);
    assert_eq!(forget(&mut groups), (0, 1));
    let record = certified::find(groups.of(0), id, 0).unwrap().unwrap();
    let early = v1::ForgetRecordsOp {
        group_zero: Some(v1::ForgetInGroupZero {
            certified: vec![certified::key(&record).into()],
            ..Default::default()
        }),
        ..Default::default()
    };
    groups.commit(0, Op::ForgetRecords(early));
    assert_eq!(certified::find(groups.of(0), id, 0).unwrap(), Some(record));

    groups.now += 2 * DAY;
    assert_eq!(forget(&mut groups), (1, 0));
    assert_eq!(evidence::size(groups.of(0)).unwrap(), 2);
    assert_eq!(state(accept(&mut groups, id)).0, Delivery::Expired);
}

#[test]
fn a_link_goes_after_its_message_and_is_never_announced_again() {
    let mut groups = Groups::new(1);
    let id = groups.submit(envelope(ANN, &[BOB]), |_| {});
    let register = |groups: &mut Groups| groups.link(id, PickupKind::Message, [ANN, BOB]);
    let waiting = register(&mut groups);
    assert_eq!(forget(&mut groups), (0, 1));
    assert_eq!(register(&mut groups), waiting);

    groups.answer(id, &[0], Outcome::Failed, "deleted");
    assert_eq!(forget(&mut groups), (1, 0));
    let closed = register(&mut groups);
    assert!(closed.notified && closed.state() == PickupState::Expired);
    let left = closed.registration.unwrap();
    assert!(left.secret.is_empty() && left.sender.is_empty() && left.mailbox.is_empty());
}

#[test]
fn the_mail_with_a_code_goes_with_the_sender_of_its_letter() {
    let mut groups = Groups::new(1);
    let mut code = envelope("", &[BOB]);
    code.letter.get_or_insert_default().sender = ANN.into();
    let id = groups.submit(code, |_| {});
    groups.answer(id, &[0], Outcome::Delivered, "ok");
    forget(&mut groups);
    assert_eq!(crate::history::message(groups.of(1), id).unwrap(), None);
}
