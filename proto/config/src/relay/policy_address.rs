//! The socket of a policy service.
use sealane_types::{DomainName, MilterAddress};
use std::{net::IpAddr, str::FromStr};

const EXPECTED: &str = "write unix:/absolute/path, inet:127.0.0.1:PORT or, for a policy service on \
    another machine, tls:HOST:PORT";

/// A socket to which addresses do not cross the network in the clear (INV-1).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PolicyAddress {
    /// A socket on this machine, written as that of a milter.
    Local(MilterAddress),
    /// `tls:HOST:PORT`, with implicit TLS. The host is a name, or an address without brackets.
    Tls(String, u16),
}

impl FromStr for PolicyAddress {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let Some(rest) = text.trim().strip_prefix("tls:") else {
            return text.parse().map(Self::Local).map_err(|_| EXPECTED);
        };
        let (host, port) = rest.trim_start_matches('/').rsplit_once(':').ok_or(EXPECTED)?;
        let port = port.parse().ok().filter(|port| *port > 0).ok_or(EXPECTED)?;
        let host = match host.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(ip) => ip.to_string(),
            Err(_) => DomainName::parse(host).map_err(|_| EXPECTED)?.as_str().to_owned(),
        };
        Ok(Self::Tls(host, port))
    }
}
