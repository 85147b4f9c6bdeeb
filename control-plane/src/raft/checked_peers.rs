//! Tracks the peers against which this node's volume has been checked since the process started.
//!
//! An old copy of a whole volume is consistent in itself, but peers remember what this node had
//! acknowledged (`members/peer_check.rs`), and a leader relies on those acknowledgements. A peer's
//! Raft requests are therefore held back until the volume has been checked against that peer. A
//! node with an outdated volume then exits before a leader sees its log go backwards.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, PoisonError},
    time::Duration,
};
use tokio::{
    sync::{Notify, watch},
    time::Instant,
};

/// How long a peer's requests are held back if it cannot be reached for the check. They are
/// answered after that, because its new address may be in the very entries that it sends.
const UNREACHABLE: Duration = Duration::from_secs(10);

/// The set of peers against which the volume has been checked.
#[derive(Debug)]
pub(crate) struct CheckedPeers {
    /// The ids of the checked peers, or `None` if the volume has acknowledged nothing and needs no
    /// check.
    peers: watch::Sender<Option<BTreeSet<u64>>>,
    /// When each unchecked peer sent its first request.
    waiting: Mutex<BTreeMap<u64, Instant>>,
    wanted: Notify,
}

impl CheckedPeers {
    /// Creates the set from the peers that were checked at startup.
    pub(crate) fn new(peers: Option<BTreeSet<u64>>) -> Self {
        Self { peers: watch::Sender::new(peers), waiting: Mutex::default(), wanted: Notify::new() }
    }

    /// Returns whether the volume has been checked against `peer`, or needs no check.
    pub(crate) fn has(&self, peer: u64) -> bool {
        is_here(&self.peers.borrow(), peer)
    }

    /// Records that the volume has been checked against `peer`.
    pub(crate) fn add(&self, peer: u64) {
        self.peers.send_if_modified(|peers| peers.as_mut().is_some_and(|all| all.insert(peer)));
    }

    /// Returns whether the volume needs checking but no peer has answered yet.
    pub(crate) fn is_alone(&self) -> bool {
        self.peers.borrow().as_ref().is_some_and(BTreeSet::is_empty)
    }

    /// Waits until a request from an unchecked peer is being held back.
    pub(crate) async fn wanted(&self) {
        self.wanted.notified().await;
    }

    /// Waits until requests from `peer` may be answered, at most `UNREACHABLE` after its first one.
    pub(super) async fn with(&self, peer: u64) {
        if self.has(peer) {
            return;
        }
        let since = {
            let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
            *waiting.entry(peer).or_insert_with(Instant::now)
        };
        self.wanted.notify_one();
        let mut peers = self.peers.subscribe();
        let checked = tokio::time::timeout_at(since + UNREACHABLE, peers.wait_for(|peers| is_here(peers, peer))).await;
        if checked.is_err() && !self.has(peer) {
            tracing::warn!(peer, "answering a peer although this node's volume could not be checked against it");
            self.add(peer);
        }
    }
}

fn is_here(peers: &Option<BTreeSet<u64>>, peer: u64) -> bool {
    peers.as_ref().is_none_or(|all| all.contains(&peer))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_peer_is_answered_once_it_is_checked_or_unreachable() {
        let checked_peers = CheckedPeers::new(Some(BTreeSet::from([1])));
        let began = Instant::now();
        checked_peers.with(1).await;
        assert_eq!(began.elapsed(), Duration::ZERO);
        let check = async {
            checked_peers.wanted().await;
            tokio::time::sleep(Duration::from_secs(1)).await;
            checked_peers.add(2);
        };
        tokio::join!(checked_peers.with(2), check);
        assert_eq!(began.elapsed(), Duration::from_secs(1));
        // Several requests from one peer share a single deadline.
        let soon = tokio::time::timeout(Duration::from_secs(4), checked_peers.with(3));
        assert!(soon.await.is_err());
        checked_peers.with(3).await;
        assert_eq!(began.elapsed(), Duration::from_secs(11));
        checked_peers.with(3).await;
        assert_eq!(began.elapsed(), Duration::from_secs(11));
    }

    #[tokio::test(start_paused = true)]
    async fn a_volume_that_acknowledged_nothing_needs_no_check() {
        let checked_peers = CheckedPeers::new(None);
        checked_peers.with(1).await;
        assert!(!checked_peers.is_alone() && checked_peers.has(1));
    }
}
