//! A control-plane node in the simulation: the whole node of the product, on a simulated and
//! encrypted volume.
use crate::{
    disk::{Disk, wrapping_keys},
    note,
    plan::Plan,
};
use control_plane::{config::ControlPlaneConfig, node};
use sealane_runtime::identity::{Identity, IdentityConfig};
use sealane_store::{Drive, Options, Pump, PumpAction, Store, StoreError};
use std::{
    future::{pending, ready},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

/// The state of a simulated node that outlives its processes.
#[derive(Debug, Clone)]
pub(crate) struct Host {
    /// Its name.
    pub(crate) name: String,
    /// Its volume.
    pub(crate) disk: Disk,
    identity: Identity,
    config: ControlPlaneConfig,
    /// Storage failed: the process must die now.
    dying: Arc<AtomicBool>,
    /// The reason why the node refused to start, or exited.
    ended: Arc<Mutex<Option<String>>>,
}

/// The name of the nth node.
pub(crate) fn name(n: usize) -> String {
    format!("control-{}", n + 1)
}

/// Returns the address at which relays and peers reach the nth node.
pub(crate) fn address(n: usize) -> String {
    format!("{}:7000", name(n))
}

impl Host {
    /// The nth node of a plan.
    pub(crate) fn new(
        plan: &Plan,
        n: usize,
        disk: Disk,
        identity: Identity,
        files: &IdentityConfig,
    ) -> anyhow::Result<Self> {
        let peers = (0..plan.nodes).filter(|p| *p != n).map(address);
        let text = format!(
            "{{name: {}, listen: '0.0.0.0:7000', advertise: '{}', dataDir: /nowhere, hostname: mail.sim.example,
              identity: {{certificate: {}, key: {}, ca: {}}},
              cluster: {{bootstrap: {}, peers: [{}], shards: {}, replicas: {}}},
              lease: {}ms, healing: {},
              raft: {{heartbeat: {}ms, electionMin: {}ms, electionMax: {}ms, keepEntries: {}}}}}",
            name(n),
            address(n),
            files.certificate.display(),
            files.key.display(),
            files.ca.display(),
            n == 0,
            peers.map(|p| format!("'{p}'")).collect::<Vec<_>>().join(", "),
            plan.shards,
            plan.replicas,
            plan.lease.as_millis(),
            plan.heals,
            plan.heartbeat_ms,
            plan.election_min_ms,
            plan.election_max_ms,
            plan.keep_entries,
        );
        let config = sealane_runtime::config::parse(&text, "simulation", |_| Ok(()), |_| Ok(()))?;
        Ok(Self { name: name(n), disk, identity, config, dying: Arc::default(), ended: Arc::default() })
    }

    /// Returns whether the node's storage has failed fatally since the last call.
    pub(crate) fn take_dying(&self) -> bool {
        self.dying.swap(false, Ordering::Relaxed)
    }

    /// Returns why the node exited by itself, if it has since the last call.
    pub(crate) fn take_ended(&self) -> Option<String> {
        self.ended.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    fn end(&self, why: String) {
        note!("{} ended: {why}", self.name);
        *self.ended.lock().unwrap_or_else(PoisonError::into_inner) = Some(why);
    }

    /// Runs one process of the node.
    pub(crate) async fn run(self) {
        note!("{} starts", self.name);
        let (engine, files) = self.disk.power_on();
        let woken = Arc::new(Notify::new());
        let wake = woken.clone();
        let host = self.clone();
        let options = Options {
            on_fatal: Arc::new(move |e| {
                // The simulation never restores an old copy of a volume, so reporting one is a bug.
                if matches!(e, StoreError::Lost { .. }) {
                    return host.end(format!("the volume is refused: {e}"));
                }
                // The product judges a volume before it opens it, and the damage that it finds then ends no process.
                if host.config.healing && host.disk.lock().lost_vote.is_some() {
                    return;
                }
                note!("{} must die: {e}", host.name);
                host.dying.store(true, Ordering::Relaxed);
            }),
            drive: Drive::Pump(Arc::new(move || wake.notify_one())),
            clock: || tokio::time::Instant::now().into_std(),
            keys: Some(wrapping_keys()),
            ..Options::default()
        };
        let engine = Arc::new(engine);
        let files = Arc::new(files);
        let open = || ready(Store::open_on(engine.clone(), files.clone(), options.clone()));
        let opening = node::open_or_heal(&self.config, &self.identity, files.as_ref(), pending(), open);
        let store = match Box::pin(opening).await {
            Ok(s) => Arc::new(s),
            Err(e) => return self.end(format!("the volume is refused: {e:#}")),
        };
        self.disk.opened();
        if let Some(pump) = store.pump() {
            tokio::task::spawn_local(sync(pump, self.disk.clone(), woken));
        }
        let node = Box::pin(node::serve_on(&self.config, self.identity.clone(), store, CancellationToken::new()));
        match node.await {
            Ok(()) => self.end("stopped".into()),
            Err(e) => self.end(format!("{e:#}")),
        }
    }
}

/// Drives the store's syncs. The product uses a thread for this; here it is a task that sleeps for
/// the simulated disk's latency.
async fn sync(mut pump: Pump, disk: Disk, woken: Arc<Notify>) {
    loop {
        match pump.turn() {
            PumpAction::Sleep(pause) => tokio::time::sleep(pause).await,
            PumpAction::Idle => woken.notified().await,
            PumpAction::Sync => {
                let mark = disk.mark();
                let latency = disk.latency();
                tokio::time::sleep(latency.max(Duration::from_micros(1))).await;
                disk.sync_up_to(mark, || pump.sync());
            }
            PumpAction::Closed => return,
        }
    }
}
