//! Turns the result of an attempt into the start or the end of a pause. A failure pauses the mail that
//! would meet the same failure, and no other.
use super::{LastError, Scheduler, Target, pauses::PauseKeys};
use crate::{
    backoff::Outcome,
    destination::{Limit, Limits},
    hops::HopKind,
    mail::{Mail, UNKNOWN_SENDER},
    names::Name,
    pauses::{PauseKey, Selector},
};
use sealane_types::MessageId;

/// The mail that would meet the same failure as an attempt, from the narrowest to the widest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PauseScope {
    /// The mail of the same sender for the same hop, if that is a submitter.
    Sender,
    /// The mail with the same [`crate::TlsDemand`] for the same destination.
    TlsDemand,
    /// All mail for the same destination.
    Destination,
    /// The mail from the same source address for the same hop.
    Source,
    /// All mail for the same hop.
    Hop,
}

/// What an attempt shows about its next hop.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// The next hop accepted the message.
    Delivered,
    /// The next hop held a working session, and what it refused concerns only this message.
    Answered,
    /// The attempt failed, and other mail would fail too.
    Refused(PauseScope, LastError),
}

/// The result of one lease.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attempt<'a> {
    /// The leased message.
    pub id: MessageId,
    /// The lease's epoch.
    pub epoch: u64,
    /// What the attempt shows.
    pub verdict: Verdict,
    /// The provider whose host has replied. Without such a reply a failure concerns only the domain,
    /// because its owner can cause one: for instance with an MX record that names a provider's web server.
    pub provider: Option<&'a str>,
}

/// The time of an outcome in milliseconds, and a random number in 0..1000 for the length of a pause.
#[derive(Debug, Clone, Copy)]
struct Timing {
    now_ms: u64,
    jitter: u32,
}

impl Scheduler {
    /// Starts or ends pauses by the result of a lease. `jitter` is a random number in 0..1000.
    pub fn report(&mut self, attempt: Attempt<'_>, now_ms: u64, jitter: u32, limits: &impl Limits) {
        let Some((name, charge)) = self.leases.destination(attempt.id, attempt.epoch) else {
            return;
        };
        if charge.keys.hop != self.hop_of(name).map(Target::Hop) {
            // The attempt went to a next hop that the destination no longer has.
            return;
        }
        let hop = self.hop_of(name).filter(|id| {
            self.hops.get(*id).is_some_and(|hop| match &hop.kind {
                HopKind::Provider => attempt.provider == Some(&hop.name),
                HopKind::Route(route) => route.is_static,
            })
        });
        let keys = PauseKeys { hop: hop.map(Target::Hop), ..charge.keys };
        let domain = keys.domain;
        let widest = keys.hop.unwrap_or(keys.domain);
        let timing = Timing { now_ms, jitter };
        let success = match attempt.verdict {
            Verdict::Delivered => Outcome::Delivered,
            Verdict::Answered | Verdict::Refused(..) => Outcome::Answered,
        };
        let (paused, selector, error) = match attempt.verdict {
            Verdict::Delivered | Verdict::Answered => {
                return self.succeed(name, keys, success, |_| true, timing, limits);
            }
            Verdict::Refused(PauseScope::Sender, error) => {
                let is_other = |(_, selector): PauseKey| selector != keys.sender;
                self.succeed(name, keys, success, is_other, timing, limits);
                if keys.sender == Selector::Sender(UNKNOWN_SENDER) {
                    return;
                }
                (widest, Some(keys.sender), error)
            }
            Verdict::Refused(PauseScope::Destination, error) => {
                if let Some(hop) = keys.hop {
                    self.note_outcome(hop, name, success, timing, limits);
                }
                (domain, None, error)
            }
            Verdict::Refused(PauseScope::TlsDemand, error) => (domain, Some(keys.tls), error),
            // A host that is down must be paused even if the table is full.
            Verdict::Refused(PauseScope::Source, error) => {
                let has_room = self.pauses.has_room_for((widest, keys.source));
                (widest, has_room.then_some(keys.source), error)
            }
            Verdict::Refused(PauseScope::Hop, error) => (widest, None, error),
        };
        match selector {
            Some(selector) => self.pause((paused, selector), name, error, timing, limits),
            None => {
                if let Target::Hop(id) = paused
                    && let Some(hop) = self.hops.get_mut(id)
                {
                    hop.last_error = Some(error);
                }
                self.note_outcome(paused, name, Outcome::Refused, timing, limits);
            }
        }
    }

    /// Ends the backoff of a destination, of its hop, and of those of its pauses that are `disproved`.
    fn succeed(
        &mut self,
        name: Name,
        keys: PauseKeys,
        outcome: Outcome,
        disproved: impl Fn(PauseKey) -> bool,
        timing: Timing,
        limits: &impl Limits,
    ) {
        if outcome == Outcome::Delivered {
            self.clear_fault(name);
        }
        for target in keys.targets() {
            self.note_outcome(target, name, outcome, timing, limits);
        }
        for (_, key) in keys.iter().filter(|(_, key)| disproved(*key)) {
            self.note_pause_outcome(key, name, outcome, timing, limits);
        }
    }

    /// Starts or prolongs a pause for a part of a target's mail.
    fn pause(&mut self, key: PauseKey, name: Name, error: LastError, timing: Timing, limits: &impl Limits) {
        self.add_pause(key);
        if let Some(pause) = self.pauses.get_mut(key) {
            pause.error = error;
        }
        self.note_pause_outcome(key, name, Outcome::Refused, timing, limits);
    }

    fn note_pause_outcome(
        &mut self,
        key: PauseKey,
        name: Name,
        outcome: Outcome,
        Timing { now_ms, jitter }: Timing,
        limits: &impl Limits,
    ) {
        if self.pauses.get(key).is_none() {
            return;
        }
        let limit = self.backoff_limit(key.0, name, limits);
        if let Some(pause) = self.pauses.get_mut(key) {
            pause.limiter.note(outcome, limit, now_ms, jitter);
            self.pauses.review_at(key, 0);
        }
    }

    /// Updates the backoff of all mail for `target` with the outcome of an attempt at the destination `name`.
    fn note_outcome(
        &mut self,
        target: Target,
        name: Name,
        outcome: Outcome,
        Timing { now_ms, jitter }: Timing,
        limits: &impl Limits,
    ) {
        let limit = self.backoff_limit(target, name, limits);
        let Some(limiter) = self.limiter_mut(target) else {
            return;
        };
        if let Some(until) = limiter.note(outcome, limit, now_ms, jitter) {
            self.wake.insert((until, target));
        } else if outcome != Outcome::Refused {
            self.resume(target);
        }
    }

    /// Updates the backoff of a destination without a lease.
    #[cfg(test)]
    pub(crate) fn outcome(
        &mut self,
        destination: &str,
        outcome: Outcome,
        now_ms: u64,
        jitter: u32,
        limits: &impl Limits,
    ) {
        if let Some(name) = self.names.find(destination) {
            self.note_outcome(Target::Domain(name), name, outcome, Timing { now_ms, jitter }, limits);
        }
    }

    /// Returns the limit from which a backoff lowers the concurrency of `target`, and to which it then
    /// grows again. A route without limits takes those of the destination `name`.
    fn backoff_limit(&self, target: Target, name: Name, limits: &impl Limits) -> Limit {
        let own = self.limit(target, limits);
        own.filter(|limit| *limit != Limit::NONE).unwrap_or_else(|| self.domain_limit(name, limits))
    }

    /// Lowers the concurrency of a destination, or of its hop if that has limits, because a relay returned
    /// this lease for lack of a connection slot there.
    pub fn no_connection_slot(&mut self, id: MessageId, epoch: u64, now_ms: u64, limits: &impl Limits) {
        let Some((name, charge)) = self.leases.destination(id, epoch) else {
            return;
        };
        // The slots are taken by this source's own attempts, which its pause already limits.
        let own = self.pauses.get(self.stall_key(charge.keys));
        if charge.stall.is_some() || own.is_some_and(|pause| pause.limiter.is_stalled()) {
            return;
        }
        let is_limited = |hop: &Target| self.limit(*hop, limits) != Some(Limit::NONE);
        let target = charge.keys.hop.filter(is_limited).unwrap_or(Target::Domain(name));
        let limit = self.limit(target, limits);
        if let Some((limiter, limit)) = self.limiter_mut(target).zip(limit) {
            limiter.backoff.no_connection_slot(limit.leases, now_ms);
        }
    }

    /// Ends all pauses that apply to `mail` early, so that one message can probe its next hop.
    pub fn lift_pauses(&mut self, mail: Mail<'_>) {
        let Some(name) = self.names.find(mail.destination) else {
            return;
        };
        let keys = self.pause_keys(name, mail.sender, mail.traits);
        for target in keys.targets() {
            if let Some(limiter) = self.limiter_mut(target) {
                limiter.lift_pause();
            }
            self.resume(target);
        }
        for (_, key) in keys.iter() {
            if let Some(pause) = self.pauses.get_mut(key) {
                pause.limiter.lift_pause();
                self.pauses.review_at(key, 0);
            }
        }
    }
}
