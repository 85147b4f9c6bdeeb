//! Runs openraft's ticks only while an election may become due.
//!
//! openraft ticks five times per heartbeat interval in every group, each at a phase of its own. A
//! tick sends a leader's heartbeat or starts an election, so on a healthy node most do nothing.
//! This task wakes once per heartbeat interval, together with those of the other groups:
//!
//! - On a leader it sends the heartbeat itself. All heartbeats to a peer thus leave together.
//! - On a follower that receives heartbeats it does nothing.
//! - Otherwise it lets openraft tick. The ticks resume before the shortest election timeout ends,
//!   and at their old phase, so elections begin when they would with uninterrupted ticks.
use super::{groups::Groups, metronome::Metronome};
use sealane_types::GroupId;
use std::{sync::Weak, time::Duration};
use tokio::time::Instant;

/// Returns the leader's silence after which a follower needs ticks. They resume at most 1.2
/// heartbeat intervals later, and the configuration requires an election timeout of at least three.
fn max_silence(heartbeat: Duration) -> Duration {
    heartbeat * 3 / 2
}

/// Records the state of a group's replicas, sends its heartbeats and switches its ticks, until the
/// groups are dropped.
pub(super) async fn run(groups: Weak<Groups>, id: GroupId, metronome: Metronome, heartbeat: Duration) {
    loop {
        metronome.sleep(heartbeat).await;
        let Some(group) = groups.upgrade().and_then(|groups| groups.group(id)) else {
            return;
        };
        group.inner.sync.record(group.view(), Instant::now());
        let raft = group.inner.raft();
        let has_leader = group.inner.leader_contact_within(max_silence(heartbeat));
        let is_leader = raft.is_leader();
        raft.runtime_config().tick(!is_leader && !has_leader);
        if is_leader {
            // This fails only if the instance has stopped, and then no heartbeat is due.
            let _ = raft.trigger().heartbeat().await;
        }
    }
}
