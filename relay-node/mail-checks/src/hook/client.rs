//! The URL of a hook, and requests to it.
use super::HookError;
use bytes::Bytes;
use http_body_util::Full;
use hyper::{
    Request as HttpRequest, StatusCode, Uri,
    header::{HOST, HeaderName, HeaderValue},
};
use rustls::ClientConfig;
use sealane_runtime::https::{self, Route, Server};
use std::{fmt::Display, net::IpAddr, sync::Arc};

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
pub(super) struct Client {
    host: String,
    port: u16,
    authority: String,
    path: String,
    route: Route<'static>,
    https: https::Client,
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client")
            .field("authority", &self.authority)
            .finish_non_exhaustive()
    }
}

fn connection_error(e: impl Display) -> HookError {
    HookError::Connection(e.to_string())
}

impl Client {
    pub(super) fn new(url: &str, tls: Arc<ClientConfig>) -> Result<Self, String> {
        let uri = url
            .trim()
            .parse::<Uri>()
            .map_err(|e| format!("{url:?}: {e}"))?;
        let (Some(scheme), Some(authority)) = (uri.scheme_str(), uri.authority()) else {
            return Err(format!(
                "{url:?}: write http://127.0.0.1:port/path, or https://host/path"
            ));
        };
        if authority.as_str().contains('@') {
            return Err("must not contain a user name or password".to_owned());
        }
        let host = authority.host().trim_matches(['[', ']']).to_owned();
        let (route, port) = match scheme {
            "https" => (Route::Configured, 443),
            // Mail must not cross the network unencrypted (INV-1), so plain HTTP is for loopback
            // only.
            "http" if host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback()) => {
                (Route::ConfiguredPlain, 80)
            }
            "http" => {
                return Err(format!(
                    "{url:?}: mail would go there in clear: write https, or the address of this machine, 127.0.0.1"
                ));
            }
            other => return Err(format!("{other:?} is neither http nor https")),
        };
        Ok(Self {
            host,
            port: authority.port_u16().unwrap_or(port),
            authority: authority.to_string(),
            path: uri.path_and_query().map_or("/", |p| p.as_str()).to_owned(),
            route,
            https: https::Client::new(tls),
        })
    }

    pub(super) async fn post(&self, hook_request: Request) -> Result<Bytes, HookError> {
        let mut request = HttpRequest::post(&self.path).header(HOST, &self.authority);
        for (name, value) in hook_request.fields {
            request = request.header(name, value);
        }
        let request = request
            .body(Full::new(hook_request.body))
            .map_err(connection_error)?;
        let server = Server {
            host: &self.host,
            port: self.port,
            route: self.route,
        };
        let answer = self.https.send(server, request, MAX_RESPONSE_BYTES).await;
        let (head, body) = answer.map_err(connection_error)?.into_parts();
        if head.status != StatusCode::OK {
            return Err(HookError::Status(head.status.as_u16()));
        }
        body.map_err(connection_error)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn plain_http_is_allowed_only_to_loopback() {
        let roots = rustls::RootCertStore::empty();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let tls = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        let tls = Arc::new(tls);
        let client = |url: &str| Client::new(url, tls.clone());
        for (url, host, port, path) in [
            (
                "http://127.0.0.1:11333/checkv2",
                "127.0.0.1",
                11333,
                "/checkv2",
            ),
            ("http://[::1]:8080", "::1", 8080, "/"),
            (
                " https://filter.example.org/a?b \n",
                "filter.example.org",
                443,
                "/a?b",
            ),
        ] {
            let c = client(url).unwrap();
            assert_eq!(
                (c.host.as_str(), c.port, c.path.as_str()),
                (host, port, path)
            );
        }
        for (url, expected) in [
            ("http://192.0.2.1/x", "in clear"),
            ("http://filter.example.org/x", "write https"),
            ("ftp://127.0.0.1/", "neither"),
            ("127.0.0.1:11333", "write http"),
            ("https://a:b@filter.example.org/", "password"),
            ("", "\"\""),
        ] {
            let e = client(url).unwrap_err();
            assert!(e.contains(expected), "{url}: {e}");
        }
    }
}
