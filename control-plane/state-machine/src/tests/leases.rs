//! Tests of the lease granted with an enqueue, of lease holders that go silent, and of held
//! messages.
use super::*;

/// A future-release message is due at the time that its sender requested (RFC 4865 section 4.2).
#[test]
fn rfc4865_4_a_held_submission_is_due_at_its_release() {
    for (release, due) in [(0, 100), (50, 100), (7_000, 7_000)] {
        let mut log = Log { now: 100, ..Log::default() };
        let Op::Enqueue(mut op) = enqueue(1, 1, 5, 0) else { panic!() };
        op.envelope.as_mut().unwrap().release_at_ms = release;
        log.commit(Op::Enqueue(op), 5);
        assert_eq!(first(&log, 1).due_ms, due);
        // An operator's hold and release must not make the message due earlier.
        for reason in ["look first", ""] {
            let hold = v1::HoldOp { ids: vec![raw(1)], reason: reason.into(), ..Default::default() };
            log.commit(Op::Hold(hold), 5);
        }
        assert!(first(&log, 1).due_ms >= due);
        let steer = |action: v1::steer_op::Action| {
            Op::Steer(v1::SteerOp { action: action.into(), ids: vec![raw(1)], ..Default::default() })
        };
        log.commit(steer(v1::steer_op::Action::Hold), 5);
        log.commit(steer(v1::steer_op::Action::Release), 5);
        assert!(first(&log, 1).due_ms >= due);
    }
}

fn leased(n: u8, recipients: usize) -> Op {
    let Op::Enqueue(mut o) = enqueue(n, recipients, 5, 0) else { panic!() };
    o.holder = "r".into();
    o.lease_until_ms = 5_000;
    Op::Enqueue(o)
}

fn enqueued(a: Answer) -> v1::Enqueued {
    match a {
        Answer::Enqueued(e) => e,
        other => panic!("{other:?}"),
    }
}

fn release(n: u8, epoch: u64, expired: bool) -> Op {
    let leases = vec![v1::LeaseRef { id: raw(n), epoch, until_ms: 0 }];
    Op::Release(v1::ReleaseOp { leases, expired, ..Default::default() })
}

fn first(log: &Log, n: u8) -> v1::RecipientRecord {
    log.message(n).unwrap().recipients[0].clone()
}

#[test]
fn the_first_lease_comes_with_the_enqueue_and_again_with_its_repetition() {
    let mut log = Log::default();
    let e = enqueued(log.commit(leased(1, 2), 5));
    assert_eq!((e.duplicate, e.lease_epoch, e.lease_until_ms), (false, log.index, 5_000));
    assert_eq!(first(&log, 1).attempts, 1);
    let again = enqueued(log.commit(leased(1, 2), 5));
    assert_eq!((again.duplicate, again.lease_epoch), (true, e.lease_epoch));
    // A repeated enqueue from another relay does not get the lease.
    let Op::Enqueue(o) = leased(1, 2) else { panic!() };
    let other = Op::Enqueue(v1::EnqueueOp { holder: "q".into(), ..o });
    assert_eq!(enqueued(log.commit(other, 5)).lease_epoch, 0);
    // The holder does not get the lease again either once a recipient is settled.
    log.commit(results(1, e.lease_epoch, &[(0, Outcome::Delivered)], None), 0);
    let late = enqueued(log.commit(leased(1, 2), 5));
    assert_eq!((late.duplicate, late.lease_epoch), (true, 0));
}

#[test]
fn who_aborts_never_saw_the_lease_that_came_with_the_enqueue() {
    let mut log = Log::default();
    let e = enqueued(log.commit(leased(1, 1), 5));
    let abort = Op::Abort(v1::AbortOp { id: raw(1) });
    assert_eq!(log.commit(abort, 0), Answer::Aborted(v1::Aborted {}));
    assert!(log.message(1).is_none());
    assert_eq!(
        log.commit(results(1, e.lease_epoch, &[(0, Outcome::Delivered)], None), 0),
        Answer::Counted(v1::Counted::default())
    );
    // A message under a later lease may be in delivery, so it cannot be aborted.
    let e = enqueued(log.commit(leased(2, 1), 5));
    log.commit(release(2, e.lease_epoch, true), 0);
    log.commit(lease(2, vec![0]), 0);
    let abort = Op::Abort(v1::AbortOp { id: raw(2) });
    assert!(enqueued(log.commit(abort, 0)).duplicate);
}

#[test]
fn a_refused_abort_is_final() {
    let mut log = Log::default();
    log.commit(enqueue(1, 1, 5, 0), 5);
    log.commit(lease(1, vec![0]), 0);
    let epoch = log.index;
    let abort = Op::Abort(v1::AbortOp { id: raw(1) });
    assert!(enqueued(log.commit(abort.clone(), 0)).duplicate);
    // The lease is returned unused, and then a delayed duplicate of the abort arrives.
    log.commit(release(1, epoch, false), 0);
    assert_eq!(first(&log, 1).attempts, 0);
    assert!(enqueued(log.commit(abort, 0)).duplicate);
    assert!(log.message(1).is_some());
}

#[test]
fn an_attempt_that_did_not_begin_is_not_counted() {
    let mut log = Log::default();
    let e = enqueued(log.commit(leased(1, 1), 5));
    log.commit(release(1, e.lease_epoch, false), 0);
    assert_eq!((first(&log, 1).attempts, first(&log, 1).lost_holders), (0, 0));
}

#[test]
fn a_message_that_silences_relays_waits_before_the_next_one_gets_it() {
    let mut log = Log::default();
    log.commit(enqueue(1, 1, 5, 0), 5);
    let lose = |log: &mut Log| {
        log.commit(lease(1, vec![0]), 0);
        let epoch = log.index;
        log.commit(release(1, epoch, true), 0);
        let r = first(log, 1);
        assert_eq!(r.state(), State::Waiting);
        (r.due_ms - log.now, r.last_reply.is_some())
    };
    for _ in 1..=4 {
        assert_eq!(lose(&mut log), (0, false), "its relay may have had other reasons");
    }
    for _ in 5..=6 {
        assert_eq!(lose(&mut log), (3_600_000, true));
    }
    // A real reply from the destination is not overwritten.
    log.commit(lease(1, vec![0]), 0);
    let reply = Some(v1::Reply { code: 451, ..Default::default() });
    let mut deferral = results(1, log.index, &[(0, Outcome::Deferred)], None);
    if let Op::Results(o) = &mut deferral {
        o.results[0].reply.clone_from(&reply);
    }
    log.commit(deferral, 0);
    for _ in 1..=5 {
        lose(&mut log);
    }
    assert_eq!(first(&log, 1).last_reply, reply);
    // An operator's release resets the count of lost relays.
    for reason in ["looked at", ""] {
        let hold = Op::Hold(v1::HoldOp {
            ids: vec![raw(1), raw(9)],
            reason: reason.into(),
            actor: "someone".into(),
            ..Default::default()
        });
        assert!(matches!(log.commit(hold, 0), Answer::Counted(c) if c.effective == 1));
    }
    assert_eq!(first(&log, 1).lost_holders, 0);
    assert_eq!(lose(&mut log).0, 0);
    let audit = log.tables.scan(Table::Audit, b"", b"", 9).unwrap();
    let entry = v1::AuditRecord::decode(audit[1].1.clone()).unwrap();
    assert_eq!((entry.actor.as_str(), entry.action.as_str()), ("someone", "release"));
}

/// Leases message 1, runs `meanwhile`, and takes the lease back from a relay that died.
fn lose_to_death(log: &mut Log, meanwhile: Option<Op>) {
    log.commit(lease(1, vec![0]), 0);
    let Op::Release(mut op) = release(1, log.index, true) else { panic!() };
    op.holder_died = true;
    if let Some(meanwhile) = meanwhile {
        log.commit(meanwhile, 0);
    }
    // The repetition must not count.
    for _ in 0..2 {
        log.commit(Op::Release(op.clone()), 0);
    }
}

#[test]
fn only_deaths_count_as_dead_holders_and_an_outcome_clears_them() {
    let mut log = Log::default();
    log.commit(enqueue(1, 1, 5, 0), 5);
    lose_to_death(&mut log, None);
    for expired in [true, false] {
        log.commit(lease(1, vec![0]), 0);
        log.commit(release(1, log.index, expired), 0);
    }
    let r = first(&log, 1);
    assert_eq!((r.lost_holders, r.dead_holders), (2, 1));
    log.commit(lease(1, vec![0]), 0);
    log.commit(results(1, log.index, &[(0, Outcome::Deferred)], None), 0);
    assert_eq!(first(&log, 1).dead_holders, 0);
}

#[test]
fn releasing_a_message_that_was_held_after_deaths_clears_their_count() {
    let hold = |reason: &str| Op::Hold(v1::HoldOp { ids: vec![raw(1)], reason: reason.into(), ..Default::default() });
    let steer = Op::Steer(v1::SteerOp {
        action: v1::steer_op::Action::Release.into(),
        ids: vec![raw(1)],
        ..Default::default()
    });
    for release in [hold(""), steer] {
        let mut log = Log::default();
        log.commit(enqueue(1, 1, 5, 0), 5);
        lose_to_death(&mut log, None);
        lose_to_death(&mut log, Some(hold("two deaths")));
        let r = first(&log, 1);
        assert_eq!((r.state(), r.dead_holders), (State::Held, 2));
        log.commit(release, 0);
        let r = first(&log, 1);
        assert_eq!((r.state(), r.dead_holders), (State::Waiting, 0));
    }
}

#[test]
fn a_deferred_message_is_due_when_an_operator_says_so_and_a_held_one_is_not() {
    let mut log = Log { now: 10, ..Log::default() };
    let e = enqueued(log.commit(leased(1, 1), 5));
    let mut deferral = results(1, e.lease_epoch, &[(0, Outcome::Deferred)], None);
    if let Op::Results(o) = &mut deferral {
        o.results[0].retry_at_ms = 5_000;
    }
    log.commit(deferral, 0);
    assert_eq!(first(&log, 1).due_ms, 5_000);
    let retry = || Op::Retry(v1::RetryOp { ids: vec![raw(1), raw(9)], actor: "someone".into() });
    log.now = 20;
    assert!(matches!(log.commit(retry(), 0), Answer::Counted(c) if c.effective == 1));
    assert_eq!(first(&log, 1).due_ms, 20);
    assert_eq!(first(&log, 1).attempts, 1, "what was tried was tried");
    let hold = Op::Hold(v1::HoldOp {
        ids: vec![raw(1)],
        reason: "looked at".into(),
        actor: "someone".into(),
        ..Default::default()
    });
    log.commit(hold, 0);
    log.commit(retry(), 0);
    assert_eq!(first(&log, 1).state(), State::Held);
    let audit = crate::queries::audit(&log.tables, 0).unwrap();
    let actions = |(_, r): &(u64, v1::AuditRecord)| (r.action.clone(), r.actor.clone());
    let actions: Vec<_> = audit.iter().map(actions).collect();
    let by = |action: &str| (action.to_owned(), "someone".to_owned());
    assert_eq!(actions, [by("retry"), by("hold"), by("retry")]);
    assert!(audit[1].1.detail.ends_with(": looked at"));
    let later = crate::queries::audit(&log.tables, audit[1].0).unwrap();
    assert_eq!(later, audit[2..]);
}

#[test]
fn a_held_message_stays_held_after_a_deferral_and_still_expires() {
    let mut log = Log { now: 10, ..Log::default() };
    let e = enqueued(log.commit(leased(1, 1), 5));
    let hold =
        Op::Hold(v1::HoldOp { ids: vec![raw(1)], reason: "looked at".into(), actor: "a".into(), ..Default::default() });
    log.commit(hold, 0);
    assert_eq!(first(&log, 1).state(), State::Leased);
    log.commit(results(1, e.lease_epoch, &[(0, Outcome::Deferred)], None), 0);
    assert_eq!(first(&log, 1).state(), State::Held);
    let verdict =
        v1::RecipientResult { recipient: 0, outcome: Outcome::Failed.into(), expired: true, ..Default::default() };
    let expired = |log: &mut Log| {
        let op = Op::Results(v1::ResultsOp { id: raw(1), epoch: 0, results: vec![verdict.clone()], dsn: None });
        matches!(log.commit(op, 0), Answer::Counted(c) if c.effective == 1)
    };
    assert!(!expired(&mut log), "its time is not up");
    let end = Op::Expire(v1::ExpireOp { ids: vec![raw(1)], actor: "a".into() });
    log.commit(end, 0);
    assert!(expired(&mut log));
    assert!(log.message(1).is_none());
}

#[test]
fn a_lease_is_not_renewed_beyond_the_time_of_its_message() {
    let mut log = Log { now: 10, ..Log::default() };
    let e = enqueued(log.commit(leased(1, 1), 5));
    let renew = || {
        Op::Renew(v1::RenewOp {
            holder: "r".into(),
            until_ms: 9_000_000,
            leases: vec![v1::LeaseRef { id: raw(1), epoch: e.lease_epoch, until_ms: 0 }],
        })
    };
    assert!(matches!(log.commit(renew(), 0), Answer::Counted(c) if c.effective == 1));
    log.now = 1_000_000;
    assert!(matches!(log.commit(renew(), 0), Answer::Counted(c) if c.effective == 0));
}

#[test]
fn outcomes_of_many_messages_are_one_entry() {
    let mut log = Log::default();
    let epochs: Vec<u64> = (1..=3).map(|n| enqueued(log.commit(leased(n, 1), 5)).lease_epoch).collect();
    let item = |n: u8, epoch| match results(n, epoch, &[(0, Outcome::Delivered)], None) {
        Op::Results(o) => o,
        _ => panic!(),
    };
    let items = vec![item(1, epochs[0]), item(2, 7_000), item(3, epochs[2]), item(9, 1)];
    let Answer::Counted(c) = log.commit(Op::ResultsBatch(v1::ResultsBatchOp { items }), 0) else { panic!() };
    let accepted: Vec<_> = c.accepted.iter().map(|l| (l.id.clone(), l.epoch)).collect();
    assert_eq!(accepted, [(raw(1), epochs[0]), (raw(3), epochs[2])]);
    assert!(log.message(1).is_none() && log.message(2).is_some() && log.message(3).is_none());
}

#[test]
fn a_lease_that_was_prolonged_is_not_taken_back_for_its_old_end() {
    let mut log = Log::default();
    let e = enqueued(log.commit(leased(1, 1), 5));
    let before = first(&log, 1).lease_until_ms;
    let reference = |until_ms| v1::LeaseRef { id: raw(1), epoch: e.lease_epoch, until_ms };
    // Renew under a clock that is behind. The deadline must change all the same.
    let renew = Op::Renew(v1::RenewOp { holder: "r".into(), until_ms: 1, leases: vec![reference(0)] });
    assert!(matches!(log.commit(renew, 0), Answer::Counted(c) if c.effective == 1));
    let take_back = |until_ms| {
        Op::Release(v1::ReleaseOp { leases: vec![reference(until_ms)], expired: true, ..Default::default() })
    };
    assert!(matches!(log.commit(take_back(before), 0), Answer::Counted(c) if c.effective == 0));
    assert_eq!(first(&log, 1).state(), State::Leased);
    let now = first(&log, 1).lease_until_ms;
    assert!(matches!(log.commit(take_back(now), 0), Answer::Counted(c) if c.effective == 1));
}
