//! Tracks which node leads each shard, from the nodes' leader advertisements.
use crate::submit::InFlight;
use sealane_types::{NodeId, ShardId};
use sealane_wire::v1;
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{Arc, Mutex, PoisonError},
};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

/// An open Submit stream to one node.
#[derive(Debug, Clone)]
pub(crate) struct Link {
    pub(crate) node: NodeId,
    /// A number that is unique among the Submit streams of this process.
    pub(crate) generation: u64,
    pub(crate) frames: mpsc::Sender<v1::SubmitRequest>,
    /// Cancelled when the stream breaks. Unanswered requests then have an unknown outcome.
    pub(crate) broken: CancellationToken,
    /// Whether the node accepts body chunks inside an Enqueue. False for cluster version 1.
    pub(crate) takes_last_chunks: bool,
    /// Whether the node understands idempotency keys. One below cluster version 8 would ignore them.
    pub(crate) takes_idempotency_keys: bool,
}

/// A snapshot of the shard leaders.
#[derive(Debug, Default)]
pub(crate) struct View {
    pub(crate) leaders: HashMap<ShardId, Leader>,
    /// The shards that have a leader, in ascending order.
    pub(crate) led: Vec<ShardId>,
    /// The shards that may get new mail, grouped by leader. These are the shards with free disk
    /// space, or all led shards if none has any.
    by_node: Vec<Vec<ShardId>>,
    /// Whether at least one shard has a leader and every leader is out of disk space.
    pub(crate) full: bool,
}

/// One in this many messages goes to the node after the one whose turn it is.
const DIVERT_ONE_IN: usize = 4;
/// A node is skipped if less than one in this many in-flight messages is at other nodes.
const MIN_ELSEWHERE_ONE_IN: usize = 8;
/// Number of in-flight messages at a node after which new mail spills over to the next node. So many
/// already share its rounds of replication well.
const NODE_SPILL_THRESHOLD: usize = 32;
/// Number of in-flight messages at a node after which new mail spills over to its next shard.
const SHARD_SPILL_THRESHOLD: usize = 256;
/// Number of rounds through all nodes after which each node's preferred shard changes, so that all
/// shards get equal load over time.
const ROUNDS_PER_SHARD: usize = 10;

impl View {
    /// Chooses the shard for the next message.
    ///
    /// Messages go to the node whose `turn` it is, except that every fourth goes to the next node,
    /// so that not all clients wait for the same election when a leader dies. A lone message is
    /// not diverted, so that it shares its entry's round with earlier results. A node that has
    /// nearly all in-flight messages is skipped. Otherwise every client would sooner or later send
    /// a message to an unresponsive leader and be stuck there.
    ///
    /// While few messages are in flight (`waiting`), they all use one shard of the node, so that
    /// they share log appends, replication and syncs. Under more load, the following nodes fill up
    /// one by one. Once all are filled, the one with the fewest messages is chosen.
    pub(crate) fn choose(&self, turn: usize, message: usize, waiting: &InFlight) -> Option<ShardId> {
        let nodes = self.by_node.len();
        let total = waiting.total();
        let apart = usize::from(total > 0 && message.is_multiple_of(DIVERT_ONE_IN));
        let of = |at: usize| self.by_node.get(at.checked_rem(nodes)?);
        let crowded = |led: &[ShardId]| {
            let elsewhere = total.saturating_sub(waiting.on(led));
            elsewhere * MIN_ELSEWHERE_ONE_IN < total
        };
        let at = turn.wrapping_add(apart);
        let in_turn = (0..nodes).filter_map(|n| of(at.wrapping_add(n)));
        let led = in_turn.min_by_key(|led| (crowded(led), waiting.on(led).max(NODE_SPILL_THRESHOLD)))?;
        let first = turn / nodes / ROUNDS_PER_SHARD;
        let shard = first.wrapping_add(waiting.on(led) / SHARD_SPILL_THRESHOLD);
        led.get(shard.checked_rem(led.len())?).copied()
    }

    /// Returns the number of nodes that lead at least one shard.
    pub(crate) fn nodes(&self) -> usize {
        let nodes: BTreeSet<NodeId> = self.leaders.values().map(|l| l.link.node).collect();
        nodes.len()
    }

    /// Chooses a shard for new mail whose leader is not in `nodes`.
    pub(crate) fn excluding(&self, nodes: &BTreeSet<NodeId>, message: usize) -> Option<ShardId> {
        let able = |s: &&ShardId| {
            let leader = self.leaders.get(s);
            leader.is_some_and(|l| !nodes.contains(&l.link.node))
        };
        let able: Vec<ShardId> = self.by_node.iter().flatten().filter(able).copied().collect();
        able.get(message.checked_rem(able.len())?).copied()
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Leader {
    pub(crate) term: u64,
    /// Whether the leader refuses new mail because it is out of disk space.
    pub(crate) full: bool,
    /// Whether the shard takes a message without its SHA-256. That never ends, whoever leads it.
    pub(crate) takes_checksum: bool,
    pub(crate) link: Link,
}

/// The leader advertisements of all nodes. For each shard, the highest Raft term wins.
#[derive(Debug)]
pub(crate) struct Leaders {
    advertisements: Mutex<BTreeMap<NodeId, Advertisements>>,
    view: watch::Sender<Arc<View>>,
}

/// The leader advertisements of one node. They are valid only while its stream is open.
#[derive(Debug)]
struct Advertisements {
    link: Link,
    leading: Vec<v1::LeaderClaim>,
}

impl Default for Leaders {
    fn default() -> Self {
        Self { advertisements: Mutex::default(), view: watch::Sender::new(Arc::default()) }
    }
}

impl Leaders {
    pub(crate) fn view(&self) -> Arc<View> {
        self.view.borrow().clone()
    }
    pub(crate) fn subscribe(&self) -> watch::Receiver<Arc<View>> {
        self.view.subscribe()
    }
    /// Registers a stream. Returns `false` if the node already has one.
    pub(crate) fn join(&self, link: &Link) -> bool {
        let mut advertisements = self.advertisements.lock().unwrap_or_else(PoisonError::into_inner);
        if advertisements.contains_key(&link.node) {
            return false;
        }
        advertisements.insert(link.node, Advertisements { link: link.clone(), leading: Vec::new() });
        true
    }
    /// Replaces the node's leader advertisements.
    pub(crate) fn advertise(&self, link: &Link, leading: &v1::Leading) {
        let mut advertisements = self.advertisements.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(c) = advertisements.get_mut(&link.node).filter(|c| c.link.generation == link.generation) {
            c.leading.clone_from(&leading.claims);
        }
        self.publish(&advertisements);
    }
    /// Removes a closed stream and its leader advertisements.
    pub(crate) fn leave(&self, link: &Link) {
        let mut advertisements = self.advertisements.lock().unwrap_or_else(PoisonError::into_inner);
        if advertisements.get(&link.node).is_some_and(|c| c.link.generation == link.generation) {
            advertisements.remove(&link.node);
        }
        self.publish(&advertisements);
    }

    fn publish(&self, advertisements: &BTreeMap<NodeId, Advertisements>) {
        let mut leaders: HashMap<ShardId, Leader> = HashMap::new();
        for c in advertisements.values() {
            for advertisement in &c.leading {
                let Some(shard) = ShardId::new(advertisement.shard) else {
                    continue;
                };
                if leaders.get(&shard).is_none_or(|l| l.term < advertisement.term) {
                    leaders.insert(
                        shard,
                        Leader {
                            term: advertisement.term,
                            full: advertisement.full,
                            takes_checksum: advertisement.takes_checksum,
                            link: c.link.clone(),
                        },
                    );
                }
            }
        }
        let mut led: Vec<ShardId> = leaders.keys().copied().collect();
        led.sort_unstable();
        let full = !led.is_empty() && leaders.values().all(|l| l.full);
        let mut by_node: BTreeMap<NodeId, Vec<ShardId>> = BTreeMap::new();
        for shard in &led {
            if let Some(leader) = leaders.get(shard).filter(|l| full || !l.full) {
                by_node.entry(leader.link.node).or_default().push(*shard);
            }
        }
        self.view.send_replace(Arc::new(View { leaders, led, by_node: by_node.into_values().collect(), full }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn link(node: u64) -> Link {
        Link {
            node: NodeId(node),
            generation: node,
            frames: mpsc::channel(1).0,
            broken: CancellationToken::new(),
            takes_last_chunks: true,
            takes_idempotency_keys: true,
        }
    }

    /// Advertises the node as the leader of `shards`. `full` means that it is out of disk space.
    fn advertise(leaders: &Leaders, link: &Link, shards: &[u32], full: bool) {
        let claims =
            shards.iter().map(|shard| v1::LeaderClaim { shard: *shard, term: 1, full, takes_checksum: true }).collect();
        leaders.advertise(link, &v1::Leading { claims });
    }

    fn leads(leaders: &Leaders, node: u64, shards: &[u32]) {
        assert!(leaders.join(&link(node)));
        advertise(leaders, &link(node), shards, false);
    }

    #[test]
    fn every_fourth_message_goes_to_another_node() {
        let leaders = Leaders::default();
        let shard = |n| ShardId::new(n).expect("in range");
        // The message in flight is on a shard that nobody leads, so no node is crowded.
        let busy = waiting(&[(shard(9), 1)]);
        let chosen = |turn, message| leaders.view().choose(turn, message, &busy);
        assert_eq!(chosen(3, 1), None);
        leads(&leaders, 1, &[1, 2]);
        assert_eq!(chosen(0, 1), Some(shard(1)));
        // There is no other leader to take the fourth message.
        assert_eq!(chosen(0, 4), Some(shard(1)));
        leads(&leaders, 2, &[3]);
        assert_eq!([1, 2, 3].map(|m| chosen(0, m)), [Some(shard(1)); 3]);
        assert_eq!(chosen(0, 4), Some(shard(3)));
        let alone = leaders.view().choose(0, 4, &InFlight::default());
        assert_eq!(alone, Some(shard(1)));
        assert_eq!(chosen(1, 8), Some(shard(1)));
        assert_eq!(chosen(1, 1), Some(shard(3)));
        let excluding = |nodes: &[u64], message| {
            let nodes = nodes.iter().copied().map(NodeId).collect();
            leaders.view().excluding(&nodes, message)
        };
        assert_eq!(excluding(&[1], 5), Some(shard(3)));
        assert_eq!([0, 1].map(|m| excluding(&[2], m)), [Some(shard(1)), Some(shard(2))]);
        assert_eq!(excluding(&[1, 2], 0), None);
    }

    #[test]
    fn new_mail_goes_where_there_is_disk_space() {
        let leaders = Leaders::default();
        let chosen = |message| leaders.view().choose(message, message, &InFlight::default());
        assert!(!leaders.view().full, "nobody leads");
        let one = link(1);
        let two = link(2);
        assert!(leaders.join(&one) && leaders.join(&two));
        advertise(&leaders, &one, &[1, 2], true);
        advertise(&leaders, &two, &[3], false);
        assert!(!leaders.view().full);
        assert_eq!([0, 1, 2, 3].map(chosen), [ShardId::new(3); 4]);
        assert_eq!(leaders.view().excluding(&[NodeId(2)].into(), 0), None);
        // If all leaders are full, a shard is still chosen, because advertisements may be stale.
        advertise(&leaders, &two, &[3], true);
        assert!(leaders.view().full && chosen(0).is_some());
        advertise(&leaders, &one, &[1, 2], false);
        assert!(!leaders.view().full);
        // A node's advertisements end with its stream.
        leaders.leave(&one);
        assert!(leaders.view().full);
        leaders.leave(&two);
        assert!(!leaders.view().full);
    }

    #[test]
    fn many_messages_in_flight_spread_over_the_shards_of_a_node() {
        let leaders = Leaders::default();
        leads(&leaders, 1, &[1, 2]);
        let first = ShardId::new(1).expect("in range");
        let chosen = [0, SHARD_SPILL_THRESHOLD - 1, SHARD_SPILL_THRESHOLD, 2 * SHARD_SPILL_THRESHOLD]
            .map(|w| leaders.view().choose(0, 1, &waiting(&[(first, w)])));
        assert_eq!(chosen.map(|s| s.map_or(0, ShardId::get)), [1, 1, 2, 1]);
        let later = [ROUNDS_PER_SHARD - 1, ROUNDS_PER_SHARD, 2 * ROUNDS_PER_SHARD]
            .map(|t| leaders.view().choose(t, 1, &InFlight::default()));
        assert_eq!(later.map(|s| s.map_or(0, ShardId::get)), [1, 2, 1]);
    }

    #[test]
    fn light_load_stays_on_few_nodes_and_heavy_load_spreads_evenly() {
        let leaders = Leaders::default();
        let nodes = [1, 2, 3, 4, 5, 6];
        for node in nodes {
            leads(&leaders, node.into(), &[node]);
        }
        let spread = |messages| {
            let mut waiting = InFlight::default();
            for message in 0..messages {
                let shard = leaders.view().choose(0, message, &waiting);
                waiting.begin(shard.expect("all have leaders"));
            }
            nodes.map(|shard| waiting.on(ShardId::new(shard).as_slice()))
        };
        assert_eq!(spread(40), [30, 10, 0, 0, 0, 0]);
        assert_eq!(spread(300), [50; 6]);
    }

    fn waiting(on: &[(ShardId, usize)]) -> InFlight {
        let mut waiting = InFlight::default();
        for (shard, n) in on {
            (0..*n).for_each(|_| waiting.begin(*shard));
        }
        waiting
    }

    #[test]
    fn an_unresponsive_leader_does_not_trap_all_clients() {
        let leaders = Leaders::default();
        for (node, shard) in [(1, 1), (2, 2), (3, 3)] {
            leads(&leaders, node, &[shard]);
        }
        // Of a hundred clients, those sent to node 2 never get a reply. The others get one at once.
        let view = leaders.view();
        let silent = ShardId::new(2).expect("in range");
        let mut stuck = 0;
        for message in 0..10_000 {
            let shard = view.choose(message / 50, message, &waiting(&[(silent, stuck)]));
            if stuck < 100 && shard == Some(silent) {
                stuck += 1;
            }
        }
        assert_eq!(stuck, 1);
        let others = waiting(&[(silent, 8), (ShardId::new(1).expect("in range"), 2)]);
        assert_eq!(view.choose(1, 1, &others), Some(silent));
        let others = waiting(&[(silent, 9), (ShardId::new(1).expect("in range"), 1)]);
        assert_eq!(view.choose(1, 1, &others), ShardId::new(3));
        // The fourth message of another node's turn also skips the unresponsive node.
        assert_eq!(view.choose(0, 4, &others), ShardId::new(3));
    }
}
