//! Which entries of a group's log may go; [`super::Group::compact`] asks.
use std::{
    collections::BTreeMap,
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::time::Instant;

/// A member that lags beyond the limits is left behind after so long, unless it comes nearer.
const PATIENCE: Duration = Duration::from_secs(10);

/// What the members of a group still need of its log.
#[derive(Debug, Default)]
pub(super) struct Retention {
    settled: AtomicU64,
    /// The last entry that is beyond the limits.
    beyond: AtomicU64,
    /// By receiver: the last entry that a snapshot on its way stands for.
    copies: Mutex<BTreeMap<u64, u64>>,
    /// By member: the last entry that it has applied, as it said last.
    applied: Mutex<BTreeMap<u64, u64>>,
    /// Members that lag beyond the limits.
    late: Mutex<BTreeMap<u64, Late>>,
}

/// How such a member does.
#[derive(Debug)]
struct Late {
    /// The last entry that it has.
    at: u64,
    /// Entries that it lacked when it was nearest to the end of the log.
    least: u64,
    since: Instant,
    left_behind: bool,
}

impl Retention {
    /// Every member's log holds the entries up to here.
    pub(super) fn settled(&self) -> u64 {
        self.settled.load(Ordering::Relaxed)
    }

    /// A leader saw so, or said so.
    pub(super) fn settle(&self, index: u64) {
        self.settled.fetch_max(index, Ordering::Relaxed);
    }

    /// The log was emptied: what was said about it is over.
    pub(super) fn forget(&self) {
        self.settled.store(0, Ordering::Relaxed);
        self.beyond.store(0, Ordering::Relaxed);
    }

    fn late(&self) -> MutexGuard<'_, BTreeMap<u64, Late>> {
        self.late.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The log is longer than it is to be by the entries up to here.
    pub(super) fn exceed(&self, index: u64) {
        self.beyond.fetch_max(index, Ordering::Relaxed);
    }

    /// Who is left behind from now on, of the members with what each was last known to have.
    ///
    /// openraft purges nothing while it is to purge what a stream to a member may still send
    /// (`try_purge_log` of its `ReplicationHandler`), and a stream lives as long as answers come.
    /// So a member that is slow, but answers, would let the log grow until the volume is full. One
    /// that comes nearer to the end of the log is let alone: after a long snapshot it has to read
    /// what happened meanwhile, and another snapshot would take as long.
    pub(super) fn leave_behind(
        &self,
        matched: &BTreeMap<u64, u64>,
        applied: u64,
        now: Instant,
    ) -> Vec<u64> {
        let beyond = self.beyond.load(Ordering::Relaxed);
        let copied = self.copied(matched);
        let is_late = |(to, at): &(&u64, &u64)| **at < beyond && !copied.contains_key(to);
        let before = std::mem::take(&mut *self.late());
        let mut left = Vec::new();
        let mut all = BTreeMap::new();
        for (member, at) in matched.iter().filter(is_late) {
            let lacks = applied.saturating_sub(*at);
            let nearest = before.get(member).filter(|known| known.least <= lacks);
            let since = nearest.map_or(now, |known| known.since);
            let late = Late {
                at: *at,
                least: nearest.map_or(lacks, |known| known.least),
                since,
                left_behind: now.duration_since(since) >= PATIENCE,
            };
            if late.left_behind && nearest.is_some_and(|known| !known.left_behind) {
                left.push(*member);
            }
            all.insert(*member, late);
        }
        *self.late() = all;
        left
    }

    /// Whether the stream of log entries to this member is to end: then the log is purged, and a
    /// snapshot follows.
    pub(super) fn is_left_behind(&self, member: u64) -> bool {
        self.late().get(&member).is_some_and(|l| l.left_behind)
    }

    fn copies(&self) -> MutexGuard<'_, BTreeMap<u64, u64>> {
        self.copies.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Without those whose receivers have passed them.
    fn copied(&self, matched: &BTreeMap<u64, u64>) -> MutexGuard<'_, BTreeMap<u64, u64>> {
        let mut copies = self.copies();
        copies.retain(|to, last| matched.get(to).is_some_and(|at| at < last));
        copies
    }

    fn applied(&self) -> MutexGuard<'_, BTreeMap<u64, u64>> {
        self.applied.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// What a member says with every answer. It may be less than before: after a power loss, say.
    pub(super) fn note_applied(&self, member: u64, index: u64) {
        self.applied().insert(member, index);
    }

    /// A snapshot for this member need not have the bodies of the entries up to here. `None`: the
    /// member has to answer first.
    pub(super) fn applied_by(&self, member: u64) -> Option<u64> {
        self.applied().get(&member).copied()
    }

    /// A snapshot that ends with this entry is sent to a member.
    pub(super) fn copying(&self, to: u64, last: u64) {
        self.copies().insert(to, last);
        self.late().remove(&to);
    }

    /// It did not arrive. The member may restart, and then have applied more or less.
    pub(super) fn not_copied(&self, to: u64) {
        self.applied().remove(&to);
        self.copies().remove(&to);
    }

    /// The last entry that may go: a member whose snapshot is older than the log would need another
    /// one, and under load one after another for ever. `matched` is what each member was last known
    /// to have. Who lags beyond the limits and is not left behind reads on from there.
    pub(super) fn limit(&self, matched: &BTreeMap<u64, u64>) -> u64 {
        let copied = self.copied(matched);
        let late = self.late();
        let waited_for = late.values().filter(|l| !l.left_behind).map(|l| l.at);
        let needed = copied.values().copied().chain(waited_for).min();
        needed.unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_behind_a_snapshot_stays_until_its_receiver_has_passed_it() {
        let retention = Retention::default();
        let matched = |at| BTreeMap::from([(2, 900), (3, at)]);
        assert_eq!(retention.limit(&matched(0)), u64::MAX);
        retention.copying(3, 500);
        assert_eq!(retention.limit(&matched(0)), 500);
        assert_eq!(retention.limit(&matched(499)), 500);
        assert_eq!(retention.limit(&matched(500)), u64::MAX);
        assert_eq!(retention.limit(&matched(0)), u64::MAX, "it is over");
    }

    /// 1000 entries are applied, and 900 are too many.
    fn left(retention: &Retention, members: &[(u64, u64)], now: Instant) -> Vec<u64> {
        let matched = members.iter().copied().collect();
        retention.exceed(900);
        retention.leave_behind(&matched, 1000, now)
    }

    #[test]
    fn a_member_beyond_the_limits_is_left_behind_once_it_comes_no_nearer() {
        let retention = Retention::default();
        let begin = Instant::now();
        let at = |seconds| begin + Duration::from_secs(seconds);
        assert!(left(&retention, &[(2, 900), (3, 100)], at(0)).is_empty());
        assert!(left(&retention, &[(2, 900), (3, 100)], at(9)).is_empty());
        assert!(!retention.is_left_behind(3));
        assert_eq!(left(&retention, &[(2, 900), (3, 100)], at(10)), [3]);
        assert!(retention.is_left_behind(3) && !retention.is_left_behind(2));
        let again = left(&retention, &[(2, 900), (3, 100)], at(99));
        assert!(again.is_empty(), "that is known");
        assert!(retention.is_left_behind(3));
        // Its snapshot is on its way, then it has the time again.
        retention.copying(3, 950);
        assert!(!retention.is_left_behind(3));
        assert!(left(&retention, &[(2, 900), (3, 100)], at(200)).is_empty());
        retention.not_copied(3);
        assert!(left(&retention, &[(2, 900), (3, 100)], at(300)).is_empty());
        assert_eq!(left(&retention, &[(2, 900), (3, 100)], at(310)), [3]);
    }

    #[test]
    fn the_log_stays_for_a_member_beyond_the_limits_until_it_is_left_behind() {
        let retention = Retention::default();
        let begin = Instant::now();
        let limit = |at| retention.limit(&BTreeMap::from([(2, 990), (3, at)]));
        left(&retention, &[(2, 990), (3, 100)], begin);
        assert_eq!(limit(100), 100);
        left(&retention, &[(2, 990), (3, 300)], begin + PATIENCE);
        assert_eq!(limit(300), 300, "what it has may go");
        left(&retention, &[(2, 990), (3, 300)], begin + PATIENCE * 2);
        assert_eq!(limit(300), u64::MAX);
        // Its snapshot has come: it reads on from there.
        retention.copying(3, 500);
        left(&retention, &[(2, 990), (3, 300)], begin + PATIENCE * 9);
        assert_eq!(limit(300), 500);
        left(&retention, &[(2, 990), (3, 500)], begin + PATIENCE * 10);
        assert_eq!(limit(500), 500);
    }

    #[test]
    fn a_member_that_catches_up_is_let_alone_however_long_it_takes() {
        let retention = Retention::default();
        let begin = Instant::now();
        for n in 0..800 {
            let now = begin + Duration::from_secs(n * 9);
            assert!(left(&retention, &[(3, 100 + n)], now).is_empty(), "{n}");
        }
        // The log grows as fast as it reads.
        let now = begin + Duration::from_secs(800 * 9);
        let matched = |at| BTreeMap::from([(3, at)]);
        retention.exceed(5000);
        assert!(retention.leave_behind(&matched(899), 1000, now).is_empty());
        let later = now + PATIENCE;
        assert_eq!(retention.leave_behind(&matched(1899), 2000, later), [3]);
        // Within the limits again.
        let later = later + PATIENCE;
        assert!(
            retention
                .leave_behind(&matched(5000), 6000, later)
                .is_empty()
        );
        assert!(!retention.is_left_behind(3));
    }

    #[test]
    fn a_snapshot_that_went_nowhere_keeps_nothing() {
        let retention = Retention::default();
        retention.copying(3, 500);
        retention.not_copied(3);
        assert_eq!(retention.limit(&BTreeMap::from([(3, 0)])), u64::MAX);
        retention.copying(3, 500);
        let without = BTreeMap::from([(2, 900)]);
        assert_eq!(retention.limit(&without), u64::MAX, "no member any more");
    }
}
