//! The HTTP client for a time-stamping authority (RFC 3161 section 3.4).
use anyhow::{Context, ensure};
use bytes::Bytes;
use http_body_util::Full;
use hyper::{
    Request, StatusCode, Uri,
    header::{CONTENT_TYPE, HOST},
};
use rustls::RootCertStore;
use sealane_content::timestamp;
use sealane_runtime::{
    blocking,
    https::{self, Route, Server},
};
use sealane_state::evidence::timestamps::MAX_TOKEN_BYTES;
use std::time::Duration;
use tokio::time::timeout;

/// Timeout for a whole request, including connecting.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// The parsed URL of an authority, and the connection pool for it.
#[derive(Debug)]
pub(crate) struct Authority {
    host: String,
    port: u16,
    /// The host with its port, as in the URL. The path is never shown, because it may hold a token.
    name: String,
    path: String,
    route: Route<'static>,
    https: https::Client,
}

impl Authority {
    /// Parses the URL. HTTP is allowed, because many authorities offer nothing else: a request has
    /// only a hash, and the reply is signed.
    pub(crate) fn new(url: &str) -> Result<Self, &'static str> {
        const EXPECTED: &str =
            "write the authority's URL, as http://host/path or https://host/path";
        let uri = url.trim().parse::<Uri>().map_err(|_| EXPECTED)?;
        let authority = uri.authority().ok_or(EXPECTED)?;
        if authority.as_str().contains('@') {
            return Err("must not contain a user name or password");
        }
        let (route, port) = match uri.scheme_str() {
            Some("https") => (Route::Configured, 443),
            Some("http") => (Route::ConfiguredPlain, 80),
            _ => return Err(EXPECTED),
        };
        let query = uri.query().map(|query| format!("?{query}"));
        let roots = RootCertStore::from_iter(webpki_roots::TLS_SERVER_ROOTS.iter().cloned());
        Ok(Self {
            host: authority.host().trim_matches(['[', ']']).to_owned(),
            port: authority.port_u16().unwrap_or(port),
            name: authority.to_string(),
            path: format!("{}{}", uri.path(), query.unwrap_or_default()),
            route,
            https: https::Client::with_roots(roots),
        })
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// Returns a token for `data`, after checking its signature, its hash and its nonce. Whether the
    /// authority deserves trust is for the reader of a proof to decide.
    pub(super) async fn stamp(&self, data: &[u8]) -> anyhow::Result<Vec<u8>> {
        let nonce = rand::random::<u64>();
        let response = timeout(REQUEST_TIMEOUT, self.post(timestamp::request(data, nonce))).await;
        let response = response.ok().context("no answer within 20 s")??;
        Ok(blocking::in_place(|| {
            timestamp::token(&response, data, nonce)
        })?)
    }

    async fn post(&self, body: Vec<u8>) -> anyhow::Result<Bytes> {
        let request = Request::post(self.path.as_str())
            .header(HOST, &self.name)
            .header(CONTENT_TYPE, "application/timestamp-query")
            .body(Full::new(Bytes::from(body)))?;
        let server = Server {
            host: &self.host,
            port: self.port,
            route: self.route,
        };
        let response = self.https.send(server, request, MAX_TOKEN_BYTES).await?;
        let status = response.status();
        ensure!(status == StatusCode::OK, "it answers with HTTP {status}");
        response.into_body().map_err(anyhow::Error::msg)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn an_authority_may_use_http_but_no_password() {
        for (url, expected) in [
            ("http://tsa.example", ("tsa.example", 80, "/")),
            (
                " https://tsa.example/a/?k=1 ",
                ("tsa.example", 443, "/a/?k=1"),
            ),
            ("http://[::1]:8318?k=1", ("::1", 8318, "/?k=1")),
        ] {
            let found = Authority::new(url).unwrap();
            assert_eq!((&*found.host, found.port, &*found.path), expected);
        }
        for url in [
            "",
            "tsa.example",
            "ftp://tsa.example",
            "http://a:b@tsa.example",
        ] {
            assert!(Authority::new(url).is_err(), "{url}");
        }
    }
}
