//! The HTTP client for one witness.
use anyhow::Context;
use bytes::Bytes;
use http_body_util::Full;
use hyper::{Request, Uri, header::HOST};
use rustls::RootCertStore;
use sealane_runtime::https::{self, Route, Server};
use std::{net::IpAddr, time::Duration};
use tokio::time::timeout;

/// Maximum size of a response, in bytes. It holds only a few signatures.
const MAX_RESPONSE_BYTES: usize = 64 << 10;
/// Timeout for a whole request, including connecting.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// The parsed URL of a witness, and the connection pool for it.
pub(super) struct Client {
    host: String,
    port: u16,
    authority: String,
    path: String,
    route: Route<'static>,
    https: https::Client,
}

impl Client {
    /// Parses the URL. It must use HTTPS, except that HTTP is allowed for a loopback address.
    pub(super) fn new(url: &str) -> Result<Self, String> {
        let uri = url.parse::<Uri>().map_err(|e| format!("{url:?}: {e}"))?;
        let (Some(scheme), Some(authority)) = (uri.scheme_str(), uri.authority()) else {
            return Err(format!("{url:?}: write https://host/path"));
        };
        let host = authority.host().trim_matches(['[', ']']).to_owned();
        let is_here = host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        let (route, port) = match scheme {
            "https" => (Route::Configured, 443),
            "http" if is_here => (Route::ConfiguredPlain, 80),
            _ => return Err(format!("{url:?}: write https://host/path")),
        };
        let roots = RootCertStore::from_iter(webpki_roots::TLS_SERVER_ROOTS.iter().cloned());
        Ok(Self {
            host,
            port: authority.port_u16().unwrap_or(port),
            authority: authority.to_string(),
            path: uri.path().trim_end_matches('/').to_owned(),
            route,
            https: https::Client::with_roots(roots),
        })
    }

    /// Posts `body` to `path` below the witness's URL, and returns the response's status and body.
    pub(super) async fn post(&self, path: &str, body: String) -> anyhow::Result<(u16, String)> {
        let asked = timeout(REQUEST_TIMEOUT, self.ask(path, body)).await;
        asked.with_context(|| format!("{}: no answer within 20 s", self.authority))?
    }

    async fn ask(&self, path: &str, body: String) -> anyhow::Result<(u16, String)> {
        let request = Request::post(format!("{}{path}", self.path))
            .header(HOST, &self.authority)
            .body(Full::new(Bytes::from(body)))?;
        let server = Server {
            host: &self.host,
            port: self.port,
            route: self.route,
        };
        let named = || self.authority.clone();
        let response = self
            .https
            .send(server, request, MAX_RESPONSE_BYTES)
            .await
            .with_context(named)?;
        let status = response.status().as_u16();
        let body = response
            .into_body()
            .map_err(anyhow::Error::msg)
            .with_context(named)?;
        Ok((status, String::from_utf8_lossy(&body).into_owned()))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_witness_elsewhere_is_asked_with_tls() {
        let client = |url| {
            let c = Client::new(url)?;
            let has_tls = matches!(c.route, Route::Configured);
            Ok::<_, String>((c.host, c.port, c.path, has_tls))
        };
        let found = client("https://w.example/a/").unwrap();
        assert_eq!(found, ("w.example".into(), 443, "/a".into(), true));
        let found = client("http://[::1]:8080").unwrap();
        assert_eq!(found, ("::1".into(), 8080, String::new(), false));
        for url in ["http://w.example", "w.example", "ftp://w.example", ""] {
            assert!(client(url).unwrap_err().contains(url), "{url}");
        }
    }
}
