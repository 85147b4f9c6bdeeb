//! Judges, for operators, whether the cluster survives the loss of a zone.
use super::Registry;
use sealane_wire::v1::{self, node_record::State, zone_spread::State as Spread};
use std::collections::BTreeMap;

fn verdict(state: Spread, description: String, advice: impl Into<String>) -> v1::ZoneSpread {
    v1::ZoneSpread { state: state.into(), description, advice: advice.into() }
}

impl Registry {
    /// Returns whether every group keeps its quorum when all nodes of one zone fail, and if not,
    /// why.
    pub(crate) fn zone_spread(&self) -> v1::ZoneSpread {
        let mut by_zone: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for n in self.nodes.values() {
            if matches!(n.state(), State::Active | State::Lost) {
                by_zone.entry(&n.zone).or_default().push(&n.name);
            }
        }
        let without_zone = by_zone.remove("").unwrap_or_default().join(", ");
        if by_zone.is_empty() {
            return verdict(Spread::NoZones, "no active node has a zone".to_owned(), "");
        }
        if !without_zone.is_empty() {
            let text = format!("some active nodes have no zone: {without_zone}");
            return verdict(Spread::Incomplete, text, "give every node a zone");
        }
        let counts = by_zone.iter().map(|(zone, nodes)| format!("{} in {zone}", nodes.len()));
        let layout = format!("active nodes: {}", counts.collect::<Vec<_>>().join(", "));
        let zones = self.zones();
        let mut placed = self.placement.values();
        if !placed.all(|voters| zones.survives_zone_loss(voters)) {
            let text = format!("the loss of one zone can stop mail; {layout}");
            return verdict(Spread::Impossible, text, self.remedy(&by_zone));
        }
        let is_spread = |group| {
            let report = self.reports.get(group);
            report.is_some_and(|r| zones.survives_zone_loss(&r.voters))
        };
        let exposed = self.placement.keys().filter(|g| !is_spread(*g)).count();
        if exposed > 0 {
            let groups = self.placement.len();
            let text = format!("{exposed} of {groups} groups are not spread over the zones yet");
            return verdict(Spread::Moving, text, "wait until their replicas have moved");
        }
        let text = format!("every group survives the loss of one zone; {layout}");
        verdict(Spread::Spread, text, "")
    }

    /// Says what would make spreading possible, given the names of the active nodes in each zone.
    fn remedy(&self, by_zone: &BTreeMap<&str, Vec<&str>>) -> String {
        let replicas = self.cluster.as_ref().map_or(0, |c| c.replicas);
        if replicas < 3 {
            return "raise the number of copies to 3, with nodes in three zones".to_owned();
        }
        let limit = usize::try_from(replicas / 2).unwrap_or(usize::MAX);
        let has_room = |zone: &str| by_zone.get(zone).map_or(0, Vec::len) < limit;
        let mut spares = self.nodes.values().filter(|n| n.state() == State::Spare);
        match spares.find(|n| !n.zone.is_empty() && has_room(&n.zone)) {
            Some(v1::NodeRecord { name, zone, .. }) => {
                format!("activate the spare in {zone}: sealane node add {name}")
            }
            None => format!(
                "add nodes in other zones: {replicas} copies need {replicas} nodes of which at most {limit} \
                 {} in any one zone",
                if limit == 1 { "is" } else { "are" }
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::tests::registry;
    use sealane_types::GroupId;

    /// Returns a registry with nodes 1, 2 and so on in `zones`, and one group on the first
    /// `replicas` of them. The others are spares.
    fn settled(replicas: u32, zones: &[&str]) -> Registry {
        let voters: Vec<u64> = (1..=replicas.into()).collect();
        let state = |id| if voters.contains(&id) { State::Active } else { State::Spare };
        let nodes: Vec<_> = (1..).zip(zones).map(|(id, _)| (id, state(id))).collect();
        let mut r = registry(&nodes, &[(0, &voters)]);
        for (node, zone) in r.nodes.values_mut().zip(zones) {
            node.zone = (*zone).to_owned();
        }
        r.cluster.get_or_insert_default().replicas = replicas;
        r.reports.entry(GroupId::META).or_default().voters = voters;
        r
    }

    #[test]
    fn the_verdict_names_the_cause_and_the_way_out() {
        use Spread::{Impossible, Incomplete, NoZones};
        for (replicas, zones, state, words) in [
            (3, &["", "", "", "a"][..], NoZones, "no active node"),
            (3, &["a", "", "c"], Incomplete, "no zone: n2"),
            (3, &["a", "b", "c"], Spread::Spread, "1 in b, 1 in c"),
            (3, &["a", "a", "b"], Impossible, "2 in a, 1 in b"),
            (3, &["a", "a", "b", "b"], Impossible, "at most 1 is"),
            (3, &["a", "a", "b", "b", "c"], Impossible, "node add n5"),
            (5, &["a", "a", "a", "b", "c"], Impossible, "at most 2 are"),
            (1, &["a"], Impossible, "copies to 3"),
        ] {
            let found = settled(replicas, zones).zone_spread();
            assert_eq!(found.state(), state, "{zones:?}");
            let text = format!("{} {}", found.description, found.advice);
            assert!(text.contains(words), "{text}");
        }
    }

    #[test]
    fn a_group_is_spread_only_once_its_leader_has_reported_so() {
        let mut r = settled(3, &["a", "b", "c", "a"]);
        r.reports.entry(GroupId::META).or_default().voters = vec![1, 2, 4];
        assert_eq!(r.zone_spread().state(), Spread::Moving);
    }
}
