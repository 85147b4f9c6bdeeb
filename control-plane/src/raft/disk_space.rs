//! Decides what happens to mail when volumes are full.
//!
//! A commit is written by a majority, so a leader must consider its followers' volumes as well as
//! its own:
//!
//! - While the leader and a majority have room, the shard accepts mail. A full follower is *spared*:
//!   it refuses entries with content, and is not in sync until it has room again.
//! - Otherwise the shard refuses new mail. Full followers then catch up within their reserve, because
//!   deliveries must be committed to free space.
use super::{
    groups::{Group, Groups},
    view::GroupView,
};
use sealane_types::GroupId;
use sealane_wire::v1::{self, replica_status::State};
use std::{
    collections::BTreeSet,
    sync::{Mutex, MutexGuard, PoisonError},
};

/// How much space is left on this node's volume.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum FreeSpace {
    #[default]
    Enough,
    /// Only the reserve is left, which is not for new mail.
    Reserve,
    /// The database needs what is left for its own work.
    Exhausted,
}

impl FreeSpace {
    /// Returns whether a follower with this much space stores the entries of `request`.
    ///
    /// Even an exhausted one stores content that cannot be committed without it. That is no new
    /// mail, but a bounce for instance, and all deliveries would wait behind it.
    pub(super) fn admits(self, request: &v1::AppendRequest) -> bool {
        let Some(content) = request.entries.iter().find(|e| !e.body.is_empty()) else {
            return true;
        };
        let spared = request.replica_state() == State::NoSpace;
        let committed = content.id.map(|id| id.index) <= request.leader_commit.map(|id| id.index);
        match self {
            Self::Enough => true,
            Self::Reserve => !spared,
            Self::Exhausted => !spared && !committed,
        }
    }
}

/// What this node knows of the space on its own volume and on those of its peers.
#[derive(Debug, Default)]
pub(super) struct Volumes {
    own: Mutex<FreeSpace>,
    full_peers: Mutex<BTreeSet<u64>>,
}

impl Volumes {
    fn own(&self) -> MutexGuard<'_, FreeSpace> {
        self.own.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn full_peers(&self) -> MutexGuard<'_, BTreeSet<u64>> {
        self.full_peers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records whether a peer's volume is full, which it reports in every append reply.
    pub(super) fn note_peer(&self, peer: u64, full: bool) {
        let mut all = self.full_peers();
        if full && all.insert(peer) {
            tracing::warn!(peer, "a peer takes no new mail: its volume is nearly full");
        } else if !full && all.remove(&peer) {
            tracing::info!(peer, "a peer has room for new mail again");
        }
    }
}

impl Groups {
    /// Sets how much space this node's volume has. Leaders learn from the next heartbeat reply
    /// whether it is full.
    pub(crate) fn set_free_space(&self, space: FreeSpace) {
        *self.factory.volumes().own() = space;
    }

    pub(super) fn free_space(&self) -> FreeSpace {
        *self.factory.volumes().own()
    }

    /// Returns whether this node's volume is too full for new mail.
    pub(crate) fn is_full(&self) -> bool {
        self.free_space() != FreeSpace::Enough
    }

    /// Returns whether a group that this node leads must refuse new mail for lack of disk space.
    pub(crate) fn is_out_of_space(&self, group: &Group) -> bool {
        if self.is_full() {
            return true;
        }
        let full = self.factory.volumes().full_peers().clone();
        !full.is_empty() && lacks_space(&group.view(), self.node_id(), &full)
    }
}

impl Group {
    /// Returns whether the leader with this `view` has a follower that is full and not in sync.
    pub(crate) fn has_stalled_follower(&self, view: &GroupView) -> bool {
        self.volumes.full_peers().iter().any(|peer| view.is_out_of_sync(*peer))
    }

    /// Returns the full peers that the leader with this `view` can do without. Group 0 spares none,
    /// because it stores no mail.
    pub(super) fn spared_members(&self, view: &GroupView) -> BTreeSet<u64> {
        let full = self.volumes.full_peers().clone();
        let accepts_mail = self.id() != GroupId::META
            && *self.volumes.own() == FreeSpace::Enough
            && !lacks_space(view, self.node_id, &full);
        if accepts_mail { full } else { BTreeSet::new() }
    }
}

/// Returns whether some voters are full, and the responsive voters with free space are not a
/// majority.
fn lacks_space(view: &GroupView, me: u64, full: &BTreeSet<u64>) -> bool {
    let voters = view.voters.iter().copied();
    let room = voters.filter(|n| !full.contains(n) && (*n == me || view.responsive.contains(n)));
    !view.voters.is_disjoint(full) && room.count() * 2 <= view.voters.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_follower_stores_only_the_content_that_its_group_needs() {
        let at = |index| Some(v1::LogId { index, ..Default::default() });
        for (state, body, index, expected) in [
            (State::NoSpace, "", 5, [true, true, true]),
            (State::NoSpace, "mail", 11, [true, false, false]),
            (State::Lagging, "mail", 10, [true, true, false]),
            (State::InSync, "bounce", 11, [true, true, true]),
        ] {
            let request = v1::AppendRequest {
                entries: vec![v1::LogEntry { id: at(index), body: body.into(), ..Default::default() }],
                leader_commit: at(10),
                replica_state: state.into(),
                ..Default::default()
            };
            let spaces = [FreeSpace::Enough, FreeSpace::Reserve, FreeSpace::Exhausted];
            assert_eq!(spaces.map(|space| space.admits(&request)), expected, "{request:?}");
        }
    }

    #[test]
    fn new_mail_needs_a_majority_with_room() {
        let mut view = GroupView { voters: [1, 2, 3].into(), responsive: [2, 3].into(), ..GroupView::default() };
        assert!(!lacks_space(&view, 1, &[3].into()), "two have room");
        assert!(lacks_space(&view, 1, &[2, 3].into()), "the leader alone");
        assert!(!lacks_space(&view, 1, &[4, 5].into()), "of other groups");
        view.responsive.remove(&2);
        assert!(lacks_space(&view, 1, &[3].into()), "all would be written there");
        assert!(!lacks_space(&view, 1, &[7].into()), "it is away, not full");
    }
}
