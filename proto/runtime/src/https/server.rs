//! The server side of HTTPS: HTTP/1.1 on one connection, and a whole server for a router.
use crate::{
    accept::{self, PerAddress},
    identity,
    pem::{self, PemFile},
    reload::{CertificateMetrics, Certified, Live},
    world::{Listener, Socket},
};
use anyhow::Context;
use axum::{Router, body::Body};
use futures_util::future::select_all;
use hyper::{
    body::Incoming,
    server::conn::http1,
    service::{HttpService, service_fn},
};
use hyper_util::rt::{TokioIo, TokioTimer};
use rustls::{ServerConfig, sign::SingleCertAndKey};
use sealane_config::PublicCertificate;
use std::{convert::Infallible, pin::pin, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::timeout,
};
use tokio_rustls::TlsAcceptor;
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tower::ServiceExt;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for a request's header. It also ends an idle connection.
pub const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of a request's header at a [`WebServer`], in bytes.
const MAX_HEADER_BYTES: usize = 32 << 10;
/// The age at which a connection to a [`WebServer`] takes no further request.
const RETIREMENT_AGE: Duration = Duration::from_secs(60);
/// How long requests may take to finish at shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// The settings of one HTTP/1.1 connection.
#[derive(Debug, Clone, Copy)]
pub struct Http1 {
    /// Maximum size of a request's header, in bytes. A longer one gets 431.
    pub max_header_bytes: usize,
    /// Whether a request is completed although its client has closed the connection.
    pub half_close: bool,
}

impl Http1 {
    /// Answers requests until the connection ends. After `retire`, it takes no further one.
    pub async fn serve<S>(
        self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        service: S,
        retire: impl Future,
    ) -> hyper::Result<()>
    where
        S: HttpService<Incoming, ResBody = Body, Error = Infallible>,
    {
        let connection = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(HEADER_TIMEOUT)
            .max_buf_size(self.max_header_bytes)
            .max_header_size(self.max_header_bytes)
            .half_close(self.half_close)
            .serve_connection(TokioIo::new(stream), service);
        let mut connection = pin!(connection);
        tokio::select! {
            biased;
            ended = connection.as_mut() => return ended,
            _ = retire => {}
        }
        connection.as_mut().graceful_shutdown();
        connection.await
    }
}

/// The certificate of a [`WebServer`].
#[derive(Debug)]
pub struct ServerCertificate {
    config: Arc<ServerConfig>,
    /// Its label in metrics and logs, and its expiry in seconds since 1970.
    end: (&'static str, i64),
}

impl Certified for ServerCertificate {
    fn ends(&self) -> Vec<(&'static str, i64)> {
        vec![self.end]
    }
}

impl ServerCertificate {
    /// Loads the certificate and its key. The caller runs [`Live::keep`] to pick up renewals.
    pub fn load(
        label: &'static str,
        files: &PublicCertificate,
        metrics: CertificateMetrics,
    ) -> anyhow::Result<Arc<Live<Self>>> {
        let paths = vec![files.certificate.clone(), files.key.clone()];
        Live::load(label, paths, metrics, move |files, _| Self::new(label, files))
    }

    fn new(label: &'static str, files: &[PemFile]) -> anyhow::Result<Self> {
        let [chain, key] = files else {
            anyhow::bail!("a certificate and its key are two files");
        };
        let own = chain.with_key(key)?;
        let end = (label, pem::validity(own.end_entity_cert()?)?.1);
        let mut config = ServerConfig::builder_with_provider(identity::provider())
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(own)));
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        let config = Arc::new(config);
        Ok(Self { config, end })
    }
}

/// A server for the requests of a router.
pub struct WebServer {
    /// Answers the requests.
    pub router: Router,
    /// `None` on loopback.
    pub tls: Option<Arc<Live<ServerCertificate>>>,
    /// Further connections wait to be accepted.
    pub max_connections: usize,
    /// Further connections from the same address are closed.
    pub max_connections_per_address: usize,
    /// Maximum lifetime of a connection, which also ends one whose client does not read.
    pub max_lifetime: Duration,
}

impl std::fmt::Debug for WebServer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("WebServer").finish_non_exhaustive()
    }
}

impl WebServer {
    /// Serves on one or more listeners until `stop` is cancelled, and then lets the requests in
    /// progress finish.
    pub async fn run(self, listeners: Vec<Listener>, stop: CancellationToken) {
        let per_address = PerAddress::new(self.max_connections_per_address);
        let next = || async {
            let mut accepts = Vec::new();
            for listener in &listeners {
                accepts.push(Box::pin(listener.accept()));
            }
            select_all(accepts).await.0
        };
        let serve = |socket, peer: std::net::SocketAddr| {
            let slot = per_address.take(peer.ip());
            let tls = self.tls.as_ref().map(|tls| tls.current().config.clone());
            let served = connection(socket, tls, self.router.clone(), stop.clone());
            let served = timeout(self.max_lifetime, served);
            async move {
                let Some(_slot) = slot else {
                    return tracing::debug!(%peer, "too many connections from this address");
                };
                if let Ok(Err(error)) = served.await {
                    tracing::debug!(%peer, error = format!("{error:#}"), "connection closed");
                }
            }
        };
        let tasks = TaskTracker::new();
        accept::run("https", next, self.max_connections, &tasks, &stop, serve).await;
        drop(listeners);
        tasks.close();
        let _drained = timeout(DRAIN_TIMEOUT, tasks.wait()).await;
    }
}

async fn connection(
    socket: Socket,
    tls: Option<Arc<ServerConfig>>,
    router: Router,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let Some(tls) = tls else {
        return Ok(Box::pin(serve_http(socket, router, stop)).await?);
    };
    let handshake = timeout(HANDSHAKE_TIMEOUT, Box::pin(TlsAcceptor::from(tls).accept(socket)));
    let stream = handshake.await.context("TLS handshake")??;
    Ok(Box::pin(serve_http(stream, router, stop)).await?)
}

async fn serve_http<S>(stream: S, router: Router, stop: CancellationToken) -> hyper::Result<()>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let service = service_fn(move |request: http::Request<Incoming>| router.clone().oneshot(request));
    let http = Http1 { max_header_bytes: MAX_HEADER_BYTES, half_close: false };
    http.serve(stream, service, timeout(RETIREMENT_AGE, stop.cancelled())).await
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt, duplex},
        net::{TcpListener, TcpStream},
    };

    const REQUEST: &[u8] = b"GET / HTTP/1.1\r\nHost: a\r\n\r\n";

    /// Sends `bytes`, and returns all that arrives until the server closes the connection.
    async fn exchange(bytes: &[u8]) -> String {
        let (mut client, server) = duplex(4 * MAX_HEADER_BYTES);
        client.write_all(bytes).await.unwrap();
        let served = Box::pin(serve_http(server, Router::new(), CancellationToken::new()));
        let _ended = timeout(2 * HEADER_TIMEOUT, served).await.unwrap();
        let mut received = String::new();
        client.read_to_string(&mut received).await.unwrap();
        received
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_header_a_long_header_and_idleness_end_a_connection() {
        assert!(!exchange(b"GET / HTTP/1.1\r\nHo").await.contains("404"));
        assert!(exchange(REQUEST).await.starts_with("HTTP/1.1 404"));
        let long = format!("GET / HTTP/1.1\r\nA: {}\r\n\r\n", "a".repeat(MAX_HEADER_BYTES));
        assert!(exchange(long.as_bytes()).await.starts_with("HTTP/1.1 431"));
    }

    #[tokio::test]
    async fn a_connection_beyond_the_limit_of_its_address_is_closed() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let stop = CancellationToken::new();
        let server = WebServer {
            router: Router::new(),
            tls: None,
            max_connections: 2,
            max_connections_per_address: 1,
            max_lifetime: RETIREMENT_AGE,
        };
        let server = tokio::spawn(server.run(vec![Listener::Tcp(listener)], stop.clone()));
        let mut first = TcpStream::connect(address).await.unwrap();
        let mut second = TcpStream::connect(address).await.unwrap();
        assert_eq!(second.read(&mut [0]).await.unwrap(), 0);
        first.write_all(REQUEST).await.unwrap();
        assert_eq!(first.read_u8().await.unwrap(), b'H');
        stop.cancel();
        server.await.unwrap();
    }
}
