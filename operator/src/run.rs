//! The composition root of `operator run`: every task is made here.
//!
//! ```text
//!   probes, metrics ───────────────────────────── until the end
//!   Leader::acquire ──► Leader::keep ──────────── lost: the process ends with an error, at once
//!                       controllers (a set for each scope) ── SIGTERM: passes under way are finished, the Lease is released
//! ```
use crate::{
    cleanup,
    cli::RunArgs,
    context::Context,
    controller::{self, Scope},
    events::Events,
    failure::Failure,
    leader::{Leader, LeaseTiming},
    metrics::Metrics,
    users,
};
use anyhow::Context as _;
use data_encoding::HEXLOWER;
use futures_util::future::join_all;
use kube::{Client, Config};
use prometheus_client::registry::Registry;
use sealane_runtime::{http, identity, shutdown, telemetry};
use std::{sync::Arc, time::Duration};
use tokio::{net::TcpListener, sync::watch, time::timeout};
use tokio_util::sync::CancellationToken;

/// How long running passes may take to finish after SIGTERM.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(20);
/// How long the removal of finalizers may take after that.
const FINALIZE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long requests for metrics or probes may take to finish at shutdown.
const PROBE_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs until SIGTERM or SIGINT, or until the Lease is lost.
pub(crate) async fn run(args: RunArgs) -> anyhow::Result<()> {
    // Two rustls crypto providers may be linked in, so select aws-lc explicitly.
    let _already = Arc::unwrap_or_clone(identity::provider()).install_default();
    let instance = instance();
    let guard = telemetry::init("operator", &instance, &args.telemetry.config())?;
    let stop = shutdown::token();
    let result = Box::pin(serve(args, &instance, stop)).await;
    guard.shutdown();
    result
}

async fn serve(args: RunArgs, instance: &str, stop: CancellationToken) -> anyhow::Result<()> {
    let config = Config::infer().await.context("neither an in-cluster service account nor a kubeconfig can be used")?;
    let client = client(config).context("the Kubernetes client configuration is invalid")?;
    let mut registry = Registry::default();
    let metrics = Metrics::register(&mut registry);
    let listener = TcpListener::bind(args.metrics_listen)
        .await
        .with_context(|| format!("--metrics-listen {}", args.metrics_listen))?;
    let (ready_tx, ready) = watch::channel(false);
    let last = CancellationToken::new();
    let probes = tokio::spawn(http::serve(listener, telemetry::publish(registry), ready, last.clone()));
    let events = Events::new(client.clone(), instance);
    let context = Arc::new(Context::new(
        client,
        events,
        metrics,
        args.allow_endpoint_override,
        Duration::from_secs(args.secret_propagation),
    ));
    let result = act(&args, instance, context, &ready_tx, stop).await;
    last.cancel();
    let _ended = timeout(PROBE_SHUTDOWN_TIMEOUT, probes).await;
    result
}

/// Creates a Kubernetes client without automatic retries. It would otherwise retry a blocked
/// eviction (429) for minutes, with no status update. Failed passes are retried anyway.
fn client(mut config: Config) -> kube::Result<Client> {
    config.default_retry = false;
    Client::try_from(config)
}

/// Runs the controllers while this process is the leader. A standby also reports ready, because it
/// is able to take over.
async fn act(
    args: &RunArgs,
    instance: &str,
    context: Arc<Context>,
    ready: &watch::Sender<bool>,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let Some(lease) = &args.leader_election else {
        let version = context.client.apiserver_version().await;
        let version = version.context("the API server does not answer")?;
        tracing::info!(server = %version.git_version, "no leader election: only one operator may run");
        ready.send_replace(true);
        context.metrics.leads(true);
        controllers(args, context, stop).await;
        return Ok(());
    };
    let mut leader = Leader::new(context.client.clone(), lease, instance.to_owned(), LeaseTiming::default());
    tokio::select! {
        () = leader.acquire(|| { ready.send_replace(true); }) => {}
        () = stop.cancelled() => return Ok(()),
    }
    context.metrics.leads(true);
    tokio::select! {
        // Return at once, which drops the running passes, because another operator may act now.
        lost = leader.keep() => return Err(lost.into()),
        () = controllers(args, context, stop) => {}
    }
    leader.release().await;
    Ok(())
}

/// Runs the controllers of all scopes until `stop`, and then gives running passes
/// `SHUTDOWN_TIMEOUT` to complete.
async fn controllers(args: &RunArgs, context: Arc<Context>, stop: CancellationToken) {
    let scopes = Scope::of(&args.namespace);
    tracing::info!(namespaces = ?args.namespace, "watching");
    let all = scopes.iter().flat_map(|scope| {
        [
            controller::clusters(scope, context.clone(), stop.clone()),
            controller::orphans(scope, context.clone(), stop.clone()),
        ]
    });
    let signing = scopes
        .iter()
        .filter(|_| args.sign_user_certificates)
        .map(|scope| users::requests(scope, context.clone(), stop.clone()));
    let all = join_all(all.chain(signing));
    let deadline = async {
        stop.cancelled().await;
        tokio::time::sleep(SHUTDOWN_TIMEOUT).await;
    };
    tokio::select! {
        _ = all => {}
        () = deadline => {
            tracing::warn!("reconciliation was interrupted, and the next operator will resume it");
        }
    }
    let finalized = scopes.iter().map(|scope| async {
        let done = timeout(FINALIZE_TIMEOUT, cleanup::before_exit(&context, scope)).await;
        if let Err(error) = done.unwrap_or(Err(Failure::TimedOut(FINALIZE_TIMEOUT))) {
            tracing::warn!(%error, "the finalizers of RelayClusters were not checked");
        }
    });
    join_all(finalized).await;
}

/// Returns a unique id for this process: the pod's name and a random suffix.
fn instance() -> String {
    let pod =
        std::env::var("POD_NAME").or_else(|_| std::env::var("HOSTNAME")).unwrap_or_else(|_| "operator".to_owned());
    format!("{pod}_{}", HEXLOWER.encode(&rand::random::<[u8; 4]>()))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    #[tokio::test]
    async fn the_client_does_not_retry_status_429() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut config = Config::new(format!("http://{}", listener.local_addr().unwrap()).parse().unwrap());
        config.root_cert = Some(Vec::new());
        tokio::spawn(async move {
            for status in ["429 Too Many Requests", "400 Bad Request"] {
                let (mut stream, _) = listener.accept().await.unwrap();
                let _request = stream.read(&mut [0; 4096]).await.unwrap();
                let answer = format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n");
                stream.write_all(answer.as_bytes()).await.unwrap();
            }
        });
        let asked = client(config).unwrap().apiserver_version().await;
        let failure = asked.unwrap_err();
        assert!(matches!(&failure, kube::Error::Api(s) if s.code == 429), "{failure}");
    }
}
