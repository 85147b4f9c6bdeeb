//! gRPC over mTLS: serving, authorizing, dialling.
mod access;
mod aligned;
mod batch;
mod failure;
mod forwarded;
mod peer;

pub use access::{AccessTable, Denial, is_unknown_method};
pub use batch::{batched, batched_for};
pub use forwarded::{CALLER_KEY, FORWARDED_ROLES};
pub use peer::Peer;

use crate::{
    identity::{CONTROL_SERVER_NAME, INSTANCE_KEY, Identity, Role, WorkloadId},
    read_ahead::ReadAhead,
    world::{Listener, Socket},
};
use aligned::MessageAligned;
use anyhow::Context;
use hyper_util::rt::TokioIo;
use peer::PeerConnection;
use rustls::pki_types::ServerName;
use std::{
    convert::Infallible,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context as TaskContext, Poll},
    time::Duration,
};
use tokio::{
    sync::{Semaphore, mpsc},
    time::timeout,
};
use tokio_rustls::{TlsAcceptor, TlsConnector};
use tokio_util::sync::CancellationToken;
use tonic::{
    Status,
    body::Body,
    service::Routes,
    transport::{Channel, Endpoint, Server, Uri},
};
use tower::{
    Layer, Service,
    util::{BoxCloneSyncService, MapRequestLayer},
};

/// A service that answers the calls which the server has authorised.
pub type Handler = BoxCloneSyncService<http::Request<Body>, http::Response<Body>, Infallible>;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_HANDSHAKES: usize = 256;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const KEEPALIVE: Duration = Duration::from_secs(5);
const STREAM_WINDOW: u32 = 2 << 20;
const CONNECTION_WINDOW: u32 = 16 << 20;
/// The client's connection window, at HTTP/2's maximum, so that unread message bodies cannot block
/// leases and acknowledgements. Memory is still bounded by the stream windows and the body budget.
const CLIENT_CONNECTION_WINDOW: u32 = (1 << 31) - 1;
/// The maximum HTTP/2 frame size in bytes. It is large because each frame costs a write.
const MAX_FRAME_BYTES: u32 = 256 << 10;
/// The rustls send buffer in bytes, enlarged from the default 64 KiB to hold a whole frame.
const TLS_BUFFER: usize = MAX_FRAME_BYTES as usize + (16 << 10);
const MAX_STREAMS: u32 = 1024;
/// Maximum streams that a peer may reset before we accept them. CPU starvation or a healed
/// partition causes bursts of these. h2's default of 20 guards against unauthenticated clients, and
/// would close the connection with all its Raft heartbeats. Our peers are authenticated.
const MAX_PENDING_RESETS: usize = MAX_STREAMS as usize;

/// Serves `routes` until `stop` is cancelled. Refuses callers that lack a certificate of this
/// cluster, whose certificate is revoked, or whose role or limits `table` does not allow for
/// the method.
pub async fn serve(
    listener: Listener,
    routes: Routes,
    table: AccessTable,
    identity: Identity,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let handler = Handler::new(routes.prepare());
    serve_handler(listener, handler, table, identity, stop).await
}

/// Like [`serve`], for a service that does more than look up routes.
pub async fn serve_handler(
    listener: Listener,
    handler: Handler,
    table: AccessTable,
    identity: Identity,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let (tx, rx) = mpsc::channel::<io::Result<PeerConnection>>(64);
    let accept = accept(listener, identity.clone(), tx, stop.clone());
    let incoming = futures(rx);
    let server = Server::builder()
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_frame_size(MAX_FRAME_BYTES)
        .max_concurrent_streams(MAX_STREAMS)
        .http2_max_pending_accept_reset_streams(Some(MAX_PENDING_RESETS))
        .http2_keepalive_interval(Some(KEEPALIVE))
        .http2_keepalive_timeout(Some(KEEPALIVE))
        .layer(AuthorizeLayer { table, identity })
        .layer(MapRequestLayer::new(|request: http::Request<Body>| {
            request.map(|body| Body::new(MessageAligned::new(body)))
        }))
        .serve_with_incoming_shutdown(handler, incoming, stop.cancelled_owned());
    tokio::select! {
        () = accept => Ok(()),
        r = server => r.context("gRPC server"),
    }
}

fn futures(
    rx: mpsc::Receiver<io::Result<PeerConnection>>,
) -> impl tokio_stream::Stream<Item = io::Result<PeerConnection>> {
    tokio_stream::wrappers::ReceiverStream::new(rx)
}

async fn accept(
    listener: Listener,
    identity: Identity,
    tx: mpsc::Sender<io::Result<PeerConnection>>,
    stop: CancellationToken,
) {
    let slots = Arc::new(Semaphore::new(MAX_HANDSHAKES));
    loop {
        let Ok(slot) = slots.clone().acquire_owned().await else {
            return;
        };
        let accepted = tokio::select! {
            a = listener.accept() => a,
            // Stop accepting, but do not return: that would cut short the server's graceful
            // shutdown.
            () = stop.cancelled() => return std::future::pending().await,
        };
        let (tcp, from) = match accepted {
            Ok(a) => a,
            Err(e) => {
                tracing::warn!(error = %e, "accept failed");
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let acceptor = TlsAcceptor::from(identity.server_config());
        let tx = tx.clone();
        let identity = identity.clone();
        tokio::spawn(async move {
            let _slot = slot;
            let accepting = acceptor.accept_with(ReadAhead::new(tcp), |tls| {
                tls.set_buffer_limit(Some(TLS_BUFFER));
            });
            let stream = match timeout(HANDSHAKE_TIMEOUT, accepting).await {
                Ok(Ok(s)) => s,
                Ok(Err(e)) => return tracing::info!(%from, error = %e, "gRPC connection refused"),
                Err(_) => return tracing::info!(%from, "gRPC handshake too slow"),
            };
            let connection = match PeerConnection::new(stream.into(), &identity) {
                Ok(connection) => connection,
                Err(e) => return tracing::info!(%from, error = %e, "gRPC peer refused"),
            };
            // A revoked peer is served too, so that the refusal of its calls can give the reason.
            if connection.peer.is_revoked {
                let peer = &connection.peer.workload;
                tracing::info!(%from, %peer, "gRPC peer refused: its certificate is revoked");
            }
            let _ = tx.send(Ok(connection)).await;
        });
    }
}

#[derive(Clone)]
struct AuthorizeLayer {
    table: AccessTable,
    identity: Identity,
}

impl<S> Layer<S> for AuthorizeLayer {
    type Service = Authorize<S>;
    fn layer(&self, inner: S) -> Authorize<S> {
        Authorize { inner, table: self.table, identity: self.identity.clone() }
    }
}

#[derive(Clone)]
struct Authorize<S> {
    inner: S,
    table: AccessTable,
    identity: Identity,
}

/// Authorises a call, and returns the caller's identity. For a relay that sent an instance name, it
/// is the identity of that instance.
fn caller<B>(table: AccessTable, request: &http::Request<B>) -> Result<WorkloadId, Status> {
    let path = request.uri().path();
    let Some(peer) = request.extensions().get::<Arc<Peer>>() else {
        return Err(Status::unauthenticated("no workload identity"));
    };
    if peer.is_revoked {
        return Err(Status::unauthenticated(format!(
            "this certificate of {} is revoked: an administrator can issue a new one, \
             and accept it with sealane pki reinstate",
            peer.certificate.identity
        )));
    }
    let allowed = table.check(path, peer.workload.role, peer.scope());
    let peer = &peer.workload;
    if let Err(denial) = allowed {
        tracing::info!(%peer, %path, "call refused: role");
        return Err(denial.status(peer.role, path));
    }
    let mut values = request.headers().get_all(INSTANCE_KEY).iter();
    let Some(instance) = values.next() else {
        return Ok(peer.clone());
    };
    let refused = |status: Status| {
        tracing::info!(%peer, %path, reason = status.message(), "call refused: instance");
        status
    };
    if peer.role != Role::Relay {
        let why = format!("{INSTANCE_KEY}: only relays have instances");
        return Err(refused(Status::permission_denied(why)));
    }
    let malformed = |why: String| refused(Status::invalid_argument(format!("{INSTANCE_KEY}: {why}")));
    if values.next().is_some() {
        return Err(malformed("said more than once".into()));
    }
    let instance = instance.to_str().map_err(|e| malformed(e.to_string()))?;
    peer.of_instance(instance).map_err(malformed)
}

/// Authorises a request whose extensions hold its [`Peer`], and adds the caller's [`WorkloadId`] to
/// them. If another node has forwarded the request, its caller takes the place of that node. If a
/// console names a person, that person takes the place of the console.
pub fn authorize<B>(table: AccessTable, identity: &Identity, request: &mut http::Request<B>) -> Result<(), Status> {
    if let Some(peer) = request.extensions().get::<Arc<Peer>>()
        && let Some(named) = peer.named_caller(request.headers(), identity.revocations())?
    {
        request.extensions_mut().insert(Arc::new(named));
    }
    if let Some(peer) = request.extensions().get::<Arc<Peer>>()
        && let Some(person) = peer.named_person(request.headers())?
    {
        request.extensions_mut().insert(Arc::new(person));
    }
    let workload = caller(table, request)?;
    request.extensions_mut().insert(workload);
    Ok(())
}

impl<S, B> Service<http::Request<B>> for Authorize<S>
where
    S: Service<http::Request<B>, Response = http::Response<Body>>,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<S::Response, S::Error>> + Send>>;

    fn poll_ready(&mut self, cx: &mut TaskContext<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: http::Request<B>) -> Self::Future {
        match authorize(self.table, &self.identity, &mut request) {
            Ok(()) => Box::pin(self.inner.call(request)),
            Err(status) => Box::pin(std::future::ready(Ok(status.into_http()))),
        }
    }
}

/// Creates a lazily connecting channel to a control-plane node at `address` (`host:port`).
///
/// h2's limit on stream errors is disabled, since our peers are authenticated. A response can
/// arrive after its call was cancelled, such as a heartbeat's from a busy machine. h2 counts each
/// such frame as a peer error for the life of the connection, and by default closes it at the
/// 1024th (`recv_headers`, `recv_data` and `send_reset` in its `proto/streams/streams.rs`).
pub fn channel(address: &str, identity: &Identity) -> anyhow::Result<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .with_context(|| format!("address {address:?}"))?
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        .http2_keep_alive_interval(KEEPALIVE)
        .keep_alive_timeout(KEEPALIVE)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CLIENT_CONNECTION_WINDOW)
        .max_frame_size(MAX_FRAME_BYTES)
        .http2_max_local_error_reset_streams(None);
    let identity = identity.clone();
    let dial = tower::service_fn(move |uri: Uri| {
        let identity = identity.clone();
        async move {
            let authority = uri.authority().map(ToString::to_string).unwrap_or_default();
            let tcp = timeout(CONNECT_TIMEOUT, Socket::connect(&authority)).await.map_err(|_| {
                io::Error::new(
                    io::ErrorKind::TimedOut,
                    format!("{authority}: no connection within {CONNECT_TIMEOUT:?}"),
                )
            })??;
            let name = ServerName::try_from(CONTROL_SERVER_NAME).expect("a constant DNS name");
            let connector = TlsConnector::from(identity.client_config());
            let connecting = connector.connect_with(name, ReadAhead::new(tcp), |tls| {
                tls.set_buffer_limit(Some(TLS_BUFFER));
            });
            let tls = timeout(HANDSHAKE_TIMEOUT, connecting)
                .await
                .map_err(|_| io::Error::new(io::ErrorKind::TimedOut, format!("{authority}: TLS handshake too slow")))?
                .map_err(|e| failure::explained(&e))?;
            let refused = |why: &str| {
                let why = format!("{authority} {why}");
                Err(io::Error::new(io::ErrorKind::PermissionDenied, why))
            };
            match PeerConnection::new(tls.into(), &identity) {
                Ok(node) if node.peer.is_revoked => refused("has a revoked certificate"),
                Ok(node) if node.peer.workload.role == Role::Control => Ok(TokioIo::new(node)),
                _ => refused("is no control-plane node of this cluster"),
            }
        }
    });
    Ok(endpoint.connect_with_connector_lazy(dial))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
