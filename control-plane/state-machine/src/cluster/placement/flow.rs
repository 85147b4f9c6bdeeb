//! A minimum-cost flow solver that assigns shards evenly to nodes.
//!
//! ```text
//!  source ──units──► shard ─────────────────────1, cost──► node ──balance──► sink
//!                          ──limit──► its zone ──1, cost──►
//! ```
//!
//! The edges show capacity and cost. A shard has a vertex for each zone that has more nodes than
//! the shard may use. The costs of the edges into the sink make the assignment even ([`Balance`]),
//! and among the even assignments the cheapest wins. The algorithm is successive shortest paths,
//! using Bellman-Ford with a queue. It finds at most 255 shards × 7 replicas paths over a few
//! thousand edges, and runs only when the nodes change.
//!
//! The order of the edges breaks ties, so it is a part of the state machine's behaviour.
use std::collections::VecDeque;

/// The unit of cost on the edges into the sink. It outweighs all other costs together.
const BALANCE_COST: i64 = 1 << 32;
const SOURCE: usize = 0;
const SINK: usize = 1;

/// How evenly the units are assigned to the nodes.
#[derive(Debug, Clone, Copy)]
pub(super) enum Balance {
    /// Every node is filled up to its even share, rounded down, before any node gets one more. No
    /// node can get more than that, so this is only for networks that allow an even assignment.
    WithinOne,
    /// Each further unit on a node costs more than the one before, which gives the most even
    /// assignment that the network allows.
    BestPossible,
}

#[derive(Debug)]
struct Edge {
    to: usize,
    room: usize,
    cost: i64,
}

#[derive(Debug)]
pub(super) struct Flow {
    shards: usize,
    /// For each shard, the nodes that it may be assigned to, each with the index of that edge.
    choices: Vec<Vec<(usize, usize)>>,
    /// Edges in pairs: each odd index is the residual (reverse) edge of the one before it.
    edges: Vec<Edge>,
    /// For each vertex, the indexes of its outgoing edges.
    from: Vec<Vec<usize>>,
}

impl Flow {
    /// Creates a network in which each of `shards` shards needs `units` nodes.
    pub(super) fn new(shards: usize, nodes: usize, units: usize, balance: Balance) -> Self {
        let mut flow = Self {
            shards,
            choices: vec![Vec::new(); shards],
            edges: Vec::new(),
            from: vec![Vec::new(); 2 + shards + nodes],
        };
        for shard in 0..shards {
            flow.edge(SOURCE, flow.shard(shard), units, 0);
        }
        let floor = (shards * units).checked_div(nodes).unwrap_or(0);
        for node in 0..nodes {
            match balance {
                Balance::WithinOne => {
                    flow.edge(flow.node(node), SINK, floor, -BALANCE_COST);
                    flow.edge(flow.node(node), SINK, 1, 0);
                }
                Balance::BestPossible => {
                    for load in (0..).take(shards) {
                        flow.edge(flow.node(node), SINK, 1, load * BALANCE_COST);
                    }
                }
            }
        }
        flow
    }

    fn shard(&self, n: usize) -> usize {
        2 + n
    }
    fn node(&self, n: usize) -> usize {
        2 + self.shards + n
    }

    fn edge(&mut self, a: usize, b: usize, room: usize, cost: i64) {
        for (at, to, room, cost) in [(a, b, room, cost), (b, a, 0, -cost)] {
            if let Some(out) = self.from.get_mut(at) {
                out.push(self.edges.len());
            }
            self.edges.push(Edge { to, room, cost });
        }
    }

    /// Allows `shard` to be assigned to `node`, at the given cost.
    pub(super) fn allow(&mut self, shard: usize, node: usize, cost: i64) {
        self.choice(shard, self.shard(shard), node, cost);
    }

    /// Allows `shard` to be assigned to at most `limit` of the `nodes`, each at its cost.
    pub(super) fn allow_some(
        &mut self,
        shard: usize,
        limit: usize,
        nodes: impl ExactSizeIterator<Item = (usize, i64)>,
    ) {
        let mut via = self.shard(shard);
        if nodes.len() > limit {
            via = self.from.len();
            self.from.push(Vec::new());
            self.edge(self.shard(shard), via, limit, 0);
        }
        for (node, cost) in nodes {
            self.choice(shard, via, node, cost);
        }
    }

    fn choice(&mut self, shard: usize, via: usize, node: usize, cost: i64) {
        if let Some(choices) = self.choices.get_mut(shard) {
            choices.push((node, self.edges.len()));
        }
        self.edge(via, self.node(node), 1, cost);
    }

    /// Solves the flow, and returns the nodes of each shard in ascending order.
    pub(super) fn solve(mut self) -> Vec<Vec<usize>> {
        while self.push_one() {}
        (0..self.shards).map(|s| self.chosen(s)).collect()
    }

    fn chosen(&self, shard: usize) -> Vec<usize> {
        let choices = self.choices.get(shard).into_iter().flatten();
        let used = choices.filter(|(_, edge)| self.edges.get(*edge).is_some_and(|e| e.room == 0));
        let mut nodes: Vec<usize> = used.map(|(node, _)| *node).collect();
        nodes.sort_unstable();
        nodes
    }

    /// Sends one unit of flow along a cheapest augmenting path. Returns `false` if there is none.
    fn push_one(&mut self) -> bool {
        let mut best = vec![(i64::MAX, usize::MAX); self.from.len()];
        let mut waiting = vec![false; self.from.len()];
        let mut queue = VecDeque::from([SOURCE]);
        best[SOURCE] = (0, usize::MAX);
        while let Some(at) = queue.pop_front() {
            waiting[at] = false;
            let so_far = best[at].0;
            for &number in &self.from[at] {
                let e = &self.edges[number];
                if e.room > 0 && so_far + e.cost < best[e.to].0 {
                    best[e.to] = (so_far + e.cost, number);
                    if !std::mem::replace(&mut waiting[e.to], true) {
                        queue.push_back(e.to);
                    }
                }
            }
        }
        if best[SINK].0 == i64::MAX {
            return false;
        }
        let mut at = SINK;
        while at != SOURCE {
            let number = best[at].1;
            let back = number ^ 1;
            self.edges[number].room -= 1;
            self.edges[back].room += 1;
            at = self.edges[back].to;
        }
        true
    }
}
