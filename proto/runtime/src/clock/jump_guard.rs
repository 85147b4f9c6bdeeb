//! The pure state machine that decides whether a control-plane node follows its wall clock.
//!
//! ```text
//!            the clock jumps, or shows a long downtime
//!  trusted ─────────────────────────────────────────────► in doubt
//!     ▲                                                       │
//!     └── the clock returns │ `accept` │ a peer trusts it ────┘
//! ```
//!
//! In doubt, the node continues its old time on the steady clock. The new time thus reaches no log
//! entry, expires nothing, and leaves nothing to repair if it turns out to be wrong.
use super::{Gaps, Now, TOLERANCE_MS};
use sealane_records::v1::{ClockJump, ClockState};
use sealane_types::DAY_MS;
use sealane_types::clock::{MAX_STEP_MS, agree};

/// The longest downtime that is believed at once, in milliseconds.
const MAX_DOWNTIME_MS: u64 = DAY_MS;

#[derive(Debug, Clone, Copy)]
struct Doubt {
    /// When the jump was noticed, by the old time.
    noticed_ms: u64,
    /// The first reading of the new time.
    first: Now,
}

/// A node's trust in its wall clock. Each `reading` is what that clock shows at the time of the call.
#[derive(Debug, Default)]
pub(super) struct JumpGuard {
    /// The time from which the node continues in doubt. `None` if it has never known the time.
    trusted: Option<Now>,
    doubt: Option<Doubt>,
    gaps: Gaps,
}

impl JumpGuard {
    /// Continues from the state that the node has `saved` before it stopped.
    pub(super) fn resume(saved: &ClockState, reading: Now) -> Self {
        let mut guard = Self::default();
        guard.gaps.merge(&saved.gaps, u64::MAX);
        let downtime = reading.wall_ms.checked_sub(saved.now_ms);
        if saved.unconfirmed.is_none() && downtime.is_some_and(|ms| ms <= MAX_DOWNTIME_MS) {
            guard.trust(reading);
        } else {
            guard.continue_from(saved.now_ms, reading);
            guard.doubt = saved.unconfirmed.map(|jump| Doubt { noticed_ms: jump.noticed_ms, first: reading });
        }
        guard
    }

    /// Judges a reading, and returns the time to go by.
    pub(super) fn observe(&mut self, reading: Now) -> u64 {
        let expected = self.trusted.unwrap_or(reading).wall_at(reading.steady_ms);
        if agree(expected, reading.wall_ms) {
            self.trust(reading);
            return reading.wall_ms;
        }
        let doubt = self.doubt.get_or_insert(Doubt { noticed_ms: expected, first: reading });
        if !agree(doubt.first.wall_at(reading.steady_ms), reading.wall_ms) {
            doubt.first = reading;
        }
        expected
    }

    /// Returns the state to save, and to send to peers.
    pub(super) fn state(&mut self, reading: Now) -> ClockState {
        let now_ms = self.observe(reading);
        ClockState {
            now_ms,
            unconfirmed: self.doubt.map(|doubt| ClockJump {
                noticed_ms: doubt.noticed_ms,
                from_ms: now_ms,
                to_ms: reading.wall_ms,
            }),
            gaps: self.gaps.jumps().to_vec(),
        }
    }

    /// Returns for how many milliseconds the clock has shown its present, unconfirmed time.
    pub(super) fn unconfirmed_for_ms(&mut self, reading: Now) -> Option<u64> {
        self.observe(reading);
        Some(reading.steady_ms.saturating_sub(self.doubt?.first.steady_ms))
    }

    /// Accepts the unconfirmed time, unless the clock has left `confirmed_ms` in the meantime.
    pub(super) fn accept(&mut self, confirmed_ms: u64, reading: Now) {
        if let Some(jump) = self.state(reading).unconfirmed
            && agree(confirmed_ms, jump.to_ms)
        {
            self.trust(reading);
            self.gaps.merge(&[jump], jump.to_ms);
        }
    }

    /// Takes a peer's state into account, so that all nodes go by the same time and the same gaps.
    pub(super) fn follow_peer(&mut self, peer: &ClockState, reading: Now) {
        // A node must not end the doubt of the others just because its volume records no time.
        if self.trusted.is_none() && peer.unconfirmed.is_some() {
            self.continue_from(peer.now_ms, reading);
        }
        let own_ms = self.observe(reading);
        let clearly_later = own_ms.saturating_add_signed(TOLERANCE_MS);
        if peer.unconfirmed.is_none() && agree(peer.now_ms, reading.wall_ms) {
            self.trust(reading);
        } else if (clearly_later..reading.wall_ms).contains(&peer.now_ms) {
            // The peer has run for longer, and so knows that this much of the jump is real.
            self.continue_from(peer.now_ms, reading);
        }
        let latest_ms = self.observe(reading).saturating_add(MAX_STEP_MS);
        self.gaps.merge(&peer.gaps, latest_ms);
    }

    pub(super) fn is_in_doubt(&self) -> bool {
        self.doubt.is_some()
    }

    pub(super) fn gaps(&self) -> &Gaps {
        &self.gaps
    }

    fn trust(&mut self, reading: Now) {
        self.trusted = Some(reading);
        self.doubt = None;
    }

    fn continue_from(&mut self, wall_ms: u64, reading: Now) {
        self.trusted = Some(Now { wall_ms, ..reading });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;
    const MONTH: u64 = 30 * 24 * HOUR;
    const START: u64 = 600 * MONTH;
    const LATER: u64 = START + MONTH;

    /// Returns the reading, after `steady_ms`, of a clock that showed `origin_ms` at the start.
    fn at(origin_ms: u64, steady_ms: u64) -> Now {
        let wall_ms = origin_ms + steady_ms;
        Now { wall_ms, steady_ms }
    }

    fn trusting(now_ms: u64) -> ClockState {
        JumpGuard::default().state(at(now_ms, 0))
    }

    /// Returns a node that stopped at `START`, and starts with its clock at `now_ms`.
    fn started(now_ms: u64) -> JumpGuard {
        JumpGuard::resume(&trusting(START), at(now_ms, 0))
    }

    #[test]
    fn a_jump_is_not_followed_and_leaves_nothing_once_the_clock_returns() {
        for wrong in [START + 2 * HOUR, LATER, START - MONTH, 0] {
            let mut guard = started(START);
            assert_eq!(guard.observe(at(wrong, 10)), START + 10);
            assert_eq!(guard.observe(at(wrong, 70_000)), START + 70_000);
            assert_eq!(guard.state(at(START, 80_000)), trusting(START + 80_000));
        }
    }

    #[test]
    fn small_steps_and_idle_months_are_no_jumps() {
        let mut guard = started(START);
        for reading in [at(START + HOUR, 1), at(START, 2), at(START, MONTH)] {
            assert_eq!(guard.state(reading), trusting(reading.wall_ms));
        }
    }

    #[test]
    fn a_start_is_doubted_after_more_than_a_day_or_in_the_past() {
        for (shown, used) in [
            (START + 24 * HOUR, START + 24 * HOUR),
            (START + 25 * HOUR, START),
            (START - 1000, START - 1000),
            (START - 2 * HOUR, START),
        ] {
            assert_eq!(started(shown).observe(at(shown, 0)), used);
        }
    }

    #[test]
    fn a_restart_ends_no_doubt_unless_the_clock_is_right_again() {
        let wrong = START + 2 * HOUR;
        let saved = started(START).state(at(wrong, 0));
        let restarted = |now| JumpGuard::resume(&saved, at(now, 0)).state(at(now, 0));
        assert_eq!(restarted(wrong), saved);
        assert_eq!(restarted(START + 9), trusting(START + 9));
    }

    #[test]
    fn another_jump_starts_the_wait_again_and_voids_a_confirmation() {
        let mut guard = started(START);
        assert_eq!(guard.unconfirmed_for_ms(at(START, 5)), None);
        assert_eq!(guard.unconfirmed_for_ms(at(LATER, 10)), Some(0));
        assert_eq!(guard.unconfirmed_for_ms(at(LATER, 50)), Some(40));
        guard.accept(LATER, at(LATER + MONTH, 60));
        assert_eq!(guard.unconfirmed_for_ms(at(LATER + MONTH, 65)), Some(5));
    }

    #[test]
    fn an_accepted_jump_is_a_gap_on_all_nodes_until_a_jump_back_undoes_it() {
        let mut first = started(LATER);
        let mut second = started(LATER);
        let now = at(LATER, 100);
        first.accept(LATER, now);
        assert_eq!(first.gaps().after(START, HOUR), LATER + HOUR);
        let accepted = first.state(now);
        second.follow_peer(&accepted, now);
        assert_eq!(second.state(now), accepted);
        assert_eq!(JumpGuard::resume(&accepted, now).state(now), accepted);

        let back = at(START, 200);
        first.accept(START, back);
        first.follow_peer(&second.state(back), back);
        assert_eq!(first.state(back), trusting(START + 200));
    }

    #[test]
    fn the_downtime_of_one_node_is_no_gap() {
        let mut guard = started(LATER);
        guard.follow_peer(&trusting(LATER), at(LATER, 0));
        assert_eq!(guard.state(at(LATER, 0)), trusting(LATER));
    }

    #[test]
    fn nodes_that_jump_alike_go_by_the_latest_time_that_one_of_them_trusted() {
        let now = at(LATER, 0);
        let last = START + 5 * HOUR;
        let peer = JumpGuard::resume(&trusting(last), now).state(now);
        for mut guard in [started(LATER), JumpGuard::default()] {
            guard.follow_peer(&peer, now);
            guard.follow_peer(&started(LATER).state(now), now);
            // This peer has not noticed the jump yet.
            guard.follow_peer(&trusting(last), now);
            assert_eq!(guard.observe(now), last);
        }
    }
}
