//! Finds the nodes that have healed, and still keep their damaged volume.
use super::{Finding, relay_health::printable, warn};
use sealane_admin_client::{status::ClusterView, text::date};
use sealane_wire::v1;

pub(super) fn check(view: &ClusterView, nodes: &[v1::NodeInfo]) -> Vec<Finding> {
    let finding = |(id, kept): &(u64, v1::KeptVolume)| {
        let node = nodes.iter().find(|node| node.node_id == *id);
        let name = node.map_or_else(|| format!("node {id}"), |node| node.name.clone());
        let since = if kept.set_aside_ms == 0 { String::new() } else { format!(" at {}", date(kept.set_aside_ms)) };
        let until = match kept.delete_at_ms {
            0 => "it has been in sync for `eraseWithin`, or a day at most".to_owned(),
            at_ms => date(at_ms),
        };
        let folder = printable(&kept.folder);
        let text = format!("{name} set its volume aside{since}, and rejoined\nit keeps {folder} until {until}");
        warn("damaged volume", text, "test the disk and the memory of its machine").about(name)
    };
    view.kept_volumes.iter().map(finding).collect()
}
