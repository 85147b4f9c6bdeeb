//! Logs one error when this node's groups lose their quorum, and one line when all have it again.
//!
//! A node cannot tell a dead majority from a partition that cuts it off, and reports both.
use crate::raft::Groups;
use sealane_types::GroupId;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The minimum time without a leader after which a group's quorum is lost. It covers elections, and
/// nodes that are shut down together.
const MIN_GRACE: Duration = Duration::from_secs(10);
/// The same time in maximum election timeouts, for clusters that are configured with long ones.
const GRACE_ELECTIONS: u32 = 8;
/// The same time for a node that has not had a quorum since it started, because the machines of a
/// cluster do not come up at the same moment.
const STARTUP_GRACE: Duration = Duration::from_secs(60);

#[derive(Debug, PartialEq, Eq)]
enum Change {
    /// These groups have no leader with a quorum.
    Lost(Vec<GroupId>),
    Restored {
        lost_for: Duration,
    },
}

/// The decision when to report. Times are durations since the start of the process.
#[derive(Debug)]
struct QuorumWatch {
    grace: Duration,
    /// Whether all groups have had a quorum at some time.
    started: bool,
    /// The groups without a quorum, and when each was first seen so.
    leaderless: BTreeMap<GroupId, Duration>,
    /// When the loss that has been reported began.
    lost_at: Option<Duration>,
}

impl QuorumWatch {
    fn new(election_max: Duration) -> Self {
        Self {
            grace: MIN_GRACE.max(election_max * GRACE_ELECTIONS),
            started: false,
            leaderless: BTreeMap::new(),
            lost_at: None,
        }
    }

    /// Records, for each of this node's groups, whether it has a leader with a quorum.
    fn observe(&mut self, groups: &[(GroupId, bool)], now: Duration) -> Option<Change> {
        let leaderless = groups.iter().filter(|(_, led)| !led);
        let since = |id| self.leaderless.get(id).copied().unwrap_or(now);
        self.leaderless = leaderless.map(|(id, _)| (*id, since(id))).collect();
        let Some(&earliest) = self.leaderless.values().min() else {
            self.started |= !groups.is_empty();
            let lost_for = now.saturating_sub(self.lost_at.take()?);
            return Some(Change::Restored { lost_for });
        };
        let grace = if self.started { self.grace } else { self.grace.max(STARTUP_GRACE) };
        if self.lost_at.is_some() || now.saturating_sub(earliest) < grace {
            return None;
        }
        self.lost_at = Some(earliest);
        Some(Change::Lost(self.leaderless.keys().copied().collect()))
    }
}

/// Returns the groups of which this node is a member, and whether each has a leader with a quorum.
fn led_groups(groups: &Groups) -> Vec<(GroupId, bool)> {
    let me = groups.node_id();
    let led = groups.iter().filter_map(|group| {
        let id = group.id();
        let view = group.view();
        let member = groups.holds(id) || (id == GroupId::META && view.learners.contains(&me));
        member.then_some((id, view.quorum || view.leader_contact))
    });
    led.collect()
}

/// Watches the groups until `stop`, which is cancelled before a shutdown gives up any leadership.
pub(crate) async fn run(groups: Arc<Groups>, election_max: Duration, stop: CancellationToken) {
    let mut watch = QuorumWatch::new(election_max);
    let began = tokio::time::Instant::now();
    while stop.run_until_cancelled(tokio::time::sleep(POLL_INTERVAL)).await.is_some() {
        match watch.observe(&led_groups(&groups), began.elapsed()) {
            Some(Change::Lost(ids)) => {
                let ids: Vec<String> = ids.iter().map(ToString::to_string).collect();
                tracing::error!(
                    groups = ids.join(","),
                    "quorum lost: this node finds no leader with a majority. Run sealane doctor to see \
                     which nodes are unreachable; if none is, check for overload and slow disks"
                );
            }
            Some(Change::Restored { lost_for }) => {
                tracing::info!(lost_for_s = lost_for.as_secs(), "quorum restored");
            }
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::ops::Range;

    const ELECTION_MAX: Duration = Duration::from_millis(1200);

    /// Observes groups 0 and 1 once a second, and returns the changes with their seconds.
    fn during(watch: &mut QuorumWatch, seconds: Range<u64>, led: [bool; 2]) -> Vec<(u64, Change)> {
        let groups = [(GroupId(0), led[0]), (GroupId(1), led[1])];
        let change = |s| Some((s, watch.observe(&groups, Duration::from_secs(s))?));
        seconds.filter_map(change).collect()
    }

    fn started(election_max: Duration) -> QuorumWatch {
        let mut watch = QuorumWatch::new(election_max);
        assert_eq!(during(&mut watch, 0..1, [true, true]), []);
        watch
    }

    fn lost(groups: &[u32]) -> Change {
        Change::Lost(groups.iter().copied().map(GroupId).collect())
    }

    #[test]
    fn each_loss_is_reported_once_for_all_groups() {
        let mut watch = started(ELECTION_MAX);
        assert_eq!(during(&mut watch, 1..5, [false, true]), []);
        let changes = during(&mut watch, 5..900, [false, false]);
        assert_eq!(changes, [(11, lost(&[0, 1]))]);
        assert_eq!(during(&mut watch, 900..930, [true, false]), []);
        let lost_for = Duration::from_secs(929);
        let changes = during(&mut watch, 930..940, [true, true]);
        assert_eq!(changes, [(930, Change::Restored { lost_for })]);
        let changes = during(&mut watch, 940..999, [true, false]);
        assert_eq!(changes, [(950, lost(&[1]))]);
    }

    #[test]
    fn elections_in_one_group_after_another_are_no_loss() {
        let mut watch = started(ELECTION_MAX);
        assert_eq!(during(&mut watch, 1..9, [false, true]), []);
        assert_eq!(during(&mut watch, 9..17, [true, false]), []);
        assert_eq!(during(&mut watch, 17..30, [true, true]), []);
    }

    #[test]
    fn a_long_election_timeout_lengthens_the_grace() {
        let mut watch = started(Duration::from_secs(10));
        let changes = during(&mut watch, 1..200, [false, true]);
        assert_eq!(changes, [(81, lost(&[0]))]);
    }

    #[test]
    fn a_starting_node_waits_a_minute_for_its_peers_but_not_for_ever() {
        let mut watch = QuorumWatch::new(ELECTION_MAX);
        assert_eq!(watch.observe(&[], Duration::ZERO), None);
        let changes = during(&mut watch, 1..900, [false, false]);
        assert_eq!(changes, [(61, lost(&[0, 1]))]);
    }
}
