//! Tests of the operator's commands on the recipients in one domain, and on a whole destination.
use super::*;
use sealane_records::v1::steer_op::Action;

/// Enqueues message `n` with one recipient in each of `domains`.
fn enqueue_to(log: &mut Log, n: u8, domains: &[&str]) {
    let Op::Enqueue(mut o) = enqueue(n, domains.len(), 5, 0) else { panic!() };
    let recipients = &mut o.envelope.as_mut().unwrap().recipients;
    for (r, domain) in recipients.iter_mut().zip(domains) {
        r.mailbox = format!("r@{domain}");
    }
    log.commit(Op::Enqueue(o), 5);
}

/// Applies `action` to message `n`, and returns the number of messages changed.
fn steer(log: &mut Log, action: Action, n: u8, destination: &str) -> u32 {
    let op = Op::Steer(v1::SteerOp {
        action: action.into(),
        ids: vec![raw(n)],
        destination: destination.into(),
        reason: "look first".into(),
        actor: "ann".into(),
        ..Default::default()
    });
    match log.commit(op, 0) {
        Answer::Counted(c) => c.effective,
        other => panic!("{other:?}"),
    }
}

fn states(log: &Log, n: u8) -> Vec<State> {
    let m = log.message(n).unwrap();
    m.recipients.iter().map(v1::RecipientRecord::state).collect()
}

#[test]
fn only_recipients_of_the_domain_are_held_and_released() {
    let mut log = Log::default();
    enqueue_to(&mut log, 1, &["a.example", "B.example"]);
    assert_eq!(steer(&mut log, Action::Hold, 1, "c.example"), 0);
    assert_eq!(steer(&mut log, Action::Hold, 1, "b.example"), 1);
    assert_eq!(states(&log, 1), [State::Waiting, State::Held]);
    assert_eq!(steer(&mut log, Action::Release, 1, "b.example"), 1);
    assert_eq!(states(&log, 1), [State::Waiting, State::Waiting]);
}

#[test]
fn spared_recipients_keep_their_state_and_the_reason_for_their_hold() {
    let mut log = Log::default();
    enqueue_to(&mut log, 1, &["a.example", "a.example"]);
    steer(&mut log, Action::Hold, 1, "");
    let sparing = |action: Action, bits: u8| {
        Op::Steer(v1::SteerOp {
            action: action.into(),
            ids: vec![raw(1)],
            spared: vec![vec![bits].into()],
            ..Default::default()
        })
    };
    log.commit(sparing(Action::Release, 0b10), 0);
    assert_eq!(states(&log, 1), [State::Waiting, State::Held]);
    assert_eq!(log.message(1).unwrap().record.hold, "look first");
    log.commit(sparing(Action::Release, 0b01), 0);
    assert_eq!(log.message(1).unwrap().record.hold, "");
    log.commit(sparing(Action::Delete, 0b01), 0);
    assert_eq!(states(&log, 1), [State::Waiting, State::Failed]);
}

#[test]
fn a_message_that_goes_to_one_domain_is_held_as_a_whole_with_its_reason() {
    let mut log = Log::default();
    enqueue_to(&mut log, 1, &["a.example", "a.example"]);
    log.commit(lease(1, vec![0]), 0);
    steer(&mut log, Action::Hold, 1, "a.example");
    assert_eq!(log.message(1).unwrap().record.hold, "look first");
    // A recipient that was leased at the time of the hold becomes held when it is deferred.
    let epoch = log.message(1).unwrap().recipients[0].epoch;
    log.commit(results(1, epoch, &[(0, Outcome::Deferred)], None), 0);
    assert_eq!(states(&log, 1), [State::Held, State::Held]);
}

#[test]
fn deleted_recipients_do_not_bounce_and_the_last_one_ends_the_message() {
    let mut log = Log::default();
    enqueue_to(&mut log, 1, &["a.example", "b.example"]);
    log.commit(lease(1, vec![0]), 0);
    let epoch = log.message(1).unwrap().recipients[0].epoch;
    assert_eq!(steer(&mut log, Action::Delete, 1, "a.example"), 1);
    assert_eq!(states(&log, 1), [State::Failed, State::Waiting]);
    // A late result from the relay that held the lease has no effect.
    let late = log.commit(results(1, epoch, &[(0, Outcome::Deferred)], None), 0);
    assert!(matches!(late, Answer::Counted(c) if c.effective == 0));
    assert_eq!(steer(&mut log, Action::Delete, 1, ""), 1);
    assert!(log.message(1).is_none());
    assert_eq!(steer(&mut log, Action::Delete, 1, ""), 0);
}

#[test]
fn bouncing_some_recipients_keeps_the_lifetime_of_the_others() {
    let mut log = Log::default();
    enqueue_to(&mut log, 1, &["a.example", "b.example"]);
    let expires = |log: &Log| log.message(1).unwrap().record.expires_at_ms;
    let before = expires(&log);
    let Op::Enqueue(dsn) = enqueue(9, 1, 7, 0) else { panic!() };
    let op = |dsn| {
        Op::ReturnRecipients(v1::ReturnOp {
            results: Some(v1::ResultsOp {
                id: raw(1),
                epoch: 0,
                results: vec![v1::RecipientResult {
                    recipient: 0,
                    outcome: Outcome::Failed.into(),
                    expired: true,
                    ..Default::default()
                }],
                dsn: Some(dsn),
            }),
            actor: "ann".into(),
        })
    };
    let broken = v1::EnqueueOp { size: 8, ..dsn.clone() };
    assert!(matches!(log.commit(op(broken), 7), Answer::Refused(_)));
    assert_eq!(states(&log, 1), [State::Waiting, State::Waiting]);
    log.commit(op(dsn), 7);
    assert_eq!(states(&log, 1), [State::Expired, State::Waiting]);
    assert!(log.message(9).is_some(), "the report");
    assert_eq!(expires(&log), before);
}

#[test]
fn a_destination_is_held_until_it_is_released() {
    let mut log = Log::default();
    let mut hold = |destination: &str, reason: &str| {
        let op = Op::HoldDestination(v1::HoldDestinationOp {
            destination: destination.into(),
            reason: reason.into(),
            actor: "ann".into(),
        });
        let answer = log.commit_in(GroupId::META, op, 0);
        let held = queries::holds(&log.tables).unwrap().into_keys().collect();
        match answer {
            Answer::Destinations(d) => (d.names, held),
            _ => (vec!["refused".to_owned()], held),
        }
    };
    let names = |all: &[&str]| all.iter().map(|n| (*n).to_owned()).collect::<Vec<_>>();
    let a = "a.example";
    let b = "b.example";
    assert_eq!(hold(a, "mended"), (names(&[a]), names(&[a])));
    assert_eq!(hold(b, "mended"), (names(&[b]), names(&[a, b])));
    assert_eq!(hold("", "mended"), (names(&["refused"]), names(&[a, b])));
    assert_eq!(hold(a, ""), (names(&[a]), names(&[b])));
    assert_eq!(hold(a, ""), (names(&[]), names(&[b])));
    assert_eq!(hold("", ""), (names(&[b]), names(&[])));
}

#[test]
fn unprotect_changes_the_plan_only_for_recipients_of_the_domain() {
    let mut log = Log::default();
    let Op::Enqueue(mut o) = enqueue(1, 2, 5, 0) else { panic!() };
    let envelope = o.envelope.as_mut().unwrap();
    envelope.recipients[1].mailbox = "r@other.example".into();
    let plan = |owed: &[u32]| {
        Some(Box::new(v1::DeliveryPlan {
            forwarded: true,
            encryption_required: owed.to_vec(),
            signature_required: owed.to_vec(),
            ..Default::default()
        }))
    };
    envelope.plan = plan(&[0, 1]);
    log.commit(Op::Enqueue(o), 5);
    let stored = |log: &Log| log.message(1).unwrap().record.envelope.unwrap().plan;
    steer(&mut log, Action::Retry, 1, "other.example");
    assert_eq!(stored(&log), plan(&[0, 1]));
    let op = v1::SteerOp {
        action: Action::Retry.into(),
        ids: vec![raw(1)],
        destination: "other.example".into(),
        unprotect: true,
        ..Default::default()
    };
    log.commit(Op::Steer(op), 0);
    assert_eq!(stored(&log), plan(&[0]));
}

/// Returns the command that a bulk selection gives for the recipients of message 1 in `a.example`.
fn after_attempt(action: Action) -> Op {
    Op::Steer(v1::SteerOp {
        action: action.into(),
        ids: vec![raw(1)],
        destination: "a.example".into(),
        reason: "look first".into(),
        after_attempt: true,
        ..Default::default()
    })
}

#[test]
fn an_action_on_a_leased_recipient_waits_for_the_attempt_and_a_delivery_wins() {
    for (action, deferred) in
        [(Action::Hold, State::Held), (Action::Delete, State::Waiting), (Action::Return, State::Waiting)]
    {
        let mut log = Log::default();
        enqueue_to(&mut log, 1, &["a.example", "a.example", "b.example"]);
        log.commit(lease(1, vec![0, 1]), 0);
        let epoch = log.message(1).unwrap().recipients[0].epoch;
        log.commit(after_attempt(action), 0);
        assert_eq!(states(&log, 1)[..2], [State::Leased; 2]);
        let outcomes = [(0, Outcome::Delivered), (1, Outcome::Deferred)];
        log.commit(results(1, epoch, &outcomes, None), 0);
        log.commit(lease(1, vec![1]), 0);
        let expected = [State::Delivered, deferred, State::Waiting];
        assert_eq!(states(&log, 1), expected, "{action:?}: no further attempt");
        let is_ending = log.message(1).unwrap().recipients[1].is_ending();
        assert_eq!(is_ending, action != Action::Hold);
    }
}

#[test]
fn a_release_cancels_a_pending_hold_but_nothing_cancels_a_pending_deletion() {
    let mut log = Log::default();
    enqueue_to(&mut log, 1, &["a.example", "b.example"]);
    log.commit(lease(1, vec![0]), 0);
    for (action, pending) in [
        (Action::Hold, Action::Hold),
        (Action::Release, Action::Unspecified),
        (Action::Delete, Action::Delete),
        (Action::Hold, Action::Delete),
        (Action::Release, Action::Delete),
    ] {
        log.commit(after_attempt(action), 0);
        assert_eq!(log.message(1).unwrap().recipients[0].pending_action(), pending);
    }
}

#[test]
fn an_extension_never_shortens_and_passes_no_deadline_of_the_sender_or_a_letter() {
    let deliver_by = |notify| Some(v1::DeliverBy { at_ms: 1_500_000, notify, trace: false });
    let request = v1::CertifiedMail::Request;
    for (deliver_by, certified, expiry) in [
        (None, v1::CertifiedMail::default(), 3_000_000),
        (deliver_by(true), v1::CertifiedMail::default(), 3_000_000),
        (deliver_by(false), v1::CertifiedMail::default(), 1_500_000),
        (None, request, 1_000_000),
    ] {
        let mut log = Log::default();
        let Op::Enqueue(mut o) = enqueue(1, 1, 5, 0) else { panic!() };
        let envelope = o.envelope.as_mut().unwrap();
        envelope.deliver_by = deliver_by;
        envelope.set_certified(certified);
        log.commit(Op::Enqueue(o), 5);
        for extend_until_ms in [3_000_000, 2_000_000] {
            let extend =
                v1::SteerOp { action: Action::Extend.into(), ids: vec![raw(1)], extend_until_ms, ..Default::default() };
            log.commit(Op::Steer(extend), 0);
        }
        let m = log.message(1).unwrap();
        assert_eq!(m.record.steered_expiry(&m.recipients[0], 1_000_000), expiry);
    }
}
