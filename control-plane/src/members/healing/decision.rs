//! Decides whether a node may set its damaged volume aside.
use sealane_types::{DAY_MS, GroupId};
use sealane_wire::v1;

/// The shortest time between two healings of a node, in milliseconds. A disk that damages one volume
/// after another needs a person.
const MIN_INTERVAL_MS: u64 = DAY_MS;

pub(super) struct Facts<'a> {
    /// The node's record, unless it is missing or damaged too.
    pub(super) record: Option<&'a v1::HealingRecord>,
    /// The answers of one round of questions.
    pub(super) replies: &'a [v1::CheckRedundancyReply],
}

/// Why a node stays down.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Obstacle {
    #[error("no leader of group {0} has answered")]
    NoLeader(u32),
    #[error("without this node, no majority of the voters of group {0} is in sync")]
    NoMajority(u32),
    #[error("the node of this volume is leaving the cluster, or is no member of it")]
    NoMember,
    #[error("another process runs as this node")]
    Running,
    #[error("this node has set a volume aside less than a day ago")]
    TooSoon,
}

impl Obstacle {
    /// Returns whether it is useless to ask again within seconds.
    pub(super) fn is_lasting(&self) -> bool {
        matches!(self, Self::NoMember | Self::TooSoon)
    }
}

/// Returns the reply of the leader of group 0 if the node may heal. That leader says who the node is, and
/// which groups it has.
pub(super) fn decide<'a>(facts: &Facts<'a>) -> Result<&'a v1::CheckRedundancyReply, Obstacle> {
    let meta = GroupId::META.0;
    // A node that has not recorded its new id yet is known by its name alone.
    let identity = facts.record.filter(|record| record.node_id != 0);
    let ours = facts.replies.iter().filter(|reply| identity.is_none_or(|own| own.cluster_id == reply.cluster_id));
    let cluster = ours.clone().find(|reply| reply.led.iter().any(|led| led.group == meta));
    let cluster = cluster.ok_or(Obstacle::NoLeader(meta))?;
    let me = cluster.node_id;
    if me == 0 || identity.is_some_and(|own| own.node_id != me) {
        return Err(Obstacle::NoMember);
    }
    let healed_ms = facts.record.map_or(cluster.rejoined_ms, |record| record.healed_ms);
    if cluster.now_ms.abs_diff(healed_ms) < MIN_INTERVAL_MS {
        return Err(Obstacle::TooSoon);
    }
    let led = ours.filter(|reply| reply.cluster_id == cluster.cluster_id).flat_map(|reply| &reply.led);
    let voting = led.clone().filter(|led| led.voters.contains(&me)).map(|led| led.group);
    for group in cluster.groups.iter().copied().chain(voting) {
        let leader = led.clone().find(|led| led.group == group).ok_or(Obstacle::NoLeader(group))?;
        if leader.in_sync.contains(&me) {
            return Err(Obstacle::Running);
        }
        if leader.voters.iter().filter(|voter| leader.in_sync.contains(voter)).count() * 2 <= leader.voters.len() {
            return Err(Obstacle::NoMajority(group));
        }
    }
    Ok(cluster)
}

#[cfg(test)]
mod tests {
    use super::{Obstacle::*, *};

    const NOW: u64 = 1000 * DAY_MS;

    /// Node 1 asks. It belongs to the groups 0 and 1, which the nodes 2 and 3 lead. Group 2 has no leader.
    struct Case {
        record: Option<v1::HealingRecord>,
        replies: Vec<v1::CheckRedundancyReply>,
    }

    fn led(group: u32, voters: &[u64], in_sync: &[u64]) -> v1::LedGroup {
        v1::LedGroup { group, voters: voters.to_vec(), in_sync: in_sync.to_vec() }
    }

    impl Case {
        fn new() -> Self {
            let reply = |group| v1::CheckRedundancyReply {
                cluster_id: "c".into(),
                node_id: 1,
                groups: vec![0, 1],
                led: vec![led(group, &[1, 2, 3], &[2, 3])],
                now_ms: NOW,
                ..Default::default()
            };
            let record = v1::HealingRecord { cluster_id: "c".into(), node_id: 1, ..Default::default() };
            Self { record: Some(record), replies: vec![reply(0), reply(1)] }
        }

        fn record(&mut self) -> &mut v1::HealingRecord {
            self.record.get_or_insert_default()
        }

        fn shard(&mut self, voters: &[u64], in_sync: &[u64]) {
            self.replies[1].led = vec![led(1, voters, in_sync)];
        }

        fn lose_record(&mut self, rejoined_ms: u64) {
            self.record = None;
            self.replies[0].rejoined_ms = rejoined_ms;
        }
    }

    #[test]
    fn a_node_heals_only_if_each_of_its_groups_has_a_majority_without_it_and_not_twice_in_a_day() {
        type Row = (&'static str, fn(&mut Case), Option<Obstacle>);
        let rows: [Row; 20] = [
            ("two sound copies", |_| {}, None),
            ("nobody answers", |c| c.replies.clear(), Some(NoLeader(0))),
            ("a shard has no leader", |c| c.replies.truncate(1), Some(NoLeader(1))),
            ("another voter lags", |c| c.shard(&[1, 2, 3], &[3]), Some(NoMajority(1))),
            ("the node itself answers", |c| c.shard(&[1, 2, 3], &[1, 2, 3]), Some(Running)),
            ("a learner counts", |c| c.shard(&[1, 2, 3], &[3, 4]), Some(NoMajority(1))),
            ("two voters", |c| c.shard(&[1, 3], &[3]), Some(NoMajority(1))),
            ("two of four", |c| c.shard(&[1, 2, 3, 4], &[2, 3]), Some(NoMajority(1))),
            ("three of five", |c| c.shard(&[1, 2, 3, 4, 5], &[2, 3, 4]), None),
            ("two of five", |c| c.shard(&[1, 2, 3, 4, 5], &[2, 3]), Some(NoMajority(1))),
            ("an unreported group", |c| c.replies[1].led.push(led(2, &[1, 3], &[3])), Some(NoMajority(2))),
            ("removed", |c| c.replies[0].node_id = 0, Some(NoMember)),
            ("replaced", |c| c.replies[0].node_id = 9, Some(NoMember)),
            ("another cluster", |c| c.record().cluster_id = "d".into(), Some(NoLeader(0))),
            ("a leader of another cluster", |c| c.replies[1].cluster_id = "d".into(), Some(NoLeader(1))),
            ("healed today", |c| c.record().healed_ms = NOW - DAY_MS + 1, Some(TooSoon)),
            ("healed a day ago", |c| c.record().healed_ms = NOW - DAY_MS, None),
            ("healed by a clock that was far ahead", |c| c.record().healed_ms = 2 * NOW, None),
            ("no record", |c| c.lose_record(0), None),
            ("no record, and rejoined today", |c| c.lose_record(NOW - 1), Some(TooSoon)),
        ];
        for (what, change, expected) in rows {
            let mut case = Case::new();
            change(&mut case);
            let facts = Facts { record: case.record.as_ref(), replies: &case.replies };
            assert_eq!(decide(&facts).err(), expected, "{what}");
        }
    }
}
