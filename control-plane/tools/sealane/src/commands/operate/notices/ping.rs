//! Calls the URL that tells an outside monitor that all is well.
use anyhow::{Context, ensure};
use bytes::Bytes;
use http::{Request, header::HOST};
use http_body_util::Full;
use sealane_policy::WebhookUrl;
use sealane_runtime::{
    https::{Client, Route, Server},
    server_trust::{Roots, ServerTrust},
};
use sealane_wire::v1;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum size of the response's body that is read, in bytes.
const MAX_RESPONSE_BYTES: usize = 16 << 10;

/// Sends a GET request. An error names only the host, because the path is the monitor's token.
pub(super) async fn call(document: &v1::NoticesDocument) -> anyhow::Result<()> {
    let url: WebhookUrl = document.ping_url.parse().map_err(anyhow::Error::msg)?;
    let trust = ServerTrust::of_document(&document.roots_pem, document.server_identity.as_ref(), &Roots::public());
    let route = if url.has_tls { Route::Configured } else { Route::ConfiguredPlain };
    let server = Server { host: &url.host, port: url.port, route };
    let called = async {
        let request = Request::get(url.target.as_str()).header(HOST, &url.authority).body(Full::new(Bytes::new()))?;
        let client = Client::new(trust.client_config());
        let response = tokio::time::timeout(TIMEOUT, client.send(server, request, MAX_RESPONSE_BYTES)).await;
        let status = response.context("no answer")??.status();
        ensure!(status.is_success(), "status {}", status.as_u16());
        anyhow::Ok(())
    };
    Box::pin(called).await.with_context(|| format!("the call of pingUrl at {} has failed", url.host))
}
