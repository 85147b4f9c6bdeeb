//! What DMARC reports say of our own addresses, and the DNS look-ups that give their sources a meaning.
use super::{
    Finding, advise,
    dns::resolver,
    look_ups::{DEADLINE, run_until},
    ok,
};
use crate::finding::at_most;
use futures_util::FutureExt;
use sealane_admin_client::{
    Count,
    dmarc::{Source, Summary, fetch},
};
use sealane_cluster_admin::Cluster;
use sealane_policy::PolicySnapshot;
use sealane_wire::v1::{self, document::Kind};
use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    time::Duration,
};
use tokio::time::Instant;

const SUBJECT: &str = "DMARC reports";
/// The number of days before today whose reports are examined.
const DAYS: u32 = 7;
/// Maximum number of failing sources that get a warning each.
const MAX_WARNINGS: usize = 5;
/// The time for the names of sources. Strangers run their name servers.
const NAMES_DEADLINE: Duration = Duration::from_secs(3);

/// Returns the addresses of the cluster's `sources`, which are addresses and host names, and a text for each
/// name that gave none.
pub async fn own_addresses(
    name_server: Option<SocketAddr>,
    sources: &BTreeSet<String>,
) -> (BTreeSet<IpAddr>, Vec<String>) {
    // Many machines map their own name to a loopback address there, which no receiver sees.
    let resolver = resolver(name_server).map(sealane_next_hop::Resolver::without_hosts_file);
    let resolver = resolver.as_ref().ok();
    let mut pending = Vec::new();
    for source in sources {
        pending.push(
            async move {
                match source.parse() {
                    Ok(address) => Some(vec![address]),
                    Err(_) => resolver?.host_addresses(source).await.ok(),
                }
            }
            .boxed(),
        );
    }
    let found = run_until(Instant::now() + DEADLINE, pending).await;
    let mut addresses = BTreeSet::new();
    let mut unknown = Vec::new();
    for (source, found) in sources.iter().zip(found) {
        match found.flatten().filter(|found| !found.is_empty()) {
            Some(found) => addresses.extend(found),
            None => unknown
                .push(format!("DNS gives no address for the relay {source}, so its mail is not recognised as ours.")),
        }
    }
    if sources.iter().all(|source| source.parse::<IpAddr>().is_ok()) {
        unknown.push("No relay is running, so its mail is not recognised as ours.".to_owned());
    }
    (addresses, unknown)
}

/// Adds to each source the host name that DNS confirms for its address.
pub async fn name_sources(name_server: Option<SocketAddr>, sources: &mut [Source]) {
    let Ok(resolver) = &resolver(name_server) else {
        return;
    };
    let mut pending = Vec::new();
    for &Source { address, .. } in &*sources {
        pending.push(async move { resolver.confirmed_names(address?).await.ok()?.pop() }.boxed());
    }
    let names = run_until(Instant::now() + NAMES_DEADLINE, pending).await;
    for (source, name) in sources.iter_mut().zip(names) {
        source.name = name.flatten().unwrap_or_default();
    }
}

/// Checks that the relays can send the reports that the policy asks for, and that no received report says
/// that mail from our own addresses fails.
pub async fn check(
    cluster: &Cluster,
    name_server: Option<SocketAddr>,
    relays: &[v1::RelayReport],
    policy: &v1::PolicySet,
) -> Vec<Finding> {
    let any_domain = |has: fn(&v1::DomainDocument) -> bool| {
        policy.documents.iter().any(|d| matches!(&d.kind, Some(Kind::Domain(d)) if has(d)))
    };
    let sends = any_domain(|d| d.sends_dmarc_reports);
    let reads = any_domain(|d| !d.dmarc_reports.is_empty());
    let mut all = Vec::from_iter(sends.then(|| unsigned(relays, policy)).flatten());
    if reads {
        match fetch(cluster, None, DAYS).await {
            Ok(received) => {
                let (own, unknown) = own_addresses(name_server, &received.own_sources).await;
                all.extend(evaluate(&Summary::of(&received.days, &own)));
                let help = "a running relay's hostname must have the address from which it sends";
                all.extend(unknown.into_iter().map(|text| advise(SUBJECT, text, help)));
            }
            Err(e) => all.push(advise(SUBJECT, format!("not checked: {e}"), "try again")),
        }
    }
    all
}

fn unsigned(relays: &[v1::RelayReport], policy: &v1::PolicySet) -> Option<Finding> {
    let policy = PolicySnapshot::new(policy.revision, policy.documents.clone()).ok()?;
    let mut hostnames = relays.iter().map(|relay| &relay.hostname);
    let hostname = hostnames.find(|name| policy.dmarc_report_submitter(name).is_none())?;
    let text = format!("{hostname} sends none, because no active DKIM key would sign them");
    Some(advise(SUBJECT, text, "run `sealane dkim rotate` for a domain that has sendDmarcReports"))
}

fn evaluate(summary: &Summary) -> Vec<Finding> {
    if summary.reporters.is_empty() {
        let text = format!("none about the last {DAYS} days; `sealane dns records` has the rua that asks for them");
        return vec![ok(SUBJECT, text)];
    }
    if summary.own.failing == 0 {
        let passing = Count(summary.own.passing);
        let text = format!(
            "in the last {DAYS} days, {passing} messages from our own addresses passed, and no listed one failed"
        );
        return vec![ok(SUBJECT, text)];
    }
    let warning = |source: &Source| {
        let text = format!(
            "mail of {} from our address {} failed in the last {DAYS} days (messages: {}; SPF: {}; \
             DKIM: {}), according to {}",
            source.domain,
            source.label(),
            Count(source.messages),
            source.spf,
            source.dkim,
            source.reporters_text(),
        );
        advise(SUBJECT, text, "publish what `sealane dns records` prints; `sealane dmarc report` has the details")
    };
    let failing = summary.sources.iter().filter(|s| s.is_own && !s.passes);
    at_most(MAX_WARNINGS, failing.map(warning))
}
