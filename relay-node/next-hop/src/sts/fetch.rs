//! One file over HTTPS, as policies are fetched (RFC 8461 section 3.3): a certificate for exactly
//! this name, no redirects, little of it, soon.
use super::{PolicyFault, StsPolicy};
use crate::{AddressGuard, HopSource};
use http_body_util::Full;
use hyper::{
    Request, StatusCode,
    body::Bytes,
    header::{CONTENT_TYPE, HOST, USER_AGENT},
};
use rustls::{ClientConfig, RootCertStore, crypto::aws_lc_rs, pki_types::ServerName};
use sealane_runtime::{one_request, world};
use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};
use tokio::{net::TcpStream, time::timeout};
use tokio_rustls::TlsConnector;

/// For one address to take the connection.
const CONNECT: Duration = Duration::from_secs(5);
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

/// Fetches policies.
#[derive(Clone)]
pub struct WebClient {
    tls: TlsConnector,
    guard: AddressGuard,
    port: u16,
}

/// Inside TLS.
type Secured = tokio_rustls::client::TlsStream<TcpStream>;

impl std::fmt::Debug for WebClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("WebClient").finish_non_exhaustive()
    }
}

impl WebClient {
    /// `roots` vouch for web servers, which listen at `port`.
    pub fn new(roots: RootCertStore, guard: AddressGuard, port: u16) -> Self {
        let provider = Arc::new(aws_lc_rs::default_provider());
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("the provider supports TLS 1.2 and 1.3")
            .with_root_certificates(roots)
            .with_no_client_auth();
        Self {
            tls: TlsConnector::from(Arc::new(config)),
            guard,
            port,
        }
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
        let stream = self.open(host, self.port, addresses).await?;
        let request = Request::get(path)
            .header(HOST, host)
            .header(USER_AGENT, "sealane")
            .body(Full::default())
            .map_err(|e| lost(&e))?;
        let answer = one_request::ask(stream, request, SIZE).await;
        let (head, body) = answer.map_err(|e| lost(&e))?.into_parts();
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

    /// A connection to a web server that proved its name.
    pub(crate) async fn open(
        &self,
        host: &str,
        port: u16,
        addresses: &[IpAddr],
    ) -> Result<Secured, FetchError> {
        let lost = |e: &dyn std::fmt::Display| FetchError::Connection(format!("{host}: {e}"));
        let stream = self.connect(host, port, addresses).await?;
        let name = ServerName::try_from(host.to_owned()).map_err(|e| lost(&e))?;
        let stream = self.tls.connect(name, stream).await;
        stream.map_err(|e| FetchError::Certificate(format!("{host}: {e}")))
    }

    async fn connect(
        &self,
        host: &str,
        port: u16,
        addresses: &[IpAddr],
    ) -> Result<TcpStream, FetchError> {
        let mut last = FetchError::Address(host.to_owned());
        let may = |ip: &&IpAddr| self.guard.permits(**ip, HopSource::Exchange);
        for ip in addresses.iter().filter(may) {
            let address = SocketAddr::new(*ip, port);
            let why = match timeout(CONNECT, TcpStream::connect(address)).await {
                Ok(Ok(stream)) => return Ok(stream),
                Ok(Err(e)) => e.to_string(),
                Err(_) => "no connection within 5 s".to_owned(),
            };
            last = FetchError::Connection(format!("{host} [{ip}]: {why}"));
        }
        Err(last)
    }
}
