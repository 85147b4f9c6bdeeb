//! Decides which entries of a group's log may be purged, for [`super::Group::compact`].
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::time::Instant;

/// How long a member may lag beyond the retention limits without catching up before it is left
/// behind, which means that the log is purged without regard to it.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);

/// What the members of a group still need of its log.
#[derive(Debug, Default)]
pub(super) struct Retention {
    settled: AtomicU64,
    /// The last log index that lies beyond the retention limits.
    beyond: AtomicU64,
    /// The last log index that is too old to be kept, because deleted data must leave the volume.
    expired: AtomicU64,
    /// The last log index that openraft has been asked to purge.
    purging: AtomicU64,
    /// For each member that is being sent a snapshot, the last log index that the snapshot covers.
    snapshots: Mutex<BTreeMap<u64, u64>>,
    /// For each member, the applied index that it last reported.
    applied: Mutex<BTreeMap<u64, u64>>,
    /// The members that lag beyond the retention limits.
    late: Mutex<BTreeMap<u64, LaggingMember>>,
}

/// The progress of a member that lags beyond the retention limits.
#[derive(Debug)]
struct LaggingMember {
    /// The last log index that the member has.
    at: u64,
    /// The member's smallest lag so far, in entries. `since` is when it reached that.
    least: u64,
    since: Instant,
    left_behind: bool,
}

impl Retention {
    /// Returns the index up to which every member's log holds the entries.
    pub(super) fn settled(&self) -> u64 {
        self.settled.load(Ordering::Relaxed)
    }

    /// Raises the index up to which all members hold the log, as observed or announced by a leader.
    pub(super) fn settle(&self, index: u64) {
        self.settled.fetch_max(index, Ordering::Relaxed);
    }

    /// Resets the recorded indexes after the replica has been emptied.
    pub(super) fn forget(&self) {
        self.settled.store(0, Ordering::Relaxed);
        self.beyond.store(0, Ordering::Relaxed);
        self.expired.store(0, Ordering::Relaxed);
        self.purging.store(0, Ordering::Relaxed);
    }

    /// Records that openraft has been asked to purge the entries up to `index`.
    pub(super) fn note_purge(&self, index: u64) {
        self.purging.fetch_max(index, Ordering::Relaxed);
    }

    pub(super) fn purging(&self) -> u64 {
        self.purging.load(Ordering::Relaxed)
    }

    /// Records that the entries up to `index` are too old to be kept.
    pub(super) fn expire(&self, index: u64) {
        self.expired.fetch_max(index, Ordering::Relaxed);
    }

    pub(super) fn expired(&self) -> u64 {
        self.expired.load(Ordering::Relaxed)
    }

    fn late(&self) -> MutexGuard<'_, BTreeMap<u64, LaggingMember>> {
        self.late.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that the entries up to `index` exceed the retention limits.
    pub(super) fn exceed(&self, index: u64) {
        self.beyond.fetch_max(index, Ordering::Relaxed);
    }

    /// Updates the lagging members from `matched`, each member's last known log index, and returns
    /// those that are newly left behind.
    ///
    /// A member that is catching up is not left behind: after a long snapshot it must replay what
    /// happened meanwhile, and another snapshot would take just as long.
    pub(super) fn leave_behind(&self, matched: &BTreeMap<u64, u64>, applied: u64, now: Instant) -> Vec<u64> {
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
            let late = LaggingMember {
                at: *at,
                least: nearest.map_or(lacks, |known| known.least),
                since,
                left_behind: nearest.is_some_and(|known| known.left_behind)
                    || now.duration_since(since) >= CATCH_UP_TIMEOUT,
            };
            if late.left_behind && nearest.is_some_and(|known| !known.left_behind) {
                left.push(*member);
            }
            all.insert(*member, late);
        }
        *self.late() = all;
        left
    }

    /// Returns whether the log is purged without regard to this member.
    pub(super) fn is_left_behind(&self, member: u64) -> bool {
        self.late().get(&member).is_some_and(|l| l.left_behind)
    }

    fn snapshots(&self) -> MutexGuard<'_, BTreeMap<u64, u64>> {
        self.snapshots.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the snapshots in progress, after dropping those that their receivers have reached.
    fn copied(&self, matched: &BTreeMap<u64, u64>) -> MutexGuard<'_, BTreeMap<u64, u64>> {
        let mut snapshots = self.snapshots();
        snapshots.retain(|to, last| matched.get(to).is_some_and(|at| at < last));
        snapshots
    }

    /// Returns the members that are being sent a snapshot.
    pub(super) fn snapshot_receivers(&self) -> BTreeSet<u64> {
        self.snapshots().keys().copied().collect()
    }

    fn applied(&self) -> MutexGuard<'_, BTreeMap<u64, u64>> {
        self.applied.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the applied index that a member reports in every reply. It can go backwards, for
    /// example after a power loss.
    pub(super) fn note_applied(&self, member: u64, index: u64) {
        self.applied().insert(member, index);
    }

    /// Returns the member's applied index, up to which a snapshot may omit bodies. Returns `None`
    /// until the member has replied.
    pub(super) fn applied_by(&self, member: u64) -> Option<u64> {
        self.applied().get(&member).copied()
    }

    /// Records that a snapshot up to index `last` is being sent to member `to`.
    pub(super) fn copying(&self, to: u64, last: u64) {
        self.snapshots().insert(to, last);
        self.late().remove(&to);
    }

    /// Records that a snapshot transfer failed. The member's applied index is forgotten too,
    /// because it may be restarting.
    ///
    /// The member stays left behind, because it still needs a snapshot. If every attempt gave it
    /// new time to catch up, a dead member would keep the log from being purged.
    pub(super) fn snapshot_failed(&self, to: u64, now: Instant) {
        self.applied().remove(&to);
        self.snapshots().remove(&to);
        let member = LaggingMember { at: 0, least: 0, since: now, left_behind: true };
        self.late().insert(to, member);
    }

    /// Returns the highest index that may be purged, given each member's last known log index in
    /// `matched`.
    ///
    /// The entries after a snapshot in progress are kept; otherwise its receiver would need another
    /// one, endlessly under load. So are those needed by a lagging member that is not left behind
    /// yet.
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

    /// Calls `leave_behind` with 1000 applied entries, of which the first 900 exceed the retention
    /// limits.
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
        // Sending a snapshot resets the member's timeout.
        retention.copying(3, 950);
        assert!(!retention.is_left_behind(3));
        assert!(left(&retention, &[(2, 900), (3, 100)], at(200)).is_empty());
        assert!(!retention.is_left_behind(3));
    }

    #[test]
    fn failed_snapshots_for_a_dead_member_do_not_keep_the_log() {
        let retention = Retention::default();
        let begin = Instant::now();
        let members = [(2, 990), (3, 100)];
        for second in 0..30 {
            let now = begin + Duration::from_secs(second);
            retention.copying(3, 950);
            retention.snapshot_failed(3, now);
            assert!(left(&retention, &members, now).is_empty(), "that is known");
            assert_eq!(retention.limit(&BTreeMap::from(members)), u64::MAX);
        }
        retention.copying(3, 950);
        assert!(!retention.is_left_behind(3));
    }

    #[test]
    fn the_log_stays_for_a_member_beyond_the_limits_until_it_is_left_behind() {
        let retention = Retention::default();
        let begin = Instant::now();
        let limit = |at| retention.limit(&BTreeMap::from([(2, 990), (3, at)]));
        left(&retention, &[(2, 990), (3, 100)], begin);
        assert_eq!(limit(100), 100);
        left(&retention, &[(2, 990), (3, 300)], begin + CATCH_UP_TIMEOUT);
        assert_eq!(limit(300), 300, "what it has may go");
        left(&retention, &[(2, 990), (3, 300)], begin + CATCH_UP_TIMEOUT * 2);
        assert_eq!(limit(300), u64::MAX);
        // After its snapshot, the member continues from the snapshot's index.
        retention.copying(3, 500);
        left(&retention, &[(2, 990), (3, 300)], begin + CATCH_UP_TIMEOUT * 9);
        assert_eq!(limit(300), 500);
        left(&retention, &[(2, 990), (3, 500)], begin + CATCH_UP_TIMEOUT * 10);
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
        // The log grows as fast as the member reads it, so its lag does not shrink.
        let now = begin + Duration::from_secs(800 * 9);
        let matched = |at| BTreeMap::from([(3, at)]);
        retention.exceed(5000);
        assert!(retention.leave_behind(&matched(899), 1000, now).is_empty());
        let later = now + CATCH_UP_TIMEOUT;
        assert_eq!(retention.leave_behind(&matched(1899), 2000, later), [3]);
        // The member is within the retention limits again.
        let later = later + CATCH_UP_TIMEOUT;
        assert!(retention.leave_behind(&matched(5000), 6000, later).is_empty());
        assert!(!retention.is_left_behind(3));
    }

    #[test]
    fn a_snapshot_that_went_nowhere_keeps_nothing() {
        let retention = Retention::default();
        retention.copying(3, 500);
        retention.snapshot_failed(3, Instant::now());
        assert_eq!(retention.limit(&BTreeMap::from([(3, 0)])), u64::MAX);
        retention.copying(3, 500);
        let without = BTreeMap::from([(2, 900)]);
        assert_eq!(retention.limit(&without), u64::MAX, "no member any more");
    }
}
