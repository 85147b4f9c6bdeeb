//! A test bench that runs delivery attempts with a fake control plane.
use crate::{
    delivery::{
        DeliveryEngine, DeliveryMetrics, DeliveryOptions, Services,
        limits::slots::{Scope, SlotTable},
        send::pool::Pool,
    },
    queue::lease::{
        Body, BodyError, ControlPlane, DeliveryResult, Lease, LeaseClock, LeaseKey, RecipientOutcome, Renewal,
    },
    resolve::{Resolver, ResolverOptions},
    tests::fakes,
    tls::{ClientCertificate, TlsConnector},
};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use sealane_client::GrantedQuotas;
use sealane_policy::PolicySnapshot;
use sealane_quota::{Coordinator, Limit, QuotaRequest, Timing, VALID_MS};
use sealane_types::{MessageId, ShardId, TraceContext};
use sealane_wire::v1;
use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::{sync::watch, time::Instant};

/// A fake control plane that serves bodies from memory, and records delivery results.
#[derive(Clone)]
pub(super) struct BenchControl {
    pub(super) body: Arc<dyn Fn() -> Body + Send + Sync>,
    pub(super) reports: Arc<Mutex<Vec<DeliveryResult>>>,
    pub(super) given_back: Arc<Mutex<Vec<LeaseKey>>>,
    pub(super) spent: Arc<Mutex<Vec<v1::SpentAddress>>>,
    /// The providers with which leases were returned.
    pub(super) providers: Arc<Mutex<Vec<String>>>,
    /// The number of warm-up count requests received, by receiver.
    pub(super) warmed: Arc<Mutex<BTreeMap<String, u32>>>,
    pub(super) renewal: Renewal,
    /// The number of lease renewals requested.
    pub(super) renewals: watch::Sender<u64>,
    pub(super) stalls: watch::Sender<Vec<v1::Stall>>,
    /// The simulated number of delivery results that have not been recorded yet.
    pub(super) unrecorded: watch::Sender<usize>,
}

impl std::fmt::Debug for BenchControl {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("BenchControl")
    }
}

impl ControlPlane for BenchControl {
    async fn fetch_body(&self, _: &Lease, _: TraceContext) -> Result<Body, BodyError> {
        Ok((self.body)())
    }
    async fn renew(&self, _: LeaseKey) -> Renewal {
        self.renewals.send_modify(|n| *n += 1);
        self.renewal
    }
    fn stalled(&self, _: LeaseKey, stall: v1::Stall) {
        self.stalls.send_modify(|stalls| stalls.push(stall));
    }
    async fn report(&self, report: DeliveryResult) {
        self.reports.lock().unwrap().push(report);
    }
    async fn until_recorded(&self, _: LeaseKey, most: usize) {
        let mut unrecorded = self.unrecorded.subscribe();
        unrecorded.wait_for(|n| *n < most).await.unwrap();
    }
    async fn give_back(&self, key: LeaseKey, spent: Option<v1::SpentAddress>) {
        self.given_back.lock().unwrap().push(key);
        self.spent.lock().unwrap().extend(spent);
    }
    fn correct_provider(&self, _: LeaseKey, provider: String) {
        self.providers.lock().unwrap().push(provider);
    }
    async fn count_warm_up(&self, asked: v1::CountWarmUpRequest) -> Option<bool> {
        let mut all = self.warmed.lock().unwrap();
        let counted = all.entry(asked.destination).or_default();
        *counted += 1;
        Some(*counted <= asked.most)
    }
}

/// Returns a factory for a body that yields these pieces without delay.
pub(super) fn pieces(pieces: Vec<&'static [u8]>) -> Arc<dyn Fn() -> Body + Send + Sync> {
    Arc::new(move || stream::iter(pieces.clone().into_iter().map(|p| Ok(Bytes::from_static(p)))).boxed())
}

/// Returns a factory for a body of `count` pieces of 1 MiB, generated on demand, and a counter of
/// the pieces generated.
pub(super) fn mebibytes(count: u64) -> (Arc<dyn Fn() -> Body + Send + Sync>, Arc<AtomicU64>) {
    let made = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&made);
    let piece = Bytes::from(b"0123456789012345678901234567890123456789012345678901234567890_\r\n".repeat(1 << 14));
    assert_eq!(piece.len(), 1 << 20);
    let body = move || {
        let counter = Arc::clone(&counter);
        let piece = piece.clone();
        stream::iter(0..count)
            .map(move |_| {
                counter.fetch_add(1, Ordering::SeqCst);
                Ok(piece.clone())
            })
            .boxed()
    };
    (Arc::new(body), made)
}

pub(super) struct Bench {
    pub(super) engine: DeliveryEngine<BenchControl>,
    pub(super) metrics: DeliveryMetrics,
    pub(super) control: BenchControl,
}

/// The settings of a test bench.
pub(super) struct Setup {
    pub(super) route: Option<v1::Route>,
    pub(super) tls: v1::TlsRequirement,
    pub(super) messages_per_connection: u32,
    /// The connection limit of each destination, all of which this relay may use.
    pub(super) slots: u32,
    pub(super) connections_per_minute: Option<u32>,
    pub(super) roots: rustls::RootCertStore,
    pub(super) body: Arc<dyn Fn() -> Body + Send + Sync>,
    pub(super) renewal: Renewal,
    pub(super) resolver: ResolverOptions,
    pub(super) options: DeliveryOptions,
    pub(super) egress: Option<v1::Egress>,
    /// Our client certificate, for servers that request one.
    pub(super) own: Option<ClientCertificate>,
    /// Policy documents in addition to the Destination document.
    pub(super) documents: Vec<v1::Document>,
}

impl Setup {
    /// Returns a setup that routes all mail to `address`, with the TLS level `encrypt`.
    pub(super) fn route_to(address: SocketAddr, roots: &rustls::RootCertStore) -> Self {
        Self {
            route: Some(v1::Route {
                host: address.ip().to_string(),
                port: address.port().into(),
                ..Default::default()
            }),
            tls: v1::TlsRequirement::default(),
            messages_per_connection: 100,
            slots: 20,
            connections_per_minute: None,
            roots: roots.clone(),
            body: pieces(vec![b"Subject: x\r\n\r\nhello\r\n"]),
            renewal: Renewal::Renewed(Duration::from_secs(60)),
            resolver: ResolverOptions {
                nameservers: vec!["127.0.0.1:1".parse().unwrap()],
                ..ResolverOptions::default()
            },
            options: DeliveryOptions::default(),
            egress: None,
            own: None,
            documents: Vec::new(),
        }
    }

    /// Gives `dest.example` a Destination document with these YAML lines.
    pub(super) fn with_destination(mut self, lines: &str) -> Self {
        let yaml = format!("kind: Destination\nname: dest.example\n{lines}\n");
        self.documents = sealane_policy::parse_with_passwords(&yaml, "t").unwrap().0;
        self
    }

    /// Returns the policy for this setup, as the control plane would publish it.
    pub(super) fn policy(&self) -> watch::Receiver<Option<Arc<PolicySnapshot>>> {
        let document = v1::DestinationDocument {
            name: "*".into(),
            route: self.route.clone(),
            tls: Some(self.tls.clone()),
            retry: None,
            limits: Some(v1::Limits {
                connections: 20,
                messages_per_connection: self.messages_per_connection,
                messages_per_minute: None,
                connections_per_minute: self.connections_per_minute,
            }),
            egress: self.egress.clone(),
            ..Default::default()
        };
        let mut documents = self.documents.clone();
        documents.push(v1::Document { kind: Some(v1::document::Kind::Destination(document)) });
        let policy = PolicySnapshot::from_wire(&v1::PolicySet { revision: 1, documents }).unwrap();
        watch::channel(Some(Arc::new(policy))).1
    }

    pub(super) fn build(self) -> Bench {
        let policy = self.policy();
        let in_force = policy.borrow().clone().unwrap();
        let control = BenchControl {
            body: self.body,
            reports: Arc::default(),
            given_back: Arc::default(),
            spent: Arc::default(),
            providers: Arc::default(),
            warmed: Arc::default(),
            renewal: self.renewal,
            renewals: watch::Sender::new(0),
            stalls: watch::Sender::default(),
            unrecorded: watch::Sender::new(0),
        };
        let metrics = DeliveryMetrics::default();
        let mut tls = TlsConnector::with_roots(self.roots);
        if let Some(own) = self.own {
            tls = tls.presenting(own);
        }
        let services = Services {
            resolver: Arc::new(Resolver::new(self.resolver).unwrap()),
            tls,
            metrics: metrics.clone(),
            ..fakes::delivery_services(policy)
        };
        let hostname = "relay.sealane.example".into();
        let engine = DeliveryEngine::new(hostname, self.options, control.clone(), services);
        tokio::spawn(grant_quotas(
            engine.slots.clone(),
            engine.pool.clone(),
            in_force,
            Limit {
                connections: self.slots,
                connections_per_minute: self.connections_per_minute,
                messages_per_minute: None,
            },
        ));
        Bench { engine, metrics, control }
    }
}

/// Acts as the quota coordinator: answers every quota request at once, as if this were the only
/// relay. It grants `limit` for every destination, unless the policy limits hosts.
async fn grant_quotas(slots: SlotTable, pool: Arc<Pool>, policy: Arc<PolicySnapshot>, limit: Limit) {
    let limits = |name: &str| match policy.limits(name) {
        limits if policy.hosts().are_limited() => Limit {
            connections: limits.connections,
            connections_per_minute: limits.connections_per_minute,
            messages_per_minute: limits.messages_per_minute,
        },
        _ => limit,
    };
    let mut coordinator = Coordinator::new(0, Timing::with_overlap(0));
    let zero = Instant::now();
    for sequence in 1.. {
        let _ = tokio::time::timeout(Duration::from_secs(1), slots.asked()).await;
        let request = slots.request(Scope::All);
        let needs = request.needs();
        let asks = needs.iter().map(|n| QuotaRequest { destination: &n.destination, need: n.need() });
        let asked = Instant::now();
        let now = 1_000_000 + u64::try_from(zero.elapsed().as_millis()).unwrap();
        let shares = coordinator.answer("bench", sequence, asks, now, limits);
        let dealt = GrantedQuotas {
            asked,
            valid: Duration::from_millis(VALID_MS),
            shares: shares.unwrap().into_iter().map(Into::into).collect(),
        };
        slots.answered(&request, &dealt);
        if !slots.excess().is_empty() {
            pool.wake();
        }
    }
}

/// Returns a lease for `mailboxes`, with the destination `dest.example`.
pub(super) fn lease(mailboxes: &[&str]) -> Lease {
    let recipient = |(mailbox, recipient): (&&str, _)| v1::LeasedRecipient {
        recipient,
        mailbox: (*mailbox).to_owned(),
        ..Default::default()
    };
    let id = MessageId::new(ShardId::new(1).unwrap(), 7, [7; 9]);
    let lease = v1::Lease {
        id: id.as_bytes().to_vec().into(),
        epoch: 42,
        lease_ms: 60_000,
        destination: "dest.example".into(),
        reverse_path: "sender@origin.example".into(),
        recipients: mailboxes.iter().zip(0..).map(recipient).collect(),
        size: 21,
        provider_is_settled: true,
        ..Default::default()
    };
    lease.try_into().unwrap()
}

impl Bench {
    /// Returns the failures counted for TLS reports since the last call, each as its policy type
    /// followed by its result type.
    pub(super) fn counted(&self) -> Vec<String> {
        let domains = self.engine.sessions.take().into_values().flatten();
        let mut all = Vec::new();
        for policy in domains.flat_map(|d| d.policies) {
            let failures = policy.failures.iter();
            all.extend(failures.map(|f| format!("{:?} {}", policy.r#type(), f.result)));
        }
        all
    }

    /// Runs one delivery attempt, and returns the outcomes that it reported, if any.
    pub(super) async fn deliver(&self, lease: Lease) -> Vec<RecipientOutcome> {
        let clock = LeaseClock::new(Instant::now(), lease.length);
        Box::pin(self.deliver_within(lease, clock)).await
    }

    pub(super) async fn deliver_within(&self, lease: Lease, clock: LeaseClock) -> Vec<RecipientOutcome> {
        Box::pin(self.engine.deliver(lease, clock)).await;
        let mut reports = self.control.reports.lock().unwrap();
        reports.drain(..).flat_map(|r| r.recipients).collect()
    }
}
