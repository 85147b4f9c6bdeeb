//! Tests of what survives a crash on the simulated disk, and of how the product's store recovers.
use super::*;
use bytes::Bytes;
use sealane_state_machine::{ReadTables, Table, WriteTables};
use sealane_store::{
    Applied, Drive, Export, GroupStore, LogPosition, NodeIdentity, Options, StagedSnapshot, Store, VoteRecord,
    engine::{Engine, WhenStalled, Written},
};
use sealane_types::GroupId;

pub(crate) fn disk(seed: u64) -> Disk {
    Disk::new("node", seed, (1, 1), Witness::default())
}

/// Opens the product's store on the disk, without Raft.
pub(crate) fn open(disk: &Disk) -> Result<Store, StoreError> {
    let (engine, files) = disk.power_on();
    let options = Options {
        on_fatal: Arc::new(|_| ()),
        drive: Drive::Pump(Arc::new(|| ())),
        keys: Some(wrapping_keys()),
        ..Options::default()
    };
    let store = Store::open_on(Arc::new(engine), Arc::new(files), options)?;
    store.begin_encryption()?;
    Ok(store)
}

/// Gives the volume a node identity, if it has none yet.
pub(crate) fn belongs_to(store: &Store, node_id: u64) {
    let identity = NodeIdentity { cluster_id: "c".into(), cluster_name: "n".into(), node_id, shards: 1, replicas: 3 };
    store.set_identity(&identity).unwrap();
}

/// Returns the applied state of a group at log index 15.
pub(crate) fn applied(membership: impl Into<Bytes>) -> Applied {
    let at = |index| LogPosition { term: 1, node: 1, index };
    Applied { last: Some(at(15)), membership_at: Some(at(1)), membership: membership.into() }
}

#[test]
fn a_death_leaves_a_beginning_of_the_log_that_may_end_anywhere() {
    let sizes = [1, 50, 2000, 10];
    let mut torn = 0;
    let mut long = 0;
    for seed in 0..200 {
        let disk = disk(seed);
        let (engine, _) = disk.power_on();
        for (n, size) in (0u8..).zip(sizes) {
            let mut batch = engine.batch();
            batch.put(inspect::BODIES, &[n], &vec![n; size]);
            assert_eq!(batch.write(WhenStalled::Wait).unwrap(), Written::Done);
        }
        let power = seed % 2 == 0;
        disk.crash(if power { Death::Power } else { Death::Kill });
        let v = disk.lock();
        let left: Vec<u8> = v.live.get(inspect::BODIES).into_iter().flatten().map(|(key, _)| key[0]).collect();
        assert!(left.iter().copied().eq((0u8..).take(left.len())));
        let lost: usize = sizes[left.len()..].iter().map(|size| size + 1).sum();
        let of_power = if power { lost as u64 } else { 0 };
        assert_eq!(v.counts.lost_bytes, of_power);
        assert_eq!(v.counts.killed_bytes, lost as u64 - of_power);
        torn += v.counts.torn;
        long += v.counts.torn * u64::from(left.len() == 2);
    }
    assert!(torn > 50 && long * 10 > torn * 8, "{long} of {torn}");
}

/// A snapshot with fifty messages, ready to be installed.
fn received(to: &GroupStore) -> (StagedSnapshot, Applied) {
    let leader = open(&disk(0)).unwrap();
    let from = leader.group(GroupId(1));
    let mut changes = from.transaction();
    (0..50u8).for_each(|n| changes.put(Table::Message, &[n], &[n; 9]));
    changes.set_applied(applied("m"));
    changes.commit().unwrap();
    let mut stage = Some(to.stage_snapshot().unwrap());
    let mut staged = None;
    from.export::<StoreError>(0, |part| {
        match part {
            Export::Start(_) => {}
            Export::Batch(records, crc) => stage.as_mut().unwrap().write(&records, crc)?,
            Export::End(n, sha256) => staged = Some(stage.take().unwrap().finish(n, &sha256)?),
        }
        Ok(())
    })
    .unwrap();
    (staged.unwrap(), applied("m"))
}

#[test]
fn p11_an_install_that_dies_at_any_step_is_finished_or_never_began() {
    let mut finished = 0;
    let mut never = 0;
    for seed in 0..200 {
        let disk = disk(seed);
        let to = open(&disk).unwrap();
        to.begin_erasable_layout().unwrap();
        belongs_to(&to, 2);
        let group = to.group(GroupId(1));
        let (staged, wanted) = received(&group);
        disk.lock().cuts_install = true;
        let died = group.install(staged, wanted.clone()).is_err();
        assert_eq!(disk.take_cut().is_some(), died);
        drop((group, to));
        // Retry, because the power may fail again during recovery.
        let again = (0..50).find_map(|_| open(&disk).ok()).unwrap();
        let group = again.group(GroupId(1));
        let rows = group.reader().scan(Table::Message, b"", b"", 100);
        let found = (group.applied().unwrap(), rows.unwrap().len());
        if found == (wanted, 50) {
            finished += u32::from(died);
        } else {
            assert_eq!(found, (Applied::default(), 0), "seed {seed}");
            never += 1;
        }
    }
    assert!(finished > 50 && never > 5, "{finished} and {never}");
}

#[test]
fn a_snapshot_that_is_damaged_after_its_receipt_is_not_taken_for_a_state() {
    let disk = disk(1);
    let to = open(&disk).unwrap();
    belongs_to(&to, 2);
    disk.lock().spoils_snapshot = true;
    let (staged, wanted) = received(&to.group(GroupId(1)));
    assert_eq!(disk.counts().spoiled, 1);
    to.group(GroupId(1)).install(staged, wanted).unwrap_err();
    drop(to);
    open(&disk).unwrap_err();
}

#[test]
fn a_volume_whose_vote_is_damaged_is_refused_and_whoever_opened_it_would_be_noticed() {
    let disk = disk(1);
    let store = open(&disk).unwrap();
    let vote = VoteRecord { term: 1, node: 2, committed: false };
    let done = Box::new(|_| ());
    store.group(GroupId(1)).save_vote(vote, done).unwrap();
    // Setting the identity also syncs the vote.
    belongs_to(&store, 2);
    drop(store);
    disk.opened();
    assert!(disk.witness.violations().is_empty());
    assert!(disk.flip_vote(GroupId(1)));
    open(&disk).unwrap_err();
    disk.opened();
    assert_eq!(disk.witness.violations().len(), 1);
}
