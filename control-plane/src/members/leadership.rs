//! Advertises to relays which shards this node leads, and moves leadership: away from a node that
//! lacks links, and otherwise to balance the nodes.
use super::{
    reachability::Reachability,
    standing::{Electorate, Standings},
};
use crate::raft::{GroupView, Groups};
use sealane_mutants::mutant;
use sealane_types::GroupId;
use sealane_wire::v1;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Interval between leadership checks while leaders change. Advertisements are only hints: a proposal
/// based on a stale one is refused.
const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// Minimum interval between two leadership transfers for balancing.
const BALANCE_INTERVAL: Duration = Duration::from_secs(1);
/// Minimum time for which a newly elected leader keeps a group before balancing may move it.
const MIN_TENURE: Duration = Duration::from_secs(5);
/// Maximum number of entries that the target of a leadership transfer may lag. It receives them
/// during the transfer.
const MAX_TRANSFER_LAG: u64 = 64;

/// The leader advertisements of this node: the shards that it leads and can commit to.
#[derive(Debug, Clone)]
pub(crate) struct LeaderAdvertisements(Arc<watch::Sender<Arc<v1::Leading>>>);

impl LeaderAdvertisements {
    pub(crate) fn new() -> Self {
        Self(Arc::new(watch::Sender::new(Arc::default())))
    }
    pub(crate) fn subscribe(&self) -> watch::Receiver<Arc<v1::Leading>> {
        self.0.subscribe()
    }

    fn update(&self, advertisements: Vec<v1::LeaderClaim>) {
        self.0.send_if_modified(|old| {
            let changed = old.claims != advertisements;
            if changed {
                *old = Arc::new(v1::Leading { claims: advertisements });
            }
            changed
        });
    }
}

/// Keeps the advertisements current and balances leadership until `stop`, then withdraws all
/// advertisements.
pub(crate) async fn run(
    groups: Arc<Groups>,
    advertisements: LeaderAdvertisements,
    reachability: Arc<Reachability>,
    stop: CancellationToken,
) {
    let mut poll = groups.metronome().poll(POLL_INTERVAL);
    let mut role_changes = groups.role_changes();
    let mut next_balance = tokio::time::Instant::now() + BALANCE_INTERVAL;
    let mut since: BTreeMap<GroupId, (u64, tokio::time::Instant)> = BTreeMap::new();
    loop {
        tokio::select! {
            () = poll.tick() => {}
            Ok(()) = role_changes.changed() => poll.note_activity(),
            () = stop.cancelled() => break,
        }
        let mut led = Vec::new();
        for group in groups.iter() {
            match group.leading() {
                Some(term) => {
                    let now = tokio::time::Instant::now();
                    let entry = since.entry(group.id()).or_insert((term, now));
                    if entry.0 != term {
                        *entry = (term, now);
                    }
                    if group.id() != GroupId::META {
                        led.push(v1::LeaderClaim {
                            shard: group.id().0,
                            term,
                            full: groups.is_out_of_space(&group),
                            takes_checksum: group.takes_checksum(),
                        });
                    }
                }
                None => {
                    since.remove(&group.id());
                    if group.is_leader() {
                        poll.note_activity();
                    }
                }
            }
        }
        advertisements.update(led);
        if tokio::time::Instant::now() >= next_balance {
            next_balance = tokio::time::Instant::now() + BALANCE_INTERVAL;
            transfer(&groups, &since, &reachability.standings()).await;
        }
    }
    advertisements.update(Vec::new());
}

/// Hands over every group in which a voter has better links than this node. Of the other groups, at
/// most one goes to the voter that the placement prefers.
async fn transfer(groups: &Groups, since: &BTreeMap<GroupId, (u64, tokio::time::Instant)>, standings: &Standings) {
    let me = groups.node_id();
    let mut may_balance = true;
    for (id, (_, at)) in since {
        let Some(group) = groups.group(*id).filter(|_| at.elapsed() >= MIN_TENURE) else {
            continue;
        };
        let view = group.view();
        let of = Electorate { group: *id, voters: &view.voters };
        let mut better = standings.better_than(of, me).into_iter();
        if let Some(to) = better.find(|node| view.is_available(*node))
            && !mutant!(LeadsUnreached)
        {
            tracing::warn!(
                group = %id,
                to,
                "handing leadership over, because relays or nodes cannot reach this node: \
                 sealane doctor names the links"
            );
            group.transfer_to(to).await;
            continue;
        }
        let preferred = groups.registry().preferred(*id);
        let preferred = preferred.filter(|node| may_balance && !standings.is_worse(of, *node, me));
        if let Some(to) = successor(me, preferred, &view) {
            tracing::info!(group = %id, to, "handing leadership over for balance");
            group.transfer_to(to).await;
            may_balance = false;
        }
    }
}

/// Returns the preferred leader if it is another node that votes, responds and has nearly caught
/// up.
fn successor(me: u64, preferred: Option<u64>, view: &GroupView) -> Option<u64> {
    let successor = preferred.filter(|n| view.uniform && view.successors_of(me).any(|successor| successor == *n))?;
    let lag = view.last_log.saturating_sub(*view.matched.get(&successor)?);
    (lag <= MAX_TRANSFER_LAG).then_some(successor)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view() -> GroupView {
        GroupView {
            voters: [1, 2, 3].into(),
            matched: [(1, 100), (2, 100), (3, 100)].into(),
            responsive: [1, 2, 3].into(),
            last_log: 100,
            uniform: true,
            quorum: true,
            ..GroupView::default()
        }
    }

    #[test]
    fn leadership_goes_to_the_preferred_voter_once_it_has_everything() {
        assert_eq!(successor(1, Some(2), &view()), Some(2));
        assert_eq!(successor(2, Some(2), &view()), None);
        assert_eq!(successor(1, None, &view()), None);
        assert_eq!(successor(1, Some(4), &view()), None);
        let mut lags = view();
        lags.last_log += MAX_TRANSFER_LAG + 1;
        assert_eq!(successor(1, Some(2), &lags), None);
        let mut changes = view();
        changes.uniform = false;
        assert_eq!(successor(1, Some(2), &changes), None);
    }

    #[test]
    fn an_unresponsive_voter_is_no_successor() {
        let mut silent = view();
        silent.responsive.remove(&2);
        assert_eq!(successor(1, Some(2), &silent), None);
        assert_eq!(silent.successors_of(1).collect::<Vec<_>>(), [3]);
    }

    #[test]
    fn a_leader_whose_answers_all_come_too_late_may_hand_over_all_the_same() {
        let mut far = view();
        far.responsive.clear();
        assert_eq!(far.successors_of(1).count(), 0);
        far.quorum = false;
        assert_eq!(far.successors_of(1).collect::<Vec<_>>(), [2, 3]);
    }
}
