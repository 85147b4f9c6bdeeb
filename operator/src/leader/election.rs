//! The rules of leader election with a Lease. Pure.
//!
//! ```text
//!   candidate ── nobody renewed it for its whole length, as seen from here ──► leader ── renews every `pause`
//!       ▲                                                                        │
//!       └──────────────── the process ends: it never goes back ◄── no renewal within `deadline`, or another holder
//! ```
//!
//! Wall clocks are never compared. A candidate waits for the Lease's whole `length` after it last
//! saw the Lease change, by its own monotonic clock. A leader counts its `deadline` from before it
//! requested the renewal, so it stops while the others are still waiting. The margin between
//! `deadline` and `length` allows for requests in flight.
use std::time::Duration;

/// The timing parameters of an election.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LeaseTiming {
    /// How long other candidates must wait after the Lease's last change before they take it.
    pub(crate) length: Duration,
    /// How long a leader may act without a successful renewal. Shorter than `length`.
    pub(crate) deadline: Duration,
    /// The interval between attempts to acquire or renew the Lease.
    pub(crate) pause: Duration,
}

impl Default for LeaseTiming {
    fn default() -> Self {
        Self { length: Duration::from_secs(15), deadline: Duration::from_secs(10), pause: Duration::from_secs(2) }
    }
}

/// A Lease as it was read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ObservedLease {
    /// The holder's identity. Empty if the Lease was released.
    pub(crate) holder: String,
    /// The resource version, which changes with every write.
    pub(crate) version: String,
    /// The lease duration that the holder wrote.
    pub(crate) length: Duration,
}

/// What to do about the Lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LeaseAction {
    /// The Lease does not exist, so create it.
    Create,
    /// The Lease is released or expired, so take it with a conditional write.
    Take,
    /// This process holds the Lease, so renew it.
    Renew,
    /// Another process holds the Lease.
    Wait,
}

/// One process's state in the election. Times are from its monotonic clock, with an arbitrary
/// origin.
#[derive(Debug)]
pub(crate) struct Election {
    identity: String,
    timing: LeaseTiming,
    /// The version of another holder's Lease, and when that version was first seen.
    watched: Option<(String, Duration)>,
    /// When the last successful renewal was requested.
    renewed: Option<Duration>,
}

impl Election {
    pub(crate) fn new(identity: String, timing: LeaseTiming) -> Self {
        debug_assert!(timing.deadline < timing.length);
        Self { identity, timing, watched: None, renewed: None }
    }

    pub(crate) fn identity(&self) -> &str {
        &self.identity
    }

    pub(crate) fn timing(&self) -> LeaseTiming {
        self.timing
    }

    /// Decides what to do about the Lease that was read at `now`. `lease` is `None` if it does not
    /// exist.
    pub(crate) fn decide(&mut self, lease: Option<&ObservedLease>, now: Duration) -> LeaseAction {
        let Some(lease) = lease else {
            return LeaseAction::Create;
        };
        if lease.holder == self.identity {
            return LeaseAction::Renew;
        }
        // Another process has written the Lease since, so we no longer lead, whatever our clock
        // says.
        self.renewed = None;
        if lease.holder.is_empty() {
            return LeaseAction::Take;
        }
        match &self.watched {
            Some((version, since)) if *version == lease.version => {
                if now.saturating_sub(*since) >= lease.length {
                    LeaseAction::Take
                } else {
                    LeaseAction::Wait
                }
            }
            _ => {
                self.watched = Some((lease.version.clone(), now));
                LeaseAction::Wait
            }
        }
    }

    /// Records that the write requested at time `asked` succeeded.
    pub(crate) fn wrote(&mut self, asked: Duration) {
        self.renewed = Some(asked);
    }

    /// Whether this process may act.
    pub(crate) fn leads(&self, now: Duration) -> bool {
        !self.left(now).is_zero()
    }

    /// How long this process may act without another renewal.
    pub(crate) fn left(&self, now: Duration) -> Duration {
        let deadline = self.renewed.map(|r| r + self.timing.deadline);
        deadline.map_or(Duration::ZERO, |d| d.saturating_sub(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn s(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn observed_lease(holder: &str, version: u32) -> ObservedLease {
        ObservedLease { holder: holder.to_owned(), version: version.to_string(), length: s(15) }
    }

    fn election(name: &str) -> Election {
        Election::new(name.to_owned(), LeaseTiming::default())
    }

    #[test]
    fn an_absent_lease_is_made_and_a_released_one_is_taken_at_once() {
        let mut e = election("a");
        assert_eq!(e.decide(None, s(0)), LeaseAction::Create);
        assert_eq!(e.decide(Some(&observed_lease("", 7)), s(0)), LeaseAction::Take);
        assert!(!e.leads(s(0)), "nothing was written yet");
    }

    #[test]
    fn a_lease_is_taken_only_after_its_whole_length_without_a_change() {
        let mut e = election("b");
        assert_eq!(e.decide(Some(&observed_lease("a", 1)), s(100)), LeaseAction::Wait);
        assert_eq!(e.decide(Some(&observed_lease("a", 1)), s(114)), LeaseAction::Wait);
        assert_eq!(e.decide(Some(&observed_lease("a", 2)), s(115)), LeaseAction::Wait, "renewed");
        assert_eq!(e.decide(Some(&observed_lease("a", 2)), s(129)), LeaseAction::Wait);
        assert_eq!(e.decide(Some(&observed_lease("a", 2)), s(130)), LeaseAction::Take);
    }

    #[test]
    fn the_holders_lease_duration_applies() {
        let mut e = election("b");
        let long = ObservedLease { length: s(60), ..observed_lease("a", 1) };
        assert_eq!(e.decide(Some(&long), s(0)), LeaseAction::Wait);
        assert_eq!(e.decide(Some(&long), s(59)), LeaseAction::Wait);
        assert_eq!(e.decide(Some(&long), s(60)), LeaseAction::Take);
    }

    #[test]
    fn a_leader_stops_when_it_could_not_renew_before_anybody_may_follow() {
        let mut e = election("a");
        e.wrote(s(10));
        assert!(e.leads(s(19)));
        assert_eq!(e.left(s(17)), s(3));
        assert!(!e.leads(s(20)));
        // Another process can see the write at second 10 at the earliest, so it cannot take over
        // before second 25.
        let mut b = election("b");
        assert_eq!(b.decide(Some(&observed_lease("a", 1)), s(10)), LeaseAction::Wait);
        assert_eq!(b.decide(Some(&observed_lease("a", 1)), s(24)), LeaseAction::Wait);
        assert_eq!(b.decide(Some(&observed_lease("a", 1)), s(25)), LeaseAction::Take);
    }

    #[test]
    fn a_leader_that_sees_another_holder_leads_no_more() {
        let mut e = election("a");
        e.wrote(s(10));
        assert_eq!(e.decide(Some(&observed_lease("a", 3)), s(12)), LeaseAction::Renew);
        assert!(e.leads(s(12)));
        assert_eq!(e.decide(Some(&observed_lease("b", 4)), s(13)), LeaseAction::Wait);
        assert!(!e.leads(s(13)));
    }

    /// Models two processes and a compare-and-swap register, under every pattern of outages.
    #[test]
    fn two_never_lead_at_once_whatever_fails() {
        for pattern in 0u32..4096 {
            let mut register: Option<ObservedLease> = None;
            let mut version = 0;
            let mut both = [election("a"), election("b")];
            for step in 0..48u64 {
                let now = s(step * 2);
                for (n, e) in both.iter_mut().enumerate() {
                    // Each process has six time spans, and a bit of `pattern` cuts it off during
                    // one of them.
                    let span = u32::try_from((step / 8) % 6).unwrap_or(0) + 6 * u32::try_from(n).unwrap_or(0);
                    if pattern >> span & 1 == 1 {
                        continue;
                    }
                    let read = register.clone();
                    if e.decide(read.as_ref(), now) != LeaseAction::Wait {
                        version += 1;
                        let holder = e.identity().to_owned();
                        register = Some(observed_lease(&holder, version));
                        e.wrote(now);
                    }
                }
                for late in [0, 1] {
                    let at = now + s(late);
                    assert!(!(both[0].leads(at) && both[1].leads(at)), "pattern {pattern:b}, step {step}");
                }
            }
        }
    }
}
