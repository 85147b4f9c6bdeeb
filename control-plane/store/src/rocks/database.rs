//! The way of a change: into the overlay, then into the WAL, then into RocksDB.
use super::{
    change::Change,
    overlay::Overlay,
    tables::Tables,
    wal::{Extent, Wal},
};
use crate::{
    core::Options,
    engine::{Patience, Written},
    error::{OnFatal, StoreError},
};
use std::{
    fmt,
    path::{Path, PathBuf},
    sync::{Condvar, Mutex, MutexGuard},
};

/// Sizes in octets, all of them parts of [`Options::write_buffers`].
#[derive(Debug, Clone, Copy)]
pub(super) struct Sizes {
    /// Of a segment.
    pub(super) segment: u64,
    /// A longer WAL is due for a checkpoint. Writes wait while it is twice as long.
    pub(super) wal: u64,
    /// Of the end of the WAL, which a checkpoint leaves alone: most of its mail is about to go.
    pub(super) young: u64,
    /// With more changes than this to be synced, a writer syncs them itself.
    unsynced: usize,
    /// Of synced bodies that stay in memory.
    cached: usize,
    /// Of held rows. They also go to RocksDB when the WAL has grown by `young` since the first.
    held: usize,
}

impl Sizes {
    fn of(write_buffers: usize) -> Self {
        let wal = write_buffers as u64;
        Self {
            segment: wal / 8,
            wal,
            young: wal / 4,
            unsynced: write_buffers / 4,
            cached: write_buffers / 8,
            held: write_buffers / 64,
        }
    }
}

/// What writers and readers share. Nobody waits for the disk while holding it.
#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) overlay: Overlay,
    /// Changes that no sync has taken yet, and their cost.
    unsynced: Vec<Change>,
    unsynced_octets: usize,
    pub(super) wal_octets: u64,
    /// No more writes are taken.
    closed: bool,
    /// P4: nothing is written any more.
    failed: Option<StoreError>,
}

impl State {
    /// Fails if the database takes no more writes.
    pub(super) fn check_open(&self) -> Result<(), StoreError> {
        let closed = self.closed.then(StoreError::end);
        self.failed.clone().or(closed).map_or(Ok(()), Err)
    }
}

/// Locks are taken in this order: `checkpoint`, `wal`, `state`.
pub(super) struct Database {
    pub(super) dir: PathBuf,
    pub(super) tables: Tables,
    pub(super) sizes: Sizes,
    pub(super) on_fatal: OnFatal,
    /// Held during a checkpoint.
    pub(super) checkpoint: Mutex<()>,
    /// Held by whoever writes to the WAL or to RocksDB.
    wal: Mutex<Wal>,
    state: Mutex<State>,
    /// The WAL became too long or shorter, or the database ended.
    pub(super) changed: Condvar,
}

impl fmt::Debug for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Database").field("dir", &self.dir).finish()
    }
}

impl Database {
    /// See [`super::Rocks::open`].
    pub(super) fn open(
        dir: &Path,
        options: &Options,
        new: bool,
    ) -> Result<(Self, Option<StoreError>), StoreError> {
        let sizes = Sizes::of(options.write_buffers);
        let (tables, cut) = Tables::open(dir, options, new)?;
        let mut overlay = Overlay::default();
        let (wal, cut) = match tables.extent()? {
            Some(known) => Wal::replay(dir, sizes.segment, known, |changes, logged| {
                // No change depends on what was there: RocksDB may have some of them already.
                let (stored, end) = (logged.end, logged.end.max(known.end));
                if stored > known.stored {
                    tables.write(
                        &changes,
                        Some(Extent {
                            stored,
                            end,
                            ..known
                        }),
                    )?;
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
        let state = State {
            overlay,
            wal_octets: end - begin,
            ..State::default()
        };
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

    /// Changes are readable when this returns, and durable after the next [`Self::sync`].
    pub(super) fn write(
        &self,
        mut changes: Vec<Change>,
        patience: Patience,
    ) -> Result<Written, StoreError> {
        let mut state = self.state();
        loop {
            state.check_open()?;
            let much = state.unsynced_octets > self.sizes.unsynced;
            if !much && state.wal_octets <= 2 * self.sizes.wal {
                break;
            }
            if patience == Patience::None {
                return Ok(Written::Stalled);
            }
            state = if much {
                drop(state);
                self.sync()?;
                self.state()
            } else {
                self.changed.wait(state).expect("no panic while held")
            };
        }
        state.overlay.add(&changes);
        state.unsynced_octets += changes.iter().map(Change::cost).sum::<usize>();
        state.unsynced.append(&mut changes);
        Ok(Written::Done)
    }

    /// Makes durable all that was written before the call.
    pub(super) fn sync(&self) -> Result<(), StoreError> {
        self.with_wal(|wal| self.sync_into(wal))
    }

    /// The same for who holds the WAL.
    pub(super) fn sync_into(&self, wal: &mut Wal) -> Result<(), StoreError> {
        let changes = {
            let mut state = self.state();
            state.unsynced_octets = 0;
            std::mem::take(&mut state.unsynced)
        };
        if changes.is_empty() {
            return Ok(());
        }
        let position = wal.extent().end;
        let logged = wal.append(&changes)?;
        let passing = changes.iter().filter(|c| wal.held.passes(c, position));
        let passing: Vec<&Change> = passing.collect();
        self.tables.write(passing, Some(wal.extent()))?;
        let mut state = self.state();
        state.overlay.settle(&changes, &logged);
        state.overlay.evict(self.sizes.cached);
        let Extent { begin, stored, end } = wal.extent();
        state.wal_octets = end - begin;
        if state.wal_octets > self.sizes.wal {
            self.changed.notify_all();
        }
        drop(state);
        if wal.held.octets() > self.sizes.held || end - stored > self.sizes.young {
            self.store_held(wal)?;
        }
        Ok(())
    }

    /// Gives RocksDB all held rows.
    pub(super) fn store_held(&self, wal: &mut Wal) -> Result<(), StoreError> {
        let rows = wal.held.release();
        self.tables.write(&rows, Some(wal.extent()))?;
        self.state().overlay.stored(&rows);
        Ok(())
    }

    /// Runs `work` while nobody else writes to the WAL or to RocksDB. Its failure is final, and is
    /// noted before the next one runs: that one may count on a sync that this one began.
    pub(super) fn with_wal<T>(
        &self,
        work: impl FnOnce(&mut Wal) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let mut wal = self.wal.lock().expect("no panic while held");
        self.state().failed.clone().map_or(Ok(()), Err)?;
        work(&mut wal).inspect_err(|e| self.fail(e))
    }

    /// All later writes and syncs fail with this error.
    pub(super) fn fail(&self, e: &StoreError) {
        self.state().failed.get_or_insert_with(|| e.clone());
        self.changed.notify_all();
    }

    pub(super) fn refuse_writes(&self) {
        self.state().closed = true;
        self.changed.notify_all();
    }
}
