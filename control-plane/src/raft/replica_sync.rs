//! Decides whether a replica is in sync, that is, whether its leader counts its acknowledgements.
//!
//! Only the leader can know. It reports the states in its [`GroupView`], and tells each member its
//! own with every request, so that status, readiness and membership changes rest on one fact.
use super::view::GroupView;
use sealane_wire::v1::{self, replica_status::State};
use std::{
    collections::{BTreeSet, VecDeque},
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::time::Instant;

/// How long a replica that is in sync may take to acknowledge an entry. A limit in entries would be
/// too tight for a busy group, and would never be reached in a quiet one.
const MAX_DELAY: Duration = Duration::from_secs(5);

/// What a leader knows of its members beyond their progress.
#[derive(Debug, Default)]
pub(super) struct Observations {
    /// The last log index that every member should have by now.
    pub(super) due: u64,
    /// Whether the leader was elected so recently that it may not know how far a healthy member is.
    pub(super) is_new: bool,
    /// The members that answer, including the leader.
    pub(super) answering: BTreeSet<u64>,
    /// The members that are being sent a snapshot.
    pub(super) copying: BTreeSet<u64>,
    /// The members that are not to store more mail; see [`super::disk_space`].
    pub(super) spared: BTreeSet<u64>,
}

impl Observations {
    /// Returns the status of every voter and learner in a leader's `view`.
    pub(super) fn replicas(&self, view: &GroupView) -> Vec<v1::ReplicaStatus> {
        let status = |node: &u64| v1::ReplicaStatus {
            node_id: *node,
            state: self.state(node, view).into(),
            lag: view.matched.get(node).map(|at| view.last_log.saturating_sub(*at)),
        };
        view.voters.union(&view.learners).map(status).collect()
    }

    fn state(&self, node: &u64, view: &GroupView) -> State {
        // The log may have been truncated since `due` was its end.
        let due = self.due.min(view.last_log);
        // A follower that lacks purged entries needs a snapshot. The leader may purge what its
        // followers have before its own sync ends.
        let due = if view.leader == Some(*node) { due } else { due.max(view.purged) };
        let state = if view.voters.iter().eq([node]) {
            // A sole voter has every committed entry, however slow its disk is.
            State::InSync
        } else if !self.answering.contains(node) {
            State::Silent
        } else if self.spared.contains(node) {
            State::NoSpace
        } else if view.matched.get(node).is_some_and(|at| *at >= due) {
            State::InSync
        } else if self.copying.contains(node) {
            State::Snapshot
        } else {
            State::Lagging
        };
        match state {
            State::Silent | State::Lagging if self.is_new => State::Pending,
            state => state,
        }
    }
}

/// What a node remembers about the replicas of one group, as leader and as follower.
#[derive(Debug, Default)]
pub(super) struct ReplicaSync(Mutex<Memory>);

#[derive(Debug, Default)]
struct Memory {
    /// The end of the local log at each heartbeat, from the last one that is [`MAX_DELAY`] old.
    log_ends: VecDeque<(Instant, u64)>,
    /// The last recorded term, and when it was first recorded.
    term: Option<(u64, Instant)>,
    /// On a leader, the replicas as of its last heartbeat.
    replicas: Vec<v1::ReplicaStatus>,
    /// When a leader last reported this node's replica as not in sync, unless it is in sync again.
    reported_out_of_sync: Option<Instant>,
}

impl ReplicaSync {
    fn memory(&self) -> MutexGuard<'_, Memory> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the group's view. It is called once per heartbeat interval.
    pub(super) fn record(&self, view: GroupView, now: Instant) {
        let mut memory = self.memory();
        if memory.term.is_none_or(|(term, _)| term != view.term) {
            memory.term = Some((view.term, now));
        }
        memory.replicas = view.replicas;
        let ends = &mut memory.log_ends;
        ends.push_back((now, view.last_log));
        while ends.get(1).is_some_and(|(at, _)| now - *at >= MAX_DELAY) {
            ends.pop_front();
        }
    }

    /// Returns where the local log ended [`MAX_DELAY`] ago, or at the start if that is later.
    pub(super) fn due(&self) -> u64 {
        self.memory().log_ends.front().map_or(0, |(_, end)| *end)
    }

    /// Returns how long ago `term` was first recorded.
    pub(super) fn age_of(&self, term: u64, now: Instant) -> Duration {
        let recorded = self.memory().term.filter(|(recorded, _)| *recorded == term);
        recorded.map_or(Duration::ZERO, |(_, at)| now - at)
    }

    /// Returns the state to report to `member`. It is unspecified just after an election.
    pub(super) fn state_of(&self, member: u64) -> State {
        let memory = self.memory();
        let replica = memory.replicas.iter().find(|r| r.node_id == member);
        replica.map_or(State::Unspecified, v1::ReplicaStatus::state)
    }

    /// Records the state that a leader has reported for this node's replica.
    pub(super) fn note_report(&self, state: State, now: Instant) {
        if state != State::Unspecified {
            self.memory().reported_out_of_sync = (state != State::InSync).then_some(now);
        }
    }

    /// Returns whether the last report says that this node's replica is not in sync. A report counts
    /// only for `max_age`, because the next leader may be of a release that sends none.
    pub(super) fn is_reported_out_of_sync(&self, max_age: Duration, now: Instant) -> bool {
        let reported = self.memory().reported_out_of_sync;
        reported.is_some_and(|at| now - at < max_age)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_is_in_sync_only_if_it_answers_and_has_what_is_due() {
        let view = GroupView {
            voters: (1..=5).collect(),
            learners: [6, 7].into(),
            matched: [(1, 100), (2, 80), (3, 79), (5, 100), (6, 10), (7, 100)].into(),
            last_log: 100,
            ..GroupView::default()
        };
        let observed = Observations {
            due: 80,
            is_new: false,
            answering: [1, 2, 3, 4, 6, 7].into(),
            copying: [6].into(),
            spared: [7].into(),
        };
        let replicas = observed.replicas(&view);
        let found: Vec<_> = replicas.iter().map(|r| (r.state(), r.lag)).collect();
        let expected = [
            (State::InSync, Some(0)),
            (State::InSync, Some(20)),
            (State::Lagging, Some(21)),
            (State::Lagging, None),
            (State::Silent, Some(0)),
            (State::Snapshot, Some(90)),
            (State::NoSpace, Some(0)),
        ];
        assert_eq!(found, expected);
        let purged = GroupView { purged: 81, ..view };
        assert_eq!(observed.state(&2, &purged), State::Lagging);
    }

    #[test]
    fn a_new_leader_calls_no_member_silent_or_lagging() {
        let view = GroupView {
            voters: (1..=4).collect(),
            matched: [(1, 100), (2, 10)].into(),
            last_log: 100,
            ..GroupView::default()
        };
        let observed = Observations { due: 80, is_new: true, answering: [1, 2, 3].into(), ..Observations::default() };
        assert_eq!(observed.state(&1, &view), State::InSync);
        assert_eq!([2, 3, 4].map(|n| observed.state(&n, &view)), [State::Pending; 3]);
    }

    #[test]
    fn a_term_ages_from_its_first_heartbeat() {
        let sync = ReplicaSync::default();
        let start = Instant::now();
        let at = |second| start + Duration::from_secs(second);
        for (second, term) in [(0, 1), (1, 2), (2, 2)] {
            sync.record(GroupView { term, ..GroupView::default() }, at(second));
        }
        assert_eq!(sync.age_of(2, at(5)), Duration::from_secs(4));
        assert_eq!(sync.age_of(3, at(5)), Duration::ZERO);
    }

    #[test]
    fn an_entry_is_due_five_seconds_after_it_was_appended() {
        let sync = ReplicaSync::default();
        let start = Instant::now();
        for second in 0..100 {
            let view = GroupView { last_log: 1000 + second, ..GroupView::default() };
            sync.record(view, start + Duration::from_secs(second));
            assert_eq!(sync.due(), 1000 + second.saturating_sub(5));
        }
    }

    #[test]
    fn a_report_holds_until_it_is_replaced_or_old() {
        let sync = ReplicaSync::default();
        let now = Instant::now();
        let max_age = Duration::from_secs(4);
        assert!(!sync.is_reported_out_of_sync(max_age, now));
        sync.note_report(State::Lagging, now);
        sync.note_report(State::Unspecified, now);
        assert!(sync.is_reported_out_of_sync(max_age, now));
        assert!(!sync.is_reported_out_of_sync(max_age, now + max_age));
        sync.note_report(State::InSync, now);
        assert!(!sync.is_reported_out_of_sync(max_age, now));
    }
}
