//! Opening and closing a volume, and the records that belong to the node rather than to a group.
mod encrypting;
mod erasing;
mod succession;

use crate::{
    ballast::Ballast,
    core::{Core, GroupShared, Options},
    encryption::{Keyring, SealedEngine},
    engine::Engine,
    entry_cache::EntryCache,
    erasable::ErasableEngine,
    error::StoreError,
    files::{Directory, Files},
    group::GroupStore,
    high_water::HighWaterMark,
    layout::{FieldReader, META, MetaField, frame, meta_key, put_bytes},
    log::{LogPosition, or_none},
    manifest::{DB_NAME, ManifestPrefix},
    markers::{self, check_damaged, check_format, with_damage_marker},
    rocks::{Preview, Rocks},
    scrub::Scrub,
    snapshot,
    syncer::{Drive, Pump, Syncer},
};
use sealane_types::GroupId;
use std::{
    path::Path,
    sync::{Arc, Mutex, atomic::AtomicU64},
};

/// The identity of the node that owns a volume. Only a new incarnation of the cluster changes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeIdentity {
    /// The cluster's id, which is unique to each bootstrap.
    pub cluster_id: String,
    /// The cluster's name, as it appears in certificates.
    pub cluster_name: String,
    /// The node's id, allocated by the metadata group.
    pub node_id: u64,
    /// The number of queue shards in the cluster.
    pub shards: u32,
    /// The replication factor: the number of voters per group.
    pub replicas: u32,
}

impl NodeIdentity {
    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        out.extend_from_slice(&self.node_id.to_be_bytes());
        out.extend_from_slice(&self.shards.to_be_bytes());
        out.extend_from_slice(&self.replicas.to_be_bytes());
        put_bytes(&mut out, self.cluster_id.as_bytes());
        put_bytes(&mut out, self.cluster_name.as_bytes());
        out
    }
}

/// A volume that has been accepted, and is not recovered yet.
pub(crate) struct Examined {
    keyring: Option<Arc<Keyring>>,
    hwm: Arc<Mutex<HighWaterMark>>,
    /// Whether no database has been opened on it before.
    is_new: bool,
}

/// The database of one node.
#[derive(Debug)]
pub struct Store {
    pub(crate) core: Arc<Core>,
    /// The RocksDB engine, kept here until shutdown removes its WAL. `None` for other engines.
    rocks: Mutex<Option<Arc<Rocks>>>,
}

impl Store {
    /// Opens or creates the volume at `dir`, and completes any work that a crash interrupted.
    /// Refuses a volume that has lost acknowledged data, and leaves its files unchanged.
    pub fn open(dir: &Path, mut options: Options) -> Result<Self, StoreError> {
        std::fs::create_dir_all(dir)?;
        let files = Arc::new(Directory(dir.to_owned()));
        let Examined { keyring, hwm, is_new } = Self::examine(&files, &mut options)?;

        // The volume is accepted, and may be changed from here on.
        let ballast = Ballast::before_start(dir, options.ballast)?;
        options.on_fatal = with_damage_marker(dir, options.on_fatal);
        markers::add_wal(files.as_ref())?;
        let (rocks, cut) = Rocks::open(&dir.join(DB_NAME), &options, is_new)?;
        if let Some(why) = cut {
            tracing::warn!(
                damage = %why,
                "the WAL had a damaged tail, which was cut off: unsynced writes are lost, as after a power loss"
            );
        }
        let rocks = Arc::new(rocks);
        // RocksDB has started a new MANIFEST, so track it from the beginning.
        hwm.lock().expect("no panic while held").manifest = Some(ManifestPrefix::default());
        HighWaterMark::track_manifest(&hwm, files.as_ref())?;
        HighWaterMark::spawn_sync_thread(&hwm, files.clone(), options.on_fatal.clone())?;
        let mut store = Self::assemble(rocks.clone(), keyring, files, hwm, Some(ballast), options)?;
        store.rocks = Mutex::new(Some(rocks));
        store.recover()?;
        Ok(store)
    }

    /// Makes all checks that precede recovery, and takes the keys out of `options`. It changes no file
    /// of an existing volume.
    pub(crate) fn examine(files: &Arc<Directory>, options: &mut Options) -> Result<Examined, StoreError> {
        let database = files.names()?.iter().any(|n| n == DB_NAME);
        let format = check_format(files.as_ref())?;
        check_damaged(files.path())?;
        let keyring = Keyring::unlock(files.clone(), format, options.keys.take())?;
        let hwm = HighWaterMark::open(files.as_ref(), options.clock, database)?;
        let known = hwm.manifest;
        let hwm = Arc::new(Mutex::new(hwm));
        if let Some(known) = known {
            known.check(files.as_ref())?;
            Self::judge(files, &hwm, keyring.clone(), options)?;
        }
        Ok(Examined { keyring, hwm, is_new: known.is_none() })
    }

    /// Refuses a volume that [`Self::recover`] would refuse, before recovery changes any file.
    fn judge(
        files: &Arc<Directory>,
        hwm: &Arc<Mutex<HighWaterMark>>,
        keyring: Option<Arc<Keyring>>,
        options: &Options,
    ) -> Result<(), StoreError> {
        let (preview, cut) = Preview::open(&files.path().join(DB_NAME), options)?;
        let passive = Options { on_fatal: Arc::new(|_| ()), drive: Drive::Pump(Arc::new(|| ())), ..options.clone() };
        let store = Self::assemble(Arc::new(preview), keyring, files.clone(), hwm.clone(), None, passive)?;
        let check = |group: GroupStore| {
            let installing = snapshot::interrupted(&group)?;
            if let Some((source, _)) = &installing {
                source.open(files.as_ref())?;
            }
            store.check_mark(&group, installing.and_then(|(_, applied)| applied.last))
        };
        let verdict = store.groups().and_then(|all| all.into_iter().try_for_each(check));
        match (verdict, cut) {
            (Err(StoreError::Lost { group, what }), Some(StoreError::Damaged(damage))) => {
                Err(StoreError::Damaged(format!("{damage}, and without the rest group {group} lacks {what}")))
            }
            (verdict, _) => verdict,
        }
    }

    /// Like [`Self::open`], but on the given engine and files, such as the simulation's. See
    /// [`crate::engine`].
    pub fn open_on(engine: Arc<dyn Engine>, files: Arc<dyn Files>, mut options: Options) -> Result<Self, StoreError> {
        let format = check_format(files.as_ref())?;
        let keyring = Keyring::unlock(files.clone(), format, options.keys.take())?;
        let hwm = HighWaterMark::open(files.as_ref(), options.clock, false)?;
        let hwm = Arc::new(Mutex::new(hwm));
        let store = Self::assemble(engine, keyring, files, hwm, None, options)?;
        store.recover()?;
        Ok(store)
    }

    pub(crate) fn assemble(
        engine: Arc<dyn Engine>,
        keyring: Option<Arc<Keyring>>,
        files: Arc<dyn Files>,
        hwm: Arc<Mutex<HighWaterMark>>,
        ballast: Option<Ballast>,
        options: Options,
    ) -> Result<Self, StoreError> {
        let sealed = keyring.map(|keyring| Arc::new(SealedEngine::new(engine.clone(), keyring)));
        let engine = sealed.clone().map_or(engine, |sealed| sealed);
        let erasable = Arc::new(ErasableEngine::new(engine));
        let engine: Arc<dyn Engine> = erasable.clone();
        let syncer = Syncer::start(engine.clone(), hwm.clone(), options.on_fatal, options.drive)?;
        let core = Arc::new(Core {
            engine,
            erasable,
            sealed,
            erasure_work: AtomicU64::new(0),
            cached_bytes: Arc::default(),
            syncer,
            hwm,
            files,
            ballast,
            on_stall: options.on_stall,
            groups: Mutex::default(),
        });
        Ok(Self { core, rocks: Mutex::default() })
    }

    /// Returns all groups of the volume. It has none before it has an identity.
    fn groups(&self) -> Result<Vec<GroupStore>, StoreError> {
        self.core.check_read(self.core.erasable.check())?;
        if let Some(identity) = self.identity()? {
            let ids = (0..=identity.shards).map(GroupId);
            return Ok(ids.map(|id| self.group(id)).collect());
        }
        let hwm = self.core.hwm.lock().expect("no panic while held");
        if hwm.marks.is_empty() {
            return Ok(Vec::new());
        }
        Err(StoreError::Lost { group: 0, what: "its identity".into() })
    }

    /// Checks a group's vote and log against the high-water mark. `installing` is the position of a
    /// snapshot that is about to replace the log.
    fn check_mark(&self, group: &GroupStore, installing: Option<LogPosition>) -> Result<(), StoreError> {
        let state = group.log_state()?;
        let vote = group.read_vote()?;
        let last = state.last.or(state.purged).max(installing);
        let hwm = self.core.hwm.lock().expect("no panic while held");
        hwm.check(group.id(), vote, last)
    }

    /// Finishes interrupted snapshot installs, and checks every group against the high-water mark.
    fn recover(&self) -> Result<(), StoreError> {
        let groups = self.groups()?;
        // Remove orphaned files first: the volume may be full, and finishing an installation needs
        // space.
        let mut needed = Vec::new();
        for group in &groups {
            needed.extend(snapshot::interrupted(group)?.map(|(source, _)| source.name));
        }
        snapshot::remove_orphans(self.core.files.as_ref(), &needed)?;
        for group in &groups {
            snapshot::recover(group)?;
            self.check_mark(group, None)?;
        }
        Ok(())
    }

    /// Refuses a volume whose log ends before `durable`, a position that a peer remembers this node
    /// acknowledging. This detects an old copy of the whole volume, which the high-water mark
    /// cannot, since it was copied too.
    ///
    /// # Errors
    /// [`StoreError::Lost`].
    pub fn check_against(&self, group: GroupId, durable: LogPosition) -> Result<(), StoreError> {
        let group_store = self.group(group);
        let state = group_store.log_state()?;
        let last = state.last.or(state.purged);
        // A replica that was emptied on leaving the group is not bound by its earlier
        // acknowledgements.
        if last.max(group_store.emptied()?) < Some(durable) {
            return Err(StoreError::Lost {
                group: group.0,
                what: format!("log entries (has {}; a peer was given {durable})", or_none(last)),
            });
        }
        Ok(())
    }

    /// Fails the store, and so ends the process, as a failed write would. A node that failed
    /// [`Self::check_against`] must stop voting immediately.
    pub fn poison(&self, why: &StoreError) {
        self.core.syncer.poison(why);
    }

    /// The volume's identity, once it has one.
    pub fn identity(&self) -> Result<Option<NodeIdentity>, StoreError> {
        let Some(bytes) = self.core.get(META, &meta_key(GroupId::META, MetaField::Identity))? else {
            return Ok(None);
        };
        let mut f = FieldReader::new(META, bytes);
        let text = |b: bytes::Bytes| String::from_utf8_lossy(&b).into_owned();
        Ok(Some(NodeIdentity {
            node_id: f.u64()?,
            shards: f.u32()?,
            replicas: f.u32()?,
            cluster_id: text(f.bytes()?),
            cluster_name: text(f.bytes()?),
        }))
    }

    /// Writes and syncs the volume's identity. Fails if it already has a different one.
    pub fn set_identity(&self, i: &NodeIdentity) -> Result<(), StoreError> {
        if let Some(old) = self.identity()? {
            return if old == *i { Ok(()) } else { Err(StoreError::Io("the volume has an identity already".into())) };
        }
        self.put_meta(MetaField::Identity, &i.encode())
    }

    /// Returns the 16 bytes that uniquely identify this volume. If it has none yet, stores and
    /// syncs `fresh` first.
    pub fn incarnation(&self, fresh: [u8; 16]) -> Result<[u8; 16], StoreError> {
        if let Some(b) = self.core.get(META, &meta_key(GroupId::META, MetaField::Incarnation))? {
            return b.as_ref().try_into().map_err(|_| StoreError::Corrupt {
                family: META,
                key: "incarnation".into(),
                reason: "needs 16 bytes".into(),
            });
        }
        self.put_meta(MetaField::Incarnation, &fresh)?;
        Ok(fresh)
    }

    /// Returns this node's state for co-signing the evidence log. The record is not replicated.
    pub fn cosigner(&self) -> Result<Option<bytes::Bytes>, StoreError> {
        self.core.get(META, &meta_key(GroupId::META, MetaField::Cosigner))
    }

    /// Stores and syncs the record that [`Self::cosigner`] returns.
    pub fn set_cosigner(&self, record: &[u8]) -> Result<(), StoreError> {
        self.put_meta(MetaField::Cosigner, record)
    }

    /// Returns what this node knew about the time when it last ran. The record is not replicated.
    pub fn clock(&self) -> Result<Option<bytes::Bytes>, StoreError> {
        self.core.get(META, &meta_key(GroupId::META, MetaField::Clock))
    }

    /// Stores and syncs the record that [`Self::clock`] returns.
    pub fn set_clock(&self, record: &[u8]) -> Result<(), StoreError> {
        self.put_meta(MetaField::Clock, record)
    }

    fn put_meta(&self, field: MetaField, payload: &[u8]) -> Result<(), StoreError> {
        self.core.write(|batch| {
            let key = meta_key(GroupId::META, field);
            batch.put(META, &key, &frame(&[payload]));
            Ok(())
        })?;
        self.core.sync()
    }

    /// The storage of one group. Handles of one group share their state.
    pub fn group(&self, id: GroupId) -> GroupStore {
        let mut groups = self.core.groups.lock().expect("no panic while held");
        let shared = groups
            .entry(id)
            .or_insert_with(|| {
                let cache = EntryCache::new(self.core.cached_bytes.clone());
                Arc::new(GroupShared::new(id, cache))
            })
            .clone();
        GroupStore { core: self.core.clone(), shared }
    }

    /// Returns the files beside the database.
    pub fn files(&self) -> &dyn Files {
        self.core.files.as_ref()
    }

    /// Returns the free space on the volume, in bytes.
    pub fn free_bytes(&self) -> Result<u64, StoreError> {
        Ok(self.core.files.free_bytes()?)
    }

    /// Starts a scrub, a pass that reads and verifies all stored data.
    pub fn scrub(&self) -> Scrub {
        Scrub::new(self.core.clone(), self.rocks.lock().expect("no panic while held").clone())
    }

    /// Creates the ballast file if it is missing and at least `wanted` bytes would remain free.
    pub fn ensure_ballast(&self, wanted: u64) -> Result<(), StoreError> {
        let ballast = self.core.ballast.as_ref();
        ballast.map_or(Ok(()), |ballast| ballast.keep(wanted))
    }

    /// Returns the bytes that the ballast will take once it is created, or 0 if it exists.
    #[must_use]
    pub fn missing_ballast(&self) -> u64 {
        self.core.ballast.as_ref().map_or(0, Ballast::missing)
    }

    /// Deletes the ballast file if so few bytes are `free` that this process would soon run out of
    /// space.
    pub fn release_ballast(&self, free: u64) -> Result<(), StoreError> {
        let ballast = self.core.ballast.as_ref();
        ballast.map_or(Ok(()), |ballast| ballast.spend(free))
    }

    /// See [`Engine::allow_garbage_collection`].
    pub fn allow_garbage_collection(&self, bytes: u64) -> Result<(), StoreError> {
        self.core.engine.allow_garbage_collection(bytes)
    }

    /// See [`Engine::unflushed_bytes`].
    pub fn unflushed_bytes(&self) -> Result<u64, StoreError> {
        self.core.engine.unflushed_bytes()
    }

    /// See [`Engine::reclaim`].
    pub fn reclaim(&self, bytes: u64) -> Result<(), StoreError> {
        self.core.engine.reclaim(bytes)
    }

    /// Returns the handle that drives the syncer, or `None` if the syncer has its own thread.
    pub fn pump(&self) -> Option<Pump> {
        self.core.syncer.pump()
    }

    /// Registers the Prometheus metrics of the store.
    pub fn register(&self, registry: &mut prometheus_client::registry::Registry) {
        self.core.syncer.metrics.register(registry);
    }

    /// Syncs, empties the WAL, writes the high-water mark, stops the syncer.
    pub fn shutdown(&self) {
        let core = &self.core;
        core.syncer.shutdown();
        if core.sync().is_err() {
            return;
        }
        if let Err(e) = self.remove_wal() {
            tracing::warn!(error = %e, "the WAL could not be removed, so an older version cannot open this volume");
        }
        // Otherwise the process would wait for a running `reclaim` before it exits.
        core.engine.stop_background_work();
        let followed = HighWaterMark::track_manifest(&core.hwm, core.files.as_ref());
        let written = core.hwm.lock().expect("no panic while held").write(true);
        if let Err(e) = followed.and(written) {
            tracing::warn!(error = %e, "high-water mark not written at shutdown");
        }
    }

    fn remove_wal(&self) -> Result<(), StoreError> {
        let Some(rocks) = self.rocks.lock().expect("no panic while held").take() else {
            return Ok(());
        };
        if self.unflushed_bytes()? > self.free_bytes()? / 2 {
            return Err(StoreError::Io("the volume is nearly full".into()));
        }
        rocks.close()?;
        markers::remove_wal(self.core.files.as_ref())
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        self.core.syncer.shutdown();
    }
}
