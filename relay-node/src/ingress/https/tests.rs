//! The HTTPS listener with the real routes, over loopback.
use super::*;
use crate::resolve::sts::{Mode, StsPolicy};
use rustls::{ClientConfig, RootCertStore};
use sealane_policy::{PolicySnapshot, parse_yaml};
use sealane_runtime::https::server::HEADER_TIMEOUT;
use sealane_runtime::identity;
use tokio::{io::AsyncReadExt, sync::watch};
use tokio_rustls::{TlsConnector, client};

const HOST: &str = "mta-sts.a.example";
const POLICY: &str = "kind: Domain\nname: a.example\nmtaSts: { mode: enforce, mx: mx.a.example }\n\
                      ---\nkind: Domain\nname: b.example\n";

struct Fixture {
    address: SocketAddr,
    client: TlsConnector,
    policy: watch::Sender<Option<Arc<PolicySnapshot>>>,
}

/// Starts a server that allows one connection per address, and takes loopback for a load balancer.
async fn start() -> Fixture {
    let pair = crate::ingress::acme::initial_tls(HOST, Default::default()).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(pair.current().first().cert[0].clone()).unwrap();
    let client = ClientConfig::builder_with_provider(identity::provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let documents = parse_yaml(POLICY, "f", &mut || [0; 16]).unwrap();
    let snapshot = PolicySnapshot::new(1, documents.iter().map(|d| d.wire().clone())).unwrap();
    let (policy, receiver) = watch::channel(Some(Arc::new(snapshot)));
    let server = HttpsServer {
        tls: pair,
        challenges: None,
        router: crate::ingress::web::router(receiver, None),
        api: None,
        proxies: vec!["127.0.0.0/8".parse().unwrap()],
        ignores_addresses: false,
        max_connections: 10,
        per_address: PerAddress::except_loopback(1),
        handshake_timeout: Duration::from_secs(30),
    };
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap();
    tokio::spawn(server.serve(socket, TaskTracker::new(), CancellationToken::new()));
    Fixture { address, client: Arc::new(client).into(), policy }
}

impl Fixture {
    async fn connect(&self, source: &str) -> std::io::Result<client::TlsStream<TcpStream>> {
        let mut tcp = TcpStream::connect(self.address).await?;
        let header = format!("PROXY TCP4 {source} 192.0.2.250 50000 443\r\n");
        tcp.write_all(header.as_bytes()).await?;
        self.client.connect(HOST.try_into().unwrap(), tcp).await
    }

    /// Sends a request line and fields, and returns the response.
    async fn ask(&self, head: &str) -> String {
        let mut tls = self.connect("127.0.0.1").await.unwrap();
        let request = format!("{head}\r\nConnection: close\r\n\r\n");
        tls.write_all(request.as_bytes()).await.unwrap();
        let mut response = Vec::new();
        // After a refusal the server resets the connection, because it has not read everything.
        let _ = tls.read_to_end(&mut response).await;
        String::from_utf8(response).unwrap()
    }

    async fn get_policy(&self, host: &str) -> String {
        let head = format!("GET /.well-known/mta-sts.txt HTTP/1.1\r\nHost: {host}");
        self.ask(&head).await
    }
}

#[tokio::test]
async fn a_policy_is_served_only_under_the_policy_host_of_its_domain() {
    let server = start().await;
    for host in [HOST, "MTA-STS.A.Example.:443"] {
        let response = server.get_policy(host).await;
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        assert!(head.starts_with("HTTP/1.1 200 "), "{head}");
        assert!(head.contains("content-type: text/plain"), "{head}");
        let policy = StsPolicy::parse(body.as_bytes(), "id", 0).unwrap();
        assert_eq!((policy.mode, policy.max_age), (Mode::Enforce, 604_800));
        assert_eq!(policy.mx, ["mx.a.example"]);
    }
    for host in ["a.example", "mta-sts.b.example", "mta-sts.x.a.example"] {
        assert!(server.get_policy(host).await.starts_with("HTTP/1.1 404 "));
    }
    server.policy.send_replace(None);
    assert!(server.get_policy(HOST).await.starts_with("HTTP/1.1 503 "));
}

#[tokio::test]
async fn a_long_header_gets_431() {
    let head = format!("GET / HTTP/1.1\r\nX: {}", "x".repeat(2 * MAX_HEADER_BYTES));
    let response = start().await.ask(&head).await;
    assert!(response.starts_with("HTTP/1.1 431 "), "{response}");
}

#[tokio::test]
async fn the_limit_per_address_counts_the_client_in_the_proxy_header() {
    let server = start().await;
    let _open = server.connect("192.0.2.1").await.unwrap();
    assert!(server.connect("192.0.2.1").await.is_err());
    assert!(server.connect("192.0.2.2").await.is_ok());
}

#[tokio::test]
async fn an_unfinished_header_times_out() {
    let server = start().await;
    let mut tls = server.connect("192.0.2.1").await.unwrap();
    tls.write_all(b"GET / HTTP/1.1\r\nHost: a\r\n\r\nGET / HTTP/1.1\r\n").await.unwrap();
    tls.read_exact(&mut [0; 12]).await.unwrap();
    tokio::time::pause();
    let closed = timeout(2 * HEADER_TIMEOUT, async {
        let _ = tls.read_to_end(&mut Vec::new()).await;
    });
    closed.await.unwrap();
}
