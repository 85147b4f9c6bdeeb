//! This node's local view of a group: its leader, its members and their replication progress.
use super::{
    codec,
    groups::Group,
    replica_sync::Observations,
    types::{LogId, TypeConfig},
};
use openraft::{Instant, RaftMetrics, ServerState, async_runtime::WatchReceiver};
use sealane_store::LogPosition;
use sealane_wire::v1::{self, replica_status::State};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// Number of maximum election timeouts for which a leader without a quorum still counts as having
/// led lately.
const RECENT_LEADER_TIMEOUTS: u32 = 10;
/// Number of maximum election timeouts of silence after which a follower considers its leader gone.
const LOST_LEADER_TIMEOUTS: u32 = 4;
/// Number of maximum election timeouts of silence after which a replica is no longer in sync.
const SILENT_REPLICA_TIMEOUTS: u32 = 2;

/// What this node knows of a group right now.
#[derive(Debug, Clone, Default)]
pub struct GroupView {
    /// Current leader, if known.
    pub leader: Option<u64>,
    /// Current term.
    pub term: u64,
    /// Whether this node has heard from a leader recently. `leader` alone cannot tell, because with
    /// pre-vote a partitioned node never forgets its last leader.
    pub leader_contact: bool,
    /// Whether this node leads and has heard from a quorum within an election timeout.
    pub quorum: bool,
    /// Last entry in the local log.
    pub last_log: u64,
    /// Last applied entry.
    pub applied: u64,
    /// The number of committed entries that are not yet applied here. `None` until a leader has
    /// been heard.
    pub behind: Option<u64>,
    /// Last purged entry.
    pub purged: u64,
    /// Voters of the effective membership.
    pub voters: BTreeSet<u64>,
    /// Learners of the effective membership.
    pub learners: BTreeSet<u64>,
    /// Whether the membership is uniform, that is, no joint-consensus change is in progress.
    pub uniform: bool,
    /// Log index of the membership.
    pub membership: Option<u64>,
    /// Whether the membership entry has been applied here, and so is committed.
    pub committed: bool,
    /// On the leader: the last log index that each member has acknowledged to it, if any.
    pub matched: BTreeMap<u64, u64>,
    /// On the leader: the peers that answered a heartbeat recently. `matched` also includes peers
    /// that have since died.
    pub responsive: BTreeSet<u64>,
    /// On the leader: the replicas of all voters and learners, including its own.
    pub replicas: Vec<v1::ReplicaStatus>,
}

impl GroupView {
    /// Returns whether this node leads, and finds that the replica of `node` is not in sync.
    pub(crate) fn is_out_of_sync(&self, node: u64) -> bool {
        self.replicas.iter().any(|r| r.node_id == node && r.state() != State::InSync)
    }

    /// Returns whether the leader can give `node` a new role: its replica is in sync, and it has
    /// answered within the last election timeout.
    pub(crate) fn is_available(&self, node: u64) -> bool {
        self.responsive.contains(&node) && !self.is_out_of_sync(node)
    }

    /// Returns the voters to which `leader` may transfer leadership.
    ///
    /// Normally only available voters qualify, because a leader stops sending heartbeats during a
    /// transfer, and a failed one leaves the group leaderless until an election. Without a quorum
    /// any voter qualifies: there is nothing to lose, and their replies may merely arrive too late.
    pub(crate) fn successors_of(&self, leader: u64) -> impl Iterator<Item = u64> {
        let others = self.voters.iter().copied().filter(move |n| *n != leader);
        others.filter(move |n| !self.quorum || self.is_available(*n))
    }
}

impl Group {
    /// What this node knows of the group.
    pub fn view(&self) -> GroupView {
        let m = self.inner.raft().metrics();
        let m = m.borrow_watched();
        let membership = m.membership_config.membership();
        let index = |l: &Option<LogId>| l.map_or(0, |l| l.index);
        let answered_within = |silence: Duration| -> BTreeSet<u64> {
            let answers = m.heartbeat.iter().flatten();
            answers.filter(|(_, at)| at.is_some_and(|at| at.elapsed() < silence)).map(|(node, _)| *node).collect()
        };
        let mut view = GroupView {
            leader: m.current_leader,
            term: m.current_term,
            leader_contact: self.inner.leader_contact_within(self.election_max * LOST_LEADER_TIMEOUTS),
            quorum: m.state == ServerState::Leader
                && (membership.voter_ids().count() == 1
                    || m.last_quorum_acked.is_some_and(|at| at.elapsed() < self.election_max)),
            last_log: m.last_log_index.unwrap_or(0),
            applied: index(&m.last_applied),
            behind: m.cluster_committed.map(|c| c.index.saturating_sub(index(&m.last_applied))),
            purged: index(&m.purged),
            voters: membership.voter_ids().collect(),
            learners: membership.learner_ids().collect(),
            uniform: membership.get_joint_config().len() <= 1,
            membership: m.membership_config.log_id().as_ref().map(|l| l.index),
            committed: m.membership_config.log_id().as_ref().map(|l| l.index) <= m.last_applied.map(|l| l.index),
            matched: m
                .replication
                .iter()
                .flatten()
                .filter_map(|(node, at)| Some((*node, at.as_ref()?.index)))
                .collect(),
            responsive: answered_within(self.election_max),
            replicas: Vec::new(),
        };
        if m.state == ServerState::Leader {
            let max_silence = self.election_max * SILENT_REPLICA_TIMEOUTS;
            let mut answering = answered_within(max_silence);
            answering.insert(self.node_id);
            let observed = Observations {
                due: self.inner.sync.due(),
                is_new: self.inner.sync.age_of(view.term, tokio::time::Instant::now()) < max_silence,
                answering,
                copying: self.inner.retention.snapshot_receivers(),
                spared: self.spared_members(&view),
            };
            view.replicas = observed.replicas(&view);
        }
        view
    }

    /// Returns whether the group's leader finds that this node's replica is not in sync.
    pub(crate) fn is_out_of_sync(&self, view: &GroupView) -> bool {
        if view.leader == Some(self.node_id) {
            return view.is_out_of_sync(self.node_id);
        }
        let max_age = self.election_max * LOST_LEADER_TIMEOUTS;
        self.inner.sync.is_reported_out_of_sync(max_age, tokio::time::Instant::now())
    }

    /// Returns, on a leader, the position up to which each other member's log is both durable and
    /// committed. That member can never legitimately lose those entries.
    pub(crate) fn witnessed(&self) -> Option<BTreeMap<u64, LogPosition>> {
        witnessed(&self.inner.raft().metrics().borrow_watched())
    }

    /// Returns the index of the last entry in the local log. This is far cheaper than [`Self::view`].
    pub(crate) fn last_log_index(&self) -> Option<u64> {
        self.inner.raft().metrics().borrow_watched().last_log_index
    }

    /// Members with their addresses.
    pub fn members(&self) -> BTreeMap<u64, String> {
        let m = self.inner.raft().metrics();
        let m = m.borrow_watched();
        m.membership_config.membership().nodes().map(|(id, p)| (*id, p.address.clone())).collect()
    }

    /// A voter other than this node that answers and holds (nearly) all of the log.
    pub fn most_caught_up_peer(&self) -> Option<u64> {
        let v = self.view();
        v.matched
            .iter()
            .filter(|(n, _)| v.successors_of(self.node_id).any(|successor| successor == **n))
            .max_by_key(|(_, at)| **at)
            .map(|(n, _)| *n)
    }

    /// Returns the current term if this node may accept mail for the group: it [leads](Self::leads)
    /// the group, and the group has enough voters.
    pub fn leading(&self) -> Option<u64> {
        let voters = {
            let m = self.inner.raft().metrics();
            let m = m.borrow_watched();
            m.membership_config.membership().voter_ids().count()
        };
        let full = voters >= usize::try_from(self.replicas).unwrap_or(usize::MAX);
        self.leads().filter(|_| full)
    }

    /// Returns the current term if this node leads the group: it has applied an entry of that term,
    /// and a quorum has answered within the election timeout. A deposed leader therefore stops
    /// claiming leadership within [`Self::overlap`].
    pub fn leads(&self) -> Option<u64> {
        self.leads_within(self.election_max)
    }

    /// Like [`Self::leads`], but tolerates a quorum that has been silent for several election
    /// timeouts.
    pub fn led_lately(&self) -> Option<u64> {
        self.leads_within(self.election_max * RECENT_LEADER_TIMEOUTS)
    }

    fn leads_within(&self, silence: Duration) -> Option<u64> {
        let m = self.inner.raft().metrics();
        let m = m.borrow_watched();
        let caught_up = m.last_applied.is_some_and(|l| l.leader_id.term == m.current_term);
        let alone = m.membership_config.membership().voter_ids().count() == 1;
        let fresh = alone || m.last_quorum_acked.is_some_and(|at| at.elapsed() < silence);
        (m.state == ServerState::Leader && caught_up && fresh).then_some(m.current_term)
    }

    /// Returns the longest time for which two nodes may both believe that they lead.
    pub fn overlap(&self) -> Duration {
        self.election_max
    }
}

/// Returns the durable and committed log position of each follower.
///
/// These positions stay true forever, so even a leader that has lost its quorum reports them: the
/// follower that it lost may come back with an old copy of its volume. A follower acknowledges only
/// synced entries, so a power loss cannot invalidate them.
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
    fn a_leader_without_a_quorum_still_reports_durable_positions() {
        let at = |index| LogPosition { term: 3, node: 1, index };
        let id = |index| Some(codec::log_id(at(index)));
        let mut m = RaftMetrics::<TypeConfig>::new_initial(1);
        m.state = ServerState::Leader;
        m.last_applied = id(50);
        m.replication = Some([(1, id(60)), (2, id(40)), (3, id(60)), (4, None)].into());
        assert!(m.last_quorum_acked.is_none());
        // Positions are capped at the applied index, because uncommitted entries may be truncated.
        let known = BTreeMap::from([(2, at(40)), (3, at(50))]);
        assert_eq!(witnessed(&m), Some(known));
        m.replication = None;
        assert_eq!(witnessed(&m), None, "it leads no more");
    }
}
