//! A public HTTPS server for static files: no authentication, only GET and HEAD, and tight limits.
use crate::{
    blocking,
    https::server::{ServerCertificate, WebServer},
    reload::{CertificateMetrics, Live},
    world::Listener,
};
use axum::{Router, body::Body};
use http::{
    HeaderValue, Method, Request, Response, StatusCode,
    header::{ALLOW, CACHE_CONTROL, CONTENT_TYPE},
};
use sealane_config::PublicCertificate;
use std::{future::ready, sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;

/// Maximum concurrent connections. Further ones wait to be accepted.
const MAX_CONNECTIONS: usize = 256;
/// Maximum lifetime of a connection, even if it is still in use.
const MAX_CONNECTION_LIFETIME: Duration = Duration::from_secs(120);

/// A file to serve, with its response metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublicFile {
    /// The file's content.
    pub bytes: Vec<u8>,
    /// Its media type.
    pub kind: &'static str,
    /// The `max-age` for caches, in seconds.
    pub fresh: u32,
}

/// A callback that returns the file at a URL path, or `None` if there is none.
pub type PublicFiles = Arc<dyn Fn(&str) -> Option<PublicFile> + Send + Sync>;

/// Loads the certificate and key. The caller must run [`Live::keep`] to pick up renewals.
pub fn load(files: &PublicCertificate, metrics: CertificateMetrics) -> anyhow::Result<Arc<Live<ServerCertificate>>> {
    ServerCertificate::load("files", files, metrics)
}

/// Serves `files` until `stop` is cancelled.
pub async fn serve(
    listener: Listener,
    certificate: Arc<Live<ServerCertificate>>,
    files: PublicFiles,
    stop: CancellationToken,
) {
    let answer = move |request: Request<Body>| ready(respond(&request, &files));
    let server = WebServer {
        router: Router::new().fallback(answer),
        tls: Some(certificate),
        max_connections: MAX_CONNECTIONS,
        max_connections_per_address: MAX_CONNECTIONS,
        max_lifetime: MAX_CONNECTION_LIFETIME,
    };
    server.run(vec![listener], stop).await;
}

fn respond<B>(request: &Request<B>, files: &PublicFiles) -> Response<Body> {
    let mut response = Response::new(Body::empty());
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        *response.status_mut() = StatusCode::METHOD_NOT_ALLOWED;
        let allowed = HeaderValue::from_static("GET, HEAD");
        response.headers_mut().insert(ALLOW, allowed);
        return response;
    }
    let Some(file) = blocking::in_place(|| files(request.uri().path())) else {
        *response.status_mut() = StatusCode::NOT_FOUND;
        return response;
    };
    let fields = response.headers_mut();
    fields.insert(CONTENT_TYPE, HeaderValue::from_static(file.kind));
    if let Ok(fresh) = HeaderValue::try_from(format!("max-age={}", file.fresh)) {
        fields.insert(CACHE_CONTROL, fresh);
    }
    *response.body_mut() = Body::from(file.bytes);
    response
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn files_are_read_and_nothing_else_is_possible() {
        let files: PublicFiles =
            Arc::new(|path| (path == "/a").then(|| PublicFile { bytes: b"x".to_vec(), kind: "text/plain", fresh: 5 }));
        let ask = |method: Method, path: &str| {
            let request = Request::builder().method(method).uri(path);
            respond(&request.body(()).unwrap(), &files)
        };
        let found = ask(Method::GET, "/a?x=1");
        assert_eq!(found.status(), StatusCode::OK);
        assert_eq!(found.headers()[CONTENT_TYPE], "text/plain");
        assert_eq!(found.headers()[CACHE_CONTROL], "max-age=5");
        assert_eq!(ask(Method::GET, "/b").status(), StatusCode::NOT_FOUND);
        let refused = ask(Method::POST, "/a");
        assert_eq!(refused.status(), StatusCode::METHOD_NOT_ALLOWED);
        assert_eq!(refused.headers()[ALLOW], "GET, HEAD");
    }
}
