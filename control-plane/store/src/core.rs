//! The state that a store shares with its groups, and the options for opening a store.
use crate::{
    ballast::Ballast,
    encryption::{SealedEngine, WrappingKeys},
    engine::{Batch, Engine, WhenStalled, Written},
    entry_cache::{EntryCache, LogSizes},
    erasable::ErasableEngine,
    error::{OnFatal, StoreError},
    files::Files,
    high_water::HighWaterMark,
    layout::unframe,
    syncer::{Drive, Syncer},
};
use bytes::Bytes;
use sealane_types::GroupId;
use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    time::Instant,
};

/// Options for opening a volume.
#[derive(Clone)]
pub struct Options {
    /// Size of RocksDB's block cache, in bytes.
    pub cache: usize,
    /// Total size of all memtables, in bytes. Also the WAL size that triggers a checkpoint.
    pub write_buffers: usize,
    /// Size of the ballast file that lets a full volume be opened, in bytes; 0 disables it.
    pub ballast: u64,
    /// Callback that runs once when storage has failed. The default aborts the process.
    pub on_fatal: OnFatal,
    /// Hook that runs a write which must block because the database is stalled. The default just
    /// calls it; an async caller first moves its other tasks off the thread.
    pub on_stall: OnStall,
    /// Whether the syncer runs on its own thread or is driven by the caller.
    pub drive: Drive,
    /// The monotonic clock.
    pub clock: fn() -> Instant,
    /// The keys that open an encrypted volume. With the first, [`crate::Store::begin_encryption`]
    /// encrypts one that is not.
    pub keys: Option<WrappingKeys>,
}

/// A hook that runs the given closure, which may block for a long time.
pub type OnStall = Arc<dyn Fn(&mut dyn FnMut()) + Send + Sync>;

impl std::fmt::Debug for Options {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Options").field("cache", &self.cache).field("write_buffers", &self.write_buffers).finish()
    }
}

impl Default for Options {
    fn default() -> Self {
        Self {
            cache: 64 << 20,
            write_buffers: 256 << 20,
            ballast: 0,
            on_fatal: Arc::new(|_| std::process::abort()),
            on_stall: Arc::new(|write| write()),
            drive: Drive::Thread,
            clock: Instant::now,
            keys: None,
        }
    }
}

/// The database, syncer and files that the store and all its groups share.
pub(crate) struct Core {
    pub(crate) engine: Arc<dyn Engine>,
    /// The same object as `engine`.
    pub(crate) erasable: Arc<ErasableEngine>,
    /// The engine below that, if a key is configured.
    pub(crate) sealed: Option<Arc<SealedEngine>>,
    /// See [`crate::Store::erasure_work`].
    pub(crate) erasure_work: AtomicU64,
    pub(crate) syncer: Syncer,
    pub(crate) hwm: Arc<Mutex<HighWaterMark>>,
    pub(crate) files: Arc<dyn Files>,
    pub(crate) ballast: Option<Ballast>,
    pub(crate) on_stall: OnStall,
    pub(crate) groups: Mutex<BTreeMap<GroupId, Arc<GroupShared>>>,
    /// The bytes in the entry caches of all groups.
    pub(crate) cached_bytes: Arc<AtomicUsize>,
}

impl std::fmt::Debug for Core {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Core").field("files", &self.files).finish()
    }
}

impl Core {
    pub(crate) fn get(&self, family: &'static str, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let read = || {
            let value = self.engine.get(family, key)?;
            value.map(|v| unframe(family, key, v)).transpose()
        };
        self.check_read(read())
    }

    /// Passes the result of a read through, and treats a failed read as fatal for the process.
    ///
    /// If the read found damage, the volume is refused from then on: a node that kept serving it
    /// would vouch for data that it has lost. Other nodes hold replicas.
    ///
    /// An I/O error also ends the process, because otherwise only one group's replica would stop
    /// and nothing would restart it. It does not condemn the volume, since the next process may be
    /// able to read the data.
    pub(crate) fn check_read<T>(&self, read: Result<T, StoreError>) -> Result<T, StoreError> {
        read.map_err(|e| self.on_read_error(e))
    }

    /// Like `check_read`, but takes the error of a read instead of its result.
    pub(crate) fn on_read_error(&self, e: StoreError) -> StoreError {
        let e = match e {
            StoreError::Io(why) => StoreError::ReadFailed(why),
            other => other,
        };
        if e.is_damage() || matches!(e, StoreError::ReadFailed(_)) {
            self.syncer.poison(&e);
        }
        e
    }

    /// Writes a batch to memory without syncing it. A failure is fatal.
    ///
    /// This usually takes microseconds and runs on the caller's thread. If the database is stalled
    /// because the disk cannot keep up, the first attempt writes nothing. `fill` is then called
    /// again, and the write blocks inside [`Options::on_stall`].
    pub(crate) fn write(&self, fill: impl Fn(&mut dyn Batch) -> Result<(), StoreError>) -> Result<(), StoreError> {
        self.syncer.check()?;
        let filled = || {
            let mut batch = self.engine.batch();
            // Nothing has been written yet, so an error from `fill` is a read error.
            self.check_read(fill(batch.as_mut()))?;
            Ok::<_, StoreError>(batch)
        };
        let written = match filled()?.write(WhenStalled::Return) {
            Ok(Written::Stalled) => {
                let mut again = Some(filled()?);
                let mut written = Ok(Written::Done);
                (self.on_stall)(&mut || {
                    if let Some(batch) = again.take() {
                        written = batch.write(WhenStalled::Wait);
                    }
                });
                written
            }
            other => other,
        };
        self.or_poison(written.map(drop))
    }

    /// Like `write`, but calls `fill` only once and blocks the caller during a stall.
    pub(crate) fn write_once(
        &self,
        fill: impl FnOnce(&mut dyn Batch) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        self.syncer.check()?;
        let mut batch = self.engine.batch();
        fill(batch.as_mut())?;
        self.or_poison(batch.write(WhenStalled::Wait).map(drop))
    }

    /// Notes that a write which has returned has left work for an erasure.
    pub(crate) fn note_erasure_work(&self) {
        self.erasure_work.fetch_add(1, Ordering::Release);
    }

    pub(crate) fn sync(&self) -> Result<(), StoreError> {
        self.syncer.check()?;
        self.or_poison(self.engine.flush())
    }

    /// Passes the result of a write through. A failure poisons the store, so that all later writes
    /// fail.
    pub(crate) fn or_poison(&self, result: Result<(), StoreError>) -> Result<(), StoreError> {
        if let Err(e) = &result {
            self.syncer.poison(e);
        }
        result
    }
}

#[derive(Debug)]
pub(crate) struct GroupShared {
    pub(crate) id: GroupId,
    /// Lock held while a purge or an apply decides whether a body is still needed.
    pub(crate) bodies: Mutex<()>,
    /// Cache of the newest log entries, which replication and apply read most often.
    pub(crate) recent: Mutex<EntryCache>,
    pub(crate) sizes: Mutex<LogSizes>,
    /// Cache of the state machine's last committed clock record, which applying any entry reads
    /// first.
    pub(crate) clock: Mutex<Option<Bytes>>,
}

impl GroupShared {
    pub(crate) fn new(id: GroupId, recent: EntryCache) -> Self {
        Self {
            id,
            bodies: Mutex::new(()),
            recent: Mutex::new(recent),
            sizes: Mutex::default(),
            clock: Mutex::default(),
        }
    }

    /// Invalidates the cached clock record. Needed whenever the state machine's tables are changed
    /// outside a transaction.
    pub(crate) fn invalidate_clock(&self) {
        *self.clock.lock().expect("no panic while held") = None;
    }
}
