//! A public HTTPS server for static files: no authentication, only GET and HEAD, and tight limits.
use crate::{
    blocking,
    pem::{self, PemFile},
    reload::{CertificateMetrics, Certified, Live},
    world::{Listener, Socket},
};
use axum::body::Body;
use http::{
    HeaderValue, Method, Request, Response, StatusCode,
    header::{ALLOW, CACHE_CONTROL, CONTENT_TYPE},
};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use rustls::{ServerConfig, sign::SingleCertAndKey};
use std::{convert::Infallible, path::PathBuf, sync::Arc, time::Duration};
use tokio::{sync::Semaphore, time::timeout};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

/// The label of the server's certificate in metrics and logs.
const NAME: &str = "files";
/// Maximum concurrent connections. Further ones wait to be accepted.
const MAX_CONNECTIONS: usize = 256;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for receiving a request's header.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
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

/// The server's TLS configuration, and the expiry time of its certificate.
#[derive(Debug)]
pub struct PublicIdentity {
    config: Arc<ServerConfig>,
    ends: i64,
}

impl Certified for PublicIdentity {
    fn ends(&self) -> Vec<(&'static str, i64)> {
        vec![(NAME, self.ends)]
    }
}

/// Loads the certificate and key. The caller must run [`Live::keep`] to pick up renewals.
pub fn load(
    certificate: PathBuf,
    key: PathBuf,
    figures: CertificateMetrics,
) -> anyhow::Result<Arc<Live<PublicIdentity>>> {
    Live::load(NAME, vec![certificate, key], figures, |files, _| {
        let [certificate, key] = files else {
            anyhow::bail!("a certificate and its key are two files");
        };
        build_identity(certificate, key)
    })
}

fn build_identity(certificate: &PemFile, key: &PemFile) -> anyhow::Result<PublicIdentity> {
    let own = certificate.with_key(key)?;
    let first = certificate.certificates()?;
    let ends = first.first().map(pem::validity).transpose()?;
    let mut config = ServerConfig::builder_with_provider(crate::identity::provider())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(own)));
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(PublicIdentity {
        config: Arc::new(config),
        ends: ends.map_or(0, |(_, end)| end),
    })
}

/// Serves `files` until `stop` is cancelled.
pub async fn serve(
    listener: Listener,
    identity: Arc<Live<PublicIdentity>>,
    files: PublicFiles,
    stop: CancellationToken,
) {
    let slots = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    loop {
        let accepted = tokio::select! {
            slot = slots.clone().acquire_owned() => match slot {
                Ok(slot) => tokio::select! {
                    accepted = listener.accept() => accepted.map(|(socket, _)| (socket, slot)),
                    () = stop.cancelled() => return,
                },
                Err(_) => return,
            },
            () = stop.cancelled() => return,
        };
        let (socket, slot) = match accepted {
            Ok(accepted) => accepted,
            Err(e) => {
                tracing::warn!(error = %e, "accept failed");
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let (tls, files, stop) = (
            identity.current().config.clone(),
            files.clone(),
            stop.clone(),
        );
        tokio::spawn(async move {
            let _slot = slot;
            let served = timeout(
                MAX_CONNECTION_LIFETIME,
                serve_connection(socket, tls, files),
            );
            // Timeouts and disconnects of anonymous clients are not worth logging.
            let _ended = stop.run_until_cancelled(served).await;
        });
    }
}

async fn serve_connection(socket: Socket, tls: Arc<ServerConfig>, files: PublicFiles) {
    let handshake = timeout(HANDSHAKE_TIMEOUT, TlsAcceptor::from(tls).accept(socket));
    let Ok(Ok(stream)) = handshake.await else {
        return;
    };
    let answer = service_fn(move |request: Request<Incoming>| {
        let response = respond(&request, &files);
        async move { Ok::<_, Infallible>(response) }
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .serve_connection(TokioIo::new(stream), answer);
    if let Err(e) = connection.await {
        tracing::debug!(error = %e, "a reader of public files went away");
    }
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
        let files: PublicFiles = Arc::new(|path| {
            (path == "/a").then(|| PublicFile {
                bytes: b"x".to_vec(),
                kind: "text/plain",
                fresh: 5,
            })
        });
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
