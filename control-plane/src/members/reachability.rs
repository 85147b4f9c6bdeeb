//! Tracks which other members answer this node's [peer check](super::peer_check), since when the
//! others have been silent, and whose own peer checks arrive here.
//!
//! This is one node's view, and it is kept in memory only. It must not depend on the log, because
//! it is needed most when nothing can be committed.
use super::standing::{Round, Standings};
use crate::registry::Registry;
use sealane_runtime::clock::Now;
use sealane_wire::v1;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tokio::sync::{Notify, watch};

/// How long after its first missed round a peer must still be silent to be unreachable, in
/// milliseconds. One slow answer or a quick restart therefore causes no warning.
const GRACE_MS: u64 = 10_000;
/// The same time for a peer that has never answered this process. It may be joining, or starting
/// together with this node.
const STARTUP_GRACE_MS: u64 = 60_000;
/// How long a peer that answers may go without calling before it counts as unable to, in
/// milliseconds. That is two of its rounds.
const MAX_CALL_SILENCE_MS: u64 = 12_000;
/// The silence after which a peer's call is overdue, in milliseconds.
const CALL_OVERDUE_MS: u64 = 7_000;
/// How long a caller waits for a fresh round. A round takes at most a second.
const ROUND_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
struct Peer {
    /// The wall-clock time of the latest answer, in milliseconds. 0 if there was none.
    last_answer_ms: u64,
    /// The end of the first round that the peer has missed since then.
    first_miss: Option<Now>,
    unreachable: bool,
    /// When its latest call arrived, or when it began to answer if that is later, on the monotonic clock.
    called_ms: u64,
}

impl Peer {
    fn answers(&self) -> bool {
        self.last_answer_ms > 0 && !self.unreachable
    }

    fn has_called_within(&self, ms: u64, now: Now) -> bool {
        now.steady_ms.saturating_sub(self.called_ms) < ms
    }
}

/// A change that is worth a line in the log.
#[derive(Debug, PartialEq, Eq)]
enum Change {
    Unreachable { silent_for_s: u64 },
    Back { silent_for_s: u64 },
}

/// The other members of the cluster, by node id.
#[derive(Debug, Default)]
struct Peers(BTreeMap<u64, Peer>);

impl Peers {
    /// Records which of the `members` have `answered` in the round that ended `now`. Nodes that
    /// are no longer members are forgotten.
    fn record(&mut self, members: &BTreeSet<u64>, answered: &BTreeSet<u64>, now: Now) -> Vec<(u64, Change)> {
        self.0.retain(|id, _| members.contains(id));
        let mut changes = Vec::new();
        for &id in members {
            let peer = self.0.entry(id).or_default();
            let first_miss = peer.first_miss.unwrap_or(now);
            let silent_ms = now.steady_ms.saturating_sub(first_miss.steady_ms);
            let silent_for_s = silent_ms / 1000;
            if answered.contains(&id) {
                if peer.unreachable {
                    changes.push((id, Change::Back { silent_for_s }));
                }
                *peer = Peer {
                    last_answer_ms: now.wall_ms,
                    called_ms: if peer.answers() { peer.called_ms } else { now.steady_ms },
                    ..Peer::default()
                };
            } else {
                peer.first_miss = Some(first_miss);
                let grace_ms = match peer.last_answer_ms {
                    0 => STARTUP_GRACE_MS,
                    _ => GRACE_MS,
                };
                if !peer.unreachable && silent_ms >= grace_ms {
                    peer.unreachable = true;
                    changes.push((id, Change::Unreachable { silent_for_s }));
                }
            }
        }
        changes
    }

    /// Returns the peers that answer this node, and whose calls arrive.
    fn linked(&self, now: Now) -> Vec<u64> {
        let is_linked = |peer: &Peer| peer.answers() && peer.has_called_within(MAX_CALL_SILENCE_MS, now);
        let linked = self.0.iter().filter(|(_, peer)| is_linked(peer));
        linked.map(|(id, _)| *id).collect()
    }

    fn to_wire(&self) -> Vec<v1::PeerStatus> {
        let status = |(id, peer): (&u64, &Peer)| v1::PeerStatus {
            node_id: *id,
            last_answer_ms: peer.last_answer_ms,
            first_miss_ms: peer.first_miss.map_or(0, |at| at.wall_ms),
            unreachable: peer.unreachable,
        };
        self.0.iter().map(status).collect()
    }
}

/// The reachability of the other members. The peer check writes it. The `Admin` service reads it,
/// and so do the tasks that decide who leads.
#[derive(Debug, Default)]
pub(crate) struct Reachability {
    peers: watch::Sender<Peers>,
    standings: watch::Sender<Standings>,
    wanted: Notify,
}

impl Reachability {
    /// Records a round of the peer check, and logs the peers that became unreachable or came back.
    pub(super) fn record(&self, registry: &Registry, members: &BTreeSet<u64>, answered: &BTreeSet<u64>, now: Now) {
        let mut changes = Vec::new();
        self.peers.send_modify(|peers| changes = peers.record(members, answered, now));
        for (node_id, change) in changes {
            let Some(v1::NodeRecord { name, address, .. }) = registry.nodes.get(&node_id) else {
                continue;
            };
            match change {
                Change::Unreachable { silent_for_s } => {
                    tracing::warn!(node_id, name, address, silent_for_s, "node unreachable");
                }
                Change::Back { silent_for_s } => {
                    tracing::info!(node_id, name, address, silent_for_s, "node reachable again");
                }
            }
        }
    }

    /// Notes that the peer check of `node` has arrived.
    pub(crate) fn called_by(&self, node: u64, now: Now) {
        // This is no round, so it wakes nobody who waits for one.
        self.peers.send_if_modified(|peers| {
            if let Some(peer) = peers.0.get_mut(&node) {
                peer.called_ms = now.steady_ms;
            }
            false
        });
    }

    /// Returns the peers that answer this node, and whose calls arrive.
    pub(super) fn linked(&self, now: Now) -> Vec<u64> {
        self.peers.borrow().linked(now)
    }

    pub(super) fn record_links(&self, round: Round) {
        self.standings.send_modify(|standings| standings.push(round));
    }

    pub(super) fn standings(&self) -> Standings {
        self.standings.borrow().clone()
    }

    /// Returns the links of `node` as of the latest round.
    pub(crate) fn links(&self, node: u64) -> Option<v1::NodeLinks> {
        self.standings.borrow().links(node).cloned()
    }

    /// Returns whether the node `me` may be about to lose its leadership for lack of a link.
    pub(super) fn is_in_doubt(&self, me: u64, now: Now) -> bool {
        let is_overdue = |peer: &Peer| peer.answers() && !peer.has_called_within(CALL_OVERDUE_MS, now);
        let has_overdue_peer = self.peers.borrow().0.values().any(is_overdue);
        has_overdue_peer || self.standings.borrow().lacks_what_a_peer_has(me)
    }

    /// Waits until [`Self::refreshed`] asks for a round.
    pub(super) async fn wanted(&self) {
        self.wanted.notified().await;
    }

    /// Asks for a round at once, and returns the peers as of the next round that ends. Concurrent
    /// callers share a round. Returns `None` if none ends in time, as during a shutdown.
    ///
    /// # Cancel safety
    /// A dropped call costs at most one round.
    pub(crate) async fn refreshed(&self) -> Option<Vec<v1::PeerStatus>> {
        let mut peers = self.peers.subscribe();
        self.wanted.notify_one();
        let round = tokio::time::timeout(ROUND_TIMEOUT, peers.changed());
        round.await.ok()?.ok()?;
        Some(peers.borrow().to_wire())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EPOCH_MS: u64 = 1_000_000;

    fn at(second: u64) -> Now {
        Now { wall_ms: EPOCH_MS + second * 1000, steady_ms: second * 1000 }
    }

    /// Records a round in which nodes 2 and 3 were asked.
    fn round(peers: &mut Peers, second: u64, answered: &[u64]) -> Vec<(u64, Change)> {
        let answered = answered.iter().copied().collect();
        peers.record(&[2, 3].into(), &answered, at(second))
    }

    #[test]
    fn a_silent_peer_is_reported_once_and_so_is_its_return() {
        let mut peers = Peers::default();
        assert_eq!(round(&mut peers, 0, &[2, 3]), []);
        assert_eq!(round(&mut peers, 5, &[2]), []);
        let gone = Change::Unreachable { silent_for_s: 10 };
        assert_eq!(round(&mut peers, 15, &[2]), [(3, gone)]);
        assert_eq!(round(&mut peers, 18, &[2]), []);
        let silent = v1::PeerStatus {
            node_id: 3,
            last_answer_ms: at(0).wall_ms,
            first_miss_ms: at(5).wall_ms,
            unreachable: true,
        };
        assert_eq!(peers.to_wire()[1], silent);
        let back = Change::Back { silent_for_s: 15 };
        assert_eq!(round(&mut peers, 20, &[2, 3]), [(3, back)]);
        assert_eq!(round(&mut peers, 25, &[2, 3]), []);
        assert_eq!(peers.to_wire()[1].first_miss_ms, 0);
    }

    #[test]
    fn a_short_silence_is_not_reported_however_many_rounds_it_covers() {
        let mut peers = Peers::default();
        round(&mut peers, 0, &[2, 3]);
        for second in 1..=10 {
            assert_eq!(round(&mut peers, second, &[2]), []);
        }
        assert_eq!(round(&mut peers, 15, &[2, 3]), []);
        assert_eq!(round(&mut peers, 20, &[2]), []);
    }

    #[test]
    fn a_peer_that_has_never_answered_gets_a_minute_to_start() {
        let mut peers = Peers::default();
        for second in 0..60 {
            assert_eq!(round(&mut peers, second, &[2]), []);
        }
        let gone = Change::Unreachable { silent_for_s: 60 };
        assert_eq!(round(&mut peers, 60, &[2]), [(3, gone)]);
    }

    #[test]
    fn a_peer_that_answers_but_never_calls_is_not_linked() {
        let reachability = Reachability::default();
        let registry = Registry::default();
        let members = BTreeSet::from([2, 3]);
        for second in [100, 105, 110, 115] {
            reachability.record(&registry, &members, &members, at(second));
            reachability.called_by(2, at(second));
        }
        assert_eq!(reachability.linked(at(111)), [2, 3]);
        assert_eq!(reachability.linked(at(115)), [2]);
        assert!(reachability.is_in_doubt(1, at(115)));
        reachability.called_by(3, at(116));
        assert_eq!(reachability.linked(at(116)), [2, 3]);
        assert!(!reachability.is_in_doubt(1, at(116)));
    }

    #[test]
    fn a_node_that_is_no_longer_a_member_is_forgotten() {
        let mut peers = Peers::default();
        round(&mut peers, 0, &[2]);
        assert_eq!(peers.record(&[2].into(), &[2].into(), at(5)), []);
        assert_eq!(peers.to_wire().len(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_caller_gets_a_fresh_round_or_nothing() {
        let reachability = Reachability::default();
        let registry = Registry::default();
        let members = BTreeSet::from([2]);
        reachability.record(&registry, &members, &members, at(0));
        let peer_check = async {
            reachability.wanted().await;
            reachability.record(&registry, &members, &BTreeSet::new(), at(1));
        };
        let (peers, ()) = tokio::join!(reachability.refreshed(), peer_check);
        assert_eq!(peers.map(|p| p[0].first_miss_ms), Some(at(1).wall_ms));
        assert_eq!(reachability.refreshed().await, None);
    }
}
