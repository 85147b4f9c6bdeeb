//! The HTTPS listener: its limits, TLS, and HTTP/1.1. `crate::web` decides what it serves.
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

use super::{
    listener::{self, PerAddress},
    proxy,
    tls::PublicTls,
};
use crate::{acme::ChallengeResponder, config::RelayNodeConfig, web::Download};
use anyhow::Context;
use axum::{Router, response::Response};
use futures_util::FutureExt;
use hyper::{Request, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use sealane_runtime::{
    panics::{Scope, contain},
    reload::Live,
};
use sealane_types::Network;
use std::{
    convert::Infallible,
    net::SocketAddr,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{
    io::AsyncWriteExt,
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    time::timeout,
};
use tokio_rustls::{LazyConfigAcceptor, server::TlsStream};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tower::ServiceExt;

const LISTENER: &str = "https";
/// Maximum size of a request's header, in bytes. A longer one gets 431.
const MAX_HEADER_BYTES: usize = 16 << 10;
/// Timeout for a request's header. It also ends an idle connection.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum lifetime of a connection, even if it is still in use.
const MAX_CONNECTION_LIFETIME: Duration = Duration::from_secs(120);
/// The additional lifetime of a connection that has been answered with a [`Download`].
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(600);

/// The state and settings that all HTTPS connections share.
#[derive(Debug)]
pub(crate) struct HttpsServer {
    tls: Arc<Live<PublicTls>>,
    challenges: Option<ChallengeResponder>,
    router: Router,
    proxies: Vec<Network>,
    permits: Arc<Semaphore>,
    per_address: PerAddress,
    handshake_timeout: Duration,
}

impl HttpsServer {
    /// Creates a server with the connection limits of the SMTP listeners. Without `challenges`, it
    /// answers no ACME challenge.
    pub(crate) fn new(
        config: &RelayNodeConfig,
        tls: Arc<Live<PublicTls>>,
        challenges: Option<ChallengeResponder>,
        router: Router,
    ) -> Self {
        Self {
            tls,
            challenges,
            router,
            proxies: config.listeners.proxy_protocol_from.clone(),
            permits: Arc::new(Semaphore::new(config.connections)),
            per_address: PerAddress::new(config.connections_per_address),
            handshake_timeout: config.sessions.handshake_timeout.0,
        }
    }

    /// Accepts connections until `stop` is cancelled. Each then ends after its current request.
    pub(crate) async fn serve(
        self,
        socket: TcpListener,
        tasks: TaskTracker,
        stop: CancellationToken,
    ) {
        let server = Arc::new(self);
        listener::log_listening(LISTENER, &socket);
        while let Some((tcp, from, permit)) =
            listener::accept(LISTENER, &socket, &server.permits, &stop).await
        {
            let (server, stop) = (server.clone(), stop.clone());
            tasks.spawn(async move {
                let is_download = AtomicBool::new(false);
                let connection = Box::pin(server.connection(tcp, from, &stop, &is_download));
                let mut connection = pin!(contain(Scope::Connection, connection));
                let mut served = timeout(MAX_CONNECTION_LIFETIME, connection.as_mut()).await;
                if served.is_err() && is_download.load(Ordering::Relaxed) {
                    served = timeout(DOWNLOAD_TIMEOUT, connection).await;
                }
                if let Ok(Ok(Err(e))) = served {
                    tracing::debug!(%from, listener = LISTENER, error = format!("{e:#}"), "connection closed");
                }
                drop(permit);
            });
        }
    }

    async fn connection(
        &self,
        mut tcp: TcpStream,
        mut peer: SocketAddr,
        stop: &CancellationToken,
        is_download: &AtomicBool,
    ) -> anyhow::Result<()> {
        if self.proxies.iter().any(|n| n.contains(peer.ip())) {
            peer = proxy::client(&mut tcp, peer).await?;
        }
        let slot = self.per_address.take(peer.ip());
        let _slot = slot.context("too many connections from this address")?;
        let handshake = timeout(self.handshake_timeout, Box::pin(self.handshake(tcp)));
        let Some(tls) = handshake.await.context("TLS handshake")?? else {
            return Ok(());
        };
        let note_download = |response: Result<Response, Infallible>| {
            if matches!(&response, Ok(r) if r.extensions().get::<Download>().is_some()) {
                is_download.store(true, Ordering::Relaxed);
            }
            response
        };
        let service = service_fn(|request: Request<Incoming>| {
            self.router.clone().oneshot(request).map(note_download)
        });
        let mut connection = pin!(
            http1::Builder::new()
                .timer(TokioTimer::new())
                .header_read_timeout(HEADER_TIMEOUT)
                .max_buf_size(MAX_HEADER_BYTES)
                .serve_connection(TokioIo::new(tls), service)
        );
        if let Some(ended) = stop.run_until_cancelled(connection.as_mut()).await {
            return Ok(ended?);
        }
        connection.as_mut().graceful_shutdown();
        Ok(connection.await?)
    }

    /// Returns the TLS stream, or `None` if the handshake was the answer to an ACME challenge.
    async fn handshake(&self, tcp: TcpStream) -> anyhow::Result<Option<TlsStream<TcpStream>>> {
        let start = LazyConfigAcceptor::new(Default::default(), tcp).await?;
        let name = ChallengeResponder::validated_name(&start.client_hello());
        let Some((challenges, name)) = self.challenges.as_ref().zip(name) else {
            let config = self.tls.current().https.clone();
            return Ok(Some(start.into_stream(config).await?));
        };
        let config = challenges.config(&name).await?;
        let mut tls = start.into_stream(config).await?;
        tracing::info!(name, "ACME challenge answered");
        tls.shutdown().await?;
        Ok(None)
    }
}
