//! Counts the connections of each client, so that one cannot take them all.
use crate::session::lock;
use std::{
    collections::HashMap,
    net::{IpAddr, Ipv6Addr},
    sync::{Arc, Mutex},
};

type Counts = Arc<Mutex<HashMap<IpAddr, usize>>>;

/// The open connections of each IPv4 address and of each IPv6 /64.
pub(super) struct PerAddress {
    limit: usize,
    counts: Counts,
}

/// One connection's part of the count, which it gives back when it is dropped.
pub(super) struct Slot {
    client: IpAddr,
    counts: Counts,
}

impl PerAddress {
    /// `limit` must be at least 1.
    pub(super) fn new(limit: usize) -> Self {
        let counts = Counts::default();
        Self { limit, counts }
    }

    /// Returns `None` if the client has reached the limit.
    pub(super) fn take(&self, address: IpAddr) -> Option<Slot> {
        let client = match address.to_canonical() {
            IpAddr::V6(v6) => IpAddr::V6(Ipv6Addr::from_bits(v6.to_bits() & (u128::MAX << 64))),
            v4 => v4,
        };
        let mut counts = lock(&self.counts);
        let count = counts.entry(client).or_default();
        if *count >= self.limit {
            return None;
        }
        *count += 1;
        let counts = self.counts.clone();
        Some(Slot { client, counts })
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut counts = lock(&self.counts);
        if let Some(count @ 2..) = counts.remove(&self.client) {
            counts.insert(self.client, count - 1);
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_client_is_one_address_or_network_and_is_forgotten_with_its_last_connection() {
        let table = PerAddress::new(1);
        let take = |address: &str| table.take(address.parse().unwrap());
        let slots = ["192.0.2.1", "2001:db8::1", "2001:db8:0:1::1"].map(|a| take(a).unwrap());
        assert!(take("::ffff:192.0.2.1").is_none() && take("2001:db8::2").is_none());
        drop(slots);
        assert!(lock(&table.counts).is_empty());
    }
}
