//! Tests of whole SMTP sessions over sockets, with a fake queue.
mod access;
mod addresses;
mod api;
mod bare_lf;
mod content;
mod content_rules;
mod crl_answers;
mod directory;
mod extensions;
mod inspection;
mod login;
mod memory;
mod milters;
mod open_relay;
mod policy;
mod proxy;
mod queue;
mod recipients;
mod reports;
mod rspamd;
mod smtps_relay;
mod tenants;
mod throttle;
mod tls;

use super::{Api, HttpsServer, IngressContext, public_tls, run, tls_refusals::TlsRefusals};
use crate::{
    accept::{
        Acceptor, Inspector, Services,
        crl_answers::{RequestInbox, Requests},
        tests::fake_queue::{FakeQueue, StoredMessage},
    },
    config::{ChecksConfig, Listeners, LoginConfig, PublicCertificate, RelayNodeConfig, ResolverConfig, SessionLimits},
    metrics::IngressMetrics,
    reports::{Arrived, Inbox},
    resolve::{Resolver, ResolverOptions},
    tests::fakes,
};
use memory::Memory;
use prometheus_client::registry::Registry;
use sealane_client::{Members, SubmitClient, ThrottleClient};
use sealane_policy::{PolicySnapshot, hash_password};
use sealane_runtime::ports::Port;
use sealane_smtp::server::Listener;
use sealane_wire::v1::{
    self, document::Kind as Document, queue_server::QueueServer, submit_outcome::Kind, throttle_server::ThrottleServer,
};
use std::{
    net::SocketAddr,
    ops::RangeInclusive,
    sync::{Arc, atomic::AtomicUsize},
    time::Duration,
};
use tokio::{
    io::{AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
    sync::watch,
    time::{Instant, timeout},
};
use tokio_rustls::TlsConnector;
use tokio_stream::wrappers::TcpListenerStream;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

const TIMEOUT: Duration = Duration::from_secs(20);

/// A relay node without delivery.
struct Relay {
    mx: SocketAddr,
    submission: SocketAddr,
    submissions: SocketAddr,
    smtps_relay: SocketAddr,
    https: SocketAddr,
    policy: watch::Sender<Option<Arc<PolicySnapshot>>>,
    kept: StoredMessage,
    /// Sets whether all fake control-plane nodes advertise a full disk.
    full: watch::Sender<bool>,
    /// The number of withdrawals (aborts) that those nodes received.
    aborts: Arc<AtomicUsize>,
    submit: SubmitClient,
    /// The fake cluster's throttle state. `throttle` is the relay's client for it.
    memory: Memory,
    throttle: ThrottleClient,
    /// The accepted messages to the mailbox for TLS reports.
    arrived: Option<Arrived>,
    /// The accepted messages to CRL service addresses.
    requests: Option<Requests>,
    client: TlsConnector,
    registry: Registry,
    tls_refusals: TlsRefusals,
    stop: CancellationToken,
    ended: tokio::task::JoinHandle<()>,
    _files: tempfile::TempDir,
}

fn policy() -> PolicySnapshot {
    let domain = v1::DomainDocument { name: "served.example".into(), tls_reports: "tls".into(), ..Default::default() };
    let submitter = v1::SubmitterDocument {
        name: "alice".into(),
        password_verifier: hash_password("secret", &[1; 16]).unwrap(),
        senders: vec!["alice@own.example".into()],
        ..Default::default()
    };
    let documents = vec![
        v1::Document { kind: Some(Document::Domain(domain)) },
        v1::Document { kind: Some(Document::Submitter(submitter)) },
    ];
    PolicySnapshot::from_wire(&v1::PolicySet { revision: 1, documents }).unwrap()
}

/// A resolver that asks this name server only.
fn resolver(nameserver: SocketAddr) -> Arc<Resolver> {
    let options = ResolverOptions { nameservers: vec![nameserver], ..ResolverOptions::default() };
    Arc::new(Resolver::new(options).unwrap())
}

impl Relay {
    async fn start(verdict: Kind) -> Self {
        Self::with(vec![(verdict, 1..=8)]).await
    }

    /// Starts a relay with one fake control-plane node per entry, which gives that verdict and
    /// leads those shards.
    async fn with(nodes: Vec<(Kind, RangeInclusive<u32>)>) -> Self {
        Self::listening(nodes, Listeners::default()).await
    }

    /// Starts a relay with these listener settings. Their addresses are replaced.
    async fn listening(nodes: Vec<(Kind, RangeInclusive<u32>)>, listeners: Listeners) -> Self {
        Self::configured(nodes, listeners, LoginConfig::default()).await
    }

    async fn configured(nodes: Vec<(Kind, RangeInclusive<u32>)>, listeners: Listeners, login: LoginConfig) -> Self {
        Self::changed(nodes, listeners, login, None, |_, _| {}).await
    }

    /// Starts a relay with the given `checks` configuration, and a name server for verifying
    /// senders.
    async fn checking(
        nodes: Vec<(Kind, RangeInclusive<u32>)>,
        listeners: Listeners,
        login: LoginConfig,
        checks: Option<(ChecksConfig, SocketAddr)>,
    ) -> Self {
        Self::changed(nodes, listeners, login, checks, |_, _| {}).await
    }

    async fn changed(
        nodes: Vec<(Kind, RangeInclusive<u32>)>,
        listeners: Listeners,
        login: LoginConfig,
        checks: Option<(ChecksConfig, SocketAddr)>,
        change: impl FnOnce(&mut Services, &mut RelayNodeConfig),
    ) -> Self {
        let kept = StoredMessage::default();
        let aborts = Arc::<AtomicUsize>::default();
        let full = watch::Sender::new(false);
        let memory = Memory::default();
        let mut control_plane = Vec::new();
        let streams = nodes.len();
        for ((verdict, leads), node) in nodes.into_iter().zip(1..) {
            let queue = TcpListener::bind("127.0.0.1:0").await.unwrap();
            control_plane.push(queue.local_addr().unwrap().to_string());
            let fake_queue = QueueServer::new(FakeQueue {
                kept: kept.clone(),
                verdict,
                node,
                leads,
                full: full.subscribe(),
                aborts: aborts.clone(),
            });
            let server = tonic::transport::Server::builder()
                .add_service(fake_queue)
                .add_service(ThrottleServer::new(memory.clone()));
            tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(queue)));
        }

        let files = tempfile::tempdir().unwrap();
        let made = rcgen::generate_simple_self_signed(vec!["relay.example".into()]).unwrap();
        let certificate =
            PublicCertificate { certificate: files.path().join("cert.pem"), key: files.path().join("key.pem") };
        std::fs::write(&certificate.certificate, made.cert.pem()).unwrap();
        std::fs::write(&certificate.key, made.signing_key.serialize_pem()).unwrap();
        let mut roots = rustls::RootCertStore::empty();
        roots.add(made.cert.der().clone()).unwrap();
        let client = rustls::ClientConfig::builder_with_provider(sealane_runtime::identity::provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();

        let mut config = RelayNodeConfig {
            trusted_cas: None,
            system_roots: false,
            provider_roots: true,
            name: "relay-1".into(),
            hostname: "relay.example".into(),
            listeners,
            certificate: crate::config::Certificates::Files(vec![certificate]),
            client_certificate: None,
            identity: sealane_runtime::identity::IdentityConfig {
                certificate: Default::default(),
                key: Default::default(),
                ca: Default::default(),
            },
            control_plane: control_plane.clone(),
            body_budget: sealane_runtime::config::ByteSize(8 << 20),
            max_message_size: sealane_runtime::config::ByteSize(12 << 20),
            connections: 30,
            connections_per_address: 3,
            sessions: SessionLimits {
                early_timeout: sealane_runtime::config::ConfigSpan(Duration::from_secs(4)),
                enqueue_timeout: sealane_runtime::config::ConfigSpan(Duration::from_secs(8)),
                sender_domains: false,
                ..SessionLimits::default()
            },
            login,
            checks: checks.clone().map_or_else(|| fakes::config().checks, |(checks, _)| checks),
            delivery: Default::default(),
            resolver: ResolverConfig {
                nameservers: checks.iter().map(|(_, server)| *server).collect(),
                ..ResolverConfig::default()
            },
            allow_private_destinations: false,
            pickup: Default::default(),
            telemetry: Default::default(),
            metrics_listen: None,
            drain_timeout: sealane_runtime::config::ConfigSpan(Duration::from_secs(5)),
        };
        let dial = |a: &str| Ok(tonic::transport::Endpoint::from_shared(format!("http://{a}"))?.connect_lazy());
        let members = Members::new(control_plane, Arc::new(dial));
        let (live, policy) = watch::channel(Some(Arc::new(policy())));
        let (inbox, arrived) = Inbox::new(policy.clone());
        let (request_inbox, requests) = RequestInbox::new(policy.clone());
        let mut services = fakes::accept_services(members, policy, &CancellationToken::new());
        services.handover.reports = inbox;
        services.handover.requests = request_inbox;
        let submit = services.submit.clone();
        let throttle = services.throttle.clone();
        let suppressions = services.suppressions.clone();
        let stop = services.draining.clone();
        submit.led_shard(Instant::now() + TIMEOUT).await.unwrap();
        let mut changes = submit.changes();
        let all = async {
            while submit.leading_nodes() < streams {
                changes.changed().await;
            }
        };
        timeout(TIMEOUT, all).await.unwrap();
        let mut registry = Registry::default();
        let metrics = IngressMetrics::register(&mut registry);
        let tls = public_tls(config.certificate.files(), Default::default()).unwrap();
        services.metrics = metrics.clone();
        if let Some((_, dns)) = checks {
            services.inspector = Inspector::new(&config, resolver(dns)).unwrap();
        }
        change(&mut services, &mut config);
        let acceptor = Arc::new(Acceptor::new(&config, services));
        let tokens = crate::auth::tokens::Tokens::new(&config.login.issuers, &Default::default()).unwrap().into();
        let context =
            Arc::new(IngressContext::new(&config, tls, fakes::identity(), acceptor, tokens, metrics).unwrap());
        let tls_refusals = context.tls_refusals();
        let api = Api::new(&config, context.clone(), suppressions, TaskTracker::new());
        let web = HttpsServer::new(&config, context.tls.clone(), None, axum::Router::new());
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let https = socket.local_addr().unwrap();
        tokio::spawn(web.with_api(api).serve(socket, TaskTracker::new(), stop.clone()));
        let mx = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let submission = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let submissions = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mx_address = mx.local_addr().unwrap();
        let submissions_address = submissions.local_addr().unwrap();
        let submission_address = submission.local_addr().unwrap();
        let relays = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let smtps_relay = relays.local_addr().unwrap();
        let listeners = [
            (Listener::Mx, mx),
            (Listener::Submission, submission),
            (Listener::Submissions, submissions),
            (Listener::SmtpsRelay, relays),
        ];
        let ended =
            tokio::spawn(run(context, listeners.map(|(kind, socket)| (kind, Port::Open(socket))).into(), stop.clone()));
        Self {
            mx: mx_address,
            submission: submission_address,
            submissions: submissions_address,
            smtps_relay,
            https,
            policy: live,
            kept,
            full,
            aborts,
            submit,
            memory,
            throttle,
            arrived: Some(arrived),
            requests: Some(requests),
            client: TlsConnector::from(Arc::new(client)),
            registry,
            tls_refusals,
            stop,
            ended,
            _files: files,
        }
    }

    /// Returns the value of the metric whose line begins with `line`, or 0 if there is none.
    fn figure(&self, line: &str) -> u64 {
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &self.registry).unwrap();
        let mut values = text.lines().filter_map(|l| l.strip_prefix(line));
        values.next().map_or(0, |v| v.trim().parse().unwrap())
    }

    async fn encrypt(&self, tcp: TcpStream) -> Client<impl AsyncRead + AsyncWrite + Unpin + use<>> {
        let name = rustls::pki_types::ServerName::try_from("relay.example").unwrap();
        Client(BufReader::new(self.client.connect(name, tcp).await.unwrap()))
    }

    /// Returns a client of the `mx` listener that has completed STARTTLS and EHLO.
    async fn mx(&self) -> Client<impl AsyncRead + AsyncWrite + Unpin + use<>> {
        let mut plain = Client(BufReader::new(TcpStream::connect(self.mx).await.unwrap()));
        assert_eq!(plain.reply().await.0, 220);
        assert_eq!(plain.say("EHLO client.example").await, 250);
        assert_eq!(plain.say("MAIL FROM:<a@b.example>").await, 530);
        assert_eq!(plain.say("STARTTLS").await, 220);
        let mut client = self.encrypt(plain.0.into_inner()).await;
        assert_eq!(client.say("EHLO client.example").await, 250);
        client
    }
}

struct Client<S>(BufReader<S>);

impl<S: AsyncRead + AsyncWrite + Unpin> Client<S> {
    async fn reply(&mut self) -> (u16, String) {
        loop {
            let mut line = String::new();
            let n = timeout(Duration::from_secs(40), self.0.read_line(&mut line)).await.unwrap().unwrap();
            if n == 0 {
                return (0, String::new());
            }
            if line.as_bytes()[3] == b' ' {
                return (line[..3].parse().unwrap(), line);
            }
        }
    }
    async fn say(&mut self, line: &str) -> u16 {
        self.send(format!("{line}\r\n").as_bytes()).await;
        self.reply().await.0
    }
    async fn send(&mut self, bytes: &[u8]) {
        let _ = self.0.write_all(bytes).await;
        let _ = self.0.flush().await;
    }
    /// Sends a whole transaction, and returns the code and the text of the last reply.
    async fn mail(&mut self, from: &str, to: &str, body: &[u8]) -> (u16, String) {
        self.send(format!("MAIL FROM:<{from}>\r\nRCPT TO:<{to}>\r\nDATA\r\n").as_bytes()).await;
        for expected in [250, 250, 354] {
            let (code, text) = self.reply().await;
            if code != expected {
                return (code, text);
            }
        }
        self.send(body).await;
        self.send(b".\r\n").await;
        self.reply().await
    }
}

const PLAINTEXT: &str = "sealane_relay_refused_total{listener=\"mx\",reason=\"plaintext\"}";

fn body(bytes: usize) -> Vec<u8> {
    b"Subject: x\r\n\r\n"
        .iter()
        .copied()
        .chain(b"0123456789abcdef\r\n".iter().copied().cycle().take(bytes / 18 * 18))
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn mail_for_a_served_domain_is_kept_behind_our_trace_header() {
    let relay = Relay::start(Kind::Durable).await;
    let mut client = relay.mx().await;
    for size in [0, 3_000, (1 << 20) - 400, (1 << 20) + 7, 9 << 20] {
        let body = body(size);
        let (code, text) = client.mail("x@client.example", "bob@served.example", &body).await;
        assert_eq!(code, 250, "{text}");
        let (enqueue, stored) = relay.kept.lock().unwrap().pop().unwrap();
        let id = sealane_types::MessageId::from_slice(&enqueue.id).unwrap().to_string();
        assert!(text.contains(&id), "{text} {id}");
        assert!(stored.ends_with(&body), "{size}");
        let ahead = enqueue.chunks as usize - enqueue.last_chunks.len();
        assert_eq!(ahead, if size > 2 << 20 { 9 } else { 0 }, "{size}");
        let header = String::from_utf8(stored[..stored.len() - body.len()].to_vec()).unwrap();
        assert!(
            header
                .starts_with("Received: from client.example ([127.0.0.1])\r\n\tby relay.example with ESMTPS\r\n\tid ")
        );
        assert!(header.contains(&format!("\r\n\tid {id}\r\n\tfor <bob@served.example>\r\n\ttls TLS_")), "{header}");
        let entry = enqueue.entry.unwrap();
        assert_eq!((entry.listener.as_str(), entry.rule.as_str()), ("mx", "Domain/served.example"));
        assert_eq!(entry.tls.unwrap().version, "TLSv1.3");
        assert_eq!(entry.message_id, "", "it has none, and gets none here");
    }
    // Exactly one command was refused for lack of TLS.
    assert_eq!(relay.figure(PLAINTEXT), 1);
    let body = b"Message-ID:\r\n <one@client.example>\r\n\r\n";
    let (code, text) = client.mail("x@client.example", "bob@served.example", body).await;
    assert_eq!(code, 250, "{text}");
    let (enqueue, _) = relay.kept.lock().unwrap().pop().unwrap();
    assert_eq!(enqueue.entry.unwrap().message_id, "one@client.example");
    assert_eq!(client.say("QUIT").await, 221);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_relaying_no_loops_no_giants() {
    let relay = Relay::start(Kind::Durable).await;
    let mut client = relay.mx().await;
    assert_eq!(client.say("MAIL FROM:<x@client.example>").await, 250);
    client.send(b"RCPT TO:<bob@elsewhere.example>\r\n").await;
    let (code, text) = client.reply().await;
    assert!(code == 550 && text.contains("5.7.1"), "{text}");
    assert_eq!(client.say("RSET").await, 250);
    let hops = |n| [b"Received: x\r\n".repeat(n), b"\r\nbody\r\n".to_vec()].concat();
    let (code, text) = client.mail("x@client.example", "bob@served.example", &hops(100)).await;
    assert!(code == 250, "{text}");
    let looping = hops(101);
    let (code, text) = client.mail("x@client.example", "bob@served.example", &looping).await;
    assert!(code == 554 && text.contains("5.4.6"), "{text}");
    // A leading tab would make the first line a continuation of our own Received field.
    let (code, text) = client.mail("x@client.example", "bob@served.example", b"\t(by evil.example)\r\n").await;
    assert!(code == 554 && text.contains("5.6.0"), "{text}");
    let (code, text) = client.mail("x@client.example", "bob@served.example", &body(13 << 20)).await;
    assert!(code == 552, "{text}");
    assert_eq!(client.mail("x@client.example", "bob@served.example", &body(100)).await.0, 250);
    assert_eq!(relay.kept.lock().unwrap().len(), 2);
}

/// Bytes that never complete a line do not reset the command timeout.
#[tokio::test(flavor = "multi_thread")]
async fn a_dripping_client_is_421() {
    let relay = Relay::start(Kind::Durable).await;
    let mut client = Client(BufReader::new(TcpStream::connect(relay.mx).await.unwrap()));
    assert_eq!(client.reply().await.0, 220);
    let drip = async {
        loop {
            client.send(b"N").await;
            if let Ok(reply) = timeout(Duration::from_millis(200), client.reply()).await {
                return reply.0;
            }
        }
    };
    assert_eq!(timeout(Duration::from_secs(30), drip).await.unwrap(), 421);
}

#[tokio::test(flavor = "multi_thread")]
async fn submitters_authenticate_and_send_as_themselves() {
    let relay = Relay::start(Kind::Durable).await;
    let tcp = TcpStream::connect(relay.submissions).await.unwrap();
    let mut client = relay.encrypt(tcp).await;
    assert_eq!(client.reply().await.0, 220);
    assert_eq!(client.say("EHLO client.example").await, 250);
    assert_eq!(client.say("MAIL FROM:<alice@own.example>").await, 530);
    let plain = |password: &str| {
        format!("AUTH PLAIN {}", data_encoding::BASE64.encode(format!("\0alice\0{password}").as_bytes()))
    };
    assert_eq!(client.say(&plain("wrong")).await, 535);
    assert_eq!(client.say(&plain("secret")).await, 235);
    assert_eq!(client.say("MAIL FROM:<bob@own.example>").await, 550);
    let (code, text) = client.mail("alice@own.example", "x@elsewhere.example", &body(100)).await;
    assert_eq!(code, 250, "{text}");
    let (enqueue, stored) = relay.kept.lock().unwrap().pop().unwrap();
    let entry = enqueue.entry.unwrap();
    assert_eq!((entry.submitter.as_str(), entry.rule.as_str()), ("alice", "Submitter/alice"));
    // The message has no Message-ID, so the entry record must have the one that we added.
    let id = sealane_types::MessageId::from_slice(&enqueue.id).unwrap();
    assert_eq!(entry.message_id, format!("{id}@relay.example"));
    assert!(String::from_utf8_lossy(&stored).contains("with ESMTPSA\r\n\tid "));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_session_gets_421_when_the_node_drains() {
    let relay = Relay::start(Kind::Durable).await;
    let mut idle = relay.mx().await;
    let mut busy = relay.mx().await;
    assert_eq!(busy.say("MAIL FROM:<x@client.example>").await, 250);
    relay.stop.cancel();
    assert_eq!(idle.reply().await.0, 421);
    assert_eq!(busy.say("RCPT TO:<bob@served.example>").await, 250);
    assert_eq!(busy.say("DATA").await, 354);
    busy.send(b"x\r\n.\r\n").await;
    assert_eq!(busy.reply().await.0, 250);
    assert_eq!(busy.reply().await.0, 421);
    timeout(TIMEOUT, relay.ended).await.unwrap().unwrap();
}
