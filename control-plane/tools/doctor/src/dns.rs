//! Checks the installation's DNS records (A, AAAA, PTR, MX and SPF). `records` checks the others,
//! and `senders` evaluates them.
use super::{
    Concern, Finding, Severity, advise, fail,
    look_ups::{DEADLINE, no_answer, run_until},
    ok, records,
};
use futures_util::FutureExt;
use hickory_resolver::proto::rr::{Name, RData, RecordType};
use sealane_dns_records::{has_only_aliases, reverse};
use sealane_next_hop::{Missing, Resolver, ResolverOptions};
use sealane_wire::v1::{self, document::Kind};
use std::net::{IpAddr, SocketAddr};
use tokio::time::Instant;

/// The records that a DNS query found, possibly none. `Err` means that the lookup itself failed.
type Answer = Result<Vec<RData>, String>;

/// Returns a resolver with an empty cache, which asks this server or else those of the system.
pub(super) fn resolver(name_server: Option<SocketAddr>) -> Result<Resolver, String> {
    let options = ResolverOptions { nameservers: name_server.into_iter().collect(), ..ResolverOptions::default() };
    Resolver::new(options).map_err(|e| e.to_string())
}

pub(super) async fn query(resolver: &Resolver, name: &str, kind: RecordType) -> Answer {
    let name = name.trim_end_matches('.');
    match resolver.records(name, kind).await {
        Ok(records) => Ok(records),
        Err(Missing::NoDomain | Missing::NoData { .. }) => Ok(Vec::new()),
        Err(e) => Err(format!("{name}. {kind}: {e}")),
    }
}

/// Looks up the host at which Microsoft 365 receives the mail of `domain`: its present MX host if that is one of
/// Microsoft's, or else `derived` if that has an address. A name under `mx.microsoft` cannot be derived.
pub async fn microsoft_host(name_server: Option<SocketAddr>, domain: &str, derived: Option<&str>) -> Option<String> {
    let resolver = resolver(name_server).ok()?;
    let look_ups = async {
        let records = query(&resolver, domain, RecordType::MX).await.unwrap_or_default();
        let exchanges = records.iter().filter_map(|data| match data {
            RData::MX(mx) => Some((mx.preference, mx.exchange.to_ascii().trim_end_matches('.').to_ascii_lowercase())),
            _ => None,
        });
        if let Some((_, host)) = exchanges.filter(|(_, host)| sealane_policy::is_microsoft_host(host)).min() {
            return Some(host);
        }
        let addresses = query(&resolver, derived?, RecordType::A).await.ok()?;
        derived.filter(|_| !addresses.is_empty()).map(str::to_owned)
    };
    tokio::time::timeout(DEADLINE, Box::pin(look_ups)).await.ok()?
}

/// The DNS records of the relay's host name.
#[derive(Debug, Default)]
struct Host {
    name: String,
    /// The host's addresses, each with the names in its PTR records.
    addresses: Vec<(IpAddr, Vec<String>)>,
}

/// The DNS records and the routing of a domain that the policy serves.
#[derive(Debug, Default)]
struct Domain {
    name: String,
    exchanges: Vec<String>,
    /// The domain's SPF records.
    spf: Vec<String>,
    /// Whether the policy has a route for the domain's mail.
    has_route: bool,
}

/// Checks the records of the relays and of the policy's domains, at `name_server` or else at the
/// system's servers. `hostname` is that of this machine's relay, and `hosts` are all that are known.
pub async fn check(
    name_server: Option<SocketAddr>,
    hostname: Option<&str>,
    hosts: &[sealane_dns_records::Host],
    policy: Option<&v1::PolicySet>,
) -> Vec<Finding> {
    let resolver = match resolver(name_server) {
        Ok(resolver) => resolver,
        Err(e) => {
            let help = "name a server in /etc/resolv.conf, or use --no-dns";
            return vec![fail("DNS", e, help)];
        }
    };
    let mut all = Vec::new();
    let temporary = |e: String| {
        let help = "is the server in /etc/resolv.conf reachable? Without DNS no mail goes out";
        fail("DNS", e, help)
    };
    let deadline = Instant::now() + DEADLINE;
    let policy = policy.map(|policy| without_machine_names(policy, hosts));
    let policy = policy.as_ref();
    let domains = policy.map(served).unwrap_or_default();
    let names: Vec<String> = domains.iter().map(|domain| domain.name.clone()).collect();
    let hostname = hostname.filter(|_| !policy.is_some_and(only_sends_to_smart_host));
    let own = Vec::from_iter(hostname.map(|name| host(&resolver, name).boxed()));
    let mut pending = Vec::new();
    for served in domains {
        pending.push(domain(&resolver, served).boxed());
    }
    let others = async {
        match policy {
            Some(policy) => records::check(&resolver, hosts, policy).await,
            None => Vec::new(),
        }
    };
    let (own, domains, others) = tokio::join!(run_until(deadline, own), run_until(deadline, pending), others);
    for (name, found) in hostname.into_iter().zip(own) {
        match found.unwrap_or_else(|| Err(no_answer(name))) {
            Ok(host) => all.extend(evaluate_host(&host)),
            Err(e) => return vec![temporary(e)],
        }
    }
    for (name, found) in names.iter().zip(domains) {
        match found.unwrap_or_else(|| Err(no_answer(name))) {
            Ok(domain) => all.extend(evaluate_domain(&domain, hostname)),
            Err(e) => all.push(temporary(e)),
        }
    }
    all.extend(others);
    all
}

/// Whether the site has no domain and one route for all mail, so that no other server looks up its name.
fn only_sends_to_smart_host(policy: &v1::PolicySet) -> bool {
    let mut kinds = policy.documents.iter().filter_map(|document| document.kind.as_ref());
    let has_no_mx = |route: &v1::Route| route.entries().all(|entry| !entry.mx);
    !kinds.clone().any(|kind| matches!(kind, Kind::Domain(_)))
        && kinds.any(
            |kind| matches!(kind, Kind::Destination(d) if d.name == "*" && d.route.as_ref().is_some_and(has_no_mx)),
        )
}

/// Returns `policy` without the Domains that only keep the aliases of a relay's machine, such as root's, below a served
/// domain. Nobody sends from them, and their mail finds the relay without an MX record (RFC 5321 section 5.1).
pub(super) fn without_machine_names(policy: &v1::PolicySet, hosts: &[sealane_dns_records::Host]) -> v1::PolicySet {
    let names = Vec::from_iter(served(policy).into_iter().map(|domain| format!(".{}", domain.name)));
    let is_machine = |document: &&v1::Document| {
        matches!(&document.kind, Some(Kind::Domain(d)) if hosts.iter().any(|host| host.name == d.name)
            && names.iter().any(|parent| d.name.ends_with(parent))
            && has_only_aliases(d, &policy.documents))
    };
    let documents = policy.documents.iter().filter(|document| !is_machine(document)).cloned().collect();
    v1::PolicySet { revision: policy.revision, documents }
}

/// Returns the domains that the policy serves, noting whether each has a route. An alias domain needs
/// none, and a document for subdomains has no name to look up.
fn served(policy: &v1::PolicySet) -> Vec<Domain> {
    let kinds = || policy.documents.iter().filter_map(|d| d.kind.as_ref());
    let names_a_server = |route: &v1::Route| route.entries().any(|entry| !entry.mx);
    let routed = |name: &str| {
        kinds().any(|k| match k {
            Kind::Destination(d) => d.route.as_ref().is_some_and(names_a_server) && (d.name == "*" || d.name == name),
            _ => false,
        })
    };
    let domain = |kind: &Kind| match kind {
        Kind::Domain(d) if !d.name.starts_with('.') => Some(Domain {
            name: d.name.clone(),
            has_route: !d.alias_of.is_empty()
                || has_only_aliases(d, &policy.documents)
                || d.route.as_ref().map_or_else(|| routed(&d.name), names_a_server),
            ..Domain::default()
        }),
        _ => None,
    };
    kinds().filter_map(domain).collect()
}

/// Returns the text of each TXT record, with its strings joined.
pub(super) fn texts(records: &[RData]) -> Vec<String> {
    let texts = records.iter().filter_map(|data| match data {
        RData::TXT(txt) => Some(String::from_utf8_lossy(&txt.txt_data.concat()).into_owned()),
        _ => None,
    });
    texts.collect()
}

/// An SPF record starts with the version, followed by a space or nothing (RFC 7208 section 4.5).
pub(super) fn is_spf(text: &str) -> bool {
    text == "v=spf1" || text.starts_with("v=spf1 ")
}

/// Returns a host name in lower case, with A-labels and without the trailing dot.
pub(super) fn text(name: &Name) -> String {
    name.to_ascii().trim_end_matches('.').to_ascii_lowercase()
}

async fn host(resolver: &Resolver, name: &str) -> Result<Host, String> {
    let mut host = Host { name: name.trim_end_matches('.').to_ascii_lowercase(), ..Host::default() };
    for kind in [RecordType::A, RecordType::AAAA] {
        let found = query(resolver, name, kind).await?;
        let addresses: Vec<IpAddr> = found.iter().filter_map(RData::ip_addr).collect();
        for address in addresses {
            let back = query(resolver, &reverse(&address), RecordType::PTR).await?;
            let names = back.iter().filter_map(|data| match data {
                RData::PTR(name) => Some(text(&name.0)),
                _ => None,
            });
            host.addresses.push((address, names.collect()));
        }
    }
    Ok(host)
}

async fn domain(resolver: &Resolver, mut domain: Domain) -> Result<Domain, String> {
    let found = query(resolver, &domain.name, RecordType::MX).await?;
    for data in &found {
        if let RData::MX(mx) = data {
            domain.exchanges.push(text(&mx.exchange));
        }
    }
    let found = query(resolver, &domain.name, RecordType::TXT).await?;
    domain.spf = texts(&found);
    domain.spf.retain(|text| is_spf(text));
    Ok(domain)
}

fn evaluate_host(host: &Host) -> Vec<Finding> {
    let subject = host.name.as_str();
    if host.addresses.is_empty() {
        let help = "publish an A record with this machine's public address: other servers cannot reach it without one";
        return vec![fail(subject, "has no address in DNS", help)];
    }
    let evaluate = |(address, names): &(IpAddr, Vec<String>)| {
        if names.contains(&host.name) {
            return ok(subject, format!("{address}, with a matching PTR record"));
        }
        let found = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
        let text = format!("the PTR record of {address} should name it; there is {found}");
        let help =
            "ask the provider of the address to set it: large receivers refuse mail without a matching PTR record";
        advise(subject, text, help)
    };
    host.addresses.iter().map(evaluate).collect()
}

fn evaluate_domain(domain: &Domain, hostname: Option<&str>) -> Vec<Finding> {
    let subject = domain.name.as_str();
    let mut all = Vec::new();
    if let Some(host) = hostname {
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        let leads_here = domain.exchanges.contains(&host);
        let finding = match (leads_here, domain.has_route) {
            (true, true) => ok(subject, format!("its MX record leads to {host}")),
            (true, false) => fail(
                subject,
                format!("its MX record leads to {host}, and the policy has no route: its mail is bounced (5.4.6)"),
                "name your mailbox server as `route` of the Domain document. \
                 If it has only aliases, add one for postmaster",
            ),
            (false, _) => {
                let found = match domain.exchanges.join(", ") {
                    none if none.is_empty() => "there is none".to_owned(),
                    found => format!("it leads to {found}"),
                };
                let text = format!("no MX record leads to {host}: {found}");
                let help = format!("to get its mail publish: {subject}. MX 10 {host}.");
                advise(subject, text, help)
            }
        };
        let concern = if finding.severity == Severity::Fail { Concern::Fault } else { Concern::FaultIfLost };
        all.push(finding.about("MX").with_concern(concern));
    }
    match domain.spf.as_slice() {
        [] => all.push(advise(
            subject,
            "has no SPF record",
            format!("many receivers ask for one. This prints it: sealane dns records {subject}"),
        )),
        // Whether it allows our mail is for `senders` to say.
        [_] => {}
        several => all.push(fail(
            subject,
            format!("has {} SPF records, which makes all of them invalid", several.len()),
            "join them into one (RFC 7208 section 4.5)",
        )),
    }
    all
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    /// The form of the new host is that of Microsoft's example, `contosotest-com.o-v1.mx.microsoft`.
    #[tokio::test]
    async fn the_host_at_microsoft_is_the_present_mx_host_or_a_derived_name_that_exists() {
        use sealane_next_hop::testing::{dns_server, ip, mx};
        const OLD: &str = "old-example.mail.protection.outlook.com";
        let server = dns_server(|name, kind| {
            Ok(match (name, kind) {
                ("new.example", RecordType::MX) => vec![mx(0, "gw.example."), mx(9, "new-example.o-v1.mx.microsoft.")],
                (_, RecordType::MX) => vec![mx(0, "gw.example.")],
                (OLD, RecordType::A) => vec![ip("192.0.2.1")],
                _ => Vec::new(),
            })
        });
        let server = Some(server.await);
        for (domain, expected) in [("new", Some("new-example.o-v1.mx.microsoft")), ("old", Some(OLD)), ("moved", None)]
        {
            let derived = format!("{domain}-example.mail.protection.outlook.com");
            assert_eq!(microsoft_host(server, &format!("{domain}.example"), Some(&derived)).await.as_deref(), expected);
        }
    }
    use crate::Severity;

    fn severities(found: &[Finding]) -> Vec<Severity> {
        found.iter().map(|f| f.severity).collect()
    }

    #[test]
    fn a_site_that_only_sends_to_a_smart_host_needs_no_address() {
        let smart_host = "kind: Destination\nname: '*'\nroute: smtp.a.example\n";
        for (text, expected) in [
            (smart_host.to_owned(), true),
            (smart_host.replace("'*'", "b.example"), false),
            (smart_host.replace("smtp.a.example", "[smtp.a.example, mx]"), false),
            (format!("{smart_host}---\nkind: Domain\nname: b.example"), false),
        ] {
            let documents = sealane_policy::parse_with_passwords(&text, "t").unwrap().0;
            assert_eq!(only_sends_to_smart_host(&v1::PolicySet { revision: 1, documents }), expected, "{text}");
        }
    }

    #[test]
    fn each_address_needs_a_matching_ptr_record() {
        let mut host = Host { name: "mx.example.org".into(), ..Host::default() };
        assert_eq!(severities(&evaluate_host(&host)), [Severity::Fail]);
        let address = "203.0.113.1".parse().unwrap();
        host.addresses =
            vec![(address, vec!["mx.example.org".into()]), (address, vec!["host-1.provider.example".into()])];
        let found = evaluate_host(&host);
        assert_eq!(severities(&found), [Severity::Ok, Severity::Warn]);
        assert!(found[1].text.contains("host-1.provider.example"));
    }

    #[test]
    fn an_mx_record_without_a_route_fails_because_mail_would_bounce() {
        let mut domain = Domain {
            name: "example.org".into(),
            exchanges: vec!["mx.example.org".into()],
            spf: vec!["v=spf1 mx -all".into()],
            has_route: true,
        };
        let evaluated = |d: &Domain| severities(&evaluate_domain(d, Some("MX.example.org")));
        assert_eq!(evaluated(&domain), [Severity::Ok]);
        domain.has_route = false;
        assert_eq!(evaluated(&domain), [Severity::Fail]);
        domain.exchanges = vec!["old.example.org".into()];
        domain.spf.push("v=spf1 -all".into());
        assert_eq!(evaluated(&domain), [Severity::Warn, Severity::Fail]);
        domain.spf.clear();
        assert_eq!(severities(&evaluate_domain(&domain, None)), [Severity::Warn]);
    }

    #[test]
    fn subdomains_are_not_looked_up_and_an_alias_domain_needs_no_route() {
        let yaml = "kind: Domain\nname: .a.example\n---\nkind: Domain\nname: b.example\naliasOf: c.example\n";
        let policy =
            v1::PolicySet { revision: 1, documents: sealane_policy::parse_with_passwords(yaml, "t").unwrap().0 };
        let found: Vec<_> = served(&policy).into_iter().map(|d| (d.name, d.has_route)).collect();
        assert_eq!(found, [("b.example".to_owned(), true)]);
    }

    #[test]
    fn a_domain_whose_addresses_are_all_aliases_needs_no_route() {
        for (recipients, aliases, expected) in [
            ("[postmaster]", "postmaster: [x@b.example]", true),
            ("[postmaster]", "info: [x@b.example]", false),
            ("[postmaster]", "postmaster: [x@a.example]", false),
            ("[postmaster]", "postmaster: [postmaster@a.example]", false),
            ("[ann]", "postmaster: [x@b.example]", false),
            ("any", "postmaster: [x@b.example]", false),
        ] {
            let yaml = format!("kind: Domain\nname: a.example\nrecipients: {recipients}\naliases:\n  {aliases}\n");
            let policy =
                v1::PolicySet { revision: 1, documents: sealane_policy::parse_with_passwords(&yaml, "t").unwrap().0 };
            assert_eq!(served(&policy)[0].has_route, expected, "{yaml}");
        }
    }

    #[test]
    fn a_route_of_a_destination_counts_for_the_domain() {
        let document = |kind| v1::Document { kind: Some(kind) };
        let domain = v1::DomainDocument { name: "example.org".into(), ..Default::default() };
        let mut policy = v1::PolicySet { revision: 1, documents: vec![document(Kind::Domain(domain))] };
        assert!(!served(&policy)[0].has_route);
        let destination =
            v1::DestinationDocument { name: "*".into(), route: Some(v1::Route::default()), ..Default::default() };
        policy.documents.push(document(Kind::Destination(destination)));
        assert!(served(&policy)[0].has_route);
    }
}
