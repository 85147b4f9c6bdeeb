//! The composition root: every task and channel of a relay node is made here.
mod files;

pub use files::check_files;

use crate::{
    accept::{Acceptor, Handover, Inspector, crl_answers},
    config::{Certificates, RelayNodeConfig},
    delivery::{self, DeliveryContext, DeliveryMetrics},
    health::HealthReporter,
    ingress::{
        self, Api, HttpsServer, IngressContext,
        acme::{self, AcmeMetrics, ChallengeResponder},
    },
    letters::{
        certified::{self, Certifier},
        outbox::Outbox,
        pickup::{self, Pickups},
    },
    memory::body_cache::BodyCache,
    metrics::IngressMetrics,
    protection::{KeyFinder, Protector},
    queue::{callout::CalloutClient, signing::SigningQueue},
    resolve::{
        AddressGuard, Resolver, ResolverOptions,
        sts::{HTTPS, StsPolicies, WebClient},
    },
    tls::{PeerCertificate, TlsConnector, sts::StsPolicyCache},
    tls_reports::{self, Inbox, Sessions},
};
use anyhow::Context;
use prometheus_client::registry::Registry;
use sealane_client::{
    AcmeClient, CoordinatorClient, DeliverClient, HealthClient, Members, PolicyWatch,
    RefusalClient, RevokedNodesWatch, SubmitClient, SuppressionClient, ThrottleClient,
    TraceKeyWatch, TransportClient, UsageClient, mtls,
};
use sealane_directory::{Directories, DirectoryMetrics};
use sealane_policy::PolicySnapshot;
use sealane_runtime::{http, identity::Identity, shutdown, telemetry};
use sealane_smtp::server::Listener;
use std::{sync::Arc, time::Duration};
use tokio::{
    net::TcpListener,
    sync::watch,
    time::{Instant, timeout, timeout_at},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// How long background tasks get to finish at the very end of a shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a starting relay lets clients wait while it fetches the cluster's ACME certificate.
const CERTIFICATE_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs a node until SIGTERM or SIGINT, then drains it.
pub async fn run(config: RelayNodeConfig) -> anyhow::Result<()> {
    let stop = shutdown::token();
    let identity = Identity::load(&config.identity).context("identity")?;
    let guard = telemetry::init("relay-node", &config.name, &config.telemetry)?;
    let result = Box::pin(serve(&config, identity, stop)).await;
    // This blocks for at most two seconds, which is harmless because nothing else is running any
    // more.
    guard.shutdown();
    result
}

async fn serve(
    config: &RelayNodeConfig,
    identity: Identity,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let mut listeners = Vec::new();
    for (kind, address) in [
        (Listener::Mx, config.listeners.mx),
        (Listener::Submission, config.listeners.submission),
        (Listener::Submissions, config.listeners.submissions),
        (Listener::SmtpsRelay, config.listeners.smtps_relay),
    ] {
        if let Some(address) = address {
            let bound = TcpListener::bind(address)
                .await
                .with_context(|| format!("listeners.{}: {address}", kind.as_str()))?;
            listeners.push((kind, bound));
        }
    }
    let mut https = None;
    if let Some(address) = config.listeners.https {
        let bound = TcpListener::bind(address).await;
        https = Some(bound.with_context(|| format!("listeners.https: {address}"))?);
    }

    let mut registry = Registry::default();
    let metrics = IngressMetrics::register(&mut registry);
    let delivery_metrics = DeliveryMetrics::register(&mut registry);
    let directory_metrics = DirectoryMetrics::register(&mut registry);
    sealane_runtime::panics::register(&mut registry);
    let figures = identity.figures().clone();
    figures.add_to(&mut registry);
    let peer_certificate = (config.client_certificate.as_ref())
        .map(|files| PeerCertificate::load(files, figures.clone()))
        .transpose()
        .context("clientCertificate")?;
    let (tls, acme) = match &config.certificate {
        Certificates::Files(files) => (ingress::public_tls(files, figures), None),
        Certificates::Acme(acme) => (
            acme::initial_tls(&config.hostname, figures),
            Some((acme, AcmeMetrics::register(&mut registry))),
        ),
    };
    let tls = tls.context("certificate")?;
    let registry = telemetry::publish(registry);
    let (ready_tx, ready) = watch::channel(false);
    // `last` is cancelled only after the drain, so that metrics and the control-plane streams keep
    // working during it.
    let last = CancellationToken::new();
    let tasks = TaskTracker::new();
    if let Some(address) = config.metrics_listen {
        let http = TcpListener::bind(address)
            .await
            .with_context(|| format!("metricsListen: {address}"))?;
        tasks.spawn(http::serve(http, registry, ready, last.clone()));
    }

    // Keep reloading certificates until the last connection has closed.
    let (renewed, shown, over) = (identity.clone(), tls.clone(), last.clone());
    tasks.spawn(async move {
        let renewing = async { tokio::join!(renewed.keep(), shown.keep()) };
        over.run_until_cancelled(renewing).await;
    });
    if let Some(certificate) = peer_certificate.clone() {
        tasks.spawn(last.clone().run_until_cancelled_owned(certificate.keep()));
    }

    let members = Members::new(config.control_plane.clone(), mtls(identity.clone()))
        .called(&config.name)
        .context("name")?;
    RevokedNodesWatch::start(members.clone(), identity, &tasks, last.clone());
    let submit = SubmitClient::start(&config.name, members.clone(), &tasks, last.clone());
    let policy = PolicyWatch::start(&config.name, members.clone(), &tasks, last.clone());
    let trace_key = TraceKeyWatch::start(members.clone(), policy.clone(), &tasks, last.clone());
    let (is_fetched, mut certificate_fetched) = watch::channel(acme.is_none());
    let mut challenges = None;
    if let Some((acme, metrics)) = acme {
        let cluster = AcmeClient::new(members.clone());
        challenges = Some(ChallengeResponder::new(cluster.clone())?);
        let driver = acme::Driver::new(config, acme, cluster, tls.clone(), metrics)?;
        let running = Box::pin(driver.run(policy.clone(), is_fetched));
        tasks.spawn(last.clone().run_until_cancelled_owned(running));
    }
    let outbox = Outbox {
        relay: config.name.clone(),
        hostname: config.hostname.clone(),
        submit: submit.clone(),
        policy: policy.clone(),
    };
    let pickups = Arc::new(Pickups::new(pickup::Context {
        outbox: outbox.clone(),
        url: config.pickup.url()?,
        members: members.clone(),
        memory_bytes: config.body_budget.0 / 4,
        tasks: tasks.clone(),
    }));
    let https = https.map(|socket| {
        let pages = config.pickup.url.is_some().then(|| pickups.clone());
        let router = crate::ingress::web::router(policy.clone(), pages);
        let server = HttpsServer::new(config, tls.clone(), challenges, router);
        (socket, server)
    });
    let shares = CoordinatorClient::new(members.clone());
    let usage = UsageClient::new(members.clone());
    let throttle = ThrottleClient::start(members.clone(), &tasks, last.clone());
    let roots = crate::config::roots(config)?;
    let directories = Directories::new(roots.clone(), directory_metrics);
    let guard = AddressGuard {
        allow_private: config.allow_private_destinations,
    };
    let transport = TransportClient::new(members.clone());
    let refusals = RefusalClient::new(members.clone());
    let suppressions = SuppressionClient::new(members.clone());
    let policies = StsPolicyCache::new(members.clone());
    let web = WebClient::new(roots.clone(), guard, HTTPS);
    let sts = || Arc::new(StsPolicies::new(web.clone(), Arc::new(policies)));
    let sts = config.resolver.mta_sts.then(sts);
    let resolver = Resolver::new(ResolverOptions {
        nameservers: config.resolver.nameservers.clone(),
        dnssec: config.resolver.dnssec,
        anchors: Arc::new(crate::config::anchors(&config.resolver)?),
        insecure_zones: config.resolver.insecure_zones()?,
        sts,
        allow_private: config.allow_private_destinations,
        own_names: config.exchange_names(),
        ..ResolverOptions::default()
    })
    .context("resolver")?;
    let resolver = Arc::new(resolver);
    let sessions = Sessions::default();
    let reports = tls_reports::Context {
        name: config.name.clone(),
        hostname: config.hostname.clone(),
        submit: submit.clone(),
        policy: policy.clone(),
        resolver: resolver.clone(),
        web: web.clone(),
        sessions: sessions.clone(),
    };
    let (inbox, arrived) = Inbox::new(policy.clone());
    let reporting = tls_reports::run(reports, members.clone(), arrived, stop.clone());
    tasks.spawn(reporting);
    let (request_inbox, requests) = crl_answers::RequestInbox::new(policy.clone());
    tasks.spawn(crl_answers::run(
        config.name.clone(),
        config.hostname.clone(),
        submit.clone(),
        requests,
        stop.clone(),
    ));
    let deliver = DeliverClient::start(
        &config.name,
        members.clone(),
        submit.clone(),
        config.delivery.leases(),
        &tasks,
        last.clone(),
    );
    tasks.spawn(readiness(
        submit.clone(),
        policy.clone(),
        certificate_fetched.clone(),
        ready_tx,
        stop.clone(),
    ));

    let own = tls.clone();
    let kept = BodyCache::new(config.body_budget.0 / 4);
    let finder = KeyFinder::new(resolver.clone(), web);
    let protector = Protector::new(config.hostname.clone(), finder, kept.clone());
    let protector = Arc::new(protector.signing(trace_key.clone()));
    let certified = Certifier::new(certified::Context {
        outbox,
        protector: protector.clone(),
        members: members.clone(),
        key: trace_key.clone(),
        pickups: pickups.clone(),
        resolver: resolver.clone(),
    });
    let signing_queue = Arc::new(SigningQueue::new(kept.clone()));
    let handover = Handover {
        deliver: deliver.clone(),
        kept: kept.clone(),
        reports: inbox,
        requests: request_inbox,
        signing_queue: signing_queue.clone(),
    };
    let (call_outs, asked) = CalloutClient::new();
    let inspector = Inspector::new(config, resolver.clone()).context("checks")?;
    let acceptor = Acceptor::new(
        config,
        submit.clone(),
        handover,
        policy.clone(),
        metrics.clone(),
        stop.clone(),
    )
    .signing(trace_key)
    .resolving(resolver.clone())
    .throttling(throttle)
    .suppressing(suppressions.clone())
    .calling_out(call_outs)
    .enforcing_quotas(usage)
    .consulting(directories)
    .inspecting(inspector)
    .protecting(protector.clone());
    let acceptor = Arc::new(acceptor);
    let health = HealthReporter {
        hostname: config.hostname.clone(),
        dnssec: config.resolver.dnssec,
        resolver: resolver.clone(),
        directories: acceptor.directories.clone(),
        policy: policy.clone(),
    };
    let observing = Box::pin(health.run(HealthClient::new(members.clone())));
    tasks.spawn(last.clone().run_until_cancelled_owned(observing));
    let delivery = DeliveryContext {
        hostname: config.hostname.clone(),
        control: deliver,
        transport: transport.clone(),
        shares,
        policy,
        resolver,
        tls: TlsConnector::with_roots(roots)
            .presenting(Arc::new(move || own.current().first()))
            .presenting_to_peers(peer_certificate),
        options: config.delivery.clone(),
        body_budget: config.body_budget.0 / 4,
        kept: kept.clone(),
        signing_queue,
        metrics: delivery_metrics,
        sessions,
        protector,
        acceptor: acceptor.clone(),
        certified: Arc::new(certified),
        pickups,
        call_outs: asked,
        drain_timeout: config.drain_timeout.0,
    };
    let uploading = Box::pin(acceptor.refusals.clone().upload(submit.clone(), refusals));
    tasks.spawn(last.clone().run_until_cancelled_owned(uploading));
    let ingress = Arc::new(IngressContext::new(config, tls, acceptor, metrics)?);
    tasks.spawn(ingress.tls_refusals().upload(transport, last.clone()));
    let api_requests = TaskTracker::new();
    if let Some((socket, server)) = https {
        let api = Api::new(config, ingress.clone(), suppressions, api_requests.clone());
        tasks.spawn(
            server
                .with_api(api)
                .serve(socket, tasks.clone(), stop.clone()),
        );
    }

    let fetched = certificate_fetched.wait_for(|is_fetched| *is_fetched);
    drop(timeout(CERTIFICATE_TIMEOUT, stop.run_until_cancelled(fetched)).await);
    tracing::info!(name = %config.name, "relay node started");
    let (_, _, stopped) = tokio::join!(
        Box::pin(ingress::run(ingress, listeners, stop.clone())),
        Box::pin(delivery::run(delivery, stop.clone())),
        async {
            stop.cancelled().await;
            Instant::now()
        },
    );
    api_requests.close();
    let _ = timeout_at(stopped + config.drain_timeout.0, api_requests.wait()).await;
    // Wait for pending withdrawals. A client that got no reply will send its message again, so a
    // copy left in the queue would be a duplicate.
    let _ = timeout_at(stopped + config.drain_timeout.0, submit.withdrawn()).await;
    last.cancel();
    tasks.close();
    let _ = timeout(SHUTDOWN_TIMEOUT, tasks.wait()).await;
    tracing::info!("relay node drained");
    Ok(())
}

/// Keeps the readiness flag up to date. The relay is ready if it has a policy, at least one shard
/// has a leader, and it is not draining. Full disks do not affect readiness, because the relay can
/// still reply 452. With ACME it must also have asked the cluster for the certificate. It need not
/// have one, because a load balancer has to pass on the CA's challenges.
async fn readiness(
    submit: SubmitClient,
    mut policy: watch::Receiver<Option<Arc<PolicySnapshot>>>,
    mut certificate_fetched: watch::Receiver<bool>,
    ready: watch::Sender<bool>,
    stop: CancellationToken,
) {
    let fetched = certificate_fetched.wait_for(|is_fetched| *is_fetched);
    drop(stop.run_until_cancelled(fetched).await);
    let mut leaders = submit.changes();
    while !stop.is_cancelled() {
        let now = policy.borrow_and_update().is_some() && submit.led_shards() > 0;
        let changed = ready.send_if_modified(|was| std::mem::replace(was, now) != now);
        if changed {
            tracing::info!(
                ready = now,
                shards = submit.led_shards(),
                "readiness changed"
            );
        }
        tokio::select! {
            alive = leaders.changed() => if !alive { break },
            alive = policy.changed() => if alive.is_err() { break },
            () = stop.cancelled() => {}
        }
    }
    ready.send_replace(false);
}
