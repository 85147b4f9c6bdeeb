//! Tests that the space of deleted mail is reclaimed, and that queued mail is copied for this only
//! when it pays off.
use super::*;
use std::{collections::BTreeSet, ffi::OsString};

/// Deletes the bodies of the entries up to `last`, as after delivery, except those that `waits`
/// selects.
fn delivered(g: &GroupStore, last: u64, waits: impl Fn(u64) -> bool) {
    let mut t = g.transaction();
    let gone = (1..=last).filter(|index| !waits(*index));
    gone.for_each(|index| t.release_body(index));
    t.set_applied(Applied { last: Some(at(last)), ..Applied::default() });
    t.commit().unwrap();
    g.purge(at(last)).unwrap();
}

#[test]
fn delivered_mail_gives_its_space_back_though_no_new_mail_comes() {
    let dir = tempfile::tempdir().unwrap();
    let s = open(dir.path());
    let g = s.group(GroupId(1));
    for index in 1..=50 {
        append(&g, vec![entry(index, &[b'x'; 200_000])]);
    }
    delivered(&g, 50, |_| false);
    s.reclaim(u64::MAX).unwrap();
    s.shutdown();
    drop((g, s));
    let files = std::fs::read_dir(dir.path().join("db")).unwrap();
    let bytes: u64 = files.map(|f| f.unwrap().metadata().unwrap().len()).sum();
    assert!(bytes < 50 * 200_000 / 4, "{bytes}");
}

pub(super) fn blobs(dir: &Path) -> BTreeSet<OsString> {
    let files = std::fs::read_dir(dir.join("db")).unwrap();
    let names = files.map(|f| f.unwrap().file_name());
    names.filter(|name| name.to_string_lossy().ends_with(".blob")).collect()
}

/// Forces a compaction of all bodies of group 2, by writing small bodies to the groups on both
/// sides of it.
fn compact(s: &Store, index: u64) {
    for group in [1, 3] {
        append(&s.group(GroupId(group)), vec![entry(index, b"small")]);
    }
    s.reclaim(u64::MAX).unwrap();
}

#[test]
fn queued_bodies_are_rewritten_only_with_enough_space_and_enough_garbage() {
    let dir = tempfile::tempdir().unwrap();
    let s = open(dir.path());
    let g = s.group(GroupId(2));
    for file in 0..4 {
        for index in 1..=10 {
            append(&g, vec![entry(file * 10 + index, &[b'x'; 20_000])]);
        }
        s.allow_garbage_collection(u64::MAX).unwrap();
        compact(&s, file + 1);
    }
    let old = blobs(dir.path());
    assert_eq!(old.len(), 4, "all of it waits: {old:?}");
    delivered(&g, 40, |index| index % 10 == 0);
    compact(&s, 5);
    s.allow_garbage_collection(0).unwrap();
    compact(&s, 6);
    assert_eq!(blobs(dir.path()), old, "there is no space for a copy");
    s.allow_garbage_collection(u64::MAX).unwrap();
    for index in 7..=10 {
        compact(&s, index);
    }
    assert_eq!(g.read_body(10).unwrap().unwrap().len(), 20_000);
    s.shutdown();
    drop((g, s));
    assert!(blobs(dir.path()).is_disjoint(&old));
}
