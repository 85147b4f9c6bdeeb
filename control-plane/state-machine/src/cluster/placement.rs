//! Replica placement: a pure function that assigns the replicas of every group to nodes.
//!
//! Every result of [`place`] satisfies these rules:
//!
//! 1. No shard has two replicas on one node. Each has the requested number of replicas, or one per
//!    node if there are fewer nodes.
//! 2. The most replicas that a group has in one zone is as low as the nodes allow.
//! 3. Replicas are as even over the nodes as rule 2 allows, and so are preferred leaders. If no two
//!    nodes share a zone, their numbers differ by at most one between nodes.
//! 4. As few replicas as possible move, and then as few preferred leaders as possible.
//! 5. The same input gives the same result on every node, and in every version.
//!
//! Rules 1 to 4 form a minimum-cost flow problem from shards to nodes, which `flow` solves exactly.
//! A greedy algorithm would move two replicas when the node with spare capacity already holds the
//! shard.
mod flow;
mod zones;

pub use zones::Zones;

use flow::{Balance, Flow};
use std::collections::BTreeMap;

/// The voters of each group, by group number, the preferred leader first.
pub type Placement = BTreeMap<u32, Vec<u64>>;

/// The number of the metadata group. Every node that is not one of its voters is a learner.
const META: u32 = 0;

/// Places group 0 and the shards `1..=shards` on `nodes`, which are in joining order. Keeps as much
/// as possible of the `previous` placement.
pub fn place(nodes: &[u64], zones: &Zones, shards: u32, replicas: u32, previous: &Placement) -> Placement {
    let replicas = usize::try_from(replicas).unwrap_or(usize::MAX).min(nodes.len());
    let partition = zones.partition(nodes);
    let limit = zones::limit_per_zone(&partition, replicas);
    let balance = if partition.len() == nodes.len() { Balance::WithinOne } else { Balance::BestPossible };
    let voters = metadata(nodes, zones, replicas, limit, previous.get(&META));
    let mut out = Placement::from([(META, voters)]);
    let kept: Vec<Vec<usize>> = (1..=shards)
        .map(|shard| {
            let old = previous.get(&shard).into_iter().flatten();
            old.filter_map(|id| nodes.iter().position(|n| n == id)).collect()
        })
        .collect();
    let sets = spread(&partition, replicas, limit, balance, &kept);
    let leaders = leaders(nodes.len(), balance, &sets, &kept);
    for ((shard, set), leader) in (1..=shards).zip(&sets).zip(leaders) {
        let first = leader.into_iter();
        let rest = set.iter().copied().filter(|n| Some(*n) != leader);
        let ids = first.chain(rest).filter_map(|n| nodes.get(n).copied());
        out.insert(shard, ids.collect());
    }
    out
}

/// Chooses the voters of group 0, at most `limit` in each zone: the current voters that remain,
/// then the longest-serving other nodes.
fn metadata(nodes: &[u64], zones: &Zones, replicas: usize, limit: usize, previous: Option<&Vec<u64>>) -> Vec<u64> {
    let old = previous.into_iter().flatten();
    let mut voters = Vec::new();
    for id in old.filter(|id| nodes.contains(id)).chain(nodes) {
        if !voters.contains(id) && zones.sharing(*id, &voters) < limit {
            voters.push(*id);
        }
    }
    voters.truncate(replicas);
    voters
}

/// Assigns `replicas` nodes to every shard, evenly and at most `limit` in each of the `zones`, and
/// moves as few replicas as possible away from their current nodes in `kept`.
fn spread(
    zones: &[Vec<usize>],
    replicas: usize,
    limit: usize,
    balance: Balance,
    kept: &[Vec<usize>],
) -> Vec<Vec<usize>> {
    let nodes = zones.iter().map(Vec::len).sum();
    let mut flow = Flow::new(kept.len(), nodes, replicas, balance);
    for (shard, old) in kept.iter().enumerate() {
        for zone in zones {
            let costs = zone.iter().map(|n| (*n, i64::from(!old.contains(n))));
            flow.allow_some(shard, limit, costs);
        }
    }
    flow.solve()
}

/// Chooses each shard's preferred leader from its replicas, evenly over the nodes. Prefers the
/// current leader, then a node that already has the replica.
fn leaders(nodes: usize, balance: Balance, sets: &[Vec<usize>], kept: &[Vec<usize>]) -> Vec<Option<usize>> {
    let mut flow = Flow::new(sets.len(), nodes, usize::from(nodes > 0), balance);
    for (shard, set) in sets.iter().enumerate() {
        let old = kept.get(shard).map_or(&[][..], Vec::as_slice);
        for node in set {
            let cost = match old.iter().position(|o| o == node) {
                Some(0) => 0,
                // The number of leader changes dominates the cost. Whether the replica must be
                // copied first only breaks ties.
                Some(_) => 1_000,
                None => 1_001,
            };
            flow.allow(shard, *node, cost);
        }
    }
    let chosen = flow.solve();
    chosen.into_iter().map(|c| c.first().copied()).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]
mod tests;
