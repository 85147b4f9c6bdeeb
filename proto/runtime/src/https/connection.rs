//! One HTTP/1.1 connection, which closes when it is dropped.
use super::{Body, Error, Route, Server};
use crate::{
    panics::{Scope, contain},
    world::Socket,
};
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use std::{
    io,
    net::{IpAddr, SocketAddr},
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::timeout,
};
use tokio_rustls::TlsConnector;
use tokio_util::task::AbortOnDropHandle;

/// Timeout for connecting to each published address.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Connection {
    host: String,
    port: u16,
    peer: Peer,
    sender: SendRequest<Full<Bytes>>,
    _driver: AbortOnDropHandle<()>,
}

/// The [`Route`] by which a connection was opened.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Peer {
    Configured,
    Plain,
    Published(IpAddr),
}

impl Connection {
    pub(super) async fn open(server: Server<'_>, tls: &TlsConnector) -> Result<Self, Error> {
        let (socket, peer) = match server.route {
            Route::Configured => (connect_by_name(server).await?, Peer::Configured),
            Route::ConfiguredPlain => (connect_by_name(server).await?, Peer::Plain),
            Route::Published { .. } => connect_published(server).await?,
            Route::PublishedPlain { .. } => (connect_published(server).await?.0, Peer::Plain),
        };
        if peer == Peer::Plain {
            return Self::start(socket, server, peer).await;
        }
        let name = ServerName::try_from(server.host.to_owned())
            .map_err(|e| Error::Connect { address: None, cause: io::Error::other(e) })?;
        let stream = tls.connect(name, socket).await.map_err(Error::Tls)?;
        Self::start(stream, server, peer).await
    }

    async fn start(
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        server: Server<'_>,
        peer: Peer,
    ) -> Result<Self, Error> {
        let (sender, driver) = http1::handshake(TokioIo::new(stream)).await?;
        // The driver parses untrusted input, so contain its panics. Its errors also reach the
        // request.
        let driver = contain(Scope::Connection, Box::pin(driver));
        let driver = tokio::spawn(async { drop(driver.await) });
        Ok(Self {
            host: server.host.to_owned(),
            port: server.port,
            peer,
            sender,
            _driver: AbortOnDropHandle::new(driver),
        })
    }

    /// Whether a request to `server` could have opened this connection.
    pub(super) fn serves(&self, server: Server<'_>) -> bool {
        let is_permitted = match self.peer {
            Peer::Configured => matches!(server.route, Route::Configured),
            Peer::Plain => false,
            Peer::Published(address) => {
                matches!(server.route, Route::Published { .. }) && server.route.permitted().any(|ip| ip == address)
            }
        };
        is_permitted && self.host == server.host && self.port == server.port
    }

    pub(super) fn is_reusable(&self) -> bool {
        self.peer != Peer::Plain && !self.sender.is_closed()
    }

    pub(super) async fn send(
        &mut self,
        request: Request<Full<Bytes>>,
        max_body: usize,
    ) -> Result<Response<Body>, Error> {
        self.sender.ready().await?;
        let (head, body) = self.sender.send_request(request).await?.into_parts();
        let body = Limited::new(body, max_body).collect().await;
        let body = body.map(|b| b.to_bytes()).map_err(|e| e.to_string());
        Ok(Response::from_parts(head, body))
    }
}

async fn connect_by_name(Server { host, port, .. }: Server<'_>) -> Result<Socket, Error> {
    let authority = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
    let socket = Socket::connect(&authority).await;
    socket.map_err(|cause| Error::Connect { address: None, cause })
}

/// Ranks the failure at one address by how much it leaves open whether a server runs. An address family that this
/// machine lacks says nothing, and a refusal is the server's result only if no address was silent.
fn doubt(error: &io::Error) -> u8 {
    match error.kind() {
        io::ErrorKind::NetworkUnreachable | io::ErrorKind::AddrNotAvailable => 0,
        io::ErrorKind::ConnectionRefused => 1,
        _ => 2,
    }
}

async fn connect_published(server: Server<'_>) -> Result<(Socket, Peer), Error> {
    let mut error = Error::NoAddress;
    for ip in server.route.permitted() {
        let authority = SocketAddr::new(ip, server.port).to_string();
        let cause = match timeout(CONNECT_TIMEOUT, Socket::connect(&authority)).await {
            Ok(Ok(socket)) => return Ok((socket, Peer::Published(ip))),
            Ok(Err(cause)) => cause,
            Err(_) => io::Error::new(io::ErrorKind::TimedOut, "no connection within 5 s"),
        };
        if !matches!(&error, Error::Connect { cause: earlier, .. } if doubt(earlier) > doubt(&cause)) {
            error = Error::Connect { address: Some(ip), cause };
        }
    }
    Err(error)
}
