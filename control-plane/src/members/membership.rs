//! The rebalancer. Each group's leader changes the group's membership one step at a time until it
//! matches the placement.
//!
//! ```text
//!  add learner ─► catch up ─► promote, replacing an unwanted voter ─► remove unwanted learners
//!                             (an unwanted leader first transfers its leadership)
//! ```
//!
//! It is a stateless reconciler, so it may be interrupted at any step. A node moves only one
//! replica at a time among the groups that it leads, so that adding a node does not copy everything
//! at once. Groups with too few voters are exempt from this limit. [`promotion`] orders the steps
//! so that a group stays spread over zones meanwhile.
mod promotion;

use super::{
    reachability::Reachability,
    standing::{Electorate, Standings},
};
use crate::{
    raft::{Group, GroupView, Groups},
    registry::{Registry, Wanted},
};
use promotion::Promotion;
use sealane_state_machine::cluster::placement::Zones;
use sealane_types::GroupId;
use std::{sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Interval between reconciliations while a change is in progress, instead of `POLL_INTERVAL`.
const BUSY_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Maximum number of entries that a learner may lag when it is promoted to voter.
const CAUGHT_UP: u64 = 128;
/// Timeout for one membership change, which hangs if the quorum is lost. A later pass completes it.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time to wait for a leadership transfer before trying the next candidate.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);

/// One step towards the wanted membership.
#[derive(Debug, Clone, PartialEq, Eq)]
enum MembershipStep {
    /// Completes a joint-consensus change that an earlier leader began.
    Finish,
    AddLearner(u64),
    Promote(Promotion),
    RemoveVoter(u64),
    RemoveLearner(u64),
}

/// What a leader must do next for one group.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Task {
    Nothing,
    /// Wait for a member to catch up.
    Copying,
    /// This leader is not in the placement, and transfers leadership to one of these nodes that
    /// are.
    HandOver(Vec<u64>),
    Take(MembershipStep),
}

/// Reconciles the membership of the groups that this node leads, until `stop`.
pub(crate) async fn run(groups: Arc<Groups>, reachability: Arc<Reachability>, stop: CancellationToken) {
    loop {
        let pause =
            if reconcile(&groups, &reachability.standings()).await { BUSY_POLL_INTERVAL } else { POLL_INTERVAL };
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = stop.cancelled() => return,
        }
    }
}

/// Performs one reconciliation pass. Returns whether a change is in progress.
async fn reconcile(groups: &Groups, standings: &Standings) -> bool {
    let registry = groups.registry();
    for group in groups.iter() {
        let known = registry.reports.get(&group.id()).map(|r| r.membership_index);
        let view = group.view();
        let of = Electorate { group: group.id(), voters: &view.voters };
        group.may_elect(view.membership >= known && !standings.should_abstain(of, groups.node_id()));
    }
    if registry.placement.is_empty() || registry.refused(groups.node_id()) {
        return false;
    }
    let zones = registry.zones();
    let mut busy = false;
    let mut moving = false;
    for group in groups.iter().filter(Group::is_leader) {
        let wanted = registry.wanted(group.id());
        let view = group.view();
        let task = next(groups.node_id(), &wanted, &zones, &view);
        // Exempt two cases from moving one replica at a time: the metadata group is small, and a
        // group that lacks voters is at risk.
        let waits = group.id() != GroupId::META && view.voters.len() >= wanted.voters.len();
        if task == Task::Nothing || (waits && moving) {
            continue;
        }
        moving |= waits;
        busy |= match task {
            Task::Take(step) => act(&group, &registry, step).await,
            Task::HandOver(successors) => hand_over(&group, &successors).await,
            _ => true,
        };
    }
    busy
}

/// Decides the next task for a group that node `me` leads.
fn next(me: u64, wanted: &Wanted, zones: &Zones, view: &GroupView) -> Task {
    if wanted.voters.is_empty() {
        return Task::Nothing;
    }
    if !view.uniform {
        return Task::Take(MembershipStep::Finish);
    }
    let matched = |n: &u64| view.matched.get(n).copied().unwrap_or(0);
    let caught_up = |n: &u64| {
        let at = matched(n);
        at > 0 && view.last_log.saturating_sub(at) <= CAUGHT_UP
    };
    let successors = || -> Vec<u64> {
        let successors = view.successors_of(me);
        successors.filter(|n| wanted.voters.contains(n) && caught_up(n)).collect()
    };
    let missing = || wanted.voters.difference(&view.voters).copied();
    let learner = |n: &u64| view.learners.contains(n);
    let answers = |n: &u64| view.responsive.contains(n);
    let is_ready = |n: &u64| learner(n) && caught_up(n) && view.is_available(*n);
    let ready: Vec<u64> = missing().filter(is_ready).collect();
    if !ready.is_empty() {
        let candidates = promotion::Candidates { leader: me, ready: &ready, wanted: &wanted.voters, zones, view };
        if let Some(replacement) = candidates.replacement() {
            return Task::Take(MembershipStep::Promote(replacement));
        }
        if !wanted.voters.contains(&me) && !successors().is_empty() {
            return Task::HandOver(successors());
        }
        if let Some(addition) = candidates.addition() {
            return Task::Take(MembershipStep::Promote(addition));
        }
    }
    if missing().any(|n| learner(&n) && matched(&n) > 0 && answers(&n) && !caught_up(&n)) {
        return Task::Copying;
    }
    let new = missing().chain(wanted.learners.iter().copied());
    if let Some(node) = new.into_iter().find(|n| !learner(n) && !view.voters.contains(n)) {
        return Task::Take(MembershipStep::AddLearner(node));
    }
    if missing().next().is_none()
        && let Some(node) =
            view.voters.difference(&wanted.voters).copied().find(|n| *n != me && keeps_majority_without(*n, view))
    {
        return Task::Take(MembershipStep::RemoveVoter(node));
    }
    if !wanted.voters.contains(&me) && missing().next().is_none() {
        return match successors() {
            none if none.is_empty() => Task::Copying,
            successors => Task::HandOver(successors),
        };
    }
    let stays = |n: &u64| wanted.learners.contains(n) || wanted.voters.contains(n);
    match view.learners.iter().find(|n| !stays(n)) {
        Some(node) => Task::Take(MembershipStep::RemoveLearner(*node)),
        None => Task::Nothing,
    }
}

/// Returns whether the voters other than `node` have a majority in sync.
fn keeps_majority_without(node: u64, view: &GroupView) -> bool {
    let others = || view.voters.iter().filter(|n| **n != node);
    others().filter(|n| !view.is_out_of_sync(**n)).count() * 2 > others().count()
}

/// Performs a membership step, and returns whether it succeeded.
async fn act(group: &Group, registry: &Registry, step: MembershipStep) -> bool {
    let change = async {
        match &step {
            MembershipStep::Finish => group.finish_change().await,
            MembershipStep::AddLearner(id) => match registry.nodes.get(id) {
                Some(n) => group.add_learner(n.id, &n.address, &n.name).await,
                None => Ok(()),
            },
            MembershipStep::Promote(p) => group.promote(&p.nodes, p.instead_of).await,
            MembershipStep::RemoveVoter(node) => group.remove_voter(*node).await,
            MembershipStep::RemoveLearner(node) => group.remove_learner(*node).await,
        }
    };
    match tokio::time::timeout(CHANGE_TIMEOUT, change).await {
        Ok(Ok(())) => {
            tracing::info!(group = %group.id(), ?step, "membership changed");
            true
        }
        Ok(Err(e)) => {
            tracing::debug!(group = %group.id(), ?step, error = %e, "membership step not taken, will retry");
            false
        }
        Err(_) => {
            tracing::warn!(group = %group.id(), ?step, "membership step timed out, will retry");
            false
        }
    }
}

/// Transfers leadership to each of `successors` in turn, because one that just died still looks
/// caught up. Returns whether this node has stopped leading.
async fn hand_over(group: &Group, successors: &[u64]) -> bool {
    for successor in successors {
        group.transfer_to(*successor).await;
        let until = tokio::time::Instant::now() + TRANSFER_TIMEOUT;
        while group.is_leader() && tokio::time::Instant::now() < until {
            tokio::time::sleep(BUSY_POLL_INTERVAL / 2).await;
        }
        if !group.is_leader() {
            tracing::info!(group = %group.id(), to = successor, "leadership handed over");
            return true;
        }
        tracing::debug!(group = %group.id(), to = successor, "does not take over");
    }
    false
}

#[cfg(test)]
mod zone_tests;

#[cfg(test)]
mod tests {
    use super::*;
    use sealane_wire::v1::{self, replica_status::State};
    use std::collections::BTreeSet;

    fn view(voters: &[u64], learners: &[u64], matched: &[(u64, u64)]) -> GroupView {
        GroupView {
            voters: voters.iter().copied().collect(),
            learners: learners.iter().copied().collect(),
            matched: matched.iter().copied().collect(),
            responsive: matched.iter().map(|(node, _)| *node).collect(),
            last_log: 1000,
            uniform: true,
            quorum: true,
            ..GroupView::default()
        }
    }

    fn wanted(voters: &[u64], learners: &[u64]) -> Wanted {
        Wanted { voters: voters.iter().copied().collect(), learners: learners.iter().copied().collect() }
    }

    fn promote(node: u64, instead_of: Option<u64>) -> Task {
        let nodes = vec![node];
        Task::Take(MembershipStep::Promote(Promotion { nodes, instead_of }))
    }

    /// Decides the next task in a cluster without zones.
    fn next(me: u64, wanted: &Wanted, view: &GroupView) -> Task {
        super::next(me, wanted, &Zones::default(), view)
    }

    #[test]
    fn a_new_node_is_learner_first_and_voter_once_caught_up() {
        let want = wanted(&[1, 5, 9], &[]);
        assert_eq!(next(1, &want, &view(&[1], &[], &[])), Task::Take(MembershipStep::AddLearner(5)));
        assert_eq!(next(1, &want, &view(&[1], &[5], &[(5, 100)])), Task::Copying);
        assert_eq!(next(1, &want, &view(&[1], &[5], &[(5, 990)])), promote(5, None));
        assert_eq!(next(1, &want, &view(&[1, 5, 9], &[], &[])), Task::Nothing);
    }

    #[test]
    fn a_learner_that_does_not_answer_keeps_nobody_waiting() {
        let want = wanted(&[1, 5, 9], &[]);
        assert_eq!(next(1, &want, &view(&[1], &[5], &[])), Task::Take(MembershipStep::AddLearner(9)));
        assert_eq!(next(1, &want, &view(&[1], &[5, 9], &[(9, 1000)])), promote(9, None));
        assert_eq!(next(1, &want, &view(&[1, 9], &[5], &[(9, 1000)])), Task::Nothing);
    }

    #[test]
    fn a_new_volume_replaces_the_lost_one() {
        let want = wanted(&[1, 4, 120], &[]);
        let before = [1, 3, 4];
        assert_eq!(next(1, &want, &view(&before, &[], &[])), Task::Take(MembershipStep::AddLearner(120)));
        assert_eq!(next(1, &want, &view(&before, &[120], &[(120, 1000)])), promote(120, Some(3)));
    }

    #[test]
    fn a_promotion_keeps_those_that_live() {
        let want = wanted(&[1, 4, 5], &[]);
        let mut now = view(&[1, 2, 3], &[4, 5], &[(2, 1000), (3, 900), (4, 1000), (5, 100)]);
        now.responsive = BTreeSet::from([2, 4, 5]);
        assert_eq!(next(1, &want, &now), promote(4, Some(3)));
        now.responsive = BTreeSet::from([2, 5]);
        assert_eq!(next(1, &want, &now), Task::Copying, "it died since");
        now.responsive = BTreeSet::from([2]);
        assert_eq!(next(1, &want, &now), Task::Nothing, "nobody waits for the dead");
    }

    /// Returns the view of a group in which all members answer, but some are not in sync.
    fn with_lagging(voters: &[u64], learners: &[u64], lagging: &[u64]) -> GroupView {
        let matched: Vec<_> = voters.iter().chain(learners).map(|n| (*n, 990)).collect();
        let replica = |node: &u64| v1::ReplicaStatus { node_id: *node, state: State::Lagging.into(), lag: Some(10) };
        GroupView { replicas: lagging.iter().map(replica).collect(), ..view(voters, learners, &matched) }
    }

    #[test]
    fn no_step_costs_a_group_its_majority_in_sync() {
        let step = |want: &[u64], view| next(1, &wanted(want, &[]), &view);
        let five = [1, 2, 3, 4, 5];
        assert_eq!(step(&[1, 2, 3], with_lagging(&five, &[], &[2, 3])), Task::Nothing);
        assert_eq!(step(&[1, 2, 3], with_lagging(&five, &[], &[2, 5])), Task::Take(MembershipStep::RemoveVoter(5)));
        assert_eq!(step(&[1, 2, 4], with_lagging(&[1, 2, 3], &[4], &[2, 4])), Task::Nothing);
        assert_eq!(step(&[1, 4, 5], with_lagging(&[1, 2, 3], &[4], &[3])), promote(4, Some(3)));
        assert_eq!(step(&[2, 3, 4], with_lagging(&[1, 2, 3], &[4], &[2])), Task::HandOver(vec![3]));
    }

    #[test]
    fn a_leader_that_is_not_wanted_hands_over_before_it_is_removed() {
        let want = wanted(&[2, 3, 4], &[]);
        let now = view(&[1, 2, 3], &[4], &[(2, 500), (3, 1000), (4, 1000)]);
        assert_eq!(next(1, &want, &now), Task::HandOver(vec![3]), "to one that has everything");
        assert_eq!(next(3, &want, &view(&[1, 2, 3], &[4], &[(4, 1000)])), promote(4, Some(1)));
    }

    #[test]
    fn the_only_replica_moves_by_being_two_for_a_moment() {
        let want = wanted(&[2], &[]);
        let caught = [(2, 1000)];
        assert_eq!(next(1, &want, &view(&[1], &[2], &caught)), promote(2, None));
        assert_eq!(next(1, &want, &view(&[1, 2], &[], &caught)), Task::HandOver(vec![2]));
        assert_eq!(next(2, &want, &view(&[1, 2], &[], &[])), Task::Take(MembershipStep::RemoveVoter(1)));
    }

    #[test]
    fn what_a_dead_leader_began_is_finished() {
        let mut half = view(&[1, 2, 3, 4], &[], &[]);
        half.uniform = false;
        assert_eq!(next(1, &wanted(&[1, 2, 3], &[]), &half), Task::Take(MembershipStep::Finish));
    }

    #[test]
    fn nodes_that_only_read_are_learners_and_removed_ones_go() {
        let want = wanted(&[1, 2, 3], &[4]);
        let now = view(&[1, 2, 3], &[], &[]);
        assert_eq!(next(1, &want, &now), Task::Take(MembershipStep::AddLearner(4)));
        let now = view(&[1, 2, 3], &[4, 5], &[(4, 1000), (5, 1000)]);
        assert_eq!(next(1, &want, &now), Task::Take(MembershipStep::RemoveLearner(5)));
        assert_eq!(next(1, &want, &view(&[1, 2, 3], &[4], &[])), Task::Nothing);
        assert_eq!(next(1, &Wanted::default(), &now), Task::Nothing, "no placement is known yet");
        assert_eq!(want.learners, BTreeSet::from([4]));
    }
}
