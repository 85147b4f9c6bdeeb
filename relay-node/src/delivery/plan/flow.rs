//! What Flow rules have decided about a leased message: its routes, copies and author.
use crate::queue::lease::{Envelope, Lease};
use sealane_policy::{Destination, PolicySnapshot, RouteGone};
use sealane_types::DomainName;
use sealane_wire::{
    domain_of,
    v1::{CertifiedMail, FlowRoute},
};
use std::collections::BTreeMap;

/// Splits a lease into parts whose recipients can share a transaction. Returns none for a message
/// that no Flow rule affects. The domain's own route comes first, and the copies last.
///
/// Copies travel apart because the reply to the final dot, which a DSN quotes, may name any
/// recipient of the transaction.
pub(crate) fn parts(lease: &Lease) -> Vec<Lease> {
    let Some(flow) = &lease.envelope.flow else {
        return Vec::new();
    };
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for recipient in &lease.envelope.recipients {
        let rule = flow.route_of(recipient.number).map(|route| &route.rule);
        let group = groups.entry((flow.is_copy(recipient.number), rule));
        group.or_default().push(recipient.clone());
    }
    let part = |((is_copy, _), recipients)| {
        let mut part = lease.with_recipients(recipients);
        if is_copy {
            // The sender's requests concern its own recipients. An offer or a deadline would also
            // cause mail to the sender that names the copy.
            part.certified = CertifiedMail::Unspecified;
            part.envelope.parameters.deliver_by = None;
            part.envelope.parameters.tls_optional = false;
        }
        part
    };
    groups.into_iter().map(part).collect()
}

/// Whether a part of a lease consists of copies.
pub(crate) fn is_copy(part: &Envelope) -> bool {
    let first = part.flow.as_ref().zip(part.recipients.first());
    first.is_some_and(|(flow, recipient)| flow.is_copy(recipient.number))
}

/// Returns the route that a Flow rule chose for a part of a lease.
pub(crate) fn route(part: &Envelope) -> Option<&FlowRoute> {
    part.route_of(part.recipients.first()?.number)
}

/// Returns the delivery settings for a part of a lease.
pub(crate) fn destination(policy: &PolicySnapshot, part: &Envelope) -> Result<Destination, RouteGone> {
    let domain = part.destination.as_str();
    match route(part) {
        None => Ok(policy.destination(domain)),
        Some(route) => policy.flow_destination(domain, route),
    }
}

/// Whether a Flow rule wrote an address of this domain into the From field.
pub(crate) fn is_author_domain(lease: &Lease, domain: &DomainName) -> bool {
    let flow = lease.envelope.flow.as_ref();
    flow.is_some_and(|flow| domain_of(&flow.author).trim_end_matches('.') == domain.as_str())
}
