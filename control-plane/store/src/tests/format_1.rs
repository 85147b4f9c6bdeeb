//! Tests that a volume without a key can go back to a release that knows only format 1.
use super::{volumes::plain, *};

#[test]
fn an_orderly_stop_leaves_format_1_and_what_an_older_version_then_writes_is_read() {
    use crate::layout::{BODY, frame, index_key};
    let dir = tempfile::tempdir().unwrap();
    let format = || std::fs::read(dir.path().join("FORMAT")).unwrap();
    let (s, _) = filled(dir.path());
    s.set_identity(&identity()).unwrap();
    assert_eq!(format(), [2]);
    s.shutdown();
    drop(s);
    assert_eq!(format(), [1]);
    assert!(!dir.path().join("db/wal").exists());

    let db = plain(dir.path());
    let bodies = db.cf_handle(BODY).unwrap();
    let key = index_key(GroupId(1), 20);
    let found = db.get_cf(bodies, key).unwrap();
    assert_eq!(found, Some(frame(&[b"a body of some length"])));
    // This write stays in RocksDB's own log, as it would if that release were killed.
    db.put_cf(bodies, key, frame(&[b"another"])).unwrap();
    drop(db);

    let g = open(dir.path()).group(GroupId(1));
    assert_eq!(g.read_body(20).unwrap().unwrap(), "another");
    assert_eq!(g.read_entries(1, 20, usize::MAX).unwrap().len(), 19);
}
