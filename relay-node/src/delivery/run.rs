//! The delivery task, which receives leases and spawns an attempt for each.
use super::{
    DeliveryEngine, QueueControl, Services, call_out,
    limits::{addresses, quota_task},
    queue_control::Memory,
    routes::RouteWatch,
    send::connection::Connection,
};
use crate::{
    config::RelayNodeConfig,
    memory::body_cache::BodyCache,
    queue::{
        callout::CalloutRequest,
        lease::{Lease, LeaseClock},
    },
};
use sealane_client::{CoordinatorClient, DeliverClient, LeasedWork, MonitoringClient, TransportClient};
use sealane_wire::v1;
use std::{sync::Arc, time::Duration};
use tokio::{sync::mpsc, task::JoinSet, time::Instant};
use tokio_util::sync::CancellationToken;

/// The interval between sweeps for expired idle connections and cached bodies.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// The time allowed at shutdown for closing connections with QUIT and releasing quotas.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// What connects the delivery task with the control plane and with acceptance.
#[derive(Debug)]
pub(crate) struct Channels {
    /// The client that receives leases and reports outcomes. It must live until [`run`] returns.
    pub(crate) control: DeliverClient,
    /// The client for the cluster's shared state about destinations, such as warm-up counts.
    pub(crate) transport: TransportClient,
    /// The client of the quota coordinator, which grants connection slots and rate tokens.
    pub(crate) coordinator: CoordinatorClient,
    /// The client that shares what attempts and probes show of routes.
    pub(crate) monitoring: MonitoringClient,
    /// The cache of bodies that this relay accepted itself.
    pub(crate) kept: BodyCache,
    /// Callout requests from recipient verification.
    pub(crate) callouts: mpsc::Receiver<CalloutRequest>,
}

/// Delivers until `shutdown`; then takes no more leases, gives back those not begun, lets the
/// others finish within the drain timeout and waits for their outcomes to be recorded.
///
/// # Cancel safety
/// All attempts end at once, as if the process died.
pub(crate) async fn run(config: &RelayNodeConfig, services: Services, channels: Channels, shutdown: CancellationToken) {
    let Channels { control: client, kept, .. } = channels;
    let memory = Memory::new(config.body_budget.0 / 4, services.metrics.body_bytes().clone());
    let control = QueueControl::new(client.clone(), channels.transport, memory, kept.clone());
    let hostname = config.hostname.clone();
    let options = config.delivery.clone();
    let engine = Arc::new(DeliveryEngine::new(hostname, options, control, services));
    let stop_quota_task = CancellationToken::new();
    // A `JoinSet` aborts the task if the shutdown times out or this future is dropped.
    let mut quota_task = JoinSet::new();
    quota_task.spawn(quota_task::run(
        engine.slots.clone(),
        engine.pool.clone(),
        channels.coordinator,
        client.clone(),
        engine.metrics.clone(),
        stop_quota_task.clone(),
    ));
    let mut background = JoinSet::new();
    background.spawn(call_out::answer(engine.clone(), channels.callouts));
    background.spawn(super::tenant_test::answer(engine.clone()));
    background.spawn(addresses::announce(engine.policy.clone(), client.clone()));
    background.spawn(RouteWatch::new(engine.clone(), channels.monitoring, config.name.clone()).run());
    let mut attempts = JoinSet::new();
    let mut closing = JoinSet::new();
    let mut sweep = tokio::time::interval(SWEEP_INTERVAL);
    loop {
        tokio::select! {
            biased;
            () = shutdown.cancelled() => break,
            Some(ended) = attempts.join_next() => log_panic(ended),
            Some(ended) = closing.join_next() => log_panic(ended),
            _ = sweep.tick() => {
                kept.sweep();
                // Callouts profit from a retry too, even if no lease follows.
                notice_retry(&engine);
                spawn_quits(&engine, engine.idle_over(), &mut closing);
            }
            () = engine.pool.woken() => spawn_quits(&engine, engine.idle_over(), &mut closing),
            work = client.lease() => match work {
                Some(work) => start(&engine, work, &mut attempts),
                None => break,
            },
        }
    }
    drain(&engine, &mut attempts, config.drain_timeout.0).await;
    spawn_quits(&engine, engine.idle_all(), &mut closing);
    let _ = tokio::time::timeout(CLOSE_TIMEOUT, async {
        while closing.join_next().await.is_some() {}
        // All connections are closed, so release our connection slots for other relays at once.
        stop_quota_task.cancel();
        quota_task.join_next().await;
    })
    .await;
}

/// Spawns a task for each connection that closes it with QUIT.
fn spawn_quits(engine: &Arc<DeliveryEngine<QueueControl>>, connections: Vec<Connection>, closing: &mut JoinSet<()>) {
    for connection in connections {
        let engine = Arc::clone(engine);
        closing.spawn(async move { engine.close(connection).await });
    }
}

/// Forgets the recent failures of hosts if an operator has asked for a retry.
fn notice_retry(engine: &DeliveryEngine<QueueControl>) {
    if engine.control.client().take_retried() {
        engine.forget_failures();
    }
}

fn start(engine: &Arc<DeliveryEngine<QueueControl>>, work: LeasedWork, attempts: &mut JoinSet<()>) {
    notice_retry(engine);
    let reference = v1::LeaseRef { id: work.lease.id.clone(), epoch: work.lease.epoch, until_ms: 0 };
    match Lease::try_from(work.lease) {
        Ok(lease) => {
            let clock = LeaseClock::new(work.received, lease.length);
            let engine = Arc::clone(engine);
            attempts.spawn(async move { Box::pin(engine.deliver(lease, clock)).await });
        }
        Err(error) => {
            // This is a bug here or in the control plane. The lease expires, and each relay that
            // gets it next logs the same error.
            tracing::error!(%error, epoch = reference.epoch, "lease not understood");
        }
    }
}

async fn drain(engine: &DeliveryEngine<QueueControl>, attempts: &mut JoinSet<()>, timeout: Duration) {
    let end = Instant::now() + timeout;
    let client = engine.control.client();
    client.pause();
    engine.stop();
    let late = async {
        // Return the leases that were already in flight when we paused.
        while let Some(work) = client.lease().await {
            client.give_back(vec![v1::LeaseRef { id: work.lease.id, epoch: work.lease.epoch, until_ms: 0 }]);
        }
        std::future::pending::<()>().await;
    };
    let running = async {
        while let Some(ended) = attempts.join_next().await {
            log_panic(ended);
        }
        client.settled().await;
    };
    tokio::select! {
        () = running => {}
        () = late => {}
        () = tokio::time::sleep_until(end) => {}
    }
    if !attempts.is_empty() {
        tracing::warn!(attempts = attempts.len(), "drain timeout: running attempts are cut off");
        attempts.shutdown().await;
    }
    let leases = client.unacknowledged();
    if leases > 0 {
        tracing::warn!(leases, "drain timeout: delivery results are not recorded, so this mail may be delivered again");
    }
}

fn log_panic(ended: Result<(), tokio::task::JoinError>) {
    if let Err(error) = ended
        && error.is_panic()
    {
        tracing::error!(%error, "a delivery task panicked; its lease runs out");
    }
}
