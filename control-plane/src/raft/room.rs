//! Whose volumes have room for new mail. A majority writes what is committed: a leader that looked
//! at its own volume only would fill those of the others, who refuse mail themselves.
use super::{
    groups::{Group, Groups},
    view::GroupView,
};
use std::{collections::BTreeSet, sync::atomic::Ordering};

impl Groups {
    /// Says whether this node's volume is too full for new mail. Its peers hear it with their next
    /// heartbeat.
    pub(crate) fn set_full(&self, full: bool) {
        self.full.store(full, Ordering::Relaxed);
    }

    /// Whether it is.
    pub(crate) fn is_full(&self) -> bool {
        self.full.load(Ordering::Relaxed)
    }

    /// Whether a group that this node leads takes no new mail for want of disk space.
    pub(crate) fn no_room(&self, group: &Group) -> bool {
        if self.is_full() {
            return true;
        }
        let full = self.starter.full_peers();
        !full.is_empty() && lacks_room(&group.view(), self.node_id(), &full)
    }
}

/// Some voters are full, and those that have room and answer are no majority.
fn lacks_room(view: &GroupView, me: u64, full: &BTreeSet<u64>) -> bool {
    let voters = view.voters.iter().copied();
    let room = voters.filter(|n| !full.contains(n) && (*n == me || view.awake.contains(n)));
    !view.voters.is_disjoint(full) && room.count() * 2 <= view.voters.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_mail_needs_a_majority_with_room() {
        let mut view = GroupView {
            voters: [1, 2, 3].into(),
            awake: [2, 3].into(),
            ..GroupView::default()
        };
        assert!(!lacks_room(&view, 1, &[3].into()), "two have room");
        assert!(lacks_room(&view, 1, &[2, 3].into()), "the leader alone");
        assert!(!lacks_room(&view, 1, &[4, 5].into()), "of other groups");
        view.awake.remove(&2);
        assert!(
            lacks_room(&view, 1, &[3].into()),
            "all would be written there"
        );
        assert!(!lacks_room(&view, 1, &[7].into()), "it is away, not full");
    }
}
