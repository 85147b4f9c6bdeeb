//! The accept loop of a listener, which enforces the total and the per-address connection limits.
use super::{connection::Connection, context::IngressContext, proxy};
use crate::{
    auth::throttle::host,
    metrics::{IngressMetrics, Refusal},
};
use sealane_runtime::panics::{Scope, contain};
use sealane_smtp::server::{Listener, ServerConfig};
use std::{
    collections::HashMap,
    net::{IpAddr, SocketAddr},
    pin::pin,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};
use tokio::{
    io::AsyncWriteExt,
    net::{TcpListener, TcpStream},
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{sleep, timeout},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// The pause after `accept` fails, which most likely means that file descriptors have run out.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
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
    let permits = Arc::new(Semaphore::new(context.max_connections));
    let per_address = PerAddress::new(context.max_per_address);
    log_listening(kind.as_str(), &socket);
    while let Some((tcp, peer, permit)) = accept(kind.as_str(), &socket, &permits, &stop).await {
        let task = ConnectionTask {
            context: context.clone(),
            kind,
            config: config.clone(),
            per_address: per_address.clone(),
            stop: stop.clone(),
        };
        let cut = cut.clone();
        connections.spawn(async move {
            // After a panic the client gets no reply: its message may be in the queue (INV-5).
            let task = pin!(task.take(tcp, peer));
            cut.run_until_cancelled(contain(Scope::Connection, task))
                .await;
            drop(permit);
        });
    }
}

pub(super) fn log_listening(listener: &'static str, socket: &TcpListener) {
    let address = socket.local_addr();
    let address = address.map_or_else(|e| e.to_string(), |a| a.to_string());
    tracing::info!(listener, %address, "listening");
}

/// Takes one of the `permits`, and then accepts a connection. Returns `None` once `stop` is
/// cancelled.
pub(super) async fn accept(
    listener: &'static str,
    socket: &TcpListener,
    permits: &Arc<Semaphore>,
    stop: &CancellationToken,
) -> Option<(TcpStream, SocketAddr, OwnedSemaphorePermit)> {
    let permit = stop.run_until_cancelled(permits.clone().acquire_owned());
    let permit = permit.await?.ok()?;
    loop {
        match stop.run_until_cancelled(socket.accept()).await? {
            Ok((tcp, peer)) => {
                let _ = tcp.set_nodelay(true);
                return Some((tcp, peer, permit));
            }
            Err(e) => {
                tracing::warn!(listener, error = %e, "accept failed");
                sleep(ACCEPT_BACKOFF).await;
            }
        }
    }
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
        let (metrics, listener) = (&self.context.metrics, self.kind.as_str());
        let peer = if self.context.is_proxy(from.ip()) {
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
        let hidden = self.context.is_proxy(from.ip()) && peer == from;
        let Some(_slot) = self.per_address.take(peer.ip()) else {
            metrics.refused(listener, Refusal::Connections);
            if !self.kind.is_implicit_tls() {
                reject(tcp).await;
            }
            return;
        };
        let _open = OpenSession::count(metrics, listener);
        let connection = Connection::new(
            self.context.clone(),
            self.kind,
            self.config.clone(),
            peer,
            hidden,
            self.stop.clone(),
        );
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

/// The number of open connections per client address, and its limit.
#[derive(Debug, Clone)]
pub(super) struct PerAddress {
    limit: usize,
    open: Arc<Mutex<HashMap<IpAddr, usize>>>,
}

/// A connection slot of one client address. Dropping it frees the slot.
#[derive(Debug)]
pub(super) struct Slot {
    open: Arc<Mutex<HashMap<IpAddr, usize>>>,
    address: IpAddr,
}

impl PerAddress {
    pub(super) fn new(limit: usize) -> Self {
        Self {
            limit,
            open: Arc::default(),
        }
    }

    /// Takes a connection slot for `address`, or returns `None` if it is at its limit. Loopback
    /// addresses have no limit.
    pub(super) fn take(&self, address: IpAddr) -> Option<Slot> {
        let address = host(address);
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        let count = open.entry(address).or_default();
        if *count >= self.limit && !address.is_loopback() {
            return None;
        }
        *count += 1;
        Some(Slot {
            open: self.open.clone(),
            address,
        })
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(count) = open.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                open.remove(&self.address);
            }
        }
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

    #[test]
    fn slots_are_limited_per_address_and_freed_on_drop() {
        let slots = PerAddress::new(2);
        let (a, b) = (
            "192.0.2.1".parse().unwrap(),
            "::ffff:192.0.2.1".parse().unwrap(),
        );
        let first = slots.take(a).unwrap();
        let _second = slots.take(b).unwrap();
        assert!(slots.take(a).is_none());
        assert!(slots.take("192.0.2.2".parse().unwrap()).is_some());
        drop(first);
        assert!(slots.take(b).is_some());
        let many: Vec<_> = (0..5)
            .map(|_| slots.take("127.0.0.1".parse().unwrap()))
            .collect();
        assert!(many.iter().all(Option::is_some));
        drop(many);
        assert_eq!(slots.open.lock().unwrap().len(), 1);
    }

    #[test]
    fn all_addresses_of_a_64_are_one() {
        let slots = PerAddress::new(2);
        let take = |a: &str| slots.take(a.parse().unwrap());
        let _first = take("2001:db8:0:7::1").unwrap();
        let _second = take("2001:db8:0:7:ffff:ffff:ffff:ffff").unwrap();
        assert!(take("2001:db8:0:7::3").is_none());
        assert!(take("2001:db8:0:8::1").is_some());
        let many: Vec<_> = (0..5).map(|_| take("::1")).collect();
        assert!(many.iter().all(Option::is_some));
    }
}
