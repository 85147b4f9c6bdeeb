//! The HTTP client for a time-stamping authority (RFC 3161 section 3.4).
use crate::config::{TraceConfig, timestamp_ca};
use anyhow::{Context, ensure};
use bytes::Bytes;
use http_body_util::Full;
use hyper::{
    Request, StatusCode,
    header::{CONTENT_TYPE, HOST},
};
use sealane_config::{ConfigError, ServiceUrl};
use sealane_content::{
    Trust,
    timestamp::{self, Timestamp},
};
use sealane_runtime::{
    blocking,
    https::{self, Server},
    server_trust::Roots,
};
use sealane_state_machine::evidence::timestamps::MAX_TOKEN_BYTES;
use std::time::Duration;
use tokio::time::timeout;

/// Timeout for a whole request, including connecting.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// The parsed URL of an authority, and the connection pool for it.
#[derive(Debug)]
pub(crate) struct Authority {
    url: ServiceUrl,
    /// `None` without `trace.timestampCa`.
    issuers: Option<Trust>,
    https: https::Client,
}

impl Authority {
    /// Returns the configured authority, if there is one.
    pub(crate) fn of(trace: &TraceConfig) -> Result<Option<Self>, ConfigError> {
        let Some(url) = trace.authority()? else {
            return Ok(None);
        };
        let issuers = timestamp_ca(trace)?;
        if issuers.is_none() {
            tracing::warn!("time stamps of any issuer are accepted: set trace.timestampCa");
        }
        let https = https::Client::with_roots(Roots::public());
        Ok(Some(Self { url, issuers, https }))
    }

    /// Returns the host with its port. The path is never shown, because it may hold a token.
    pub(super) fn name(&self) -> &str {
        &self.url.authority
    }

    /// Returns a token for `data`, after checking its signature, its hash, its nonce and its issuer. A
    /// proof has only the earliest stamp of an outcome, so a false one would take the place of a good one.
    pub(super) async fn stamp(&self, data: &[u8]) -> anyhow::Result<Vec<u8>> {
        let nonce = rand::random::<u64>();
        let response = timeout(REQUEST_TIMEOUT, self.post(timestamp::request(data, nonce))).await;
        let response = response.ok().context("no answer within 20 s")??;
        blocking::in_place(|| {
            let token = timestamp::token(&response, data, nonce)?;
            if let Some(issuers) = &self.issuers {
                let checked = Timestamp::read(&token, data)?.check_authority(issuers);
                checked.context("trace.timestampCa")?;
            }
            Ok(token)
        })
    }

    async fn post(&self, body: Vec<u8>) -> anyhow::Result<Bytes> {
        let request = Request::post(self.url.target())
            .header(HOST, &self.url.authority)
            .header(CONTENT_TYPE, "application/timestamp-query")
            .body(Full::new(Bytes::from(body)))?;
        let server = Server::from(&self.url);
        let response = self.https.send(server, request, MAX_TOKEN_BYTES).await?;
        let status = response.status();
        ensure!(status == StatusCode::OK, "it answers with HTTP {status}");
        response.into_body().map_err(anyhow::Error::msg)
    }
}
