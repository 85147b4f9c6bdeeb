//! Destination documents: the delivery settings for a domain, and their defaults.
mod check;
pub(crate) mod index;
pub(crate) mod providers;
mod replies;
mod yaml;

pub(crate) use check::{check, limits as check_limits};
pub use yaml::level_name;
pub(crate) use yaml::{LEVELS, YamlDestination, YamlLimits};

use sealane_records::v1::{self, tls_requirement::Level};
use sealane_types::{DAY_MS, HOUR_MS};
use std::iter::once;

const MINUTE_MS: u64 = 60_000;

/// When to try again and when to give up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetrySchedule {
    /// The delays after the first, second and later attempts, in milliseconds. The last one
    /// repeats.
    pub delays_ms: Vec<u64>,
    /// The age in milliseconds at which an undelivered message bounces.
    pub lifetime_ms: u64,
    /// The same age for a message that is deferred because of missing or failing TLS.
    pub tls_lifetime_ms: u64,
}

impl Default for RetrySchedule {
    fn default() -> Self {
        Self {
            delays_ms: vec![
                MINUTE_MS,
                5 * MINUTE_MS,
                15 * MINUTE_MS,
                30 * MINUTE_MS,
                HOUR_MS,
                HOUR_MS,
                2 * HOUR_MS,
                4 * HOUR_MS,
            ],
            lifetime_ms: 5 * DAY_MS,
            tls_lifetime_ms: DAY_MS,
        }
    }
}

/// When a sender gets a delay notification (DSN) for a message that is still queued.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DelayNotice {
    /// The message's age in milliseconds; 0 means never.
    pub after_ms: u64,
    /// The same age for a message that is deferred because of missing or failing TLS.
    pub tls_after_ms: u64,
}

impl Default for DelayNotice {
    fn default() -> Self {
        Self { after_ms: 4 * HOUR_MS, tls_after_ms: HOUR_MS }
    }
}

/// Cluster-wide connection and rate limits for one destination.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Maximum concurrent connections, including idle ones.
    pub connections: u32,
    /// Maximum messages on one connection before it is closed.
    pub messages_per_connection: u32,
    /// Maximum messages started per minute. `None` means no limit.
    pub messages_per_minute: Option<u32>,
    /// Maximum new connections per minute. `None` means no limit.
    pub connections_per_minute: Option<u32>,
}

impl Default for Limits {
    fn default() -> Self {
        Self { connections: 20, messages_per_connection: 100, messages_per_minute: None, connections_per_minute: None }
    }
}

/// The effective delivery settings for one domain, with defaults filled in.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Destination {
    /// The host or socket that is tried first; `None`: the domain's MX records.
    pub route: Option<v1::Route>,
    /// The required TLS level and its parameters.
    pub tls: v1::TlsRequirement,
    /// The retry schedule.
    pub retry: RetrySchedule,
    /// The connection and rate limits.
    pub limits: Limits,
    /// The settings for each further entry of the route, if that is a list.
    pub fallbacks: Vec<Destination>,
}

impl Destination {
    /// Combines the sections of the policy that apply to a domain.
    pub fn new(
        route: Option<&v1::Route>,
        tls: Option<&v1::TlsRequirement>,
        retry: RetrySchedule,
        limits: Limits,
    ) -> Self {
        let fallbacks = route
            .iter()
            .flat_map(|route| &route.fallbacks)
            .map(|entry| Self::new(Some(entry), tls, retry.clone(), limits));
        Self {
            fallbacks: fallbacks.collect(),
            route: route.filter(|route| !route.mx).map(|route| v1::Route { fallbacks: Vec::new(), ..route.clone() }),
            tls: tls.cloned().unwrap_or_else(|| default_tls(route)),
            retry,
            limits,
        }
    }

    /// Returns the settings for each entry of the route, in the order in which they are tried.
    pub fn entries(&self) -> impl Iterator<Item = &Self> {
        once(self).chain(&self.fallbacks)
    }

    /// Whether mail goes by MX records alone, and never to a host or socket of the policy.
    pub fn is_mx_only(&self) -> bool {
        self.entries().all(|entry| entry.route.is_none())
    }

    /// Whether an entry of the route has `tenant`.
    pub fn leads_to_tenant(&self) -> bool {
        self.entries().flat_map(|entry| &entry.route).any(|route| route.to_tenant)
    }

    /// Returns the first `seal` of the route. All entries get the same content.
    pub fn seal(&self) -> Option<&str> {
        let mut domains = self.entries().flat_map(|entry| &entry.route).map(|route| route.seal.as_str());
        domains.find(|domain| !domain.is_empty())
    }

    /// Returns the path of the Unix socket that is tried first, if the route begins with one.
    pub fn socket(&self) -> Option<&str> {
        let path = self.route.as_ref()?.socket.as_str();
        (!path.is_empty()).then_some(path)
    }
}

/// Returns the TLS requirement for an entry of a route if no document sets one. Logins and
/// `smtpsRelay` default to `secure`: with the usual `encrypt`, an impostor would get the password,
/// or be taken for the partner.
fn default_tls(entry: Option<&v1::Route>) -> v1::TlsRequirement {
    let level =
        if entry.is_some_and(|r| r.login.is_some() || r.smtps_relay) { Level::Secure } else { Level::Unspecified };
    v1::TlsRequirement { level: level.into(), ..Default::default() }
}
