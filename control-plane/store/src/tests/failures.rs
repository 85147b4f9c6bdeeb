//! Tests of which failures end the process, which condemn the volume, and which are harmless.
use super::snapshots::transfer;
use super::*;
use crate::layout::{MetaField, index_key};
use nix::errno::Errno;

/// Fails a store with `e`, and returns the result of opening its volume again.
fn after_a_failed_write(e: StoreError) -> Result<(), StoreError> {
    let dir = tempfile::tempdir().unwrap();
    let s = open(dir.path());
    s.core.syncer.poison(&e);
    drop(s);
    open_again(dir.path()).map(drop)
}

#[test]
fn resource_exhaustion_does_not_condemn_the_volume() {
    for errno in [Errno::EMFILE, Errno::ENFILE, Errno::ENOSPC, Errno::EDQUOT] {
        let e = StoreError::from(std::io::Error::from(errno));
        after_a_failed_write(e).unwrap();
    }
    // The same shortage, in RocksDB's wording.
    let flush = "IO error: While open a file for appending: /db/000123.sst: Too many open files";
    after_a_failed_write(StoreError::Io(flush.into())).unwrap();
    let e = StoreError::from(std::io::Error::from(Errno::EIO));
    let refused = after_a_failed_write(e).unwrap_err();
    assert!(matches!(refused, StoreError::Damaged(_)), "{refused}");
}

#[test]
fn a_follow_on_error_does_not_condemn_the_volume() {
    let echo = "IO error: Seen error. Skip writing buffer.";
    after_a_failed_write(StoreError::Io(echo.into())).unwrap();
}

/// Stalled writes, such as a snapshot installation, get this error while the process shuts down.
#[test]
fn a_write_during_shutdown_does_not_condemn_the_volume() {
    let end = "Shutdown in progress: stalled writes";
    after_a_failed_write(StoreError::Io(end.into())).unwrap();
}

#[test]
fn the_root_cause_is_recorded_even_if_a_follow_on_error_comes_first() {
    let dir = tempfile::tempdir().unwrap();
    let s = open(dir.path());
    std::thread::scope(|threads| {
        let echo = StoreError::Io("IO error: Writer has previous error.".into());
        let syncer = &s.core.syncer;
        threads.spawn(move || syncer.poison(&echo));
        syncer.poison(&StoreError::from(std::io::Error::from(Errno::EIO)));
    });
    drop(s);
    let refused = open_again(dir.path()).unwrap_err();
    assert!(refused.to_string().contains("Input/output"), "{refused}");
}

#[test]
fn the_database_has_a_limit_on_open_files() {
    let dir = tempfile::tempdir().unwrap();
    drop(open(dir.path()));
    let files = std::fs::read_dir(dir.path().join("db")).unwrap();
    let options = files.map(|f| f.unwrap().path()).find(|f| f.to_string_lossy().contains("OPTIONS-")).unwrap();
    let options = std::fs::read_to_string(options).unwrap();
    let stated = options.lines().find_map(|line| line.trim().strip_prefix("max_open_files="));
    let limit: i64 = stated.unwrap().parse().unwrap();
    assert!(limit > 0, "{limit}: no limit");
}

#[test]
fn a_read_that_fails_ends_the_process_and_the_next_one_reads_again() {
    let dir = tempfile::tempdir().unwrap();
    let ended = Arc::new(Mutex::new(0));
    let end = ended.clone();
    let options = Options { on_fatal: Arc::new(move |_| *end.lock().unwrap() += 1), ..Options::default() };
    let s = open_with(dir.path(), options).unwrap();
    s.set_identity(&identity()).unwrap();
    let g = s.group(GroupId(1));
    append(&g, vec![entry(1, b"x")]);
    let read: Result<(), _> = Err(StoreError::from(std::io::Error::from(Errno::EIO)));
    assert!(s.core.check_read(read).is_err());
    assert_eq!(*ended.lock().unwrap(), 1);
    assert!(matches!(g.append(vec![entry(2, b"y")], Box::new(|_| ())), Err(StoreError::Poisoned(_))));
    drop((g, s));
    let again = open_again(dir.path()).unwrap();
    assert_eq!(again.group(GroupId(1)).log_state().unwrap().last, Some(at(1)));
}

/// Creates a log of ten entries, of which eight are applied and five purged.
fn purged(dir: &Path) -> (Store, GroupStore) {
    let s = open(dir);
    let g = s.group(GroupId(1));
    append(&g, (1..=10).map(|i| entry(i, b"body")).collect());
    let mut t = g.transaction();
    t.set_applied(Applied { last: Some(at(8)), ..Applied::default() });
    t.commit().unwrap();
    g.purge(at(5)).unwrap();
    clear_entry_cache(&g);
    (s, g)
}

#[test]
fn a_read_that_races_with_a_purge_is_empty_and_not_fatal() {
    let dir = tempfile::tempdir().unwrap();
    let (_s, g) = purged(dir.path());
    assert!(g.read_entries(3, 9, usize::MAX).unwrap().is_empty());
    assert_eq!(g.read_entries(6, 9, usize::MAX).unwrap().len(), 3);
    // Simulate a read that races with a purge: it still sees the entry, but the body is gone.
    g.core
        .write_once(|b| {
            b.delete("body", &index_key(GroupId(1), 7));
            g.put_meta(b, MetaField::Purged, &crate::log::encode_position(at(7)));
            Ok(())
        })
        .unwrap();
    assert!(g.read_entries(6, 9, usize::MAX).unwrap().is_empty());
    append(&g, vec![entry(11, b"it goes on")]);
}

#[test]
fn a_missing_unpurged_entry_is_damage() {
    let dir = tempfile::tempdir().unwrap();
    let (_s, g) = purged(dir.path());
    g.core
        .write_once(|b| {
            b.delete("raft_log", &index_key(GroupId(1), 7));
            Ok(())
        })
        .unwrap();
    let missing = g.read_entries(6, 9, usize::MAX);
    assert!(matches!(missing, Err(StoreError::Corrupt { .. })));
}

#[test]
fn reading_a_purged_but_unapplied_entry_is_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let (_s, g) = purged(dir.path());
    g.purge(at(9)).unwrap();
    let missing = g.read_entries(9, 11, usize::MAX);
    assert!(matches!(missing, Err(StoreError::Corrupt { .. })));
}

fn staged(dir: &Path) -> usize {
    let files = std::fs::read_dir(dir).unwrap();
    let names = files.map(|f| f.unwrap().file_name());
    names.filter(|n| n.to_string_lossy().starts_with("snapshot-")).count()
}

#[test]
fn a_snapshot_that_is_not_installed_leaves_no_file() {
    let a = tempfile::tempdir().unwrap();
    let b = tempfile::tempdir().unwrap();
    let (from, _) = filled(a.path());
    let to = open(b.path());
    let g = to.group(GroupId(1));
    let begun = g.stage_snapshot().unwrap();
    assert_eq!(staged(b.path()), 1);
    drop(begun);
    assert_eq!(staged(b.path()), 0, "its stream broke");
    let (complete, _) = transfer(&from.group(GroupId(1)), &g);
    assert_eq!(staged(b.path()), 1);
    drop(complete);
    assert_eq!(staged(b.path()), 0, "it was declined");
}

/// Returns the size of the write-ahead log, in bytes.
fn logged(dir: &Path) -> u64 {
    let files = std::fs::read_dir(dir.join("db/wal")).unwrap();
    files.map(|f| f.unwrap().metadata().unwrap().len()).sum()
}

#[test]
fn a_purge_after_a_snapshot_deletes_only_existing_entries() {
    let dir = tempfile::tempdir().unwrap();
    let s = open(dir.path());
    let g = s.group(GroupId(1));
    let before = logged(dir.path());
    g.purge(at(20_000)).unwrap();
    s.core.sync().unwrap();
    assert_eq!(g.log_state().unwrap().purged, Some(at(20_000)));
    let wrote = logged(dir.path()) - before;
    assert_eq!(wrote, 4096, "one block");
}

#[test]
fn a_purge_that_ends_half_way_is_not_taken_for_a_loss() {
    let dir = tempfile::tempdir().unwrap();
    {
        let s = open(dir.path());
        s.set_identity(&identity()).unwrap();
        let g = s.group(GroupId(1));
        append(&g, (1..=5).map(|i| entry(i, b"x")).collect());
        // Purge towards a snapshot far ahead of this log, and stop after the first batch as if
        // killed.
        g.purge_batch(0, at(5_000)).unwrap();
        s.shutdown();
    }
    let s = open(dir.path());
    let state = s.group(GroupId(1)).log_state().unwrap();
    assert_eq!((state.purged, state.last), (Some(at(5)), None));
}
