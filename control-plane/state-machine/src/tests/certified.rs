//! Tests of certified delivery: what enters the evidence log and when, and what is revealed before
//! that.
use super::*;
use crate::{evidence, letters::certified};
use sealane_evidence::{
    certified::{entry, tx},
    sha256,
};
use v1::certified_record::State as Step;

const BY: u64 = 10_000;

fn offer(n: u8, text: &str) -> Op {
    Op::OfferMessage(v1::OfferMessageOp {
        message: raw(n),
        recipient: 1,
        offer: text.into(),
        key: vec![n; 32].into(),
        offer_id: text.as_bytes().to_vec().into(),
        answer_by_ms: BY,
        summary: Some(v1::CertifiedSummary { subject: "Contract".into(), ..Default::default() }),
        ..Default::default()
    })
}

fn follow(n: u8, sent: bool) -> Op {
    Op::FollowOffer(v1::FollowOfferOp { message: raw(n), recipient: 1, sent, ..Default::default() })
}

fn withdraw(n: u8) -> Op {
    Op::FollowOffer(v1::FollowOfferOp { message: raw(n), recipient: 1, withdrawn: true, ..Default::default() })
}

fn answer(n: u8, offer: &str, accepts: bool) -> Op {
    Op::AnswerOffer(v1::AnswerOfferOp {
        message: raw(n),
        recipient: 1,
        offer_id: offer.as_bytes().to_vec().into(),
        accepts,
        answer: "signed".into(),
    })
}

fn commit(log: &mut Log, op: Op) -> v1::CertifiedRecord {
    match log.commit_in(GroupId::META, op, 0) {
        Answer::Certified(record) => *record,
        other => panic!("{other:?}"),
    }
}

fn logged(log: &Log) -> Vec<String> {
    let size = evidence::size(&log.tables).unwrap();
    let entries = (0..size).map(|n| evidence::entry(&log.tables, n).unwrap().unwrap());
    entries.map(|e| String::from_utf8(e.to_vec()).unwrap()).collect()
}

#[test]
fn answer_and_key_are_logged_together() {
    let mut log = Log::default();
    let first = commit(&mut log, offer(1, "a"));
    assert_eq!((first.state(), first.entries), (Step::Submitted, vec![0]));
    assert!(certified::shown(commit(&mut log, follow(1, true))).key.is_empty());
    let released = commit(&mut log, answer(1, "a", true));
    assert_eq!((released.state(), &released.entries[..]), (Step::Released, &[0, 1, 2][..]));
    assert_eq!(certified::shown(released).key, vec![1; 32]);
    let tx = tx(id(1), 1);
    let expected =
        [entry(&tx, "offer", b"a", 0), entry(&tx, "accept", &sha256(b"signed"), 0), entry(&tx, "release", &[1; 32], 0)];
    assert_eq!(logged(&log), expected);
}

#[test]
fn a_repeated_step_gets_the_first_reply() {
    let mut log = Log::default();
    commit(&mut log, offer(1, "a"));
    // The relay died before sending the first offer, so a second one replaces it.
    let second = commit(&mut log, offer(1, "b"));
    assert_eq!(second.offer, "b");
    commit(&mut log, follow(1, true));
    assert_eq!(commit(&mut log, offer(1, "c")).offer, "b", "it was sent");
    let refused = log.commit_in(GroupId::META, answer(1, "a", true), 0);
    assert!(matches!(refused, Answer::Refused(_)), "{refused:?}");
    let released = commit(&mut log, answer(1, "b", true));
    let before = log.tables.clone();
    log.now = BY + 1;
    for again in [answer(1, "b", true), answer(1, "b", false), follow(1, true), offer(1, "b")] {
        assert_eq!(commit(&mut log, again).entries, released.entries);
    }
    let size = |tables| evidence::size(tables).unwrap();
    assert_eq!(size(&log.tables), size(&before));
    assert_eq!(commit(&mut log, follow(9, true)), v1::CertifiedRecord::default());
}

#[test]
fn an_answer_counts_until_its_time_is_over() {
    for (now, expected) in [(BY, Step::Released), (BY + 1, Step::Expired)] {
        let mut log = Log::default();
        commit(&mut log, offer(1, "a"));
        log.now = now;
        assert_eq!(commit(&mut log, answer(1, "a", true)).state(), expected);
    }
    let mut log = Log::default();
    commit(&mut log, offer(1, "a"));
    log.now = BY + 1;
    assert_eq!(commit(&mut log, follow(1, false)).state(), Step::Expired);
}

#[test]
fn nobody_accepts_what_an_administrator_took_back() {
    let mut log = Log::default();
    commit(&mut log, offer(1, "a"));
    assert_eq!(commit(&mut log, withdraw(1)).state(), Step::Expired);
    let late = commit(&mut log, answer(1, "a", true));
    assert_eq!(late.state(), Step::Expired);
    // A delivery that is withdrawn before its offer is made never gets one.
    assert_eq!(commit(&mut log, withdraw(2)).state(), Step::Expired);
    assert_eq!(commit(&mut log, offer(2, "a")).state(), Step::Expired);
    commit(&mut log, offer(3, "a"));
    commit(&mut log, answer(3, "a", true));
    assert_eq!(commit(&mut log, withdraw(3)).state(), Step::Released);
}

/// Applies a `FollowOfferOp` for the delivery `n`, with the changes of `edit`.
fn report(log: &mut Log, n: u8, edit: fn(&mut v1::FollowOfferOp)) -> v1::CertifiedRecord {
    let mut op = v1::FollowOfferOp { message: raw(n), recipient: 1, ..Default::default() };
    edit(&mut op);
    commit(log, Op::FollowOffer(op))
}

#[test]
fn a_bounce_ends_an_offer_only_while_it_is_open() {
    let mut log = Log::default();
    commit(&mut log, offer(1, "a"));
    let ended = report(&mut log, 1, |op| op.bounce = Some(Default::default()));
    assert_eq!((ended.state(), ended.bounce.is_some()), (Step::Expired, true));
    assert_eq!(commit(&mut log, answer(1, "a", true)), ended);
    commit(&mut log, offer(2, "a"));
    let accepted = commit(&mut log, answer(2, "a", true));
    assert_eq!(report(&mut log, 2, |op| op.bounce = Some(Default::default())), accepted);
}

#[test]
fn explanations_are_counted_also_after_the_offer_has_ended() {
    let mut log = Log::default();
    commit(&mut log, offer(1, "a"));
    assert_eq!(report(&mut log, 1, |op| op.explained = true).explanations, 1);
    commit(&mut log, withdraw(1));
    assert_eq!(report(&mut log, 1, |op| op.explained = true).explanations, 2);
}

#[test]
fn the_subject_is_kept_only_until_the_receipt_is_sent() {
    let mut log = Log::default();
    for n in 1..=3 {
        let offered = commit(&mut log, offer(n, "a"));
        assert!(offered.summary.is_some() && certified::shown(offered).summary.is_none());
    }
    let accepted = commit(&mut log, answer(1, "a", true));
    assert!(certified::shown(accepted).summary.is_some());
    assert_eq!(report(&mut log, 1, |op| op.receipt_sent = true).summary, None);
    assert_eq!(commit(&mut log, answer(2, "a", false)).summary, None);
    assert_eq!(commit(&mut log, withdraw(3)).summary, None);
}

proptest! {
    /// For any order of commands, there is no receipt without the key in the evidence log, and no
    /// key before the receipt.
    #[test]
    fn inv8_the_key_is_in_the_log_exactly_where_there_is_a_receipt(
        steps in prop::collection::vec((0u8..7, 1u8..3, 0u64..6000), 1..30)
    ) {
        let mut log = Log::default();
        for (what, n, later) in steps {
            log.now += later;
            let record = match what {
                0 => offer(n, "a"),
                1 => offer(n, "b"),
                2 => follow(n, true),
                3 => follow(n, false),
                4 => answer(n, "a", later % 2 == 0),
                5 => withdraw(n),
                _ => answer(n, "b", true),
            };
            log.commit_in(GroupId::META, record, 0);
            let entries = logged(&log);
            for n in 1..3 {
                let tx = format!("tx: {}\n", tx(id(n), 1));
                let has = |step: &str| {
                    let step = format!("step: {step}\n");
                    entries.iter().filter(|e| e.contains(&tx) && e.contains(&step)).count()
                };
                let record = certified::find(&log.tables, id(n), 1).unwrap().unwrap_or_default();
                let released = usize::from(record.state() == Step::Released);
                prop_assert_eq!((has("accept"), has("release")), (released, released));
                prop_assert!(has("accept") + has("refuse") + has("expire") <= 1);
                let key = certified::shown(record).key;
                prop_assert_eq!(key.is_empty(), released == 0);
            }
        }
    }
}
