//! A simulated disk with realistic faults. A crash keeps only a prefix of the unsynced data and may
//! tear a write. The disk can also fail, fill up or be slow.
//!
//! A [`Disk`] is the volume of one node, and outlives its processes. [`engine`] and
//! [`crate::files`] provide the handles of one process, which all fail once that process has died.
mod engine;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
pub(crate) mod tests;

use crate::{
    image::{Change, Image, States, apply, get},
    note,
    witness::Witness,
};
use bytes::Bytes;
use rand::{Rng, SeedableRng, rngs::StdRng};
use sealane_store::{
    StoreError, WrappingKeys,
    engine::Family,
    inspect::{self, Decoder, Record},
};
use sealane_types::GroupId;
use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

/// The power fails at a random one of the first `STEPS` writes and syncs of a snapshot
/// installation.
const STEPS: u32 = 6;

/// Returns the key with which every simulated volume wraps its random data key.
pub(crate) fn wrapping_keys() -> WrappingKeys {
    WrappingKeys::parse("ab".repeat(32).as_bytes()).expect("these are 32 bytes")
}

/// How a process ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Death {
    /// The process is killed: data written to files survives, and data buffered in memory is lost.
    Kill,
    /// The power fails: only synced data is certain to survive.
    Power,
}

/// Counters of a disk's operations and injected faults.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct DiskCounts {
    /// Syncs that succeeded.
    pub(crate) syncs: u64,
    /// Batches written.
    pub(crate) batches: u64,
    /// Bytes of unsynced batches that were lost in power failures.
    pub(crate) lost_bytes: u64,
    /// Bytes of unsynced batches that were lost when a process was killed or aborted.
    pub(crate) killed_bytes: u64,
    /// Batches lost.
    pub(crate) lost_batches: u64,
    /// Lost batches that were partly written to the disk.
    pub(crate) torn: u64,
    /// Writes or syncs that failed.
    pub(crate) errors: u64,
    /// Syncs requested after one had failed. This must stay 0.
    pub(crate) after_error: u64,
    /// Writes that were stalled.
    pub(crate) stalls: u64,
    /// Syncs that took longer than usual.
    pub(crate) slow: u64,
    /// Bits flipped on the current volume.
    pub(crate) flips: u64,
    /// Bits flipped on earlier volumes, before the disk was wiped.
    pub(crate) flips_before: u64,
    /// The flipped bits that were in snapshots awaiting installation.
    pub(crate) spoiled: u64,
    /// Volumes that the node has set aside.
    pub(crate) set_aside: u64,
}

/// The faults that are currently active on a disk.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Faults {
    /// The next sync fails.
    pub(crate) fail_sync: bool,
    /// The next write fails.
    pub(crate) fail_write: bool,
    /// The disk is full.
    pub(crate) full: bool,
    /// Free space is low enough that the node should refuse new mail.
    pub(crate) scarce: bool,
    /// The maximum extra latency of each sync.
    pub(crate) slow: Duration,
    /// One in this many writes is stalled. 0: none.
    pub(crate) stall: u32,
    /// Syncs report success without persisting anything. This tests that the checks detect data
    /// loss.
    pub(crate) lies: bool,
}

#[derive(Debug)]
pub(crate) struct Volume {
    pub(crate) name: String,
    pub(crate) durable: Image,
    pub(crate) live: Image,
    /// Opens the records of both images. It gets the volume's key with the first sealed record.
    pub(crate) decoder: Decoder,
    /// The digest of each group's state in `live`.
    pub(crate) states: States,
    /// The batches that are written but not synced, with their sizes in bytes.
    wal: VecDeque<(Vec<Change>, usize)>,
    /// Number of the batch that is next to become durable.
    synced: u64,
    /// If set, the running sync covers only the batches with lower numbers.
    mark: Option<u64>,
    pub(crate) files: crate::files::FileTable,
    generation: u64,
    failed: bool,
    /// Whether the power fails during the next snapshot installation.
    pub(crate) cuts_install: bool,
    /// The countdown of writes and syncs until the power fails. 0: disabled.
    dies_in: u32,
    /// The countdown of renamed files until the power fails. 0: disabled.
    pub(crate) renames_left: u32,
    /// The name of the counter for such a power failure, if one has happened since the last `take_cut`.
    cut: Option<&'static str>,
    /// Whether a bit of the next snapshot is flipped between its receipt and its installation.
    pub(crate) spoils_snapshot: bool,
    /// The key and the intact record of a stored vote that has been corrupted.
    pub(crate) lost_vote: Option<(Vec<u8>, Bytes)>,
    rng: StdRng,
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
        if self.generation == generation { Ok(()) } else { Err(io("this process is dead")) }
    }

    /// Returns a record of one of this volume's images, unless it is missing or damaged.
    pub(crate) fn record(&self, image: &Image, (family, key): (Family, Vec<u8>)) -> Option<Record> {
        let value = get(image, family, &key)?;
        let (_, record) = self.decoder.record(family, &key, &value).ok()?;
        Some(record)
    }

    /// Writes a batch, which is readable immediately but not durable until a sync.
    fn write(&mut self, changes: &[Change], bytes: usize) {
        self.counts.batches += 1;
        for change in changes {
            self.states.follow(&self.decoder, &self.live, change);
            apply(&mut self.live, change);
        }
        self.wal.push_back((changes.to_vec(), bytes));
        if self.cuts_install && changes.iter().any(|c| begins_install(&self.decoder, c)) {
            self.cuts_install = false;
            self.dies_in = self.rng.random_range(1..=STEPS);
        }
    }

    /// Flips one random bit.
    fn damage(&mut self, bytes: &mut [u8]) {
        let at = self.rng.random_range(0..bytes.len().max(1));
        if let Some(b) = bytes.get_mut(at) {
            *b ^= 1 << self.rng.random_range(0..8);
            self.counts.flips += 1;
        }
    }

    /// Flips a bit of a received snapshot on the disk, if that fault is armed.
    pub(crate) fn spoil(&mut self, snapshot: &mut [u8]) {
        if !snapshot.is_empty() && std::mem::take(&mut self.spoils_snapshot) {
            self.damage(snapshot);
            self.counts.spoiled += 1;
            note!("disk {}: a bit of a received snapshot flips", self.name);
        }
    }
}

fn begins_install(decoder: &Decoder, change: &Change) -> bool {
    match change {
        Change::Put(family, key, value) if *family == inspect::METAS => {
            let record = decoder.record(family, key, value);
            matches!(record, Ok((_, Record::Installing)))
        }
        _ => false,
    }
}

impl Disk {
    /// Creates an empty disk. `usual` is the range of a normal sync's latency, in microseconds.
    pub(crate) fn new(name: &str, seed: u64, usual: (u64, u64), witness: Witness) -> Self {
        Self {
            volume: Arc::new(Mutex::new(Volume {
                name: name.to_owned(),
                durable: Image::new(),
                live: Image::new(),
                decoder: Decoder::default(),
                states: States::default(),
                wal: VecDeque::new(),
                synced: 0,
                mark: None,
                files: Default::default(),
                generation: 0,
                failed: false,
                cuts_install: false,
                dies_in: 0,
                renames_left: 0,
                cut: None,
                spoils_snapshot: false,
                lost_vote: None,
                rng: StdRng::seed_from_u64(seed),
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

    /// Opens the volume for a new process, which invalidates the handles of earlier ones.
    pub(crate) fn power_on(&self) -> (engine::SimEngine, crate::files::SimFiles) {
        let mut v = self.lock();
        v.generation += 1;
        v.failed = false;
        let engine = engine::SimEngine { disk: self.clone(), generation: v.generation };
        let files = crate::files::SimFiles { disk: self.clone(), generation: v.generation };
        (engine, files)
    }

    /// Simulates the death of the process. Only a random prefix of the unsynced log survives, which
    /// may end inside a batch.
    pub(crate) fn crash(&self, how: Death) {
        let mut v = self.lock();
        let v = &mut *v;
        v.generation += 1;
        let waiting = v.wal.len();
        let mut kept = 0;
        let mut lost = 0;
        let bytes: usize = v.wal.iter().map(|(_, bytes)| bytes).sum();
        let cut = if v.rng.random_bool(0.5) { 0 } else { v.rng.random_range(0..=bytes) };
        let mut end = 0;
        for (changes, bytes) in std::mem::take(&mut v.wal) {
            let begin = end;
            end += bytes;
            if end <= cut {
                changes.iter().for_each(|c| apply(&mut v.durable, c));
                v.synced += 1;
                kept += 1;
            } else {
                lost += bytes as u64;
                v.counts.lost_batches += 1;
                // A partly written batch is lost too, because the log's checksum rejects it.
                v.counts.torn += u64::from(begin < cut);
            }
        }
        match how {
            Death::Power => v.counts.lost_bytes += lost,
            Death::Kill => v.counts.killed_bytes += lost,
        }
        v.live = v.durable.clone();
        v.states = States::of(&v.live, &v.decoder);
        v.mark = None;
        v.dies_in = 0;
        v.faults = Faults { fail_sync: false, fail_write: false, ..v.faults };
        if how == Death::Power {
            v.files.lose_power(&mut v.rng);
        }
        note!("disk {} {how:?}: {waiting} batches waited, {kept} survive, {lost} bytes lost", v.name);
    }

    /// Cuts the power during a snapshot installation. Sometimes it arms a second power failure, for
    /// when the next process finishes or repeats the installation.
    fn cut_install(&self) {
        self.crash(Death::Power);
        let mut v = self.lock();
        v.cut = Some("installs cut by a power loss");
        if v.rng.random_bool(0.3) {
            v.dies_in = v.rng.random_range(1..=STEPS);
        }
    }

    /// Cuts the power if the countdown of renamed files ends.
    pub(crate) fn before_rename(&self) {
        let left = self.lock().renames_left;
        self.lock().renames_left = left.saturating_sub(1);
        if left == 1 {
            self.crash(Death::Power);
            self.lock().cut = Some("healings cut by a power loss");
        }
    }

    /// Returns what a power failure has interrupted since the last call, as the name of its counter.
    pub(crate) fn take_cut(&self) -> Option<&'static str> {
        self.lock().cut.take()
    }

    /// Returns the batch number up to which a sync that starts now makes data durable.
    pub(crate) fn mark(&self) -> u64 {
        let v = self.lock();
        v.synced + v.wal.len() as u64
    }

    /// Runs a sync whose latency has elapsed, and which covers only the batches before `mark`. It may find nothing
    /// left to do, and the mark must not limit a later one then.
    pub(crate) fn sync_up_to(&self, mark: u64, sync: impl FnOnce()) {
        self.lock().mark = Some(mark);
        sync();
        self.lock().mark = None;
    }

    /// How long the next sync takes.
    pub(crate) fn latency(&self) -> Duration {
        let mut v = self.lock();
        let (least, most) = v.usual;
        let usual = Duration::from_micros(v.rng.random_range(least..=most));
        if v.faults.slow > Duration::ZERO {
            v.counts.slow += 1;
            let slow = v.faults.slow;
            return usual + slow.mul_f64(v.rng.random_range(0.3..1.0));
        }
        usual
    }

    /// Returns whether the volume has the erasable layout, and nothing of the old one.
    pub(crate) fn is_converted(&self) -> bool {
        let v = self.lock();
        v.record(&v.live, inspect::layout_key()) == Some(Record::Layout { is_complete: true })
    }

    /// Changes the active faults.
    pub(crate) fn set(&self, change: impl FnOnce(&mut Faults)) {
        change(&mut self.lock().faults);
    }

    /// Returns the disk's counters.
    pub(crate) fn counts(&self) -> DiskCounts {
        self.lock().counts
    }

    /// Flips a bit of a random durable record in a column family, and returns the record's key.
    pub(crate) fn flip(&self, family: Family) -> Option<Vec<u8>> {
        let key = {
            let mut v = self.lock();
            let v = &mut *v;
            // A concealed key is random, so the choice and the error would differ between runs.
            let is_fixed = |key: &&Vec<u8>| family != inspect::ROWS || !inspect::is_concealed(key);
            let mut keys = v.durable.get(family)?.keys().filter(is_fixed);
            let n = v.rng.random_range(0..keys.clone().count().max(1));
            keys.nth(n)?.clone()
        };
        self.flip_record(family, &key).then_some(key)
    }

    /// Flips a bit of the node's stored vote in a group, if there is one. The next process to open
    /// the volume must detect it.
    pub(crate) fn flip_vote(&self, group: GroupId) -> bool {
        let (family, key) = inspect::vote_key(group);
        let intact = get(&self.lock().durable, family, &key);
        let flipped = self.flip_record(family, &key);
        self.lock().lost_vote = intact.filter(|_| flipped).map(|intact| (key, intact));
        flipped
    }

    /// Undoes [`Self::flip_vote`] while no process runs, as no real disk would.
    pub(crate) fn mend_vote(&self) {
        let mut v = self.lock();
        if let Some((key, intact)) = v.lost_vote.take() {
            v.durable.entry(inspect::METAS).or_default().insert(key, intact);
            v.live = v.durable.clone();
            v.counts.flips_before += std::mem::take(&mut v.counts.flips);
        }
    }

    fn flip_record(&self, family: Family, key: &[u8]) -> bool {
        let mut v = self.lock();
        let Some(value) = get(&v.durable, family, key).filter(|value| !value.is_empty()) else {
            return false;
        };
        let mut damaged = value.to_vec();
        v.damage(&mut damaged);
        let damaged = Bytes::from(damaged);
        let v = &mut *v;
        for image in [&mut v.durable, &mut v.live] {
            if let Some(value) = image.entry(family).or_default().get_mut(key) {
                *value = damaged.clone();
            }
        }
        true
    }

    /// Records that a node accepted this volume as intact, which is a violation if a vote is
    /// corrupt.
    pub(crate) fn opened(&self) {
        let (name, lost) = {
            let v = self.lock();
            (v.name.clone(), v.lost_vote.is_some())
        };
        if lost {
            self.witness.broken(format!("P14: {name} opened a volume whose vote is damaged"));
        }
    }

    /// Replaces the volume with an empty one.
    pub(crate) fn wipe(&self) {
        self.drop_database();
        let mut v = self.lock();
        v.generation += 1;
        v.files = Default::default();
    }

    /// Drops the database that the node moves out of its way, which the others must be able to do without.
    pub(crate) fn set_database_aside(&self) {
        note!("disk {}: its database is set aside", self.lock().name);
        self.witness.check_dispensable(self);
        self.drop_database();
        self.lock().counts.set_aside += 1;
    }

    fn drop_database(&self) {
        let mut v = self.lock();
        v.durable.clear();
        v.live.clear();
        v.decoder = Decoder::default();
        v.states = States::default();
        v.wal.clear();
        v.mark = None;
        v.dies_in = 0;
        v.spoils_snapshot = false;
        v.lost_vote = None;
        v.counts.flips_before += std::mem::take(&mut v.counts.flips);
    }
}

pub(crate) fn io(what: &str) -> StoreError {
    StoreError::Io(what.into())
}
