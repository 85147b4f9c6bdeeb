//! Finds the nodes that run at another address than the one under which the cluster knows them.
use super::{Finding, relay_health::printable, runbook, warn};
use sealane_admin_client::status::ClusterView;
use sealane_wire::v1;
use std::net::SocketAddr;

/// Returns the finding for a node that the cluster knows at `old`, and that is now at `new`.
pub fn moved_node(name: &str, old: &str, new: &str) -> Finding {
    let text = format!("{name} is known to the cluster at {old}, but runs at {}", printable(new));
    let help = "give the machine its old address back: the other nodes and the relays look for it only there";
    warn("address", text, help).about(name).under(runbook::MOVED)
}

/// `unreachable` are the nodes that their peers do not reach.
pub(super) fn check(view: &ClusterView, unreachable: &[&v1::NodeInfo]) -> Vec<Finding> {
    let finding = |node: &&v1::NodeInfo| {
        let (_, answered_at, advertised) = view.addresses.iter().find(|(id, ..)| *id == node.node_id)?;
        let ip = |address: &str| address.parse().ok().map(|address: SocketAddr| address.ip());
        // A name, a forwarded port or loopback is only another way to the same address.
        let is_elsewhere =
            ip(answered_at).zip(ip(&node.address)).is_some_and(|(new, old)| new != old && !new.is_loopback());
        let is_reconfigured = !advertised.is_empty() && *advertised != node.address;
        let new = if is_reconfigured { advertised } else { answered_at };
        (is_reconfigured || is_elsewhere).then(|| moved_node(&node.name, &node.address, new))
    };
    unreachable.iter().filter_map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_new_address_is_the_configured_one_or_else_that_at_which_the_node_answers() {
        let old = "10.0.0.1:7000";
        let node = v1::NodeInfo { node_id: 1, name: "n".into(), address: old.into(), ..Default::default() };
        for (answered_at, advertised, new) in [
            ("127.0.0.1:7000", "10.9.0.1:7000", Some("10.9.0.1:7000")),
            ("10.9.0.2:7000", old, Some("10.9.0.2:7000")),
            ("127.0.0.1:7000", old, None),
            ("n.example:7000", "", None),
        ] {
            let view =
                ClusterView { addresses: vec![(1, answered_at.into(), advertised.into())], ..Default::default() };
            assert_eq!(check(&view, &[&node]), Vec::from_iter(new.map(|new| moved_node("n", old, new))));
        }
    }
}
