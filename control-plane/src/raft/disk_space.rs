//! Decides whether a group has disk space for new mail. A commit is written by a majority, so a
//! leader must consider its followers' volumes as well as its own.
use super::{
    groups::{Group, Groups},
    view::GroupView,
};
use std::{collections::BTreeSet, sync::atomic::Ordering};

impl Groups {
    /// Sets whether this node's volume is too full for new mail. Leaders learn it from the next
    /// heartbeat reply.
    pub(crate) fn set_full(&self, full: bool) {
        self.full.store(full, Ordering::Relaxed);
    }

    /// Returns whether this node's volume is too full for new mail.
    pub(crate) fn is_full(&self) -> bool {
        self.full.load(Ordering::Relaxed)
    }

    /// Returns whether a group that this node leads must refuse new mail for lack of disk space.
    pub(crate) fn is_out_of_space(&self, group: &Group) -> bool {
        if self.is_full() {
            return true;
        }
        let full = self.factory.full_peers();
        !full.is_empty() && lacks_space(&group.view(), self.node_id(), &full)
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
    fn new_mail_needs_a_majority_with_room() {
        let mut view = GroupView {
            voters: [1, 2, 3].into(),
            responsive: [2, 3].into(),
            ..GroupView::default()
        };
        assert!(!lacks_space(&view, 1, &[3].into()), "two have room");
        assert!(lacks_space(&view, 1, &[2, 3].into()), "the leader alone");
        assert!(!lacks_space(&view, 1, &[4, 5].into()), "of other groups");
        view.responsive.remove(&2);
        assert!(
            lacks_space(&view, 1, &[3].into()),
            "all would be written there"
        );
        assert!(!lacks_space(&view, 1, &[7].into()), "it is away, not full");
    }
}
