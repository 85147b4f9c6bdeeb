//! The services of a relay for tests, in which no name server answers and nobody has published a key.
use crate::{
    accept::{self, Acceptor, Handover, Inspector, crl_answers::RequestInbox},
    auth::{authenticator::Authenticator, throttle::Throttle},
    config::{LoginConfig, RelayNodeConfig},
    letters::{
        certified::{self, Certifier},
        pickup::{self, Pickups},
    },
    memory::body_cache::BodyCache,
    metrics::IngressMetrics,
    protection::{KeyFinder, Protector},
    queue::{callout::CalloutClient, outbox::Outbox, signing::SigningQueue},
    reports::Inbox,
    resolve::{Resolver, ResolverOptions},
};
use prometheus_client::registry::Registry;
use sealane_client::{
    BrakeClient, DeliverClient, Members, SubmitClient, SuppressionClient, ThrottleClient, UsageClient,
};
use sealane_content::MAX_MESSAGE_BYTES;
use sealane_evidence::SigningKey;
use sealane_policy::PolicySnapshot;
use sealane_runtime::identity::Identity;
use sealane_test_kit::pki;
use std::sync::Arc;
use tokio::sync::watch;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

type Policy = watch::Receiver<Option<Arc<PolicySnapshot>>>;

/// Returns the default configuration, without the checks that need DNS.
pub(crate) fn config() -> RelayNodeConfig {
    serde_json::from_value(serde_json::json!({
        "name": "relay-1",
        "hostname": "relay.example",
        "listeners": {},
        "certificate": { "certificate": "unused", "key": "unused" },
        "identity": { "certificate": "unused", "key": "unused", "ca": "unused" },
        "controlPlane": [],
        "sessions": { "senderDomains": false },
        "checks": { "senders": false },
    }))
    .unwrap()
}

/// Returns the members of a cluster without nodes, and a token that ends its clients' tasks at once.
pub(crate) fn no_cluster() -> (Members, CancellationToken) {
    let dial = |_: &str| anyhow::bail!("there is no cluster");
    let stop = CancellationToken::new();
    stop.cancel();
    (Members::new(Vec::new(), Arc::new(dial)), stop)
}

pub(crate) fn resolver() -> Arc<Resolver> {
    let options = ResolverOptions { nameservers: vec!["127.0.0.1:1".parse().unwrap()], ..ResolverOptions::default() };
    Arc::new(Resolver::new(options).unwrap())
}

pub(crate) fn throttle() -> Throttle {
    let (members, stop) = no_cluster();
    Throttle::new(ThrottleClient::start(members, &TaskTracker::new(), stop))
}

pub(crate) fn authenticator() -> Authenticator {
    Authenticator::new(&LoginConfig::default(), throttle().into(), Arc::default(), Arc::default()).unwrap()
}

pub(crate) fn identity() -> Identity {
    let authority = pki::Authority::new();
    let own = authority.issue_with(&[], |params| pki::add_workload(params, "spiffe://mail/relay/relay-1"));
    Identity::from_pem(&own.certificate, &own.key, &authority.pem).unwrap()
}

/// Returns a protector that signs traces with `trace_key`, if there is one.
pub(crate) fn protector(trace_key: Option<Arc<SigningKey>>) -> Protector {
    let kept = BodyCache::new(4 * MAX_MESSAGE_BYTES as u64);
    let finder = KeyFinder::finding_nothing();
    let trace_key = watch::channel(trace_key).1;
    Protector::new("relay.example".into(), finder, kept, trace_key, Default::default())
}

/// Returns the services of an acceptor in the cluster of `members`. Their tasks run until `stop`.
pub(crate) fn accept_services(members: Members, policy: Policy, stop: &CancellationToken) -> accept::Services {
    let tasks = TaskTracker::new();
    let resolver = resolver();
    let submit = SubmitClient::start("relay-1", members.clone(), &tasks, stop.clone());
    let nodes = members.clone();
    let stops = stop.clone();
    accept::Services {
        handover: Handover {
            deliver: DeliverClient::start("relay-1", nodes, submit.clone(), 1, &tasks, stops),
            kept: BodyCache::new(2 << 20),
            reports: Inbox::new(policy.clone()).0,
            requests: RequestInbox::new(policy.clone()).0,
            signing_queue: Arc::new(SigningQueue::new(BodyCache::new(0))),
        },
        policy,
        policy_is_outdated: watch::channel(false).1,
        trace_key: watch::channel(None).1,
        submit,
        inspector: Inspector::new(&config(), resolver.clone()).unwrap(),
        resolver,
        throttle: ThrottleClient::start(members.clone(), &tasks, stop.clone()),
        suppressions: SuppressionClient::new(members.clone()),
        brakes: BrakeClient::new(members.clone()),
        usage: UsageClient::new(members),
        callouts: CalloutClient::new().0,
        directories: Arc::default(),
        protector: Arc::new(protector(None)),
        metrics: IngressMetrics::register(&mut Registry::default()),
        draining: CancellationToken::new(),
    }
}

pub(crate) fn outbox(submit: SubmitClient, policy: Policy) -> Outbox {
    Outbox { relay: "relay-1".into(), hostname: "relay.example".into(), submit, policy }
}

/// Returns the services that delivery shares with the rest of a relay, which has no cluster.
pub(crate) fn delivery_services(policy: Policy) -> crate::delivery::Services {
    let (members, stop) = no_cluster();
    let accept = accept_services(members.clone(), policy.clone(), &stop);
    let outbox = outbox(accept.submit.clone(), policy.clone());
    let pickups = Arc::new(Pickups::new(pickup::Context {
        outbox: outbox.clone(),
        url: None,
        members: members.clone(),
        memory_bytes: 0,
        max_message_bytes: 1 << 20,
        tasks: TaskTracker::new(),
    }));
    let certifier = Certifier::new(certified::Context {
        outbox,
        protector: accept.protector.clone(),
        members,
        key: accept.trace_key.clone(),
        resolver: accept.resolver.clone(),
        pickups: pickups.clone(),
    });
    crate::delivery::Services {
        policy,
        resolver: accept.resolver.clone(),
        // As with a cluster that is too old to keep them.
        refresh_tokens: crate::delivery::RefreshTokens(Arc::new(|_| Box::pin(async { Ok(None) }))),
        tls: crate::tls::TlsConnector::with_roots(rustls::RootCertStore::empty()),
        signing_queue: accept.handover.signing_queue.clone(),
        protector: accept.protector.clone(),
        acceptor: Arc::new(Acceptor::new(&config(), accept)),
        certifier: Arc::new(certifier),
        pickups,
        sessions: Default::default(),
        metrics: Default::default(),
    }
}
