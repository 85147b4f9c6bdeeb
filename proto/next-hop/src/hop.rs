//! Next hops and static routes.
use sealane_smtp::client::{Login, PeerKind};
use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

/// One address of one host of a destination.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Hop {
    /// Lower-case host name, or the address as text where there is no name. The identity that a
    /// certificate is compared with.
    pub host: String,
    /// The IP address and port to connect to.
    pub address: SocketAddr,
    /// Whether to use implicit TLS instead of STARTTLS (RFC 8314 section 3.3).
    pub implicit_tls: bool,
    /// Whether this is a dedicated implicit-TLS port for relays (`smtpsRelay`).
    pub smtps_relay: bool,
    /// Where the hop's name or address came from.
    pub source: HopSource,
    /// The credentials for AUTH. They are part of the connection's key, so that a connection is
    /// never reused for mail with another login.
    pub login: Option<Arc<Login>>,
    /// The egress settings, or `None` for the defaults. The resolver leaves this for its caller to
    /// set.
    pub egress: Option<Arc<Egress>>,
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
    /// Formats the hop for logs and DSNs, as "mx.example [192.0.2.1]:25".
    pub fn remote(&self) -> String {
        let (ip, port) = (self.address.ip(), self.address.port());
        format!("{} [{ip}]:{port}", self.host)
    }

    /// Returns the key of this hop's DANE evidence: the host name, plus the port for an announced
    /// relay port, which has its own TLSA records.
    pub fn evidence_key(&self) -> String {
        if self.smtps_relay && self.source == HopSource::Exchange {
            return format!("{}:{}", self.host, self.address.port());
        }
        self.host.clone()
    }

    /// Classifies the peer as a submission server, a smart host or an MX host.
    pub fn kind(&self) -> PeerKind {
        match (self.source, self.address.port()) {
            (HopSource::Route, 465 | 587) => PeerKind::Submission,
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

/// A next hop that the operator configured.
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
    /// The credentials for AUTH at the next hop.
    pub login: Option<Arc<Login>>,
}

impl StaticRoute {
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
        let host = self
            .host
            .strip_prefix('[')
            .and_then(|h| h.strip_suffix(']'))
            .unwrap_or(&self.host);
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
                login: None,
            };
            assert_eq!(
                route.address(),
                ip.map(|ip| ip.parse().expect("address")),
                "{host}"
            );
        }
    }

    #[test]
    fn the_default_port_follows_the_kind_of_tls() {
        let route = |port, implicit_tls| {
            StaticRoute {
                host: String::new(),
                port,
                implicit_tls,
                smtps_relay: false,
                login: None,
            }
            .effective_port()
        };
        assert_eq!(
            (route(0, false), route(0, true), route(2600, true)),
            (25, 465, 2600)
        );
    }
}
