//! The plain HTTP server for `/metrics`, `/livez`, `/readyz`, and files that the process publishes.
use crate::blocking;
use axum::{
    Router,
    extract::State,
    http::{StatusCode, Uri},
    routing::get,
};
use prometheus_client::{encoding::text::encode, registry::Registry};
use std::sync::{Arc, Mutex};
use tokio::{net::TcpListener, sync::watch};
use tokio_util::sync::CancellationToken;

#[derive(Clone)]
struct Probes {
    registry: Arc<Mutex<Registry>>,
    ready: watch::Receiver<bool>,
    why: watch::Receiver<String>,
}

/// A callback that returns the file at a URL path, or `None` if there is none.
pub type Files = Arc<dyn Fn(&str) -> Option<Vec<u8>> + Send + Sync>;

/// Serves metrics and probes until `stop` is cancelled.
pub async fn serve(
    listener: TcpListener,
    registry: Arc<Mutex<Registry>>,
    ready: watch::Receiver<bool>,
    stop: CancellationToken,
) {
    let (_, why) = watch::channel(String::new());
    serve_with(listener, registry, ready, why, Arc::new(|_| None), stop).await;
}

/// Like [`serve`], but also serves `files` at all other paths, and adds the reason in `why` to the
/// `/readyz` response.
pub async fn serve_with(
    listener: TcpListener,
    registry: Arc<Mutex<Registry>>,
    ready: watch::Receiver<bool>,
    why: watch::Receiver<String>,
    files: Files,
    stop: CancellationToken,
) {
    let file = move |path: Uri| {
        let found = blocking::in_place(|| files(path.path()));
        std::future::ready(found.ok_or(StatusCode::NOT_FOUND))
    };
    let app = Router::new()
        .route("/metrics", get(metrics))
        .route("/livez", get(|| async { "ok\n" }))
        .route("/readyz", get(readyz))
        .fallback(get(file))
        .with_state(Probes { registry, ready, why });
    if let Err(e) = axum::serve(listener, app).with_graceful_shutdown(stop.cancelled_owned()).await {
        tracing::error!(error = %e, "HTTP server ended");
    }
}

async fn metrics(State(p): State<Probes>) -> (StatusCode, String) {
    let mut out = String::new();
    let encoded = encode(&mut out, &p.registry.lock().expect("no panic while held"));
    match encoded {
        Ok(()) => (StatusCode::OK, out),
        Err(e) => (StatusCode::INTERNAL_SERVER_ERROR, e.to_string()),
    }
}

async fn readyz(State(p): State<Probes>) -> (StatusCode, String) {
    let why = p.why.borrow();
    let reason = if why.is_empty() { String::new() } else { format!(": {}", *why) };
    if *p.ready.borrow() {
        (StatusCode::OK, format!("ready{reason}\n"))
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, format!("not ready{reason}\n"))
    }
}
