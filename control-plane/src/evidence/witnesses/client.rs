//! One request on one connection.
use anyhow::Context;
use bytes::Bytes;
use http_body_util::Full;
use hyper::{
    Request, Uri,
    header::{HOST, USER_AGENT},
};
use rustls::{ClientConfig, RootCertStore, pki_types::ServerName};
use sealane_runtime::{identity::provider, one_request, world::Socket};
use std::{net::IpAddr, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::timeout,
};
use tokio_rustls::TlsConnector;

/// Octets of an answer: a few signatures.
const ANSWER: usize = 64 << 10;
/// For all of it.
const PATIENCE: Duration = Duration::from_secs(20);

/// A web server.
pub(super) struct Client {
    host: String,
    port: u16,
    authority: String,
    path: String,
    tls: Option<TlsConnector>,
}

impl Client {
    /// With TLS, but on this machine.
    pub(super) fn new(url: &str) -> Result<Self, String> {
        let uri = url.parse::<Uri>().map_err(|e| format!("{url:?}: {e}"))?;
        let (Some(scheme), Some(authority)) = (uri.scheme_str(), uri.authority()) else {
            return Err(format!("{url:?}: write https://host/path"));
        };
        let host = authority.host().trim_matches(['[', ']']).to_owned();
        let is_here = host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        let (tls, port) = match scheme {
            "https" => (Some(tls()?), 443),
            "http" if is_here => (None, 80),
            _ => return Err(format!("{url:?}: write https://host/path")),
        };
        Ok(Self {
            host,
            port: authority.port_u16().unwrap_or(port),
            authority: authority.to_string(),
            path: uri.path().trim_end_matches('/').to_owned(),
            tls,
        })
    }

    /// Status and body of the answer. `path` is below that of the URL.
    pub(super) async fn post(&self, path: &str, body: String) -> anyhow::Result<(u16, String)> {
        let asked = timeout(PATIENCE, self.ask(path, body)).await;
        asked.with_context(|| format!("{}: no answer within 20 s", self.authority))?
    }

    async fn ask(&self, path: &str, body: String) -> anyhow::Result<(u16, String)> {
        let named = || self.authority.clone();
        let authority = match self.host.contains(':') {
            true => format!("[{}]:{}", self.host, self.port),
            false => format!("{}:{}", self.host, self.port),
        };
        let socket = Socket::connect(&authority).await.with_context(named)?;
        let request = Request::post(format!("{}{path}", self.path))
            .header(HOST, &self.authority)
            .header(USER_AGENT, "sealane")
            .body(Full::new(Bytes::from(body)))?;
        let Some(tls) = &self.tls else {
            return converse(socket, request).await.with_context(named);
        };
        let name = ServerName::try_from(self.host.clone())?;
        let stream = tls.connect(name, socket).await.with_context(named)?;
        converse(stream, request).await.with_context(named)
    }
}

/// Vouched for by those whom browsers trust.
fn tls() -> Result<TlsConnector, String> {
    let roots = RootCertStore::from_iter(webpki_roots::TLS_SERVER_ROOTS.iter().cloned());
    let config = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|e| e.to_string())?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Ok(TlsConnector::from(Arc::new(config)))
}

async fn converse(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    request: Request<Full<Bytes>>,
) -> anyhow::Result<(u16, String)> {
    let answer = one_request::ask(stream, request, ANSWER).await?;
    let status = answer.status().as_u16();
    let body = answer.into_body().map_err(anyhow::Error::msg)?;
    Ok((status, String::from_utf8_lossy(&body).into_owned()))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_witness_elsewhere_is_asked_with_tls() {
        let client = |url| Client::new(url).map(|c| (c.host, c.port, c.path, c.tls.is_some()));
        let found = client("https://w.example/a/").unwrap();
        assert_eq!(found, ("w.example".into(), 443, "/a".into(), true));
        let found = client("http://[::1]:8080").unwrap();
        assert_eq!(found, ("::1".into(), 8080, String::new(), false));
        for url in ["http://w.example", "w.example", "ftp://w.example", ""] {
            assert!(client(url).unwrap_err().contains(url), "{url}");
        }
    }
}
