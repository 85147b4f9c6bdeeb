//! The periods that the clock has skipped, which count towards no lifetime or retention period.
use sealane_records::v1::{self, ClockJump};

/// The number of gaps that are kept. An older one counts as ordinary time.
const MAX_GAPS: usize = 64;

/// The accepted jumps ahead, oldest first and without overlaps. All times are in milliseconds.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Gaps(Vec<ClockJump>);

impl Gaps {
    /// Adds the jumps ahead in `more`, and drops all that end after `latest_ms`, which a jump back
    /// has undone. Jumps that overlap are joined: each node records the same one a little differently.
    pub(super) fn merge(&mut self, more: &[ClockJump], latest_ms: u64) {
        let all = &mut self.0;
        all.extend_from_slice(more);
        all.retain(|gap| gap.from_ms < gap.to_ms && gap.to_ms <= latest_ms);
        all.sort_by_key(|gap| gap.from_ms);
        all.dedup_by(|next, kept| {
            let overlaps = next.from_ms < kept.to_ms;
            if overlaps {
                kept.noticed_ms = kept.noticed_ms.min(next.noticed_ms);
                kept.to_ms = kept.to_ms.max(next.to_ms);
            }
            overlaps
        });
        all.drain(..all.len().saturating_sub(MAX_GAPS));
    }

    /// Returns the jumps that made the gaps.
    pub fn jumps(&self) -> &[ClockJump] {
        &self.0
    }

    /// Returns the time at which something from `start_ms` reaches the age `age_ms`.
    pub fn after(&self, start_ms: u64, age_ms: u64) -> u64 {
        let mut end = start_ms.saturating_add(age_ms);
        for gap in &self.0 {
            if gap.from_ms < end {
                end = end.saturating_add(gap.to_ms.saturating_sub(gap.from_ms.max(start_ms)));
            }
        }
        end
    }

    /// Returns the time before which everything is older than `age_ms` at `now_ms`.
    pub fn before(&self, now_ms: u64, age_ms: u64) -> u64 {
        let mut start = now_ms.saturating_sub(age_ms);
        for gap in self.0.iter().rev() {
            if gap.to_ms > start {
                start = start.saturating_sub(gap.to_ms.min(now_ms).saturating_sub(gap.from_ms));
            }
        }
        start
    }

    /// Returns when a queued message expires. Gaps postpone the stored time, but neither an
    /// administrator's bounce nor the sender's DELIVERBY deadline.
    pub fn expiry(&self, message: &v1::MessageRecord) -> u64 {
        let start = message.begins_at_ms();
        let stored = message.expires_at_ms;
        if message.returned || stored <= start {
            return stored;
        }
        let deadline = message.envelope.as_ref().and_then(v1::Envelope::bounce_at_ms);
        let postponed = self.after(start, stored - start);
        deadline.map_or(postponed, |at| postponed.min(at.max(stored)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gaps(periods: &[(u64, u64)]) -> Gaps {
        let mut gaps = Gaps::default();
        for &(from_ms, to_ms) in periods {
            let jump = ClockJump { noticed_ms: from_ms, from_ms, to_ms };
            gaps.merge(&[jump], u64::MAX);
        }
        gaps
    }

    #[test]
    fn skipped_time_adds_to_no_age() {
        let gaps = gaps(&[(100, 1000), (1020, 2000)]);
        for (start, age, end) in [(50, 10, 60), (95, 10, 1005), (95, 30, 2005), (2001, 9, 2010)] {
            assert_eq!(gaps.after(start, age), end);
            assert_eq!(gaps.before(end, age), start);
        }
        // A node that accepts a jump after the others stamps times within the gap.
        assert_eq!(gaps.after(103, 10), 1010);
    }

    #[test]
    fn a_jump_counts_once_and_only_the_latest_are_kept() {
        let joined = gaps(&[(102, 1002), (100, 1000), (100, 1000), (50, 20)]);
        assert_eq!(joined, gaps(&[(100, 1002)]));
        let many: Vec<_> = (0..100).map(|n| (n * 10, n * 10 + 5)).collect();
        assert_eq!(gaps(&many), gaps(&many[100 - MAX_GAPS..]));
    }

    #[test]
    fn a_gap_postpones_neither_a_requested_bounce_nor_deliverby() {
        let gaps = gaps(&[(100, 1000)]);
        let mut message = v1::MessageRecord { enqueued_at_ms: 90, expires_at_ms: 150, ..Default::default() };
        assert_eq!(gaps.expiry(&message), 1050);
        let envelope = message.envelope.get_or_insert_default();
        envelope.deliver_by.get_or_insert_default().at_ms = 400;
        assert_eq!(gaps.expiry(&message), 400);
        message.returned = true;
        assert_eq!(gaps.expiry(&message), 150);
    }
}
