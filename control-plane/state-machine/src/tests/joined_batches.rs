//! The batches of all shards share one entry of the evidence log, and group 0 keeps little else.
use super::{
    groups::{DAY, Groups, HOUR, ORIGIN, trace_hashes},
    *,
};
use crate::evidence::{self, checkpoints};
use sealane_evidence::{Keys, SigningKey, checkpoint::Head, hex, merkle::Tree, note, proof};

/// Returns a message's proof under its first checkpoint, after verifying it as `sealane` does.
fn proven(groups: &Groups, id: MessageId) -> Option<v1::TraceProof> {
    let meta = groups.of(0);
    let shard = groups.of(id.shard().group().0);
    let mut shown = evidence::inclusion(meta, shard, id).unwrap()?;
    let head = checkpoints::covering(meta, shown.index).unwrap().unwrap();
    let size = Head::parse(&head.text).unwrap().size;
    let mut tree = Tree::new(|level, n| evidence::node(meta, level, n));
    let path = tree.inclusion(shown.index, size).unwrap();
    shown.to_log = path.iter().map(|hash| hash.to_vec().into()).collect();
    let key = SigningKey::new(ORIGIN, &[3; 32]).unwrap();
    shown.checkpoint = note::sign(&head.text, &key);
    let hash = hex(&trace_hashes(id)[..32]);
    let field = format!("rec={hash};th={hash};hh={hash};bh={hash}");
    let keys = Keys::parse(&key.public().line()).unwrap();
    assert!(proof::check(&field, &shown, &keys).is_some(), "{shown:?}");
    Some(shown)
}

/// Returns a sweep that deletes the batches that were closed before `trace_before_ms`.
fn expire(trace_before_ms: u64) -> v1::SweepOp {
    v1::SweepOp { limit: 1000, trace_before_ms, ..Default::default() }
}

fn entries(groups: &Groups) -> u64 {
    evidence::size(groups.of(0)).unwrap()
}

#[test]
fn the_batches_of_all_shards_share_one_entry_and_each_record_is_proven_in_it() {
    let mut groups = Groups::new(4);
    let mut ids = Vec::new();
    for (shard, records) in [(1, 3), (2, 1), (3, 9), (1, 6)] {
        ids.extend((0..records).map(|_| groups.enqueue(shard)));
        groups.hand_over(shard);
    }
    assert!(evidence::has_pending(groups.of(0)).unwrap());
    assert_eq!(proven(&groups, ids[0]), None);
    groups.log_traces();
    assert!(!evidence::has_pending(groups.of(0)).unwrap());
    assert_eq!(entries(&groups), 1);
    for id in ids {
        let shown = proven(&groups, id).unwrap();
        assert_eq!((shown.shard, shown.records), (0, 4 + 1 + 16 + 8));
    }
}

#[test]
fn a_batch_that_was_logged_before_the_upgrade_keeps_its_proof() {
    let mut groups = Groups::new(2);
    groups.version = 3;
    let ids = [1, 2, 2, 2].map(|shard| groups.enqueue(shard));
    groups.log_traces();
    assert_eq!(entries(&groups), 2);
    let before = ids.map(|id| proven(&groups, id).unwrap());
    assert_eq!((before[3].shard, before[3].records), (2, 3));

    groups.version = 4;
    let later = groups.enqueue(1);
    groups.log_traces();
    groups.shards().for_each(|shard| groups.sweep(shard, expire(1)));
    assert_eq!(ids.map(|id| proven(&groups, id).unwrap()), before);
    assert_eq!(proven(&groups, later).unwrap().index, 2);
}

#[test]
fn pending_batches_are_bounded_without_a_checkpoint() {
    let mut groups = Groups::new(1);
    for _ in 0..512 {
        groups.enqueue(1);
        groups.hand_over(1);
    }
    assert_eq!(entries(&groups), 1);
    assert!(!evidence::has_pending(groups.of(0)).unwrap());
}

#[test]
fn a_batch_that_cannot_be_joined_is_refused() {
    for (records, length) in [(1, 31), (u64::MAX, 32)] {
        let mut log = Log::default();
        let op = Op::LogTraceBatch(v1::LogTraceBatchOp {
            shard: 1,
            batch: 1,
            root: vec![1; 32].into(),
            records,
            padded_root: vec![1; length].into(),
        });
        let answer = log.commit_in(GroupId::META, op, 0);
        assert!(matches!(answer, Answer::Refused(_)), "{answer:?}");
        assert_eq!(evidence::logged(&log.tables, 1).unwrap(), 0);
    }
}

#[test]
fn a_checkpoint_stays_while_any_shard_can_prove_a_record_under_it() {
    let mut groups = Groups::new(2);
    let start = groups.now;
    let mut ids = Vec::new();
    for _ in 0..12 {
        ids.push([1, 2].map(|shard| groups.enqueue(shard)));
        groups.log_traces();
        groups.now += 6 * HOUR;
    }
    let sizes = |groups: &Groups| -> Vec<u64> {
        let is_kept = |size: &u64| checkpoints::checkpoint(groups.of(0), *size).unwrap().is_some();
        (1..=12).filter(is_kept).collect()
    };
    let seventh = proven(&groups, ids[6][1]).unwrap();
    groups.sweep(1, expire(u64::MAX));
    assert_eq!(sizes(&groups).len(), 12, "shard 2 needs them all");
    groups.sweep(2, expire(start + DAY + 12 * HOUR));
    assert_eq!(sizes(&groups), [1, 5, 7, 8, 9, 10, 11, 12]);
    assert_eq!(proven(&groups, ids[6][1]), Some(seventh));
    groups.sweep(2, expire(u64::MAX));
    assert_eq!(sizes(&groups), [1, 5, 9, 11, 12]);
    assert_eq!(checkpoints::cosigners(groups.of(0)).unwrap().len(), 3);
}

/// Returns the number of batches whose position in the log group 0 has.
fn positions(groups: &Groups) -> usize {
    let rows = groups.of(0).scan(Table::TraceLog, &[3], &[4], usize::MAX);
    rows.unwrap().len()
}

#[test]
fn a_backlog_of_positions_from_an_older_version_is_forgotten_in_steps() {
    let mut groups = Groups::new(1);
    groups.version = 3;
    for _ in 0..1003 {
        groups.enqueue(1);
        groups.hand_over(1);
    }
    groups.version = 4;
    let op = Op::ForgetTraceBatches(v1::ForgetTraceBatchesOp { shard: 1, before: groups.index });
    for left in [3, 0] {
        groups.commit(0, op.clone());
        assert_eq!(positions(&groups), left);
    }
    assert_eq!(entries(&groups), 1003);
}

#[test]
fn a_batch_that_is_deleted_while_it_is_pending_is_logged_and_leaves_no_position() {
    let mut groups = Groups::new(1);
    groups.enqueue(1);
    groups.hand_over(1);
    groups.now += 1;
    groups.sweep(1, expire(u64::MAX));
    groups.log_traces();
    assert_eq!((entries(&groups), positions(&groups)), (1, 0));
}

/// The figures in docs/reference/sizes.md, for eight shards that have mail in every round, and three nodes.
#[test]
fn group_0_takes_as_much_space_for_a_round_as_the_manual_says() {
    const ROUNDS: u64 = 256;
    let per_round = |groups: &Groups| (groups.bytes(Table::TraceLog) + groups.bytes(Table::Checkpoint)) / ROUNDS;
    let after_rounds = |version| {
        let mut groups = Groups::new(8);
        groups.version = version;
        for _ in 0..ROUNDS {
            for shard in groups.shards() {
                groups.enqueue(shard);
            }
            groups.log_traces();
            groups.now += 10_000;
        }
        groups
    };
    let separate = per_round(&after_rounds(3));
    let mut groups = after_rounds(4);
    let while_kept = per_round(&groups);
    groups.shards().for_each(|shard| groups.sweep(shard, expire(u64::MAX)));
    let for_ever = per_round(&groups);
    assert_eq!((separate, while_kept, for_ever), (2420, 1779, 226));
}
