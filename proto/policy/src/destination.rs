//! How mail leaves for a domain, and what holds where the policy says nothing.
use sealane_records::v1;

const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;

/// When to try again and when to give up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetrySchedule {
    /// After the first, second, … attempt; the last repeats.
    pub delays_ms: Vec<u64>,
    /// Give-up age.
    pub lifetime_ms: u64,
    /// Give-up age if missing or failing TLS is the cause.
    pub tls_lifetime_ms: u64,
}

impl Default for RetrySchedule {
    fn default() -> Self {
        Self {
            delays_ms: vec![
                MINUTE,
                5 * MINUTE,
                15 * MINUTE,
                30 * MINUTE,
                HOUR,
                HOUR,
                2 * HOUR,
                4 * HOUR,
            ],
            lifetime_ms: 5 * DAY,
            tls_lifetime_ms: DAY,
        }
    }
}

/// After how long a sender hears that its message still waits; 0: never.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DelayNotice {
    /// In general.
    pub after_ms: u64,
    /// If missing or failing TLS is the cause.
    pub tls_after_ms: u64,
}

impl Default for DelayNotice {
    fn default() -> Self {
        Self {
            after_ms: 4 * HOUR,
            tls_after_ms: HOUR,
        }
    }
}

/// How fast mail goes to one destination, over the whole cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Connections at once, idle ones counted.
    pub connections: u32,
    /// Before a connection is closed.
    pub messages_per_connection: u32,
    /// Messages that begin within a minute; `None`: as fast as they are taken.
    pub messages_per_minute: Option<u32>,
    /// Connections that are opened within a minute; `None`: as many as are needed.
    pub connections_per_minute: Option<u32>,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections: 20,
            messages_per_connection: 100,
            messages_per_minute: None,
            connections_per_minute: None,
        }
    }
}

/// Everything about mail for one domain, defaults filled in.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Destination {
    /// Static next hop; `None`: the domain's MX records.
    pub route: Option<v1::Route>,
    /// Level and its parameters.
    pub tls: v1::TlsRequirement,
    /// Schedule.
    pub retry: RetrySchedule,
    /// Limits.
    pub limits: Limits,
}
