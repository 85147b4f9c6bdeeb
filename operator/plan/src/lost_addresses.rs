//! With `clientAddress: Lost`, every client has the address of a Kubernetes node. A policy that trusts such addresses
//! then trusts everybody who can reach the Service.
use crate::conditions::{DesiredCondition, wanted};
use sealane_config::relay::ClientAddress as Seen;
use sealane_crd::{ClientAddress, Expose, ExposeType, condition, reason};
use sealane_policy::{document_key, trusts_addresses};
use sealane_records::v1;
use sealane_types::Network;
use std::net::IpAddr;

/// The shortest prefixes of a public source range that counts as narrow.
const NARROW_PREFIX_V4: u32 = 16;
const NARROW_PREFIX_V6: u32 = 48;
const PRIVATE_RANGES: [&str; 5] = ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "fc00::/7"];
/// Maximum number of documents that the condition names.
const MAX_NAMED: usize = 10;

fn is_narrow(range: &str) -> bool {
    let Ok(range) = range.parse::<Network>() else { return false };
    let mut private = PRIVATE_RANGES.iter().flat_map(|text| text.parse::<Network>());
    let narrow = if matches!(range.base(), IpAddr::V4(_)) { NARROW_PREFIX_V4 } else { NARROW_PREFIX_V6 };
    range.prefix() >= narrow || private.any(|outer| outer.contains(range.base()) && outer.prefix() <= range.prefix())
}

/// Returns what the source address of a connection says to a relay node.
pub fn client_address(x: &Expose) -> Seen {
    let ranges = &x.load_balancer_source_ranges;
    let is_restricted = match x.type_ {
        ExposeType::ClusterIP => true,
        ExposeType::LoadBalancer => !ranges.is_empty() && ranges.iter().all(|range| is_narrow(range)),
        ExposeType::NodePort | ExposeType::HostPort => false,
    };
    match x.client_address {
        ClientAddress::Local | ClientAddress::ProxyProtocol => Seen::Kept,
        ClientAddress::Lost if x.refuse_trust_by_address => Seen::Ignored,
        ClientAddress::Lost if is_restricted => Seen::LostInside,
        ClientAddress::Lost => Seen::Lost,
    }
}

/// Returns the value of `SEALANE_CLIENT_ADDRESS`, if the relay nodes need one. Unlike a field of their configuration,
/// a variable does not keep an older image from starting.
pub(crate) fn variable(x: &Expose) -> Option<&'static str> {
    match client_address(x) {
        Seen::Kept => None,
        Seen::Lost => Some("lost"),
        Seen::LostInside => Some("lostInside"),
        Seen::Ignored => Some("ignored"),
    }
}

/// Returns the condition AddressTrustSafe for the `live` policy, unless addresses are kept.
pub fn condition(x: &Expose, live: &[v1::Document]) -> Option<DesiredCondition> {
    let is =
        |status, reason, message: String| Some(wanted(condition::ADDRESS_TRUST_SAFE, Some(status), reason, message));
    let trusting = live.iter().filter(|document| trusts_addresses(document));
    let keys = Vec::from_iter(trusting.take(MAX_NAMED).map(document_key)).join(", ");
    let text =
        |effect| format!("{keys}: trusts addresses, but clientAddress is Lost, so {effect}. Let these clients log in");
    match client_address(x) {
        Seen::Kept => None,
        _ if keys.is_empty() => is(true, reason::READY, "the policy trusts no address".to_owned()),
        Seen::Lost => is(false, reason::OPEN_RELAY, text("anybody may be trusted, as by an open relay")),
        Seen::LostInside => is(true, reason::RESTRICTED, text("whoever can reach the Service may be trusted")),
        Seen::Ignored => is(true, reason::RESTRICTED, text("no client is trusted")),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn trust_by_address_fails_unless_few_can_reach_the_service() {
        let policy = |text: &str| sealane_policy::parse_with_passwords(text, "t").unwrap().0;
        let submitter = policy("kind: Submitter\nname: pods\nnetworks: 10.0.0.0/8\nsenders: '*'\n");
        let rule = policy(
            "kind: Access\nname: a\nrules: [{ name: r, listener: submission, client: 10.0.0.0/8, then: accept }]",
        );
        let ranges = |ranges: &[&str]| json!({ "loadBalancerSourceRanges": ranges });
        for (mut expose, expected) in [
            (json!({}), reason::OPEN_RELAY),
            (json!({ "type": "NodePort" }), reason::OPEN_RELAY),
            (ranges(&["0.0.0.0/1", "128.0.0.0/1"]), reason::OPEN_RELAY),
            (ranges(&["10.0.0.0/8", "::/0"]), reason::OPEN_RELAY),
            (ranges(&["10.0.0.0/7"]), reason::OPEN_RELAY),
            (ranges(&["10.0.0.0/8", "192.0.2.0/24", "fd00::/8"]), reason::RESTRICTED),
            (json!({ "type": "ClusterIP" }), reason::RESTRICTED),
            (json!({ "refuseTrustByAddress": true }), reason::RESTRICTED),
        ] {
            expose["clientAddress"] = json!("Lost");
            let expose: Expose = serde_json::from_value(expose).unwrap();
            for live in [&submitter, &rule] {
                assert_eq!(condition(&expose, live).unwrap().reason, expected, "{expose:?}");
            }
            assert_eq!(condition(&expose, &[]).unwrap().reason, reason::READY);
            assert_eq!(variable(&expose).unwrap().parse(), Ok(client_address(&expose)));
        }
        assert_eq!(condition(&Expose::default(), &submitter), None);
    }
}
