//! The URL of a directory server.
use crate::yaml::names::stored_domain;
use sealane_types::DomainName;
use std::{
    fmt,
    net::{IpAddr, Ipv6Addr},
    str::FromStr,
};

const LDAP_PORT: u16 = 389;
const LDAPS_PORT: u16 = 636;

/// A server of a directory. Every connection to it uses TLS.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct DirectoryServer {
    /// The name or address that the server's certificate must match, without brackets.
    pub host: String,
    /// The TCP port.
    pub port: u16,
    /// Whether TLS begins with the first byte. Otherwise it begins after StartTLS.
    pub implicit_tls: bool,
}

impl FromStr for DirectoryServer {
    type Err = String;

    /// Parses `ldaps://host[:port]` or `ldap://host[:port]`.
    fn from_str(url: &str) -> Result<Self, String> {
        // The URL is not quoted, because it may have been written with a password.
        let wrong = || {
            "write ldaps://HOST[:PORT], or ldap://HOST[:PORT] for StartTLS, and several as a list"
                .to_owned()
        };
        let (scheme, rest) = url.split_once("://").ok_or_else(wrong)?;
        let (implicit_tls, default_port) = match scheme.to_ascii_lowercase().as_str() {
            "ldaps" => (true, LDAPS_PORT),
            "ldap" => (false, LDAP_PORT),
            _ => return Err(wrong()),
        };
        let authority = rest.strip_suffix('/').unwrap_or(rest);
        let (host, port) = match authority.rsplit_once(':') {
            Some((host, port)) if !port.ends_with(']') => {
                let port = port.parse().ok().filter(|port| *port != 0);
                (host, port.ok_or_else(wrong)?)
            }
            _ => (authority, default_port),
        };
        let host = match host.strip_prefix('[').and_then(|h| h.strip_suffix(']')) {
            Some(address) => address.parse::<Ipv6Addr>().ok().map(|a| a.to_string()),
            None => {
                let name = stored_domain(host).ok();
                let name = name.and_then(|name| DomainName::parse(&name).ok());
                name.map(|name| name.to_string())
            }
        };
        Ok(Self {
            host: host.ok_or_else(wrong)?,
            port,
            implicit_tls,
        })
    }
}

impl fmt::Display for DirectoryServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.implicit_tls { "ldaps" } else { "ldap" };
        match self.host.parse() {
            Ok(IpAddr::V6(address)) => write!(f, "{scheme}://[{address}]:{}", self.port),
            _ => write!(f, "{scheme}://{}:{}", self.host, self.port),
        }
    }
}
