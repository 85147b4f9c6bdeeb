//! Tests of what a group's log, bodies and tables hold, and for how long.
use super::*;
use proptest::prelude::*;

#[test]
fn everything_is_there_after_reopening() {
    let dir = tempfile::tempdir().unwrap();
    {
        let s = open(dir.path());
        s.set_identity(&identity()).unwrap();
        assert_eq!(s.incarnation([7; 16]).unwrap(), [7; 16]);
        let g = s.group(GroupId(1));
        vote(&g, 3);
        append(&g, vec![entry(1, b"one"), entry(2, b""), entry(3, b"three")]);
        s.shutdown();
    }
    let s = open(dir.path());
    assert_eq!(s.identity().unwrap(), Some(identity()));
    assert_eq!(s.incarnation([8; 16]).unwrap(), [7; 16], "an incarnation is made once");
    let g = s.group(GroupId(1));
    assert_eq!(g.read_vote().unwrap().unwrap().term, 3);
    assert_eq!(g.read_entries(1, 4, usize::MAX).unwrap(), [entry(1, b"one"), entry(2, b""), entry(3, b"three")]);
    assert_eq!(g.log_state().unwrap(), LogState { purged: None, last: Some(at(3)) });
    assert_eq!(s.group(GroupId(2)).log_state().unwrap(), LogState::default());
}

#[test]
fn p10_truncate_and_purge_leave_a_log_without_holes() {
    let dir = tempfile::tempdir().unwrap();
    let s = open(dir.path());
    let g = s.group(GroupId(1));
    append(&g, (1..=10).map(|i| entry(i, b"body")).collect());
    g.truncate_after(Some(7)).unwrap();
    assert_eq!(g.log_state().unwrap().last, Some(at(7)));
    assert_eq!(g.read_body(8).unwrap(), None);
    g.purge(at(3)).unwrap();
    assert_eq!(g.log_state().unwrap(), LogState { purged: Some(at(3)), last: Some(at(7)) });
    assert_eq!(g.read_entries(4, 8, usize::MAX).unwrap().len(), 4);
    g.purge(at(7)).unwrap();
    assert_eq!(g.log_state().unwrap(), LogState { purged: Some(at(7)), last: None });
    append(&g, vec![entry(8, b"next")]);
    assert_eq!(g.log_state().unwrap().last, Some(at(8)));
}

#[test]
fn a_purge_that_would_take_long_is_left_to_a_caller_that_may_wait() {
    let dir = tempfile::tempdir().unwrap();
    let s = open(dir.path());
    let g = s.group(GroupId(1));
    append(&g, (1..=1200).map(|i| entry(i, b"")).collect());
    let purged = || g.log_state().unwrap().purged;
    assert!(!g.try_purge(at(1100)).unwrap(), "more than one batch");
    let other_work = g.shared.bodies.lock().unwrap();
    assert!(!g.try_purge(at(100)).unwrap());
    drop(other_work);
    assert_eq!(purged(), None);
    for index in [100, 1100] {
        assert!(g.try_purge(at(index)).unwrap());
        assert_eq!(purged(), Some(at(index)));
    }
}

#[test]
fn p18_reads_are_bounded_by_bytes_but_never_empty() {
    let dir = tempfile::tempdir().unwrap();
    let s = open(dir.path());
    let g = s.group(GroupId(1));
    append(&g, (1..=5).map(|i| entry(i, b"0123456789")).collect());
    // The first pass reads from the cache, and the second from the database.
    for two in [300, 120] {
        assert_eq!(g.read_entries(1, 6, 1).unwrap().len(), 1);
        assert_eq!(g.read_entries(1, 6, two).unwrap().len(), 2);
        assert_eq!(g.read_entries(1, 6, usize::MAX).unwrap().len(), 5);
        assert!(g.read_entries(6, 9, 1).unwrap().is_empty());
        clear_entry_cache(&g);
    }
}

#[test]
fn a_body_lives_until_it_is_released_and_its_entry_is_purged() {
    let dir = tempfile::tempdir().unwrap();
    let s = open(dir.path());
    let g = s.group(GroupId(1));
    append(&g, (1..=4).map(|i| entry(i, b"body")).collect());
    let release = |index| {
        let mut t = g.transaction();
        t.release_body(index);
        t.commit().unwrap();
    };
    release(1);
    assert!(g.read_body(1).unwrap().is_some(), "a follower may still need the entry");
    g.purge(at(2)).unwrap();
    assert!(g.read_body(1).unwrap().is_none(), "released and purged");
    assert!(g.read_body(2).unwrap().is_some(), "purged, but a message refers to it");
    release(2);
    assert!(g.read_body(2).unwrap().is_none());
}

#[test]
fn transactions_read_their_own_writes() {
    let dir = tempfile::tempdir().unwrap();
    let s = open(dir.path());
    let g = s.group(GroupId(1));
    let mut t = g.transaction();
    t.put(Table::Message, b"a", b"1");
    t.put(Table::Message, b"b", b"2");
    t.commit().unwrap();
    let mut t = g.transaction();
    t.delete(Table::Message, b"a");
    t.put(Table::Message, b"c", b"3");
    assert_eq!(t.get(Table::Message, b"a").unwrap(), None);
    let keys: Vec<Bytes> = t.scan(Table::Message, b"", b"", 10).unwrap().into_iter().map(|(k, _)| k).collect();
    assert_eq!(keys, ["b", "c"]);
    assert_eq!(t.scan(Table::Message, b"", b"", 1).unwrap().len(), 1);
    assert!(t.scan(Table::Recipient, b"", b"", 10).unwrap().is_empty());
    drop(t);
    assert!(g.reader().get(Table::Message, b"a").unwrap().is_some(), "dropped, not committed");
}

#[test]
fn a_forgotten_replica_is_empty_keeps_its_vote_and_can_be_filled_again() {
    let dir = tempfile::tempdir().unwrap();
    let (store, applied) = filled(dir.path());
    store.set_identity(&identity()).unwrap();
    let g = store.group(GroupId(1));
    vote(&g, 7);
    let kept = g.read_vote().unwrap();
    append(&store.group(GroupId(2)), vec![entry(1, b"other")]);
    assert_ne!(applied, Applied::default());
    g.forget().unwrap();
    let check = |store: &Store| {
        let g = store.group(GroupId(1));
        assert_eq!(g.log_state().unwrap(), LogState::default());
        assert_eq!(g.applied().unwrap(), Applied::default());
        assert_eq!(g.read_vote().unwrap(), kept);
        assert_eq!(g.read_body(1).unwrap(), None);
        let rows = Table::ALL.map(|t| g.reader().scan(t, b"", b"", 10).unwrap().len());
        assert_eq!(rows.iter().sum::<usize>(), 0);
        let other = store.group(GroupId(2)).log_state().unwrap();
        assert_eq!(other.last, Some(at(1)), "of this group only");
    };
    check(&store);
    store.shutdown();
    drop((g, store));
    let store = open(dir.path());
    check(&store);
    let g = store.group(GroupId(1));
    append(&g, vec![entry(1, b"a"), entry(2, b"b")]);
    assert_eq!(g.read_entries(1, 3, usize::MAX).unwrap().len(), 2);
}

#[test]
fn records_are_as_in_the_disk_format() {
    let hex = |b: &[u8]| crate::layout::hex(b);
    assert_eq!(hex(&crate::layout::index_key(GroupId(3), 258)), "000000030000000000000102");
    assert_eq!(hex(&crate::layout::sm_key(GroupId(3), 2, b"k")), "00000003026b");
    assert_eq!(hex(&crate::layout::frame(&[b"payload"])), "017061796c6f6164b0ccc98a");
    assert_eq!(
        hex(&crate::log::encode_entry_prefix(&entry(9, b"abc"))),
        "00000000000000010000000000000001000000000000000902000000 03".replace(' ', "")
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]
    /// Checks appends, truncations and purges against a vector as the model.
    #[test]
    fn the_log_agrees_with_a_vector_model(steps in prop::collection::vec((0u8..3, 0u64..12), 1..30)) {
        let dir = tempfile::tempdir().unwrap();
        let s = open(dir.path());
        let g = s.group(GroupId(1));
        let mut first = 1u64;
        let mut next = 1u64;
        for (what, n) in steps {
            match what {
                0 => {
                    append(&g, (next..=next + n % 4).map(|i| entry(i, b"b")).collect());
                    next += n % 4 + 1;
                }
                1 if next > first => {
                    let keep = first + n % (next - first);
                    g.truncate_after(Some(keep)).unwrap();
                    next = keep + 1;
                }
                2 if next > first => {
                    let upto = first + n % (next - first);
                    g.purge(at(upto)).unwrap();
                    first = upto + 1;
                }
                _ => {}
            }
            let got: Vec<u64> = g.read_entries(first, next, usize::MAX)
                .unwrap()
                .iter()
                .map(|e| e.position.index)
                .collect();
            prop_assert_eq!(got, (first..next).collect::<Vec<_>>());
            let state = g.log_state().unwrap();
            prop_assert_eq!(state.purged.map_or(0, |p| p.index) + 1, first);
            prop_assert_eq!(state.last.map(|l| l.index), (next > first).then_some(next - 1));
        }
    }
}
