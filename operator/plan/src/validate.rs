//! Validates a RelayCluster, including the checks that the API server's CEL rules cannot express.
mod acme;
mod backup;
mod console;
mod pod_template;
pub(crate) mod programs;
mod trace;

use crate::{Names, file_reference::is_object_name, quantity};
use k8s_openapi::api::core::v1::ResourceRequirements;
use sealane_config::{ServiceUrl, control::ControlPlaneConfig, relay::RelayNodeConfig, telemetry::Endpoint};
use sealane_crd::{ClientAddress, ExposeType, Issuer, RelayCluster, RelayClusterSpec, Restore, RestorePhase};
use sealane_types::{DomainName, Network};
use sealane_yaml::ByteSize;

/// Memory that a relay node needs in addition to `bodyBudget`, in bytes.
const RELAY_MEMORY_OVERHEAD: u64 = 256 << 20;
/// Minimum memory of a control-plane node, in bytes, for RocksDB's memtables and block cache and
/// for message bodies in transit.
const MIN_CONTROL_MEMORY: u64 = 512 << 20;

/// A wrong field, and why.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {reason}")]
pub struct SpecError {
    /// Path of the field, from `spec`.
    pub field: String,
    /// What is wrong, and what to do.
    pub reason: String,
}

/// A RelayCluster that has passed validation.
#[derive(Debug, Clone, PartialEq)]
pub struct ValidCluster {
    names: Names,
    uid: String,
    generation: i64,
    spec: RelayClusterSpec,
    body_budget: u64,
    restore_phase: Option<RestorePhase>,
}

impl ValidCluster {
    /// Returns the names of the cluster's objects.
    pub fn names(&self) -> &Names {
        &self.names
    }
    /// `metadata.uid`, for owner references.
    pub fn uid(&self) -> &str {
        &self.uid
    }
    /// `metadata.generation`.
    pub fn generation(&self) -> i64 {
        self.generation
    }
    /// Returns the validated spec.
    pub fn spec(&self) -> &RelayClusterSpec {
        &self.spec
    }
    /// `spec.relay.bodyBudget` in bytes.
    pub fn body_budget(&self) -> u64 {
        self.body_budget
    }
    /// `status.restore.phase`, as an earlier pass stored it.
    pub fn restore_phase(&self) -> Option<RestorePhase> {
        self.restore_phase
    }
    /// Returns `spec.restore` while its Job may run, and so needs an identity and network access.
    pub fn active_restore(&self) -> Option<&Restore> {
        let is_active = self.restore_phase == Some(RestorePhase::Restoring);
        self.spec.restore.as_ref().filter(|_| is_active)
    }
    /// Whether `controlPlane.config` says where the volumes' key comes from, so that the Secret
    /// [`Names::volume_key`] is not used.
    pub fn has_own_volume_key(&self) -> bool {
        let section = self.spec.control_plane.config.get("encryption");
        section.is_some_and(|s| s.get("keyFile").is_some() || s.get("keyCommand").is_some())
    }
}

#[derive(Debug, Default)]
struct Errors(Vec<SpecError>);

impl Errors {
    fn check(&mut self, ok: bool, field: &str, reason: impl Into<String>) {
        if !ok {
            self.0.push(SpecError { field: format!("spec.{field}"), reason: reason.into() });
        }
    }
}

/// The fields that must be valid for the operator to observe a running cluster and renew its
/// certificates.
const REQUIRED_FOR_OBSERVATION: [&str; 5] = [
    "metadata.name",
    "spec.certificates",
    "spec.controlPlane.copies",
    "spec.controlPlane.replicas",
    "spec.controlPlane.shards",
];

/// Returns a view of a RelayCluster that [`validate`] rejected, which is only good for observing it
/// and renewing its certificates. Objects must not be built from it. Returns `None` if `errors`
/// concern a field that even these tasks need.
pub fn observation_only(c: &RelayCluster, errors: &[SpecError]) -> Option<ValidCluster> {
    let vital = |e: &SpecError| REQUIRED_FOR_OBSERVATION.iter().any(|field| e.field.starts_with(field));
    (!errors.iter().any(vital)).then(|| described(c, 0))
}

fn described(c: &RelayCluster, body_budget: u64) -> ValidCluster {
    let meta = &c.metadata;
    let text = |s: &Option<String>| s.clone().unwrap_or_default();
    ValidCluster {
        names: Names::new(&text(&meta.namespace), &text(&meta.name)),
        uid: text(&meta.uid),
        generation: meta.generation.unwrap_or(0),
        spec: c.spec.clone(),
        body_budget,
        restore_phase: c.status.as_ref().and_then(|s| Some(s.restore?.phase)),
    }
}

/// Validates the whole spec. It repeats the API server's checks, because the resource may have been
/// stored under other rules.
pub fn validate(c: &RelayCluster) -> Result<ValidCluster, Vec<SpecError>> {
    let mut e = Errors::default();
    let meta = &c.metadata;
    let name = meta.name.clone().unwrap_or_default();
    if !is_label(&name) || name.len() > 40 {
        e.0.push(SpecError {
            field: "metadata.name".to_owned(),
            reason: format!("{name:?}: at most 40 characters, a-z, 0-9 and '-', beginning with a letter"),
        });
    }
    let body_budget = relay(&mut e, c);
    control(&mut e, c);
    for (own, template) in [
        (&pod_template::RELAY, &c.spec.relay.pod_template),
        (&pod_template::CONTROL, &c.spec.control_plane.pod_template),
    ] {
        pod_template::check(&mut e, own, template.as_ref());
    }
    if let Some(b) = &c.spec.backup {
        backup::check(&mut e, b);
    }
    if let Some(r) = &c.spec.restore {
        backup::check_restore(&mut e, r);
    }
    if let Some(spec) = &c.spec.console {
        console::check(&mut e, spec);
    }
    trace::check(&mut e, &c.spec);
    e.check(
        !matches!(c.spec.ip_families[..], [first, second] if first == second),
        "ipFamilies",
        "names a family twice",
    );
    certificates(&mut e, c);
    telemetry(&mut e, c);
    if !e.0.is_empty() {
        return Err(e.0);
    }
    Ok(described(c, body_budget))
}

fn is_label(s: &str) -> bool {
    let ok = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    s.starts_with(|c: char| c.is_ascii_lowercase()) && !s.ends_with('-') && s.chars().all(ok)
}

fn object_name(e: &mut Errors, field: &str, name: &str) {
    let why = format!("{name:?} is not the name of a Kubernetes object");
    e.check(is_object_name(name), field, why);
}

/// Whether a URL is HTTPS, and has nothing but a host, a port and a path.
fn is_plain_https(text: &str) -> bool {
    text.trim().starts_with("https://")
        && !text.contains(['?', '#'])
        && ServiceUrl::parse(text).is_ok_and(|url| url.port != 0)
}

fn relay(e: &mut Errors, c: &RelayCluster) -> u64 {
    let r = &c.spec.relay;
    match DomainName::parse(&r.hostname) {
        Ok(d) => e.check(
            d.is_fully_qualified() && d.literal().is_none(),
            "relay.hostname",
            "needs a fully qualified name such as mx.example.org",
        ),
        Err(why) => e.check(false, "relay.hostname", why.to_string()),
    }
    let l = &r.listeners;
    e.check(
        l.mx || l.submission || l.submissions || l.smtps_relay,
        "relay.listeners",
        "needs at least one of mx, submission, submissions and smtpsRelay",
    );
    let x = &r.expose;
    e.check(
        !(l.mx && x.client_address == ClientAddress::Lost),
        "relay.expose.clientAddress",
        "Lost is not possible with listeners.mx: every client would have an address of the cluster, so SPF and limits \
         per address would use the wrong address, and a rule that trusts internal addresses would create an open relay",
    );
    e.check(
        !(l.smtps_relay && x.client_address == ClientAddress::Lost),
        "relay.expose.clientAddress",
        "Lost is not possible with listeners.smtpsRelay, which checks clients' addresses as mx does",
    );
    e.check(
        (x.client_address == ClientAddress::ProxyProtocol) != x.proxy_protocol_from.is_empty(),
        "relay.expose.proxyProtocolFrom",
        "is needed with clientAddress ProxyProtocol, and only then: the addresses that the load balancer connects from",
    );
    e.check(
        x.proxy_protocol_on.is_empty() || x.client_address == ClientAddress::ProxyProtocol,
        "relay.expose.proxyProtocolOn",
        "is only used with clientAddress ProxyProtocol",
    );
    let issuers = r.config.get("login").and_then(|login| login["issuers"].as_array());
    e.check(
        !(r.service_account_login && issuers.into_iter().flatten().any(|issuer| issuer["serviceAccounts"] == true)),
        "relay.config.login.issuers",
        "has an issuer with serviceAccounts, which serviceAccountLogin adds: remove it here",
    );
    e.check(
        !r.service_account_login || l.submission || l.submissions,
        "relay.serviceAccountLogin",
        "needs listeners.submission or listeners.submissions",
    );
    for (field, list) in [
        ("relay.expose.proxyProtocolFrom", &x.proxy_protocol_from),
        ("relay.expose.loadBalancerSourceRanges", &x.load_balancer_source_ranges),
    ] {
        for range in list {
            e.check(
                range.trim() == range && range.parse::<Network>().is_ok(),
                field,
                format!("{range:?} is not a CIDR range such as 10.0.0.0/8, whose host bits are zero"),
            );
        }
    }
    let taken = [
        x.node_ports.and_then(|p| p.mx),
        x.node_ports.and_then(|p| p.submission),
        x.node_ports.and_then(|p| p.submissions),
        x.node_ports.and_then(|p| p.smtps_relay),
        x.node_ports.and_then(|p| p.https),
    ];
    let mut ports: Vec<u16> = taken.into_iter().flatten().collect();
    let before = ports.len();
    ports.sort_unstable();
    ports.dedup();
    e.check(ports.len() == before, "relay.expose.nodePorts", "names the same port twice");
    acme::check(e, r);
    e.check(
        r.listeners.https || r.config.get("pickup").is_none_or(|p| p.get("url").is_none()),
        "relay.listeners.https",
        "is needed with config.pickup.url: the relay nodes serve the pick-up pages on that port",
    );
    for (n, certificate) in r.additional_certificates.iter().enumerate() {
        let field = format!("relay.additionalCertificates[{n}].secretName");
        object_name(e, &field, &certificate.secret_name);
    }
    let body_budget = r.body_budget.parse::<ByteSize>().map_or(0, |b| b.0);
    e.check(
        (8 << 20..=1 << 40).contains(&body_budget),
        "relay.bodyBudget",
        format!("{:?}: write 8MiB to 1024GiB", r.body_budget),
    );
    if let Some(limit) = resources(e, "relay", &r.resources) {
        let needed = body_budget.saturating_add(RELAY_MEMORY_OVERHEAD);
        e.check(
            limit >= needed,
            "relay.resources.limits.memory",
            format!(
                "needs at least bodyBudget and {}MiB, that is {}MiB: with less the kernel kills relay nodes under load",
                RELAY_MEMORY_OVERHEAD >> 20,
                needed.div_ceil(1 << 20)
            ),
        );
    }
    if let Some(a) = &r.autoscaling {
        e.check(
            (1..=a.max_replicas).contains(&a.min_replicas),
            "relay.autoscaling.minReplicas",
            "must be 1 to maxReplicas",
        );
        let cpu = r.resources.requests.as_ref().and_then(|q| q.get("cpu"));
        e.check(
            cpu.is_some(),
            "relay.resources.requests.cpu",
            "autoscaling by CPU needs it: the target is a percentage of it",
        );
        e.check(
            x.type_ != ExposeType::HostPort,
            "relay.autoscaling",
            "is not possible with expose.type HostPort: each Kubernetes node can run only one relay node",
        );
    }
    programs::check::<RelayNodeConfig>(e, "relay.config", &r.config, &programs::relay_owned());
    body_budget
}

fn control(e: &mut Errors, c: &RelayCluster) {
    let p = &c.spec.control_plane;
    e.check(
        matches!(p.replicas, 1 | 3..=7),
        "controlPlane.replicas",
        "must be 1, or 3 to 7: two nodes survive no more failures than one",
    );
    e.check(
        matches!(p.copies, 1 | 3 | 5),
        "controlPlane.copies",
        "must be 1, 3 or 5: an even number of copies survives no more failures than one less",
    );
    e.check(
        p.copies <= p.replicas,
        "controlPlane.copies",
        "each copy needs a node of its own, so it must not exceed controlPlane.replicas",
    );
    e.check((1..=64).contains(&p.shards), "controlPlane.shards", "must be 1 to 64");
    let size = quantity::bytes(&p.storage.size);
    e.check(
        size.is_some_and(|n| n >= 1 << 30),
        "controlPlane.storage.size",
        format!("{:?}: write at least 1Gi", p.storage.size),
    );
    if let Some(limit) = resources(e, "controlPlane", &p.resources) {
        e.check(
            limit >= MIN_CONTROL_MEMORY,
            "controlPlane.resources.limits.memory",
            format!("needs at least {}Mi", MIN_CONTROL_MEMORY >> 20),
        );
    }
    let owned = programs::control_owned();
    programs::check::<ControlPlaneConfig>(e, "controlPlane.config", &p.config, &owned);
}

fn certificates(e: &mut Errors, c: &RelayCluster) {
    let s = &c.spec.certificates;
    e.check(
        (s.issuer == Issuer::CertManager) == s.cert_manager.is_some(),
        "certificates.certManager",
        "is needed with issuer CertManager, and only then",
    );
    e.check(s.validity_hours >= 24, "certificates.validityHours", "must be at least 24");
    e.check(
        s.ca_validity_hours / 3 >= s.validity_hours,
        "certificates.caValidityHours",
        "must be at least three times validityHours: a CA is replaced after two thirds of its validity, \
         and the certificates that it has signed must expire before it does",
    );
}

/// Validates the telemetry settings, which go into the configuration of every process.
fn telemetry(e: &mut Errors, c: &RelayCluster) {
    let t = &c.spec.telemetry;
    let filter = t.log_filter.as_deref().unwrap_or("info");
    e.check(
        programs::is_log_filter(filter),
        "telemetry.logFilter",
        format!("{filter:?}: write levels or TARGET=LEVEL, with commas and without spaces, such as info,sealane=debug"),
    );
    let collector = t.otlp_endpoint.as_deref();
    e.check(
        collector.is_none_or(|url| url.parse::<Endpoint>().is_ok() && !url.contains(['@', '?'])),
        "telemetry.otlpEndpoint",
        "write it as https://host:4317, or as http://host:4317 for a collector without TLS",
    );
    let has_tls_files = t.otlp_ca_secret.is_some() || t.otlp_certificate_secret.is_some();
    e.check(
        !(has_tls_files && collector.is_some_and(|url| url.starts_with("http://"))),
        "telemetry.otlpEndpoint",
        "write https://, because otlpCaSecret and otlpCertificateSecret need TLS",
    );
}

/// Validates all resource quantities, because the API server accepts any string here and only later
/// rejects the pods. Returns `resources.limits.memory` in bytes, if it is set.
fn resources(e: &mut Errors, part: &str, r: &ResourceRequirements) -> Option<u64> {
    for (kind, amounts) in [("requests", &r.requests), ("limits", &r.limits)] {
        for (name, amount) in amounts.iter().flatten() {
            e.check(
                quantity::bytes(&amount.0).is_some(),
                &format!("{part}.resources.{kind}.{name}"),
                format!("{:?} is not a quantity such as 500m, 2 or 1Gi", amount.0),
            );
        }
    }
    e.check(
        r.claims.is_none(),
        &format!("{part}.resources.claims"),
        "is not possible: these pods have no resourceClaims",
    );
    quantity::bytes(&r.limits.as_ref()?.get("memory")?.0)
}

#[cfg(test)]
mod tests;
