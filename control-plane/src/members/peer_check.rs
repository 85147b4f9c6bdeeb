//! Periodically asks the peers three things: whether this node is still a member, whether its
//! volume has lost acknowledged data, and what time it is.
//!
//! A node must ask, because nobody contacts it once it has been removed. Removal is permanent, so
//! one member's answer suffices. For the clock comparison, see [`sealane_runtime::clock`]. Who
//! answers at all, and what links each has, is recorded in [`Reachability`].
use super::{cluster_client, reachability::Reachability, standing::Round};
use crate::{
    config::ControlPlaneConfig,
    metrics::Metrics,
    raft::{CheckedPeers, Groups, codec},
};
use sealane_runtime::{blocking, clock::Clock, identity::Identity};
use sealane_store::{LogPosition, NodeIdentity, Store, StoreError};
use sealane_types::GroupId;
use sealane_wire::v1;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// Timeout for asking the peers, which are all asked in parallel. It bounds the delay at startup.
const PEER_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for checking whether another process answers at this node's own address. Normally the
/// connection is refused at once; the long timeout keeps a busy duplicate from being missed.
const DUPLICATE_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval at which a running node asks its peers.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Interval between rounds while this node seems to lack a link, so that it hands over soon.
const DOUBT_INTERVAL: Duration = Duration::from_secs(2);
/// How long after its start a node says nothing of its links, because they are still being made.
const LINKS_GRACE: Duration = Duration::from_secs(4);
/// How long a peer's clock reading stays valid. It covers several failed rounds.
pub(crate) const CLOCK_SAMPLE_LIFETIME: Duration = Duration::from_secs(60);
/// Delay before an extra round when a peer's Raft request or an operator is waiting for one. It
/// limits the rate of such rounds.
const ON_DEMAND_DELAY: Duration = Duration::from_millis(20);
/// Interval between rounds until a peer has answered and the clock has been compared.
const STARTUP_INTERVAL: Duration = Duration::from_millis(500);

/// What the peers that answered know about this node.
#[derive(Debug, Default)]
pub(crate) struct PeerCheck {
    /// Whether a peer reported that this node has been removed.
    pub(crate) removed: bool,
    /// The id of the incarnation that has removed it by superseding its cluster.
    pub(crate) successor: Option<String>,
    /// For each peer that answered, the log positions that this node had acknowledged to it as
    /// durable.
    durable: BTreeMap<u64, Vec<(GroupId, LogPosition)>>,
    links: Round,
}

impl PeerCheck {
    /// Refuses a volume that is behind what this node once acknowledged. An old copy of a whole
    /// volume is consistent in itself, so only current and former leaders can detect it.
    pub(crate) fn check(&self, store: &Store) -> Result<(), StoreError> {
        for (group, last) in self.durable.values().flatten() {
            store.check_against(*group, *last)?;
        }
        Ok(())
    }

    /// Returns the set of peers against which the volume has been checked. A volume with an empty
    /// log has acknowledged nothing, and needs no check.
    pub(crate) fn checked_peers(&self, store: &Store) -> Result<CheckedPeers, StoreError> {
        let log = store.group(GroupId::META).log_state()?;
        let promised = log.last.or(log.purged).is_some();
        let peers = self.durable.keys().copied().collect();
        Ok(CheckedPeers::new(promised.then_some(peers)))
    }
}

/// Asks the configured peers before this node takes part in any group. Fails if another process is
/// already running with this node's id.
pub(crate) async fn before_start(
    config: &ControlPlaneConfig,
    tls: &Identity,
    identity: &NodeIdentity,
    clock: &Arc<Clock>,
) -> anyhow::Result<PeerCheck> {
    let me = identity.node_id;
    let cluster_id = identity.cluster_id.as_str();
    let peers = config.cluster.peers.iter().cloned().collect();
    // This process is not listening yet, so an answer at its own address comes from a clone of this
    // node and its volume.
    let own = BTreeSet::from([config.advertised()]);
    let (peer_check, twin) = tokio::join!(
        ask(peers, tls, cluster_id, me, clock, PEER_TIMEOUT),
        ask(own, tls, cluster_id, me, clock, DUPLICATE_TIMEOUT)
    );
    let mut answered = peer_check.durable.keys().chain(twin.durable.keys());
    anyhow::ensure!(
        peer_check.removed || twin.removed || !answered.any(|node| *node == me),
        "dataDir: {}: another process runs as node {me} already: its volume and this one are copies. Both would \
         vote. Use one of them only; to have one more node, start it with a name of its own and an empty dataDir",
        config.data_dir.display()
    );
    Ok(peer_check)
}

/// Fails if a node of this cluster, or of a later incarnation, answers at one of the `addresses`.
pub(crate) async fn check_alone(
    addresses: BTreeSet<String>,
    tls: &Identity,
    node: &NodeIdentity,
) -> anyhow::Result<()> {
    let clock = Arc::new(Clock::new(CLOCK_SAMPLE_LIFETIME));
    let cluster_id = &node.cluster_id;
    let me = node.node_id;
    let asked = ask(addresses, tls, cluster_id, me, &clock, DUPLICATE_TIMEOUT).await;
    if let Some(successor) = asked.successor {
        anyhow::bail!("another node already continues this cluster as {successor}");
    }
    let running: Vec<u64> = asked.durable.into_keys().collect();
    anyhow::ensure!(
        running.is_empty(),
        "the nodes {running:?} of this cluster are still running. If they are a majority together with \
         this one, start it and replace the lost nodes, which loses nothing. Otherwise stop them first"
    );
    Ok(())
}

/// Marks the volume of a node whose cluster has the later incarnation `successor`. Such nodes could
/// otherwise form their old majority again while the successor is down.
pub(crate) fn retire(store: &Store, successor: &str) {
    tracing::error!(successor, "{}", StoreError::Superseded);
    if let Err(e) = blocking::in_place(|| store.mark_superseded(successor)) {
        tracing::error!(error = %e, "the volume could not be marked as superseded: do not start this node again");
    }
}

/// Where the results of each round are recorded.
#[derive(Debug)]
pub(crate) struct Results {
    pub(crate) checked_peers: Arc<CheckedPeers>,
    pub(crate) reachability: Arc<Reachability>,
    pub(crate) metrics: Arc<Metrics>,
}

/// Asks the peers periodically until `stop`, and promptly when a peer's Raft request or an operator
/// is waiting for the check.
pub(crate) async fn run(
    config: ControlPlaneConfig,
    tls: Identity,
    groups: Arc<Groups>,
    store: Arc<Store>,
    results: Results,
    has_relay: impl Fn() -> bool,
    stop: CancellationToken,
) {
    let Results { checked_peers, reachability, metrics } = results;
    let clock = groups.shared_clock();
    let began = tokio::time::Instant::now();
    loop {
        // Ask more often until a peer has answered and the clock has been compared.
        let alone = checked_peers.is_alone() || !clock.is_compared();
        let pause = if alone {
            STARTUP_INTERVAL
        } else if reachability.is_in_doubt(groups.node_id(), clock.now()) {
            DOUBT_INTERVAL
        } else {
            POLL_INTERVAL
        };
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = checked_peers.wanted() => tokio::time::sleep(ON_DEMAND_DELAY).await,
            () = reachability.wanted() => tokio::time::sleep(ON_DEMAND_DELAY).await,
            () = stop.cancelled() => return,
        }
        let known = groups.registry();
        let me = groups.node_id();
        let others = known.nodes.values().filter(|n| n.id != me && !known.refused(n.id));
        let members: BTreeSet<u64> = others.clone().map(|n| n.id).collect();
        let mut addresses: BTreeSet<String> = others.map(|n| n.address.clone()).collect();
        addresses.extend(config.cluster.peers.iter().cloned());
        blocking::in_place(|| remember(&groups));
        let asked = ask(addresses, &tls, groups.cluster_id(), me, &clock, PEER_TIMEOUT).await;
        if let Some(successor) = &asked.successor {
            retire(&store, successor);
        }
        if asked.removed {
            groups.expel();
        }
        // Repeat the check in every round. A peer may have been unreachable at startup, or may only
        // now have learnt that entries which this volume lacks are committed.
        if let Err(e) = blocking::in_place(|| asked.check(&store)) {
            store.poison(&e);
            return;
        }
        let answered: BTreeSet<u64> = asked.durable.into_keys().collect();
        for peer in &answered {
            checked_peers.add(*peer);
        }
        reachability.record(&known, &members, &answered, clock.now());
        let mut links = asked.links;
        links.retain(|node, _| members.contains(node));
        if began.elapsed() >= LINKS_GRACE {
            let peers = reachability.linked(clock.now());
            links.insert(me, own_links(&groups, peers, has_relay()));
        }
        reachability.record_links(links);
        let wrong = clock.skew_ms();
        metrics.clock(wrong);
        if wrong != 0 && clock.confirmed_ms().is_ok() {
            tracing::warn!(
                wrong_by_ms = wrong,
                "this machine's clock differs from that of most nodes and is being ignored: correct the system time"
            );
        }
    }
}

fn own_links(groups: &Groups, peers: Vec<u64>, has_relay: bool) -> v1::NodeLinks {
    let meta = groups.meta().view();
    let follows = meta.leader_contact && meta.leader.is_some_and(|node| peers.contains(&node));
    v1::NodeLinks { has_coordinator: meta.quorum || follows, peers, has_relay }
}

/// Persists, for each group that this node leads, how far the other members' logs are durable and
/// committed. The node can then detect a member's outdated volume even after an election or a
/// restart of the whole cluster.
fn remember(groups: &Groups) {
    for group in groups.iter() {
        let Some(now) = group.witnessed() else {
            continue;
        };
        let store = group.store();
        let members = group.members();
        let saved = store.read_witnessed().and_then(|before| {
            let mut of = merge_positions(&before, now);
            of.retain(|node, _| members.contains_key(node));
            if of == before {
                return Ok(());
            }
            store.save_witnessed(&of)
        });
        if let Err(e) = saved {
            tracing::warn!(group = %group.id(), error = %e, "could not store the log positions of the other nodes");
        }
    }
}

/// Merges two sets of log positions, keeping the higher one per node. A new leader knows nothing
/// yet about nodes that are down.
fn merge_positions(
    before: &BTreeMap<u64, LogPosition>,
    mut now: BTreeMap<u64, LogPosition>,
) -> BTreeMap<u64, LogPosition> {
    for (node, last) in before {
        let known = now.entry(*node).or_insert(*last);
        *known = (*known).max(*last);
    }
    now
}

async fn ask(
    addresses: BTreeSet<String>,
    tls: &Identity,
    cluster_id: &str,
    node_id: u64,
    clock: &Arc<Clock>,
    limit: Duration,
) -> PeerCheck {
    let mut questions = JoinSet::new();
    for address in addresses {
        let request = v1::IdentifyRequest { node_id, cluster_id: cluster_id.to_owned() };
        let tls = tls.clone();
        let cluster_id = cluster_id.to_owned();
        let clock = clock.clone();
        questions.spawn(async move {
            let mut client = cluster_client(&address, &tls).ok()?;
            let asked = clock.steady_ms();
            let reply = client.identify(request).await.ok()?.into_inner();
            if reply.cluster_id != cluster_id {
                return None;
            }
            if reply.node_id != node_id && reply.now_ms > 0 {
                clock.record_reading(reply.node_id, reply.now_ms, (asked, clock.steady_ms()));
                let of_older_node = v1::ClockState { now_ms: reply.now_ms, ..Default::default() };
                clock.follow_peer(reply.clock.as_ref().unwrap_or(&of_older_node));
            }
            Some(reply)
        });
    }
    let mut peer_check = PeerCheck::default();
    let all = async {
        while let Some(answer) = questions.join_next().await {
            let Ok(Some(reply)) = answer else { continue };
            peer_check.removed |= reply.removed;
            if !reply.successor.is_empty() {
                peer_check.successor = Some(reply.successor);
            }
            let durable = reply.durable.iter().filter_map(|one| {
                let last = codec::log_id_from_wire(one.last.as_ref()?);
                Some((GroupId(one.group), codec::position(&last)))
            });
            peer_check.durable.insert(reply.node_id, durable.collect());
            peer_check.links.extend(reply.links.map(|links| (reply.node_id, links)));
        }
    };
    let _not_all = tokio::time::timeout(limit, all).await;
    peer_check
}

/// Logs that this node has been removed, and how to reuse the machine.
pub(crate) fn log_removed(config: &ControlPlaneConfig, store: &Store, node_id: u64) {
    // Such a volume may hold mail that exists nowhere else, and `retire` has said so.
    if blocking::in_place(|| store.check_not_superseded()).is_err() {
        return;
    }
    tracing::error!(
        node_id,
        data_dir = %config.data_dir.display(),
        "this node is no member of the cluster any more and does nothing: its id is never valid again. \
         The cluster needs nothing of this volume. To use this machine again stop the process, empty \
         dataDir and start it: it joins as a new node"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_leader_keeps_what_was_known_of_nodes_that_are_down() {
        let known = |of: &[(u64, u64)]| -> BTreeMap<u64, LogPosition> {
            let at = |index| LogPosition { term: 1, node: 1, index };
            of.iter().map(|(node, index)| (*node, at(*index))).collect()
        };
        let before = known(&[(2, 40), (3, 50), (4, 60)]);
        let now = known(&[(2, 70), (3, 20), (5, 10)]);
        let all = known(&[(2, 70), (3, 50), (4, 60), (5, 10)]);
        assert_eq!(merge_positions(&before, now), all);
    }
}
