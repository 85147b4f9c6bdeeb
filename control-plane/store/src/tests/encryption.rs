//! Tests of keys, of what an encrypted volume reveals, and of encrypting an existing one.
use super::{snapshots::transfer, *};
use crate::layout::{SM, frame, sm_key};

/// Returns a key for each hexadecimal digit of `names`.
fn keys(names: &str) -> Option<WrappingKeys> {
    let text: String = names.chars().map(|d| d.to_string().repeat(64) + "\n").collect();
    WrappingKeys::parse(text.as_bytes()).ok()
}

fn unlock(dir: &Path, names: &str) -> Result<Store, StoreError> {
    let options = Options { on_fatal: Arc::new(|_| ()), keys: keys(names), ..Options::default() };
    Store::open(dir, options)
}

fn start(dir: &Path, names: &str) -> Store {
    let s = unlock(dir, names).unwrap();
    s.begin_encryption().unwrap();
    s
}

fn format(dir: &Path) -> Vec<u8> {
    std::fs::read(dir.join("FORMAT")).unwrap()
}

const SECRETS: [&str; 5] = ["body", "small body", "password", "DKIM key", "cosigner"];

fn secret(name: &str) -> Bytes {
    noise(name, if name == "body" { 300_000 } else { 200 })
}

fn store_secrets(s: &Store) {
    s.set_identity(&identity()).unwrap();
    s.set_cosigner(&secret("cosigner")).unwrap();
    let g = s.group(GroupId(1));
    let first = command(1, secret("password"), secret("body"));
    append(&g, vec![first, command(2, Bytes::new(), secret("small body"))]);
    let mut t = g.transaction();
    t.put(Table::Policy, b"key", &secret("DKIM key"));
    t.set_applied(Applied { last: Some(at(2)), ..Applied::default() });
    t.commit().unwrap();
    s.core.sync().unwrap();
}

fn assert_readable(s: &Store) {
    let g = s.group(GroupId(1));
    let first = command(1, secret("password"), secret("body"));
    assert!(g.read_entries(1, 2, 0).unwrap() == [first]);
    assert_eq!(g.read_body(2).unwrap().unwrap(), secret("small body"));
    let row = g.reader().get(Table::Policy, b"key").unwrap();
    assert_eq!(row.unwrap(), secret("DKIM key"));
    assert_eq!(s.cosigner().unwrap().unwrap(), secret("cosigner"));
    let mut pass = s.scrub();
    while pass.next_step().unwrap().is_some() {}
}

fn revealed(dir: &Path) -> Vec<&'static str> {
    let found = |name: &&str| holds(dir, &secret(name)[20..60]);
    SECRETS.into_iter().filter(found).collect()
}

#[test]
fn neither_the_wal_nor_rocksdb_nor_a_staged_snapshot_reveals_a_value() {
    let in_snapshot = ["body", "small body", "DKIM key"];
    for (names, all, staged) in [("", &SECRETS[..], &in_snapshot[..]), ("a", &[], &[])] {
        let [dir, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let s = start(dir.path(), names);
        store_secrets(&s);
        assert_eq!(revealed(dir.path()), all);

        let receiver = start(other.path(), &names.replace('a', "b"));
        let receiver = receiver.group(GroupId(1));
        let (snapshot, applied) = transfer(&s.group(GroupId(1)), &receiver);
        assert_eq!(revealed(other.path()), staged);
        receiver.install(snapshot, applied).unwrap();
        assert!(receiver.read_body(1).unwrap() == Some(secret("body")));
        assert_eq!(revealed(other.path()), staged);

        drop(s);
        let s = start(dir.path(), names);
        assert_readable(&s);
        s.shutdown();
        drop(s);
        assert_eq!(revealed(dir.path()), all);
        assert_eq!(format(dir.path()), [if names.is_empty() { 1 } else { 3 }]);
        assert_readable(&start(dir.path(), names));
    }
}

#[test]
fn a_missing_or_wrong_key_is_named_and_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    store_secrets(&start(dir.path(), "a"));
    let missing = refused_unchanged(dir.path(), |dir| unlock(dir, ""));
    assert!(matches!(missing, StoreError::KeyMissing { .. }), "{missing}");
    let wrong = refused_unchanged(dir.path(), |dir| unlock(dir, "bc"));
    assert!(matches!(wrong, StoreError::WrongKey { .. }), "{wrong}");
    for text in [missing.to_string(), wrong.to_string()] {
        assert!(text.contains(&keys("a").unwrap().fingerprint()), "{text}");
        assert!(!text.contains("damage") && !text.contains("replace"), "{text}");
    }
    assert_readable(&start(dir.path(), "ba"));
}

#[test]
fn a_start_that_fails_before_encryption_begins_leaves_format_1() {
    let dir = tempfile::tempdir().unwrap();
    store_secrets(&start(dir.path(), ""));
    unlock(dir.path(), "a").unwrap().shutdown();
    assert_eq!(format(dir.path()), [1]);
    assert!(!dir.path().join("KEY").exists());
    assert_readable(&start(dir.path(), ""));
}

#[test]
fn an_existing_volume_is_encrypted_while_it_runs_whenever_it_crashes() {
    let dir = tempfile::tempdir().unwrap();
    let s = start(dir.path(), "");
    store_secrets(&s);
    s.shutdown();
    drop(s);
    for steps in 0..7 {
        let s = start(dir.path(), "a");
        let mut conversion = s.conversion().unwrap();
        for _ in 0..steps {
            conversion.next_step().unwrap();
        }
        assert_readable(&s);
    }
    assert_eq!(revealed(dir.path()).first(), Some(&"body"), "not erased yet");
    let s = start(dir.path(), "a");
    assert_eq!(s.conversion().unwrap().finish(0).unwrap(), Erasure::NoSpace);
    assert_eq!(s.conversion().unwrap().finish(u64::MAX).unwrap(), Erasure::Done);
    drop(s);
    assert_eq!(revealed(dir.path()), [""; 0]);
    let s = start(dir.path(), "a");
    assert!(s.conversion().is_none() && s.encryption().unwrap().complete);
    assert_readable(&s);

    let key = sm_key(GroupId(1), Table::Policy as u8, b"key");
    overwrite_stored(&s, SM, &key, |record| *record = frame(&[b"planted"]));
    let planted = s.group(GroupId(1)).reader().get(Table::Policy, b"key");
    assert!(planted.unwrap_err().reason.contains("and it is not"));
}

#[test]
fn a_row_that_changes_during_its_conversion_does_not_come_back() {
    let dir = tempfile::tempdir().unwrap();
    filled(dir.path()).0.set_identity(&identity()).unwrap();
    let s = start(dir.path(), "a");
    let g = s.group(GroupId(1));
    let found_plain = [0, 1, 2].map(|n| sm_key(GroupId(1), Table::Message as u8, &[n]).to_vec());
    let mut t = g.transaction();
    t.delete(Table::Message, &[0]);
    t.put(Table::Message, &[1], b"newer");
    t.commit().unwrap();
    let sealed = s.core.sealed.as_ref().unwrap();
    let _written = sealed.seal_rows(SM, &found_plain).unwrap().unwrap();
    let rows = [0, 1, 2].map(|n| g.reader().get(Table::Message, &[n]).unwrap());
    assert_eq!(rows, [None, Some("newer".into()), Some(vec![2; 9].into())]);
}

#[test]
fn after_a_rotation_only_the_new_key_opens_the_volume() {
    let dir = tempfile::tempdir().unwrap();
    let new = keys("ba").unwrap();
    assert_eq!(unlock(dir.path(), "a").unwrap().rewrap(&new).unwrap(), None);
    let s = start(dir.path(), "a");
    store_secrets(&s);
    assert_eq!(s.rewrap(&new).unwrap().unwrap().fingerprint, new.fingerprint());
    assert_eq!(s.conversion().unwrap().finish(u64::MAX).unwrap(), Erasure::Done);
    drop(s);
    let old = unlock(dir.path(), "a").unwrap_err();
    assert!(matches!(old, StoreError::WrongKey { .. }), "{old}");
    assert_readable(&start(dir.path(), "b"));
}

#[test]
fn a_power_loss_at_any_step_of_a_rotation_leaves_a_volume_that_opens() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("KEY");
    let s = start(dir.path(), "a");
    store_secrets(&s);
    let old = std::fs::read(&file).unwrap();
    s.rewrap(&keys("b").unwrap()).unwrap();
    let new = std::fs::read(&file).unwrap();
    drop(s);
    // The write has reached the middle of the first copy, its end, and the middle of the second.
    for written in [40, 4096, 4096 + 40] {
        std::fs::write(&file, [&new[..written], &old[written..]].concat()).unwrap();
        assert_readable(&start(dir.path(), "ba"));
        let repaired = std::fs::read(&file).unwrap();
        assert_eq!(&repaired, if written == 40 { &old } else { &new });
    }
}

#[test]
fn a_lost_key_file_or_a_changed_format_is_damage_and_no_new_key_is_made() {
    let dir = tempfile::tempdir().unwrap();
    store_secrets(&start(dir.path(), "a"));
    let assert_damaged = || {
        for names in ["", "a"] {
            let refused = refused_unchanged(dir.path(), |dir| unlock(dir, names));
            assert!(refused.is_damage(), "{refused}");
        }
    };
    std::fs::write(dir.path().join("FORMAT"), [2]).unwrap();
    assert_damaged();
    std::fs::write(dir.path().join("FORMAT"), [3]).unwrap();
    std::fs::write(dir.path().join("KEY"), [0; 8192]).unwrap();
    assert_damaged();
    std::fs::remove_file(dir.path().join("KEY")).unwrap();
    assert_damaged();
}
