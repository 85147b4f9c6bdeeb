//! Accepts connections within limits, and speaks TLS and HTTP/1.1 on them.
mod per_address;
pub(crate) mod tls;

use anyhow::Context;
use axum::Router;
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use per_address::PerAddress;
use sealane_runtime::{
    panics::{Scope, contain},
    reload::Live,
};
use std::{future::poll_fn, io, net::SocketAddr, pin::pin, sync::Arc, task::Poll, time::Duration};
use tls::ServerTls;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    time::{sleep, timeout},
};
use tokio_rustls::TlsAcceptor;
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tower::ServiceExt;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for a request's header. It also ends an idle connection.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of a request's header, in bytes. A longer one gets 431.
const MAX_HEADER_BYTES: usize = 32 << 10;
/// The age at which a connection takes no further request.
const RETIREMENT_AGE: Duration = Duration::from_secs(60);
/// Maximum lifetime of a connection, which also ends one whose client does not read. It leaves time
/// for a whole stream of events after [`RETIREMENT_AGE`].
const MAX_CONNECTION_LIFETIME: Duration = Duration::from_secs(420);
/// How long requests may take to finish at shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause after `accept` has failed, as it does when the process is out of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

pub(crate) struct Server {
    pub(crate) router: Router,
    /// `None` on loopback.
    pub(crate) tls: Option<Arc<Live<ServerTls>>>,
    /// Further connections wait to be accepted.
    pub(crate) max_connections: usize,
    /// Further connections from the same address are closed.
    pub(crate) max_connections_per_address: usize,
}

impl Server {
    /// Serves until `stop` is cancelled, and then lets the requests in progress finish.
    pub(crate) async fn run(self, listeners: Vec<TcpListener>, stop: CancellationToken) {
        let permits = Arc::new(Semaphore::new(self.max_connections));
        let per_address = PerAddress::new(self.max_connections_per_address);
        let tasks = TaskTracker::new();
        loop {
            let next = async {
                (
                    permits.clone().acquire_owned().await,
                    accept(&listeners).await,
                )
            };
            let (permit, (tcp, peer)) = match stop.run_until_cancelled(next).await {
                Some((Ok(permit), Ok(accepted))) => (permit, accepted),
                Some((_, Err(error))) => {
                    tracing::warn!(%error, "accept failed");
                    sleep(ACCEPT_BACKOFF).await;
                    continue;
                }
                Some((Err(_), _)) | None => break,
            };
            let Some(slot) = per_address.take(peer.ip()) else {
                tracing::debug!(%peer, "too many connections from this address");
                continue;
            };
            let tls = self.tls.as_ref().map(|tls| tls.current().acceptor.clone());
            let served = Box::pin(connection(tcp, tls, self.router.clone(), stop.clone()));
            tasks.spawn(async move {
                let served = timeout(MAX_CONNECTION_LIFETIME, contain(Scope::Connection, served));
                if let Ok(Ok(Err(error))) = served.await {
                    tracing::debug!(%peer, error = format!("{error:#}"), "connection closed");
                }
                drop((permit, slot));
            });
        }
        drop(listeners);
        tasks.close();
        let _drained = timeout(DRAIN_TIMEOUT, tasks.wait()).await;
    }
}

async fn accept(listeners: &[TcpListener]) -> io::Result<(TcpStream, SocketAddr)> {
    poll_fn(|cx| {
        let mut polls = listeners.iter().map(|listener| listener.poll_accept(cx));
        polls.find(Poll::is_ready).unwrap_or(Poll::Pending)
    })
    .await
}

async fn connection(
    tcp: TcpStream,
    tls: Option<TlsAcceptor>,
    router: Router,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    tcp.set_nodelay(true)?;
    let Some(tls) = tls else {
        return Ok(Box::pin(serve_http(tcp, router, stop)).await?);
    };
    let handshake = timeout(HANDSHAKE_TIMEOUT, Box::pin(tls.accept(tcp)));
    let stream = handshake.await.context("TLS handshake")??;
    Ok(Box::pin(serve_http(stream, router, stop)).await?)
}

async fn serve_http<S>(stream: S, router: Router, stop: CancellationToken) -> hyper::Result<()>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let service =
        service_fn(move |request: http::Request<Incoming>| router.clone().oneshot(request));
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .max_buf_size(MAX_HEADER_BYTES)
        .max_header_size(MAX_HEADER_BYTES)
        .serve_connection(TokioIo::new(stream), service);
    let mut connection = pin!(connection);
    let in_use = timeout(RETIREMENT_AGE, connection.as_mut());
    if let Some(Ok(ended)) = stop.run_until_cancelled(in_use).await {
        return ended;
    }
    connection.as_mut().graceful_shutdown();
    connection.await
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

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
        let long = format!(
            "GET / HTTP/1.1\r\nA: {}\r\n\r\n",
            "a".repeat(MAX_HEADER_BYTES)
        );
        assert!(exchange(long.as_bytes()).await.starts_with("HTTP/1.1 431"));
    }

    #[tokio::test]
    async fn a_connection_beyond_the_limit_of_its_address_is_closed() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, stop) = (listener.local_addr().unwrap(), CancellationToken::new());
        let server = Server {
            router: Router::new(),
            tls: None,
            max_connections: 2,
            max_connections_per_address: 1,
        };
        let server = tokio::spawn(server.run(vec![listener], stop.clone()));
        let mut first = TcpStream::connect(address).await.unwrap();
        let mut second = TcpStream::connect(address).await.unwrap();
        assert_eq!(second.read(&mut [0]).await.unwrap(), 0);
        first.write_all(REQUEST).await.unwrap();
        assert_eq!(first.read_u8().await.unwrap(), b'H');
        stop.cancel();
        server.await.unwrap();
    }
}
