//! An SMTP listener, with its total and per-address connection limits.
use super::{connection::Connection, context::IngressContext, proxy};
use crate::metrics::{IngressMetrics, Refusal};
use sealane_runtime::accept::{self, PerAddress};
use sealane_smtp::server::{Listener, ServerConfig};
use std::{io, net::SocketAddr, pin::pin, sync::Arc, time::Duration};
use tokio::{
    io::AsyncWriteExt,
    net::{TcpListener, TcpStream},
    time::timeout,
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// The only reply, sent in plaintext, to a client whose address has too many connections.
const TOO_MANY: &[u8] = b"421 4.7.0 Too many connections from your address\r\n";
/// The timeout for writing `TOO_MANY`. It is short, because a new socket has buffer space for it.
const REJECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Accepts connections until `stop` is cancelled. Open connections then finish by themselves,
/// unless `cut` is cancelled, which drops them at once.
pub(super) async fn serve(
    context: Arc<IngressContext>,
    kind: Listener,
    socket: TcpListener,
    connections: TaskTracker,
    stop: CancellationToken,
    cut: CancellationToken,
) {
    let config = context.session_config(kind);
    let per_address = PerAddress::except_loopback(context.max_per_address);
    log_listening(kind.as_str(), &socket);
    // After a panic the client gets no reply: its message may be in the queue (INV-5).
    let serve = |tcp, peer| {
        let task = ConnectionTask {
            context: context.clone(),
            kind,
            config: config.clone(),
            per_address: per_address.clone(),
            stop: stop.clone(),
        };
        let cut = cut.clone();
        async move {
            cut.run_until_cancelled(pin!(task.take(tcp, peer))).await;
        }
    };
    let next = || next_client(&socket);
    let max = context.max_connections;
    accept::run(kind.as_str(), next, max, &connections, &stop, serve).await;
}

pub(super) fn log_listening(listener: &'static str, socket: &TcpListener) {
    let address = socket.local_addr();
    let address = address.map_or_else(|e| e.to_string(), |a| a.to_string());
    tracing::info!(listener, %address, "listening");
}

pub(super) async fn next_client(socket: &TcpListener) -> io::Result<(TcpStream, SocketAddr)> {
    let (tcp, peer) = socket.accept().await?;
    let _ = tcp.set_nodelay(true);
    Ok((tcp, peer))
}

/// The context for serving one accepted connection.
struct ConnectionTask {
    context: Arc<IngressContext>,
    kind: Listener,
    config: Arc<ServerConfig>,
    per_address: PerAddress,
    stop: CancellationToken,
}

impl ConnectionTask {
    /// Serves a connection to its end: reads any PROXY header, applies the per-address limit and
    /// runs the SMTP session.
    async fn take(self, mut tcp: TcpStream, from: SocketAddr) {
        let metrics = &self.context.metrics;
        let listener = self.kind.as_str();
        let is_proxy = self.context.is_proxy(self.kind, from.ip());
        let peer = if is_proxy {
            match proxy::client(&mut tcp, from).await {
                Ok(client) => client,
                Err(proxy::NoClient::Silent) => return,
                Err(e) => {
                    metrics.refused(listener, Refusal::Proxy);
                    tracing::info!(proxy = %from, listener, error = %e, "connection closed: no valid PROXY header");
                    return;
                }
            }
        } else {
            from
        };
        // If the proxy announced no client, its own address must not be used to identify one.
        let hidden = (is_proxy || self.context.ignores_addresses()) && peer == from;
        let Some(_slot) = self.per_address.take(peer.ip()) else {
            metrics.refused(listener, Refusal::Connections);
            if !self.kind.is_implicit_tls() {
                reject(tcp).await;
            }
            return;
        };
        let _open = OpenSession::count(metrics, listener);
        let connection =
            Connection::new(self.context.clone(), self.kind, self.config.clone(), peer, hidden, self.stop.clone());
        Box::pin(connection.run(tcp)).await;
    }
}

async fn reject(mut tcp: TcpStream) {
    let _ = timeout(REJECT_TIMEOUT, tcp.write_all(TOO_MANY)).await;
}

/// A guard that counts a session as open in the metrics until it is dropped.
struct OpenSession<'a>(&'a IngressMetrics, &'static str);

impl<'a> OpenSession<'a> {
    fn count(metrics: &'a IngressMetrics, listener: &'static str) -> Self {
        metrics.opened(listener);
        Self(metrics, listener)
    }
}

impl Drop for OpenSession<'_> {
    fn drop(&mut self) {
        self.0.closed(self.1);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use tokio::io::AsyncReadExt;

    #[tokio::test]
    async fn a_client_over_the_per_address_limit_gets_421() {
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let connecting = TcpStream::connect(socket.local_addr().unwrap());
        let (client, accepted) = tokio::join!(connecting, socket.accept());
        reject(accepted.unwrap().0).await;
        let mut received = Vec::new();
        client.unwrap().read_to_end(&mut received).await.unwrap();
        assert_eq!(received, TOO_MANY);
    }
}
