//! Tests of exporting a group's snapshot and installing it on another node.
use super::*;
use crate::{
    engine::Batch,
    layout::{MetaField, put_bytes},
};
use sha2::{Digest, Sha256};

pub(super) fn transfer(from: &GroupStore, to: &GroupStore) -> (StagedSnapshot, Applied) {
    transfer_behind(0, from, to).unwrap()
}

/// Exports a snapshot and stages it on `to`, assuming that `to` has applied the entries up to
/// `has`.
pub(super) fn transfer_behind(
    has: u64,
    from: &GroupStore,
    to: &GroupStore,
) -> Result<(StagedSnapshot, Applied), StoreError> {
    let mut stage = Some(to.stage_snapshot()?);
    let mut applied = None;
    let mut done = None;
    from.export::<StoreError>(has, |part| {
        match part {
            Export::Start(a) => applied = Some(a),
            Export::Batch(records, crc) => stage.as_mut().unwrap().write(&records, crc)?,
            Export::End(n, sha) => done = Some(stage.take().unwrap().finish(n, &sha)?),
        }
        Ok(())
    })?;
    Ok((done.unwrap(), applied.unwrap()))
}

#[test]
fn p11_a_snapshot_carries_state_and_live_bodies() {
    let a = tempfile::tempdir().unwrap();
    let b = tempfile::tempdir().unwrap();
    let (from, applied) = filled(a.path());
    let to = open(b.path());
    let g = to.group(GroupId(1));
    append(&g, vec![entry(1, b"stale")]);
    let (staged, carried) = transfer(&from.group(GroupId(1)), &g);
    assert_eq!(carried, applied);
    g.install(staged, carried).unwrap();
    assert_eq!(g.applied().unwrap(), applied);
    assert_eq!(g.reader().scan(Table::Message, b"", b"", 100).unwrap().len(), 50);
    assert_eq!(g.read_body(3).unwrap().unwrap(), "a body of some length");
    assert!(g.read_body(4).unwrap().is_none(), "released bodies are not sent");
    assert!(g.read_body(16).unwrap().is_none(), "not applied: the log brings it");
}

#[test]
fn p11_an_interrupted_install_is_finished_at_the_next_start() {
    let a = tempfile::tempdir().unwrap();
    let b = tempfile::tempdir().unwrap();
    let (from, applied) = filled(a.path());
    {
        let to = open(b.path());
        to.set_identity(&identity()).unwrap();
        let g = to.group(GroupId(1));
        let (staged, carried) = transfer(&from.group(GroupId(1)), &g);
        g.mark_installing(staged, &carried).unwrap();
        // The process dies here: the marker is durable, but nothing is loaded yet.
    }
    let to = open(b.path());
    let g = to.group(GroupId(1));
    assert_eq!(g.applied().unwrap(), applied);
    assert_eq!(g.reader().scan(Table::Message, b"", b"", 100).unwrap().len(), 50);
    let left = std::fs::read_dir(b.path())
        .unwrap()
        .filter(|e| e.as_ref().unwrap().file_name().to_string_lossy().starts_with("snapshot-"));
    assert_eq!(left.count(), 0);
}

#[test]
fn orphaned_staging_files_are_removed_before_an_install_resumes() {
    let a = tempfile::tempdir().unwrap();
    let b = tempfile::tempdir().unwrap();
    let (from, _) = filled(a.path());
    let name = {
        let to = open(b.path());
        to.set_identity(&identity()).unwrap();
        let g = to.group(GroupId(1));
        let (staged, carried) = transfer(&from.group(GroupId(1)), &g);
        g.mark_installing(staged, &carried).unwrap().name
    };
    let other = b.path().join("snapshot-2-7.part");
    std::fs::write(&other, b"as much as a whole shard").unwrap();
    // Damage the staged file, so that the installation fails as it would on a full volume.
    let mut staged = std::fs::read(b.path().join(&name)).unwrap();
    staged[20] ^= 1;
    std::fs::write(b.path().join(&name), staged).unwrap();
    let options = Options { on_fatal: Arc::new(|_| ()), ..Options::default() };
    assert!(open_with(b.path(), options).is_err());
    assert!(!other.exists());
    assert!(b.path().join(&name).exists());
}

#[test]
fn an_install_marker_without_a_file_length_is_refused() {
    let a = tempfile::tempdir().unwrap();
    let b = tempfile::tempdir().unwrap();
    let (from, _) = filled(a.path());
    {
        let to = open(b.path());
        to.set_identity(&identity()).unwrap();
        let g = to.group(GroupId(1));
        let (staged, carried) = transfer(&from.group(GroupId(1)), &g);
        let name = g.mark_installing(staged, &carried).unwrap().name;
        let mut marker = Vec::new();
        put_bytes(&mut marker, &carried.encode());
        marker.extend_from_slice(name.as_bytes());
        let mark = |batch: &mut dyn Batch| {
            g.put_meta(batch, MetaField::Installing, &marker);
            Ok(())
        };
        g.core.write_once(mark).unwrap();
    }
    let refused = open_again(b.path()).unwrap_err();
    assert!(refused.to_string().contains("length"), "{refused}");
}

#[test]
fn an_install_does_not_resume_from_a_truncated_or_missing_file() {
    for left in [Some(0), Some(8), None] {
        let a = tempfile::tempdir().unwrap();
        let b = tempfile::tempdir().unwrap();
        let (from, _) = filled(a.path());
        let name = {
            let to = open(b.path());
            to.set_identity(&identity()).unwrap();
            let g = to.group(GroupId(1));
            let (staged, carried) = transfer(&from.group(GroupId(1)), &g);
            g.mark_installing(staged, &carried).unwrap().name
        };
        let path = b.path().join(name);
        match left {
            Some(bytes) => {
                let file = std::fs::File::options().write(true).open(path).unwrap();
                file.set_len(bytes).unwrap();
            }
            None => std::fs::remove_file(path).unwrap(),
        }
        let refused = refused_unchanged(b.path(), open_again);
        let error_text = refused.to_string();
        assert!(matches!(refused, StoreError::Damaged(_)), "{error_text}");
        assert!(error_text.contains("snapshot-") && error_text.contains("sealane node replace"));
    }
}

#[test]
fn an_installed_snapshot_counts_as_the_log_that_it_replaced() {
    let a = tempfile::tempdir().unwrap();
    let b = tempfile::tempdir().unwrap();
    let (from, applied) = filled(a.path());
    let last = applied.last.unwrap();
    let to = open(b.path());
    let g = to.group(GroupId(1));
    let (staged, carried) = transfer(&from.group(GroupId(1)), &g);
    g.install(staged, carried).unwrap();
    drop((g, to));
    // Reopen as if the process had died before Raft purged the log up to the snapshot.
    let again = open(b.path());
    assert_eq!(again.group(GroupId(1)).log_state().unwrap().last, None);
    again.check_against(GroupId(1), last).unwrap();
    let beyond = LogPosition { index: last.index + 1, ..last };
    again.check_against(GroupId(1), beyond).unwrap_err();
}

#[test]
fn entries_after_an_installed_snapshot_can_be_read_at_the_next_start() {
    let a = tempfile::tempdir().unwrap();
    let b = tempfile::tempdir().unwrap();
    let (from, applied) = filled(a.path());
    let last = applied.last.unwrap();
    {
        let to = open(b.path());
        to.set_identity(&identity()).unwrap();
        let g = to.group(GroupId(1));
        append(&g, (1..=18).map(|i| entry(i, b"a body")).collect());
        let (staged, carried) = transfer(&from.group(GroupId(1)), &g);
        g.install(staged, carried).unwrap();
        // The process dies before Raft purges the log up to the snapshot.
    }
    let to = open(b.path());
    let g = to.group(GroupId(1));
    let log = g.log_state().unwrap();
    assert_eq!((log.purged, log.last), (Some(last), Some(at(18))));
    // Raft reads the whole remaining log when it starts, so all of it must be readable.
    let entries = g.read_entries(last.index + 1, 19, usize::MAX).unwrap();
    assert_eq!(entries, (16..=18).map(|i| entry(i, b"a body")).collect::<Vec<_>>());
}

#[test]
fn two_snapshots_that_come_at_once_do_not_mix() {
    let a = tempfile::tempdir().unwrap();
    let b = tempfile::tempdir().unwrap();
    let c = tempfile::tempdir().unwrap();
    let (full, applied) = filled(a.path());
    let empty = open(b.path());
    let to = open(c.path());
    let g = to.group(GroupId(1));
    let (first, carried) = transfer(&full.group(GroupId(1)), &g);
    let (second, _) = transfer(&empty.group(GroupId(1)), &g);
    g.install(first, carried).unwrap();
    assert_eq!(g.applied().unwrap(), applied);
    assert_eq!(
        g.reader().scan(Table::Message, b"", b"", 100).unwrap(),
        full.group(GroupId(1)).reader().scan(Table::Message, b"", b"", 100).unwrap()
    );
    drop(second);
}

#[test]
fn a_damaged_snapshot_is_refused_before_anything_is_changed() {
    let dir = tempfile::tempdir().unwrap();
    let s = open(dir.path());
    let g = s.group(GroupId(1));
    let record = SnapshotRecord { table: 1, key: Bytes::from_static(b"k"), value: Bytes::from_static(b"v") };
    assert!(g.stage_snapshot().unwrap().write(std::slice::from_ref(&record), 1).is_err());
    let staged = || {
        let mut stage = g.stage_snapshot().unwrap();
        let crc = crate::snapshot::checksum(std::slice::from_ref(&record));
        stage.write(std::slice::from_ref(&record), crc).unwrap();
        stage
    };
    let digest = Sha256::digest(crate::snapshot::encode(std::slice::from_ref(&record)));
    assert!(staged().finish(1, &[0; 32]).is_err(), "another digest");
    assert!(staged().finish(2, &digest).is_err(), "another number");
    assert!(staged().finish(1, &digest).is_ok());
}
