//! A disk that does what disks may do: keeps a prefix of what was not synced, tears, fails once,
//! fills up, is slow.
//!
//! One [`Disk`] is the volume of one node and outlives its processes. [`engine`] and
//! [`crate::files`] are handles of one process: after its death they are dead, whoever still holds
//! them.
mod engine;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
pub(crate) mod tests;

use crate::{
    image::{Change, Image, States, apply, get},
    note,
    witness::Witness,
};
use rand::{Rng, SeedableRng, rngs::StdRng};
use sealane_store::{
    StoreError,
    engine::Family,
    inspect::{self, Record},
};
use sealane_types::GroupId;
use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

/// An install is a handful of writes and syncs: the power fails at one of so many.
const STEPS: u32 = 6;

/// How a process ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Death {
    /// What it wrote to files stays; what it had in memory does not.
    Kill,
    /// Only what was synced is sure to stay.
    Power,
}

/// What the disk did to its node, and had to do for it.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct DiskCounts {
    /// Syncs that succeeded.
    pub(crate) syncs: u64,
    /// Batches written.
    pub(crate) batches: u64,
    /// Octets of batches that were written, not synced, and lost with the power.
    pub(crate) lost_octets: u64,
    /// And with a process that was killed or ended itself.
    pub(crate) killed_octets: u64,
    /// Batches lost.
    pub(crate) lost_batches: u64,
    /// Of them, batches of which a part reached the disk.
    pub(crate) torn: u64,
    /// Writes or syncs that failed.
    pub(crate) errors: u64,
    /// Syncs asked for after one had failed: must be 0.
    pub(crate) after_error: u64,
    /// Writes that were told to wait.
    pub(crate) stalls: u64,
    /// Syncs that took longer than usual.
    pub(crate) slow: u64,
    /// Bits flipped, on the volume as it is.
    pub(crate) flips: u64,
    /// And on those before it.
    pub(crate) flips_before: u64,
    /// Of them, in snapshots that were to be installed.
    pub(crate) spoiled: u64,
}

/// What is wrong with the disk now.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Faults {
    /// The next sync fails.
    pub(crate) fail_sync: bool,
    /// The next write fails.
    pub(crate) fail_write: bool,
    /// Nothing more fits.
    pub(crate) full: bool,
    /// Space is short: the node should notice.
    pub(crate) scarce: bool,
    /// Added to each sync.
    pub(crate) slow: Duration,
    /// One of so many writes is told to wait; 0: none.
    pub(crate) stall: u32,
    /// Syncs are acknowledged and not done: calibrates the judge.
    pub(crate) lies: bool,
}

#[derive(Debug)]
pub(crate) struct Volume {
    pub(crate) name: String,
    pub(crate) durable: Image,
    pub(crate) live: Image,
    /// Of `live`.
    pub(crate) states: States,
    /// Written, not synced.
    wal: VecDeque<(Vec<Change>, usize)>,
    /// Number of the batch that is next to become durable.
    synced: u64,
    /// A sync covers batches before this one.
    mark: Option<u64>,
    pub(crate) files: crate::files::FileTable,
    generation: u64,
    failed: bool,
    /// The next install of a snapshot meets a loss of power.
    pub(crate) cuts_install: bool,
    /// The power fails at this write or sync from now; 0: at none.
    dies_in: u32,
    /// It did since this was asked last.
    cut: bool,
    /// A bit of the next snapshot flips between its receipt and its install.
    pub(crate) spoils_snapshot: bool,
    /// A vote is damaged.
    pub(crate) lost_vote: bool,
    chance: StdRng,
    usual: (u64, u64),
    pub(crate) faults: Faults,
    pub(crate) counts: DiskCounts,
}

/// The volume of one node.
#[derive(Debug, Clone)]
pub(crate) struct Disk {
    volume: Arc<Mutex<Volume>>,
    witness: Witness,
}

impl Volume {
    pub(crate) fn alive(&self, generation: u64) -> Result<(), StoreError> {
        if self.generation == generation {
            Ok(())
        } else {
            Err(io("this process is dead"))
        }
    }

    /// A batch can be read from here on, and waits for a sync.
    fn write(&mut self, changes: &[Change], octets: usize) {
        self.counts.batches += 1;
        for change in changes {
            self.states.follow(&self.live, change);
            apply(&mut self.live, change);
        }
        self.wal.push_back((changes.to_vec(), octets));
        if self.cuts_install && changes.iter().any(begins_install) {
            self.cuts_install = false;
            self.dies_in = self.chance.random_range(1..=STEPS);
        }
    }

    /// Turns one bit round.
    fn damage(&mut self, octets: &mut [u8]) {
        let at = self.chance.random_range(0..octets.len().max(1));
        if let Some(b) = octets.get_mut(at) {
            *b ^= 1 << self.chance.random_range(0..8);
            self.counts.flips += 1;
        }
    }

    /// What was received of a snapshot is on the disk now: it may not stay what it was.
    pub(crate) fn spoil(&mut self, snapshot: &mut [u8]) {
        if !snapshot.is_empty() && std::mem::take(&mut self.spoils_snapshot) {
            self.damage(snapshot);
            self.counts.spoiled += 1;
            note!("disk {}: a bit of a received snapshot flips", self.name);
        }
    }
}

fn begins_install(change: &Change) -> bool {
    match change {
        Change::Put(family, key, value) if *family == inspect::METAS => {
            let record = inspect::record(family, key, value);
            matches!(record, Ok((_, Record::Installing)))
        }
        _ => false,
    }
}

impl Disk {
    /// An empty one; syncs usually take between the two numbers of microseconds.
    pub(crate) fn new(name: &str, seed: u64, usual: (u64, u64), witness: Witness) -> Self {
        Self {
            volume: Arc::new(Mutex::new(Volume {
                name: name.to_owned(),
                durable: Image::new(),
                live: Image::new(),
                states: States::default(),
                wal: VecDeque::new(),
                synced: 0,
                mark: None,
                files: Default::default(),
                generation: 0,
                failed: false,
                cuts_install: false,
                dies_in: 0,
                cut: false,
                spoils_snapshot: false,
                lost_vote: false,
                chance: StdRng::seed_from_u64(seed),
                usual,
                faults: Faults::default(),
                counts: DiskCounts::default(),
            })),
            witness,
        }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Volume> {
        self.volume.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A process opens the volume.
    pub(crate) fn power_on(&self) -> (engine::SimEngine, crate::files::SimFiles) {
        let mut v = self.lock();
        v.generation += 1;
        v.failed = false;
        let engine = engine::SimEngine {
            disk: self.clone(),
            generation: v.generation,
        };
        let files = crate::files::SimFiles {
            disk: self.clone(),
            generation: v.generation,
        };
        (engine, files)
    }

    /// The process dies. What it had not synced is gone, but for a beginning that got through: the
    /// log ends anywhere, also within a batch.
    pub(crate) fn crash(&self, how: Death) {
        let mut v = self.lock();
        let v = &mut *v;
        v.generation += 1;
        let (waiting, mut kept, mut lost) = (v.wal.len(), 0, 0);
        let octets: usize = v.wal.iter().map(|(_, octets)| octets).sum();
        let cut = if v.chance.random_bool(0.5) {
            0
        } else {
            v.chance.random_range(0..=octets)
        };
        let mut end = 0;
        for (changes, octets) in std::mem::take(&mut v.wal) {
            let begin = end;
            end += octets;
            if end <= cut {
                changes.iter().for_each(|c| apply(&mut v.durable, c));
                v.synced += 1;
                kept += 1;
            } else {
                lost += octets as u64;
                v.counts.lost_batches += 1;
                // What is there of a torn one the log's checksum drops.
                v.counts.torn += u64::from(begin < cut);
            }
        }
        match how {
            Death::Power => v.counts.lost_octets += lost,
            Death::Kill => v.counts.killed_octets += lost,
        }
        v.live = v.durable.clone();
        v.states = States::of(&v.live);
        v.mark = None;
        v.dies_in = 0;
        v.faults = Faults {
            fail_sync: false,
            fail_write: false,
            ..v.faults
        };
        if how == Death::Power {
            v.files.lose_power(&mut v.chance);
        }
        note!(
            "disk {} {how:?}: {waiting} batches waited, {kept} survive, {lost} octets lost",
            v.name
        );
    }

    /// The power fails while a snapshot is installed; now and then once more while the next process
    /// finishes that, or begins anew.
    fn cut_install(&self) {
        self.crash(Death::Power);
        let mut v = self.lock();
        v.cut = true;
        if v.chance.random_bool(0.3) {
            v.dies_in = v.chance.random_range(1..=STEPS);
        }
    }

    /// Whether it did since this was asked last.
    pub(crate) fn take_cut(&self) -> bool {
        std::mem::take(&mut self.lock().cut)
    }

    /// What a sync that starts now covers.
    pub(crate) fn mark(&self) -> u64 {
        let v = self.lock();
        v.synced + v.wal.len() as u64
    }

    /// The disk had its time for a sync that started at that mark.
    pub(crate) fn reached(&self, mark: u64) {
        self.lock().mark = Some(mark);
    }

    /// How long the next sync takes.
    pub(crate) fn latency(&self) -> Duration {
        let mut v = self.lock();
        let (least, most) = v.usual;
        let usual = Duration::from_micros(v.chance.random_range(least..=most));
        if v.faults.slow > Duration::ZERO {
            v.counts.slow += 1;
            let slow = v.faults.slow;
            return usual + slow.mul_f64(v.chance.random_range(0.3..1.0));
        }
        usual
    }

    /// Changes what is wrong.
    pub(crate) fn set(&self, change: impl FnOnce(&mut Faults)) {
        change(&mut self.lock().faults);
    }

    /// What happened so far.
    pub(crate) fn counts(&self) -> DiskCounts {
        self.lock().counts
    }

    /// Flips a bit of one durable record of a family; says which.
    pub(crate) fn flip(&self, family: Family) -> Option<Vec<u8>> {
        let key = {
            let mut v = self.lock();
            let v = &mut *v;
            let rows = v.durable.get(family)?;
            let n = v.chance.random_range(0..rows.len().max(1));
            rows.keys().nth(n)?.clone()
        };
        self.flip_record(family, &key).then_some(key)
    }

    /// Flips a bit of what a node voted in a group, if it did. Whoever opens this volume now must
    /// notice.
    pub(crate) fn flip_vote(&self, group: GroupId) -> bool {
        let (family, key) = inspect::vote_key(group);
        let flipped = self.flip_record(family, &key);
        self.lock().lost_vote |= flipped;
        flipped
    }

    fn flip_record(&self, family: Family, key: &[u8]) -> bool {
        let mut v = self.lock();
        let Some(value) = get(&v.durable, family, key).filter(|value| !value.is_empty()) else {
            return false;
        };
        let mut damaged = value.to_vec();
        v.damage(&mut damaged);
        let damaged = bytes::Bytes::from(damaged);
        let v = &mut *v;
        for image in [&mut v.durable, &mut v.live] {
            if let Some(value) = image.entry(family).or_default().get_mut(key) {
                *value = damaged.clone();
            }
        }
        true
    }

    /// A node took this volume for whole.
    pub(crate) fn opened(&self) {
        let (name, lost) = {
            let v = self.lock();
            (v.name.clone(), v.lost_vote)
        };
        if lost {
            self.witness
                .broken(format!("P14: {name} opened a volume whose vote is damaged"));
        }
    }

    /// An empty volume in its place.
    pub(crate) fn wipe(&self) {
        let mut v = self.lock();
        v.generation += 1;
        v.durable.clear();
        v.live.clear();
        v.states = States::default();
        v.wal.clear();
        v.mark = None;
        v.dies_in = 0;
        v.spoils_snapshot = false;
        v.lost_vote = false;
        v.files = Default::default();
        v.counts.flips_before += std::mem::take(&mut v.counts.flips);
    }
}

pub(crate) fn io(what: &str) -> StoreError {
    StoreError::Io(what.into())
}
