//! The URL of a hook, and requests to it.
use super::HookError;
use bytes::Bytes;
use http_body_util::Full;
use hyper::{
    Request as HttpRequest, StatusCode,
    header::{HOST, HeaderName, HeaderValue},
};
use rustls::ClientConfig;
use sealane_config::ServiceUrl;
use sealane_runtime::https::{self, Server};
use std::{fmt::Display, sync::Arc};

/// Maximum size of a response body, in bytes.
const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// The HTTP headers and body of a request to a hook.
#[derive(Debug, Default)]
pub(super) struct Request {
    pub(super) fields: Vec<(HeaderName, HeaderValue)>,
    pub(super) body: Bytes,
}

impl Request {
    /// Adds an HTTP header, unless its value is empty or invalid in HTTP.
    pub(super) fn field(&mut self, name: &'static str, value: &str) {
        if let (false, Ok(value)) = (value.is_empty(), HeaderValue::from_bytes(value.as_bytes())) {
            self.fields.push((HeaderName::from_static(name), value));
        }
    }
}

/// An HTTP client for one hook's URL.
#[derive(Debug)]
pub(super) struct Client {
    url: ServiceUrl,
    https: https::Client,
}

fn connection_error(e: impl Display) -> HookError {
    HookError::Connection(e.to_string())
}

impl Client {
    pub(super) fn new(url: &str, tls: Arc<ClientConfig>) -> Result<Self, String> {
        Ok(Self { url: ServiceUrl::confidential(url)?, https: https::Client::new(tls) })
    }

    pub(super) async fn post(&self, hook_request: Request) -> Result<Bytes, HookError> {
        let mut request = HttpRequest::post(self.url.target()).header(HOST, &self.url.authority);
        for (name, value) in hook_request.fields {
            request = request.header(name, value);
        }
        let request = request.body(Full::new(hook_request.body)).map_err(connection_error)?;
        let server = Server::from(&self.url);
        let answer = self.https.send(server, request, MAX_RESPONSE_BYTES).await;
        let (head, body) = answer.map_err(connection_error)?.into_parts();
        if head.status != StatusCode::OK {
            return Err(HookError::Status(head.status.as_u16()));
        }
        body.map_err(connection_error)
    }
}
