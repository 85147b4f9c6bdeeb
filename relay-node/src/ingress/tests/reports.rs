//! Tests of sending and receiving TLS reports.
use super::{Kind, Relay, policy, resolver};
use crate::{
    queue::lease::HopFailure,
    reports::{Context, DmarcCounter, Sessions, Store, Uploader, keep, send_due},
    resolve::{
        AddressGuard, Hop, HopSource, ReportedPolicy,
        sts::{HTTPS, WebClient},
        testing::{dns_server, ip, txt, web_server},
    },
    tests::fakes,
};
use hickory_resolver::proto::rr::RecordType;
use rustls::RootCertStore;
use sealane_policy::PolicySnapshot;
use sealane_reports::{Report, tls::message};
use sealane_types::{Mailbox, MessageId};
use sealane_wire::v1::{self, ReportKind, document::Kind as Document};
use std::{
    net::SocketAddr,
    sync::{Arc, Mutex},
};
use tokio::sync::watch;

/// A fake report store that records its calls, and has one report due.
#[derive(Clone, Default)]
struct Memory(Arc<Mutex<Recorded>>);

#[derive(Default)]
struct Recorded {
    counted: Vec<v1::CountTlsSessionsRequest>,
    due: Option<v1::OutgoingReportRecord>,
    finished: Vec<v1::FinishTlsReportRequest>,
    received: Vec<v1::AddTlsReportRequest>,
    /// Whether counts arrive, but their confirmation does not.
    is_silent: bool,
}

impl Store for Memory {
    async fn count(&self, sessions: v1::CountTlsSessionsRequest) -> anyhow::Result<()> {
        let mut recorded = self.0.lock().unwrap();
        recorded.counted.push(sessions);
        anyhow::ensure!(!recorded.is_silent, "no answer");
        Ok(())
    }
    async fn take(&self, request: v1::TakeTlsReportRequest) -> anyhow::Result<Option<v1::OutgoingReportRecord>> {
        let due = self.0.lock().unwrap().due.take();
        Ok(due.map(|record| v1::OutgoingReportRecord { message_id: request.message_id, ..record }))
    }
    async fn finish(&self, request: v1::FinishTlsReportRequest) -> anyhow::Result<()> {
        self.0.lock().unwrap().finished.push(request);
        Ok(())
    }
    async fn add(&self, report: v1::AddTlsReportRequest) -> anyhow::Result<()> {
        self.0.lock().unwrap().received.push(report);
        Ok(())
    }
}

fn web(roots: RootCertStore) -> WebClient {
    let guard = AddressGuard { allow_private: true };
    WebClient::new(roots, guard, HTTPS)
}

/// Returns the reporting task's context, with a DKIM key so that reports may be sent.
fn context(relay: &Relay, dns: SocketAddr) -> Context {
    let keys = v1::DkimKeyDocument {
        name: "relay.example".into(),
        subdomains: false,
        keys: vec![v1::DkimKey { selector: "s1".into(), ..Default::default() }],
    };
    let document = v1::Document { kind: Some(Document::DkimKey(keys)) };
    let policy = PolicySnapshot::new(1, [document]).unwrap();
    Context {
        outbox: fakes::outbox(relay.submit.clone(), watch::channel(Some(Arc::new(policy))).1),
        resolver: resolver(dns),
        web: web(RootCertStore::empty()),
        sessions: Sessions::default(),
        dmarc: DmarcCounter::default(),
    }
}

/// Starts a name server in which only `a.example` requests reports, and which resolves one web
/// server.
async fn dns() -> SocketAddr {
    dns_server(|name, kind| {
        let record = || txt("v=TLSRPTv1; rua=mailto:tls@a.example");
        Ok(match (name, kind) {
            ("_smtp._tls.a.example", RecordType::TXT) => vec![record()],
            ("reports.example", RecordType::A) => vec![ip("127.0.0.1")],
            _ => vec![],
        })
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn sessions_with_domains_that_want_reports_are_counted() {
    let relay = Relay::start(Kind::Durable).await;
    let context = context(&relay, dns().await);
    let address = "127.0.0.1:25".parse().unwrap();
    let hop = Hop::new("mx.a.example".into(), address, HopSource::Exchange);
    let failure = HopFailure::own((4, 7, 4), "no STARTTLS").tls_caused();
    for domain in ["a.example", "b.example"] {
        let sessions = &context.sessions;
        sessions.note(domain, &hop, &ReportedPolicy::default(), Ok(None));
        sessions.note(domain, &hop, &ReportedPolicy::default(), Err(&failure));
    }
    let memory = Memory::default();
    let mut uploader = Uploader::new();
    for is_silent in [true, false, false] {
        memory.0.lock().unwrap().is_silent = is_silent;
        assert_eq!(uploader.upload(&context, &memory).await.is_err(), is_silent);
    }
    let recorded = memory.0.lock().unwrap();
    assert_eq!(recorded.counted[0], recorded.counted[1]);
    let domains = &recorded.counted[0].domains;
    assert_eq!((recorded.counted.len(), domains.len()), (2, 1));
    assert_eq!(domains[0].domain, "a.example");
    assert_eq!(domains[0].rua, ["mailto:tls@a.example"]);
    let policy = &domains[0].policies[0];
    assert_eq!((policy.successful, policy.failures[0].sessions), (1, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_report_that_is_due_is_put_into_the_queue_and_finished() {
    let relay = Relay::start(Kind::Durable).await;
    let memory = Memory::default();
    memory.0.lock().unwrap().due = Some(v1::OutgoingReportRecord {
        day: 20_000,
        sessions: Some(v1::TlsSessions {
            domain: "a.example".into(),
            rua: vec!["mailto:tls@a.example".into()],
            policies: vec![v1::TlsPolicySessions::default()],
        }),
        ..Default::default()
    });
    let context = context(&relay, dns().await);
    send_due(&context, &memory, ReportKind::Tls).await.unwrap();
    let (enqueue, body) = relay.kept.lock().unwrap().pop().unwrap();
    let entry = enqueue.entry.unwrap();
    assert_eq!(entry.listener, "tls-report");
    assert_eq!(enqueue.envelope.unwrap().reverse_path, "");
    let text = String::from_utf8(body).unwrap();
    assert!(text.contains("\r\nTLS-Report-Domain: a.example\r\n"), "{text}");
    let id = MessageId::from_slice(&enqueue.id).unwrap();
    assert!(text.contains(&format!("Message-ID: <{id}@relay.example>")));
    let recorded = memory.0.lock().unwrap();
    assert_eq!(recorded.finished[0].domain, "a.example");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_report_goes_to_a_web_server_and_if_that_takes_none_to_the_mailbox() {
    for (status, taken, finished, mails) in [("201 Created", 1, 1, 0), ("503 Busy", 2, 0, 0), ("503 Busy", 3, 1, 1)] {
        let relay = Relay::start(Kind::Durable).await;
        let server = web_server("reports.example", status).await;
        let url = format!("https://reports.example:{}/tls", server.address.port());
        let memory = Memory::default();
        memory.0.lock().unwrap().due = Some(v1::OutgoingReportRecord {
            day: 20_000,
            taken,
            sessions: Some(v1::TlsSessions {
                domain: "a.example".into(),
                rua: vec!["mailto:tls@a.example".into(), url],
                policies: vec![v1::TlsPolicySessions::default()],
            }),
            ..Default::default()
        });
        let mut context = context(&relay, dns().await);
        context.web = web(server.roots.clone());
        send_due(&context, &memory, ReportKind::Tls).await.unwrap();
        assert_eq!(memory.0.lock().unwrap().finished.len(), finished, "{status}");
        assert_eq!(relay.kept.lock().unwrap().len(), mails, "{status}");
        let requests = server.requests.lock().unwrap();
        let text = String::from_utf8_lossy(&requests[0]);
        assert!(text.starts_with("POST /tls HTTP/1.1\r\n"), "{text}");
        assert!(text.contains("content-type: application/tlsrpt+gzip\r\n"), "{text}");
        let body = requests[0].windows(4).position(|w| w == b"\r\n\r\n").unwrap() + 4;
        // The body begins with the gzip magic number.
        assert_eq!(requests[0][body..][..2], [0x1f, 0x8b]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_report_about_us_is_read_and_goes_on() {
    let mut relay = Relay::start(Kind::Durable).await;
    let sessions = |domain: &str| v1::TlsSessions {
        domain: domain.into(),
        rua: Vec::new(),
        policies: vec![v1::TlsPolicySessions::default()],
    };
    let text = |domain: &str| {
        let report = Report { counts: &sessions(domain), day: 20_000, id: "x", submitter: "b.example" };
        message(&report, &[], 0).unwrap()
    };
    let mut client = relay.mx().await;
    for (to, domain) in [
        ("ann@served.example", "served.example"),
        ("tls@served.example", "other.example"),
        ("TLS@served.example", "served.example"),
    ] {
        let (code, response) = client.mail("", to, text(domain).as_bytes()).await;
        assert_eq!(code, 250, "{response}");
    }
    assert_eq!(relay.kept.lock().unwrap().len(), 3);
    let mailbox = Mailbox::parse("tls@served.example").unwrap();
    assert!(policy().domains().takes_reports(&mailbox, ReportKind::Tls));
    // Close the channel, so that `keep` returns after reading what has arrived.
    let memory = Memory::default();
    let mut arrived = relay.arrived.take().unwrap();
    arrived.close();
    keep(arrived, &memory).await;
    let recorded = memory.0.lock().unwrap();
    assert_eq!(recorded.received.len(), 1);
    assert_eq!(recorded.received[0].report.as_ref().unwrap().organization, "b.example");
}
