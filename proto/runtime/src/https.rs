//! The HTTPS client of all programs: HTTP/1.1, no redirects, a limit on the response, a bounded
//! pool, and the guard against private addresses.
//!
//! hyper-util has a pool too, but it knows connections by their URL alone and has no overall limit.
//! Here a connection is reused only if the request would be allowed to open it.
mod connection;
mod pool;
mod private;
mod retry_after;
pub mod server;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

pub use private::is_private;
pub use retry_after::retry_after_ms;

use crate::server_trust::{Roots, ServerTrust};
use bytes::Bytes;
use connection::Connection;
use http::{HeaderValue, Request, Response, header::USER_AGENT};
use http_body_util::Full;
use pool::Pool;
use rustls::ClientConfig;
use sealane_config::ServiceUrl;
use std::{fmt, io, net::IpAddr, sync::Arc};
use tokio_rustls::TlsConnector;

/// The web server that a request goes to.
#[derive(Debug, Clone, Copy)]
pub struct Server<'a> {
    /// The name or address that the server's certificate must match, without brackets.
    pub host: &'a str,
    /// Its TCP port.
    pub port: u16,
    /// How the server's address is found, and which addresses are allowed.
    pub route: Route<'a>,
}

impl<'a> From<&'a ServiceUrl> for Server<'a> {
    fn from(url: &'a ServiceUrl) -> Self {
        let route = if url.is_tls { Route::Configured } else { Route::ConfiguredPlain };
        let host = url.host.as_str();
        let port = url.port;
        Self { host, port, route }
    }
}

/// The origin of a server's name, which determines the addresses that it may have.
#[derive(Debug, Clone, Copy)]
pub enum Route<'a> {
    /// The operator configured the name. The system resolves it, and any address is allowed.
    Configured,
    /// Like `Configured`, but without TLS. Such a connection is cheap to open, and is not pooled.
    ConfiguredPlain,
    /// The name comes from DNS or from a message, and is therefore untrusted.
    Published {
        /// The addresses of the host, in the order to try them.
        addresses: &'a [IpAddr],
        /// Whether addresses for which [`is_private`] is true may be used.
        allow_private: bool,
    },
    /// Like `Published`, but without TLS. This is only for CRLs, which are signed and public.
    PublishedPlain { addresses: &'a [IpAddr], allow_private: bool },
}

impl Route<'_> {
    /// Returns the published addresses that the guard lets through.
    fn permitted(self) -> impl Iterator<Item = IpAddr> {
        let (addresses, allow_private) = match self {
            Self::Published { addresses, allow_private } | Self::PublishedPlain { addresses, allow_private } => {
                (addresses, allow_private)
            }
            Self::Configured | Self::ConfiguredPlain => (&[][..], false),
        };
        let addresses = addresses.iter().copied();
        addresses.filter(move |ip| allow_private || !is_private(*ip))
    }
}

/// Why there is no response.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The server has no published address that may be used.
    #[error("no address that is routable from here")]
    NoAddress,
    /// The TCP connection could not be established.
    #[error("{cause}")]
    Connect {
        /// The published address at which it failed.
        address: Option<IpAddr>,
        /// Why it failed.
        cause: io::Error,
    },
    /// The TLS handshake failed, for example because the certificate does not match the name.
    #[error("{0}")]
    Tls(io::Error),
    /// The connection ended early, or the server does not speak HTTP.
    #[error("{0}")]
    Http(#[from] hyper::Error),
}

/// The body of a response, or an error if it was truncated or too long.
pub type Body = Result<Bytes, String>;

/// An HTTPS client. Clones share the connection pool.
#[derive(Clone)]
pub struct Client {
    tls: TlsConnector,
    pool: Arc<Pool>,
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").finish_non_exhaustive()
    }
}

impl Client {
    /// Returns a client with an empty pool.
    pub fn new(tls: Arc<ClientConfig>) -> Self {
        Self { tls: TlsConnector::from(tls), pool: Arc::default() }
    }

    /// Returns a client that trusts `roots`, and has no certificate of its own.
    pub fn with_roots(roots: impl Into<Roots>) -> Self {
        Self::new(ServerTrust::from(roots.into()).client_config())
    }

    /// Sends `request`, which has a path and a Host field, and reads up to `max_body` bytes of the
    /// response. The caller sets the deadline.
    ///
    /// A server may close an idle connection at any moment. So a request that gets no response on
    /// a pooled connection is sent once more on a new one, and has to be safe to repeat.
    ///
    /// # Cancel safety
    /// Cancelling closes the connection.
    pub async fn send(
        &self,
        server: Server<'_>,
        mut request: Request<Full<Bytes>>,
        max_body: usize,
    ) -> Result<Response<Body>, Error> {
        let agent = HeaderValue::from_static("sealane");
        request.headers_mut().insert(USER_AGENT, agent);
        if let Some(idle) = self.pool.take(server)
            && let Ok(response) = self.exchange(idle, request.clone(), max_body).await
        {
            return Ok(response);
        }
        let connection = Box::pin(Connection::open(server, &self.tls)).await?;
        self.exchange(connection, request, max_body).await
    }

    async fn exchange(
        &self,
        mut connection: Connection,
        request: Request<Full<Bytes>>,
        max_body: usize,
    ) -> Result<Response<Body>, Error> {
        let response = connection.send(request, max_body).await?;
        if response.body().is_ok() && connection.is_reusable() {
            self.pool.put(connection);
        }
        Ok(response)
    }
}
