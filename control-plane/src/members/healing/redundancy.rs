//! A member's answer to a node whose volume is damaged.
use crate::raft::{Group, Groups};
use sealane_types::GroupId;
use sealane_wire::v1::{self, node_record::State};

/// Reports on the node called `name`, and on the groups that this node leads.
pub(crate) async fn check(groups: &Groups, name: &str) -> v1::CheckRedundancyReply {
    let before: Vec<_> = groups.iter().map(|group| (group.leads(), group.view().last_log, group)).collect();
    // A replica that has just died is still in sync. After this long, it is no longer responsive.
    tokio::time::sleep(groups.meta().overlap()).await;
    let still_led = before.iter().filter(|(term, _, group)| term.is_some() && *term == group.leads());
    let led = still_led.filter_map(|(_, last_log, group)| led_group(group, groups.node_id(), *last_log)).collect();

    let registry = groups.registry();
    let mut namesakes = registry.nodes.values().rev().filter(|node| node.name == name);
    let node = namesakes.next().filter(|node| matches!(node.state(), State::Active | State::Spare));
    let node_id = node.map_or(0, |node| node.id);
    let has_node = |group: &GroupId| {
        let report = registry.reports.get(group);
        *group == GroupId::META
            || registry.wanted(*group).voters.contains(&node_id)
            || report.is_none_or(|report| report.voters.contains(&node_id) || report.learners.contains(&node_id))
    };
    v1::CheckRedundancyReply {
        cluster_id: groups.cluster_id().to_owned(),
        node_id,
        rejoined_ms: namesakes.next().and(node).map_or(0, |node| node.joined_at_ms),
        groups: groups.iter().map(|group| group.id()).filter(has_node).map(|group| group.0).collect(),
        led,
        addresses: registry.addresses_without(node_id),
        now_ms: groups.clock().wall_ms(),
    }
}

/// Returns the voters of a group that `leader` leads, and which of them answer and have its log up to
/// `last_log`. Returns `None` while the voters change.
fn led_group(group: &Group, leader: u64, last_log: u64) -> Option<v1::LedGroup> {
    let view = group.view();
    let is_in_sync = |voter: &u64| {
        let answers = *voter == leader || view.responsive.contains(voter);
        answers && !view.is_out_of_sync(*voter) && view.matched.get(voter).is_some_and(|at| *at >= last_log)
    };
    (view.uniform && view.committed).then(|| v1::LedGroup {
        group: group.id().0,
        voters: view.voters.iter().copied().collect(),
        in_sync: view.voters.iter().copied().filter(is_in_sync).collect(),
    })
}
