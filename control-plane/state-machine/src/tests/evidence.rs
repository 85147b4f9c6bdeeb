//! Signed traces: keys, batches of shards, and the log.
use super::*;
use crate::evidence::{self, InBatch, checkpoints};
use sealane_evidence::{
    SigningKey,
    checkpoint::{self, Head},
    merkle::{self, Tree},
};

fn traced(n: u8) -> Op {
    let Op::Enqueue(mut message) = enqueue(n, 1, 5, 0) else { panic!() };
    let entry = message.entry.get_or_insert_default();
    entry.relay_trace = Some(v1::RelayTrace { hashes: vec![n; 128].into(), ..Default::default() });
    Op::Enqueue(message)
}

fn counted(answer: Answer) -> u32 {
    match answer {
        Answer::Counted(c) => c.effective,
        other => panic!("{other:?}"),
    }
}

fn close(log: &mut Log) -> u32 {
    counted(log.commit(Op::CloseTraceBatch(v1::CloseTraceBatchOp {}), 0))
}

fn found(log: &Log, n: u8) -> Option<InBatch> {
    evidence::find(&log.tables, id(n)).unwrap()
}

fn log_batch(log: &mut Log, shard: u32, batch: u64) -> u32 {
    let op = v1::LogTraceBatchOp { shard, batch, root: vec![7; 32].into(), records: 1, ..Default::default() };
    counted(log.commit_in(GroupId::META, Op::LogTraceBatch(op), 0))
}

#[test]
fn each_traced_message_is_in_one_batch_and_can_be_proven_to_be() {
    let mut log = Log::default();
    assert_eq!(close(&mut log), 0);
    log.commit(enqueue(9, 1, 5, 0), 5);
    (1..=3).for_each(|n| drop(log.commit(traced(n), 5)));
    assert!(found(&log, 2).is_none(), "in no batch yet");
    assert_eq!(close(&mut log), 3);
    log.commit(traced(4), 5);
    assert_eq!((close(&mut log), close(&mut log)), (1, 0));
    for n in 1..=4 {
        let InBatch { batch, number, leaf, path } = found(&log, n).unwrap();
        assert_eq!(leaf, merkle::leaf(&[n; 128]));
        let root = batch.root[..].try_into().unwrap();
        assert!(merkle::is_included(leaf, number, batch.records, &path, &root));
    }
    assert!(found(&log, 9).is_none(), "it has no trace field");
    let first = evidence::next_batch(&log.tables, 0).unwrap().unwrap();
    let second = evidence::next_batch(&log.tables, first.last).unwrap().unwrap();
    assert_eq!((first.records, second.records), (3, 1));
    assert_eq!(evidence::next_batch(&log.tables, second.last).unwrap(), None);
}

#[test]
fn an_old_batch_is_forgotten_whole_and_a_later_one_stays() {
    let mut log = Log::default();
    log.commit(traced(1), 5);
    close(&mut log);
    log.now += 10_000;
    log.commit(traced(2), 5);
    close(&mut log);
    let sweep = |before| Op::Sweep(v1::SweepOp { limit: 9, history_before_ms: before, ..Default::default() });
    log.commit(sweep(0), 0);
    assert!(found(&log, 1).is_some(), "0 stands for never");
    log.commit(sweep(log.now - 5000), 0);
    log.commit(sweep(log.now - 5000), 0);
    assert!(found(&log, 1).is_none() && found(&log, 2).is_some());
}

#[test]
fn the_log_takes_each_batch_once_and_only_grows() {
    let mut log = Log::default();
    let root = |log: &Log, size| {
        let mut tree = Tree::new(|level, n| evidence::node(&log.tables, level, n));
        tree.root(size).unwrap()
    };
    assert_eq!((log_batch(&mut log, 1, 5), log_batch(&mut log, 2, 5)), (1, 1));
    let size = evidence::size(&log.tables).unwrap();
    let before = root(&log, 2);
    assert_eq!(size, 2);
    assert_eq!((log_batch(&mut log, 1, 5), log_batch(&mut log, 1, 4)), (0, 0));
    assert_eq!((log_batch(&mut log, 1, 6), evidence::logged(&log.tables, 1).unwrap()), (1, 6));
    let mut tree = Tree::new(|level, n| evidence::node(&log.tables, level, n));
    let path = tree.consistency(2, 3).unwrap();
    assert!(merkle::is_consistent((2, &before), (3, &root(&log, 3)), &path));
    let entry = evidence::entry(&log.tables, 2).unwrap().unwrap();
    assert!(entry.starts_with(b"sealane-batch/v1\nshard: 1\nbatch: 6\nrecords: 1\nroot: 0707"));
}

#[test]
fn the_newest_key_comes_last_and_no_record_shows_it() {
    let mut log = Log::default();
    let make = |seed: Vec<u8>| {
        Op::MakeTraceKey(v1::MakeTraceKeyOp {
            name: "mail.example/trace".into(),
            seed: seed.into(),
            ..Default::default()
        })
    };
    for seed in [1, 2] {
        let answer = log.commit_in(GroupId::META, make(vec![seed; 32]), 0);
        assert!(matches!(answer, Answer::TraceKey(k) if k.seed == vec![seed; 32]));
    }
    let refused = log.commit_in(GroupId::META, make(vec![3; 31]), 0);
    assert!(matches!(refused, Answer::Refused(_)), "{refused:?}");
    let keys = evidence::keys(&log.tables).unwrap();
    let seeds: Vec<u8> = keys.iter().map(|k| k.seed[0]).collect();
    assert_eq!(seeds, [1, 2]);
    assert!(!format!("{keys:?}").contains("seed"), "{keys:?}");
}

#[test]
fn a_key_is_replaced_once_however_often_that_is_asked() {
    let mut log = Log::default();
    let id = |seed| {
        let key = SigningKey::new("a", &[seed; 32]).unwrap();
        key.public().id()
    };
    let mut make = |seed: u8, replaces: String| {
        let op = Op::MakeTraceKey(v1::MakeTraceKeyOp {
            name: "a".into(),
            seed: vec![seed; 32].into(),
            replaces,
            actor: "ann".into(),
        });
        match log.commit_in(GroupId::META, op, 0) {
            Answer::TraceKey(key) => key.seed[0],
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(make(1, id(9)), 1, "there is none yet");
    assert_eq!(make(2, id(1)), 2);
    assert_eq!(make(3, id(1)), 2, "the same request again");
    assert_eq!(evidence::keys(&log.tables).unwrap().len(), 2);
}

#[test]
fn a_head_is_published_once_and_gathers_the_signatures_of_each_key() {
    let mut log = Log::default();
    let publish = |log: &mut Log| {
        let op = v1::PublishCheckpointOp { origin: "a".into() };
        counted(log.commit_in(GroupId::META, Op::PublishCheckpoint(op), 0))
    };
    let cosign = |log: &mut Log, size, seed: u8| {
        let key = SigningKey::cosigner("node", &[seed; 32]).unwrap();
        let op = v1::CosignOp { size, signature: checkpoint::cosign("", &key, 1), node_key: key.public().line() };
        log.commit_in(GroupId::META, Op::Cosign(op), 0)
    };
    assert_eq!(publish(&mut log), 0, "the log is empty");
    log_batch(&mut log, 1, 5);
    assert_eq!((publish(&mut log), publish(&mut log)), (1, 0));
    let head = checkpoints::newest(&log.tables).unwrap().unwrap();
    let leaf = evidence::node(&log.tables, 0, 0).unwrap();
    let read = Head::parse(&head.text).unwrap();
    assert_eq!((read.size, read.root), (1, leaf));
    assert_eq!(counted(cosign(&mut log, 1, 1)), 1);
    assert_eq!(counted(cosign(&mut log, 1, 1)), 0);
    assert_eq!(counted(cosign(&mut log, 1, 2)), 1);
    assert!(matches!(cosign(&mut log, 2, 1), Answer::Refused(_)));
    assert_eq!(checkpoints::cosigners(&log.tables).unwrap().len(), 2);

    log_batch(&mut log, 1, 6);
    log_batch(&mut log, 1, 7);
    publish(&mut log);
    let size = |head: Option<v1::CheckpointRecord>| Head::parse(&head.unwrap().text).unwrap().size;
    let shown = |log: &Log| {
        let covering = |n| checkpoints::covering(&log.tables, n).unwrap();
        let last = checkpoints::to_show(&log.tables).unwrap();
        (size(last), size(covering(0)), size(covering(1)))
    };
    assert_eq!(shown(&log), (1, 1, 3), "the later one is hardly signed yet");
    (1..=2).for_each(|seed| drop(cosign(&mut log, 3, seed)));
    assert_eq!(shown(&log), (3, 1, 3));
    assert_eq!(checkpoints::covering(&log.tables, 3).unwrap(), None);
}
