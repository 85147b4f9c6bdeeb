//! The transport of `object_store`, on our own HTTPS client.
use super::failure::{Failure, Refusal};
use bytes::Bytes;
use http::{
    HeaderValue, Method, Request, Response,
    header::{HOST, IF_NONE_MATCH},
    request::Parts,
};
use http_body_util::{BodyExt, Full};
use object_store::{
    ClientOptions,
    client::{HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService},
};
use sealane_config::ServiceUrl;
use sealane_runtime::{https, server_trust::Roots};
use std::{
    sync::{Arc, Once},
    time::Duration,
};

/// Maximum size of a response, in bytes. It is a block of an object, or a page of a listing.
const MAX_RESPONSE_BYTES: usize = 8 << 20;
/// Timeout for a request, besides the time for sending its body.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for completing an upload. S3 may take minutes to join the parts.
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(600);
/// The rate at which a body must be sent, in bytes per second.
const MIN_UPLOAD_RATE: u64 = 256 << 10;

#[derive(Debug, Clone)]
pub(super) struct Connector {
    client: https::Client,
    /// The notice that requests are being retried, which is printed only once.
    notice: Arc<Once>,
}

impl Connector {
    pub(super) fn new(roots: Roots) -> Self {
        Self { client: https::Client::with_roots(roots), notice: Arc::new(Once::new()) }
    }

    async fn send(&self, mut head: Parts, body: Bytes) -> Result<HttpResponse, Failure> {
        let timeout = if is_completion(&head) {
            COMPLETION_TIMEOUT
        } else {
            REQUEST_TIMEOUT + Duration::from_secs(body.len() as u64 / MIN_UPLOAD_RATE)
        };
        let url = prepare(&mut head)?;
        let unreachable = |cause| Failure::Unreachable { server: url.authority.clone(), cause };
        let request = Request::from_parts(head, Full::new(body));
        let sent = self.client.send((&url).into(), request, MAX_RESPONSE_BYTES);
        let response = tokio::time::timeout(timeout, sent)
            .await
            .map_err(|_| unreachable(format!("no response within {timeout:?}")))?
            .map_err(|error| Failure::of_connection(&url.authority, &error))?;
        let (head, body) = response.into_parts();
        let body = body.map_err(unreachable)?;
        if !head.status.is_success() {
            return Err(Failure::Refused(Refusal::parse(&head, &body)));
        }
        Ok(Response::from_parts(head, body.into()))
    }
}

impl HttpConnector for Connector {
    fn connect(&self, _options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[tonic::async_trait]
impl HttpService for Connector {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (head, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        self.send(head, body).await.map_err(|failure| {
            if !failure.is_transient() {
                return HttpError::new(HttpErrorKind::Unknown, failure);
            }
            let notice = || eprintln!("retrying a request to S3: {failure}");
            self.notice.call_once(notice);
            // This kind is retried whatever the method. All our requests are safe to repeat.
            HttpError::new(HttpErrorKind::Request, failure)
        })
    }
}

/// Whether this is a CompleteMultipartUpload request.
fn is_completion(head: &Parts) -> bool {
    let query = head.uri.query().unwrap_or_default();
    head.method == Method::POST && query.starts_with("uploadId=")
}

/// Turns a signed request with an absolute URL into one for HTTP/1.1, and returns the URL.
fn prepare(head: &mut Parts) -> Result<ServiceUrl, Failure> {
    let url = ServiceUrl::parse(&head.uri.to_string()).ok();
    let url = url.filter(|url| url.is_tls).ok_or(Failure::NotHttps)?;
    // The signature covers the host in its normal form.
    let authority = url.authority.to_ascii_lowercase();
    let host = HeaderValue::from_str(authority.strip_suffix(":443").unwrap_or(&authority));
    head.headers.insert(HOST, host.map_err(|_| Failure::NotHttps)?);
    if is_completion(head) {
        // The server must not replace an object. `object_store` offers this condition only for
        // single requests and copies, where it also adds the field after signing.
        head.headers.insert(IF_NONE_MATCH, HeaderValue::from_static("*"));
    }
    head.uri = url.target().parse().map_err(|_| Failure::NotHttps)?;
    Ok(url)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn prepared(method: Method, url: &str) -> Result<Parts, Failure> {
        let request = Request::builder().method(method).uri(url).body(());
        let (mut head, ()) = request.unwrap().into_parts();
        prepare(&mut head).map(|_| head)
    }

    #[test]
    fn a_url_without_tls_is_refused_even_on_loopback() {
        let refused = prepared(Method::GET, "http://127.0.0.1/b/k");
        assert!(matches!(refused, Err(Failure::NotHttps)));
    }

    #[test]
    fn the_host_is_sent_as_it_was_signed() {
        for (authority, host) in
            [("S3.Example:443", "s3.example"), ("s3.example:8443", "s3.example:8443"), ("[::1]:9000", "[::1]:9000")]
        {
            let head = prepared(Method::GET, &format!("https://{authority}/b/a%20b?c=d")).unwrap();
            assert_eq!(head.headers[HOST], host);
            assert_eq!(head.uri, "/b/a%20b?c=d");
        }
    }

    #[test]
    fn only_the_completion_of_an_upload_is_conditional() {
        for (method, query, expected) in [
            (Method::POST, "uploadId=1", true),
            (Method::POST, "uploads=", false),
            (Method::PUT, "partNumber=1&uploadId=1", false),
            (Method::DELETE, "uploadId=1", false),
        ] {
            let head = prepared(method, &format!("https://s3.example/b/k?{query}")).unwrap();
            assert_eq!(head.headers.contains_key(IF_NONE_MATCH), expected);
        }
    }
}
