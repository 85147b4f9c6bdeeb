//! What this relay knows of one login that has a brake.
use sealane_wire::{Tally, v1};
use std::collections::BTreeMap;

/// The part of a limit that is reported at once. The other relays can exceed the limit by about this much.
const URGENT_PART: u32 = 20;

#[derive(Debug, Default)]
pub(super) struct LoginCount {
    limit: v1::BrakeLimit,
    tally: Tally,
    unreported: u32,
    /// When the count began by which a message was past the limit. All later mail is too, until the brake has ended.
    over_since_ms: Option<u64>,
    /// Whether a node has said that the brake is on.
    is_on: bool,
    /// When the brake last ended, once a node has answered.
    ended_ms: Option<u64>,
    /// The latest number of held messages in each shard. A shard without a leader keeps its previous one.
    held: BTreeMap<u32, u64>,
    /// The messages that this relay has had held since its last report, and those that this was to include.
    held_here: u64,
    held_reported: u64,
}

impl LoginCount {
    fn is_braked(&self) -> bool {
        self.is_on || self.over_since_ms.is_some()
    }

    pub(super) fn held(&self) -> u64 {
        self.held.values().sum::<u64>() + self.held_here + self.held_reported
    }

    fn advance(&mut self, recipients: u32, now_ms: u64) {
        // A count that begins after the end of a brake must not look older than that.
        self.tally.add(&self.limit, recipients, now_ms.max(self.ended_ms.unwrap_or(0)));
    }

    /// Counts a message, and returns its `over_limit_since_ms`.
    pub(super) fn add(&mut self, limit: v1::BrakeLimit, recipients: u32, now_ms: u64) -> u64 {
        self.limit = limit;
        if self.over_since_ms.is_none() {
            self.advance(recipients, now_ms);
            self.unreported = self.unreported.saturating_add(recipients);
            self.over_since_ms = self.tally.exceeds(&limit).then_some(self.tally.count().since_ms);
        }
        self.held_here += u64::from(self.is_braked());
        self.over_since_ms.unwrap_or(0)
    }

    pub(super) fn is_urgent(&self) -> bool {
        self.unreported > self.limit.most / URGENT_PART
    }

    /// Whether there is something to report, or a brake whose end is awaited.
    pub(super) fn is_due(&self) -> bool {
        self.unreported > 0 || self.is_braked()
    }

    pub(super) fn has_run_out(&mut self, now_ms: u64) -> bool {
        self.advance(0, now_ms);
        self.tally.is_empty() && !self.is_due()
    }

    pub(super) fn report(&mut self, login: v1::SenderLogin, now_ms: u64) -> v1::CountedLogin {
        self.advance(0, now_ms);
        self.held_reported += std::mem::take(&mut self.held_here);
        let recipients = std::mem::take(&mut self.unreported);
        v1::CountedLogin { login: Some(login), recipients, known: Some(self.tally.count()) }
    }

    /// Takes in the answer of one node.
    pub(super) fn learn(&mut self, state: v1::LoginState, now_ms: u64) {
        let began_ms = self.over_since_ms.unwrap_or(self.tally.count().since_ms);
        match self.ended_ms {
            // That node's replica is behind.
            Some(known) if state.ended_ms < known => return,
            Some(known) if state.ended_ms == known => {}
            None if began_ms >= state.ended_ms => {}
            _ => *self = Self { limit: self.limit, ..Self::default() },
        }
        self.ended_ms = Some(state.ended_ms);
        self.is_on |= state.is_on;
        self.held.extend(state.held);
        self.held_reported = 0;
        self.advance(0, now_ms);
        let count = state.count.unwrap_or_default();
        self.tally.merge(v1::RecipientCount { level: count.level + f64::from(self.unreported), ..count });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: v1::BrakeLimit = v1::BrakeLimit { most: 10, per_ms: 3_600_000, max_held: 0 };

    fn state(level: f64, since_ms: u64, ended_ms: u64) -> v1::LoginState {
        v1::LoginState { count: Some(v1::RecipientCount { level, since_ms }), ended_ms, ..Default::default() }
    }

    #[test]
    fn other_relays_count_too_and_the_mark_stays_until_the_brake_has_ended() {
        let mut count = LoginCount::default();
        assert_eq!(count.add(LIMIT, 2, 1000), 0);
        assert_eq!(count.report(v1::SenderLogin::default(), 1000).recipients, 2);
        count.learn(state(9.0, 900, 0), 1000);
        assert_eq!([count.add(LIMIT, 1, 1000), count.add(LIMIT, 1, 1000)], [0, 900]);
        let later = 10 * LIMIT.per_ms;
        assert!(!count.has_run_out(later));
        assert_eq!((count.add(LIMIT, 1, later), count.held()), (900, 2));
        count.learn(state(0.0, later + 5, later + 5), later);
        // A replica that is behind brings neither the brake nor its count back.
        count.learn(v1::LoginState { is_on: true, ..state(11.0, 900, 0) }, later);
        assert_eq!((count.add(LIMIT, 10, later), count.held()), (0, 0));
        assert_eq!(count.add(LIMIT, 1, later), later + 5);
    }
}
