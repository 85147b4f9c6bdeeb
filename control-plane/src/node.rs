//! The composition root, which creates every component of a control-plane node in dependency order.
//!
//! It may import all other folders; only the binary and tests import it.
mod background;
mod parts;
mod services;
mod tasks;

pub use crate::members::healing::open_or_heal;

use crate::{
    config::{ControlPlaneConfig, volume_keys},
    evidence::Files,
    evidence::{Authority, Timestamper},
    members::{bootstrap, clock_jumps, healing::upkeep::Upkeep, peer_check, proposer::Proposer, readiness},
    metrics::Metrics,
    policy_view::PolicyView,
    raft::{CheckedPeers, Groups, GroupsConfig, Missed},
    search::SearchIndexes,
};
use anyhow::Context;
use parts::{Changes, MailPath, NodeHandles};
use prometheus_client::registry::Registry;
use sealane_runtime::{
    blocking,
    clock::Clock,
    http,
    identity::Identity,
    ports::Ports,
    public_files::{self, PublicFiles},
    server_trust, shutdown, telemetry,
    world::Listener,
};
use sealane_store::{NodeIdentity, Options, Store, WrappingKeys, files::Directory};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tasks::Tasks;
use tokio::{
    net::TcpListener,
    sync::{mpsc, watch},
};
use tokio_util::sync::CancellationToken;

/// Capacity of the channel of effect batches to the dispatcher. On overflow, the dispatcher
/// rebuilds the affected shard's index.
const EFFECTS: usize = 1024;
/// Time allowed for transferring leadership at shutdown.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(5);

/// Time allowed at shutdown for tasks and open streams to end, after leadership has been
/// transferred.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(500);
/// Interval of the warning that the volume is still being opened.
const SLOW_OPEN_INTERVAL: Duration = Duration::from_secs(60);

/// Runs a node until SIGTERM or SIGINT.
pub async fn run(config: ControlPlaneConfig) -> anyhow::Result<()> {
    let stop = shutdown::token();
    let identity = Identity::load(&config.identity).context("identity")?;
    server_trust::use_system_roots(config.system_roots);
    let guard = telemetry::init("control-plane", &config.name, &config.telemetry)?;
    let renewing = tokio::spawn(identity.clone().keep());
    let result = Box::pin(serve(&config, identity, stop)).await;
    renewing.abort();
    guard.shutdown();
    result
}

async fn serve(config: &ControlPlaneConfig, identity: Identity, stop: CancellationToken) -> anyhow::Result<()> {
    // A port that is taken ends the start before the volume is opened. The socket is not kept: opening may take
    // minutes, and peers should be refused meanwhile instead of waiting for a reply.
    drop(TcpListener::bind(config.listen).await.with_context(|| format!("listen: {}", config.listen))?);
    let Some(keys) = stop.run_until_cancelled(volume_keys(&config.encryption)).await else {
        return Ok(());
    };
    let options = store_options(config, keys?);
    let open = || {
        let data_dir = config.data_dir.clone();
        let options = options.clone();
        let opening = tokio::task::spawn_blocking(move || Store::open(&data_dir, options));
        async { warn_while_pending(opening, warn_still_opening).await.map_err(std::io::Error::other)? }
    };
    let store = open_or_heal(config, &identity, &Directory(config.data_dir.clone()), stop.cancelled(), open)
        .await
        .with_context(|| format!("dataDir: {}", config.data_dir.display()))?;
    let store = Arc::new(store);
    let served = Box::pin(serve_on(config, identity, store.clone(), stop)).await;
    // Do this after a failed start too, or the volume would stay in a format that the previous
    // version may not know.
    blocking::in_place(|| store.shutdown());
    served
}

/// Awaits `work`, and calls `late` after every [`SLOW_OPEN_INTERVAL`] interval in which it has not
/// finished.
async fn warn_while_pending<T>(work: impl Future<Output = T>, late: impl Fn()) -> T {
    let mut work = std::pin::pin!(work);
    loop {
        match tokio::time::timeout(SLOW_OPEN_INTERVAL, work.as_mut()).await {
            Ok(done) => return done,
            Err(_) => late(),
        }
    }
}

/// Warns of a slow open. One flipped bit in the log of a format 1 volume can make RocksDB loop
/// forever on a record.
fn warn_still_opening() {
    tracing::warn!(
        "the volume is still being opened, which may take minutes on a slow disk. If it never ends, with one \
         processor busy, the volume is damaged: give this node's places to another node (sealane node replace), \
         or empty the volume and let it join as a new node"
    );
}

/// Runs a node on an already opened store, until `stop`. [`run`] additionally opens and closes the
/// volume, sets up telemetry and signal handling, and reloads the node's certificate.
pub async fn serve_on(
    config: &ControlPlaneConfig,
    identity: Identity,
    store: Arc<Store>,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let mut registry = Registry::default();
    let metrics = Arc::new(Metrics::new(&mut registry));
    store.register(&mut registry);
    identity.figures().add_to(&mut registry);
    let registry = telemetry::publish(registry);

    let (ready_tx, ready) = watch::channel(false);
    let (why_tx, why) = watch::channel(String::new());
    // The HTTP and gRPC servers outlive `stop`, so that a draining node can still be monitored and
    // can transfer leadership.
    let last = CancellationToken::new();
    let end_serving = last.child_token();
    let tasks = Tasks::default();
    let log = Files::default();
    let ports = Ports::default();
    if let Some(address) = config.metrics_listen {
        let port = ports.open("metricsListen", address, TcpListener::bind).await;
        let read = log.clone();
        let files: http::Files = Arc::new(move |path| read.read(path));
        let last = last.clone();
        let serving = port.serve(last.clone(), |socket| http::serve_with(socket, registry, ready, why, files, last));
        tasks.spawn("metrics", serving);
    }

    serve_log(config, &identity, &tasks, &ports, &log, last.clone()).await?;

    let membership = tokio::select! {
        m = bootstrap::identity(config, &identity, &store) => m?,
        () = stop.cancelled() => return Ok(()),
    };
    let node = membership.identity;
    let clock = Arc::new(clock_jumps::resume(&store)?);
    let Some(checked_peers) = check_with_peers(config, &identity, &store, &node, &clock).await? else {
        peer_check::log_removed(config, &store, node.node_id);
        stop.cancelled().await;
        last.cancel();
        join(tasks).await;
        return Ok(());
    };
    let listener = Listener::bind(config.listen).await.with_context(|| format!("listen: {}", config.listen))?;
    // This comes after every check that can end the start, because no older version can open the
    // volume afterwards.
    blocking::in_place(|| store.begin_encryption())
        .with_context(|| format!("dataDir: {}", config.data_dir.display()))?;
    tracing::info!(node_id = node.node_id, cluster = %node.cluster_id, "starting");

    let (groups, changes) = start_groups(config, &identity, &store, &node, &clock).await?;
    log.start(groups.clone());
    let proposer = Proposer::new(groups.clone(), identity.clone());
    let closing = Arc::new(AtomicBool::new(false));
    let common = NodeHandles {
        config: config.clone(),
        cluster_name: node.cluster_name.clone(),
        witnesses: crate::config::witnesses(&config.trace)?,
        timestamper: Arc::new(Timestamper::new(Authority::of(&config.trace)?, config.trace.timestamp_interval())),
        policy: PolicyView::new(groups.meta().store().clone())?,
        groups: groups.clone(),
        proposer: proposer.clone(),
        identity,
        store: store.clone(),
        clock,
        checked_peers,
        reachability: Arc::default(),
        search: SearchIndexes::new(groups.clone(), config.history.messages),
        metrics,
        ports,
        closing: closing.clone(),
    };
    let mail = MailPath::new(&common);
    let health = services::start(&tasks, &common, &mail, listener, end_serving.clone());
    // Background work ends at shutdown, and also when this node is removed from the cluster.
    let work = stop.child_token();
    let upkeep = Upkeep {
        groups: groups.clone(),
        store: store.clone(),
        identity: common.identity.clone(),
        ready: ready_tx.subscribe(),
    };
    tasks.spawn("healing", upkeep.run(config.clone(), work.clone()));
    background::start(&tasks, common, mail, changes, &work);
    if membership.is_bootstrap_node {
        bootstrap::initialize_cluster(config, &groups, &proposer, &node).await?;
    }
    let ready = readiness::keep(groups.clone(), ready_tx, why_tx, health, work.clone());
    tasks.spawn("readiness", ready);

    tokio::select! {
        () = stop.cancelled() => tracing::info!("shutting down: handing leadership over"),
        () = groups.until_removed() => peer_check::log_removed(config, &store, node.node_id),
    }
    work.cancel();
    closing.store(true, Ordering::Relaxed);
    groups.shutdown(TRANSFER_TIMEOUT).await;
    end_serving.cancel();
    if !stop.is_cancelled() {
        blocking::in_place(|| store.shutdown());
        // A removed node stays up, not ready but observable, until its supervisor stops it.
        stop.cancelled().await;
    }
    last.cancel();
    join(tasks).await;
    Ok(())
}

/// Starts the public HTTPS listener for the evidence log, if one is configured.
async fn serve_log(
    config: &ControlPlaneConfig,
    identity: &Identity,
    tasks: &Tasks,
    ports: &Ports,
    log: &Files,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let Some((address, certificate)) = config.trace.listener() else {
        return Ok(());
    };
    let shown = public_files::load(&certificate, identity.figures().clone()).context("trace.certificate")?;
    let port = ports.open("trace.listen", address, Listener::bind).await;
    let renewing = shown.clone();
    let stopped = stop.clone();
    tasks.spawn("log certificate", async move {
        stopped.run_until_cancelled(renewing.keep()).await;
    });
    let log = log.clone();
    let files: PublicFiles = Arc::new(move |path| log.read_public(path));
    tasks.spawn("log files", port.serve(stop.clone(), |listener| public_files::serve(listener, shown, files, stop)));
    Ok(())
}

/// Checks this node's membership and volume against its peers, before it takes part in any group.
/// Returns `None` if the node was removed while it was down.
async fn check_with_peers(
    config: &ControlPlaneConfig,
    identity: &Identity,
    store: &Store,
    node: &NodeIdentity,
    clock: &Arc<Clock>,
) -> anyhow::Result<Option<Arc<CheckedPeers>>> {
    // The answers can stop this node for good, so a revoked peer must not be believed.
    crate::revocations::enforce(&store.group(sealane_types::GroupId::META), identity)?;
    let peer_check = peer_check::before_start(config, identity, node, clock).await?;
    if let Some(successor) = &peer_check.successor {
        peer_check::retire(store, successor);
    }
    if peer_check.removed {
        return Ok(None);
    }
    if let Err(e) = peer_check.check(store) {
        // Mark the volume as damaged, because the peer that knows may be unreachable at the next
        // start.
        store.poison(&e);
        return Err(e).with_context(|| format!("dataDir: {}", config.data_dir.display()));
    }
    Ok(Some(Arc::new(peer_check.checked_peers(store)?)))
}

/// Waits up to [`SHUTDOWN_TIMEOUT`] for the tasks to end. Peers and relays never close their
/// streams, so the wait must be bounded.
async fn join(tasks: Tasks) {
    let cut = tasks.end(SHUTDOWN_TIMEOUT).await;
    if !cut.is_empty() {
        tracing::debug!(?cut, "shutting down although these tasks are still running");
    }
}

/// Starts all Raft groups, and returns them with the channels that report their state changes.
async fn start_groups(
    config: &ControlPlaneConfig,
    identity: &Identity,
    store: &Arc<Store>,
    node: &NodeIdentity,
    clock: &Arc<Clock>,
) -> anyhow::Result<(Arc<Groups>, Changes)> {
    let (effects_tx, effects) = mpsc::channel(EFFECTS);
    let missed_tx = watch::Sender::new(Missed::new());
    let missed = missed_tx.subscribe();
    let groups = GroupsConfig {
        cluster_id: node.cluster_id.clone(),
        node_id: node.node_id,
        shards: node.shards,
        replicas: node.replicas,
        identity: identity.clone(),
        heartbeat: config.raft.heartbeat.0,
        election_min: config.raft.election_min.0,
        election_max: config.raft.election_max.0,
        keep_entries: config.raft.keep_entries,
        keep_bytes: config.raft.keep_size.0,
        clock: clock.clone(),
    };
    let groups = Groups::start(groups, store, effects_tx, missed_tx).await?;
    Ok((groups, Changes { effects, missed }))
}

/// Returns the store's options. A stalled write leaves the async worker, so that it cannot delay
/// heartbeats.
pub(crate) fn store_options(config: &ControlPlaneConfig, keys: Option<WrappingKeys>) -> Options {
    Options {
        ballast: config.disk_ballast.0,
        keys,
        on_stall: std::sync::Arc::new(|write| tokio::task::block_in_place(write)),
        ..Options::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    #[tokio::test(start_paused = true)]
    async fn a_slow_open_is_logged_each_minute() {
        for (minutes, warnings) in [(0, 0), (3, 3)] {
            let late = Cell::new(0);
            let opening = tokio::time::sleep(SLOW_OPEN_INTERVAL * minutes + SLOW_OPEN_INTERVAL / 2);
            warn_while_pending(opening, || late.set(late.get() + 1)).await;
            assert_eq!(late.get(), warnings);
        }
    }
}
