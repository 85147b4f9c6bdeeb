//! Carries the requests of the crate `openidconnect` over Sealane's HTTPS client.
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{HeaderValue, Request, Response, header::HOST};
use http_body_util::Full;
use openidconnect::{AsyncHttpClient, HttpRequest, HttpResponse};
use sealane_runtime::{
    https::{Client, Route, Server},
    server_trust::Roots,
};
use std::time::Duration;
use tokio::{sync::Semaphore, time::timeout};

/// Timeout for one request, including its wait for a turn.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of a response, in bytes.
const MAX_RESPONSE_BYTES: usize = 1 << 20;
/// Maximum number of requests in progress. Unauthenticated clients can cause them.
const MAX_REQUESTS: usize = 16;

#[derive(Debug)]
pub(super) struct Transport {
    client: Client,
    turns: Semaphore,
}

#[derive(Debug, thiserror::Error)]
#[error("{url}: {cause}")]
pub(super) struct TransportError {
    url: String,
    cause: String,
}

impl Transport {
    pub(super) fn new(roots: Roots) -> Self {
        Self { client: Client::with_roots(roots), turns: Semaphore::new(MAX_REQUESTS) }
    }

    async fn send(&self, request: HttpRequest) -> anyhow::Result<HttpResponse> {
        let (mut head, body) = request.into_parts();
        let uri = std::mem::take(&mut head.uri);
        let (Some("https"), Some(authority)) = (uri.scheme_str(), uri.authority()) else {
            anyhow::bail!("the provider must use HTTPS");
        };
        head.uri = uri.path_and_query().map_or("/", |p| p.as_str()).parse()?;
        let host = HeaderValue::from_str(authority.as_str())?;
        head.headers.insert(HOST, host);
        let server = Server {
            host: authority.host().trim_matches(['[', ']']),
            port: authority.port_u16().unwrap_or(443),
            // The operator has chosen the provider, and trusts it with every login.
            route: Route::Configured,
        };
        let request = Request::from_parts(head, Full::new(Bytes::from(body)));
        let _turn = self.turns.acquire().await?;
        let response = Box::pin(self.client.send(server, request, MAX_RESPONSE_BYTES)).await?;
        let (head, body) = response.into_parts();
        let body = body.map_err(anyhow::Error::msg)?;
        Ok(Response::from_parts(head, body.to_vec()))
    }
}

impl<'c> AsyncHttpClient<'c> for Transport {
    type Error = TransportError;
    type Future = BoxFuture<'c, Result<HttpResponse, TransportError>>;

    fn call(&'c self, request: HttpRequest) -> Self::Future {
        Box::pin(async move {
            let url = request.uri().to_string();
            let cause = match timeout(REQUEST_TIMEOUT, self.send(request)).await {
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(error)) => error.to_string(),
                Err(_) => format!("no response within {REQUEST_TIMEOUT:?}"),
            };
            Err(TransportError { url, cause })
        })
    }
}
