//! Tracks the cluster version that each member of a group supports
//! ([`sealane_state_machine::cluster_version`]). Members report it in every append reply, and the leader
//! proposes only commands that all of them understand.
use super::groups::{Group, ProposeError};
use bytes::Bytes;
use openraft::{ServerState, async_runtime::WatchReceiver};
use sealane_runtime::blocking;
use sealane_state_machine::cluster_version::{CLUSTER_VERSION, for_version, needed_by, reached};
use sealane_store::GroupStore;
use sealane_types::GroupId;
use sealane_wire::v1::{self, command::Op};
use std::{
    collections::BTreeMap,
    sync::{Mutex, atomic::Ordering},
    time::Duration,
};
use tonic::Status;

/// Timeout for committing the entry that records a new cluster version.
const RECORD_TIMEOUT: Duration = Duration::from_secs(2);

/// The cluster version that each peer last reported, by node id.
#[derive(Debug, Default)]
pub(super) struct PeerVersions(Mutex<BTreeMap<u64, u32>>);

impl PeerVersions {
    /// Records the version in a peer's append reply. A peer with cluster version 1 omits the field,
    /// so it reads as 0.
    pub(super) fn note(&self, peer: u64, reported: u32) {
        let version = reported.max(1);
        let before = self.0.lock().expect("no panic while held").insert(peer, version);
        if before == Some(version) {
            return;
        }
        if version < CLUSTER_VERSION {
            tracing::warn!(peer, "a peer runs an older version: what it does not know waits for its upgrade");
        } else if before.is_some() {
            tracing::info!(peer, "a peer now supports this node's cluster version");
        }
    }

    pub(super) fn of(&self, peer: u64) -> Option<u32> {
        let reported = self.0.lock().expect("no panic while held");
        reported.get(&peer).copied()
    }

    /// Refuses to replicate to a peer whose cluster version is below that of the group's log. The
    /// peer would skip what it does not understand, and its state would diverge permanently.
    pub(super) fn check_peer(&self, peer: u64, store: &GroupStore) -> Result<(), Status> {
        let Some(reported) = self.of(peer).filter(|reported| *reported < CLUSTER_VERSION) else {
            return Ok(());
        };
        let version = reached(&store.reader()).map_err(|e| Status::internal(e.to_string()))?;
        if version <= reported {
            return Ok(());
        }
        Err(Status::failed_precondition(format!(
            "node {peer} runs an older version, which does not know what the log holds: upgrade it"
        )))
    }
}

/// Refuses a volume whose log needs a higher cluster version than this build supports.
pub(super) fn check(id: GroupId, store: &GroupStore) -> anyhow::Result<()> {
    let version = blocking::in_place(|| reached(&store.reader()))?;
    anyhow::ensure!(
        version <= CLUSTER_VERSION,
        "group {id} was changed by a later version of Sealane, whose commands this one does not know: \
         install that version again"
    );
    Ok(())
}

/// Explains which members keep a group from using newer commands: the `older` ones, or else the
/// `silent` ones, which have not reported a version. Returns `None` if there are neither.
fn refusal(older: &[String], silent: &[String]) -> Option<String> {
    let (nodes, why) = match (older, silent) {
        ([], []) => return None,
        ([], silent) => (silent, "has not said yet which version it runs: start it, or remove it from the cluster"),
        (older, _) => (older, "runs an older version, which does not know this: upgrade it first"),
    };
    Some(format!("{} {why}", nodes.join(", ")))
}

impl super::Groups {
    /// Returns the cluster version that the log of group 0 has reached, or 0 if that is not known here.
    pub(crate) fn recorded_version(&self) -> u32 {
        let meta = self.group(GroupId::META);
        meta.and_then(|meta| meta.recorded_version().ok()).unwrap_or(0)
    }
}

impl Group {
    /// Removes the optional fields that some member does not understand from an encoded command.
    /// Fails with [`ProposeError::Older`] if the command cannot be expressed without them.
    pub(super) fn downgrade_for_members(&self, command: Vec<u8>) -> Result<Vec<u8>, ProposeError> {
        let Some((lowest, why)) = self.lowest_member_version() else {
            return Ok(command);
        };
        if needed_by(&command) <= lowest {
            return Ok(command);
        }
        // Only the leader receives the members' versions, so a follower redirects instead.
        let leader = {
            let m = self.inner.raft().metrics();
            let m = m.borrow_watched();
            (m.state != ServerState::Leader).then_some(m.current_leader)
        };
        if let Some(leader) = leader {
            let leader = leader.filter(|l| *l != self.node_id);
            return Err(ProposeError::NotLeader { leader });
        }
        match for_version(lowest.max(self.recorded_version()?), &command) {
            Ok(reduced) => Ok(reduced.unwrap_or(command)),
            Err(_) => Err(ProposeError::Older(why)),
        }
    }

    /// Returns whether a message may be queued here without its SHA-256.
    pub(crate) fn takes_checksum(&self) -> bool {
        self.recorded_version().is_ok_and(|version| version >= sealane_wire::gates::BODY_CHECKSUM)
    }

    /// Returns whether the recipients of a revoked lease may be given a pause.
    pub(crate) fn takes_pauses(&self) -> bool {
        self.recorded_version().is_ok_and(|version| version >= sealane_wire::gates::TRIES_ALONE)
    }

    /// Records this build's cluster version in the log, once this node leads the group and all
    /// members support it. A later leader then need not ask a member that has since been lost.
    pub(crate) async fn record_cluster_version(&self) {
        if self.leads().is_none()
            || self.lowest_member_version().is_some()
            || self.recorded_version().unwrap_or(CLUSTER_VERSION) >= CLUSTER_VERSION
        {
            return;
        }
        let record = v1::RecordClusterVersionOp { version: CLUSTER_VERSION };
        let written = self.propose(Op::RecordClusterVersion(record), Bytes::new());
        if let Ok(Ok(_)) = tokio::time::timeout(RECORD_TIMEOUT, written).await {
            tracing::info!(
                group = %self.id(),
                level = CLUSTER_VERSION,
                "all members support this node's cluster version"
            );
        }
    }

    /// Returns the highest cluster version that all members are known to support, and a text that
    /// names the members which limit it. Returns `None` if all support this build's version.
    fn lowest_member_version(&self) -> Option<(u32, String)> {
        let m = self.inner.raft().metrics();
        let m = m.borrow_watched();
        let mut older = Vec::new();
        let mut silent = Vec::new();
        let mut lowest = CLUSTER_VERSION;
        for (id, peer) in m.membership_config.membership().nodes() {
            let name = || format!("node {id} ({})", peer.name);
            match self.peer_versions.of(*id) {
                _ if *id == self.node_id => {}
                Some(CLUSTER_VERSION..) => {}
                Some(version) => {
                    lowest = lowest.min(version);
                    older.push(name());
                }
                None => {
                    lowest = 1;
                    silent.push(name());
                }
            }
        }
        refusal(&older, &silent).map(|why| (lowest, why))
    }

    /// Whether the group is known not to have reached the cluster version `version`. Only its leader
    /// can tell, because a follower may not have applied all entries.
    pub(crate) fn is_known_below(&self, version: u32) -> bool {
        let is_below = || self.recorded_version().is_ok_and(|known| known < version);
        // The first reading spares most calls the look at the leadership. Only the second one is
        // certain to include the entries of earlier leaders.
        is_below() && self.leading().is_some() && is_below()
    }

    /// Returns the cluster version that the log already needs. All members supported it when it was
    /// recorded, so it may be used even while one of them is unreachable.
    pub(crate) fn recorded_version(&self) -> Result<u32, ProposeError> {
        let known = &self.inner.version;
        if known.load(Ordering::Relaxed) < CLUSTER_VERSION {
            let version = blocking::in_place(|| reached(&self.inner.store.reader()));
            let version = version.map_err(|e| ProposeError::Unavailable(e.to_string()))?;
            known.store(version, Ordering::Relaxed);
        }
        Ok(known.load(Ordering::Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_names_who_has_to_be_upgraded_before_who_is_silent() {
        let [two, three] = ["node 2 (b)", "node 3 (c)"].map(str::to_owned);
        assert_eq!(refusal(&[], &[]), None);
        let nodes = [two, three];
        let why = refusal(&nodes[..1], &nodes[1..]);
        let reported = "node 2 (b) runs an older version, which does not know this: upgrade it first";
        assert_eq!(why.as_deref(), Some(reported));
        let why = refusal(&[], &nodes).unwrap_or_default();
        assert!(why.starts_with("node 2 (b), node 3 (c) has not said"), "{why}");
    }
}
