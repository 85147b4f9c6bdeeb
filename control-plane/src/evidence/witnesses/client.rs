//! The HTTP client for one witness.
use anyhow::Context;
use bytes::Bytes;
use http_body_util::Full;
use hyper::{Request, header::HOST};
use sealane_config::ServiceUrl;
use sealane_runtime::{
    https::{self, Server},
    server_trust::Roots,
};
use std::time::Duration;
use tokio::time::timeout;

/// Maximum size of a response, in bytes. It holds only a few signatures.
const MAX_RESPONSE_BYTES: usize = 64 << 10;
/// Timeout for a whole request, including connecting.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// The parsed URL of a witness, and the connection pool for it.
pub(super) struct Client {
    url: ServiceUrl,
    https: https::Client,
}

impl Client {
    pub(super) fn new(url: &str) -> Result<Self, &'static str> {
        Ok(Self { url: ServiceUrl::confidential(url)?, https: https::Client::with_roots(Roots::public()) })
    }

    /// Posts `body` to `path` below the witness's URL, and returns the response's status and body.
    pub(super) async fn post(&self, path: &str, body: String) -> anyhow::Result<(u16, String)> {
        let asked = timeout(REQUEST_TIMEOUT, self.ask(path, body)).await;
        asked.with_context(|| format!("{}: no answer within 20 s", self.url.authority))?
    }

    async fn ask(&self, path: &str, body: String) -> anyhow::Result<(u16, String)> {
        let request = Request::post(format!("{}{path}", self.url.path.trim_end_matches('/')))
            .header(HOST, &self.url.authority)
            .body(Full::new(Bytes::from(body)))?;
        let server = Server::from(&self.url);
        let named = || self.url.authority.clone();
        let response = self.https.send(server, request, MAX_RESPONSE_BYTES).await.with_context(named)?;
        let status = response.status().as_u16();
        let body = response.into_body().map_err(anyhow::Error::msg).with_context(named)?;
        Ok((status, String::from_utf8_lossy(&body).into_owned()))
    }
}
