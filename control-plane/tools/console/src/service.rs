//! The console for a team: HTTPS, OpenID Connect, and probes. All its tasks are started here.
use crate::{
    ConsoleConfig, DnsSettings,
    login::{CALLBACK_PATH, Login, Oidc},
    members::Members,
    pages,
    router::{Console, MAX_CONNECTION_LIFETIME, Site, router},
};
use anyhow::Context;
use prometheus_client::registry::Registry;
use sealane_runtime::{
    grpc, http, https::server::WebServer, identity::Identity, panics, server_trust, telemetry, world::Listener,
};
use std::sync::Arc;
use tokio::{net::TcpListener, sync::watch, task::JoinSet};
use tokio_util::sync::CancellationToken;

/// Starts the log, and serves the console until `stop` is cancelled.
pub async fn run_service(config: ConsoleConfig, stop: CancellationToken) -> anyhow::Result<()> {
    let identity = Identity::load(&config.identity).context("identity")?;
    server_trust::use_system_roots(config.system_roots);
    let telemetry = telemetry::init("console", &identity.workload().name, &config.telemetry)?;
    let result = Box::pin(serve(config, identity, stop)).await;
    telemetry.shutdown();
    result
}

pub(crate) async fn serve(config: ConsoleConfig, identity: Identity, stop: CancellationToken) -> anyhow::Result<()> {
    let mut registry = Registry::default();
    panics::register(&mut registry);
    identity.figures().add_to(&mut registry);
    let tls = crate::config::certificate(&config.certificate, identity.figures().clone()).context("certificate")?;
    let console = console(&config, &identity, stop.clone())?;
    let listener = Listener::bind(config.listen).await;
    let listener = listener.with_context(|| format!("listen: {}", config.listen))?;

    // Dropping the set ends these tasks.
    let mut tasks = JoinSet::new();
    tasks.spawn(identity.keep());
    tasks.spawn(tls.clone().keep());
    tasks.spawn(check_provider(console.clone()));
    // Readiness depends on neither the provider nor the cluster. When they are down, sessions go
    // on, and the console is needed to say what is wrong.
    let (_, ready) = watch::channel(true);
    let registry = telemetry::publish(registry);
    if let Some(address) = config.metrics_listen {
        let probes = TcpListener::bind(address).await;
        let probes = probes.with_context(|| format!("metricsListen: {address}"))?;
        tasks.spawn(http::serve(probes, registry, ready, stop.clone()));
    }

    tracing::info!(address = %config.listen, url = %config.url, "listening");
    let server = WebServer {
        router: router(console, pages::routes()),
        tls: Some(tls),
        max_connections: config.connections,
        max_connections_per_address: config.connections_per_address,
        max_lifetime: MAX_CONNECTION_LIFETIME,
    };
    server.run(vec![listener], stop).await;
    Ok(())
}

pub(crate) fn console(
    config: &ConsoleConfig,
    identity: &Identity,
    stop: CancellationToken,
) -> anyhow::Result<Arc<Console>> {
    let mut nodes = Vec::new();
    for address in &config.control_plane {
        nodes.push((address.clone(), grpc::channel(address, identity)?.into()));
    }
    let members = Members::new(identity.clone(), nodes);
    let site = Site {
        hosts: vec![config.url.host_str().context("url")?.to_owned()],
        is_https: true,
        cookie: "__Host-sealane-session".to_owned(),
    };
    let redirect = config.url.join(CALLBACK_PATH)?;
    let oidc = Oidc::new(config.oidc.clone(), redirect, config.roles.clone())?;
    let login = Login::Oidc(Box::new(oidc));
    let dns = DnsSettings { hostnames: config.hostnames.clone(), name_server: config.name_server };
    Ok(Console::new(site, login, config.sessions, members, dns, stop))
}

async fn check_provider(console: Arc<Console>) {
    if let Login::Oidc(oidc) = &console.login {
        oidc.check_provider().await;
    }
}
