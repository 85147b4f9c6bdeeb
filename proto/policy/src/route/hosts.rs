//! The hosts that routes name, and the limits that all routes to one of them share.
use crate::{Destination, Destinations, Limits, PolicySnapshot, Source};
use aws_lc_rs::digest::{SHA256, digest};
use data_encoding::HEXLOWER;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use sealane_records::v1;
use sealane_types::DomainName;
use std::{collections::BTreeMap, net::IpAddr};

/// The ASCII characters of a login that are percent-encoded in a key. Without a slash, no login
/// can look like the path of a socket.
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'%').add(b'/');
/// The maximum length of a key, in bytes. The longest login takes 3,072 when it is encoded.
const MAX_KEY_BYTES: usize = 4096;
/// The key of the entry `mx`, which names no host and has no limits.
const MX_KEY: &str = "mx:*";

/// Returns the name of what the receiver behind one entry of a route counts: its host, port and
/// login, as in `app@smtp.example:587`, or its socket, as in `unix:/run/lmtp`.
///
/// A key is printable ASCII without spaces, and never equals a domain, an address literal or a
/// provider's name. It keeps the case of the login and of the path, so it must not be lower-cased.
pub fn host_key(entry: &v1::Route) -> String {
    if entry.mx {
        return MX_KEY.to_owned();
    }
    if !entry.socket.is_empty() {
        return format!("unix:{}", entry.socket);
    }
    let host = match address(entry) {
        Some(IpAddr::V4(address)) => address.to_string(),
        Some(IpAddr::V6(address)) => format!("[{address}]"),
        None => host_name(entry),
    };
    let port = entry.effective_port();
    match &entry.login {
        None => format!("{host}:{port}"),
        Some(login) => {
            let login = utf8_percent_encode(&login.username, ESCAPED);
            format!("{login}@{host}:{port}")
        }
    }
}

/// Whether `name` has the form of a [`host_key`].
pub fn is_host_key(name: &str) -> bool {
    let has_port = |(_, port): (&str, &str)| port.parse::<u16>().is_ok();
    name.len() <= MAX_KEY_BYTES
        && name.bytes().all(|b| b.is_ascii_graphic())
        && (name.starts_with("unix:/") || name == MX_KEY || name.rsplit_once(':').is_some_and(has_port))
}

/// Returns the host of an entry if it is an IP address, bare or as an address literal.
fn address(entry: &v1::Route) -> Option<IpAddr> {
    let literal = || DomainName::parse(&entry.host).ok()?.literal();
    entry.host.parse().ok().or_else(literal)
}

fn host_name(entry: &v1::Route) -> String {
    entry.host.trim_end_matches('.').to_ascii_lowercase()
}

/// Returns the receiver whose warm-up count mail shares with other domains: the host of the first
/// entry that is no socket, or else the domain's `provider`. It has the form of a domain or of an
/// address literal. Port and login play no part, because a reputation belongs to the source address.
pub fn warm_up_receiver(destination: &Destination, provider: Option<&str>) -> Option<String> {
    let entry = destination.entries().find(|e| e.socket().is_none())?;
    let Some(route) = &entry.route else {
        return provider.map(str::to_owned);
    };
    Some(match address(route) {
        Some(IpAddr::V4(address)) => format!("[{address}]"),
        Some(IpAddr::V6(address)) => format!("[ipv6:{address}]"),
        None => host_name(route),
    })
}

/// The limits of each host that a route limits, by [`host_key`], with the route that allows the fewest connections.
#[derive(Debug, Clone, Default)]
pub struct HostLimits(BTreeMap<String, (Limits, Source)>);

impl HostLimits {
    /// Indexes all entries of the `routes`. For each field, the strictest value holds.
    pub(crate) fn new(routes: &[(Source, &v1::Route)]) -> Self {
        let mut hosts = BTreeMap::new();
        for (source, route) in routes {
            let limited = route.entries().filter_map(|entry| Some((entry, Limits::from(entry.limits.as_ref()?))));
            for (entry, limits) in limited {
                let (known, by) = hosts.entry(host_key(entry)).or_insert_with(|| (limits, source.clone()));
                if limits.connections < known.connections {
                    by.clone_from(source);
                }
                *known = strictest(*known, limits);
            }
        }
        Self(hosts)
    }
}

fn strictest(a: Limits, b: Limits) -> Limits {
    let rate = |a: Option<u32>, b: Option<u32>| a.into_iter().chain(b).min();
    Limits {
        connections: a.connections.min(b.connections),
        messages_per_connection: a.messages_per_connection.min(b.messages_per_connection),
        messages_per_minute: rate(a.messages_per_minute, b.messages_per_minute),
        connections_per_minute: rate(a.connections_per_minute, b.connections_per_minute),
    }
}

impl From<&v1::Limits> for Limits {
    fn from(limits: &v1::Limits) -> Self {
        Self {
            connections: limits.connections,
            messages_per_connection: limits.messages_per_connection,
            messages_per_minute: limits.messages_per_minute,
            connections_per_minute: limits.connections_per_minute,
        }
    }
}

impl HostLimits {
    /// Returns the limits of the host with this [`host_key`], or `None` if no route limits it.
    pub fn limits(&self, key: &str) -> Option<Limits> {
        self.0.get(key).map(|(limits, _)| *limits)
    }

    /// Whether any route has `limits`.
    pub fn are_limited(&self) -> bool {
        !self.0.is_empty()
    }
}

impl Destinations {
    /// Whether a Destination gives `domain` its limits, so that they are not merely the defaults.
    pub fn has_limits(&self, domain: &str) -> bool {
        let document = self.key_with(domain, |d| d.limits.is_some());
        document.is_some()
    }
}

impl PolicySnapshot {
    /// Returns the limits that mail for `domain` meets at the first entry of its `way`. If those of a host differ from
    /// the domain's own, also returns their source. Mere defaults do not apply at a limited host.
    pub(crate) fn first_hop_limits(&self, domain: &str, way: &Destination) -> (Limits, Option<&Source>) {
        let Some((of_host, source)) = way.route.as_ref().and_then(|entry| self.hosts().0.get(&host_key(entry))) else {
            return (way.limits, None);
        };
        if !self.destinations().has_limits(domain) {
            return (*of_host, Some(source));
        }
        let both = strictest(way.limits, *of_host);
        (both, Some(source).filter(|_| both != way.limits))
    }

    /// Returns the name under which mail for `domain` that a Flow rule has `routed` gets default
    /// limits of its own. `None` means that it counts with the domain's other mail, because a
    /// Destination gives the domain limits, or because that mail goes to the same host first.
    ///
    /// The name has the form of a domain, which every quota coordinator accepts.
    pub fn flow_quota_name(&self, domain: &str, routed: &Destination) -> Option<String> {
        if self.destinations().has_limits(domain) {
            return None;
        }
        let key = |d: &Destination| d.route.as_ref().map_or_else(|| MX_KEY.into(), host_key);
        let host = key(routed);
        if host == key(&self.destination(domain)) {
            return None;
        }
        let hash = digest(&SHA256, format!("{domain} {host}").as_bytes());
        let label = HEXLOWER.encode(&hash.as_ref()[..16]);
        Some(format!("{label}.flow.invalid"))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
