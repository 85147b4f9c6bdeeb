//! With whose word this node's volume was compared since the process began.
//!
//! An old copy of a whole volume looks right by itself; peers remember what this node had promised
//! (`members/standing.rs`). A leader counts on it. So nobody's Raft request is answered before his
//! word is here: what is an old copy ends before a leader hears that a promise is gone.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, PoisonError},
    time::Duration,
};
use tokio::{
    sync::{Notify, watch},
    time::Instant,
};

/// Who asks, but cannot be asked at any address that this node knows, is answered after so long:
/// its new address may be in the entries that it sends.
const UNREACHABLE: Duration = Duration::from_secs(10);

/// See the module.
#[derive(Debug)]
pub(crate) struct Compared {
    /// `None`: this volume has promised nothing yet.
    peers: watch::Sender<Option<BTreeSet<u64>>>,
    /// Since when somebody waits for an answer.
    waiting: Mutex<BTreeMap<u64, Instant>>,
    wanted: Notify,
}

impl Compared {
    /// With what is known at the start.
    pub(crate) fn new(peers: Option<BTreeSet<u64>>) -> Self {
        Self {
            peers: watch::Sender::new(peers),
            waiting: Mutex::default(),
            wanted: Notify::new(),
        }
    }

    /// Whether a peer's word was compared, or need not be.
    pub(crate) fn has(&self, peer: u64) -> bool {
        is_here(&self.peers.borrow(), peer)
    }

    /// A peer's word was compared.
    pub(crate) fn add(&self, peer: u64) {
        self.peers
            .send_if_modified(|peers| peers.as_mut().is_some_and(|all| all.insert(peer)));
    }

    /// Nobody's word was compared yet, though it might say something.
    pub(crate) fn is_alone(&self) -> bool {
        self.peers.borrow().as_ref().is_some_and(BTreeSet::is_empty)
    }

    /// Until a peer waits whose word is not here.
    pub(crate) async fn wanted(&self) {
        self.wanted.notified().await;
    }

    /// Until this peer may be answered.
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
        let heard = tokio::time::timeout_at(
            since + UNREACHABLE,
            peers.wait_for(|peers| is_here(peers, peer)),
        )
        .await;
        if heard.is_err() && !self.has(peer) {
            tracing::warn!(
                peer,
                "answered, though it could not be asked what this node had promised"
            );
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
    async fn a_peer_is_answered_once_its_word_is_here_or_cannot_be_had() {
        let compared = Compared::new(Some(BTreeSet::from([1])));
        let began = Instant::now();
        compared.with(1).await;
        assert_eq!(began.elapsed(), Duration::ZERO);
        let hears = async {
            compared.wanted().await;
            tokio::time::sleep(Duration::from_secs(1)).await;
            compared.add(2);
        };
        tokio::join!(compared.with(2), hears);
        assert_eq!(began.elapsed(), Duration::from_secs(1));
        // Several calls of one peer share its patience.
        let soon = tokio::time::timeout(Duration::from_secs(4), compared.with(3));
        assert!(soon.await.is_err());
        compared.with(3).await;
        assert_eq!(began.elapsed(), Duration::from_secs(11));
        compared.with(3).await;
        assert_eq!(began.elapsed(), Duration::from_secs(11));
    }

    #[tokio::test(start_paused = true)]
    async fn a_volume_that_promised_nothing_has_nothing_to_be_compared() {
        let compared = Compared::new(None);
        compared.with(1).await;
        assert!(!compared.is_alone() && compared.has(1));
    }
}
