//! Says where mail queues: under which destination, and with which other mail it shares a next hop or a
//! source address.
use super::rules::pacing;
use sealane_policy::{Destination, PolicySnapshot, host_key, source_of};
use sealane_scheduler::{
    Limit, Route, Routing, SenderKey, TlsDemand, Traits, destination_domain, destination_via, split_destination,
};
use sealane_wire::v1;
use std::sync::Arc;

/// The name of an entry of a route that stands for the MX hosts.
const MX: &str = "mx";

/// Returns the scheduler's destination for the recipient at `index`: its domain, with the Flow rule that
/// routes it, if one does.
pub(super) fn destination(envelope: &v1::Envelope, index: usize) -> String {
    let domain = envelope.recipients.get(index).map(v1::Recipient::domain);
    let domain = domain.unwrap_or_default();
    let flow = envelope.flow.as_ref().zip(u32::try_from(index).ok());
    match flow.and_then(|(flow, number)| flow.route_of(number)) {
        Some(route) => destination_via(&domain, &route.rule),
        None => domain,
    }
}

/// Returns the destination of all recipients, or `None` if they have several.
pub(super) fn only_destination(envelope: &v1::Envelope) -> Option<String> {
    let mut all = (0..envelope.recipients.len()).map(|index| destination(envelope, index));
    let first = all.next().filter(|first| !first.is_empty())?;
    all.all(|other| other == first).then_some(first)
}

/// Returns the properties of a message that a pause can apply to.
pub(super) fn traits(envelope: &v1::Envelope, submitter: &str) -> Traits {
    let tls = match (envelope.require_tls, envelope.tls_optional) {
        (true, _) => TlsDemand::Required,
        (false, true) => TlsDemand::Waived,
        (false, false) => TlsDemand::Policy,
    };
    Traits::new(submitter, &envelope.reverse_path, tls)
}

/// Returns the delivery settings of a destination, or `None` if its Flow rule no longer has a route.
pub(super) fn settings(policy: &PolicySnapshot, destination: &str) -> Option<Destination> {
    let (domain, Some(rule)) = split_destination(destination) else {
        return Some(policy.destination(destination));
    };
    let queued = v1::FlowRoute { rule: rule.to_owned(), ..Default::default() };
    policy.flow_destination(domain, &queued).ok()
}

/// The routes and source addresses of one revision of the policy.
#[derive(Debug)]
pub(super) struct PolicyRouting(pub(super) Arc<PolicySnapshot>);

impl Routing for PolicyRouting {
    fn route(&self, destination: &str) -> Option<(String, Route)> {
        let Some(settings) = settings(&self.0, destination) else {
            // The rule is gone, and each message has its own copy of the route.
            let route = Route { first_host: String::new(), limit: Limit::NONE, is_static: false };
            return Some((format!("flow:{destination}"), route));
        };
        let first_host = host_key(settings.route.as_ref()?);
        let entries = settings.entries().map(|entry| entry.route.as_ref());
        let names: Vec<String> = entries.map(|entry| entry.map_or_else(|| MX.to_owned(), host_key)).collect();
        let route = Route {
            limit: self.0.hosts().limits(&first_host).map_or(Limit::NONE, pacing),
            first_host,
            is_static: settings.entries().all(|entry| entry.route.is_some()),
        };
        Some((names.join(","), route))
    }

    fn source(&self, destination: &str, sender: &SenderKey) -> &str {
        let egress = self.0.egress(&sender.submitter, destination_domain(destination));
        egress.map_or("", source_of)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn routing(yaml: &str) -> PolicyRouting {
        let documents = sealane_policy::parse_with_passwords(yaml, "t").unwrap().0;
        PolicyRouting(Arc::new(PolicySnapshot::new(1, documents).unwrap()))
    }

    #[test]
    fn domains_share_a_route_only_if_it_has_the_same_hosts() {
        let routing = routing(
            "kind: Destination\nname: .a.example\nroute: { host: smart.example, limits: { connections: 3 } }\n---\n\
             kind: Destination\nname: b.example\nroute: [smart.example, mx]\n---\n\
             kind: Destination\nname: c.example\nroute: [mx, smart.example]\n",
        );
        let (name, route) = routing.route("x.a.example").unwrap();
        assert_eq!(routing.route("y.a.example"), Some((name.clone(), route.clone())));
        assert_eq!((route.limit.first, route.is_static), (3, true));
        let (other, with_mx) = routing.route("b.example").unwrap();
        assert_ne!(other, name);
        let expected = Route { is_static: false, ..route };
        assert_eq!(with_mx, expected);
        assert_eq!(routing.route("c.example"), None);
        assert_eq!(routing.route("d.example"), None);
    }

    #[test]
    fn recipients_that_a_flow_rule_routes_have_a_destination_of_their_own() {
        let recipient = |mailbox: &str| v1::Recipient { mailbox: mailbox.into(), ..Default::default() };
        let mut envelope = v1::Envelope {
            recipients: vec![recipient("old@a.example"), recipient("new@A.example")],
            ..Default::default()
        };
        assert_eq!(only_destination(&envelope).as_deref(), Some("a.example"));
        envelope.flow.get_or_insert_default().routes =
            vec![v1::FlowRoute { rule: "move/new users".into(), recipients: vec![1], route: None }];
        assert_eq!(only_destination(&envelope), None);
        assert_eq!(destination(&envelope, 0), "a.example");
        let routed = destination(&envelope, 1);
        assert_eq!(split_destination(&routed), ("a.example", Some("move/new users")));
    }
}
