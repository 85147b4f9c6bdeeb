//! The readiness check of a control-plane node.
use crate::raft::Groups;
use sealane_types::GroupId;
use sealane_wire::v1::node_record::State;
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::{sync::watch, time::Instant};
use tokio_util::sync::CancellationToken;

/// Keeps a ready node ready during a short interruption, which every change of a leader causes.
#[derive(Debug, Default)]
struct Debounce {
    last_ready: Option<Instant>,
}

impl Debounce {
    const MAX_INTERRUPTION: Duration = Duration::from_secs(1);

    /// Returns the readiness to report.
    fn note(&mut self, is_ready: bool, now: Instant) -> bool {
        if is_ready {
            self.last_ready = Some(now);
        }
        self.last_ready.is_some_and(|at| now - at < Self::MAX_INTERRUPTION)
    }
}

/// The groups whose local replica has caught up. A lagging replica is of no use to a quorum, so a
/// rolling restart must wait for it.
#[derive(Debug, Default)]
struct CaughtUpGroups(BTreeSet<GroupId>);

impl CaughtUpGroups {
    /// Lag, in entries, above which a replica no longer counts as caught up.
    const LOST: u64 = 20_000;
    /// Lag, in entries, at or below which a lagging replica counts as caught up again.
    const CAUGHT_UP: u64 = 500;

    fn note(&mut self, id: GroupId, behind: Option<u64>) -> bool {
        let allowed = if self.0.contains(&id) { Self::LOST } else { Self::CAUGHT_UP };
        let current = behind.is_some_and(|n| n <= allowed);
        if current {
            self.0.insert(id);
        } else {
            self.0.remove(&id);
        }
        current
    }
}

/// Returns whether the node is ready.
///
/// The metadata group, and every shard in which this node votes, must have a leader that is in
/// contact with this node, and enough voters; and the local replica must be in sync, and have
/// applied nearly all entries. A shard that is still being moved to this node only needs enough live
/// replicas elsewhere.
fn is_ready(groups: &Groups, current: &mut CaughtUpGroups) -> bool {
    let me = groups.node_id();
    let registry = groups.registry();
    let full = |voters: usize| voters >= usize::try_from(groups.needed_replicas()).unwrap_or(usize::MAX);
    if groups.removed() || registry.state(me) == State::Unspecified {
        return false;
    }
    groups.iter().all(|g| {
        let v = g.view();
        let meta = g.id() == GroupId::META;
        let member = v.voters.contains(&me) || v.learners.contains(&me);
        let left_out = registry.left_out(g.id(), me, v.membership);
        if member && (meta || v.voters.contains(&me)) && !left_out {
            return current.note(g.id(), v.behind)
                && !g.is_out_of_sync(&v)
                && v.leader.is_some()
                && (v.leader_contact || v.leader == Some(me))
                && full(v.voters.len())
                && (v.leader != Some(me) || g.leading().is_some());
        }
        let placed = registry.placement.get(&g.id());
        let placed = placed.is_some_and(|p| p.contains(&me));
        !meta && (!placed || full(registry.living(g.id())))
    })
}

/// Keeps `ready` and the gRPC health service up to date until `stop`. `why` receives a description
/// of any shortage of nodes, for operators.
pub(crate) async fn keep(
    groups: Arc<Groups>,
    ready: watch::Sender<bool>,
    why: watch::Sender<String>,
    health: tonic_health::server::HealthReporter,
    stop: CancellationToken,
) {
    let mut current = CaughtUpGroups::default();
    let mut debounce = Debounce::default();
    let mut last_shortage = None;
    loop {
        let registry = groups.registry();
        let shortage = registry.shortage();
        if shortage != last_shortage {
            if let Some(shortage) = &shortage {
                tracing::warn!(
                    "{shortage}: {}",
                    if registry.is_short() {
                        "no mail is taken before more nodes join"
                    } else {
                        "mail is taken with fewer replicas until more nodes join"
                    }
                );
            }
            last_shortage.clone_from(&shortage);
            why.send_replace(shortage.unwrap_or_default());
        }
        let now = debounce.note(is_ready(&groups, &mut current), Instant::now());
        if ready.send_if_modified(|r| std::mem::replace(r, now) != now) {
            tracing::info!(ready = now, "readiness changed");
            let status =
                if now { tonic_health::ServingStatus::Serving } else { tonic_health::ServingStatus::NotServing };
            health.set_service_status("", status).await;
        }
        tokio::select! {
            () = tokio::time::sleep(Duration::from_millis(200)) => {}
            () = stop.cancelled() => break,
        }
    }
    ready.send_replace(false);
    health.set_service_status("", tonic_health::ServingStatus::NotServing).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_interruption_of_a_second_ends_readiness() {
        let mut debounce = Debounce::default();
        let start = Instant::now();
        let mut note = |is_ready, ms| debounce.note(is_ready, start + Duration::from_millis(ms));
        assert!(!note(false, 0));
        assert!(note(true, 200));
        assert!(note(false, 1000));
        assert!(!note(false, 1200));
    }

    #[test]
    fn a_replica_is_current_once_it_has_caught_up_and_until_it_is_lost() {
        let mut current = CaughtUpGroups::default();
        let mut note = |behind| current.note(GroupId(1), behind);
        assert!(!note(None));
        assert!(!note(Some(CaughtUpGroups::LOST)));
        assert!(note(Some(CaughtUpGroups::CAUGHT_UP)));
        assert!(note(Some(CaughtUpGroups::LOST)));
        assert!(!note(Some(CaughtUpGroups::LOST + 1)));
        assert!(!note(Some(CaughtUpGroups::LOST)));
    }
}
