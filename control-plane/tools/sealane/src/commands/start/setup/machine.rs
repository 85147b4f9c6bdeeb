//! Discovers this machine's addresses and accounts. It only reads files, and sends no network
//! traffic.
pub(crate) use sealane_dns_records::is_public;
use std::{
    fs,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    os::unix::fs::MetadataExt,
    path::Path,
};

/// Returns this machine's non-loopback addresses, with the one most likely to be reachable first.
pub(crate) fn addresses() -> Vec<IpAddr> {
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    order(
        &local_v4(&read("/proc/net/fib_trie")),
        &routes(&read("/proc/net/route")),
        &global_v6(&read("/proc/net/if_inet6")),
    )
}

pub(crate) fn public_addresses() -> Vec<IpAddr> {
    addresses().into_iter().filter(is_public).collect()
}

/// An entry of the IPv4 routing table. The default route has a mask of 0.
#[derive(Debug, PartialEq, Eq)]
struct Route {
    interface: String,
    network: u32,
    mask: u32,
    gateway: bool,
}

/// Extracts the local IPv4 addresses, except loopback, from `/proc/net/fib_trie`.
fn local_v4(trie: &str) -> Vec<Ipv4Addr> {
    let mut found: Vec<Ipv4Addr> = Vec::new();
    let mut last = None;
    for line in trie.lines().map(str::trim) {
        if let Some(address) = line.strip_prefix("|-- ") {
            last = address.parse().ok();
        } else if line.starts_with("/32 host LOCAL")
            && let Some(address) = last
            && !found.contains(&address)
            && !address.is_loopback()
        {
            found.push(address);
        }
    }
    found
}

fn routes(table: &str) -> Vec<Route> {
    let number = |field: Option<&&str>| {
        let bytes = u32::from_str_radix(field?, 16).ok()?.to_le_bytes();
        Some(u32::from_be_bytes(bytes))
    };
    let route = |line: &str| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        Some(Route {
            interface: (*fields.first()?).to_owned(),
            network: number(fields.get(1))?,
            gateway: number(fields.get(2))? != 0,
            mask: number(fields.get(7))?,
        })
    };
    table.lines().skip(1).filter_map(route).collect()
}

fn global_v6(table: &str) -> Vec<Ipv6Addr> {
    let address = |line: &str| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let bytes = u128::from_str_radix(fields.first()?, 16).ok()?;
        (*fields.get(3)? == "00").then(|| Ipv6Addr::from(bytes))
    };
    table.lines().filter_map(address).collect()
}

/// Sorts the addresses: first those on the interface with the default route, then other IPv4
/// addresses with those on other interfaces (such as container bridges) last, then IPv6.
fn order(v4: &[Ipv4Addr], routes: &[Route], v6: &[Ipv6Addr]) -> Vec<IpAddr> {
    let default_route = routes.iter().find(|r| r.mask == 0);
    let rank = |address: &Ipv4Addr| {
        let near =
            routes.iter().find(|r| !r.gateway && r.mask != 0 && u32::from(*address) & r.mask == r.network & r.mask);
        match (near, default_route) {
            (Some(near), Some(out)) if near.interface == out.interface => 0,
            (None, _) => 1,
            _ => 2,
        }
    };
    let mut v4 = v4.to_vec();
    v4.sort_by_key(rank);
    let v6 = v6.iter().copied().map(IpAddr::V6);
    v4.into_iter().map(IpAddr::V4).chain(v6).collect()
}

/// Whether this process runs as root.
pub(crate) fn is_root() -> bool {
    fs::metadata("/proc/self").is_ok_and(|me| me.uid() == 0)
}

/// Whether this process runs as the owner of `path`.
pub(crate) fn owns(path: &str) -> bool {
    let owner = |path| fs::metadata(path).map(|file| file.uid()).ok();
    owner(path).is_some_and(|uid| owner("/proc/self") == Some(uid))
}

/// Looks up an account's user id and group id in `etc/passwd` below `root`.
pub(crate) fn account(root: &Path, name: &str) -> Option<(u32, u32)> {
    find_account(&fs::read_to_string(root.join("etc/passwd")).ok()?, name)
}

/// Returns the name and the id of each entry of `/etc/passwd` or `/etc/group`.
fn entries(database: &str) -> Vec<(String, u32)> {
    let entry = |line: &str| {
        let mut fields = line.split(':');
        Some((fields.next()?.to_owned(), fields.nth(1)?.parse().ok()?))
    };
    fs::read_to_string(database).unwrap_or_default().lines().filter_map(entry).collect()
}

pub(crate) fn name_of(database: &str, id: u32) -> Option<String> {
    entries(database).into_iter().find(|entry| entry.1 == id).map(|(name, _)| name)
}

pub(super) fn id_of(database: &str, name: &str) -> Option<u32> {
    entries(database).into_iter().find(|entry| entry.0 == name).map(|(_, id)| id)
}

fn find_account(passwd: &str, name: &str) -> Option<(u32, u32)> {
    let mut accounts = passwd.lines().map(|line| line.split(':').collect::<Vec<_>>());
    let found = accounts.find(|fields| fields.first() == Some(&name))?;
    let number = |at: usize| found.get(at)?.parse().ok();
    Some((number(2)?, number(3)?))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    const TRIE: &str = "Main:
  +-- 0.0.0.0/0 3 0 5
     |-- 0.0.0.0
        /0 universe UNICAST
     +-- 172.17.0.0/16 2 0 2
        |-- 172.17.0.1
           /32 host LOCAL
     |-- 10.0.0.0
        /24 link UNICAST
     |-- 10.0.0.5
        /32 host LOCAL
Local:
     |-- 127.0.0.1
        /32 host LOCAL
     |-- 10.0.0.5
        /32 host LOCAL
     |-- 10.0.0.255
        /32 link BROADCAST
";
    const ROUTES: &str = "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT
eth0\t00000000\t0100000A\t0003\t0\t0\t0\t00000000\t0\t0\t0
docker0\t000011AC\t00000000\t0001\t0\t0\t0\t0000FFFF\t0\t0\t0
eth0\t0000000A\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0
";
    const V6: &str = "00000000000000000000000000000001 01 80 10 80       lo
20010db8000000000000000000000005 02 40 00 80     eth0
fe800000000000000000000000000005 02 40 20 80     eth0
";

    #[test]
    fn the_default_route_address_sorts_before_bridge_addresses() {
        let found = order(&local_v4(TRIE), &routes(ROUTES), &global_v6(V6));
        let shown: Vec<String> = found.iter().map(ToString::to_string).collect();
        assert_eq!(shown, ["10.0.0.5", "172.17.0.1", "2001:db8::5"]);
        assert!(order(&local_v4(""), &routes(""), &global_v6("")).is_empty());
    }

    #[test]
    fn private_shared_and_loopback_addresses_are_not_public() {
        let public = |a: &str| is_public(&a.parse().unwrap());
        for address in ["10.0.0.5", "100.64.0.1", "127.0.0.1", "fd00::1", "::1"] {
            assert!(!public(address), "{address}");
        }
        for address in ["203.0.113.1", "100.128.0.1", "2001:db8::5"] {
            assert!(public(address), "{address}");
        }
    }

    #[test]
    fn accounts_are_found_by_their_whole_name() {
        let passwd = "root:x:0:0::/root:/bin/sh\nsealane-relay:x:998:997::/:/bin/false\n";
        assert_eq!(find_account(passwd, "sealane-relay"), Some((998, 997)));
        assert_eq!(find_account(passwd, "sealane"), None);
    }
}
