//! Applies the limits of one destination, hop or pause: its concurrency, its rate and its backoff.
//!
//! Bulk mail keeps a destination at its limits for hours, so other mail does not wait for it here.
//! Leases of bulk mail do not count against other mail, and other mail may spend a rate token before
//! it is granted. That is safe, because the relays enforce the limits; these only pace the leases.
use crate::{
    backoff::{Backoff, Outcome},
    destination::Limit,
    lanes::MAX_OVERTAKES,
    names::Name,
    turns::{Class, Due},
};
use sealane_quota::Tokens;

/// How long a probe may run before another one starts beside it, in milliseconds.
const PROBE_TIMEOUT_MS: u64 = 30_000;

/// Why no further delivery to a destination can start now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Blocked {
    /// The concurrency limit is reached, until a lease ends or the limit is raised.
    Full,
    /// The destination is paused by backoff until this time, in milliseconds.
    Until(u64),
    /// The destination has a rate limit, and no rate token is left.
    Tokens,
}

/// What one destination has in use of its limits.
#[derive(Debug, Default)]
pub(crate) struct Limiter {
    pub(crate) backoff: Backoff,
    /// The relay that got the latest lease.
    pub(crate) last_worker: Option<Name>,
    /// The number of the latest grant of rate tokens.
    pub(crate) last_grant: u64,
    /// When the latest probe began, in milliseconds. `None` if none has since the pause started.
    probed_ms: Option<u64>,
    /// Number of active leases.
    in_flight: u32,
    /// How many of these are for bulk mail.
    bulk_in_flight: u32,
    /// How many of these wait for a greeting. Only the limiter of a pause counts such leases.
    stalled: u32,
    tokens: Tokens,
    /// Number of rate tokens that were spent before they were granted. The next grants repay them.
    owed: u32,
    /// Number of tokens borrowed since bulk mail was last leased. It is limited, so that bulk mail
    /// still gets some.
    borrowed: u32,
    /// Whether the destination has answered an attempt and has not refused one since.
    answers: bool,
}

impl Limiter {
    pub(crate) fn in_flight(&self) -> u32 {
        self.in_flight
    }

    pub(crate) fn has_bulk_leases(&self) -> bool {
        self.bulk_in_flight > 0
    }

    /// Whether the destination is in backoff, because it refused the latest attempt.
    pub(crate) fn refuses(&self) -> bool {
        self.backoff.held_until().is_some()
    }

    /// Whether attempts wait for a greeting, and none has been answered since the last of them stalled.
    pub(crate) fn is_stalled(&self) -> bool {
        self.stalled > 0 && !self.answers
    }

    /// Notes that one of the leases waits for a greeting.
    pub(crate) fn add_stall(&mut self) {
        self.stalled += 1;
        self.answers = false;
    }

    pub(crate) fn remove_stall(&mut self) {
        self.stalled = self.stalled.saturating_sub(1);
    }

    /// Returns how many more leases mail of `class` may get.
    pub(crate) fn room(&self, class: Class, limit: Limit, now_ms: u64) -> u32 {
        // An earlier leader's leases may never have reached a relay, so they leave room for one of our own.
        let first = if self.last_worker.is_some() { limit.first } else { limit.first.max(self.in_flight + 1) };
        let max_leases = if self.answers { limit.leases } else { limit.leases.min(first) };
        let allowed = self.backoff.allows(max_leases, now_ms);
        if self.refuses() {
            // The probe is one message of any class. It does not wait for older attempts, because one
            // of those may hang for minutes.
            let is_probing = self.in_flight > 0 && self.probed_ms.is_some_and(|at| now_ms < at + PROBE_TIMEOUT_MS);
            return if is_probing { 0 } else { allowed.min(limit.leases.saturating_sub(self.in_flight)) };
        }
        if self.is_stalled() {
            // One attempt at a time finds out whether the host has begun to answer.
            let is_probing = self.in_flight > self.stalled;
            return allowed.saturating_sub(self.in_flight).min(u32::from(!is_probing));
        }
        let counted = match class {
            Class::Bulk => self.in_flight,
            Class::Normal | Class::Urgent => self.in_flight.saturating_sub(self.bulk_in_flight),
        };
        allowed.saturating_sub(counted)
    }

    /// Checks whether the limits allow a delivery of `class` to start now, while `due` mail waits.
    pub(crate) fn may_begin(&mut self, class: Class, due: Due, limit: Limit, now_ms: u64) -> Result<(), Blocked> {
        if self.room(class, limit, now_ms) == 0 {
            return Err(match self.backoff.held_until() {
                Some(until) if until > now_ms => Blocked::Until(until),
                _ => Blocked::Full,
            });
        }
        let may_borrow = class != Class::Bulk && due.bulk && self.borrowed < MAX_OVERTAKES;
        if limit.rated && !may_borrow && self.tokens.left(now_ms) == 0 {
            return Err(Blocked::Tokens);
        }
        Ok(())
    }

    /// Notes that `relay` begins a delivery, and returns the relay of the previous one.
    pub(crate) fn begin(&mut self, relay: Name, now_ms: u64) -> Option<Name> {
        self.probed_ms = self.refuses().then_some(now_ms);
        self.last_worker.replace(relay)
    }

    /// Ends the pause early, so that one message can probe at once.
    pub(crate) fn lift_pause(&mut self) {
        self.backoff.lift_pause();
        self.probed_ms = None;
    }

    /// Spends the rate token for a delivery that [`Self::may_begin`] has allowed.
    pub(crate) fn spend_token(&mut self, class: Class, limit: Limit, now_ms: u64) {
        if class == Class::Bulk {
            self.borrowed = 0;
        }
        if limit.rated && !self.tokens.take(now_ms) {
            self.owed += 1;
            self.borrowed += 1;
        }
    }

    /// Adds `n` rate tokens that expire at `until_ms`.
    pub(crate) fn add_tokens(&mut self, n: u32, until_ms: u64) {
        let repaid = n.min(self.owed);
        self.owed -= repaid;
        self.tokens.add(n - repaid, until_ms);
    }

    /// Returns how many more rate tokens are needed to start `deliveries`.
    pub(crate) fn missing_tokens(&mut self, deliveries: u32, now_ms: u64) -> u32 {
        let needed = deliveries.saturating_add(self.owed);
        needed.saturating_sub(self.tokens.left(now_ms))
    }

    pub(crate) fn add_lease(&mut self, class: Class) {
        self.in_flight += 1;
        self.bulk_in_flight += u32::from(class == Class::Bulk);
    }

    pub(crate) fn remove_lease(&mut self, class: Class) {
        let bulk = u32::from(class == Class::Bulk);
        self.in_flight = self.in_flight.saturating_sub(1);
        self.bulk_in_flight = self.bulk_in_flight.saturating_sub(bulk);
    }

    /// Records the outcome of an attempt. If that starts a pause, returns when the pause ends.
    pub(crate) fn note(&mut self, outcome: Outcome, limit: Limit, now_ms: u64, jitter: u32) -> Option<u64> {
        self.answers = outcome != Outcome::Refused;
        let until = self.backoff.note(outcome, limit.leases, now_ms, jitter);
        if until.is_some() {
            self.probed_ms = None;
        }
        until
    }
}
