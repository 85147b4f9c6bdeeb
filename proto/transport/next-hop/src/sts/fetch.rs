//! Fetches a file over HTTPS as RFC 8461 section 3.3 requires: with certificate verification, no
//! redirects, a size limit and a timeout.
use super::{PolicyError, StsPolicy};
use crate::AddressGuard;
use http_body_util::Full;
use hyper::{
    Request, Response, StatusCode,
    body::Bytes,
    header::{CONTENT_TYPE, HOST},
};
use sealane_runtime::server_trust::Roots;
use sealane_runtime::{
    https::{self, Route, Server},
    world,
};
use std::{io::ErrorKind, net::IpAddr, time::Duration};
use tokio::time::timeout;

/// Timeout for a whole fetch. RFC 8461 section 3.3 suggests a minute, but a delivery waits for it.
const FETCH_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum size of a fetched file in bytes.
const MAX_FILE_BYTES: usize = 64 << 10;

/// Why a fetch failed.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    /// The web server has no address that may be dialled.
    #[error("{0} has no address that is routable from here")]
    Address(String),
    /// No server listens at its addresses.
    #[error("{0}")]
    Refused(String),
    /// The connection or the HTTP exchange failed otherwise.
    #[error("{0}")]
    Connection(String),
    /// The TLS handshake failed, usually because the certificate is not valid for the host.
    #[error("{0}")]
    Certificate(String),
    /// The fetch timed out.
    #[error("no policy within 20 s")]
    TimedOut,
    /// The status was not 200. Redirects are not followed.
    #[error("the web server returned status {0}")]
    Status(StatusCode),
    /// The media type was not `text/plain`.
    #[error("the media type is {0:?}, not text/plain")]
    MediaType(String),
    /// The body is larger than 64 KiB, or truncated.
    #[error("the policy is larger than 64 KiB, or is truncated")]
    Body,
    /// The file is not a valid policy.
    #[error(transparent)]
    Policy(#[from] PolicyError),
}

/// An HTTPS client for servers that DNS or mail names. Clones share their connections.
#[derive(Debug, Clone)]
pub struct WebClient {
    pub(crate) https: https::Client,
    pub(crate) guard: AddressGuard,
    port: u16,
}

impl WebClient {
    /// Creates a client that trusts the CAs in `roots`, and fetches from `port`.
    pub fn new(roots: impl Into<Roots>, guard: AddressGuard, port: u16) -> Self {
        let https = https::Client::with_roots(roots);
        Self { https, guard, port }
    }

    /// Fetches and parses the policy of `domain` from one of its policy host's `addresses`.
    pub(super) async fn fetch(&self, domain: &str, addresses: &[IpAddr], id: &str) -> Result<StsPolicy, FetchError> {
        let host = format!("mta-sts.{domain}");
        let path = "/.well-known/mta-sts.txt";
        let file = timeout(FETCH_TIMEOUT, self.get(&host, addresses, path, Some("text/plain"))).await;
        let file = file.map_err(|_| FetchError::TimedOut)??;
        Ok(StsPolicy::parse(&file, id, world::now_ms())?)
    }

    /// Fetches a file of any media type, with the same limits as a policy.
    pub(crate) async fn file(&self, host: &str, addresses: &[IpAddr], path: &str) -> Result<Bytes, FetchError> {
        let file = timeout(FETCH_TIMEOUT, self.get(host, addresses, path, None)).await;
        file.map_err(|_| FetchError::TimedOut)?
    }

    async fn get(
        &self,
        host: &str,
        addresses: &[IpAddr],
        path: &str,
        wanted: Option<&str>,
    ) -> Result<Bytes, FetchError> {
        let connection_error = |e: &dyn std::fmt::Display| FetchError::Connection(format!("{host}: {e}"));
        let request = Request::get(path).header(HOST, host).body(Full::default()).map_err(|e| connection_error(&e))?;
        let response = self.send(host, self.port, addresses, request, MAX_FILE_BYTES).await?;
        let (head, body) = response.into_parts();
        if head.status != StatusCode::OK {
            return Err(FetchError::Status(head.status));
        }
        let content_type = head.headers.get(CONTENT_TYPE);
        let content_type = content_type.map_or("", |k| k.to_str().unwrap_or("?"));
        let media = content_type.split(';').next().unwrap_or_default().trim();
        if wanted.is_some_and(|wanted| !media.eq_ignore_ascii_case(wanted)) {
            return Err(FetchError::MediaType(content_type.chars().take(80).collect()));
        }
        body.map_err(|_| FetchError::Body)
    }

    /// Sends a request to one of the `addresses` that the guard permits.
    pub(crate) async fn send(
        &self,
        host: &str,
        port: u16,
        addresses: &[IpAddr],
        request: Request<Full<Bytes>>,
        max_body: usize,
    ) -> Result<Response<https::Body>, FetchError> {
        let route = Route::Published { addresses, allow_private: self.guard.allow_private };
        let server = Server { host, port, route };
        let response = self.https.send(server, request, max_body).await;
        response.map_err(|error| match error {
            https::Error::NoAddress => FetchError::Address(host.to_owned()),
            https::Error::Connect { address: Some(ip), cause } if cause.kind() == ErrorKind::ConnectionRefused => {
                FetchError::Refused(format!("{host} [{ip}]: {cause}"))
            }
            https::Error::Connect { address: Some(ip), cause } => {
                FetchError::Connection(format!("{host} [{ip}]: {cause}"))
            }
            https::Error::Tls(cause) => FetchError::Certificate(format!("{host}: {cause}")),
            other => FetchError::Connection(format!("{host}: {other}")),
        })
    }
}
