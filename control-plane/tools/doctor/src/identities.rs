//! Warns of the identities of all nodes, relays and clients before they expire.
use super::{Finding, fail, relay_health::printable, warn};
use sealane_admin_client::{status::ClusterView, text::date};
use sealane_wire::{RENEWAL_MARGIN_MS, v1};

/// Returns the findings about the identities of people and programs that have called lately.
pub(super) fn check_clients(observations: &v1::Observations, now_ms: u64) -> Vec<Finding> {
    let finding = |(name, validity): (&str, v1::Validity)| {
        let tense = if validity.not_after_ms < now_ms { "expired" } else { "expires" };
        let text = format!("it is in use, and its certificate {tense} at {}", date(validity.not_after_ms));
        let help =
            "issue a new one with sealane pki issue --force, and use it once. If nobody needs it: sealane pki revoke";
        warn(&format!("identity of {}", printable(name)), text, help)
    };
    observations.identities().filter(|(_, validity)| validity.is_overdue(now_ms)).map(finding).collect()
}

pub(super) fn check(
    view: &ClusterView,
    nodes: &[v1::NodeInfo],
    relays: &[v1::RelayReport],
    now_ms: u64,
) -> Vec<Finding> {
    let name_at = |address: &String| {
        let node = nodes.iter().rfind(|node| node.address == *address);
        node.map_or(address, |node| &node.name).clone()
    };
    let of_nodes = view.identity_expiries.iter().map(|(address, at)| (name_at(address), *at));
    let of_relays = relays.iter().map(|relay| (printable(&relay.relay), relay.identity_expires_ms));
    let known = of_nodes.chain(of_relays).filter(|(_, at)| *at > 0);
    known.filter_map(|(name, at)| finding(&name, at, now_ms)).collect()
}

/// Returns when the first identity of a node or a relay expires.
pub(super) fn first_expiry_ms(view: &ClusterView, relays: &[v1::RelayReport]) -> Option<u64> {
    let of_nodes = view.identity_expiries.iter().map(|(_, at)| *at);
    of_nodes.chain(relays.iter().map(|relay| relay.identity_expires_ms)).filter(|at| *at > 0).min()
}

fn finding(name: &str, expires_ms: u64, now_ms: u64) -> Option<Finding> {
    let subject = format!("identity of {name}");
    let at = date(expires_ms);
    let help = "on a machine from sealane setup or join, run sealane pki renew, which says what to do. Otherwise issue a new one with \
                sealane pki issue --force, and put it on that machine. The process loads it without a restart";
    let Some(left_ms) = expires_ms.checked_sub(now_ms) else {
        let text = format!("its certificate or CA expired at {at}, so it can open no new connection");
        return Some(fail(&subject, text, help));
    };
    let text = format!("its certificate or CA expires at {at}");
    (left_ms < RENEWAL_MARGIN_MS).then(|| warn(&subject, text, help))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Severity;

    #[test]
    fn every_identity_that_expires_soon_is_named() {
        const DAY_MS: u64 = 86_400_000;
        let view = ClusterView {
            identity_expiries: vec![("a:1".to_owned(), 102 * DAY_MS), ("b:1".to_owned(), 200 * DAY_MS)],
            ..ClusterView::default()
        };
        let relays = [("expired", 99), ("older", 0)].map(|(name, day)| v1::RelayReport {
            relay: name.to_owned(),
            identity_expires_ms: day * DAY_MS,
            ..Default::default()
        });
        let found = check(&view, &[], &relays, 100 * DAY_MS);
        let found: Vec<_> = found.iter().map(|f| (f.severity, f.subject.as_str())).collect();
        assert_eq!(found, [(Severity::Warn, "identity of a:1"), (Severity::Fail, "identity of expired")]);
    }
}
