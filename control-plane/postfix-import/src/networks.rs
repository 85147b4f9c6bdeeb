//! Sets of IP networks. The policy has no negation, so exclusions are computed.
use sealane_types::Network;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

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
    ["0.0.0.0/0", "::/0"]
        .into_iter()
        .filter_map(parse)
        .collect()
}

pub(crate) fn loopback() -> Vec<Network> {
    ["127.0.0.0/8", "::1"]
        .into_iter()
        .filter_map(parse)
        .collect()
}

fn covers(outer: &Network, inner: &Network) -> bool {
    outer.prefix() <= inner.prefix() && outer.contains(inner.base())
}

/// Whether both sets have the same addresses, however they are divided into networks.
pub(crate) fn are_equal(left: &[Network], right: &[Network]) -> bool {
    subtract(left, right).is_empty() && subtract(right, left).is_empty()
}

/// Returns the addresses that are in both sets.
pub(crate) fn intersect(left: &[Network], right: &[Network]) -> Vec<Network> {
    let narrower = |a: &Network, b: &Network| match (covers(a, b), covers(b, a)) {
        (true, _) => Some(*b),
        (_, true) => Some(*a),
        _ => None,
    };
    let pairs = left.iter().flat_map(|a| right.iter().map(move |b| (a, b)));
    pairs.filter_map(|(a, b)| narrower(a, b)).collect()
}

/// Returns the addresses of `networks` that are not in `excluded`.
pub(crate) fn subtract(networks: &[Network], excluded: &[Network]) -> Vec<Network> {
    let mut pending: Vec<Network> = networks.iter().rev().copied().collect();
    let mut left = Vec::new();
    while let Some(network) = pending.pop() {
        if excluded.iter().any(|hole| covers(hole, &network)) {
            continue;
        }
        if excluded.iter().any(|hole| covers(&network, hole)) {
            pending.extend(halves(&network).into_iter().flatten());
        } else {
            left.push(network);
        }
    }
    left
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
