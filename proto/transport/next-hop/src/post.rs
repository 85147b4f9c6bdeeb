//! Posts a document, such as a TLS report, over HTTPS: with certificate verification, a timeout,
//! and no redirects.
use crate::sts::{FetchError, HTTPS, WebClient};
use http_body_util::Full;
use hyper::{
    Request, StatusCode, Uri,
    body::Bytes,
    header::{CONTENT_TYPE, HOST},
};
use std::{net::IpAddr, str::FromStr, time::Duration};
use tokio::time::timeout;

/// Timeout for the whole request, including the connection.
const POST_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum bytes of the response body, which is discarded.
const MAX_RESPONSE_BYTES: usize = 1 << 10;

/// A parsed URL of the form `https://host:port/path`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WebAddress {
    host: String,
    port: u16,
    path: String,
}

/// Why a POST failed.
#[derive(Debug, thiserror::Error)]
pub enum PostError {
    /// The URL is not a valid `https` URL.
    #[error("the URL is not of the form https://host/path")]
    Address,
    /// The connection, the TLS handshake or the certificate check failed.
    #[error(transparent)]
    Connection(#[from] FetchError),
    /// The request timed out.
    #[error("no answer within 30 s")]
    TimedOut,
    /// The status was not 2xx. Redirects are not followed.
    #[error("the web server returned status {0}")]
    Status(StatusCode),
}

impl FromStr for WebAddress {
    type Err = PostError;
    fn from_str(text: &str) -> Result<Self, PostError> {
        let uri: Uri = text.parse().map_err(|_| PostError::Address)?;
        let https = uri.scheme_str() == Some("https");
        let host = uri.host().filter(|host| https && !host.is_empty());
        let path = uri.path_and_query().map(ToString::to_string);
        Ok(Self {
            host: host.ok_or(PostError::Address)?.to_ascii_lowercase(),
            port: uri.port_u16().unwrap_or(HTTPS),
            path: path.unwrap_or_else(|| "/".to_owned()),
        })
    }
}

impl WebAddress {
    /// Returns the host name, which the caller must resolve.
    pub fn host(&self) -> &str {
        &self.host
    }

    fn authority(&self) -> String {
        match self.port {
            HTTPS => self.host.clone(),
            port => format!("{}:{port}", self.host),
        }
    }
}

impl WebClient {
    /// Posts `body` with this `media_type` to the server at one of `addresses`.
    pub async fn post(
        &self,
        to: &WebAddress,
        addresses: &[IpAddr],
        media_type: &'static str,
        body: Bytes,
    ) -> Result<(), PostError> {
        let result = timeout(POST_TIMEOUT, self.post_without_timeout(to, addresses, media_type, body));
        result.await.map_err(|_| PostError::TimedOut)?
    }

    async fn post_without_timeout(
        &self,
        to: &WebAddress,
        addresses: &[IpAddr],
        media_type: &'static str,
        body: Bytes,
    ) -> Result<(), PostError> {
        let connection_error = |e: &dyn std::fmt::Display| FetchError::Connection(format!("{}: {e}", to.host));
        let request = Request::post(&to.path)
            .header(HOST, to.authority())
            .header(CONTENT_TYPE, media_type)
            .body(Full::new(body))
            .map_err(|e| connection_error(&e))?;
        let response = self.send(&to.host, to.port, addresses, request, MAX_RESPONSE_BYTES);
        match response.await?.status() {
            status if status.is_success() => Ok(()),
            status => Err(PostError::Status(status)),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::{AddressGuard, testing::web_server};

    #[test]
    fn only_https_urls_are_accepted() {
        let parse = |text: &str| text.parse::<WebAddress>().ok();
        let address = parse("https://Reports.example:8443/v1/tls?x=1").unwrap();
        assert_eq!(address.authority(), "reports.example:8443");
        assert_eq!(address.path, "/v1/tls?x=1");
        assert_eq!(parse("https://a.example").unwrap().path, "/");
        for wrong in ["http://a.example/", "a.example", "https:///x", "mailto:a@b.example", ""] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }

    #[tokio::test]
    async fn a_post_needs_a_valid_certificate_and_a_2xx_status() {
        for (names, status, expected) in [
            ("reports.example", "201 Created", None),
            ("reports.example", "302 Found", Some("the web server returned status 302 Found")),
            ("other.example", "200 OK", Some("reports.example: invalid peer certificate")),
        ] {
            let server = web_server(names, status).await;
            let guard = AddressGuard { allow_private: true };
            let client = WebClient::new(server.roots.clone(), guard, HTTPS);
            let to = format!("https://reports.example:{}/tls", server.address.port());
            let ip = [server.address.ip()];
            let body = Bytes::from_static(b"hello");
            let posted = client.post(&to.parse().unwrap(), &ip, "text/x", body).await;
            let error = posted.err().map(|e| e.to_string()).unwrap_or_default();
            assert!(error.starts_with(expected.unwrap_or_default()), "{error}");
            assert_eq!(error.is_empty(), expected.is_none());
            let requests = server.requests.lock().unwrap();
            let right = names == "reports.example";
            assert_eq!(requests.len(), usize::from(right));
            if right {
                let request = String::from_utf8_lossy(&requests[0]).into_owned();
                assert!(request.starts_with("POST /tls HTTP/1.1\r\n"), "{request}");
                assert!(request.ends_with("\r\n\r\nhello"), "{request}");
            }
        }
    }
}
