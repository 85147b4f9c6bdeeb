//! Evaluates the published records as a receiver of our mail would, for each source address and
//! sending domain.
//!
//! ```text
//!  policy, hosts ──▶ sources ──▶ addresses: A, AAAA, PTR ──▶ domain: SPF, DKIM, DMARC ──▶ requirements
//! ```
//!
//! These checks only warn. They assume that the reverse-path and From have the same domain.
mod addresses;
mod domain;
mod ehlo;
mod requirements;
mod sources;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

use super::{
    Finding, advise,
    dns::resolver,
    look_ups::{DEADLINE, run_until},
};
use addresses::Addresses;
use domain::SendingDomain;
use futures_util::FutureExt;
use sealane_dns_records::Host;
use sealane_mail_checks::Preflight;
use sealane_policy::PolicySnapshot;
use sealane_wire::v1;
use sources::{Sources, sending_domains};
use std::{collections::BTreeMap, net::SocketAddr};
use tokio::time::Instant;

const SUBJECT: &str = "outgoing mail";
/// Maximum number of domains that are evaluated.
const MAX_DOMAINS: usize = 200;

/// Whether mail meets a condition, ordered from the best to the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Status {
    Met,
    /// It depends on a smart host, whose addresses and signatures the policy does not show.
    Delegated,
    Unknown,
    Unmet,
}

/// Checks what receivers will conclude about the cluster's mail, at `name_server` or else at the
/// system's servers. `hosts` and `relays` supply the relays' host names.
pub async fn check(
    name_server: Option<SocketAddr>,
    hosts: &[Host],
    relays: &[v1::RelayReport],
    policy: &v1::PolicySet,
) -> Vec<Finding> {
    let not_checked = |cause: String, help: &str| advise(SUBJECT, format!("not checked: {cause}"), help);
    let resolver = match resolver(name_server) {
        // Many machines map their own name to a loopback address there, which no receiver sees.
        Ok(resolver) => resolver.without_hosts_file(),
        Err(e) => return vec![not_checked(e, "name a server in /etc/resolv.conf")],
    };
    let snapshot = match PolicySnapshot::new(policy.revision, policy.documents.clone()) {
        Ok(snapshot) => snapshot,
        Err(e) => {
            return vec![not_checked(e.to_string(), "use the cluster's version of sealane")];
        }
    };
    let names = sending_domains(&super::dns::without_machine_names(policy, hosts));
    let sources = Sources::new(&policy.documents, hosts, relays);
    let domains = names.iter().take(MAX_DOMAINS).map(|name| SendingDomain {
        name,
        sources: sources.of(name, &snapshot),
        keys: snapshot.dkim_keys().of(name),
        is_served: is_served(policy, name),
    });
    let domains: Vec<SendingDomain<'_>> = domains.collect();

    let deadline = Instant::now() + DEADLINE;
    let used = domains.iter().flat_map(|domain| &domain.sources).collect();
    let addresses = Box::pin(Addresses::look_up(&resolver, used, deadline)).await;
    let preflight = Preflight { resolver: &resolver, timeout: DEADLINE };
    let mut pending = Vec::new();
    for domain in &domains {
        pending.push(domain.check(preflight, &addresses).boxed());
    }
    let mut of_hosts = Vec::new();
    if ehlo::is_forwarding(policy) && names.len() <= MAX_DOMAINS {
        let known = domains.iter().flat_map(|domain| addresses.of(&domain.sources).known);
        let hosts: BTreeMap<_, _> = known.map(|(address, name)| (name, address)).collect();
        for (name, address) in hosts.into_iter().filter(|(name, _)| !name.is_empty()) {
            of_hosts.push(ehlo::check(preflight, name, address, &names).boxed());
        }
    }
    let (checked, of_hosts) = tokio::join!(run_until(deadline, pending), run_until(deadline, of_hosts));
    let checked: Vec<_> = checked.into_iter().flatten().collect();

    let skipped = names.len() - checked.len();
    let mut all = addresses.findings();
    all.extend(checked.into_iter().flatten());
    all.extend(of_hosts.into_iter().flatten().flatten());
    if skipped > 0 {
        let seconds = DEADLINE.as_secs();
        let help = format!("at most {MAX_DOMAINS} are evaluated, for at most {seconds} seconds");
        all.push(not_checked(format!("{skipped} of {} sending domains", names.len()), &help));
    }
    all
}

fn is_served(policy: &v1::PolicySet, name: &str) -> bool {
    let mut kinds = policy.documents.iter().filter_map(|d| d.kind.as_ref());
    kinds.any(|kind| matches!(kind, v1::document::Kind::Domain(d) if d.name == name))
}
