//! Sets of IP networks. The policy has no negation, so exclusions are computed.
use crate::prefix_map::PrefixMap;
use sealane_types::Network;
use std::{
    collections::HashSet,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

/// Parses an address or a network. IPv6 addresses may be in square brackets.
pub(crate) fn parse(text: &str) -> Option<Network> {
    let text = text.replace(['[', ']'], "");
    match text.parse::<IpAddr>().map(|address| address.to_canonical()) {
        Ok(address) => Network::around(address, if address.is_ipv4() { 32 } else { 128 }),
        Err(_) => text.parse().ok(),
    }
}

/// Parses the key of an indexed table, which is an address or its first bytes, as in `192.0.2`
/// and `2001:db8:1`.
pub(crate) fn parse_key(key: &str) -> Option<Network> {
    match key.split('.').count() {
        _ if key.contains('/') => None,
        _ if key.contains(':') => parse(key).or_else(|| {
            // Postfix compares text, in which no group has a leading zero.
            let is_group = |group: &str| group == "0" || !group.starts_with('0');
            let bits = key.split(':').count() * 16;
            parse(&format!("{key}::/{bits}")).filter(|_| key.split(':').all(is_group))
        }),
        bytes @ 1..=4 => parse(&format!("{key}{}/{}", ".0".repeat(4 - bytes), bytes * 8)),
        _ => None,
    }
}

pub(crate) fn all() -> Vec<Network> {
    ["0.0.0.0/0", "::/0"].into_iter().filter_map(parse).collect()
}

pub(crate) fn loopback() -> Vec<Network> {
    ["127.0.0.0/8", "::1"].into_iter().filter_map(parse).collect()
}

/// Returns a network's key in a [`PrefixMap`]: its IP version, then a byte for each bit of its prefix.
pub(crate) fn prefix_key(network: &Network) -> Vec<u8> {
    let (version, bits): (u8, u128) = match network.base() {
        IpAddr::V4(base) => (4, u128::from(base.to_bits()) << 96),
        IpAddr::V6(base) => (6, base.to_bits()),
    };
    let prefix = (0..network.prefix()).map(|n| u8::from((bits << n).leading_zeros() == 0));
    std::iter::once(version).chain(prefix).collect()
}

/// A set of networks in which a look-up takes logarithmic time.
#[derive(Debug, Default)]
pub(crate) struct NetworkSet(PrefixMap<()>);

impl NetworkSet {
    fn new(networks: &[Network]) -> Self {
        Self(networks.iter().map(|n| (prefix_key(n), ())).collect())
    }

    pub(crate) fn insert_all(&mut self, networks: &[Network]) {
        for network in networks {
            self.0.insert(prefix_key(network), ());
        }
    }

    fn covers(&self, network: &Network) -> bool {
        self.0.covers(&prefix_key(network))
    }

    /// Returns the addresses of `networks` that are not in this set.
    pub(crate) fn subtract_from(&self, networks: &[Network]) -> Vec<Network> {
        let mut pending: Vec<Network> = networks.iter().rev().copied().collect();
        let mut left = Vec::new();
        while let Some(network) = pending.pop() {
            let key = prefix_key(&network);
            if self.0.covers(&key) {
                continue;
            }
            if self.0.has_within(&key) {
                pending.extend(halves(&network).into_iter().flatten());
            } else {
                left.push(network);
            }
        }
        left
    }
}

/// Whether both sets have the same addresses, however they are divided into networks.
pub(crate) fn are_equal(left: &[Network], right: &[Network]) -> bool {
    subtract(left, right).is_empty() && subtract(right, left).is_empty()
}

/// Returns the addresses that are in both sets.
pub(crate) fn intersect(left: &[Network], right: &[Network]) -> Vec<Network> {
    let in_left = NetworkSet::new(left);
    let in_right = NetworkSet::new(right);
    let from_left = left.iter().filter(|network| in_right.covers(network));
    let from_right = right.iter().filter(|network| in_left.covers(network));
    let mut seen = HashSet::new();
    let common = from_left.chain(from_right).copied();
    common.filter(|network| seen.insert(*network)).collect()
}

/// Returns the addresses of `networks` that are not in `excluded`.
pub(crate) fn subtract(networks: &[Network], excluded: &[Network]) -> Vec<Network> {
    NetworkSet::new(excluded).subtract_from(networks)
}

/// Returns the upper and the lower half of a network that has more than one address.
fn halves(network: &Network) -> [Option<Network>; 2] {
    let prefix = network.prefix();
    let upper: IpAddr = match network.base() {
        IpAddr::V4(base) => Ipv4Addr::from(u32::from(base) | (1 << 31) >> prefix).into(),
        IpAddr::V6(base) => Ipv6Addr::from(u128::from(base) | (1 << 127) >> prefix).into(),
    };
    [upper, network.base()].map(|base| Network::around(base, prefix + 1))
}
