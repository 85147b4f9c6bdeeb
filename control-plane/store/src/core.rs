//! What a store and its groups share, and how it is opened.
use crate::{
    ballast::Ballast,
    engine::{Batch, Engine, Patience, Written},
    error::{OnFatal, StoreError},
    files::Files,
    hwm::HighWater,
    layout::unframe,
    recent::{LogSizes, Recent},
    syncer::{Drive, Syncer},
};
use bytes::Bytes;
use sealane_types::GroupId;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Instant,
};

/// How a volume is opened.
#[derive(Clone)]
pub struct Options {
    /// Octets of block cache.
    pub cache: usize,
    /// Octets of all memtables together, and of the WAL before a checkpoint.
    pub write_buffers: usize,
    /// Octets that are kept back so that a full volume can be opened; 0: none.
    pub ballast: u64,
    /// Called once when storage has failed; the default ends the process.
    pub on_fatal: OnFatal,
    /// Runs a write that has to wait because the database is stalled; the default just runs it. An
    /// async caller moves its other work away first.
    pub on_stall: OnStall,
    /// Who drives the syncer.
    pub drive: Drive,
    /// Monotonic.
    pub clock: fn() -> Instant,
}

/// Runs the closure, which may block for long.
pub type OnStall = Arc<dyn Fn(&mut dyn FnMut()) + Send + Sync>;

impl std::fmt::Debug for Options {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Options")
            .field("cache", &self.cache)
            .field("write_buffers", &self.write_buffers)
            .finish()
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
        }
    }
}

/// Shared by the store and its groups.
pub(crate) struct Core {
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) syncer: Syncer,
    pub(crate) hwm: Arc<Mutex<HighWater>>,
    pub(crate) files: Arc<dyn Files>,
    pub(crate) ballast: Option<Ballast>,
    pub(crate) on_stall: OnStall,
    pub(crate) groups: Mutex<BTreeMap<GroupId, Arc<GroupShared>>>,
}

impl std::fmt::Debug for Core {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Core").field("files", &self.files).finish()
    }
}

impl Core {
    pub(crate) fn get(
        &self,
        family: &'static str,
        key: &[u8],
    ) -> Result<Option<Bytes>, StoreError> {
        let read = || {
            let value = self.engine.get(family, key)?;
            value.map(|v| unframe(family, key, v)).transpose()
        };
        self.noticed(read())
    }

    /// A volume on which a read finds damage takes part in nothing any more, and does not come
    /// back: who serves the rest of it would answer for what it lost. Others have copies.
    ///
    /// A read that fails ends the process as well: in one group it would end this replica only, and
    /// nobody would start it again. But it is no damage: the next process may read what this one
    /// could not.
    pub(crate) fn noticed<T>(&self, read: Result<T, StoreError>) -> Result<T, StoreError> {
        read.map_err(|e| self.notice(e))
    }

    /// The same for an error on its way.
    pub(crate) fn notice(&self, e: StoreError) -> StoreError {
        let e = match e {
            StoreError::Io(why) => StoreError::Unread(why),
            other => other,
        };
        if e.is_damage() || matches!(e, StoreError::Unread(_)) {
            self.syncer.poison(&e);
        }
        e
    }

    /// Writes a batch to memory, unsynced. A failure is final.
    ///
    /// Usually this takes microseconds and happens on the caller's thread. While the database is
    /// stalled (the disk does not keep up) nothing was written at first: the batch is made again,
    /// and the write waits where [`Options::on_stall`] lets it.
    pub(crate) fn write(
        &self,
        fill: impl Fn(&mut dyn Batch) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        self.syncer.check()?;
        let filled = || {
            let mut batch = self.engine.batch();
            // What fails here is a read: nothing is written yet.
            self.noticed(fill(batch.as_mut()))?;
            Ok::<_, StoreError>(batch)
        };
        let written = match filled()?.write(Patience::None) {
            Ok(Written::Stalled) => {
                let mut again = Some(filled()?);
                let mut written = Ok(Written::Done);
                (self.on_stall)(&mut || {
                    if let Some(batch) = again.take() {
                        written = batch.write(Patience::Wait);
                    }
                });
                written
            }
            other => other,
        };
        self.or_poison(written.map(drop))
    }

    /// The same for a caller that may block.
    pub(crate) fn write_once(
        &self,
        fill: impl FnOnce(&mut dyn Batch) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        self.syncer.check()?;
        let mut batch = self.engine.batch();
        fill(batch.as_mut())?;
        self.or_poison(batch.write(Patience::Wait).map(drop))
    }

    pub(crate) fn sync(&self) -> Result<(), StoreError> {
        self.syncer.check()?;
        self.or_poison(self.engine.flush())
    }

    /// A write that failed is final.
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
    /// Held while a purge or an apply decides whether a body is still needed.
    pub(crate) bodies: Mutex<()>,
    /// The last entries: what replication and apply read most often is what was just written.
    pub(crate) recent: Mutex<Recent>,
    pub(crate) sizes: Mutex<LogSizes>,
    /// The clock record as it was last committed: every entry begins with reading it.
    pub(crate) clock: Mutex<Option<Bytes>>,
}

impl GroupShared {
    pub(crate) fn new(id: GroupId) -> Self {
        Self {
            id,
            bodies: Mutex::new(()),
            recent: Mutex::default(),
            sizes: Mutex::default(),
            clock: Mutex::default(),
        }
    }

    /// The state machine's tables were changed past its transactions.
    pub(crate) fn forget_clock(&self) {
        *self.clock.lock().expect("no panic while held") = None;
    }
}
