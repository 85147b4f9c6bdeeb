//! Tests of snapshots sent to a replica that already has some of the bodies.
use super::{snapshots::transfer_behind, *};
use crate::layout::{BODY, index_key};

/// The receiver's copy of a body. Real replicas have identical bodies; here they differ, to show
/// which were sent.
const OWN: &[u8] = b"the receiver's own";
const SENT: &[u8] = b"a body of some length";

/// Creates a replica that has 12 of the 20 entries of [`filled`], has applied 10, and still
/// references the body of entry 4.
fn behind(dir: &Path) -> Store {
    let store = open(dir);
    store.set_identity(&identity()).unwrap();
    let group = store.group(GroupId(1));
    append(&group, (1..=12).map(|i| entry(i, OWN)).collect());
    let mut changes = group.transaction();
    changes.set_applied(Applied { last: Some(at(10)), ..Applied::default() });
    changes.commit().unwrap();
    store
}

fn assert_only_missing_bodies_came(group: &GroupStore) {
    for index in 1..=16 {
        let expected = match index {
            4 | 16 => None,
            ..=10 => Some(OWN),
            _ => Some(SENT),
        };
        let body = group.read_body(index).unwrap();
        assert_eq!(body.as_deref(), expected, "entry {index}");
    }
}

#[test]
fn a_snapshot_brings_only_the_bodies_that_are_missing() {
    let a = tempfile::tempdir().unwrap();
    let b = tempfile::tempdir().unwrap();
    let from = filled(a.path()).0;
    let to = behind(b.path());
    let group = to.group(GroupId(1));
    let (staged, applied) = transfer_behind(10, &from.group(GroupId(1)), &group).unwrap();
    group.install(staged, applied).unwrap();
    assert_only_missing_bodies_came(&group);
}

#[test]
fn p11_an_interrupted_install_keeps_the_bodies_that_were_not_sent() {
    let a = tempfile::tempdir().unwrap();
    let b = tempfile::tempdir().unwrap();
    let from = filled(a.path()).0;
    let to = behind(b.path());
    let group = to.group(GroupId(1));
    let (staged, applied) = transfer_behind(10, &from.group(GroupId(1)), &group).unwrap();
    group.mark_installing(staged, &applied).unwrap();
    drop((group, to));
    assert_only_missing_bodies_came(&open(b.path()).group(GroupId(1)));
}

#[test]
fn a_snapshot_that_counts_on_an_entry_that_is_not_applied_is_refused() {
    let a = tempfile::tempdir().unwrap();
    let b = tempfile::tempdir().unwrap();
    let from = filled(a.path()).0;
    let to = behind(b.path());
    let from = from.group(GroupId(1));
    let group = to.group(GroupId(1));
    let refused = transfer_behind(11, &from, &group).unwrap_err();
    assert!(refused.to_string().contains("may lack"), "{refused}");
    // The refusal does not harm the volume, so a valid snapshot can still be installed.
    let (staged, applied) = transfer_behind(10, &from, &group).unwrap();
    group.install(staged, applied).unwrap();
}

#[test]
fn a_replica_that_lost_the_body_of_an_applied_entry_is_damaged() {
    let a = tempfile::tempdir().unwrap();
    let b = tempfile::tempdir().unwrap();
    let from = filled(a.path()).0;
    let to = behind(b.path());
    let group = to.group(GroupId(1));
    let lose = group.core.write_once(|batch| {
        batch.delete(BODY, &index_key(GroupId(1), 7));
        Ok(())
    });
    lose.unwrap();
    let (staged, applied) = transfer_behind(10, &from.group(GroupId(1)), &group).unwrap();
    let refused = group.install(staged, applied).unwrap_err();
    assert!(refused.is_damage(), "{refused}");
    assert!(refused.to_string().contains("entry 7"), "{refused}");
}
