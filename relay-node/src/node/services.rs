//! Makes acceptance and delivery, the services that they share, and the channels between them.
use super::{Cluster, OwnCertificates, Tasks};
use crate::{
    accept::{
        self, Acceptor, Handover, Inspector,
        crl_answers::{self, RequestInbox},
    },
    auth::tokens::Tokens,
    config::{self, RelayNodeConfig},
    delivery::{self, DeliveryMetrics},
    health::{HealthMetrics, HealthReporter},
    letters::{
        certified::{self, Certifier},
        pickup::{self, Pickups},
    },
    memory::body_cache::BodyCache,
    metrics::IngressMetrics,
    protection::{KeyFinder, ProtectionMetrics, Protector},
    queue::{callout::CalloutClient, outbox::Outbox, signing::SigningQueue},
    reports::{self, DmarcCounter, Inbox, Sessions},
    resolve::{
        AddressGuard, Resolver, ResolverOptions,
        sts::{HTTPS, StsPolicies, StsPolicyStore, WebClient},
    },
    tls::sts::StsPolicyCache,
};
use anyhow::Context;
use prometheus_client::registry::Registry;
use sealane_client::{
    BrakeClient, CoordinatorClient, DeliverClient, HealthClient, MonitoringClient, RefusalClient, ThrottleClient,
    UsageClient,
};
use sealane_directory::{Directories, DirectoryMetrics};
use sealane_runtime::{ports::Ports, server_trust::Roots};
use std::sync::Arc;

pub(super) struct Metrics {
    pub(super) ingress: IngressMetrics,
    delivery: DeliveryMetrics,
    directories: DirectoryMetrics,
    health: HealthMetrics,
    protection: ProtectionMetrics,
}

impl Metrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let metrics = Self {
            ingress: IngressMetrics::register(registry),
            delivery: DeliveryMetrics::register(registry),
            directories: DirectoryMetrics::register(registry),
            health: HealthMetrics::register(registry),
            protection: ProtectionMetrics::register(registry),
        };
        sealane_runtime::panics::register(registry);
        metrics
    }
}

/// What the delivery task runs on. The transports take the acceptor and the pick-up service from it.
pub(super) struct Services {
    pub(super) delivery: delivery::Services,
    pub(super) channels: delivery::Channels,
    /// The verifier of submitters' bearer tokens.
    pub(super) tokens: Arc<Tokens>,
}

impl Services {
    pub(super) fn start(
        config: &RelayNodeConfig,
        cluster: &Cluster,
        certificates: &OwnCertificates,
        metrics: &Metrics,
        ports: Ports,
        tasks: &Tasks,
    ) -> anyhow::Result<Self> {
        let members = || cluster.members.clone();
        let internet = Internet::new(config, Arc::new(StsPolicyCache::new(members())))?;
        let resolver = || internet.resolver.clone();
        let directories = Directories::new(internet.roots.clone(), metrics.directories.clone());
        let kept = BodyCache::new(config.body_budget.0 / 4);
        let protector = Arc::new(Protector::new(
            config.hostname.clone(),
            KeyFinder::new(resolver(), internet.web.clone(), members(), tasks.end()),
            kept.clone(),
            cluster.trace_key.clone(),
            metrics.protection.clone(),
        ));
        let (certifier, pickups) = letters(config, cluster, resolver(), protector.clone(), tasks)?;

        // What acceptance hands to the other tasks of this relay.
        let inspector = Inspector::new(config, resolver()).context("checks")?;
        let dmarc = inspector.dmarc_counter.clone();
        let (sessions, reports) = start_reports(config, cluster, &internet, dmarc, tasks);
        let signing_queue = Arc::new(SigningQueue::new(kept.clone()));
        let (callouts, callout_requests) = CalloutClient::new();
        let deliver = DeliverClient::start(
            &config.name,
            members(),
            cluster.submit.clone(),
            config.delivery.leases(),
            tasks.tracker(),
            tasks.end(),
        );
        tasks.spawn_until_end(deliver.clone().suspend_while(cluster.policy_is_outdated.clone()));
        let handover = Handover {
            deliver: deliver.clone(),
            kept: kept.clone(),
            reports,
            requests: start_crl_answers(config, cluster, tasks),
            signing_queue: signing_queue.clone(),
        };

        let accept = accept::Services {
            policy: cluster.policy.clone(),
            policy_is_outdated: cluster.policy_is_outdated.clone(),
            trace_key: cluster.trace_key.clone(),
            submit: cluster.submit.clone(),
            handover,
            resolver: resolver(),
            throttle: ThrottleClient::start(members(), tasks.tracker(), tasks.end()),
            suppressions: cluster.suppressions.clone(),
            usage: UsageClient::new(members()),
            brakes: BrakeClient::new(members()),
            callouts,
            directories: Arc::new(directories),
            inspector,
            protector: protector.clone(),
            metrics: metrics.ingress.clone(),
            draining: tasks.draining(),
        };
        let acceptor = Arc::new(Acceptor::new(config, accept));
        let refusals = acceptor.refusals.clone();
        tasks.spawn_until_end(refusals.upload(cluster.submit.clone(), RefusalClient::new(members())));
        let tokens = Arc::new(Tokens::new(&config.login.issuers, &internet.roots)?);
        tasks.spawn_until_end(tokens.clone().keep());
        let health = HealthReporter {
            hostname: config.hostname.clone(),
            dnssec: config.resolver.dnssec,
            client_address: config.listeners.client_address,
            resolver: resolver(),
            acceptor: acceptor.clone(),
            members: members(),
            deliver: deliver.clone(),
            identity: cluster.identity.clone(),
            ports,
            tokens: tokens.clone(),
            metrics: metrics.health.clone(),
            policy: cluster.policy.clone(),
        };
        tasks.spawn_until_end(health.run(HealthClient::new(members())));

        let transport = cluster.transport.clone();
        let refresh_tokens = delivery::RefreshTokens(Arc::new(move |op| {
            let transport = transport.clone();
            Box::pin(async move { transport.use_refresh_token(op).await })
        }));
        let delivery = delivery::Services {
            refresh_tokens,
            policy: cluster.policy.clone(),
            resolver: resolver(),
            tls: certificates.connector(internet.roots.clone()),
            signing_queue,
            protector,
            acceptor,
            certifier,
            pickups,
            sessions,
            metrics: metrics.delivery.clone(),
        };
        let channels = delivery::Channels {
            control: deliver,
            transport: cluster.transport.clone(),
            coordinator: CoordinatorClient::new(members()),
            monitoring: MonitoringClient::new(members()),
            kept,
            callouts: callout_requests,
        };
        Ok(Self { delivery, channels, tokens })
    }
}

/// How a relay reaches DNS and the web, and whose certificates it trusts.
pub(super) struct Internet {
    pub(super) roots: Roots,
    web: WebClient,
    pub(super) resolver: Arc<Resolver>,
}

impl Internet {
    pub(super) fn new(config: &RelayNodeConfig, cache: Arc<dyn StsPolicyStore>) -> anyhow::Result<Self> {
        let roots = config::roots(config)?;
        let allow_private = config.allow_private_destinations;
        let web = WebClient::new(roots.clone(), AddressGuard { allow_private }, HTTPS);
        let sts = || Arc::new(StsPolicies::new(web.clone(), cache));
        let options = ResolverOptions {
            nameservers: config.resolver.nameservers.clone(),
            dnssec: config.resolver.dnssec,
            anchors: Arc::new(config::anchors(&config.resolver)?),
            insecure_zones: config.resolver.insecure_zones()?,
            sts: config.resolver.mta_sts.then(sts),
            allow_private,
            own_names: config.exchange_names(),
            ..ResolverOptions::default()
        };
        let resolver = Arc::new(Resolver::new(options).context("resolver")?);
        Ok(Self { roots, web, resolver })
    }
}

fn letters(
    config: &RelayNodeConfig,
    cluster: &Cluster,
    resolver: Arc<Resolver>,
    protector: Arc<Protector>,
    tasks: &Tasks,
) -> anyhow::Result<(Arc<Certifier>, Arc<Pickups>)> {
    let outbox = outbox(config, cluster);
    let pickups = Arc::new(Pickups::new(pickup::Context {
        outbox: outbox.clone(),
        url: config.pickup.url()?,
        members: cluster.members.clone(),
        memory_bytes: config.body_budget.0 / 4,
        max_message_bytes: config.max_message_size.0,
        tasks: tasks.tracker().clone(),
    }));
    let certifier = Certifier::new(certified::Context {
        outbox,
        protector,
        members: cluster.members.clone(),
        key: cluster.trace_key.clone(),
        pickups: pickups.clone(),
        resolver,
    });
    Ok((Arc::new(certifier), pickups))
}

/// Starts the task that sends and reads reports. Returns its counters of TLS sessions, and its inbox.
fn start_reports(
    config: &RelayNodeConfig,
    cluster: &Cluster,
    internet: &Internet,
    dmarc: DmarcCounter,
    tasks: &Tasks,
) -> (Sessions, Inbox) {
    let sessions = Sessions::default();
    let context = reports::Context {
        outbox: outbox(config, cluster),
        resolver: internet.resolver.clone(),
        web: internet.web.clone(),
        sessions: sessions.clone(),
        dmarc,
    };
    let (inbox, arrived) = Inbox::new(cluster.policy.clone());
    tasks.spawn(reports::run(context, cluster.members.clone(), arrived, tasks.end()));
    (sessions, inbox)
}

/// Starts the task that answers requests for CRLs, and returns its inbox.
fn start_crl_answers(config: &RelayNodeConfig, cluster: &Cluster, tasks: &Tasks) -> RequestInbox {
    let (inbox, requests) = RequestInbox::new(cluster.policy.clone());
    tasks.spawn(crl_answers::run(outbox(config, cluster), requests, tasks.draining()));
    inbox
}

fn outbox(config: &RelayNodeConfig, cluster: &Cluster) -> Outbox {
    Outbox {
        relay: config.name.clone(),
        hostname: config.hostname.clone(),
        submit: cluster.submit.clone(),
        policy: cluster.policy.clone(),
    }
}
