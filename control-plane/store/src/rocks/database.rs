//! The write path: a change goes into the overlay, then into the WAL, then into RocksDB.
use super::{
    change::Change,
    overlay::Overlay,
    tables::Tables,
    wal::{Extent, Wal},
};
use crate::{
    core::Options,
    engine::{WhenStalled, Written},
    error::{OnFatal, StoreError},
};
use std::{
    fmt,
    path::{Path, PathBuf},
    sync::{Condvar, Mutex, MutexGuard},
};

/// Size limits in bytes, all derived from [`Options::write_buffers`].
#[derive(Debug, Clone, Copy)]
pub(super) struct SizeLimits {
    /// Size of a WAL segment.
    pub(super) segment: u64,
    /// WAL size that triggers a checkpoint. Writes stall above twice this size.
    pub(super) wal: u64,
    /// Size of the WAL's tail that a checkpoint skips, because most of its mail is about to be
    /// delivered.
    pub(super) min_tail: u64,
    /// Size of unsynced changes above which a writer must sync them itself.
    unsynced: usize,
    /// Maximum size of the synced bodies that stay cached in memory.
    cached: usize,
    /// Maximum size of the held rows. They are also written to RocksDB once the WAL has grown by
    /// `min_tail` since the oldest of them.
    held: usize,
}

impl SizeLimits {
    fn of(write_buffers: usize) -> Self {
        let wal = write_buffers as u64;
        Self {
            segment: wal / 8,
            wal,
            min_tail: wal / 4,
            unsynced: write_buffers / 4,
            cached: write_buffers / 8,
            held: write_buffers / 64,
        }
    }
}

/// The state that writers and readers share. Its lock is never held during disk I/O.
#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) overlay: Overlay,
    /// Changes that wait for the next sync.
    unsynced: Vec<Change>,
    unsynced_bytes: usize,
    pub(super) wal_bytes: u64,
    /// Whether the database is shutting down and refuses writes.
    closed: bool,
    /// The first failure. Once it is set, nothing is written again (storage rule P4).
    failed: Option<StoreError>,
}

impl State {
    /// Returns an error if the database is closed or has failed.
    pub(super) fn check_open(&self) -> Result<(), StoreError> {
        let closed = self.closed.then(StoreError::shutdown);
        self.failed.clone().or(closed).map_or(Ok(()), Err)
    }
}

/// RocksDB together with the WAL and the overlay. Locks are taken in this order: `checkpoint`,
/// `wal`, `state`.
pub(super) struct Database {
    pub(super) dir: PathBuf,
    pub(super) tables: Tables,
    pub(super) sizes: SizeLimits,
    pub(super) on_fatal: OnFatal,
    /// Held during a checkpoint.
    pub(super) checkpoint: Mutex<()>,
    /// Locked for every write to the WAL or to RocksDB.
    wal: Mutex<Wal>,
    state: Mutex<State>,
    /// Notified when the WAL exceeds its limit or shrinks, and when the database closes or fails.
    pub(super) changed: Condvar,
}

impl fmt::Debug for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Database").field("dir", &self.dir).finish()
    }
}

impl Database {
    /// See [`super::Rocks::open`].
    pub(super) fn open(dir: &Path, options: &Options, new: bool) -> Result<(Self, Option<StoreError>), StoreError> {
        let sizes = SizeLimits::of(options.write_buffers);
        let (tables, cut) = Tables::open(dir, options, new)?;
        let mut overlay = Overlay::default();
        let (wal, cut) = match tables.extent()? {
            Some(known) => Wal::replay(dir, sizes.segment, known, |changes, logged| {
                // RocksDB may already have some of these changes. That is harmless, because replay
                // is idempotent.
                let stored = logged.end;
                let end = logged.end.max(known.end);
                if stored > known.stored {
                    tables.write(&changes, Some(Extent { stored, end, ..known }))?;
                }
                overlay.add(&changes);
                overlay.settle(&changes, &logged);
                overlay.evict(0);
                Ok(())
            })?,
            None => {
                let wal = Wal::create(dir, sizes.segment)?;
                tables.write(&[], Some(wal.extent()))?;
                tables.flush()?;
                (wal, cut)
            }
        };
        let Extent { begin, end, .. } = wal.extent();
        let state = State { overlay, wal_bytes: end - begin, ..State::default() };
        let database = Self {
            dir: dir.to_owned(),
            tables,
            sizes,
            on_fatal: options.on_fatal.clone(),
            checkpoint: Mutex::default(),
            wal: Mutex::new(wal),
            state: Mutex::new(state),
            changed: Condvar::new(),
        };
        Ok((database, cut))
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no panic while held")
    }

    /// Adds changes to the overlay. They are readable on return, and durable after the next
    /// [`Self::sync`].
    pub(super) fn write(&self, mut changes: Vec<Change>, when_stalled: WhenStalled) -> Result<Written, StoreError> {
        let mut state = self.state();
        loop {
            state.check_open()?;
            let must_sync = state.unsynced_bytes > self.sizes.unsynced;
            if !must_sync && state.wal_bytes <= 2 * self.sizes.wal {
                break;
            }
            if when_stalled == WhenStalled::Return {
                return Ok(Written::Stalled);
            }
            state = if must_sync {
                drop(state);
                self.sync()?;
                self.state()
            } else {
                self.changed.wait(state).expect("no panic while held")
            };
        }
        state.overlay.add(&changes);
        state.unsynced_bytes += changes.iter().map(Change::cost).sum::<usize>();
        state.unsynced.append(&mut changes);
        Ok(Written::Done)
    }

    /// Makes all earlier writes durable.
    pub(super) fn sync(&self) -> Result<(), StoreError> {
        self.with_wal(|wal| self.sync_into(wal))
    }

    /// Like `sync`, for a caller that already holds the WAL lock.
    pub(super) fn sync_into(&self, wal: &mut Wal) -> Result<(), StoreError> {
        let changes = {
            let mut state = self.state();
            state.unsynced_bytes = 0;
            std::mem::take(&mut state.unsynced)
        };
        if changes.is_empty() {
            return Ok(());
        }
        let position = wal.extent().end;
        let logged = wal.append(&changes)?;
        let passing: Vec<&Change> = changes.iter().filter(|c| wal.held.write_through(c, position)).collect();
        self.tables.write(passing, Some(wal.extent()))?;
        let mut state = self.state();
        state.overlay.settle(&changes, &logged);
        state.overlay.evict(self.sizes.cached);
        let Extent { begin, stored, end } = wal.extent();
        state.wal_bytes = end - begin;
        if state.wal_bytes > self.sizes.wal {
            self.changed.notify_all();
        }
        drop(state);
        if wal.held.bytes() > self.sizes.held || end - stored > self.sizes.min_tail {
            self.store_held(wal)?;
        }
        Ok(())
    }

    /// Writes all held rows to RocksDB.
    pub(super) fn store_held(&self, wal: &mut Wal) -> Result<(), StoreError> {
        let rows = wal.held.release();
        self.tables.write(&rows, Some(wal.extent()))?;
        self.state().overlay.stored(&rows);
        Ok(())
    }

    /// Runs `work` with exclusive write access to the WAL and RocksDB. A failure is fatal, and is
    /// recorded before the lock is released, because the next caller may rely on a sync that this
    /// one began.
    pub(super) fn with_wal<T>(&self, work: impl FnOnce(&mut Wal) -> Result<T, StoreError>) -> Result<T, StoreError> {
        let mut wal = self.wal.lock().expect("no panic while held");
        self.state().failed.clone().map_or(Ok(()), Err)?;
        work(&mut wal).inspect_err(|e| self.fail(e))
    }

    /// Records a failure, so that all later writes and syncs fail with it.
    pub(super) fn fail(&self, e: &StoreError) {
        self.state().failed.get_or_insert_with(|| e.clone());
        self.changed.notify_all();
    }

    pub(super) fn refuse_writes(&self) {
        self.state().closed = true;
        self.changed.notify_all();
    }
}
