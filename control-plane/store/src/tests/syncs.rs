//! Tests of when, and in which order, the callbacks of writes run.
use super::*;

#[test]
fn p2_a_vote_is_answered_after_its_sync() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options { drive: Drive::Pump(Arc::new(|| ())), ..Options::default() };
    let s = open_with(dir.path(), options).unwrap();
    let mut pump = s.pump().unwrap();
    let (tx, rx) = mpsc::channel();
    let vote = VoteRecord { term: 1, node: 1, committed: false };
    s.group(GroupId(1)).save_vote(vote, Box::new(move |r| tx.send(r).unwrap())).unwrap();
    assert_eq!(pump.turn(), PumpAction::Sync);
    assert!(rx.try_recv().is_err(), "answered before the sync");
    pump.sync();
    rx.recv().unwrap().unwrap();
}

#[test]
fn p3_callbacks_run_in_the_order_of_submission_over_all_groups() {
    let dir = tempfile::tempdir().unwrap();
    let s = open(dir.path());
    let order = Arc::new(Mutex::new(Vec::new()));
    let (tx, rx) = mpsc::channel();
    for n in 0..200u64 {
        let order = order.clone();
        let tx = tx.clone();
        let g = s.group(GroupId(u32::try_from(n % 3).unwrap()));
        g.append(
            vec![entry(n / 3 + 1, b"x")],
            Box::new(move |r| {
                r.unwrap();
                order.lock().unwrap().push(n);
                tx.send(()).unwrap();
            }),
        )
        .unwrap();
    }
    (0..200).for_each(|_| rx.recv().unwrap());
    assert_eq!(*order.lock().unwrap(), (0..200).collect::<Vec<_>>());
}

#[test]
fn p4_after_a_failure_nothing_is_written_again() {
    let dir = tempfile::tempdir().unwrap();
    let fatal = Arc::new(Mutex::new(0));
    let seen = fatal.clone();
    let options = Options { on_fatal: Arc::new(move |_| *seen.lock().unwrap() += 1), ..Options::default() };
    let s = open_with(dir.path(), options).unwrap();
    s.core.syncer.poison(&StoreError::Io("disk is gone".into()));
    s.core.syncer.poison(&StoreError::Io("again".into()));
    let g = s.group(GroupId(1));
    assert!(matches!(g.append(vec![entry(1, b"x")], Box::new(|_| ())), Err(StoreError::Poisoned(_))));
    assert!(matches!(g.transaction().commit(), Err(StoreError::Poisoned(_))));
    assert_eq!(*fatal.lock().unwrap(), 1);
}

/// A syncer driven by a `Pump` follows the same rules as one with its own thread.
#[test]
fn without_a_thread_callbacks_wait_for_the_sync_too() {
    let dir = tempfile::tempdir().unwrap();
    let woken = Arc::new(Mutex::new(0));
    let wakes = woken.clone();
    let options = Options {
        on_fatal: Arc::new(|_| ()),
        drive: Drive::Pump(Arc::new(move || *wakes.lock().unwrap() += 1)),
        ..Options::default()
    };
    let s = open_with(dir.path(), options).unwrap();
    let mut pump = s.pump().unwrap();
    let g = s.group(GroupId(1));
    let done = Arc::new(Mutex::new(Vec::new()));
    let note = |n: u64| -> Flushed {
        let done = done.clone();
        Box::new(move |r| done.lock().unwrap().push((n, r.is_ok())))
    };
    assert_eq!(pump.turn(), PumpAction::Idle);
    for n in 1..=3 {
        g.append(vec![entry(n, b"x")], note(n)).unwrap();
    }
    assert_eq!(*woken.lock().unwrap(), 3);
    assert_eq!(pump.turn(), PumpAction::Sync);
    // This append comes after the sync began, so only the next sync covers it.
    g.append(vec![entry(4, b"z")], note(4)).unwrap();
    assert!(done.lock().unwrap().is_empty());
    pump.sync();
    assert_eq!(*done.lock().unwrap(), [(1, true), (2, true), (3, true)]);
    assert!(matches!(pump.turn(), PumpAction::Sleep(_)), "the sync covered several writes");
    assert_eq!(pump.turn(), PumpAction::Sync);
    // A call that must wait for a sync performs it itself, instead of waiting for the pump.
    g.truncate_after(Some(2)).unwrap();
    assert_eq!(done.lock().unwrap().last(), Some(&(4, true)));
    pump.sync();
    s.shutdown();
    assert_eq!(pump.turn(), PumpAction::Closed);
}

#[test]
fn the_high_water_mark_is_written_when_the_syncer_goes_idle() {
    let dir = tempfile::tempdir().unwrap();
    let s = open(dir.path());
    s.set_identity(&identity()).unwrap();
    let g = s.group(GroupId(1));
    let mark = dir.path().join("high-water");
    let before = std::fs::read(&mark).unwrap();
    append(&g, vec![entry(1, b"x")]);
    // No further sync follows, so the mark must be written when the syncer goes idle.
    let deadline = std::time::Instant::now() + std::time::Duration::from_secs(10);
    while std::fs::read(&mark).unwrap() == before {
        assert!(std::time::Instant::now() < deadline, "not written");
        std::thread::yield_now();
    }
}
