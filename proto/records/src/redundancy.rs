//! How many nodes may fail, according to the replicas that the leaders count as in sync.
//!
//! Only a leader's status lists replicas. A caller with several statuses of one group passes the
//! one with the highest term, so that a deposed leader is not believed.
use crate::v1::{GroupStatus, ReplicaStatus, replica_status::State};

/// The redundancy of a group or a cluster, ordered from worst to best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Redundancy {
    /// There is no leader with a majority in sync, so nothing can be committed.
    NoMajority,
    /// The leader was not reached, has just been elected, or its release does not report replicas.
    Unknown,
    /// A majority stays in sync if this many more nodes fail, whichever they are.
    Tolerates(usize),
}

impl Redundancy {
    /// Returns the redundancy of a cluster, which is that of its weakest group.
    pub fn of(groups: &[GroupStatus]) -> Self {
        let each = groups.iter().map(GroupStatus::redundancy);
        each.min().unwrap_or(Self::Unknown)
    }

    /// Returns how many more nodes may fail, or `None` if that is unknown.
    pub fn tolerated_failures(self) -> Option<usize> {
        match self {
            Self::NoMajority => Some(0),
            Self::Unknown => None,
            Self::Tolerates(nodes) => Some(nodes),
        }
    }
}

impl GroupStatus {
    /// Returns the replica on `node`, if the leader reports it as not in sync.
    pub fn out_of_sync(&self, node: u64) -> Option<&ReplicaStatus> {
        let replica = self.replicas.iter().find(|r| r.node_id == node)?;
        (replica.state() != State::InSync).then_some(replica)
    }

    /// Returns the voters that the leader reports as not in sync.
    pub fn voters_out_of_sync(&self) -> impl Iterator<Item = u64> {
        let voters = self.voters.iter().copied();
        voters.filter(|node| self.out_of_sync(*node).is_some())
    }

    /// Returns the voters of which a new leader does not know yet whether they are in sync.
    pub fn pending_voters(&self) -> impl Iterator<Item = u64> {
        let pending = self.replicas.iter().filter(|r| r.state() == State::Pending);
        pending.map(|r| r.node_id).filter(|node| self.voters.contains(node))
    }

    /// Returns the group's redundancy. Learners do not add to it.
    pub fn redundancy(&self) -> Redundancy {
        let is_unreported = self.replicas.is_empty() && (self.quorum || self.leader != 0);
        if is_unreported || self.pending_voters().next().is_some() {
            return Redundancy::Unknown;
        }
        let in_sync = self.voters.len() - self.voters_out_of_sync().count();
        match in_sync.checked_sub(self.voters.len() / 2 + 1) {
            Some(spare) if self.quorum => Redundancy::Tolerates(spare),
            _ => Redundancy::NoMajority,
        }
    }

    /// Whether stopping `node` is known to cost the group its majority in sync.
    pub fn depends_on(&self, node: u64) -> bool {
        self.redundancy() == Redundancy::Tolerates(0) && self.voters.contains(&node) && self.out_of_sync(node).is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::{Redundancy::*, State::*, *};

    /// Builds a leader's status. Nodes are numbered from 1, and those after `voters` are learners.
    fn group(voters: u64, states: &[State]) -> GroupStatus {
        let replica = |(state, node_id): (&State, u64)| ReplicaStatus { node_id, state: (*state).into(), lag: None };
        GroupStatus {
            leader: 1,
            quorum: true,
            voters: (1..=voters).collect(),
            replicas: states.iter().zip(1..).map(replica).collect(),
            ..Default::default()
        }
    }

    #[test]
    fn only_voters_in_sync_count() {
        let cases: [(u64, &[State], Redundancy, &[u64]); 11] = [
            (3, &[InSync; 3], Tolerates(1), &[]),
            (3, &[InSync, Lagging, InSync], Tolerates(0), &[1, 3]),
            (3, &[InSync, Snapshot, Silent], NoMajority, &[]),
            (3, &[InSync, InSync, NoSpace, InSync], Tolerates(0), &[1, 2]),
            (3, &[InSync, InSync, InSync, Silent], Tolerates(1), &[]),
            (3, &[InSync, InSync, Unspecified], Tolerates(0), &[1, 2]),
            (3, &[InSync, Pending, Pending], Unknown, &[]),
            (3, &[InSync, InSync, InSync, Pending], Tolerates(1), &[]),
            (4, &[InSync; 4], Tolerates(1), &[]),
            (5, &[InSync; 5], Tolerates(2), &[]),
            (1, &[InSync], Tolerates(0), &[1]),
        ];
        for (voters, states, redundancy, needed) in cases {
            let group = group(voters, states);
            assert_eq!(group.redundancy(), redundancy, "{states:?}");
            let found: Vec<u64> = (1..=5).filter(|n| group.depends_on(*n)).collect();
            assert_eq!(found, needed, "{states:?}");
        }
    }

    #[test]
    fn only_a_leader_with_a_quorum_vouches_for_redundancy() {
        let without_quorum = |leader, states| GroupStatus { leader, quorum: false, ..group(3, states) };
        for (who, status, redundancy) in [
            ("an older leader", group(3, &[]), Unknown),
            ("a follower", without_quorum(1, &[]), Unknown),
            ("a candidate", without_quorum(0, &[]), NoMajority),
            ("deposed", without_quorum(1, &[InSync; 3]), NoMajority),
        ] {
            assert_eq!(status.voters_out_of_sync().count(), 0, "{who}");
            assert!(!status.depends_on(1), "{who}");
            let cluster = [group(3, &[InSync; 3]), status];
            assert_eq!(Redundancy::of(&cluster), redundancy, "{who}");
        }
        assert_eq!(Redundancy::of(&[]), Unknown);
    }
}
