//! Tests of the RocksDB engine against a model, and of its recovery from crashes and damage.
use super::*;
use crate::layout::{LOG, frame};
use proptest::prelude::*;
use std::{collections::BTreeMap, fs, path::PathBuf};

/// The WAL size limit, which gives segments of 64 KiB. Tests that write less must trigger
/// checkpoints themselves.
const WAL: usize = 512 << 10;

type Model = BTreeMap<(Family, Vec<u8>), Vec<u8>>;

fn open(dir: &Path) -> Result<(Rocks, Option<StoreError>), StoreError> {
    let options = Options { cache: 1 << 20, write_buffers: WAL, on_fatal: Arc::new(|_| ()), ..Options::default() };
    Rocks::open(dir, &options, true)
}

pub(super) fn open_intact(dir: &Path) -> Rocks {
    let (rocks, cut) = open(dir).unwrap();
    assert!(cut.is_none(), "{cut:?}");
    rocks
}

/// Simulates a killed process, which loses all unsynced writes.
pub(super) fn crash(rocks: Rocks) {
    rocks.database.fail(&StoreError::shutdown());
}

pub(super) fn write(rocks: &Rocks, fill: impl FnOnce(&mut dyn Batch)) {
    let mut batch = rocks.batch();
    fill(batch.as_mut());
    assert_eq!(batch.write(WhenStalled::Wait).unwrap(), Written::Done);
}

/// Writes and syncs a body that fills a whole segment.
pub(super) fn long_body(rocks: &Rocks, key: u8) {
    write(rocks, |b| b.put_body(&[key], Payload::plain(vec![key; WAL / 8].into())));
    rocks.flush().unwrap();
}

pub(super) fn has_long_body(reads: &dyn Reads, key: u8) -> bool {
    let body = reads.body(&[key]).unwrap().map(|body| body.bytes);
    body.is_some_and(|body| body == vec![key; WAL / 8])
}

fn files(dir: &Path, ending: &str) -> Vec<PathBuf> {
    let all = fs::read_dir(dir).unwrap().map(|f| f.unwrap().path());
    let mut all: Vec<_> = all.collect();
    all.retain(|f| f.extension().is_some_and(|e| e == ending));
    all.sort();
    all
}

fn segments(dir: &Path) -> Vec<PathBuf> {
    files(&dir.join("wal"), "log")
}

fn range<'a>(family: Family, from: &'a [u8], to: &'a [u8]) -> Range<'a> {
    Range { family, from, to, cache: true }
}

fn rows(model: &Model, range: &Range<'_>) -> Vec<OwnedRow> {
    let within = |key: &[u8]| range.from <= key && key < range.to;
    let rows = model.iter().filter(|((family, key), _)| *family == range.family && within(key));
    rows.map(|((_, k), v)| (k.clone(), v.clone())).collect()
}

const KEYS: u8 = 8;
const RANGES: [([u8; 1], [u8; 1]); 3] = [([0], [KEYS]), ([2], [5]), ([5], [2])];

fn assert_reads(reads: &dyn Reads, model: &Model) {
    for family in [LOG, BODY] {
        for key in (0..KEYS).map(|key| vec![key]) {
            let expected = model.get(&(family, key.clone()));
            assert_eq!(reads.get(family, &key).unwrap().as_ref(), expected);
            assert_eq!(reads.has(family, &key).unwrap(), expected.is_some());
            if family == BODY {
                let body = reads.body(&key).unwrap().map(|body| body.bytes);
                assert_eq!(body.map(|b| frame(&[&b])).as_ref(), expected);
            }
        }
        for (from, to) in &RANGES {
            let range = range(family, from, to);
            let mut found = Vec::new();
            let mut note = |key: &[u8], value: &[u8]| {
                found.push((key.to_vec(), value.to_vec()));
                Ok(true)
            };
            reads.scan(range.clone(), &mut note).unwrap();
            assert_eq!(found, rows(model, &range));
        }
    }
}

fn assert_last(rocks: &Rocks, model: &Model) {
    for family in [LOG, BODY] {
        for (from, to) in &RANGES {
            let range = range(family, from, to);
            let expected = rows(model, &range).pop();
            assert_eq!(rocks.last(range).unwrap(), expected);
        }
    }
}

#[derive(Debug, Clone)]
enum Operation {
    Put(Family, u8),
    Transient(Family, u8, usize),
    Body(u8, usize),
    Delete(Family, u8),
    DeleteRange(Family, u8, u8),
    Sync,
    /// Flushes the memtables, which RocksDB may do at any time.
    FlushTables,
    Checkpoint,
    Crash,
    Close,
}

fn operation() -> impl Strategy<Value = Operation> {
    let family = || prop_oneof![Just(LOG), Just(BODY)];
    prop_oneof![
        8 => (family(), 0..KEYS).prop_map(|(f, key)| Operation::Put(f, key)),
        12 => (family(), 0..KEYS, 1..5000usize).prop_map(|(f, key, n)| Operation::Transient(f, key, n)),
        10 => (0..KEYS, 1..9000usize).prop_map(|(key, bytes)| Operation::Body(key, bytes)),
        6 => (family(), 0..KEYS).prop_map(|(f, key)| Operation::Delete(f, key)),
        3 => (family(), 0..KEYS, 0..KEYS).prop_map(|(f, a, b)| Operation::DeleteRange(f, a, b)),
        8 => Just(Operation::Sync),
        2 => Just(Operation::FlushTables),
        2 => Just(Operation::Checkpoint),
        2 => Just(Operation::Crash),
        1 => Just(Operation::Close),
    ]
}

/// Applies a step's change to both the batch and the model.
fn change(batch: &mut dyn Batch, model: &mut Model, operation: &Operation, fill: u8) {
    match *operation {
        Operation::Put(family, key) => {
            batch.put(family, &[key], &frame(&[&[fill]]));
            model.insert((family, vec![key]), frame(&[&[fill]]));
        }
        Operation::Transient(family, key, bytes) => {
            let record = frame(&[&vec![fill; bytes]]);
            if model.contains_key(&(family, vec![key])) {
                batch.delete(family, &[key]);
            }
            batch.put_transient(family, &[key], &record);
            model.insert((family, vec![key]), record);
        }
        Operation::Body(key, bytes) => {
            let payload = Bytes::from(vec![fill; bytes]);
            batch.put_body(&[key], Payload::plain(payload.clone()));
            model.insert((BODY, vec![key]), frame(&[&payload]));
        }
        Operation::Delete(family, key) => {
            batch.delete(family, &[key]);
            model.remove(&(family, vec![key]));
        }
        Operation::DeleteRange(family, from, to) => {
            batch.delete_range(family, &[from], &[to]);
            model.retain(|(f, key), _| *f != family || !(from..to).contains(&key[0]));
        }
        _ => {}
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]
    #[test]
    fn reads_pins_and_crashes_agree_with_a_model(
        operations in prop::collection::vec(prop::collection::vec(operation(), 1..5), 1..12),
    ) {
        let dir = tempfile::tempdir().unwrap();
        let mut rocks = open_intact(dir.path());
        let mut now = Model::new();
        let mut durable = Model::new();
        let mut fill = 0;
        for some in operations {
            let pinned = rocks.pin();
            let then = now.clone();
            let end = some.iter().position(|s| matches!(s, Operation::Crash | Operation::Close));
            for operation in &some[..end.unwrap_or(some.len())] {
                fill += 1;
                write(&rocks, |batch| change(batch, &mut now, operation, fill));
                match operation {
                    Operation::Sync => rocks.flush().unwrap(),
                    Operation::Checkpoint => rocks.reclaim(0).unwrap(),
                    Operation::FlushTables => rocks.database.tables.flush().unwrap(),
                    _ => {}
                }
                if matches!(operation, Operation::Sync | Operation::Checkpoint) {
                    durable.clone_from(&now);
                }
                assert_reads(&rocks, &now);
                assert_last(&rocks, &now);
            }
            assert_reads(pinned.as_ref(), &then);
            drop(pinned);
            if let Some(end) = end {
                if matches!(some[end], Operation::Close) {
                    rocks.close().unwrap();
                    durable.clone_from(&now);
                }
                crash(rocks);
                rocks = open_intact(dir.path());
                now.clone_from(&durable);
                assert_reads(&rocks, &now);
            }
        }
    }
}

#[test]
fn a_body_that_is_deleted_before_a_checkpoint_is_written_once() {
    let dir = tempfile::tempdir().unwrap();
    let rocks = open_intact(dir.path());
    (0..4).for_each(|key| long_body(&rocks, key));
    write(&rocks, |b| b.delete_range(BODY, &[0], &[4]));
    rocks.reclaim(0).unwrap();
    assert_eq!(files(dir.path(), "blob"), [""; 0].map(PathBuf::from));
    assert_eq!(segments(dir.path()).len(), 1);
}

fn is_stored(rocks: &Rocks, key: &[u8]) -> bool {
    rocks.database.tables.now().has(LOG, key).unwrap()
}

#[test]
fn a_transient_row_is_held_until_there_are_many_or_the_wal_has_grown() {
    let many = |rocks: &Rocks| write(rocks, |b| b.put_transient(LOG, b"long", &[0; WAL / 64]));
    let grown = |rocks: &Rocks| (0..2).for_each(|key| long_body(rocks, key));
    for cause in [many, grown] {
        let dir = tempfile::tempdir().unwrap();
        let rocks = open_intact(dir.path());
        write(&rocks, |b| b.put_transient(LOG, b"waits", b""));
        // Deleted rows no longer count towards the limit on held rows.
        for _ in 0..3 {
            write(&rocks, |b| b.put_transient(LOG, b"went", &[0; WAL / 128]));
            rocks.flush().unwrap();
            write(&rocks, |b| b.delete(LOG, b"went"));
        }
        assert!(!is_stored(&rocks, b"waits") && !is_stored(&rocks, b"went"));
        cause(&rocks);
        rocks.flush().unwrap();
        assert!(is_stored(&rocks, b"waits") && !is_stored(&rocks, b"went"));
        let overlaid = rocks.database.state().overlay.layer(LOG).get(b"waits");
        assert!(overlaid.is_none());
    }
}

#[test]
fn the_deletion_of_a_row_reaches_rocksdb_only_if_the_row_did() {
    let dir = tempfile::tempdir().unwrap();
    let rocks = open_intact(dir.path());
    let database = &rocks.database;
    for released in [false, true] {
        write(&rocks, |b| b.put_transient(LOG, b"row", b""));
        rocks.flush().unwrap();
        if released {
            database.with_wal(|wal| database.store_held(wal)).unwrap();
        }
        write(&rocks, |b| b.delete(LOG, b"row"));
        rocks.flush().unwrap();
        let deletions = database.tables.property(LOG, "rocksdb.num-deletes-active-mem-table");
        assert_eq!(deletions.unwrap(), u64::from(released));
        assert!(!rocks.has(LOG, b"row").unwrap());
    }
}

#[test]
fn p19_a_held_row_outlives_a_crash_that_undoes_its_deletion() {
    for released in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let rocks = open_intact(dir.path());
        write(&rocks, |b| b.put_transient(LOG, b"held", b""));
        rocks.flush().unwrap();
        long_body(&rocks, 0);
        write(&rocks, |b| b.delete(LOG, b"held"));
        let database = &rocks.database;
        if released {
            database.with_wal(|wal| database.store_held(wal)).unwrap();
        }
        assert!(!rocks.has(LOG, b"held").unwrap());
        database.tables.flush().unwrap();
        crash(rocks);
        assert!(open_intact(dir.path()).has(LOG, b"held").unwrap());
    }
}

#[test]
fn checkpoints_keep_the_wal_short_and_lose_nothing_that_is_written_or_deleted_meanwhile() {
    let dir = tempfile::tempdir().unwrap();
    let rocks = open_intact(dir.path());
    // Delete each of these bodies about when a checkpoint moves it.
    let deleted = |key: u8| key.is_multiple_of(2) && key < 93;
    for key in 0..100 {
        long_body(&rocks, key);
        if let Some(old) = key.checked_sub(7).filter(|old| deleted(*old)) {
            write(&rocks, |b| b.delete(BODY, &[old]));
        }
        assert!(rocks.database.state().wal_bytes <= 3 * WAL as u64);
    }
    rocks.flush().unwrap();
    let right = |rocks: &Rocks| (0..100).all(|key| has_long_body(rocks, key) != deleted(key));
    assert!(right(&rocks));
    crash(rocks);
    assert!(segments(dir.path()).len() < 25);
    assert!(right(&open_intact(dir.path())));
}

#[test]
fn a_writer_syncs_by_itself_when_too_much_is_unsynced() {
    let dir = tempfile::tempdir().unwrap();
    let rocks = open_intact(dir.path());
    write(&rocks, |b| b.put(LOG, b"much", &vec![0; WAL / 4]));
    let without_waiting = rocks.batch().write(WhenStalled::Return);
    assert_eq!(without_waiting.unwrap(), Written::Stalled);
    write(&rocks, |b| b.put(LOG, b"next", b""));
    crash(rocks);
    let rocks = open_intact(dir.path());
    let there = [b"much", b"next"].map(|key| rocks.has(LOG, key).unwrap());
    assert_eq!(there, [true, false]);
}

/// Creates a crashed database, and returns its three WAL segments, which hold one body each.
fn crashed(dir: &Path, flushed: bool) -> [PathBuf; 3] {
    let rocks = open_intact(dir);
    (0..2).for_each(|key| long_body(&rocks, key));
    write(&rocks, |b| b.put_transient(LOG, b"held", b""));
    long_body(&rocks, 2);
    if flushed {
        rocks.database.tables.flush().unwrap();
    }
    crash(rocks);
    segments(dir).try_into().unwrap()
}

fn flip(file: &Path) {
    let mut bytes = fs::read(file).unwrap();
    bytes[1000] ^= 1;
    fs::write(file, bytes).unwrap();
}

fn empty(file: &Path) {
    fs::write(file, b"").unwrap();
}

fn remove(file: &Path) {
    fs::remove_file(file).unwrap();
}

#[test]
fn a_torn_last_record_is_cut_off_and_overwritten() {
    let dir = tempfile::tempdir().unwrap();
    flip(&crashed(dir.path(), false)[2]);
    let (rocks, cut) = open(dir.path()).unwrap();
    assert!(cut.is_some(), "the damage was not detected");
    write(&rocks, |b| b.put(LOG, b"shorter", b""));
    drop(rocks);
    let rocks = open_intact(dir.path());
    let there = [0, 1, 2].map(|key| has_long_body(&rocks, key));
    assert_eq!(there, [true, true, false]);
    assert!(rocks.has(LOG, b"shorter").unwrap());
}

#[test]
fn damage_in_a_sealed_segment_or_before_the_flushed_extent_is_refused() {
    for (segment, flushed) in [(0, false), (1, false), (2, true)] {
        for harm in [flip, empty, remove] {
            let dir = tempfile::tempdir().unwrap();
            harm(&crashed(dir.path(), flushed)[segment]);
            for _twice in 0..2 {
                let refused = open(dir.path()).unwrap_err();
                assert!(refused.is_damage(), "segment {segment}: {refused}");
            }
        }
    }
}

#[test]
fn a_body_that_is_damaged_in_the_wal_is_not_handed_out() {
    let dir = tempfile::tempdir().unwrap();
    let [first, second, _] = crashed(dir.path(), false);
    let rocks = open_intact(dir.path());
    flip(&first);
    empty(&second);
    for key in [0, 1] {
        assert!(rocks.body(&[key]).unwrap_err().is_damage());
    }
}

#[test]
fn p4_nothing_is_written_after_a_failed_wal_append() {
    let dir = tempfile::tempdir().unwrap();
    let rocks = open_intact(dir.path());
    long_body(&rocks, 0);
    let wal = dir.path().join("wal");
    let away = dir.path().join("away");
    // Move the WAL's directory away, so that the next segment cannot be created.
    fs::rename(&wal, &away).unwrap();
    write(&rocks, |b| b.put(LOG, b"lost", b""));
    rocks.flush().unwrap_err();
    fs::rename(&away, &wal).unwrap();
    rocks.flush().unwrap_err();
    rocks.batch().write(WhenStalled::Wait).unwrap_err();
}
