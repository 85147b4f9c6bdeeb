//! Zones: sets of nodes that may fail together, such as those in one building.
use sealane_records::v1;
use std::collections::BTreeMap;

/// The zones of nodes. A node without a zone is assumed to fail independently of all others, so it
/// counts as a zone of its own.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Zones(BTreeMap<u64, String>);

impl FromIterator<(u64, String)> for Zones {
    /// Collects pairs of node id and zone. An empty name means no zone.
    fn from_iter<I: IntoIterator<Item = (u64, String)>>(nodes: I) -> Self {
        let named = nodes.into_iter().filter(|(_, zone)| !zone.is_empty());
        Self(named.collect())
    }
}

impl Zones {
    /// Collects the zones of the nodes in the registry.
    pub fn of<'a>(nodes: impl IntoIterator<Item = &'a v1::NodeRecord>) -> Self {
        nodes.into_iter().map(|n| (n.id, n.zone.clone())).collect()
    }

    fn are_together(&self, a: u64, b: u64) -> bool {
        let zone = self.0.get(&a);
        a == b || (zone.is_some() && zone == self.0.get(&b))
    }

    /// Counts those of `nodes` that are in the zone of `node`.
    pub(crate) fn sharing(&self, node: u64, nodes: &[u64]) -> usize {
        let together = nodes.iter().filter(|n| self.are_together(node, **n));
        together.count()
    }

    /// Returns the highest number of `nodes` that are in one zone.
    pub fn max_per_zone(&self, nodes: &[u64]) -> usize {
        let counts = nodes.iter().map(|n| self.sharing(*n, nodes));
        counts.max().unwrap_or(0)
    }

    /// Returns whether a majority of `voters` remains, whichever zone fails.
    pub fn survives_zone_loss(&self, voters: &[u64]) -> bool {
        self.max_per_zone(voters) * 2 < voters.len()
    }

    /// Divides `nodes` into zones, and returns the indexes in `nodes` for each zone.
    pub(super) fn partition(&self, nodes: &[u64]) -> Vec<Vec<usize>> {
        let mut zones: Vec<(u64, Vec<usize>)> = Vec::new();
        for (index, node) in nodes.iter().enumerate() {
            match zones.iter_mut().find(|(n, _)| self.are_together(*n, *node)) {
                Some((_, members)) => members.push(index),
                None => zones.push((*node, vec![index])),
            }
        }
        zones.into_iter().map(|(_, members)| members).collect()
    }
}

/// Returns the lowest limit of replicas per zone under which `replicas` fit into the `zones`.
pub(super) fn limit_per_zone(zones: &[Vec<usize>], replicas: usize) -> usize {
    let room = |limit: usize| zones.iter().map(|z| z.len().min(limit)).sum::<usize>();
    (1..replicas).find(|limit| room(*limit) >= replicas).unwrap_or(replicas)
}
