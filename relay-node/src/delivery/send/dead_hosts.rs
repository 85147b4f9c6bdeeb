//! Addresses that timed out recently, so that not every message waits for the same timeout. No I/O.
//!
//! ```text
//!  full timeout ──▶ dead: not dialled ──▶ suspect: dialled last ──▶ forgotten
//!                   slow, while another address was left ──▲
//! ```
//!
//! Only timeouts count. A host that refuses a connection costs no time, and is used again as soon
//! as it is back. Neither does a timeout count if another connection to the address opened
//! meanwhile: one stalled connection must not defer all mail for a busy host.
use crate::{
    queue::lease::HopFailure,
    resolve::{Egress, Endpoint, Hop},
};
use moka::sync::Cache;
use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::time::Instant;

/// An address counts as dead for as long as its timeout took, between `MIN_DEAD` and `MAX_DEAD`.
/// The upper bound is the default of Postfix's `minimal_backoff_time`.
const MIN_DEAD: Duration = Duration::from_secs(30);
const MAX_DEAD: Duration = Duration::from_secs(300);
/// How long an address is suspect.
const SUSPECT_PERIOD: Duration = Duration::from_secs(300);
/// The maximum number of addresses in the table. When it is full, further ones are not recorded.
const MAX_ENTRIES: usize = 10_000;

/// What is known of an address, with the failure to report if it is not dialled.
#[derive(Debug, PartialEq)]
pub(crate) enum Health {
    Good,
    /// Dial it only when no other address is left.
    Suspect(HopFailure),
    /// Do not dial it.
    Dead(HopFailure),
}

/// The table of addresses that timed out, which all attempts of a relay node share.
#[derive(Debug)]
pub(crate) struct DeadHosts {
    table: Mutex<HashMap<Key, Entry>>,
    /// When each address last responded to a new connection.
    responded: Cache<Key, Instant>,
    /// When the table was last cleared.
    cleared: Mutex<Option<Instant>>,
}

impl Default for DeadHosts {
    fn default() -> Self {
        let responded = Cache::builder().max_capacity(MAX_ENTRIES as u64);
        Self {
            table: Mutex::default(),
            responded: responded.time_to_live(2 * MAX_DEAD).build(),
            cleared: Mutex::default(),
        }
    }
}

/// The key of the table. It omits the host name, because many domains have their own names for one
/// server. It includes the TLS mode and the egress, because a host may time out only for one source
/// address, or because a route has the wrong TLS mode.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Key {
    address: Endpoint,
    implicit_tls: bool,
    egress: Option<Arc<Egress>>,
}

impl Key {
    fn of(hop: &Hop) -> Self {
        Self { address: hop.address.clone(), implicit_tls: hop.implicit_tls, egress: hop.egress.clone() }
    }
}

#[derive(Debug)]
struct Entry {
    failure: HopFailure,
    /// The end of the dead period. The address is then suspect for [`SUSPECT_PERIOD`].
    dead_until: Instant,
}

impl Entry {
    fn is_expired(&self, now: Instant) -> bool {
        now >= self.dead_until + SUSPECT_PERIOD
    }
}

impl DeadHosts {
    fn lock(&self) -> MutexGuard<'_, HashMap<Key, Entry>> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn health(&self, hop: &Hop, now: Instant) -> Health {
        let table = self.lock();
        let Some(entry) = table.get(&Key::of(hop)).filter(|e| !e.is_expired(now)) else {
            return Health::Good;
        };
        let failure = entry.failure.clone().at(&hop.remote());
        if now < entry.dead_until {
            Health::Dead(considered_dead(failure, entry.dead_until - now))
        } else {
            Health::Suspect(failure)
        }
    }

    /// Notes an address that timed out after `waited`. Returns the failure, which says so if the
    /// address is dead now.
    pub(crate) fn mark_dead(&self, hop: &Hop, failure: HopFailure, waited: Duration, now: Instant) -> HopFailure {
        let responded = self.responded.get(&Key::of(hop));
        let cleared = *self.cleared.lock().unwrap_or_else(PoisonError::into_inner);
        let is_meanwhile = |at: Instant| now.saturating_duration_since(at) < waited;
        if responded.max(cleared).is_some_and(is_meanwhile) {
            return failure;
        }
        let duration = waited.clamp(MIN_DEAD, MAX_DEAD);
        self.insert(hop, &failure, now + duration, now);
        considered_dead(failure, duration)
    }

    /// Notes an address that was given up for another one before its full timeout.
    pub(crate) fn mark_suspect(&self, hop: &Hop, failure: &HopFailure, now: Instant) {
        self.insert(hop, failure, now, now);
    }

    /// Notes that an address responded.
    pub(crate) fn mark_alive(&self, hop: &Hop, now: Instant) {
        let key = Key::of(hop);
        self.lock().remove(&key);
        self.responded.insert(key, now);
    }

    /// Forgets all addresses, because they may have been repaired. The timeout of a connection that
    /// is already waiting will not count either.
    pub(crate) fn clear(&self, now: Instant) {
        *self.cleared.lock().unwrap_or_else(PoisonError::into_inner) = Some(now);
        self.lock().clear();
    }

    fn insert(&self, hop: &Hop, failure: &HopFailure, dead_until: Instant, now: Instant) {
        let mut table = self.lock();
        if table.len() >= MAX_ENTRIES {
            table.retain(|_, entry| !entry.is_expired(now));
        }
        let key = Key::of(hop);
        let wanted = match table.get(&key) {
            Some(known) => known.dead_until < dead_until,
            None => table.len() < MAX_ENTRIES,
        };
        if wanted {
            let failure = failure.clone();
            table.insert(key, Entry { failure, dead_until });
        }
    }
}

fn considered_dead(mut failure: HopFailure, duration: Duration) -> HopFailure {
    let seconds = duration.as_secs().max(1);
    let why = &failure.reply.text;
    failure.reply.text = format!("host considered dead for {seconds} s: {why}");
    failure
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resolve::HopSource;

    const SECOND: Duration = Duration::from_secs(1);

    fn hop(port: u16) -> Hop {
        let address = std::net::SocketAddr::from(([192, 0, 2, 1], port));
        Hop::new("mx.example".into(), address, HopSource::Exchange)
    }

    fn timeout() -> HopFailure {
        HopFailure::own((4, 4, 1), "connection timed out")
    }

    #[test]
    fn an_address_is_dead_as_long_as_it_made_us_wait_then_suspect_then_forgotten() {
        for (waited, dead) in [(1, 30), (120, 120), (900, 300)] {
            let hosts = DeadHosts::default();
            let start = Instant::now();
            let failure = hosts.mark_dead(&hop(25), timeout(), waited * SECOND, start);
            let text = format!("host considered dead for {dead} s: connection timed out");
            assert_eq!(failure.reply.text, text);
            // Marking the address as suspect does not shorten its dead period.
            hosts.mark_suspect(&hop(25), &timeout(), start + SECOND);
            let after = |seconds: u32| hosts.health(&hop(25), start + seconds * SECOND);
            assert!(matches!(after(dead - 1), Health::Dead(_)));
            assert!(matches!(after(dead), Health::Suspect(_)));
            assert!(matches!(after(dead + 299), Health::Suspect(_)));
            assert_eq!(after(dead + 300), Health::Good);
        }
    }

    #[test]
    fn a_response_or_a_corrected_route_ends_it_and_another_name_does_not() {
        let hosts = DeadHosts::default();
        let now = Instant::now();
        hosts.mark_dead(&hop(465), timeout(), SECOND, now);
        let mut renamed = hop(465);
        let mut corrected = hop(465);
        renamed.host = "mx.other.example".into();
        corrected.implicit_tls = true;
        assert!(matches!(hosts.health(&renamed, now), Health::Dead(_)));
        assert_eq!(hosts.health(&corrected, now), Health::Good);
        hosts.mark_alive(&renamed, now);
        assert_eq!(hosts.health(&hop(465), now), Health::Good);
    }

    #[test]
    fn an_address_that_responded_to_another_connection_meanwhile_is_not_dead() {
        let hosts = DeadHosts::default();
        let start = Instant::now();
        hosts.mark_alive(&hop(25), start);
        let now = start + 100 * SECOND;
        let failure = hosts.mark_dead(&hop(25), timeout(), 300 * SECOND, now);
        assert_eq!(failure, timeout());
        assert_eq!(hosts.health(&hop(25), now), Health::Good);
        hosts.mark_dead(&hop(25), timeout(), 30 * SECOND, now);
        assert!(matches!(hosts.health(&hop(25), now), Health::Dead(_)));
    }

    #[test]
    fn after_clearing_only_the_timeout_of_a_later_connection_counts() {
        let hosts = DeadHosts::default();
        let start = Instant::now();
        hosts.mark_dead(&hop(25), timeout(), SECOND, start);
        hosts.mark_suspect(&hop(26), &timeout(), start);
        hosts.clear(start);
        let now = start + 10 * SECOND;
        hosts.mark_dead(&hop(25), timeout(), 300 * SECOND, now);
        assert_eq!(hosts.health(&hop(25), now), Health::Good);
        assert_eq!(hosts.health(&hop(26), now), Health::Good);
        hosts.mark_dead(&hop(25), timeout(), 5 * SECOND, now);
        assert!(matches!(hosts.health(&hop(25), now), Health::Dead(_)));
    }

    #[test]
    fn the_table_is_bounded_and_expired_entries_make_room() {
        let hosts = DeadHosts::default();
        let now = Instant::now();
        for port in 0..10_010 {
            hosts.mark_suspect(&hop(port), &timeout(), now);
        }
        assert_eq!(hosts.lock().len(), MAX_ENTRIES);
        hosts.mark_suspect(&hop(20_000), &timeout(), now + SUSPECT_PERIOD);
        assert_eq!(hosts.lock().len(), 1);
    }
}
