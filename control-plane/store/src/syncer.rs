//! The syncer, which implements group commit: one sync covers the writes of all Raft groups on the
//! node.
//!
//! In the product a thread drives it. In the simulation, which has no threads ([`Drive::Pump`]),
//! the owner of the store drives it through a [`Pump`]. Both share the same logic: when to wait for
//! more writes ([`Pacer`]), what a sync covers, and that callbacks run after it, in order
//! ([`Shared::finish`]).
use crate::{
    engine::Engine,
    error::{OnFatal, StoreError},
    high_water::{HighWaterMark, SyncedWrite},
};
use prometheus_client::{
    metrics::{
        counter::Counter,
        histogram::{Histogram, exponential_buckets},
    },
    registry::Registry,
};
use sealane_mutants::mutant;
use sealane_types::GroupId;
use std::{
    sync::{Arc, Condvar, Mutex, MutexGuard, mpsc},
    thread::JoinHandle,
    time::{Duration, Instant},
};

/// How long the syncer waits for more writes after a sync that covered at least
/// `MIN_WRITES_TO_LINGER` of them. On a busy node the fixed cost of a sync dominates. A mostly idle
/// node never waits.
const LINGER: Duration = Duration::from_micros(3500);
/// A single client can cause two writes at once: its message, and earlier delivery results.
const MIN_WRITES_TO_LINGER: usize = 3;
/// How long a thread that got a follow-on error waits for another thread to report the original
/// cause.
const ROOT_CAUSE_TIMEOUT: Duration = Duration::from_secs(2);

/// A callback that runs once on the syncer thread, with the result of the sync that covers the
/// write.
pub type Flushed = Box<dyn FnOnce(Result<(), StoreError>) + Send>;

struct PendingWrite {
    group: GroupId,
    wrote: SyncedWrite,
    done: Flushed,
}

#[derive(Default)]
struct Queue {
    items: Vec<PendingWrite>,
    /// Items that a [`Pump`] has taken and whose simulated sync is in progress.
    in_flight: Vec<PendingWrite>,
    closed: bool,
    poisoned: Option<String>,
}

/// How the syncer is driven.
#[derive(Clone, Default)]
pub enum Drive {
    /// The syncer runs on its own thread.
    #[default]
    Thread,
    /// The owner of the store drives it through [`crate::Store::pump`]. The callback signals that
    /// there is work.
    Pump(Arc<dyn Fn() + Send + Sync>),
}

impl std::fmt::Debug for Drive {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Thread => "Thread",
            Self::Pump(_) => "Pump",
        })
    }
}

pub(crate) struct Syncer {
    shared: Arc<Shared>,
    thread: Mutex<Option<JoinHandle<()>>>,
    drive: Drive,
    pub(crate) metrics: SyncMetrics,
}

struct Shared {
    engine: Arc<dyn Engine>,
    hwm: Arc<Mutex<HighWaterMark>>,
    queue: Mutex<Queue>,
    wake: Condvar,
    on_fatal: OnFatal,
    metrics: SyncMetrics,
}

/// Decides whether the next sync first waits for more writes to batch.
#[derive(Debug, Default)]
struct Pacer {
    busy: bool,
}

impl Pacer {
    fn linger(&self) -> Option<Duration> {
        self.busy.then_some(LINGER)
    }
    fn covers(&mut self, items: usize) {
        self.busy = items >= MIN_WRITES_TO_LINGER;
    }
}

impl std::fmt::Debug for Syncer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Syncer")
    }
}

/// Counters of the syncer.
#[derive(Debug, Clone)]
pub(crate) struct SyncMetrics {
    seconds: Histogram,
    syncs: Counter,
    writes: Counter,
}

impl SyncMetrics {
    fn new() -> Self {
        Self {
            seconds: Histogram::new(exponential_buckets(0.0001, 2.0, 18)),
            syncs: Counter::default(),
            writes: Counter::default(),
        }
    }

    pub(crate) fn register(&self, registry: &mut Registry) {
        let r = registry.sub_registry_with_prefix("sealane_store");
        r.register("sync_seconds", "Duration of one WAL sync", self.seconds.clone());
        r.register("syncs", "WAL syncs", self.syncs.clone());
        r.register(
            "synced_writes",
            "Appends and votes made durable: divided by syncs, the group commit factor",
            self.writes.clone(),
        );
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().expect("no panic while held")
    }

    /// Syncs the engine and records `items` in the high-water mark. After a failure it never syncs
    /// again, because a later success would prove nothing (storage rule P4).
    fn sync(&self, items: &[PendingWrite]) -> Result<(), StoreError> {
        if let Some(why) = &self.lock().poisoned {
            return Err(StoreError::Poisoned(why.clone()));
        }
        let started = Instant::now();
        let result = match self.engine.flush() {
            Err(_) if mutant!(RetriesFailedSync) => self.engine.flush(),
            result => result,
        };
        match &result {
            Ok(()) => {
                self.metrics.seconds.observe(started.elapsed().as_secs_f64());
                self.metrics.syncs.inc();
                self.metrics.writes.inc_by(items.len() as u64);
                self.hwm.lock().expect("no panic while held").record_synced(items.iter().map(|i| (i.group, i.wrote)));
            }
            Err(e) => self.poison(e),
        }
        result
    }

    /// Runs the callbacks in the order of their writes. Must be called only after the sync (storage
    /// rule P1).
    fn finish(items: Vec<PendingWrite>, result: &Result<(), StoreError>) {
        for item in items {
            (item.done)(result.clone());
        }
    }

    fn poison(&self, e: &StoreError) {
        if e.is_follow_on() {
            self.wait_for_root_cause();
        }
        let first = {
            let mut q = self.lock();
            let first = q.poisoned.is_none();
            q.poisoned.get_or_insert_with(|| e.to_string());
            first
        };
        if first && !e.is_shutdown() {
            tracing::error!(error = %e, "storage failed: this process takes no more writes");
            (self.on_fatal)(e);
        }
    }

    /// Waits for the thread that saw the original error to report it. The cause matters, because a
    /// failed sync condemns the volume and a full disk does not. If no cause is reported, the
    /// checks at the next start decide.
    fn wait_for_root_cause(&self) {
        let until = Instant::now() + ROOT_CAUSE_TIMEOUT;
        while self.lock().poisoned.is_none() && Instant::now() < until {
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    /// Writes pending changes of the high-water mark if no sync is waiting.
    fn write_mark_if_idle(&self) {
        if self.lock().items.is_empty() {
            self.hwm.lock().expect("no panic while held").write_pending();
        }
    }

    /// Runs the loop of the syncer thread until the store shuts down.
    fn run(&self) {
        let mut pace = Pacer::default();
        loop {
            if let Some(linger) = pace.linger() {
                std::thread::sleep(linger);
            }
            self.write_mark_if_idle();
            let (items, closed) = {
                let mut q = self.lock();
                while q.items.is_empty() && !q.closed {
                    q = self.wake.wait(q).expect("no panic while held");
                }
                (std::mem::take(&mut q.items), q.closed)
            };
            if items.is_empty() && closed {
                return;
            }
            pace.covers(items.len());
            let result = self.sync(&items);
            Self::finish(items, &result);
        }
    }

    /// Syncs everything that is queued, on the calling thread. Used when there is no syncer thread.
    fn sync_inline(&self) {
        loop {
            let items = {
                let mut q = self.lock();
                let mut items = std::mem::take(&mut q.in_flight);
                items.append(&mut q.items);
                items
            };
            if items.is_empty() {
                return;
            }
            let result = self.sync(&items);
            Self::finish(items, &result);
        }
    }
}

/// Runs the callback before the sync, a deliberate violation of storage rules P1 and P2 for
/// `sealane_mutants`.
fn complete_before_sync(done: Flushed) -> Flushed {
    done(Ok(()));
    Box::new(|_| ())
}

impl Syncer {
    pub(crate) fn start(
        engine: Arc<dyn Engine>,
        hwm: Arc<Mutex<HighWaterMark>>,
        on_fatal: OnFatal,
        drive: Drive,
    ) -> Result<Self, StoreError> {
        let metrics = SyncMetrics::new();
        let shared = Arc::new(Shared {
            engine,
            hwm,
            queue: Mutex::default(),
            wake: Condvar::new(),
            on_fatal,
            metrics: metrics.clone(),
        });
        let thread = match drive {
            Drive::Pump(_) => None,
            Drive::Thread => {
                let shared = shared.clone();
                let named = std::thread::Builder::new().name("syncer".into());
                Some(named.spawn(move || shared.run())?)
            }
        };
        Ok(Self { shared, thread: Mutex::new(thread), drive, metrics })
    }

    fn wake(&self) {
        match &self.drive {
            Drive::Thread => self.shared.wake.notify_one(),
            Drive::Pump(wake) => wake(),
        }
    }

    /// Queues `done` to run after the next sync. The write itself must already be in the engine.
    pub(crate) fn submit(&self, group: GroupId, wrote: SyncedWrite, done: Flushed) {
        let done = match wrote {
            SyncedWrite::Log(_) if mutant!(AppendsBeforeSync) => complete_before_sync(done),
            SyncedWrite::Vote(_) if mutant!(VotesBeforeSync) => complete_before_sync(done),
            _ => done,
        };
        let mut q = self.shared.lock();
        if let Some(why) = &q.poisoned {
            let e = StoreError::Poisoned(why.clone());
            drop(q);
            done(Err(e));
        } else if q.closed {
            drop(q);
            done(Err(StoreError::Poisoned("store is shut down".into())));
        } else {
            q.items.push(PendingWrite { group, wrote, done });
            drop(q);
            self.wake();
        }
    }

    /// Waits until all that is queued now is synced.
    pub(crate) fn drain(&self, group: GroupId) -> Result<(), StoreError> {
        let (tx, rx) = mpsc::channel();
        self.submit(group, SyncedWrite::Nothing, Box::new(move |r| drop(tx.send(r))));
        if let Drive::Pump(_) = self.drive {
            self.shared.sync_inline();
        }
        rx.recv().map_err(|_| StoreError::Poisoned("syncer stopped".into()))?
    }

    /// Fails if an earlier write failed.
    pub(crate) fn check(&self) -> Result<(), StoreError> {
        match &self.shared.lock().poisoned {
            Some(why) => Err(StoreError::Poisoned(why.clone())),
            None => Ok(()),
        }
    }

    /// Records a failure that happened outside the syncer, so that all later writes fail.
    pub(crate) fn poison(&self, e: &StoreError) {
        self.shared.poison(e);
    }

    /// Returns the handle that drives the syncer, or `None` if it has its own thread.
    pub(crate) fn pump(&self) -> Option<Pump> {
        matches!(self.drive, Drive::Pump(_)).then(|| Pump { shared: self.shared.clone(), pace: Pacer::default() })
    }

    pub(crate) fn shutdown(&self) {
        self.shared.lock().closed = true;
        self.wake();
        if let Drive::Pump(_) = self.drive {
            self.shared.sync_inline();
        }
        if let Some(t) = self.thread.lock().expect("no panic while held").take() {
            let _ = t.join();
        }
    }
}

/// What the driver of a [`Pump`] should do next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PumpAction {
    /// Call [`Pump::turn`] again after this delay.
    Sleep(Duration),
    /// Call [`Pump::turn`] again when the wake callback fires.
    Idle,
    /// A sync has begun. Call [`Pump::sync`] after the simulated disk latency.
    Sync,
    /// The store is shut down.
    Closed,
}

/// Drives the syncer of a store that was opened with [`Drive::Pump`].
pub struct Pump {
    shared: Arc<Shared>,
    pace: Pacer,
}

impl std::fmt::Debug for Pump {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Pump")
    }
}

impl Pump {
    /// Advances the syncer, and returns what the driver should do next.
    pub fn turn(&mut self) -> PumpAction {
        if let Some(rest) = self.pace.linger() {
            self.pace = Pacer::default();
            return PumpAction::Sleep(rest);
        }
        self.shared.write_mark_if_idle();
        let mut q = self.shared.lock();
        if q.items.is_empty() {
            return if q.closed { PumpAction::Closed } else { PumpAction::Idle };
        }
        q.in_flight = std::mem::take(&mut q.items);
        self.pace.covers(q.in_flight.len());
        PumpAction::Sync
    }

    /// Performs the sync that [`PumpAction::Sync`] announced, and runs the callbacks of the writes that
    /// it covers.
    pub fn sync(&mut self) {
        let items = std::mem::take(&mut self.shared.lock().in_flight);
        if items.is_empty() {
            return;
        }
        let result = self.shared.sync(&items);
        Shared::finish(items, &result);
    }
}
