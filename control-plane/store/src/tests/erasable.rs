//! Tests of erasure in the erasable layout, and of the conversion to that layout.
use super::{erasure::found, *};
use crate::layout::{BODY, BODY_KEY_TABLE, SM, index_key, sm_key, unverified};
use std::collections::HashSet;

const SHARD: GroupId = GroupId(1);

fn open_erasable(dir: &Path) -> Store {
    let s = open(dir);
    s.begin_erasable_layout().unwrap();
    s.set_identity(&identity()).unwrap();
    s
}

fn erase(s: &Store) {
    assert_eq!(s.erase(u64::MAX).unwrap(), Erasure::Done);
}

fn change(g: &GroupStore, change: impl FnOnce(&mut ApplyTxn)) {
    let mut t = g.transaction();
    change(&mut t);
    t.commit().unwrap();
}

fn body_key_row(index: u64) -> layout::Key {
    sm_key(SHARD, BODY_KEY_TABLE, &index.to_be_bytes())
}

fn body_key(s: &Store, index: u64) -> Vec<u8> {
    let record = s.core.erasable.inner().get(SM, &body_key_row(index));
    unverified(&record.unwrap().unwrap()).unwrap().to_vec()
}

/// Returns the sizes of the table files and blob files.
fn data_files(dir: &Path) -> BTreeMap<PathBuf, u64> {
    let files = std::fs::read_dir(dir.join("db")).unwrap();
    let paths = files.map(|file| file.unwrap().path());
    let data = paths.filter(|path| path.extension().is_some_and(|e| e == "sst" || e == "blob"));
    data.filter_map(|path| Some((path.clone(), path.metadata().ok()?.len()))).collect()
}

#[test]
fn a_deleted_body_loses_its_key_wherever_that_was_stored() {
    for in_rocksdb in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let s = open_erasable(dir.path());
        assert!(s.is_erasable(), "a new volume has nothing to convert");
        let g = s.group(SHARD);
        erasure::store(&g, 1, "deleted");
        erasure::store(&g, 3, "queued");
        let keys = [1, 2, 3, 4].map(|index| body_key(&s, index));
        if in_rocksdb {
            erase(&s);
        }
        erasure::delete_first(&g);
        let has_keys = || keys.clone().map(|key| holds(dir.path(), &key));
        assert_eq!(has_keys(), [true; 4]);
        assert_eq!(found(dir.path(), "deleted"), [false, false, true, true]);
        erase(&s);
        drop((g, s));
        assert_eq!(has_keys(), [false, false, true, true]);
        assert_eq!(found(dir.path(), "deleted"), [false; 4]);
        let body = open(dir.path()).group(SHARD).read_body(3).unwrap();
        assert_eq!(body.unwrap(), erasure::values("queued")[0]);
    }
}

#[test]
fn a_body_whose_key_is_lost_or_exchanged_is_damage() {
    for is_lost in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let s = open_erasable(dir.path());
        erasure::store(&s.group(SHARD), 1, "queued");
        let stored = s.core.erasable.inner();
        let mut batch = stored.batch();
        if is_lost {
            batch.delete(SM, &body_key_row(1))
        } else {
            let other = stored.get(BODY, &index_key(SHARD, 2)).unwrap().unwrap();
            batch.put(BODY, &index_key(SHARD, 1), &other);
        }
        let _written = batch.write(engine::WhenStalled::Wait).unwrap();
        let mut scrub = s.scrub();
        let error = std::iter::from_fn(|| scrub.next_step().transpose()).find_map(Result::err);
        assert!(error.unwrap().is_damage());
    }
}

#[test]
fn one_deletion_replaces_a_small_part_of_the_files_and_none_replaces_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let s = open_erasable(dir.path());
    let g = s.group(SHARD);
    let body = noise("body", 5000);
    let messages = 5000u64;
    let entries = (1..=messages).map(|index| command(index, Bytes::new(), body.clone()));
    append(&g, entries.collect());
    change(&g, |t| {
        t.put(Table::Clock, b"", b"now");
        for index in 1..=messages {
            let record = noise(&index.to_string(), 1000);
            t.put(Table::Message, &index.to_be_bytes(), &record);
        }
    });
    g.purge(at(messages)).unwrap();
    erase(&s);
    // Retries change rows all over a backlog. The deletion must not pay for them.
    change(&g, |t| {
        for index in (1..=messages).step_by(400) {
            t.put(Table::Message, &index.to_be_bytes(), b"retried");
        }
    });
    change(&s.group(GroupId::META), |t| t.put(Table::Clock, b"", b"now"));
    erase(&s);

    let before = data_files(dir.path());
    let deletions = s.erasure_work();
    change(&g, |t| t.put(Table::Clock, b"", b"later"));
    assert_eq!(s.erasure_work(), deletions);
    change(&g, |t| {
        t.delete(Table::Message, &2500u64.to_be_bytes());
        t.put(Table::Message, &u64::from(u32::MAX).to_be_bytes(), b"new");
        t.release_body(2500);
    });
    assert!(s.erasure_work() > deletions);
    erase(&s);
    let mut new = data_files(dir.path());
    new.retain(|name, _| !before.contains_key(name));
    let new = new.values().sum::<u64>();
    let all = before.values().sum::<u64>();
    assert!(new < all / 50, "{new} of {all} bytes");
    assert!(!holds(dir.path(), &noise("2500", 60)[20..]));
}

#[test]
fn deletions_in_many_series_are_erased_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let tables = [Table::Message, Table::Recipient, Table::History];
    let value = |group, table, row| noise(&format!("{group} {table:?} {row}"), 1000);
    let s = open_erasable(dir.path());
    for group in 1..=20 {
        change(&s.group(GroupId(group)), |t| {
            for (table, row) in tables.into_iter().flat_map(|t| (0..30).map(move |n| (t, n))) {
                t.put(table, &[1, row], &value(group, table, row));
            }
        });
    }
    erase(&s);
    for group in 1..=20 {
        change(&s.group(GroupId(group)), |t| {
            tables.iter().for_each(|table| t.delete(*table, &[1, 7]));
        });
    }
    s.shutdown();
    drop(s);
    erase(&open(dir.path()));
    let files = contents(dir.path());
    let starts: HashSet<&[u8]> = files.values().flat_map(|file| file.windows(8)).collect();
    for (group, table) in (1..=20).flat_map(|group| tables.map(|table| (group, table))) {
        let is_found = |row| starts.contains(&value(group, table, row)[20..28]);
        assert!(!is_found(7) && is_found(8), "{group} {table:?}");
    }
}

#[test]
fn a_body_that_was_damaged_in_the_old_layout_is_not_converted() {
    let dir = tempfile::tempdir().unwrap();
    let s = open(dir.path());
    erasure::store(&s.group(SHARD), 1, "queued");
    overwrite_stored(&s, BODY, &index_key(SHARD, 1), |record| record[9] ^= 1);
    s.begin_erasable_layout().unwrap();
    let mut conversion = s.layout_conversion().unwrap().unwrap();
    assert!(conversion.finish(u64::MAX).unwrap_err().is_damage());
}

#[test]
fn overwritten_values_are_erased_after_a_restart_too() {
    let dir = tempfile::tempdir().unwrap();
    let old = ["secret", "forgotten"].map(|seed| noise(seed, 100));
    let s = open_erasable(dir.path());
    change(&s.group(SHARD), |t| {
        t.put(Table::Policy, b"Domain/a", &old[0]);
        t.put(Table::History, b"id", &old[1]);
    });
    erase(&s);
    change(&s.group(SHARD), |t| {
        t.put(Table::Policy, b"Domain/a", b"new");
        t.redact(Table::History, b"id", b"new");
    });
    // This claims the rows, and does not erase them.
    assert_eq!(s.erase(0).unwrap(), Erasure::NoSpace);
    drop(s);
    let are_found = || old.clone().map(|value| holds(dir.path(), &value[20..60]));
    assert_eq!(are_found(), [true; 2]);
    erase(&open(dir.path()));
    assert_eq!(are_found(), [false; 2]);
}

#[test]
fn a_value_that_a_compaction_kept_for_a_reader_is_erased_afterwards() {
    let dir = tempfile::tempdir().unwrap();
    let s = open_erasable(dir.path());
    let g = s.group(SHARD);
    erasure::store(&g, 1, "deleted");
    s.core.sync().unwrap();
    erase(&s);
    let backup = s.core.engine.pin();
    erasure::delete_first(&g);
    assert_eq!(s.erase(u64::MAX).unwrap(), Erasure::InUse);
    s.reclaim(u64::MAX).unwrap();
    drop(backup);
    erase(&s);
    assert_eq!(found(dir.path(), "deleted"), [false; 4]);
}

#[test]
fn an_erasure_waits_for_a_snapshot_that_is_arriving() {
    let dir = tempfile::tempdir().unwrap();
    let s = open_erasable(dir.path());
    let stage = s.group(SHARD).stage_snapshot().unwrap();
    assert_eq!(s.erase(u64::MAX).unwrap(), Erasure::InUse);
    drop(stage);
    erase(&s);
}

#[test]
fn an_old_volume_is_converted_whenever_it_crashes_and_then_names_nobody() {
    let dir = tempfile::tempdir().unwrap();
    let address = b"ann@marker.example";
    let key = [b"shop\0".as_slice(), address].concat();
    let s = open(dir.path());
    s.set_identity(&identity()).unwrap();
    erasure::store(&s.group(SHARD), 1, "deleted");
    erasure::store(&s.group(SHARD), 3, "queued");
    change(&s.group(GroupId::META), |t| {
        t.put(Table::Suppression, &key, b"entry");
    });
    erase(&s);
    erasure::delete_first(&s.group(SHARD));
    s.shutdown();
    drop(s);
    let assert_readable = |s: &Store| {
        let body = s.group(SHARD).read_body(3).unwrap();
        assert_eq!(body.unwrap(), erasure::values("queued")[0]);
        let entry = s.group(GroupId::META).reader().get(Table::Suppression, &key);
        assert_eq!(entry.unwrap().unwrap(), "entry");
    };
    for steps in [0, 3, 6, 18, 19] {
        let s = open_erasable(dir.path());
        let mut conversion = s.layout_conversion().unwrap().unwrap();
        for _ in 0..steps {
            conversion.next_step().unwrap();
        }
        assert_readable(&s);
        change(&s.group(GroupId::META), |t| {
            t.put(Table::TlsRefusal, b"192.0.2.77", b"client");
        });
        s.core.sync().unwrap();
        let tombstone = sm_key(GroupId::META, Table::TlsRefusal as u8, b"192.0.2.77");
        assert!(!holds(dir.path(), &tombstone));
    }

    let s = open(dir.path());
    let mut conversion = s.layout_conversion().unwrap().unwrap();
    assert_eq!(conversion.finish(u64::MAX).unwrap(), Erasure::Done);
    assert_readable(&s);
    assert_eq!(found(dir.path(), "deleted"), [false; 4]);
    assert_eq!(found(dir.path(), "queued")[..2], [false; 2]);
    change(&s.group(GroupId::META), |t| {
        t.delete(Table::Suppression, &key);
    });
    erase(&s);
    assert!(!holds(dir.path(), address));
    s.shutdown();
    drop((conversion, s));
    assert_eq!(std::fs::read(dir.path().join("FORMAT")).unwrap(), [4]);
    assert!(open(dir.path()).is_erasable());
}
