//! Tests of the message history and its retention.
use super::*;
use crate::history::{by_message_id, message};

/// Builds a sweep that deletes the history of all finished messages, `limit` records at a time.
pub(super) fn forget_all(limit: u32) -> Op {
    Op::Sweep(v1::SweepOp { limit, history_messages: 0, history_before_ms: u64::MAX, ..Default::default() })
}

fn named(n: u8, recipients: usize, message_id: &str) -> Op {
    let Op::Enqueue(mut o) = enqueue(n, recipients, 5, 0) else { panic!() };
    o.entry =
        Some(v1::EntryRecord { listener: "submission".into(), message_id: message_id.into(), ..Default::default() });
    Op::Enqueue(o)
}

fn epoch(log: &mut Log, n: u8, recipients: Vec<u32>) -> u64 {
    match log.commit(lease(n, recipients), 0) {
        Answer::Leased(l) => l.epoch,
        other => panic!("{other:?}"),
    }
}

fn history_of(log: &Log, n: u8) -> v1::MessageHistory {
    message(&log.tables, id(n)).unwrap().unwrap()
}

fn states(m: &v1::MessageHistory) -> Vec<(Vec<u32>, State, u32)> {
    let parts = m.recipients.iter().map(|p| (p.recipients.clone(), p.state(), p.attempts));
    parts.collect()
}

fn rows(log: &Log) -> usize {
    let rows = |t| log.tables.scan(t, b"", b"", 1000).unwrap().len();
    rows(Table::History) + rows(Table::HistoryIndex)
}

#[test]
fn a_delivered_message_has_a_history_of_three_rows() {
    let mut log = Log { now: 100, ..Log::default() };
    log.commit(named(1, 2, "one@a.example"), 5);
    let waiting = history_of(&log, 1);
    assert_eq!((waiting.ended_at_ms, waiting.size), (0, 5));
    assert_eq!(states(&waiting), [(vec![0, 1], State::Waiting, 0)]);
    let at = epoch(&mut log, 1, vec![0, 1]);
    log.now = 200;
    let both = [(0, Outcome::Delivered), (1, Outcome::Delivered)];
    log.commit(results(1, at, &both, None), 0);
    assert!(log.message(1).is_none());
    let ended = history_of(&log, 1);
    assert_eq!((ended.ended_at_ms, ended.log_index), (200, log.index));
    assert_eq!(states(&ended), [(vec![0, 1], State::Delivered, 1)]);
    assert_eq!(ended.entry, waiting.entry);
    assert!(ended.steps.is_empty() && ended.ended_by.is_none());
    assert_eq!(rows(&log), 3);
}

#[test]
fn every_failed_attempt_is_recorded_with_its_relay_and_dsn() {
    let mut log = Log::default();
    log.commit(named(1, 2, ""), 5);
    let at = epoch(&mut log, 1, vec![0, 1]);
    log.now = 10;
    let first = [(0, Outcome::Delivered), (1, Outcome::Deferred)];
    log.commit(results(1, at, &first, None), 0);
    let at = epoch(&mut log, 1, vec![1]);
    let Op::Enqueue(dsn) = enqueue(9, 1, 7, 0) else { panic!() };
    log.now = 60;
    log.commit(results(1, at, &[(1, Outcome::Failed)], Some(dsn)), 7);
    let m = history_of(&log, 1);
    assert_eq!(states(&m), [(vec![0], State::Delivered, 1), (vec![1], State::Failed, 2)]);
    let steps: Vec<_> =
        m.steps.iter().map(|s| (s.at_ms, s.relay.as_str(), s.parts[0].state(), s.report.clone())).collect();
    assert_eq!(steps, [(10, "r", State::Waiting, Bytes::new()), (60, "r", State::Failed, raw(9))]);
}

#[test]
fn of_very_many_attempts_the_first_and_the_last_are_kept() {
    let mut log = Log::default();
    log.commit(named(1, 1, ""), 5);
    for n in 1..=200 {
        let at = epoch(&mut log, 1, vec![0]);
        log.now = n;
        log.commit(results(1, at, &[(0, Outcome::Deferred)], None), 0);
    }
    let kept: Vec<u64> = history_of(&log, 1).steps.iter().map(|s| s.at_ms).collect();
    let expected: Vec<u64> = (1..=16).chain(153..=200).collect();
    assert_eq!(kept, expected);
}

#[test]
fn all_messages_with_a_message_id_are_found_by_it() {
    let mut log = Log::default();
    for (n, name) in [(1, "same@a"), (2, "other@a"), (3, "same@a"), (4, "same@a")] {
        log.commit(named(n, 1, name), 5);
    }
    let at = epoch(&mut log, 3, vec![0]);
    log.commit(results(3, at, &[(0, Outcome::Delivered)], None), 0);
    // The relay got no reply for message 4 and aborts it. The client will send it again.
    log.commit(Op::Abort(v1::AbortOp { id: raw(4) }), 0);
    let (found, more) = by_message_id(&log.tables, "same@a").unwrap();
    let ids: Vec<_> = found.iter().map(|m| m.id.clone()).collect();
    assert_eq!((ids, more), (vec![raw(1), raw(3)], false));
    assert!(message(&log.tables, id(4)).unwrap().is_none());
    let (found, _) = by_message_id(&log.tables, "SAME@a").unwrap();
    assert!(found.is_empty());
}

#[test]
fn the_oldest_ends_are_forgotten_first_by_age_and_by_number() {
    let mut log = Log::default();
    // The messages finish in the reverse order of their arrival.
    for n in 1..=5 {
        log.commit(named(n, 1, "x@a"), 5);
    }
    for n in (1..=5).rev() {
        let at = epoch(&mut log, n, vec![0]);
        log.now = 100 * u64::from(6 - n);
        log.commit(results(n, at, &[(0, Outcome::Delivered)], None), 0);
    }
    let mut sweep = |history_before_ms, history_messages, limit| {
        let op = v1::SweepOp { history_before_ms, history_messages, limit, ..Default::default() };
        let Answer::Counted(c) = log.commit(Op::Sweep(op), 0) else { panic!() };
        let left = (1..=5).filter(|n| message(&log.tables, id(*n)).unwrap().is_some());
        (c.effective, left.collect::<Vec<u8>>())
    };
    assert_eq!(sweep(0, 0, 9), (0, vec![1, 2, 3, 4, 5]), "an older leader");
    assert_eq!(sweep(200, 0, 9), (1, vec![1, 2, 3, 4]));
    assert_eq!(sweep(200, 2, 1), (1, vec![1, 2, 3]), "in steps");
    assert_eq!(sweep(200, 2, 9), (1, vec![1, 2]));
    assert_eq!(sweep(u64::MAX, 2, 9), (1, vec![1]), "not before the group's time");
}

#[test]
fn peers_with_long_replies_do_not_make_long_records() {
    let mut log = Log::default();
    log.commit(named(1, 3000, ""), 5);
    let at = epoch(&mut log, 1, (0..3000).collect());
    let results = (0..3000).map(|n| v1::RecipientResult {
        recipient: n,
        outcome: Outcome::Delivered.into(),
        reply: Some(v1::Reply { text: format!("{n:0512}"), ..Default::default() }),
        ..Default::default()
    });
    let op = v1::ResultsOp { id: raw(1), epoch: at, results: results.collect(), dsn: None };
    log.commit(Op::Results(op), 0);
    let m = history_of(&log, 1);
    let listed: usize = m.recipients.iter().map(|p| p.recipients.len()).sum();
    assert_eq!(listed, 3000);
    let bytes: usize = m.recipients.iter().map(Message::encoded_len).sum();
    assert!(bytes < 200_000, "{bytes}");
}

/// Measures the history of a typical message, which backs the sizes in docs/configuration.md.
#[test]
fn a_delivered_message_costs_less_than_a_kilobyte() {
    let tls = v1::TlsFacts {
        version: "TLSv1.3".into(),
        cipher: "TLS_AES_256_GCM_SHA384".into(),
        group: "X25519MLKEM768".into(),
        server_name: "mx.partner.example".into(),
        verification: "webpki".into(),
        peer_certificate_sha256: Bytes::from_static(&[7; 32]),
    };
    let Op::Enqueue(mut o) = named(1, 1, "20261223001421.4711@client.example") else { panic!() };
    let entry = o.entry.take().unwrap();
    o.entry = Some(v1::EntryRecord {
        peer: "192.0.2.17:49152".into(),
        helo: "client.example".into(),
        tls: Some(tls.clone()),
        submitter: "newsletter".into(),
        rule: "Submitter/newsletter".into(),
        policy_revision: 4711,
        relay: "relay-node-1".into(),
        accepted_at_ms: 1_798_000_000_000,
        ..entry
    });
    let mut log = Log::default();
    log.commit(Op::Enqueue(o), 5);
    let at = epoch(&mut log, 1, vec![0]);
    let delivered = v1::RecipientResult {
        outcome: Outcome::Delivered.into(),
        reply: Some(v1::Reply {
            code: 250,
            enhanced: "2.0.0".into(),
            text: "Ok: queued as 4c9pXk2Jz1zB3tN".into(),
            remote: "mx.partner.example [198.51.100.25]:25".into(),
            tls_row: "D15".into(),
            ..Default::default()
        }),
        tls: Some(tls),
        ..Default::default()
    };
    let op = v1::ResultsOp { id: raw(1), epoch: at, results: vec![delivered], dsn: None };
    log.commit(Op::Results(op), 0);
    let bytes = |t| {
        let rows = log.tables.scan(t, b"", b"", 9).unwrap();
        rows.iter().map(|(k, v)| k.len() + v.len()).sum::<usize>()
    };
    let record = bytes(Table::History);
    let index = bytes(Table::HistoryIndex);
    println!("{record} bytes, {index} of the index");
    assert!(record + index < 1000, "{record} {index}");
}
