//! The transports by which mail arrives. They decide nothing about a message.
//!
//! ```text
//!  listener ─permit, accept─▶ connection ──bytes──▶ ServerSession (sealane_smtp, no I/O)
//!     └ proxy                   │   ◀──actions──
//!                               ├ tls             certificates and the handshake
//!                               ├ crate::auth     who the client is
//!                               └ crate::accept   one Transaction per message
//!  https ─permit, accept─▶ TLS ─▶ crate::ingress::web, or the answer to an ACME challenge
//!                             └▶ api ─▶ crate::auth, crate::accept
//! ```
//!
//! Invariants:
//!
//! - resources are reserved before use: a permit before accepting a connection, and memory before
//!   reading content;
//! - the reply to the content is 250 only with a `Durable` from the transaction;
//! - if it is unknown whether a message is durable, an SMTP connection is closed without a reply,
//!   and a request to the API gets 500;
//! - bodies and credentials appear in no log and no span.

pub(crate) mod acme;
mod api;
mod connection;
mod context;
mod https;
mod listener;
mod pace;
mod proxy;
mod refusals;
mod stream;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
mod tls;
mod tls_refusals;
pub(crate) mod web;

pub(crate) use api::Api;
pub use context::IngressContext;
pub(crate) use https::HttpsServer;
pub use tls::{PublicTls, public_tls};

use sealane_runtime::ports::Port;
use sealane_smtp::server::Listener;
use std::sync::Arc;
use tokio::{net::TcpListener, time::timeout};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// Serves all listeners until `stop`. Connections that are between transactions then get 421, and
/// the others may finish within the drain timeout.
pub async fn run(context: Arc<IngressContext>, listeners: Vec<(Listener, Port<TcpListener>)>, stop: CancellationToken) {
    let connections = TaskTracker::new();
    let cut = CancellationToken::new();
    let mut accepting = tokio::task::JoinSet::new();
    for (kind, port) in listeners {
        let context = context.clone();
        let connections = connections.clone();
        let stop = stop.clone();
        let cut = cut.clone();
        let serving =
            port.serve(stop.clone(), move |socket| listener::serve(context, kind, socket, connections, stop, cut));
        accepting.spawn(serving);
    }
    while accepting.join_next().await.is_some() {}
    connections.close();
    if timeout(context.drain_timeout, connections.wait()).await.is_err() {
        tracing::warn!(sessions = connections.len(), "drain timeout: open sessions are cut off");
        cut.cancel();
        connections.wait().await;
    }
}
