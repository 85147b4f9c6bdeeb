//! `sealane explain`: predicts how mail would be delivered, using the same rules as a relay node.
mod egress;

use crate::{
    Connection, Output,
    output::{date, print, table},
};
use anyhow::Context;
use clap::{Args, Subcommand};
use futures_util::future::BoxFuture;
use sealane_next_hop::{
    AddressGuard, Dnssec, PRIVATE_ZONES, ResolveError, Resolved, Resolver, ResolverOptions, StaticRoute, anchors,
    hop_facts,
    sts::{HTTPS, Mode, StsPolicies, StsPolicy, StsPolicyStore, WebClient},
    zone,
};
use sealane_policy::{Destination, MAX_RESPONSE_BYTES, PolicySnapshot, host_key};
use sealane_runtime::pem;
use sealane_runtime::server_trust::{Roots, built_in_roots, use_system_roots};
use sealane_tls_policy::{HopRequirement, HostSecurity, MxSecurity, Tlsa, decide};
use sealane_types::{DomainName, Mailbox};
use sealane_wire::v1::{self, policy_client::PolicyClient, sts_policy_record, transport_client::TransportClient};
use serde_json::{Value, json};
use std::{net::SocketAddr, path::PathBuf, sync::Arc};

#[derive(Subcommand, Debug)]
pub(crate) enum ExplainCommand {
    /// Show which hosts would receive mail for a domain, and the TLS requirements for each.
    ///
    /// The DNS lookups are made from this machine. If the relay nodes use other name servers, pass
    /// their `resolver` settings as options. No mail server is contacted.
    Destination(DestinationArgs),
}

#[derive(Args, Debug)]
pub(crate) struct DestinationArgs {
    /// The recipient domain.
    domain: String,
    /// A DNS server as address:port; may be repeated. Default: this machine's name servers.
    /// Corresponds to the relay's `resolver.nameservers`.
    #[arg(long = "name-server", alias = "nameserver", value_name = "ADDRESS")]
    nameserver: Vec<SocketAddr>,
    /// How DNSSEC is validated: auto, require, server or ignore. Corresponds to the relay's
    /// `resolver.dnssec`.
    #[arg(long, default_value = "auto")]
    dnssec: Dnssec,
    /// File with DNSKEY records to use as trust anchors. Corresponds to the relay's
    /// `resolver.trustAnchors`.
    #[arg(long)]
    trust_anchors: Option<PathBuf>,
    /// A private zone that is exempt from DNSSEC validation; may be repeated. Corresponds to the
    /// relay's `resolver.insecureZones`.
    #[arg(long, value_name = "ZONE", value_parser = zone, default_values = PRIVATE_ZONES)]
    insecure_zone: Vec<DomainName>,
    /// File with CA certificates to trust in addition to Mozilla's. Corresponds to the relay's
    /// `trustedCas`.
    #[arg(long)]
    trusted_cas: Option<PathBuf>,
    /// Trust the operating system's CAs too. Corresponds to the relay's `systemRoots`.
    #[arg(long)]
    system_roots: bool,
    /// Allow next hops with private addresses. Corresponds to the relay's
    /// `allowPrivateDestinations`.
    #[arg(long)]
    allow_private: bool,
}

/// Read-only access to the cluster's cache of MTA-STS policies.
#[derive(Debug)]
struct StsCache(Connection);

impl StsPolicyStore for StsCache {
    fn stored_policy<'a>(&'a self, domain: &'a str) -> BoxFuture<'a, Result<Option<StsPolicy>, String>> {
        Box::pin(async move {
            let domain = domain.to_owned();
            let reply = self.0.first(|c| {
                let request = v1::GetStsPolicyRequest { domain: domain.clone() };
                async move { TransportClient::new(c).get_sts_policy(request).await }
            });
            let stored_policy = reply.await.map_err(|e| format!("{e:#}"))?.policy;
            Ok(stored_policy.filter(|p| p.mode() == sts_policy_record::Mode::Enforce).map(|p| StsPolicy {
                id: p.id,
                mode: Mode::Enforce,
                mx: p.mx,
                max_age: p.max_age_s,
                fetched_at: p.fetched_at_ms,
            }))
        })
    }
    fn save_policy<'a>(&'a self, _: &'a str, _: &'a StsPolicy) -> BoxFuture<'a, ()> {
        Box::pin(async {})
    }
}

fn resolver(args: &DestinationArgs, connection: &Connection) -> anyhow::Result<Resolver> {
    let mut roots = built_in_roots();
    if let Some(path) = &args.trusted_cas {
        let about = || format!("--trusted-cas {}", path.display());
        let bytes = std::fs::read(path).with_context(about)?;
        for certificate in pem::certificates(&bytes).with_context(about)? {
            roots.add(certificate).with_context(about)?;
        }
    }
    let file = match &args.trust_anchors {
        Some(path) => {
            Some(std::fs::read_to_string(path).with_context(|| format!("--trust-anchors {}", path.display()))?)
        }
        None => None,
    };
    let anchors = anchors(file.as_deref()).map_err(|e| anyhow::anyhow!("--trust-anchors: the file {e}"))?;
    let guard = AddressGuard { allow_private: args.allow_private };
    use_system_roots(args.system_roots);
    let web = WebClient::new(Roots::with_system(roots), guard, HTTPS);
    let sts = StsPolicies::new(web, Arc::new(StsCache(connection.clone())));
    let options = ResolverOptions {
        nameservers: args.nameserver.clone(),
        dnssec: args.dnssec,
        anchors: Arc::new(anchors),
        insecure_zones: args.insecure_zone.clone(),
        sts: Some(Arc::new(sts)),
        allow_private: args.allow_private,
        ..ResolverOptions::default()
    };
    Resolver::new(options).context("name servers")
}

pub(crate) async fn policy_in_force(connection: &Connection) -> anyhow::Result<PolicySnapshot> {
    let set = connection
        .first(|c| async move {
            let mut client = PolicyClient::new(c).max_decoding_message_size(MAX_RESPONSE_BYTES);
            client.get(v1::PolicyGetRequest::default()).await
        })
        .await?;
    PolicySnapshot::from_wire(&set).context("the policy in force")
}

/// One row of the output: a single address of a next-hop host.
struct Row {
    host: String,
    address: String,
    dnssec: &'static str,
    tlsa: String,
    decision: HopRequirement,
}

fn rows(resolved: &Resolved, destination: &Destination) -> Vec<Row> {
    let row = |hop: &sealane_next_hop::Hop| {
        let evidence = resolved.evidence(&hop.evidence_key());
        let facts = hop_facts(&destination.tls, resolved, hop, false, false);
        let (dnssec, tlsa) = match evidence.security {
            HostSecurity::Failed => ("failed", "-"),
            HostSecurity::Insecure => ("insecure", "-"),
            HostSecurity::Secure(Tlsa::Usable) => ("secure", ""),
            HostSecurity::Secure(Tlsa::Unusable) => ("secure", "unusable"),
            HostSecurity::Secure(Tlsa::NoData) => ("secure", "none"),
            HostSecurity::Secure(Tlsa::Insecure) => ("secure", "insecure"),
            HostSecurity::Secure(Tlsa::Error) => ("secure", "failed"),
        };
        let records: Vec<_> = evidence.records.iter().map(ToString::to_string).collect();
        Row {
            host: hop.host.clone(),
            address: hop.address.to_string(),
            dnssec,
            tlsa: format!("{tlsa}{}", records.join("\n")),
            decision: decide(facts),
        }
    };
    resolved.hops.iter().map(row).collect()
}

/// Describes the TLS requirements for a host, or why it would not be used.
fn meaning(decision: HopRequirement) -> String {
    if !decision.connects() {
        return format!("not used: {}", decision.row.refusal());
    }
    let checks = decision.checks;
    let all = [
        (checks.dane, "a certificate that a TLSA record matches"),
        (checks.webpki, "a valid certificate for its name"),
        (checks.secure, "a valid certificate for a name of the policy"),
        (checks.fingerprint, "a public key that the policy names"),
        (checks.peer, "a valid certificate for a name of the policy, and to ask for ours"),
    ];
    let all: Vec<_> = all.iter().filter(|(on, _)| *on).map(|(_, s)| *s).collect();
    if all.is_empty() {
        return "needs TLS, with any certificate".to_owned();
    }
    format!("needs {}", all.join(", and "))
}

fn sts(policy: Option<&StsPolicy>) -> String {
    policy.map_or_else(
        || "none".to_owned(),
        |p| format!("{}, {} (until {})", p.mode, p.mx.join(" "), date(p.expires_at())),
    )
}

pub(crate) async fn run(command: ExplainCommand, connection: &Connection, output: Output) -> anyhow::Result<()> {
    let ExplainCommand::Destination(args) = command;
    // Parse the domain as part of an address, which converts an internationalized name to A-labels.
    let address = Mailbox::parse(&format!("postmaster@{}", args.domain));
    let address = address.map_err(|e| anyhow::anyhow!("{:?} is not a valid domain: {e}", args.domain))?;
    let domain = address.domain().context("no domain")?.clone();
    let all = policy_in_force(connection).await?;
    let policy = all.destination(domain.as_str());
    let resolver = resolver(&args, connection)?;
    let found = resolve(&resolver, &domain, &policy).await;
    let hops = found.iter().flat_map(|resolved| &resolved.hops);
    let provider = all.destinations().provider_of_hosts(hops.map(|hop| hop.host.as_str()));
    let provider = provider.filter(|_| all.may_have_provider(domain.as_str()));
    let from = egress::explain(connection, &all, domain.as_str(), provider).await?;
    let described = entry(&resolver, &domain, &policy, found, from.as_deref()).await;
    let (mut value, mut text) = with_limits(described, &all, &policy);
    if let Some(name) = provider {
        text = format!("{text}\nIt shares the limits of the provider {name} (Destination/{name}).");
    }
    value["provider"] = json!(provider);
    let mut fallbacks = Vec::new();
    for fallback in &policy.fallbacks {
        let found = resolve(&resolver, &domain, fallback).await;
        let described = entry(&resolver, &domain, fallback, found, None).await;
        let (value, more) = with_limits(described, &all, fallback);
        fallbacks.push(value);
        text = format!("{text}\n\nIf that fails, the next entry of the route is tried:\n{more}");
    }
    value["fallbacks"] = fallbacks.into();
    print(output, &value, || text);
    Ok(())
}

/// Looks up the hosts of one entry of the domain's route.
async fn resolve(resolver: &Resolver, domain: &DomainName, entry: &Destination) -> Result<Resolved, ResolveError> {
    if let Some(path) = entry.socket() {
        return Ok(Resolved::unix_socket(path));
    }
    let route = entry.route.as_ref().map(StaticRoute::of);
    resolver.resolve(domain, route.as_ref()).await
}

/// Adds to the description of an entry the limits that its host has from any route of the policy.
fn with_limits(
    (mut value, mut text): (Value, String),
    policy: &PolicySnapshot,
    entry: &Destination,
) -> (Value, String) {
    let key = entry.route.as_ref().map(host_key);
    let Some((limits, key)) = key.and_then(|key| Some((policy.hosts().limits(&key)?, key))) else {
        value["routeLimits"] = Value::Null;
        return (value, text);
    };
    value["routeLimits"] = json!({ "host": key });
    let mut given = Vec::new();
    for (field, limit) in [
        ("connections", Some(limits.connections)),
        ("messagesPerConnection", Some(limits.messages_per_connection)),
        ("messagesPerMinute", limits.messages_per_minute),
        ("connectionsPerMinute", limits.connections_per_minute),
    ] {
        value["routeLimits"][field] = json!(limit);
        given.extend(limit.map(|n| format!("{field}: {n}")));
    }
    text += &format!("\nAll mail to {key} shares these limits: {}.", given.join(", "));
    (value, text)
}

/// Describes one entry of the domain's route, as JSON and as text. `from` describes the egress.
async fn entry(
    resolver: &Resolver,
    domain: &DomainName,
    policy: &Destination,
    found: Result<Resolved, ResolveError>,
    from: Option<&str>,
) -> (Value, String) {
    if let Some(path) = policy.socket() {
        let by = format!("the Unix socket {path} of each relay node");
        let text = format!("Mail for {domain} goes by {by}, with LMTP and without TLS.");
        let value = json!({ "domain": domain.as_str(), "by": by, "mtaSts": sts(None), "hosts": [], "from": null });
        return (value, text);
    }
    let route = policy.route.as_ref().map(StaticRoute::of);
    let resolved = match found {
        Ok(resolved) => resolved,
        Err(error) => {
            let (class, subject, detail) = error.status();
            let status = format!("{class}.{subject}.{detail}");
            let end = if class == 5 { "would be bounced" } else { "would be deferred" };
            let row = error.row().map(|r| format!("{r:?}")).unwrap_or_default();
            let error_text = error.to_string();
            let value = json!({ "domain": domain.as_str(), "status": status, "row": row, "error": error_text });
            return (value, format!("Mail for {domain} {end} ({status}): {error_text}"));
        }
    };
    let by = match &route {
        Some(route) => format!(
            "the {}route {}:{} of the policy",
            if route.lmtp { "LMTP " } else { "" },
            route.host,
            route.effective_port()
        ),
        None if resolved.mx == MxSecurity::Secure => "MX records, signed".to_owned(),
        None => match resolver.why_not_validated().await {
            None => "MX records, not signed".to_owned(),
            Some(why) => format!("MX records; {why}"),
        },
    };
    let rows = rows(&resolved, policy);
    let hosts = rows.iter().map(|r| {
        json!({
            "host": r.host, "address": r.address, "dnssec": r.dnssec, "tlsa": r.tlsa.lines().collect::<Vec<_>>(),
            "row": r.decision.row_name(), "used": r.decision.connects(), "meaning": meaning(r.decision),
        })
    });
    let value = json!({
        "domain": domain.as_str(), "by": by, "mtaSts": sts(resolved.sts.as_deref()), "hosts": hosts.collect::<Vec<_>>(),
        "from": from,
    });
    let mut t = table(&["HOST", "ADDRESS", "DNSSEC", "TLSA", "RULE", "WHAT FOLLOWS"]);
    for r in &rows {
        t.add_row([
            r.host.clone(),
            r.address.clone(),
            r.dnssec.to_owned(),
            r.tlsa.clone(),
            r.decision.decided_by().name(),
            meaning(r.decision),
        ]);
    }
    let sts = sts(resolved.sts.as_deref());
    let from = from.map(|f| format!("\n{f}")).unwrap_or_default();
    (value, format!("Mail for {domain} goes by {by}.{from}\nMTA-STS: {sts}\n{t}"))
}
