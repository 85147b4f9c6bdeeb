//! Explains what may slow a message down: its submitter's priority, and the limits of providers.
use super::{Explanation, Fact, Source, source};
use crate::PolicySnapshot;
use std::collections::BTreeSet;

/// Maximum number of providers that are named.
const MAX_NAMES: usize = 10;

pub(super) fn explain(policy: &PolicySnapshot, submitter: Option<&str>, out: &mut Explanation) {
    let bulk = submitter.filter(|name| policy.submitters().is_bulk(name));
    out.bulk = bulk.map(|name| source(format!("Submitter/{name}"), "priority"));
    let mut names: Vec<&str> = policy.destinations().providers().take(MAX_NAMES).collect();
    names.extend(policy.destinations().providers().nth(MAX_NAMES).map(|_| "…"));
    let names = names.join(", ");
    let by_mx = out.deliveries.iter().filter(|d| d.next_hop.is_none());
    let domains = by_mx.filter_map(|d| Some(d.mailbox.rsplit_once('@')?.1));
    let domains: BTreeSet<&str> = domains.filter(|d| policy.may_have_provider(d)).collect();
    let lines = domains
        .into_iter()
        .map(|domain| format!("the MX records of {domain}, for the limits of the providers {names}"));
    for text in Vec::from_iter(lines) {
        out.note_as(Fact::Traffic, text, Source::default());
    }
}
