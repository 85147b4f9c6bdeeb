//! IP networks in CIDR notation.
use serde::{Deserialize, Deserializer};
use std::{
    fmt,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    str::FromStr,
};

/// An IP network, such as `192.0.2.0/24` or `2001:db8::/32`. IPv4-mapped IPv6 addresses are treated
/// as IPv4.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Network {
    base: IpAddr,
    /// The prefix length in bits.
    prefix: u32,
}

impl Network {
    /// Whether `address` is in this network.
    pub fn contains(&self, address: IpAddr) -> bool {
        Self::around(address, self.prefix) == Some(*self)
    }

    /// Returns the network's first address.
    pub fn base(&self) -> IpAddr {
        self.base
    }

    /// Returns the prefix length in bits.
    pub fn prefix(&self) -> u32 {
        self.prefix
    }

    /// Returns the network of length `prefix` that contains `address`, or `None` if `prefix` is too
    /// long.
    pub fn around(address: IpAddr, prefix: u32) -> Option<Self> {
        let base = match address.to_canonical() {
            IpAddr::V4(a) => {
                let mask = u32::MAX.checked_shl(32_u32.checked_sub(prefix)?);
                Ipv4Addr::from_bits(a.to_bits() & mask.unwrap_or(0)).into()
            }
            IpAddr::V6(a) => {
                let mask = u128::MAX.checked_shl(128_u32.checked_sub(prefix)?);
                Ipv6Addr::from_bits(a.to_bits() & mask.unwrap_or(0)).into()
            }
        };
        Some(Self { base, prefix })
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.base, self.prefix)
    }
}

impl FromStr for Network {
    type Err = String;
    fn from_str(s: &str) -> Result<Self, String> {
        let malformed = || format!("{s:?} is no network: write 192.0.2.0/24 or 2001:db8::/32");
        let (base, length) = s.trim().split_once('/').ok_or_else(malformed)?;
        let base: IpAddr = base.parse().map_err(|_| malformed())?;
        let mut prefix: u32 = length.parse().map_err(|_| malformed())?;
        let canonical = base.to_canonical();
        if canonical != base {
            prefix = prefix.checked_sub(96).ok_or_else(malformed)?;
        }
        let network = Self::around(canonical, prefix).ok_or_else(malformed)?;
        if network.base != canonical {
            return Err(format!("{s:?}: the address has bits behind its prefix: write {network}"));
        }
        Ok(network)
    }
}

impl<'de> Deserialize<'de> for Network {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        let text = String::deserialize(d)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_in_a_network_by_its_prefix() {
        for (network, inside, outside) in [
            ("10.0.0.0/8", "10.255.0.1", "11.0.0.1"),
            ("192.0.2.1/32", "192.0.2.1", "192.0.2.2"),
            ("192.0.2.0/25", "::ffff:192.0.2.127", "192.0.2.128"),
            ("0.0.0.0/0", "203.0.113.7", "2001:db8::1"),
            ("::ffff:10.0.0.0/104", "10.1.1.1", "::1"),
            ("2001:db8::/32", "2001:db8:ffff::1", "2001:db9::1"),
            ("::1/128", "::1", "::2"),
            ("::/0", "2001:db8::1", "192.0.2.1"),
        ] {
            let n: Network = network.parse().unwrap();
            assert!(n.contains(inside.parse().unwrap()), "{network} {inside}");
            assert!(!n.contains(outside.parse().unwrap()), "{network} {outside}");
        }
    }

    #[test]
    fn what_is_no_network_is_refused() {
        for bad in
            ["", "10.0.0.1", "10.0.0.0/", "10.0.0.0/33", "10.0.0.1/8", "::1/64", "::/129", "a/8", "::ffff:1.2.3.4/95"]
        {
            assert!(bad.parse::<Network>().is_err(), "{bad}");
        }
        let error = "10.0.8.5/24".parse::<Network>();
        assert!(error.is_err_and(|e| e.ends_with("write 10.0.8.0/24")));
    }
}
