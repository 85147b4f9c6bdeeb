//! Next hops and static routes.
use sealane_records::v1::{self, RouteLogin};
use sealane_smtp::client::PeerKind;
use std::{
    fmt,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

/// What a connection to a hop is opened to.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Endpoint {
    /// An IP address and a port.
    Tcp(SocketAddr),
    /// The absolute path of a Unix socket. Only a route of the policy can name one.
    Unix(Arc<str>),
}

impl Endpoint {
    /// Returns the IP address and port, unless this is a Unix socket.
    pub fn tcp(&self) -> Option<SocketAddr> {
        match self {
            Self::Tcp(address) => Some(*address),
            Self::Unix(_) => None,
        }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address) => address.fmt(f),
            Self::Unix(path) => write!(f, "unix:{path}"),
        }
    }
}

/// One address of one host of a destination.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Hop {
    /// Lower-case host name, or the address as text where there is no name. The identity that a
    /// certificate is compared with.
    pub host: String,
    /// What to connect to.
    pub address: Endpoint,
    /// Whether the server speaks LMTP instead of SMTP.
    pub lmtp: bool,
    /// Whether to use implicit TLS instead of STARTTLS (RFC 8314 section 3.3).
    pub implicit_tls: bool,
    /// Whether this is a dedicated implicit-TLS port for relays (`smtpsRelay`).
    pub smtps_relay: bool,
    /// Where the hop's name or address came from.
    pub source: HopSource,
    /// The credentials for AUTH. They are part of the connection's key, so that a connection is
    /// never reused for mail with another login.
    pub login: Option<Arc<RouteLogin>>,
    /// The egress settings, or `None` for the defaults. The resolver leaves this for its caller to
    /// set.
    pub egress: Option<Arc<Egress>>,
    /// The position of the hop's entry in a route that is a list. The resolver leaves this at 0 for
    /// its caller to set.
    pub entry: usize,
}

/// The policy's source settings for a connection. Receivers identify us by them, so a connection is
/// never reused for mail with other settings.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Egress {
    /// The source IP address.
    pub address: Option<IpAddr>,
    /// The host name to send in EHLO.
    pub hostname: Option<String>,
    /// A SOCKS5 proxy.
    pub proxy: Option<SocketAddr>,
}

impl Hop {
    /// Creates a hop that speaks SMTP with STARTTLS, and needs no login.
    pub fn new(host: String, address: SocketAddr, source: HopSource) -> Self {
        Self::at(host, Endpoint::Tcp(address), source)
    }

    /// Creates the hop for an LMTP server's Unix socket.
    pub(crate) fn unix_socket(path: &str) -> Self {
        let address = Endpoint::Unix(path.into());
        Self { lmtp: true, ..Self::at("localhost".to_owned(), address, HopSource::Route) }
    }

    fn at(host: String, address: Endpoint, source: HopSource) -> Self {
        Self {
            host,
            address,
            lmtp: false,
            implicit_tls: false,
            smtps_relay: false,
            source,
            login: None,
            egress: None,
            entry: 0,
        }
    }

    /// Formats the hop for logs and DSNs, as "mx.example [192.0.2.1]:25" or "unix:/run/lmtp".
    pub fn remote(&self) -> String {
        match self.address.tcp() {
            Some(address) => format!("{} [{}]:{}", self.host, address.ip(), address.port()),
            None => self.address.to_string(),
        }
    }

    /// Returns the key of this hop's DANE evidence: the host name, plus the port for an announced
    /// relay port, which has its own TLSA records.
    pub fn evidence_key(&self) -> String {
        match self.address.tcp() {
            Some(address) if self.smtps_relay && self.source == HopSource::Exchange => {
                format!("{}:{}", self.host, address.port())
            }
            _ => self.host.clone(),
        }
    }

    /// Classifies the peer as an LMTP server, a submission server, a smart host or an MX host.
    pub fn kind(&self) -> PeerKind {
        match (self.source, self.address.tcp().map(|address| address.port())) {
            _ if self.lmtp => PeerKind::Lmtp,
            (HopSource::Route, Some(465 | 587)) => PeerKind::Submission,
            (HopSource::Route, _) => PeerKind::Smarthost,
            (HopSource::Literal | HopSource::Exchange, _) => PeerKind::Exchange,
        }
    }
}

/// The origin of a hop. By default, only the operator's routes may use private addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum HopSource {
    /// A static route in the policy.
    Route,
    /// The recipient's address literal.
    Literal,
    /// An MX or SRV record in DNS.
    Exchange,
}

/// A host that the operator configured as a next hop.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct StaticRoute {
    /// Name or address, brackets allowed.
    pub host: String,
    /// The port. 0 selects the default: 25, or 465 with implicit TLS.
    pub port: u16,
    /// Whether to use implicit TLS instead of STARTTLS.
    pub implicit_tls: bool,
    /// Whether this is a dedicated implicit-TLS port for relays (`smtpsRelay`).
    pub smtps_relay: bool,
    /// Whether the host speaks LMTP instead of SMTP.
    pub lmtp: bool,
    /// The credentials for AUTH at the next hop.
    pub login: Option<Arc<RouteLogin>>,
}

impl StaticRoute {
    /// Converts an entry of a policy's route that names a host.
    pub fn of(entry: &v1::Route) -> Self {
        Self {
            host: entry.host.clone(),
            port: u16::try_from(entry.effective_port()).unwrap_or(0),
            implicit_tls: entry.implicit_tls,
            smtps_relay: entry.smtps_relay,
            lmtp: entry.lmtp,
            login: entry.login.clone().map(Arc::new),
        }
    }

    /// The port with the default filled in.
    pub fn effective_port(&self) -> u16 {
        match (self.port, self.implicit_tls) {
            (0, false) => 25,
            (0, true) => 465,
            (port, _) => port,
        }
    }
    /// The address, if the host is one: `192.0.2.1`, `[192.0.2.1]`, `[IPv6:2001:db8::1]`,
    /// `2001:db8::1`.
    pub fn address(&self) -> Option<IpAddr> {
        let host = self.host.strip_prefix('[').and_then(|h| h.strip_suffix(']')).unwrap_or(&self.host);
        let host = match host.get(..5) {
            Some(prefix) if prefix.eq_ignore_ascii_case("ipv6:") => &host[5..],
            _ => host,
        };
        host.parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_route_host_may_be_any_form_of_address() {
        for (host, ip) in [
            ("192.0.2.1", Some("192.0.2.1")),
            ("[192.0.2.1]", Some("192.0.2.1")),
            ("[IPv6:2001:db8::1]", Some("2001:db8::1")),
            ("[2001:db8::1]", Some("2001:db8::1")),
            ("2001:db8::1", Some("2001:db8::1")),
            ("mx.example", None),
            ("", None),
        ] {
            let route = StaticRoute {
                host: host.to_owned(),
                port: 0,
                implicit_tls: false,
                smtps_relay: false,
                lmtp: false,
                login: None,
            };
            assert_eq!(route.address(), ip.map(|ip| ip.parse().expect("address")), "{host}");
        }
    }

    #[test]
    fn the_default_port_follows_the_kind_of_tls() {
        let route = |port, implicit_tls| {
            StaticRoute { host: String::new(), port, implicit_tls, smtps_relay: false, lmtp: false, login: None }
                .effective_port()
        };
        assert_eq!((route(0, false), route(0, true), route(2600, true)), (25, 465, 2600));
    }
}
