//! Tests that deleted values leave the files of a volume that has the old layout.
use super::*;

/// A body for a blob file, a body for a table file, a log entry and a row.
pub(super) fn values(seed: &str) -> [Bytes; 4] {
    [20_000, 1000, 100, 101].map(|length| noise(&format!("{seed} {length}"), length))
}

pub(super) fn found(dir: &Path, seed: &str) -> [bool; 4] {
    values(seed).map(|value| holds(dir, &value[20..60]))
}

/// Stores the [`values`] under `index` and the index after it.
pub(super) fn store(g: &GroupStore, index: u8, seed: &str) {
    let [large, small, header, row] = values(seed);
    let first = command(index.into(), header, large);
    append(g, vec![first, command(u64::from(index) + 1, Bytes::new(), small)]);
    let mut t = g.transaction();
    t.put(Table::Message, &[index], &row);
    t.commit().unwrap();
}

pub(super) fn delete_first(g: &GroupStore) {
    let mut t = g.transaction();
    t.delete(Table::Message, &[1]);
    (1..=2).for_each(|index| t.release_body(index));
    t.commit().unwrap();
    g.purge(at(2)).unwrap();
}

#[test]
fn deleted_values_leave_the_wal_the_tables_and_the_blob_files_and_others_stay() {
    for in_rocksdb in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let s = open(dir.path());
        s.set_identity(&identity()).unwrap();
        let g = s.group(GroupId(1));
        store(&g, 1, "deleted");
        store(&g, 3, "queued");
        if in_rocksdb {
            s.reclaim(u64::MAX).unwrap();
        }
        delete_first(&g);
        assert_eq!(found(dir.path(), "deleted"), [true; 4]);
        assert_eq!(s.erase(u64::MAX).unwrap(), Erasure::Done);
        drop((g, s));
        assert_eq!(found(dir.path(), "deleted"), [false; 4]);
        assert_eq!(found(dir.path(), "queued"), [true; 4]);
        let body = open(dir.path()).group(GroupId(1)).read_body(3).unwrap();
        assert_eq!(body.unwrap(), values("queued")[0]);
    }
}

#[test]
fn one_erasure_rewrites_the_files_on_both_sides_of_a_changed_one() {
    let dir = tempfile::tempdir().unwrap();
    let s = open(dir.path());
    for group in 1..=3 {
        store(&s.group(GroupId(group)), 1, "queued");
    }
    assert_eq!(s.erase(u64::MAX).unwrap(), Erasure::Done);
    store(&s.group(GroupId(2)), 3, "queued");
    delete_first(&s.group(GroupId(2)));
    assert_eq!(s.erase(u64::MAX).unwrap(), Erasure::Done);
}

#[test]
fn an_erasure_waits_for_an_older_reader_and_for_space() {
    let dir = tempfile::tempdir().unwrap();
    let s = open(dir.path());
    let g = s.group(GroupId(1));
    store(&g, 1, "deleted");
    store(&g, 3, "queued");
    s.reclaim(u64::MAX).unwrap();
    let backup = s.core.engine.pin();
    delete_first(&g);
    assert_eq!(s.erase(u64::MAX).unwrap(), Erasure::InUse);
    drop(backup);
    assert_eq!(s.erase(0).unwrap(), Erasure::NoSpace);
    assert_eq!(s.erase(u64::MAX).unwrap(), Erasure::Done);
    drop((g, s));
    assert_eq!(found(dir.path(), "deleted"), [false; 4]);
}

#[test]
fn queued_bodies_are_not_copied_unless_a_blob_file_holds_a_deleted_one() {
    let dir = tempfile::tempdir().unwrap();
    let s = open(dir.path());
    store(&s.group(GroupId(1)), 1, "queued");
    let blobs_after_erasure = || {
        assert_eq!(s.erase(u64::MAX).unwrap(), Erasure::Done);
        super::space::blobs(dir.path())
    };
    assert_eq!(blobs_after_erasure(), blobs_after_erasure());
}

#[test]
fn a_backlog_that_does_not_fit_twice_is_copied_in_rounds() {
    let dir = tempfile::tempdir().unwrap();
    let s = open(dir.path());
    let g = s.group(GroupId(1));
    let body = Bytes::from(vec![b'x'; 1 << 20]);
    for index in 1..=70 {
        append(&g, vec![command(index, Bytes::new(), body.clone())]);
    }
    s.reclaim(u64::MAX).unwrap();
    let mut t = g.transaction();
    t.release_body(70);
    t.commit().unwrap();
    g.purge(at(70)).unwrap();
    assert_eq!(s.erase(32 << 20).unwrap(), Erasure::NoSpace);
    assert_eq!(s.erase(64 << 20).unwrap(), Erasure::Done);
    assert!((1..70).all(|index| g.read_body(index).unwrap().unwrap() == body));
    drop((g, s));
    let size = |name| std::fs::metadata(dir.path().join("db").join(name)).unwrap().len();
    let stored: u64 = super::space::blobs(dir.path()).into_iter().map(size).sum();
    assert_eq!(stored >> 20, 69);
}
