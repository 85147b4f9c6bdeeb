//! Connects `instant-acme` to our HTTPS client.
use anyhow::{Context, ensure};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt, Full};
use hyper::{
    Request, Response,
    header::{HOST, RETRY_AFTER},
};
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};
use sealane_runtime::{
    https::{self, Route, Server},
    world,
};
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::time::timeout;

/// Timeout for one request, including the connection.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of a response, in bytes.
const MAX_RESPONSE_BYTES: usize = 256 << 10;

/// The HTTP client of one order. Clones share their state.
#[derive(Debug, Clone)]
pub(super) struct CaConnection {
    https: https::Client,
    /// The longest Retry-After of a failed request, in milliseconds. The library drops that field.
    retry_after_ms: Arc<AtomicU64>,
}

impl CaConnection {
    pub(super) fn new(https: https::Client) -> Self {
        Self {
            https,
            retry_after_ms: Arc::default(),
        }
    }

    /// Returns how long the CA has asked us to wait (RFC 8555 section 6.6), or 0.
    pub(super) fn retry_after_ms(&self) -> u64 {
        self.retry_after_ms.load(Ordering::Relaxed)
    }

    /// A request is safe to repeat, as our client may do, because the CA refuses a used nonce.
    async fn send(&self, request: Request<BodyWrapper<Bytes>>) -> anyhow::Result<BytesResponse> {
        let (mut head, body) = request.into_parts();
        let url = std::mem::take(&mut head.uri);
        ensure!(url.scheme_str() == Some("https"), "not an https URL");
        let authority = url.authority().context("the URL has no host")?;
        head.uri = url.path_and_query().map_or("/", |p| p.as_str()).parse()?;
        head.headers.insert(HOST, authority.as_str().parse()?);
        let server = Server {
            host: authority.host().trim_matches(['[', ']']),
            port: authority.port_u16().unwrap_or(443),
            route: Route::Configured,
        };
        let request = Request::from_parts(head, Full::new(body.collect().await?.to_bytes()));
        let sent = self.https.send(server, request, MAX_RESPONSE_BYTES);
        let response = timeout(REQUEST_TIMEOUT, sent).await;
        let (head, body) = response.context("no response within 30 s")??.into_parts();
        if !head.status.is_success() {
            let field = head.headers.get(RETRY_AFTER).and_then(|v| v.to_str().ok());
            let delay = field.and_then(|field| delay_ms(field, world::now_ms()));
            self.retry_after_ms
                .fetch_max(delay.unwrap_or(0), Ordering::Relaxed);
        }
        let body = body.map_err(anyhow::Error::msg)?;
        // The library would report an error page as malformed JSON, without its status.
        let is_problem = body.trim_ascii_start().starts_with(b"{");
        let status = head.status;
        ensure!(status.is_success() || is_problem, "HTTP status {status}");
        Ok(Response::from_parts(head, Full::new(body)).into())
    }
}

impl HttpClient for CaConnection {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> BoxFuture<'static, Result<BytesResponse, Error>> {
        let (connection, url) = (self.clone(), request.uri().clone());
        Box::pin(async move {
            let response = connection.send(request).await;
            response.map_err(|e| Error::Other(format!("{url}: {e}").into()))
        })
    }
}

/// Parses Retry-After, which is a number of seconds or a date (RFC 9110 section 10.2.3).
fn delay_ms(field: &str, now_ms: u64) -> Option<u64> {
    if let Ok(seconds) = field.trim().parse::<u64>() {
        return Some(seconds.saturating_mul(1000));
    }
    let date = jiff::fmt::rfc2822::parse(field.trim()).ok()?;
    let date_ms = u64::try_from(date.timestamp().as_millisecond()).ok()?;
    date_ms.checked_sub(now_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let date = "Thu, 01 Jan 1970 01:00:00 GMT";
        assert_eq!(delay_ms("120", 5), Some(120_000));
        assert_eq!(delay_ms(date, 600_000), Some(3_000_000));
        assert_eq!(delay_ms(date, 4_000_000), None);
        assert_eq!(delay_ms("soon", 0), None);
    }
}
