//! Reads what is intact on a volume that [`Store::open`] refuses. No file is changed.
//!
//! 1. RocksDB is opened read-only, and the WAL is replayed into memory, past any damage.
//! 2. Where changes are lost, the entries logged until then are applied, because the lost changes
//!    may have been their results.
//! 3. At the end, an interrupted snapshot installation is completed and the remaining entries are
//!    applied, also in memory.
//!
//! The result may contradict itself, and may include entries that were never committed. It is fit
//! for copying verified messages out of it, but never for running Raft.
mod catch_up;
mod finding;
mod read_only;

pub(crate) use catch_up::apply_log;
pub use finding::Finding;

use crate::{
    core::Options,
    encryption::Keyring,
    error::StoreError,
    files::{Directory, Files},
    group::GroupStore,
    high_water::HighWaterMark,
    layout::key_index,
    log::LogPosition,
    manifest::DB_NAME,
    markers::{check_damaged, check_format},
    rocks::{Replayed, Scratch},
    snapshot,
    store::{NodeIdentity, Store},
    syncer::Drive,
};
use finding::cause;
use read_only::ReadOnly;
use sealane_state_machine::queries;
use sealane_types::GroupId;
use std::{
    collections::BTreeMap,
    path::Path,
    sync::{Arc, Mutex},
};

/// The cluster that a salvaged volume belongs to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SalvagedCluster {
    /// The cluster's id.
    pub id: String,
    /// The cluster's name.
    pub name: String,
    /// The number of queue shards.
    pub shards: u32,
    /// The replication factor.
    pub replicas: u32,
}

/// The newest state that can be recovered from a volume. It holds the WAL in memory.
#[derive(Debug)]
pub struct Salvage {
    store: Store,
    /// The cluster that the volume belongs to.
    pub cluster: SalvagedCluster,
    /// The damage found so far. Damage in RocksDB's tables shows only when they are read.
    pub findings: Vec<Finding>,
}

impl Salvage {
    /// Reads the volume at `dir`, which no process may have open.
    ///
    /// # Errors
    /// When its key is missing, RocksDB cannot be opened, or the volume does not tell its cluster.
    pub fn open(dir: &Path, mut options: Options) -> Result<Self, StoreError> {
        let database = dir.join(DB_NAME);
        let files = Arc::new(ReadOnly(Directory(dir.to_owned())));
        if !files.names()?.iter().any(|name| name == DB_NAME) {
            let missing = format!("{} does not exist", database.display());
            return Err(StoreError::ReadFailed(missing));
        }
        let format = check_format(files.as_ref())?;
        let keyring = Keyring::unlock(files.clone(), format, options.keys.take())?;
        let options = Options { on_fatal: Arc::new(|_| ()), drive: Drive::Pump(Arc::new(|| ())), ..options };
        let unreadable = |e| match e {
            StoreError::Io(why) | StoreError::ReadFailed(why) => StoreError::ReadFailed(why),
            other => StoreError::ReadFailed(cause(&other)),
        };
        let (scratch, cut) = Scratch::open(&database, &options).map_err(unreadable)?;
        let hwm = HighWaterMark::open(files.as_ref(), options.clock, false)?;
        let mut recovery = Recovery {
            scratch: Arc::new(scratch),
            hwm: Arc::new(Mutex::new(hwm)),
            keyring,
            files,
            options,
            applied: BTreeMap::new(),
            log_ends: BTreeMap::new(),
            findings: Vec::new(),
        };
        recovery.check_files(dir, cut);
        let scratch = recovery.scratch.clone();
        let replayed = scratch.replay(&database, |event| recovery.observe(event));
        replayed.map_err(unreadable)?;
        recovery.finish()
    }

    /// Like [`Self::open`], but reads and verifies all data, and refuses every volume that a node
    /// would refuse. Also returns the node's identity.
    pub fn open_intact(dir: &Path, mut options: Options) -> Result<(Self, NodeIdentity), StoreError> {
        let salvage = Self::open(dir, options.clone())?;
        // The findings do not decide, because they include the torn tail of a power loss.
        Store::examine(&Arc::new(Directory(dir.to_owned())), &mut options)?;
        salvage.store.check_not_superseded()?;
        let mut scrub = salvage.store.scrub();
        while scrub.next_step()?.is_some() {}
        let missing = || StoreError::ReadFailed("the volume has no identity".into());
        let identity = salvage.store.identity()?.ok_or_else(missing)?;
        Ok((salvage, identity))
    }

    /// Returns the record of [`Store::clock`], unless it is missing or damaged.
    #[must_use]
    pub fn clock(&self) -> Option<bytes::Bytes> {
        self.store.clock().ok().flatten()
    }

    /// Returns the recovered state of a group. Reading a damaged record fails, but other records
    /// can still be read afterwards.
    #[must_use]
    pub fn group(&self, id: GroupId) -> GroupStore {
        self.store.group(id)
    }
}

/// A salvage in progress.
struct Recovery {
    scratch: Arc<Scratch>,
    keyring: Option<Arc<Keyring>>,
    files: Arc<ReadOnly>,
    hwm: Arc<Mutex<HighWaterMark>>,
    options: Options,
    /// For each group, the last entry that the salvage itself has applied. Replay can set the
    /// stored position back behind it.
    applied: BTreeMap<GroupId, Option<LogPosition>>,
    /// For each group that has logged nothing since changes were lost, the index that comes next.
    log_ends: BTreeMap<GroupId, u64>,
    findings: Vec<Finding>,
}

impl Recovery {
    /// Returns a new store on the scratch database. One store would not do, because it caches rows
    /// that replay changes, and refuses writes after its first failed read.
    fn store(&self) -> Result<Store, StoreError> {
        let scratch = self.scratch.clone();
        let files = self.files.clone();
        let keyring = self.keyring.clone();
        let hwm = self.hwm.clone();
        Store::assemble(scratch, keyring, files, hwm, None, self.options.clone())
    }

    /// Records what the files beside the database reveal. `cut` is damage in RocksDB's own log.
    fn check_files(&mut self, dir: &Path, cut: Option<StoreError>) {
        let marker = check_damaged(dir).err();
        self.findings.extend(marker.map(|e| Finding::Marker(cause(&e))));
        let files = self.files.as_ref();
        let checked = HighWaterMark::open(files, self.options.clock, true)
            .and_then(|hwm| hwm.manifest.map_or(Ok(()), |known| known.check(files)));
        let damage = checked.err().into_iter().chain(cut);
        self.findings.extend(damage.map(|e| Finding::LostChanges(cause(&e))));
    }

    fn observe(&mut self, event: Replayed<'_>) {
        match event {
            Replayed::LostBodies(place) => self.findings.push(Finding::LostBodies(place)),
            Replayed::LostChanges(place) => {
                self.findings.push(Finding::LostChanges(place));
                let shards = self.cluster().map_or(0, |cluster| cluster.shards);
                for id in (0..=shards).map(GroupId) {
                    if let Some(next) = self.catch_up(id, |_| Ok(())) {
                        self.log_ends.entry(id).or_insert(next);
                    }
                }
            }
            Replayed::Entry(key) => {
                let mut groups = self.log_ends.keys();
                if let Some((group, index)) = groups.find_map(|g| Some((*g, key_index(*g, key)?))) {
                    let next = self.log_ends.remove(&group);
                    self.expect_entries(group, next, index);
                }
            }
        }
    }

    /// Records the loss of the entries from index `next` to just before `end`, if there are any.
    fn expect_entries(&mut self, group: GroupId, next: Option<u64>, end: u64) {
        if let Some(first) = next.filter(|next| *next < end) {
            let last = end - 1;
            self.findings.push(Finding::LostEntries { group, first, last });
        }
    }

    /// Runs `prepare` on a group, and applies its log. Returns the index after the end of the log,
    /// unless that cannot be read.
    fn catch_up(&mut self, id: GroupId, prepare: impl FnOnce(&GroupStore) -> Result<(), StoreError>) -> Option<u64> {
        let caught_up = self.store().and_then(|store| {
            let group = store.group(id);
            prepare(&group)?;
            let done = self.applied.entry(id).or_default();
            apply_log(&group, done, &mut self.findings);
            group.log_state()
        });
        match caught_up {
            Ok(log) => Some(log.last.or(log.purged).map_or(0, |last| last.index + 1)),
            Err(e) => {
                let group = id;
                let cause = cause(&e);
                self.findings.push(Finding::NotApplied { group, cause });
                None
            }
        }
    }

    /// Returns the cluster as group 0 describes it or, failing that, as the node's identity does.
    fn cluster(&self) -> Result<SalvagedCluster, StoreError> {
        let store = self.store()?;
        if let Ok(Some(record)) = queries::cluster(&store.group(GroupId::META).reader()) {
            return Ok(SalvagedCluster {
                id: record.cluster_id,
                name: record.cluster_name,
                shards: record.shards,
                replicas: record.replicas,
            });
        }
        let identity = store
            .identity()
            .ok()
            .flatten()
            .ok_or_else(|| StoreError::ReadFailed("no intact record tells the volume's cluster".into()))?;
        Ok(SalvagedCluster {
            id: identity.cluster_id,
            name: identity.cluster_name,
            shards: identity.shards,
            replicas: identity.replicas,
        })
    }

    /// Brings every group up to date, and compares its log with the high-water mark.
    fn finish(mut self) -> Result<Salvage, StoreError> {
        let marks = self.hwm.lock().expect("no panic while held").marks.clone();
        for id in (0..=self.cluster()?.shards).map(GroupId) {
            let next = self.catch_up(id, snapshot::recover);
            if let Some(synced) = marks.get(&id).and_then(|mark| mark.last) {
                self.expect_entries(id, next, synced.index + 1);
            }
        }
        Ok(Salvage { store: self.store()?, cluster: self.cluster()?, findings: self.findings })
    }
}
