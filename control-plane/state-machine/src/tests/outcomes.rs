//! The outcomes of deliveries in the evidence log, and the time stamps that cover them.
use super::{
    groups::{Groups, HOUR, bytes_of},
    *,
};
use crate::{
    cluster_version::{NeedsUpgrade, for_version},
    evidence::{
        outcomes::{self, OutcomeTime},
        timestamps,
    },
};
use sealane_evidence::outcome::Stamped;

fn switch(enabled: bool, key: u8) -> Op {
    let salt_key = vec![key; 32].into();
    Op::LogOutcomes(v1::LogOutcomesOp { enabled, salt_key })
}

fn timestamp(size: u64, token: &[u8]) -> Op {
    let token = Bytes::copy_from_slice(token);
    Op::AddTimestamp(v1::AddTimestampOp { size, token })
}

/// Returns a cluster with one shard, which logs outcomes.
fn logging() -> Groups {
    let mut groups = Groups::new(1);
    groups.commit(1, switch(true, 1));
    groups
}

/// Enqueues and leases a message with a recipient for each of `outcomes`. Returns its id, and the
/// command that records them.
fn attempt(groups: &mut Groups, outcomes: &[Outcome]) -> (MessageId, v1::ResultsOp) {
    let (id, mut op) = groups.new_message(1);
    let Op::Enqueue(several) = enqueue(0, outcomes.len(), 5, 0) else { panic!() };
    op.envelope = several.envelope;
    op.holder = "relay-1".into();
    op.lease_until_ms = groups.now + HOUR;
    groups.commit_with(1, Op::Enqueue(op), 5);
    let results = (0..).zip(outcomes).map(|(n, outcome)| v1::RecipientResult {
        recipient: n,
        outcome: (*outcome).into(),
        reply: Some(v1::Reply { text: format!("reply {n}"), ..Default::default() }),
        ..Default::default()
    });
    let op = v1::ResultsOp { id: bytes_of(id), epoch: groups.index, results: results.collect(), ..Default::default() };
    (id, op)
}

fn deliver(groups: &mut Groups) -> MessageId {
    let (id, op) = attempt(groups, &[Outcome::Delivered]);
    groups.commit(1, Op::Results(op));
    id
}

/// Publishes a checkpoint, and stores `token` as its time stamp.
fn stamp(groups: &mut Groups, token: &[u8]) {
    groups.log_traces();
    let size = crate::evidence::size(groups.of(0)).unwrap();
    groups.commit(0, timestamp(size, token));
}

fn time(groups: &Groups, id: MessageId, recipient: u32) -> OutcomeTime {
    let history = crate::history::message(groups.of(1), id).unwrap().unwrap();
    outcomes::time(groups.of(0), groups.of(1), id, &history, recipient).unwrap()
}

fn stamped(groups: &Groups, id: MessageId, recipient: u32) -> Stamped {
    match time(groups, id, recipient) {
        OutcomeTime::Stamped(stamped) => stamped,
        other => panic!("{other:?}"),
    }
}

#[test]
fn each_final_outcome_gets_the_earliest_time_stamp_that_covers_it() {
    let mut groups = logging();
    deliver(&mut groups);
    stamp(&mut groups, b"too early");
    let mixed = [Outcome::Delivered, Outcome::Deferred, Outcome::Failed];
    let (waiting, first) = attempt(&mut groups, &mixed);
    let (ended, second) = attempt(&mut groups, &[Outcome::Delivered]);
    let items = vec![first, second];
    groups.commit(1, Op::ResultsBatch(v1::ResultsBatchOp { items }));
    assert_eq!(time(&groups, ended, 0), OutcomeTime::Pending);
    groups.log_traces();
    assert_eq!(time(&groups, ended, 0), OutcomeTime::Pending);
    for token in ["earliest", "later"] {
        deliver(&mut groups);
        stamp(&mut groups, token.as_bytes());
    }
    for (id, n, state) in [(waiting, 0, "delivered"), (waiting, 2, "failed"), (ended, 0, "delivered")] {
        let found = stamped(&groups, id, n);
        let lines = format!("\nto: r{n}@c.example\nstate: {state}\n");
        assert!(found.text.contains(&lines), "{}", found.text);
        assert_eq!(found.token, b"earliest");
    }
    assert_eq!(time(&groups, waiting, 1), OutcomeTime::NotLogged);
    // The arrival is in the same batch, and keeps its proof.
    let arrival = crate::evidence::inclusion(groups.of(0), groups.of(1), ended);
    assert!(arrival.unwrap().is_some());
}

#[test]
fn a_history_that_was_changed_later_gets_no_time_stamp() {
    let mut groups = logging();
    let id = deliver(&mut groups);
    stamp(&mut groups, b"token");
    let mut history = crate::history::message(groups.of(1), id).unwrap().unwrap();
    history.recipients[0].last_attempt_ms -= 1;
    let found = outcomes::time(groups.of(0), groups.of(1), id, &history, 0);
    assert_eq!(found.unwrap(), OutcomeTime::NotLogged);
}

#[test]
fn outcomes_are_logged_only_while_the_switch_is_on() {
    let mut groups = Groups::new(1);
    let before = deliver(&mut groups);
    groups.commit(1, switch(true, 1));
    let during = deliver(&mut groups);
    groups.commit(1, switch(false, 2));
    let after = deliver(&mut groups);
    stamp(&mut groups, b"token");
    assert_eq!(time(&groups, before, 0), OutcomeTime::NotLogged);
    assert_eq!(stamped(&groups, during, 0).token, b"token");
    assert_eq!(time(&groups, after, 0), OutcomeTime::NotLogged);
}

#[test]
fn outcomes_and_time_stamps_are_deleted_with_their_batches() {
    let mut groups = logging();
    let start = groups.now;
    let ids = ["first", "second", "third"].map(|token| {
        let id = deliver(&mut groups);
        stamp(&mut groups, token.as_bytes());
        groups.now += HOUR;
        id
    });
    let rows = |groups: &Groups, group, table, from: u8, to: u8| {
        let rows = groups.of(group).scan(table, &[from], &[to], usize::MAX);
        rows.unwrap().len()
    };
    let expire = |trace_before_ms| v1::SweepOp { limit: 1000, trace_before_ms, ..Default::default() };
    groups.sweep(1, expire(start + 1));
    assert_eq!(time(&groups, ids[0], 0), OutcomeTime::NotLogged);
    assert_eq!(stamped(&groups, ids[1], 0).token, b"second");
    assert_eq!(rows(&groups, 0, Table::Checkpoint, 3, 4), 2);

    groups.sweep(1, expire(u64::MAX));
    assert_eq!(rows(&groups, 1, Table::TraceBatch, 0, 5), 0);
    assert_eq!(rows(&groups, 0, Table::Checkpoint, 3, 4), 1);
    let (_, last) = timestamps::last(groups.of(0)).unwrap().unwrap();
    assert_eq!(last.token, "third");
}

#[test]
fn a_checkpoint_keeps_its_first_time_stamp() {
    let mut groups = logging();
    let id = deliver(&mut groups);
    stamp(&mut groups, b"first");
    groups.commit(0, timestamp(1, b"second"));
    assert_eq!(stamped(&groups, id, 0).token, b"first");
}

#[test]
fn a_time_stamp_needs_a_checkpoint_and_a_token_of_limited_size() {
    let long = vec![0; timestamps::MAX_TOKEN_BYTES + 1];
    for (token, field) in [(&b"token"[..], "size"), (&long[..], "token")] {
        let answer = Log::default().commit_in(GroupId::META, timestamp(1, token), 0);
        assert!(matches!(answer, Answer::Refused(r) if r.field == field));
    }
}

#[test]
fn outcomes_and_time_stamps_wait_for_version_7() {
    for op in [switch(true, 1), timestamp(1, b"token")] {
        let command = v1::Command { op: Some(op), ..Default::default() };
        assert_eq!(for_version(6, &command.encode_to_vec()), Err(NeedsUpgrade));
        assert_eq!(for_version(7, &command.encode_to_vec()), Ok(None));
    }
}
