//! The accept loop of every listener that the public or a browser reaches, and the count of each
//! client's connections.
use crate::panics::{Scope, contain};
use std::{
    collections::HashMap,
    io,
    net::{IpAddr, Ipv6Addr, SocketAddr},
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};
use tokio::{sync::Semaphore, time::sleep};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// The pause after `accept` fails, which most likely means that file descriptors have run out.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Accepts connections until `stop` is cancelled, and runs `serve` for each in one of the `tasks`.
/// Beyond `max_connections`, clients wait to be accepted. A panic ends only its own connection.
pub async fn run<S, A, F>(
    listener: &'static str,
    accept: impl Fn() -> A,
    max_connections: usize,
    tasks: &TaskTracker,
    stop: &CancellationToken,
    serve: impl Fn(S, SocketAddr) -> F,
) where
    A: Future<Output = io::Result<(S, SocketAddr)>>,
    F: Future<Output = ()> + Send + 'static,
{
    let permits = Arc::new(Semaphore::new(max_connections));
    while let Some(Ok(permit)) = stop.run_until_cancelled(permits.clone().acquire_owned()).await {
        match stop.run_until_cancelled(accept()).await {
            Some(Ok((socket, peer))) => {
                let connection = Box::pin(serve(socket, peer));
                tasks.spawn(async move {
                    let _contained = contain(Scope::Connection, connection).await;
                    drop(permit);
                });
            }
            Some(Err(error)) => {
                tracing::warn!(listener, %error, "accept failed");
                sleep(ACCEPT_BACKOFF).await;
            }
            None => break,
        }
    }
}

/// Returns the address under which a client is counted. For IPv6 that is its /64, all of which one
/// host may use (RFC 4291 section 2.5.4).
pub fn host(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(a) if !a.is_loopback() => {
            let network = u128::from(a) & !u128::from(u64::MAX);
            IpAddr::V6(Ipv6Addr::from(network))
        }
        address => address,
    }
}

/// The number of open connections per client address, and its limit.
#[derive(Debug, Clone)]
pub struct PerAddress {
    limit: usize,
    limits_loopback: bool,
    open: Arc<Mutex<HashMap<IpAddr, usize>>>,
}

/// A connection slot of one client address. Dropping it frees the slot.
#[derive(Debug)]
pub struct Slot {
    open: Arc<Mutex<HashMap<IpAddr, usize>>>,
    address: IpAddr,
}

impl PerAddress {
    /// Creates the table. `limit` must be at least 1.
    pub fn new(limit: usize) -> Self {
        Self { limit, limits_loopback: true, open: Arc::default() }
    }

    /// Like [`Self::new`], without a limit for loopback addresses.
    pub fn except_loopback(limit: usize) -> Self {
        Self { limits_loopback: false, ..Self::new(limit) }
    }

    /// Takes a connection slot for `address`, or returns `None` if it is at its limit.
    pub fn take(&self, address: IpAddr) -> Option<Slot> {
        let address = host(address);
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        let count = open.entry(address).or_default();
        if *count >= self.limit && (self.limits_loopback || !address.is_loopback()) {
            return None;
        }
        *count += 1;
        Some(Slot { open: self.open.clone(), address })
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

    #[test]
    fn slots_are_limited_per_address_and_freed_on_drop() {
        let slots = PerAddress::except_loopback(2);
        let a = "192.0.2.1".parse().unwrap();
        let b = "::ffff:192.0.2.1".parse().unwrap();
        let first = slots.take(a).unwrap();
        let _second = slots.take(b).unwrap();
        assert!(slots.take(a).is_none());
        assert!(slots.take("192.0.2.2".parse().unwrap()).is_some());
        drop(first);
        assert!(slots.take(b).is_some());
        let many: Vec<_> = (0..5).map(|_| slots.take("127.0.0.1".parse().unwrap())).collect();
        assert!(many.iter().all(Option::is_some));
        drop(many);
        assert_eq!(slots.open.lock().unwrap().len(), 1);
    }

    #[test]
    fn all_addresses_of_a_64_are_one() {
        let slots = PerAddress::except_loopback(2);
        let take = |a: &str| slots.take(a.parse().unwrap());
        let _first = take("2001:db8:0:7::1").unwrap();
        let _second = take("2001:db8:0:7:ffff:ffff:ffff:ffff").unwrap();
        assert!(take("2001:db8:0:7::3").is_none());
        assert!(take("2001:db8:0:8::1").is_some());
        let many: Vec<_> = (0..5).map(|_| take("::1")).collect();
        assert!(many.iter().all(Option::is_some));
    }
}
