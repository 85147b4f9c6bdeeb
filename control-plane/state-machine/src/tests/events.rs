//! Tests that every outcome is one event.
mod retention;

use super::*;
use crate::history::events::{self, MAX_RECIPIENTS};
use v1::event::Kind;

fn record_version(log: &mut Log, group: GroupId, version: u32) {
    let op = Op::RecordClusterVersion(v1::RecordClusterVersionOp { version });
    log.commit_in(group, op, 0);
}

/// Returns an empty shard that has an event log.
fn shard() -> Log {
    let mut log = Log { now: 1000, ..Log::default() };
    record_version(&mut log, SHARD, 8);
    log
}

fn all(log: &Log) -> Vec<v1::Event> {
    events::read(&log.tables, 0, usize::MAX).unwrap().events
}

/// Describes each event, such as "deleted r0 r2 withdrawn".
fn lines(log: &Log) -> Vec<String> {
    let line = |event: v1::Event| {
        let mut words = vec![event.kind().word()];
        words.extend(event.recipients.iter().map(|r| r.trim_end_matches("@c.example")));
        words.extend(event.expired.then_some("expired"));
        words.extend(event.copies.then_some("copies"));
        words.extend(Some(event.reason.as_str()).filter(|reason| !reason.is_empty()));
        words.join(" ")
    };
    all(log).into_iter().map(line).collect()
}

fn message(n: u8, recipients: usize) -> v1::EnqueueOp {
    let Op::Enqueue(op) = enqueue(n, recipients, 0, 0) else { panic!() };
    op
}

fn accept(log: &mut Log, n: u8, recipients: usize) {
    log.commit(Op::Enqueue(message(n, recipients)), 0);
}

/// Leases some recipients of message `n`, and commits their results twice.
fn attempt(log: &mut Log, n: u8, outcomes: &[(u32, Outcome)], dsn: Option<v1::EnqueueOp>) {
    log.now += 100;
    log.commit(lease(n, outcomes.iter().map(|(r, _)| *r).collect()), 0);
    let op = results(n, log.index, outcomes, dsn);
    log.commit(op.clone(), 0);
    log.commit(op, 0);
}

#[test]
fn only_a_shard_with_cluster_version_8_has_events() {
    let mut log = Log::default();
    let mut meta = Log::default();
    record_version(&mut meta, GroupId::META, 8);
    record_version(&mut log, SHARD, 7);
    accept(&mut log, 1, 1);
    assert_eq!(events::range(&meta.tables).unwrap(), None);
    assert_eq!(events::range(&log.tables).unwrap(), None);
    assert!(log.tables.scan(Table::Event, b"", b"", 1).unwrap().is_empty());
    record_version(&mut log, SHARD, 8);
    attempt(&mut log, 1, &[(0, Outcome::Delivered)], None);
    assert_eq!(lines(&log), ["delivered r0"]);
}

#[test]
fn an_event_is_complete_in_itself() {
    let labels = Some(Box::new(v1::MessageLabels { configuration_set: "set".into(), ..Default::default() }));
    let reply = Some(v1::Reply { code: 550, text: "x".repeat(300), ..Default::default() });
    let mut log = shard();
    let op = v1::EnqueueOp {
        entry: Some(v1::EntryRecord {
            submitter: "app".into(),
            message_id: "m@b.example".into(),
            accepted_at_ms: 999,
            labels: labels.clone(),
            flow: Some(Box::new(v1::FlowRecord { original_sender: "o@b.example".into(), ..Default::default() })),
            ..Default::default()
        }),
        holder: "r".into(),
        ..message(1, 1)
    };
    log.commit(Op::Enqueue(op), 0);
    let Op::Results(mut op) = results(1, log.index, &[(0, Outcome::Failed)], None) else { panic!() };
    op.results[0].reply.clone_from(&reply);
    log.now = 2000;
    log.commit(Op::Results(op), 0);
    let accepted = v1::Event {
        kind: Kind::Accepted.into(),
        sequence: 1,
        at_ms: 1000,
        id: raw(1),
        mail: Some(v1::EventMail {
            submitter: "app".into(),
            sender: "a@b.example".into(),
            message_id: "m@b.example".into(),
            accepted_at_ms: 999,
            labels,
            original_sender: "o@b.example".into(),
            letter: None,
        }),
        recipients: vec!["r0@c.example".into()],
        ..Default::default()
    };
    let bounced = v1::Event { kind: Kind::Bounced.into(), sequence: 2, at_ms: 2000, reply, ..accepted.clone() };
    assert_eq!(all(&log), [accepted, bounced]);
}

#[test]
fn an_entry_writes_one_row_and_its_repetition_none() {
    use Outcome::{Deferred, Delivered, Failed};
    let mut log = shard();
    accept(&mut log, 1, 4);
    accept(&mut log, 1, 4);
    let outcomes = [(0, Delivered), (1, Delivered), (2, Failed), (3, Deferred)];
    attempt(&mut log, 1, &outcomes, Some(message(9, 1)));
    let expected = ["accepted r0 r1 r2 r3", "delivered r0 r1", "bounced r2", "delayed r3", "accepted r0"];
    assert_eq!(lines(&log), expected);
    assert_eq!(all(&log)[4].id, raw(9), "the bounce is a message too");
    let rows = log.tables.scan(Table::Event, b"", b"", 9).unwrap();
    assert_eq!(rows.len(), 2);
}

#[test]
fn a_hundred_deferrals_cause_seven_events() {
    let mut log = shard();
    accept(&mut log, 1, 1);
    for _ in 0..100 {
        attempt(&mut log, 1, &[(0, Outcome::Deferred)], None);
    }
    assert_eq!(log.message(1).unwrap().recipients[0].attempts, 100);
    assert_eq!(lines(&log)[1..], ["delayed r0"; 7]);
}

#[test]
fn a_withdrawal_a_deletion_and_a_return_each_end_their_recipients() {
    let mut log = shard();
    accept(&mut log, 1, 2);
    for n in [1, 1, 3] {
        log.commit(Op::Abort(v1::AbortOp { id: raw(n) }), 0);
    }
    accept(&mut log, 2, 4);
    attempt(&mut log, 2, &[(0, Outcome::Delivered)], None);
    let Op::Results(mut expiry) = results(2, 0, &[(1, Outcome::Failed)], None) else { panic!() };
    expiry.results[0].expired = true;
    let returned = v1::ReturnOp { results: Some(expiry), actor: "admin".into() };
    log.commit(Op::ReturnRecipients(returned), 0);
    for spared in [0b1000, 0, 0] {
        let delete = v1::SteerOp {
            action: v1::steer_op::Action::Delete.into(),
            ids: vec![raw(2)],
            spared: vec![vec![spared].into()],
            ..Default::default()
        };
        log.commit(Op::Steer(delete), 0);
    }
    let expected = [
        "accepted r0 r1",
        "deleted r0 r1 withdrawn",
        "accepted r0 r1 r2 r3",
        "delivered r0",
        "bounced r1 expired",
        "deleted r2 administrator",
        "deleted r3 administrator",
    ];
    assert_eq!(lines(&log), expected);
}

#[test]
fn a_restore_accepts_the_recipients_that_are_still_open() {
    let mut log = shard();
    let recipient = |state: State| v1::RecipientRecord { state: state.into(), ..Default::default() };
    let restored = v1::restore_op::Step::Message(v1::RestoredMessage {
        id: raw(1),
        record: Some(v1::MessageRecord { envelope: message(1, 2).envelope, ..Default::default() }),
        recipients: [State::Delivered, State::Leased].map(recipient).into(),
        ..Default::default()
    });
    let open = v1::restore_op::Step::Open(v1::RestoreOpen::default());
    for step in [open, restored.clone(), restored] {
        let op = v1::RestoreOp { backup: vec![7; 32].into(), step: Some(step) };
        log.commit(Op::Restore(op), 0);
    }
    assert_eq!(lines(&log), ["accepted r1 restored"]);
}

#[test]
fn copies_share_no_event_with_the_recipients_that_the_sender_gave() {
    let mut log = shard();
    let mut op = message(1, 3);
    op.envelope.as_mut().unwrap().flow = Some(Box::new(v1::FlowDelivery { copies: vec![1], ..Default::default() }));
    log.commit(Op::Enqueue(op), 0);
    assert_eq!(lines(&log), ["accepted r0 r2", "accepted r1 copies"]);
}

#[test]
fn ten_thousand_recipients_make_bounded_events_and_rows() {
    let mut log = shard();
    accept(&mut log, 1, 10_000);
    let all = all(&log);
    assert_eq!(all.len(), 10_000 / MAX_RECIPIENTS);
    let recipients = all.iter().flat_map(|event| event.recipients.clone());
    assert!(recipients.eq((0..10_000).map(|n| format!("r{n}@c.example"))));
    let rows = log.tables.scan(Table::Event, b"", b"", 99).unwrap();
    assert!(rows.iter().all(|(_, row)| row.len() < 70_000));
    // A page may begin and end in the middle of a row.
    for after in [0, 1, 36, 37, 38, 97, 100] {
        let page = events::read(&log.tables, after as u64, 40).unwrap();
        let expected = &all[after..all.len().min(after + 40)];
        assert_eq!((page.missed, page.events.as_slice()), (0, expected));
    }
}

#[test]
fn rows_keep_their_format() {
    let mut log = shard();
    accept(&mut log, 1, 1);
    let (key, row) = log.tables.scan(Table::Event, b"", b"", 1).unwrap().remove(0);
    let hex = |bytes: &[u8]| data_encoding::HEXLOWER.encode(bytes);
    assert_eq!(hex(&key), "000000000000000100000000000003e8");
    assert_eq!(
        hex(&row),
        "0a3108012210010000000000010101010101010101012a0d120b6140622e6578616d706c65320c723040632e6578616d706c6510e807"
    );
}
