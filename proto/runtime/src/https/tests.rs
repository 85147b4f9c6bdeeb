use super::{
    pool::{IDLE_TIMEOUT, MAX_IDLE},
    *,
};
use rustls::{ServerConfig, pki_types::PrivateKeyDer};
use std::net::Ipv4Addr;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
    sync::watch,
};
use tokio_rustls::TlsAcceptor;

const HELLO: &str = "HTTP/1.1 201 Created\r\ncontent-length: 5\r\n\r\nhello";
const HOST: &str = "a.web.example";
const HERE: &[IpAddr] = &[IpAddr::V4(Ipv4Addr::LOCALHOST)];
const ALLOWED: Route<'_> = Route::Published { addresses: HERE, allow_private: true };

#[derive(Debug, Default, Clone, Copy)]
struct Connections {
    opened: usize,
    closed: usize,
}

/// A web server on the loopback address, and a client that trusts it.
struct Fixture {
    client: Client,
    port: u16,
    connections: watch::Receiver<Connections>,
}

impl Fixture {
    /// On each connection the server sends `responses` in turn, and hangs up on the next request.
    async fn start(responses: &'static [&'static str]) -> Self {
        let names = ["*.web.example".to_owned(), "127.0.0.1".to_owned()];
        let made = rcgen::generate_simple_self_signed(names).unwrap();
        let mut roots = rustls::RootCertStore::empty();
        roots.add(made.cert.der().clone()).unwrap();
        let key = PrivateKeyDer::Pkcs8(made.signing_key.serialize_der().into());
        let config = ServerConfig::builder_with_provider(crate::identity::provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![made.cert.der().clone()], key);
        let acceptor = TlsAcceptor::from(Arc::new(config.unwrap()));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let (count, connections) = watch::channel(Connections::default());
        tokio::spawn(async move {
            while let Ok((tcp, _)) = listener.accept().await {
                count.send_modify(|c| c.opened += 1);
                let acceptor = acceptor.clone();
                let count = count.clone();
                tokio::spawn(async move {
                    let mut stream = acceptor.accept(tcp).await?;
                    let mut responses = responses.iter();
                    while stream.read(&mut [0; 1024]).await.is_ok_and(|n| n > 0)
                        && let Some(response) = responses.next()
                    {
                        stream.write_all(response.as_bytes()).await?;
                    }
                    count.send_modify(|c| c.closed += 1);
                    io::Result::Ok(())
                });
            }
        });
        let client = Client::with_roots(roots);
        Self { client, port, connections }
    }

    async fn get(&self, host: &str, route: Route<'_>, max_body: usize) -> Result<Response<Body>, Error> {
        let port = self.port;
        let request = Request::new(Full::default());
        self.client.send(Server { host, port, route }, request, max_body).await
    }

    fn opened(&self) -> usize {
        self.connections.borrow().opened
    }
}

#[tokio::test]
async fn a_connection_is_reused_and_replaced_when_the_server_hangs_up() {
    let web = Fixture::start(&[HELLO, HELLO]).await;
    for opened in [1, 1, 2] {
        let response = web.get(HOST, ALLOWED, 5).await.unwrap();
        assert_eq!(response.into_body().unwrap(), "hello");
        assert_eq!(web.opened(), opened);
    }
}

#[tokio::test]
async fn a_pooled_connection_does_not_get_around_the_guard() {
    let web = Fixture::start(&[HELLO, HELLO]).await;
    let guarded = Route::Published { addresses: HERE, allow_private: false };
    let moved = Route::Published { addresses: &[], allow_private: true };
    for (host, route) in [(HOST, ALLOWED), ("127.0.0.1", Route::Configured)] {
        web.get(host, route, 5).await.unwrap();
        for route in [guarded, moved] {
            let refused = web.get(host, route, 5).await;
            assert!(matches!(refused, Err(Error::NoAddress)), "{refused:?}");
        }
    }
    assert_eq!(web.opened(), 2);
    let unproven = web.get("other.example", ALLOWED, 5).await;
    assert!(matches!(unproven, Err(Error::Tls(_))), "{unproven:?}");
}

#[tokio::test]
async fn idle_connections_are_limited_in_number_and_time() {
    let mut web = Fixture::start(&[HELLO]).await;
    for n in 0..=MAX_IDLE {
        web.get(&format!("h{n}.web.example"), ALLOWED, 5).await.unwrap();
        assert!(web.client.pool.len() <= MAX_IDLE);
    }
    tokio::time::pause();
    tokio::time::advance(IDLE_TIMEOUT).await;
    tokio::time::resume();
    let all_closed = web.connections.wait_for(|c| c.closed == MAX_IDLE + 1);
    tokio::time::timeout(15 * IDLE_TIMEOUT, all_closed).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_response_has_its_status_even_if_its_body_is_too_long() {
    let web = Fixture::start(&[HELLO, HELLO]).await;
    let response = web.get(HOST, ALLOWED, 4).await.unwrap();
    assert_eq!(response.status(), 201);
    assert!(response.body().is_err());
    assert_eq!(web.client.pool.len(), 0);
}

#[tokio::test]
async fn a_request_that_fails_on_a_new_connection_is_not_repeated() {
    let web = Fixture::start(&[]).await;
    let failed = web.get(HOST, ALLOWED, 5).await;
    assert!(matches!(failed, Err(Error::Http(_))), "{failed:?}");
    assert_eq!(web.opened(), 1);
}
