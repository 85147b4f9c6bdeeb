//! What this node knows of a group, without asking anybody: who leads, who its members are, how far
//! each of them is.
use super::{
    codec,
    groups::Group,
    types::{LogId, TypeConfig},
};
use openraft::{Instant, RaftMetrics, ServerState, async_runtime::WatchReceiver};
use sealane_store::LogPosition;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// Elections that a quorum may be late for before a leader counts as one of the past.
const MOMENT: u32 = 10;
/// A leader that is silent for so many of the longest election timeouts is not there.
const SILENCE: u32 = 4;

/// What this node knows of a group right now.
#[derive(Debug, Clone, Default)]
pub struct GroupView {
    /// Current leader, if known.
    pub leader: Option<u64>,
    /// Current term.
    pub term: u64,
    /// A leader spoke to this node lately. One that is cut off knows its last leader for ever: with
    /// pre-votes nothing makes it forget.
    pub heard: bool,
    /// This node leads and heard from a quorum within an election timeout.
    pub quorum: bool,
    /// Last entry in the local log.
    pub last_log: u64,
    /// Last applied entry.
    pub applied: u64,
    /// Entries that a quorum has and that are not applied here; unknown before the leader spoke.
    pub behind: Option<u64>,
    /// Last purged entry.
    pub purged: u64,
    /// Voters of the effective membership.
    pub voters: BTreeSet<u64>,
    /// Learners of the effective membership.
    pub learners: BTreeSet<u64>,
    /// No change of membership is under way.
    pub uniform: bool,
    /// Log index of the membership.
    pub membership: Option<u64>,
    /// It is applied here, so committed.
    pub committed: bool,
    /// On the leader: entries acknowledged by each peer.
    pub matched: BTreeMap<u64, u64>,
    /// On the leader: peers that answered it lately. What is in `matched` may be of one that died
    /// since.
    pub awake: BTreeSet<u64>,
}

impl GroupView {
    /// Who may take leadership over from `leader`, as far as it knows: voters that answer. One that
    /// does not is never asked: a leader that hands over sends no heartbeats any more, so the group
    /// would be without one until the others elect. A leader without a quorum has nothing to lose:
    /// perhaps their answers only come too late to count, and any of them would lead better.
    pub(crate) fn heirs_of(&self, leader: u64) -> impl Iterator<Item = u64> {
        let others = self.voters.iter().copied().filter(move |n| *n != leader);
        others.filter(move |n| !self.quorum || self.awake.contains(n))
    }
}

impl Group {
    /// What this node knows of the group.
    pub fn view(&self) -> GroupView {
        let m = self.inner.raft().metrics();
        let m = m.borrow_watched();
        let membership = m.membership_config.membership();
        let index = |l: &Option<LogId>| l.map_or(0, |l| l.index);
        GroupView {
            leader: m.current_leader,
            term: m.current_term,
            heard: self.inner.heard_within(self.election_max * SILENCE),
            quorum: m.state == ServerState::Leader
                && (membership.voter_ids().count() == 1
                    || m.last_quorum_acked
                        .is_some_and(|at| at.elapsed() < self.election_max)),
            last_log: m.last_log_index.unwrap_or(0),
            applied: index(&m.last_applied),
            behind: m
                .cluster_committed
                .map(|c| c.index.saturating_sub(index(&m.last_applied))),
            purged: index(&m.purged),
            voters: membership.voter_ids().collect(),
            learners: membership.learner_ids().collect(),
            uniform: membership.get_joint_config().len() <= 1,
            membership: m.membership_config.log_id().as_ref().map(|l| l.index),
            committed: m.membership_config.log_id().as_ref().map(|l| l.index)
                <= m.last_applied.map(|l| l.index),
            matched: m
                .replication
                .iter()
                .flatten()
                .map(|(node, at)| (*node, at.as_ref().map_or(0, |l| l.index)))
                .collect(),
            awake: m
                .heartbeat
                .iter()
                .flatten()
                .filter(|(_, at)| at.is_some_and(|at| at.elapsed() < self.election_max))
                .map(|(node, _)| *node)
                .collect(),
        }
    }

    /// How far the logs of other members are durable and committed, if this node is a leader: what
    /// they can never be without again.
    pub(crate) fn witnessed(&self) -> Option<BTreeMap<u64, LogPosition>> {
        witnessed(&self.inner.raft().metrics().borrow_watched())
    }

    /// Members with their addresses.
    pub fn members(&self) -> BTreeMap<u64, String> {
        let m = self.inner.raft().metrics();
        let m = m.borrow_watched();
        m.membership_config
            .membership()
            .nodes()
            .map(|(id, p)| (*id, p.address.clone()))
            .collect()
    }

    /// A voter other than this node that answers and holds (nearly) all of the log.
    pub fn most_caught_up_peer(&self) -> Option<u64> {
        let v = self.view();
        v.matched
            .iter()
            .filter(|(n, _)| v.heirs_of(self.node_id).any(|heir| heir == **n))
            .max_by_key(|(_, at)| **at)
            .map(|(n, _)| *n)
    }

    /// The term in which this node may take mail for this group: it leads, its state machine holds
    /// an entry of its own term, a quorum answered lately, and the group has all its replicas.
    pub fn leading(&self) -> Option<u64> {
        let voters = {
            let m = self.inner.raft().metrics();
            let m = m.borrow_watched();
            m.membership_config.membership().voter_ids().count()
        };
        let full = voters >= usize::try_from(self.replicas).unwrap_or(usize::MAX);
        self.leads().filter(|_| full)
    }

    /// The term in which this node leads this group: it holds an entry of its own term, and a
    /// quorum answered within the time that followers wait before they elect another. So it says no
    /// more when it was replaced `overlap` ago.
    pub fn leads(&self) -> Option<u64> {
        self.leads_within(self.election_max)
    }

    /// The same, or it did a moment ago and knows nobody else: its quorum is late.
    pub fn led_lately(&self) -> Option<u64> {
        self.leads_within(self.election_max * MOMENT)
    }

    fn leads_within(&self, silence: Duration) -> Option<u64> {
        let m = self.inner.raft().metrics();
        let m = m.borrow_watched();
        let caught_up = m
            .last_applied
            .is_some_and(|l| l.leader_id.term == m.current_term);
        let alone = m.membership_config.membership().voter_ids().count() == 1;
        let fresh = alone || m.last_quorum_acked.is_some_and(|at| at.elapsed() < silence);
        (m.state == ServerState::Leader && caught_up && fresh).then_some(m.current_term)
    }

    /// The longest time for which two nodes may both say that they lead.
    pub fn overlap(&self) -> Duration {
        self.election_max
    }
}

/// True for ever, so a leader that lost its quorum says it too: the one that made it a quorum may
/// come back with an old copy of its volume. A follower answers when its disk has what it was sent,
/// so a power loss takes nothing of this.
fn witnessed(m: &RaftMetrics<TypeConfig>) -> Option<BTreeMap<u64, LogPosition>> {
    let committed = codec::position(m.last_applied.as_ref()?);
    let others = m.replication.as_ref()?.iter().filter(|(n, _)| **n != m.id);
    let of = others.filter_map(|(node, at)| {
        let durable = codec::position(at.as_ref()?);
        Some((*node, durable.min(committed)))
    });
    Some(of.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_without_a_quorum_still_says_what_others_can_never_be_without() {
        let at = |index| LogPosition {
            term: 3,
            node: 1,
            index,
        };
        let id = |index| Some(codec::log_id(at(index)));
        let mut m = RaftMetrics::<TypeConfig>::new_initial(1);
        m.state = ServerState::Leader;
        m.last_applied = id(50);
        m.replication = Some([(1, id(60)), (2, id(40)), (3, id(60)), (4, None)].into());
        assert!(m.last_quorum_acked.is_none());
        // What is not committed may be taken back.
        let known = BTreeMap::from([(2, at(40)), (3, at(50))]);
        assert_eq!(witnessed(&m), Some(known));
        m.replication = None;
        assert_eq!(witnessed(&m), None, "it leads no more");
    }
}
