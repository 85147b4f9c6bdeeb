//! The composition root: every task and channel of a relay node is made here or in `node/`.
mod certificates;
mod cluster;
mod files;
mod listeners;
mod readiness;
mod services;
mod standalone;
mod tasks;

pub use files::check_files;
pub use standalone::{deliver_notice, probe_route};

use crate::{
    config::RelayNodeConfig,
    delivery,
    ingress::{self, Api, HttpsServer, IngressContext, web},
};
use anyhow::Context;
use certificates::OwnCertificates;
use cluster::Cluster;
use listeners::Listeners;
use prometheus_client::registry::Registry;
use sealane_runtime::{http, identity::Identity, ports::Ports, server_trust, shutdown, telemetry};
use services::{Metrics, Services};
use std::{sync::Arc, time::Duration};
use tasks::Tasks;
use tokio::{
    sync::watch,
    time::{Instant, timeout, timeout_at},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// How long a starting relay lets clients wait while it fetches the cluster's ACME certificate.
const CERTIFICATE_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs a node until SIGTERM or SIGINT, then drains it.
pub async fn run(config: RelayNodeConfig) -> anyhow::Result<()> {
    let stop = shutdown::token();
    let identity = Identity::load(&config.identity).context("identity")?;
    server_trust::use_system_roots(config.system_roots);
    let guard = telemetry::init("relay-node", &config.name, &config.telemetry)?;
    let result = Box::pin(serve(&config, identity, stop)).await;
    // This blocks for at most two seconds, which is harmless because nothing else is running any
    // more.
    guard.shutdown();
    result
}

async fn serve(config: &RelayNodeConfig, identity: Identity, stop: CancellationToken) -> anyhow::Result<()> {
    // Bind and load first, so that a second process or a bad certificate fails before the relay connects.
    let ports = Ports::default();
    let listeners = Listeners::bind(config, &ports).await?;
    let mut registry = Registry::default();
    let metrics = Metrics::register(&mut registry);
    let certificates = OwnCertificates::load(config, &identity, &mut registry)?;
    let registry = telemetry::publish(registry);

    let tasks = Tasks::new(stop.clone());
    let (set_ready, ready) = watch::channel(false);
    if let Some(port) = listeners.metrics {
        let end = tasks.end();
        tasks.spawn(port.serve(end.clone(), |socket| http::serve(socket, registry, ready, end)));
    }
    let cluster = Cluster::connect(config, identity.clone(), &tasks)?;
    let mut renewal = certificates.renew(config, identity, &cluster, &tasks)?;

    // Acceptance, delivery, and what they share.
    let Services { delivery, channels, tokens } =
        Services::start(config, &cluster, &certificates, &metrics, ports, &tasks)?;
    let is_fetched = renewal.is_fetched.clone();
    tasks.spawn(readiness::run(cluster.clone(), is_fetched, set_ready, stop.clone()));

    // The transports: SMTP, and the HTTPS port with the API and the pick-up pages.
    let tls = certificates.public;
    let acceptor = delivery.acceptor.clone();
    tasks.spawn(acceptor.brakes.clone().share(tasks.end()));
    let ingress = Arc::new(IngressContext::new(
        config,
        tls.clone(),
        cluster.identity.clone(),
        acceptor,
        tokens,
        metrics.ingress,
    )?);
    tasks.spawn(ingress.tls_refusals().upload(cluster.transport, tasks.end()));
    let api_requests = TaskTracker::new();
    if let Some(port) = listeners.https {
        let pickups = config.pickup.url.as_ref().map(|_| (delivery.pickups.clone(), delivery.acceptor.clone()));
        let pages = web::router(cluster.policy, pickups);
        let api = Api::new(config, ingress.clone(), cluster.suppressions, api_requests.clone());
        let server = HttpsServer::new(config, tls, renewal.challenges, pages).with_api(api);
        let tracker = tasks.tracker().clone();
        let stop = stop.clone();
        tasks.spawn(port.serve(stop.clone(), |socket| server.serve(socket, tracker, stop)));
    }

    let fetched = renewal.is_fetched.wait_for(|is_fetched| *is_fetched);
    drop(timeout(CERTIFICATE_TIMEOUT, stop.run_until_cancelled(fetched)).await);
    tracing::info!(name = %config.name, "relay node started");
    let (_, _, drain_end) = tokio::join!(
        Box::pin(ingress::run(ingress, listeners.smtp, stop.clone())),
        Box::pin(delivery::run(config, delivery, channels, stop.clone())),
        async {
            stop.cancelled().await;
            Instant::now() + config.drain_timeout.0
        },
    );

    api_requests.close();
    let _ = timeout_at(drain_end, api_requests.wait()).await;
    // Wait for pending withdrawals. A client that got no reply will send its message again, so a
    // copy left in the queue would be a duplicate.
    let _ = timeout_at(drain_end, cluster.submit.withdrawn()).await;
    tasks.finish().await;
    tracing::info!("relay node drained");
    Ok(())
}
