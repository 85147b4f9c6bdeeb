//! One file over HTTPS, as policies are fetched (RFC 8461 section 3.3): a certificate for exactly
//! this name, no redirects, little of it, soon.
use super::{PolicyFault, StsPolicy};
use crate::AddressGuard;
use http_body_util::Full;
use hyper::{
    Request, Response, StatusCode,
    body::Bytes,
    header::{CONTENT_TYPE, HOST},
};
use rustls::RootCertStore;
use sealane_runtime::{
    https::{self, Route, Server},
    world,
};
use std::{net::IpAddr, time::Duration};
use tokio::time::timeout;

/// For all of it. RFC 8461 section 3.3 suggests a minute; mail waits for it.
const FETCH: Duration = Duration::from_secs(20);
/// Octets of a policy.
const SIZE: usize = 64 << 10;

/// Why there is no policy.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    /// The web server has no address that may be dialled.
    #[error("{0} has no address that is routable from here")]
    Address(String),
    /// No connection, no TLS, no valid certificate, no HTTP.
    #[error("{0}")]
    Connection(String),
    /// The web server proves no name that it should have.
    #[error("{0}")]
    Certificate(String),
    /// It took too long.
    #[error("no policy within 20 s")]
    Late,
    /// Not 200; redirects are not followed.
    #[error("the web server says {0}")]
    Status(StatusCode),
    /// Not `text/plain`.
    #[error("the web server says that it is {0:?}, not text/plain")]
    Kind(String),
    /// More than 64 KiB, or cut off.
    #[error("the policy has more than 64 KiB, or ends too early")]
    Body,
    /// It says something wrong.
    #[error(transparent)]
    Policy(#[from] PolicyFault),
}

/// Makes the requests to web servers that DNS or mail names. Clones share their connections.
#[derive(Debug, Clone)]
pub struct WebClient {
    https: https::Client,
    guard: AddressGuard,
    port: u16,
}

impl WebClient {
    /// `roots` vouch for web servers, which listen at `port`.
    pub fn new(roots: RootCertStore, guard: AddressGuard, port: u16) -> Self {
        let https = https::Client::with_roots(roots);
        Self { https, guard, port }
    }

    /// The policy of `domain`, whose web server has these addresses.
    pub(super) async fn fetch(
        &self,
        domain: &str,
        addresses: &[IpAddr],
        id: &str,
    ) -> Result<StsPolicy, FetchError> {
        let host = format!("mta-sts.{domain}");
        let path = "/.well-known/mta-sts.txt";
        let file = timeout(FETCH, self.get(&host, addresses, path, Some("text/plain"))).await;
        let file = file.map_err(|_| FetchError::Late)??;
        Ok(StsPolicy::parse(&file, id, world::now_ms())?)
    }

    /// Any file, with the same limits.
    pub(crate) async fn file(
        &self,
        host: &str,
        addresses: &[IpAddr],
        path: &str,
    ) -> Result<Bytes, FetchError> {
        let file = timeout(FETCH, self.get(host, addresses, path, None)).await;
        file.map_err(|_| FetchError::Late)?
    }

    async fn get(
        &self,
        host: &str,
        addresses: &[IpAddr],
        path: &str,
        wanted: Option<&str>,
    ) -> Result<Bytes, FetchError> {
        let lost = |e: &dyn std::fmt::Display| FetchError::Connection(format!("{host}: {e}"));
        let request = Request::get(path)
            .header(HOST, host)
            .body(Full::default())
            .map_err(|e| lost(&e))?;
        let response = self.send(host, self.port, addresses, request, SIZE).await?;
        let (head, body) = response.into_parts();
        if head.status != StatusCode::OK {
            return Err(FetchError::Status(head.status));
        }
        let kind = head.headers.get(CONTENT_TYPE);
        let kind = kind.map_or("", |k| k.to_str().unwrap_or("?"));
        let media = kind.split(';').next().unwrap_or_default().trim();
        if wanted.is_some_and(|wanted| !media.eq_ignore_ascii_case(wanted)) {
            return Err(FetchError::Kind(kind.chars().take(80).collect()));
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
        let route = Route::Published {
            addresses,
            allow_private: self.guard.allow_private,
        };
        let server = Server { host, port, route };
        let response = self.https.send(server, request, max_body).await;
        response.map_err(|error| match error {
            https::Error::NoAddress => FetchError::Address(host.to_owned()),
            https::Error::Connect {
                address: Some(ip),
                cause,
            } => FetchError::Connection(format!("{host} [{ip}]: {cause}")),
            https::Error::Tls(cause) => FetchError::Certificate(format!("{host}: {cause}")),
            other => FetchError::Connection(format!("{host}: {other}")),
        })
    }
}
