//! Unresponsive hosts that delivery attempts are currently waiting for, as reported by relays. This
//! is kept in memory only.
//!
//! They are kept apart from the scheduler, which forgets a destination whenever the lease of its
//! only message is renewed.
use std::collections::HashMap;

/// How long a stall report stays valid, in milliseconds. A relay repeats it every ten seconds.
const LIFETIME_MS: u64 = 25_000;
/// The maximum number of destinations. Reports of further ones are dropped.
const MAX_DESTINATIONS: usize = 10_000;

#[derive(Debug, Default)]
pub(super) struct Stalls {
    /// For each destination, when its report expires and what it says.
    reports: HashMap<String, (u64, String)>,
    /// When expired reports are removed next.
    next_sweep_ms: u64,
}

impl Stalls {
    pub(super) fn insert(&mut self, destination: &str, text: String, now_ms: u64) {
        if now_ms >= self.next_sweep_ms {
            self.reports.retain(|_, (expires_ms, _)| now_ms < *expires_ms);
            self.next_sweep_ms = now_ms + LIFETIME_MS;
        }
        if self.reports.len() < MAX_DESTINATIONS || self.reports.contains_key(destination) {
            let report = (now_ms + LIFETIME_MS, text);
            self.reports.insert(destination.to_owned(), report);
        }
    }

    pub(super) fn get(&self, destination: &str, now_ms: u64) -> Option<&str> {
        let (expires_ms, text) = self.reports.get(destination)?;
        (now_ms < *expires_ms).then_some(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_expire_and_their_number_is_bounded() {
        let mut stalls = Stalls::default();
        for n in 0..=MAX_DESTINATIONS {
            stalls.insert(&format!("d{n}"), "silent".into(), 0);
        }
        assert_eq!(stalls.reports.len(), MAX_DESTINATIONS);
        stalls.insert("d1", "still silent".into(), 10_000);
        assert_eq!(stalls.get("d0", LIFETIME_MS - 1), Some("silent"));
        assert_eq!(stalls.get("d0", LIFETIME_MS), None);
        assert_eq!(stalls.get("d1", LIFETIME_MS), Some("still silent"));
        stalls.insert("new", "silent".into(), LIFETIME_MS);
        assert_eq!(stalls.reports.len(), 2);
    }
}
