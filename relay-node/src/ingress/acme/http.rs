//! Connects `instant-acme` to our HTTPS client, and retries requests that fail temporarily.
use anyhow::{Context, ensure};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt, Full};
use hyper::{Method, Request, Response, StatusCode, header::HOST};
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
use tokio::time::{Instant, sleep, timeout};

/// Timeout for one request, including the connection.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of a response, in bytes.
const MAX_RESPONSE_BYTES: usize = 256 << 10;
/// The pause before a request is first retried. It doubles up to `MAX_RETRY_PAUSE`.
const FIRST_RETRY_PAUSE: Duration = Duration::from_millis(500);
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(16);

/// The HTTP client of one order. Clones share their state.
#[derive(Debug, Clone)]
pub(super) struct CaConnection {
    https: https::Client,
    /// The time after which no request is retried.
    retry_deadline: Instant,
    /// The longest Retry-After of a failed request, in milliseconds. The library drops that field.
    retry_after_ms: Arc<AtomicU64>,
}

impl CaConnection {
    pub(super) fn new(https: https::Client, retry_deadline: Instant) -> Self {
        Self { https, retry_deadline, retry_after_ms: Arc::default() }
    }

    /// Returns how long the CA has asked us to wait (RFC 8555 section 6.6) since the last call, or 0.
    pub(super) fn take_retry_after_ms(&self) -> u64 {
        self.retry_after_ms.swap(0, Ordering::Relaxed)
    }

    /// A request is repeated unchanged. If the CA has seen its nonce, it responds with `badNonce`,
    /// and the library signs the request again (RFC 8555 section 6.5).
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
        let mut backoff = FIRST_RETRY_PAUSE;
        loop {
            let response = self.attempt(server, request.clone()).await;
            let pause = match &response {
                Ok(response) => retry_pause(response, backoff),
                // Only the directory is fetched with GET. A wrong URL or CA file shows at once.
                Err(_) => (request.method() != Method::GET).then_some(backoff),
            };
            let time_left = self.retry_deadline.duration_since(Instant::now());
            let Some(pause) = pause.filter(|pause| *pause < time_left) else {
                return self.conclude(response?);
            };
            let error = response.map_or_else(|e| e.to_string(), |r| r.status().to_string());
            tracing::warn!(%url, error, ?pause, "ACME: a request failed, and is retried");
            sleep(pause).await;
            backoff = MAX_RETRY_PAUSE.min(backoff * 2);
        }
    }

    async fn attempt(&self, server: Server<'_>, request: Request<Full<Bytes>>) -> anyhow::Result<Response<Bytes>> {
        let sent = Box::pin(self.https.send(server, request, MAX_RESPONSE_BYTES));
        let response = timeout(REQUEST_TIMEOUT, sent).await;
        let (head, body) = response.context("no response within 30 s")??.into_parts();
        let body = body.map_err(anyhow::Error::msg)?;
        Ok(Response::from_parts(head, body))
    }

    /// Converts the last response to a request for the library.
    fn conclude(&self, response: Response<Bytes>) -> anyhow::Result<BytesResponse> {
        let status = response.status();
        if !status.is_success() {
            let delay = retry_after_ms(&response).unwrap_or(0);
            self.retry_after_ms.fetch_max(delay, Ordering::Relaxed);
            // The library would report an error page as malformed JSON, without its status.
            ensure!(is_problem(&response), "HTTP status {status}");
        }
        Ok(response.map(Full::new).into())
    }
}

impl HttpClient for CaConnection {
    fn request(&self, request: Request<BodyWrapper<Bytes>>) -> BoxFuture<'static, Result<BytesResponse, Error>> {
        let connection = self.clone();
        let url = request.uri().clone();
        Box::pin(async move {
            let response = connection.send(request).await;
            response.map_err(|e| Error::Other(format!("{url}: {e}").into()))
        })
    }
}

/// Returns the pause before a request is retried, or `None` if `response` is final.
fn retry_pause(response: &Response<Bytes>, backoff: Duration) -> Option<Duration> {
    let asked = retry_after_ms(response).map(Duration::from_millis);
    let is_temporary = match response.status() {
        // A longer limit may concern one domain, for which the other names must not wait.
        StatusCode::TOO_MANY_REQUESTS if is_problem(response) => asked.is_some_and(|asked| asked <= MAX_RETRY_PAUSE),
        StatusCode::TOO_MANY_REQUESTS | StatusCode::REQUEST_TIMEOUT => true,
        status => status.is_server_error(),
    };
    is_temporary.then(|| backoff.max(asked.unwrap_or_default()))
}

/// Returns whether an error response has a problem document, and not a proxy's error page.
fn is_problem(response: &Response<Bytes>) -> bool {
    response.body().trim_ascii_start().starts_with(b"{")
}

fn retry_after_ms(response: &Response<Bytes>) -> Option<u64> {
    https::retry_after_ms(response.headers(), world::now_ms())
}

#[cfg(test)]
mod tests {
    use super::*;
    use hyper::header::RETRY_AFTER;

    #[test]
    fn only_temporary_failures_are_retried_and_not_before_retry_after() {
        for (status, body, retry_after, seconds) in [
            (200, "{}", "3", None),
            (403, "{}", "", None),
            (502, "<html>", "", Some(2)),
            (503, "{}", "0", Some(2)),
            (503, "{}", "60", Some(60)),
            (429, "<html>", "", Some(2)),
            (429, "{}", "3", Some(3)),
            (429, "{}", "60", None),
            (429, "{}", "", None),
        ] {
            let response = Response::builder().status(status);
            let response = response.header(RETRY_AFTER, retry_after);
            let response = response.body(Bytes::from(body)).expect("a valid response");
            let pause = retry_pause(&response, Duration::from_secs(2));
            assert_eq!(pause, seconds.map(Duration::from_secs), "{response:?}");
        }
    }
}
