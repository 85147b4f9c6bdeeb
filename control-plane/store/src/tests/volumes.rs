//! Tests that damaged volumes and volumes that lost acknowledged data are refused, and that others
//! are not.
use super::*;

#[test]
fn p6_a_volume_that_lost_synced_data_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let copy = dir.path().join("copy");
    let live = dir.path().join("live");
    {
        let s = open(&live);
        s.set_identity(&identity()).unwrap();
        vote(&s.group(GroupId(1)), 1);
        append(&s.group(GroupId(1)), vec![entry(1, b"x")]);
        s.shutdown();
    }
    // Copy the database now, to put this old image back after the node has acknowledged more.
    assert!(std::process::Command::new("cp").arg("-a").arg(live.join("db")).arg(&copy).status().unwrap().success());
    {
        let s = open(&live);
        append(&s.group(GroupId(1)), vec![entry(2, b"y")]);
        s.shutdown();
    }
    std::fs::remove_dir_all(live.join("db")).unwrap();
    std::fs::rename(&copy, live.join("db")).unwrap();
    let e = refused_unchanged(&live, open_again);
    assert!(matches!(e, StoreError::Lost { group: 1, .. }), "{e}");
    assert!(e.to_string().contains("must not vote"), "{e}");
}

#[test]
fn a_truncated_log_is_not_mistaken_for_a_lost_one() {
    let dir = tempfile::tempdir().unwrap();
    {
        let s = open(dir.path());
        s.set_identity(&identity()).unwrap();
        let g = s.group(GroupId(1));
        vote(&g, 1);
        append(&g, (1..=5).map(|i| entry(i, b"x")).collect());
        g.truncate_after(Some(2)).unwrap();
        s.shutdown();
    }
    assert_eq!(open(dir.path()).group(GroupId(1)).log_state().unwrap().last, Some(at(2)));
}

/// Opens the database with plain RocksDB, as a release that knows only format 1 does.
pub(super) fn plain(dir: &Path) -> rocksdb::DB {
    let families = crate::layout::FAMILIES;
    rocksdb::DB::open_cf(&rocksdb::Options::default(), dir.join("db"), families).unwrap()
}

#[test]
fn a_first_start_that_ended_early_is_no_damage() {
    // A power loss leaves the FORMAT file empty, or with a zero byte.
    let dirs = [b"".as_slice(), b"\0"].map(|left| {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("FORMAT"), left).unwrap();
        drop(open(dir.path()));
        dir
    });
    let dir = &dirs[0];
    std::fs::write(dir.path().join("FORMAT"), b"").unwrap();
    let again = open_with(dir.path(), Options::default()).unwrap_err();
    assert!(matches!(again, StoreError::Format { found: 0, .. }));
    // The error must advise replacing the node, not only starting another version.
    assert!(again.to_string().contains("sealane node replace"), "{again}");
}

#[test]
fn a_flipped_bit_in_a_record_is_noticed() {
    let dir = tempfile::tempdir().unwrap();
    let s = open(dir.path());
    let g = s.group(GroupId(1));
    append(&g, vec![entry(1, b"x")]);
    let key = crate::layout::index_key(GroupId(1), 1);
    overwrite_stored(&s, "raft_log", &key, |record| record[9] ^= 1);
    clear_entry_cache(&g);
    assert!(matches!(g.read_entries(1, 2, 100), Err(StoreError::Corrupt { .. })));
    // The store refuses further writes, and the volume cannot be opened again.
    assert!(matches!(g.append(vec![entry(2, b"y")], Box::new(|_| ())), Err(StoreError::Poisoned(_))));
    drop((g, s));
    let again = open_with(dir.path(), Options::default()).unwrap_err();
    assert!(matches!(again, StoreError::Damaged(_)), "{again}");
    assert!(again.to_string().contains("sealane node replace"), "{again}");
}

/// Returns the path and content of the WAL of a store that crashed after 50 entries, all covered by
/// the high-water mark.
fn left_with_wal(dir: &Path) -> (std::path::PathBuf, Vec<u8>) {
    let s = open(dir);
    s.set_identity(&identity()).unwrap();
    let g = s.group(GroupId(1));
    for index in 1..=50 {
        append(&g, vec![entry(index, &[b'x'; 1000])]);
    }
    s.core.hwm.lock().unwrap().write(true).unwrap();
    drop((g, s));
    let mut segments = std::fs::read_dir(dir.join("db/wal")).unwrap();
    let wal = segments.next().unwrap().unwrap().path();
    let bytes = std::fs::read(&wal).unwrap();
    assert!(bytes.len() > 50_000);
    (wal, bytes)
}

#[test]
fn damage_after_all_acknowledged_data_is_cut_off_the_wal() {
    let dir = tempfile::tempdir().unwrap();
    let (wal, mut bytes) = left_with_wal(dir.path());
    // Append the sectors of an unsynced write that reached the disk out of order.
    bytes.extend_from_slice(&[[0; 512], [7; 512]].concat());
    std::fs::write(&wal, bytes).unwrap();
    let s = open_again(dir.path()).unwrap();
    let last = s.group(GroupId(1)).log_state().unwrap().last;
    assert_eq!(last, Some(at(50)));
}

#[test]
fn damage_before_acknowledged_data_is_refused_at_every_start() {
    let dir = tempfile::tempdir().unwrap();
    let (wal, mut bytes) = left_with_wal(dir.path());
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&wal, bytes).unwrap();
    let refused = refused_unchanged(dir.path(), open_again);
    assert!(matches!(refused, StoreError::Damaged(_)), "{refused}");
}

#[test]
fn a_volume_with_a_changed_byte_in_a_dead_body_is_refused_and_left_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let s = open(dir.path());
    s.set_identity(&identity()).unwrap();
    let g = s.group(GroupId(1));
    append(&g, vec![entry(1, &[b'x'; 100_000])]);
    let mut t = g.transaction();
    t.release_body(1);
    t.commit().unwrap();
    g.purge(at(1)).unwrap();
    append(&g, vec![entry(2, b"still queued")]);
    s.core.hwm.lock().unwrap().write(true).unwrap();
    drop((g, s));
    // An accepted start would delete these two files.
    for name in ["BALLAST", "snapshot-1-0.part"] {
        std::fs::write(dir.path().join(name), b"stale").unwrap();
    }
    let (wal, whole) = contents(&dir.path().join("db/wal")).pop_first().unwrap();
    let mut flipped = whole.clone();
    flipped[whole.len() / 2] ^= 1;
    std::fs::write(&wal, flipped).unwrap();

    let error_text = refused_unchanged(dir.path(), open_again).to_string();
    assert!(error_text.contains(".log is damaged from byte") && error_text.contains("node replace"), "{error_text}");
    std::fs::write(&wal, whole).unwrap();
    let g = open(dir.path()).group(GroupId(1));
    assert_eq!(g.read_body(2).unwrap().unwrap(), "still queued");
}

#[test]
fn a_volume_without_its_high_water_mark_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let (wal, mut bytes) = left_with_wal(dir.path());
    let mark = dir.path().join("high-water");
    std::fs::write(&mark, b"").unwrap();
    for wal_too in [false, true] {
        if wal_too {
            let end = bytes.len() - 500;
            bytes[end] ^= 1;
            std::fs::write(&wal, &bytes).unwrap();
            std::fs::remove_file(&mark).unwrap();
        }
        let error_text = refused_unchanged(dir.path(), open_again).to_string();
        assert!(error_text.contains("high-water") && error_text.contains("sealane node replace"), "{error_text}");
    }
}

/// Opens a database twice and returns the path of its MANIFEST, whose last records are the only
/// reference to some of the data.
fn opened_twice(dir: &Path) -> std::path::PathBuf {
    for index in 1..=2 {
        let s = open(dir);
        s.set_identity(&identity()).unwrap();
        append(&s.group(GroupId(1)), vec![entry(index, b"x")]);
        s.shutdown();
    }
    let db = dir.join("db");
    let current = std::fs::read_to_string(db.join("CURRENT")).unwrap();
    db.join(current.trim_end())
}

#[test]
fn a_truncated_corrupt_or_missing_manifest_is_refused_without_changes() {
    let dir = tempfile::tempdir().unwrap();
    let list = opened_twice(dir.path());
    let whole = std::fs::read(&list).unwrap();
    let mut flipped = whole.clone();
    flipped[whole.len() / 2] ^= 0x80;
    let short = whole[..whole.len() - 1].to_vec();
    for damaged in [Some(short), Some(flipped), None] {
        match damaged {
            Some(bytes) => std::fs::write(&list, bytes).unwrap(),
            None => std::fs::remove_file(&list).unwrap(),
        }
        let refused = open_again(dir.path()).unwrap_err();
        assert!(matches!(refused, StoreError::Damaged(_)), "{refused}");
        let error_text = refused.to_string();
        assert!(error_text.contains("MANIFEST-") && error_text.contains("sealane node replace"));
    }
    // The refused opens changed nothing, so the volume works again with its original MANIFEST.
    std::fs::write(&list, whole).unwrap();
    let s = open(dir.path());
    assert_eq!(s.group(GroupId(1)).log_state().unwrap().last, Some(at(2)));
}

#[test]
fn a_lost_column_family_is_not_recreated() {
    let dir = tempfile::tempdir().unwrap();
    opened_twice(dir.path());
    let mut db = plain(dir.path());
    db.drop_cf("sm").unwrap();
    drop(db);
    let refused = refused_unchanged(dir.path(), open_again);
    assert!(matches!(refused, StoreError::Damaged(_)), "{refused}");
}

#[test]
fn a_database_that_is_taken_away_while_it_is_open_ends_the_process() {
    let dir = tempfile::tempdir().unwrap();
    let (sender, receiver) = mpsc::channel();
    let options = Options {
        on_fatal: Arc::new(move |e| {
            let _gone = sender.send(e.to_string());
        }),
        ..Options::default()
    };
    let s = open_with(dir.path(), options).unwrap();
    std::fs::rename(dir.path().join("db"), dir.path().join("gone")).unwrap();
    let error_text = receiver.recv_timeout(std::time::Duration::from_secs(60));
    let error_text = error_text.unwrap();
    assert!(error_text.contains("db/CURRENT is missing"), "{error_text}");
    drop(s);
    let refused = open_again(dir.path()).unwrap_err().to_string();
    assert!(refused.contains("sealane node replace"), "{refused}");
    // With a completely empty directory, the node starts as a new one.
    std::fs::remove_dir_all(dir.path()).unwrap();
    assert!(open(dir.path()).identity().unwrap().is_none());
}

/// Creates a store whose bodies were moved to blob files, and returns the path of one such file.
fn with_cold_bodies(dir: &Path) -> std::path::PathBuf {
    let s = open(dir);
    s.set_identity(&identity()).unwrap();
    let g = s.group(GroupId(1));
    for index in 1..=20 {
        append(&g, vec![entry(index, &[b'x'; 200_000])]);
    }
    s.shutdown();
    drop((g, s));
    let files = std::fs::read_dir(dir.join("db")).unwrap();
    let mut blobs = files.map(|f| f.unwrap().path()).filter(|f| f.extension().is_some_and(|e| e == "blob"));
    blobs.next().unwrap()
}

#[test]
fn scrubbing_a_sound_volume_reads_all_of_it_and_finds_nothing() {
    let dir = tempfile::tempdir().unwrap();
    with_cold_bodies(dir.path());
    let s = open(dir.path());
    let mut pass = s.scrub();
    let mut pieces = Vec::new();
    while let Some(bytes) = pass.next_step().unwrap() {
        pieces.push(bytes);
    }
    assert!(pieces.iter().sum::<u64>() > 20 * 200_000, "{pieces:?}");
    assert!(pieces.iter().all(|bytes| *bytes < 1_500_000), "{pieces:?}");
}

#[test]
fn scrubbing_finds_a_flipped_bit_in_a_cold_body_and_condemns_the_volume() {
    let dir = tempfile::tempdir().unwrap();
    let blob = with_cold_bodies(dir.path());
    let mut bytes = std::fs::read(&blob).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 4;
    std::fs::write(&blob, bytes).unwrap();
    scrubbing_ends(dir.path());
}

#[test]
fn scrubbing_finds_a_deleted_blob_file_and_condemns_the_volume() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::remove_file(with_cold_bodies(dir.path())).unwrap();
    scrubbing_ends(dir.path());
}

/// Returns whether a scrub finds the `harm` done to the file that `choose` picks among those of an open
/// database, after an earlier scrub and ordinary reads have filled the caches.
fn scrubbing_finds(choose: impl Fn(&str) -> bool, harm: impl Fn(&Path)) -> bool {
    let dir = tempfile::tempdir().unwrap();
    with_cold_bodies(dir.path());
    let s = open_with(dir.path(), Options { on_fatal: Arc::new(|_| ()), ..Options::default() }).unwrap();
    let g = s.group(GroupId(1));
    vote(&g, 2);
    g.log_state().unwrap();
    high_water::HighWaterMark::track_manifest(&s.core.hwm, s.core.files.as_ref()).unwrap();
    let scrub = || {
        let mut pass = s.scrub();
        std::iter::from_fn(|| pass.next_step().transpose()).find_map(Result::err)
    };
    assert!(scrub().is_none());
    let files = ["db", "db/wal"].into_iter().flat_map(|folder| std::fs::read_dir(dir.path().join(folder)).unwrap());
    harm(&files.map(|file| file.unwrap().path()).find(|path| choose(path.to_str().unwrap())).unwrap());
    scrub().is_some_and(|e| e.is_damage()) && dir.path().join("DAMAGED").exists()
}

#[test]
fn scrubbing_finds_a_flipped_bit_anywhere_in_a_file_that_was_read_before() {
    for kind in [".sst", ".blob", "/MANIFEST-", "/wal/"] {
        for half in 0..=2 {
            let flip = |path: &Path| {
                let file = std::fs::File::options().write(true).open(path).unwrap();
                let bytes = std::fs::read(path).unwrap();
                let at = (bytes.len() - 1) * half / 2;
                std::os::unix::fs::FileExt::write_all_at(&file, &[bytes[at] ^ 4], at as u64).unwrap();
            };
            assert!(scrubbing_finds(|path| path.contains(kind), flip), "{kind} at {half}/2");
        }
    }
    assert!(scrubbing_finds(|path| path.ends_with(".sst"), |path| std::fs::remove_file(path).unwrap()));
}

fn scrubbing_ends(dir: &Path) {
    let ended = Arc::new(Mutex::new(None));
    let end = ended.clone();
    let options =
        Options { on_fatal: Arc::new(move |e| *end.lock().unwrap() = Some(e.to_string())), ..Options::default() };
    let s = open_with(dir, options).unwrap();
    assert_eq!(*ended.lock().unwrap(), None, "its start does not see it");
    let mut pass = s.scrub();
    while let Ok(piece) = pass.next_step() {
        assert!(piece.is_some(), "it came to its end");
    }
    let error_text = ended.lock().unwrap().clone().unwrap();
    assert!(error_text.contains("sealane node replace"), "{error_text}");
    drop(s);
    let refused = open_again(dir).unwrap_err();
    assert!(matches!(refused, StoreError::Damaged(_)), "{refused}");
}

#[test]
fn a_volume_is_set_aside_whole_wherever_that_is_interrupted() {
    for blocked in ["db", "high-water", "FORMAT", "DAMAGED"] {
        let dir = tempfile::tempdir().unwrap();
        let files = files::Directory(dir.path().to_owned());
        let kept = dir.path().join(healing::KEPT_FOLDER);
        with_cold_bodies(dir.path());
        std::fs::write(dir.path().join("DAMAGED"), "a hole").unwrap();
        let before: Vec<_> = contents(dir.path()).into_values().collect();
        std::fs::write(dir.path().join("notes"), "of the operator").unwrap();
        assert!(healing::may_set_aside(&files, &open_again(dir.path()).unwrap_err()).unwrap());

        // Nothing can be renamed to a folder that is not empty.
        healing::write_record(&files, b"next").unwrap();
        files::Files::rename(&files, "HEALING", "SETTING-ASIDE").unwrap();
        std::fs::create_dir_all(kept.join(blocked).join("obstacle")).unwrap();
        assert!(healing::finish(&files).is_err() && healing::has_history(&files).unwrap());
        std::fs::remove_dir_all(kept.join(blocked)).unwrap();

        healing::finish(&files).unwrap();
        assert!(contents(&kept).into_values().eq(before), "{blocked}");
        assert_eq!(healing::read_record(&files).unwrap(), &b"next"[..]);
        assert!(open(dir.path()).identity().unwrap().is_none() && dir.path().join("notes").exists());
        // The next damaged volume takes the place of this one.
        healing::set_aside(&files, b"later").unwrap();
        assert!(kept.join("db").exists() && !kept.join("DAMAGED").exists());
    }
}

#[test]
fn an_emptied_replica_is_not_bound_by_its_earlier_acknowledgements() {
    let dir = tempfile::tempdir().unwrap();
    let s = open(dir.path());
    let g = s.group(GroupId(1));
    append(&g, vec![entry(1, b"x"), entry(2, b"y")]);
    let witnessed = std::collections::BTreeMap::from([(4, at(2)), (7, at(1))]);
    g.save_witnessed(&witnessed).unwrap();
    assert_eq!(g.read_witnessed().unwrap(), witnessed);
    s.check_against(GroupId(1), at(2)).unwrap();
    g.forget().unwrap();
    assert!(g.read_witnessed().unwrap().is_empty());
    s.check_against(GroupId(1), at(2)).unwrap();
    assert!(s.check_against(GroupId(1), at(3)).is_err());
    // Emptying the already empty replica again must keep the recorded position.
    g.forget().unwrap();
    s.check_against(GroupId(1), at(2)).unwrap();
}

#[test]
fn a_volume_behind_what_it_acknowledged_to_a_peer_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let s = open(dir.path());
    let g = s.group(GroupId(1));
    append(&g, vec![entry(1, b"x"), entry(2, b"y")]);
    s.check_against(GroupId(1), at(2)).unwrap();
    let refused = s.check_against(GroupId(1), at(3)).unwrap_err();
    assert!(matches!(refused, StoreError::Lost { group: 1, .. }), "{refused}");
    assert!(refused.to_string().contains("sealane node replace"), "{refused}");
    // The volume stays refused, even if no peer is there to detect the loss at the next start.
    s.poison(&refused);
    drop((g, s));
    let again = open_again(dir.path()).unwrap_err();
    assert!(matches!(again, StoreError::Damaged(_)), "{again}");
    assert!(again.to_string().contains("the volume forgot log"), "{again}");
}
