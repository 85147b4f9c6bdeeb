//! Ingress: from a TCP connection to a durable message.
//!
//! ```text
//!  listener ─permit, accept─▶ connection ──bytes──▶ ServerSession (sealane_smtp, no I/O)
//!     └ proxy                   │   who the client is, from those who are trusted to say it
//!                               │   ◀──actions──
//!                               ├ gatekeeper      who may send what to whom   (policy snapshot)
//!                               ├ look_up         what rules about clients and senders ask DNS
//!                               ├ login           who the client is          (sealane_sasl, no I/O)
//!                               │  └ authenticator   passwords, two at a time; slower after wrong ones
//!                               ├ content_rules   signatures and encryption that the policy demands
//!                               ├ inspection      where it is from, and what other programs say
//!                               ├ protection      signs and encrypts for domains that want it
//!                               ├ certified       requests for certified delivery
//!                               ├ relay_trace     says what we know of the message, signed
//!                               ├ intake          body: budget, chunks, hash, hops
//!                               │  ├ submitting      to the queue, in pieces or whole
//!                               │  └ shard_choice    another shard, if the first takes no mail
//!                               └ SubmitClient    durable, or not, or unknown
//! ```
//!
//! Invariants:
//! - memory is asked for before it is used: a permit before accept, budget before read;
//! - 250 after DATA is said only on the queue's word (the type `Durable`);
//! - if nobody knows whether a message is durable, the connection is closed without a reply;
//! - bodies and credentials appear in no log and no span.

mod authenticator;
mod certified;
mod client_certificates;
mod connection;
mod content_rules;
mod context;
mod gatekeeper;
mod handover;
mod header_filter;
mod header_marks;
mod header_scan;
mod inspection;
mod intake;
mod listener;
mod login;
mod long_lines;
mod look_up;
mod pace;
mod protection;
mod proxy;
mod received;
mod recipients;
mod refusals;
mod relay_trace;
mod shard_choice;
mod stream;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
mod throttle;
mod timing;
mod tls;
mod tls_refusals;
mod tokens;
mod transaction;

pub(crate) use content_rules::trust;
pub use context::IngressContext;
pub use handover::Handover;
pub(crate) use inspection::Inspector;
pub use tls::{PublicTls, public_tls};

/// Refuses certificates that are no issuers of client certificates.
pub(crate) fn check_client_ca(
    issuers: &[rustls::pki_types::CertificateDer<'static>],
) -> anyhow::Result<()> {
    client_certificates::Vouchers::new(issuers).map(drop)
}

use sealane_smtp::server::Listener;
use std::sync::Arc;
use tokio::{net::TcpListener, time::timeout};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// Serves all listeners until `stop`; then connections between transactions hear 421, the others
/// finish within the drain timeout.
pub async fn run(
    context: Arc<IngressContext>,
    listeners: Vec<(Listener, TcpListener)>,
    stop: CancellationToken,
) {
    let connections = TaskTracker::new();
    let cut = CancellationToken::new();
    let mut accepting = tokio::task::JoinSet::new();
    for (kind, socket) in listeners {
        let serving = listener::serve(
            context.clone(),
            kind,
            socket,
            connections.clone(),
            stop.clone(),
            cut.clone(),
        );
        accepting.spawn(serving);
    }
    while accepting.join_next().await.is_some() {}
    connections.close();
    if timeout(context.drain_timeout, connections.wait())
        .await
        .is_err()
    {
        tracing::warn!(
            sessions = connections.len(),
            "drain timeout: open sessions are cut off"
        );
        cut.cancel();
        connections.wait().await;
    }
}
