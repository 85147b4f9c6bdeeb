//! Tests of idempotency keys, in every order that relays, retries and aborts can produce.
use super::*;
use crate::{
    DEDUPE_WINDOW_MS,
    cluster_version::{NeedsUpgrade, for_version},
    queue::idempotency::RETENTION_MS,
};
use v1::restore_op::Step;

const DAY_MS: u64 = 24 * 3_600_000;

fn key(name: u8, request: u8) -> v1::IdempotencyKey {
    v1::IdempotencyKey { digest: vec![name; 16].into(), fingerprint: vec![request; 8].into(), best_effort: false }
}

fn with_key(op: Op, key: v1::IdempotencyKey) -> Op {
    let Op::Enqueue(mut op) = op else { panic!() };
    op.idempotency_key = Some(Box::new(key));
    Op::Enqueue(op)
}

fn submit(log: &mut Log, n: u8, key: v1::IdempotencyKey) -> Answer {
    log.commit(with_key(enqueue(n, 1, 5, 0), key), 5)
}

fn abort(log: &mut Log, n: u8) -> Answer {
    log.commit(Op::Abort(v1::AbortOp { id: raw(n) }), 0)
}

fn recall(log: &mut Log, key: v1::IdempotencyKey) -> Answer {
    log.commit(Op::Recall(v1::RecallOp { key: Some(key) }), 0)
}

fn deliver(log: &mut Log, n: u8) {
    let Answer::Leased(leased) = log.commit(lease(n, vec![0]), 0) else { panic!() };
    let delivered = results(n, leased.epoch, &[(0, Outcome::Delivered)], None);
    log.commit(delivered, 0);
    assert!(log.message(n).is_none());
}

/// Sweeps at `now`. It takes two commands to confirm a jump of the clock.
fn sweep_at(log: &mut Log, now: u64) {
    log.now = now;
    let op = v1::SweepOp { dedupe_before_ms: now.saturating_sub(DEDUPE_WINDOW_MS), limit: 10, ..Default::default() };
    for _ in 0..2 {
        log.commit(Op::Sweep(op), 0);
    }
}

fn rows(log: &Log, table: Table) -> usize {
    log.tables.scan(table, b"", b"", usize::MAX).unwrap().len()
}

fn enqueued(duplicate: bool) -> Answer {
    Answer::Enqueued(v1::Enqueued { duplicate, ..Default::default() })
}

fn repeats(n: u8) -> Answer {
    Answer::RepeatedId(raw(n))
}

const ABORTED: Answer = Answer::Aborted(v1::Aborted {});
const CONFLICT: Answer = Answer::KeyConflict(v1::KeyConflict {});
const UNUSED: Answer = Answer::KeyUnused(v1::KeyUnused {});

#[test]
fn a_repetition_gets_the_first_id_before_and_after_the_delivery() {
    let mut log = Log::default();
    assert_eq!(submit(&mut log, 1, key(1, 1)), enqueued(false));
    assert_eq!(submit(&mut log, 1, key(1, 1)), enqueued(true));
    assert_eq!(submit(&mut log, 2, key(1, 1)), repeats(1));
    assert_eq!(submit(&mut log, 2, key(1, 1)), repeats(1), "a lost reply");
    deliver(&mut log, 1);
    assert_eq!(submit(&mut log, 3, key(1, 1)), repeats(1));
    assert_eq!(queries::count(&log.tables).unwrap(), 0);
    assert_eq!(submit(&mut log, 4, key(2, 1)), enqueued(false));
}

#[test]
fn a_conflict_stays_refused_when_the_key_becomes_free() {
    let mut log = Log::default();
    submit(&mut log, 1, key(1, 1));
    assert_eq!(submit(&mut log, 2, key(1, 2)), CONFLICT);
    assert_eq!(recall(&mut log, key(1, 2)), CONFLICT);
    assert_eq!(abort(&mut log, 1), ABORTED);
    assert_eq!(submit(&mut log, 2, key(1, 2)), ABORTED, "a late duplicate");
    assert_eq!(submit(&mut log, 3, key(1, 2)), enqueued(false));
}

#[test]
fn a_message_that_a_reply_has_named_cannot_be_aborted() {
    let mut log = Log::default();
    submit(&mut log, 1, key(1, 1));
    assert_eq!(submit(&mut log, 2, key(1, 1)), repeats(1));
    assert_eq!(abort(&mut log, 1), enqueued(true));
    submit(&mut log, 3, key(3, 1));
    assert_eq!(recall(&mut log, key(3, 1)), repeats(3));
    assert_eq!(abort(&mut log, 3), enqueued(true));
    assert_eq!(queries::count(&log.tables).unwrap(), 2);
}

#[test]
fn an_abort_frees_only_the_key_of_its_own_message() {
    let mut log = Log::default();
    submit(&mut log, 1, key(1, 1));
    assert_eq!(abort(&mut log, 1), ABORTED);
    assert_eq!(recall(&mut log, key(1, 1)), UNUSED);
    assert_eq!(rows(&log, Table::IdempotencyIndex), 0);
    assert_eq!(submit(&mut log, 2, key(1, 1)), enqueued(false));
    assert_eq!(abort(&mut log, 1), ABORTED);
    assert_eq!(submit(&mut log, 3, key(1, 1)), repeats(2));
    assert_eq!(abort(&mut log, 3), ABORTED);
    assert_eq!(recall(&mut log, key(1, 1)), repeats(2));
}

/// Runs every sequence of five entries from three relays with one key, of which the third has
/// another request. Any entry may occur several times.
#[test]
fn no_order_of_entries_queues_twice_or_contradicts_a_reply() {
    const CHOICES: u32 = 6;
    for sequence in 0..CHOICES.pow(5) {
        let mut log = Log::default();
        let mut promised = BTreeSet::new();
        let mut denied = BTreeSet::new();
        for position in 0..5 {
            let choice = sequence / CHOICES.pow(position) % CHOICES;
            let (n, answer) = match choice {
                0 => (1, submit(&mut log, 1, key(1, 1))),
                1 => (2, submit(&mut log, 2, key(1, 1))),
                2 => (3, submit(&mut log, 3, key(1, 2))),
                3 => (1, abort(&mut log, 1)),
                4 => (2, abort(&mut log, 2)),
                _ => (4, recall(&mut log, key(1, 1))),
            };
            match answer {
                Answer::RepeatedId(first) => {
                    promised.insert(first[15]);
                    denied.insert(n);
                }
                Answer::Aborted(_) | Answer::KeyConflict(_) => _ = denied.insert(n),
                Answer::Enqueued(_) if matches!(choice, 3 | 4) => _ = promised.insert(n),
                Answer::Enqueued(_) | Answer::KeyUnused(_) => {}
                other => panic!("{sequence}: {other:?}"),
            }
            let queued: BTreeSet<u8> = (1..=3).filter(|n| log.message(*n).is_some()).collect();
            assert!(queued.len() <= 1, "{sequence}");
            assert!(promised.is_subset(&queued), "{sequence}");
            assert!(denied.is_disjoint(&queued), "{sequence}");
            assert!(!promised.contains(&3), "{sequence}");
            assert_eq!(rows(&log, Table::Idempotency), queued.len(), "{sequence}");
        }
    }
}

#[test]
fn the_chunks_of_a_repetition_are_released_and_late_ones_refused() {
    let mut log = Log::default();
    let chunk = Op::Chunk(v1::BodyChunkOp { id: raw(2), seq: 0, length: 5 });
    submit(&mut log, 1, key(1, 1));
    log.commit(chunk.clone(), 5);
    assert_eq!(rows(&log, Table::Upload), 1);
    let repetition = with_key(enqueue(2, 1, 5, 1), key(1, 1));
    assert_eq!(log.commit(repetition.clone(), 0), repeats(1));
    assert_eq!(log.commit(chunk, 5), ABORTED);
    assert_eq!(log.commit(repetition, 0), repeats(1));
    assert_eq!(rows(&log, Table::Upload), 0);
}

#[test]
fn a_refused_entry_takes_no_key() {
    let mut log = Log::default();
    let without_its_chunk = with_key(enqueue(1, 1, 5, 1), key(1, 1));
    let refusals = [
        log.commit(without_its_chunk, 0),
        submit(&mut log, 2, v1::IdempotencyKey::default()),
        recall(&mut log, v1::IdempotencyKey::default()),
    ];
    assert!(refusals.iter().all(|a| matches!(a, Answer::Refused(_))));
    assert_eq!(rows(&log, Table::Idempotency), 0);
}

#[test]
fn a_key_lasts_a_day_and_outlives_the_fate_of_its_message() {
    let mut log = Log::default();
    submit(&mut log, 1, key(1, 1));
    deliver(&mut log, 1);
    sweep_at(&mut log, DAY_MS + 1000);
    assert_eq!(rows(&log, Table::Dedupe), 0);
    assert_eq!(abort(&mut log, 1), enqueued(true));
    assert_eq!(submit(&mut log, 1, key(1, 1)), repeats(1));
    assert_eq!(submit(&mut log, 2, key(1, 1)), repeats(1));
    sweep_at(&mut log, RETENTION_MS + 1000);
    assert_eq!(recall(&mut log, key(1, 1)), UNUSED);
    assert_eq!(rows(&log, Table::IdempotencyIndex), 1, "only the cursor");
}

#[test]
fn the_sweep_goes_back_for_a_key_behind_its_cursor() {
    let mut log = Log::default();
    submit(&mut log, 9, key(9, 1));
    sweep_at(&mut log, RETENTION_MS + 1000);
    submit(&mut log, 1, key(1, 1));
    assert_eq!(rows(&log, Table::Idempotency), 1);
    sweep_at(&mut log, RETENTION_MS + 2000);
    assert_eq!(rows(&log, Table::Idempotency), 0);
}

fn restore(step: Step) -> Op {
    Op::Restore(v1::RestoreOp { backup: vec![7; 32].into(), step: Some(step) })
}

/// Returns the command that restores the key `n` of message `n`, for each `n` in `numbers`.
fn restore_keys(numbers: &[u8]) -> Op {
    let restored = |n: &u8| v1::RestoredKey {
        digest: key(*n, 1).digest,
        record: Some(v1::IdempotencyRecord { id: raw(*n), fingerprint: key(*n, 1).fingerprint }),
    };
    restore(Step::Fates(v1::RestoredFates { keys: numbers.iter().map(restored).collect(), ..Default::default() }))
}

#[test]
fn a_restored_key_yields_to_what_relays_have_done_in_the_new_cluster() {
    let mut log = Log::default();
    log.commit(restore(Step::Open(v1::RestoreOpen::default())), 0);
    abort(&mut log, 2);
    submit(&mut log, 9, key(3, 1));
    for _ in 0..2 {
        let answer = log.commit(restore_keys(&[1, 2, 3]), 0);
        assert!(matches!(answer, Answer::Restore(_)), "{answer:?}");
    }
    let found = [1, 2, 3].map(|n| recall(&mut log, key(n, 1)));
    assert_eq!(found, [repeats(1), UNUSED, repeats(9)]);
    sweep_at(&mut log, RETENTION_MS + 1000);
    assert_eq!(rows(&log, Table::Idempotency), 0);
}

#[test]
fn a_moved_key_names_the_message_of_another_shard_and_expires_with_the_others() {
    let mut log = Log::default();
    log.commit(restore(Step::Open(v1::RestoreOpen::default())), 0);
    let other = MessageId::new(ShardId::new(7).unwrap(), 1, [1; 9]);
    let other = Bytes::copy_from_slice(other.as_bytes());
    let moved = v1::RestoredKey {
        digest: key(1, 1).digest,
        record: Some(v1::IdempotencyRecord { id: other.clone(), fingerprint: key(1, 1).fingerprint }),
    };
    let fates = v1::RestoredFates { moved_keys: vec![moved], ..Default::default() };
    log.commit(restore(Step::Fates(fates)), 0);
    assert_eq!(recall(&mut log, key(1, 1)), Answer::RepeatedId(other));
    // A younger key of this shard must not keep the sweep from reaching the moved one.
    submit(&mut log, 200, key(2, 1));
    sweep_at(&mut log, RETENTION_MS + 100);
    assert_eq!([1, 2].map(|n| recall(&mut log, key(n, 1))), [UNUSED, repeats(200)]);
}

proptest! {
    #[test]
    fn a_key_is_moved_to_wherever_its_home_can_be(hash: u32, before in 1_u32..20, more in 0_u32..20) {
        let shards = before + more;
        let from = hash % before + 1;
        let home = hash % shards + 1;
        let homes = |digest: [u8; 4], fingerprint: &'static [u8]| -> Vec<u32> {
            let key = v1::RestoredKey {
                digest: digest.repeat(4).into(),
                record: Some(v1::IdempotencyRecord { fingerprint: fingerprint.into(), ..Default::default() }),
            };
            let may_be_home = |to: &u32| crate::queue::idempotency::may_be_home(&key, (from, before), (*to, shards));
            (1..=shards).filter(may_be_home).collect()
        };
        prop_assert_eq!(homes(hash.to_be_bytes(), b"request"), [home]);
        let by_content = homes([0; 4], b"");
        prop_assert!(by_content.contains(&home));
        if shards.is_multiple_of(before) {
            prop_assert_eq!(by_content.len(), (shards / before) as usize);
        }
    }
}

#[test]
fn no_key_is_dropped_for_an_older_member() {
    let submitter = v1::SubmitterDocument { deduplicate: true, ..Default::default() };
    let policy = v1::ApplyPolicyOp {
        documents: vec![v1::Document { kind: Some(v1::document::Kind::Submitter(submitter)) }],
        ..Default::default()
    };
    for op in [
        with_key(enqueue(1, 1, 5, 0), key(1, 1)),
        Op::Recall(v1::RecallOp::default()),
        Op::ApplyPolicy(policy),
        restore_keys(&[1]),
    ] {
        let command = v1::Command { op: Some(op), ..Default::default() };
        let header = command.encode_to_vec();
        assert_eq!(for_version(7, &header), Err(NeedsUpgrade));
        assert_eq!(for_version(8, &header), Ok(None));
    }
}
