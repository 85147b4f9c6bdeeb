//! The HTTPS listener: its limits, TLS, and HTTP/1.1. It serves `crate::ingress::web` and the sending API.
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

use super::{
    api::{Api, BodyUnread, Peer, close_after},
    listener, proxy,
    tls::PublicTls,
};
use crate::{
    config::{ClientAddress, ListenerName, RelayNodeConfig},
    ingress::acme::ChallengeResponder,
    letters::pickup::pages::Download,
    tls::tls_facts,
};
use anyhow::Context;
use axum::{Router, response::Response};
use hyper::{Request, body::Incoming, service::service_fn};
use sealane_runtime::{
    accept::{self, PerAddress},
    https::server::Http1,
    read_ahead::ReadAhead,
    reload::Live,
};
use sealane_types::{Network, TlsFacts};
use std::{
    convert::Infallible,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{
    io::{AsyncWriteExt, copy, sink},
    net::{TcpListener, TcpStream},
    time::{Instant, timeout},
};
use tokio_rustls::{LazyConfigAcceptor, server::TlsStream};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tower::ServiceExt;

type Tls = TlsStream<ReadAhead<TcpStream>>;

const LISTENER: &str = "https";
/// Maximum size of a request's header, in bytes. A longer one gets 431.
const MAX_HEADER_BYTES: usize = 16 << 10;
/// Maximum lifetime of a connection, even if it is still in use.
const MAX_CONNECTION_LIFETIME: Duration = Duration::from_secs(120);
/// The additional lifetime of a connection that has been answered with a [`Download`], or on which
/// a request to the API is in progress.
const EXTENDED_LIFETIME: Duration = Duration::from_secs(600);
/// The age from which the API closes a connection after its response, so that no request meets the
/// end of the connection's lifetime.
const MAX_KEEP_ALIVE: Duration = Duration::from_secs(60);
/// How long the rest of a refused request is read and discarded, unless its client has been given the time for an upload.
const LINGER_TIMEOUT: Duration = Duration::from_secs(10);

/// What the requests of one connection have made of it.
#[derive(Debug)]
struct ConnectionState {
    opened_at: Instant,
    /// Whether the connection gets [`EXTENDED_LIFETIME`].
    is_extended: Arc<AtomicBool>,
    /// Whether the client may still be sending the body of a refused request.
    has_unread_body: AtomicBool,
}

/// An extension of a request for a page: who has sent it.
#[derive(Debug, Clone)]
pub(super) struct Visitor {
    pub(super) address: SocketAddr,
    pub(super) tls: TlsFacts,
    is_extended: Arc<AtomicBool>,
}

impl Visitor {
    /// Gives the connection the time for an upload. The visitor must have shown a right to that.
    pub(super) fn extend_connection(&self) {
        self.is_extended.store(true, Ordering::Relaxed);
    }
}

/// The state and settings that all HTTPS connections share.
#[derive(Debug)]
pub(crate) struct HttpsServer {
    tls: Arc<Live<PublicTls>>,
    challenges: Option<ChallengeResponder>,
    router: Router,
    api: Option<Api>,
    proxies: Vec<Network>,
    ignores_addresses: bool,
    max_connections: usize,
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
            api: None,
            proxies: config.listeners.proxies_of(ListenerName::Https).to_vec(),
            ignores_addresses: config.listeners.client_address == ClientAddress::Ignored,
            max_connections: config.connections,
            per_address: PerAddress::except_loopback(config.connections_per_address),
            handshake_timeout: config.sessions.handshake_timeout.0,
        }
    }

    /// Serves the sending API too.
    pub(crate) fn with_api(self, api: Api) -> Self {
        let api = Some(api);
        Self { api, ..self }
    }

    /// Accepts connections until `stop` is cancelled. Each then ends after its current request.
    pub(crate) async fn serve(self, socket: TcpListener, tasks: TaskTracker, stop: CancellationToken) {
        let server = Arc::new(self);
        listener::log_listening(LISTENER, &socket);
        let serve = |tcp, from| server.clone().limit_lifetime(tcp, from, stop.clone());
        let next = || listener::next_client(&socket);
        let max = server.max_connections;
        accept::run(LISTENER, next, max, &tasks, &stop, serve).await;
    }

    async fn limit_lifetime(self: Arc<Self>, tcp: TcpStream, from: SocketAddr, stop: CancellationToken) {
        let state = ConnectionState {
            opened_at: Instant::now(),
            is_extended: Arc::default(),
            has_unread_body: AtomicBool::new(false),
        };
        let mut connection = Box::pin(self.connection(tcp, from, &stop, &state));
        let mut served = timeout(MAX_CONNECTION_LIFETIME, connection.as_mut()).await;
        if served.is_err() && state.is_extended.load(Ordering::Relaxed) {
            served = timeout(EXTENDED_LIFETIME, connection).await;
        }
        if let Ok(Err(e)) = served {
            tracing::debug!(%from, listener = LISTENER, error = format!("{e:#}"), "connection closed");
        }
    }

    async fn connection(
        &self,
        mut tcp: TcpStream,
        from: SocketAddr,
        stop: &CancellationToken,
        state: &ConnectionState,
    ) -> anyhow::Result<()> {
        let is_proxy = self.proxies.iter().any(|n| n.contains(from.ip()));
        let mut address = from;
        if is_proxy {
            address = proxy::client(&mut tcp, from).await?;
        }
        let slot = self.per_address.take(address.ip());
        let _slot = slot.context("too many connections from this address")?;
        let handshake = timeout(self.handshake_timeout, Box::pin(self.handshake(tcp)));
        let Some(mut tls) = handshake.await.context("TLS handshake")?? else {
            return Ok(());
        };
        let session = tls.get_ref().1;
        let mut facts = tls_facts(session);
        facts.server_name = session.server_name().unwrap_or_default().to_owned();
        let peer = Peer { address, is_hidden: (is_proxy || self.ignores_addresses) && address == from, tls: facts };
        Box::pin(self.converse(&mut tls, &peer, stop, state)).await?;
        if state.has_unread_body.load(Ordering::Relaxed) {
            // Unread data would turn the close into a TCP reset. Most clients read the response only
            // after they have sent everything, and would report a broken connection instead of it.
            let tcp = tls.get_mut().0;
            let mut discard = sink();
            let linger = if state.is_extended.load(Ordering::Relaxed) { EXTENDED_LIFETIME } else { LINGER_TIMEOUT };
            let _ = timeout(linger, copy(tcp, &mut discard)).await;
        }
        Ok(())
    }

    /// Answers requests until the connection ends.
    async fn converse(
        &self,
        tls: &mut Tls,
        peer: &Peer,
        stop: &CancellationToken,
        state: &ConnectionState,
    ) -> hyper::Result<()> {
        let service = service_fn(move |request: Request<Incoming>| self.respond(request, peer, state));
        let http = Http1 {
            max_header_bytes: MAX_HEADER_BYTES,
            // Otherwise a client that disconnects would cancel its request, and a message that is on
            // its way to the queue would be neither settled nor logged. The other routes have no use
            // for a request that nobody waits for.
            half_close: self.api.as_ref().is_some_and(Api::may_be_open),
        };
        http.serve(tls, service, stop.cancelled()).await
    }

    async fn respond(
        &self,
        mut request: Request<Incoming>,
        peer: &Peer,
        state: &ConnectionState,
    ) -> Result<Response, Infallible> {
        let api = self.api.as_ref();
        let version = api.and_then(|api| api.version_of(&request));
        let Some((api, version)) = api.zip(version) else {
            request.extensions_mut().insert(Visitor {
                address: peer.address,
                tls: peer.tls.clone(),
                is_extended: state.is_extended.clone(),
            });
            let mut response = self.router.clone().oneshot(request).await?;
            if response.extensions().get::<BodyUnread>().is_some() {
                state.has_unread_body.store(true, Ordering::Relaxed);
                close_after(&mut response);
            }
            if response.extensions().get::<Download>().is_some() {
                state.is_extended.store(true, Ordering::Relaxed);
            }
            return Ok(response);
        };
        let was_extended = state.is_extended.swap(true, Ordering::Relaxed);
        let mut response = Box::pin(api.serve(version, request, peer)).await;
        state.is_extended.store(was_extended, Ordering::Relaxed);
        let is_unread = response.extensions().get::<BodyUnread>().is_some();
        state.has_unread_body.store(is_unread, Ordering::Relaxed);
        if is_unread || state.opened_at.elapsed() > MAX_KEEP_ALIVE {
            close_after(&mut response);
        }
        Ok(response)
    }

    /// Returns the TLS stream, or `None` if the handshake was the answer to an ACME challenge.
    async fn handshake(&self, tcp: TcpStream) -> anyhow::Result<Option<Tls>> {
        let start = LazyConfigAcceptor::new(Default::default(), ReadAhead::new(tcp)).await?;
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
