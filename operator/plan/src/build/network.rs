//! NetworkPolicies that deny all traffic except what is listed here. Probes need no rule, because
//! Kubernetes always allows traffic from the pod's own node.
use super::{meta, relay::listeners, selector, selector_labels};
use crate::{
    ValidCluster,
    names::{
        BACKUP, CONSOLE, CONSOLE_PORT, CONTROL, GRPC_PORT, LABEL_COMPONENT, METRICS_PORT, OPERATOR_POD, RELAY, RESTORE,
        TRACE_PORT,
    },
    trace_log,
};
use k8s_openapi::{
    api::networking::v1::{
        NetworkPolicy, NetworkPolicyEgressRule, NetworkPolicyIngressRule, NetworkPolicyPeer, NetworkPolicyPort,
        NetworkPolicySpec,
    },
    apimachinery::pkg::{apis::meta::v1::LabelSelector, util::intstr::IntOrString},
};
use sealane_crd::{BackupJob, Console};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
};

pub(super) fn all(c: &ValidCluster) -> Vec<NetworkPolicy> {
    if !c.spec().network_policy.enabled {
        return Vec::new();
    }
    let mut all = vec![deny(c), control(c), relay(c)];
    let n = c.names();
    let backup = c.spec().backup.as_ref();
    let restore = c.active_restore();
    all.extend(backup.map(|b| backup_job(c, n.backup(), BACKUP, &b.job)));
    all.extend(restore.map(|r| backup_job(c, n.restore(), RESTORE, &r.job)));
    all.extend(c.spec().console.as_ref().map(|spec| console(c, spec)));
    all
}

fn policy(c: &ValidCluster, name: String, part: &str, spec: NetworkPolicySpec) -> NetworkPolicy {
    NetworkPolicy {
        metadata: meta(c, name, part),
        spec: Some(NetworkPolicySpec { policy_types: Some(vec!["Ingress".to_owned(), "Egress".to_owned()]), ..spec }),
    }
}

/// Builds the default-deny policy, which covers all pods of the RelayCluster.
fn deny(c: &ValidCluster) -> NetworkPolicy {
    let mut every = selector_labels(c.names(), CONTROL);
    every.remove(LABEL_COMPONENT);
    let spec = NetworkPolicySpec {
        pod_selector: Some(LabelSelector { match_labels: Some(every), match_expressions: None }),
        ..NetworkPolicySpec::default()
    };
    policy(c, format!("{}-deny", c.names().cluster()), CONTROL, spec)
}

fn port(protocol: &str, number: u16) -> NetworkPolicyPort {
    NetworkPolicyPort {
        protocol: Some(protocol.to_owned()),
        port: Some(IntOrString::Int(number.into())),
        end_port: None,
    }
}

fn pods(c: &ValidCluster, part: &str) -> NetworkPolicyPeer {
    NetworkPolicyPeer { pod_selector: Some(selector(c.names(), part)), ..NetworkPolicyPeer::default() }
}

fn operator(c: &ValidCluster) -> NetworkPolicyPeer {
    let own = &c.spec().network_policy.operator_namespace_selector;
    let (key, value) = OPERATOR_POD;
    NetworkPolicyPeer {
        namespace_selector: Some(own.clone().unwrap_or_default()),
        pod_selector: Some(LabelSelector {
            match_labels: Some(BTreeMap::from([(key.to_owned(), value.to_owned())])),
            match_expressions: None,
        }),
        ip_block: None,
    }
}

/// Allows metrics scraping from this namespace and from those that `metricsFrom` selects.
fn metrics(c: &ValidCluster) -> NetworkPolicyIngressRule {
    let mut from =
        vec![NetworkPolicyPeer { pod_selector: Some(LabelSelector::default()), ..NetworkPolicyPeer::default() }];
    let others = c.spec().network_policy.metrics_from.iter();
    from.extend(
        others.map(|s| NetworkPolicyPeer { namespace_selector: Some(s.clone()), ..NetworkPolicyPeer::default() }),
    );
    NetworkPolicyIngressRule { from: Some(from), ports: Some(vec![port("TCP", METRICS_PORT)]) }
}

/// Allows DNS queries. Port 5353 is included because the cluster's DNS pods may listen there behind
/// their Service. `others` are the ports of name servers in the spec.
fn dns(others: impl Iterator<Item = u16>) -> NetworkPolicyEgressRule {
    let ports: BTreeSet<u16> = [53, 5353].into_iter().chain(others).collect();
    let both = |number: &u16| ["UDP", "TCP"].map(|protocol| port(protocol, *number));
    NetworkPolicyEgressRule { to: None, ports: Some(ports.iter().flat_map(both).collect()) }
}

/// Returns the ports in `relay.config.resolver.nameservers`.
fn nameservers(c: &ValidCluster) -> impl Iterator<Item = u16> {
    let resolver = c.spec().relay.config.get("resolver");
    let all = resolver.and_then(|r| r.get("nameservers")?.as_array()).into_iter().flatten();
    all.filter_map(|one| Some(one.as_str()?.parse::<SocketAddr>().ok()?.port()))
}

/// Allows connections to the OTLP collector's port at any address, since its address is not known
/// here.
fn telemetry(c: &ValidCluster) -> Option<NetworkPolicyEgressRule> {
    let number = super::telemetry::port(&c.spec().telemetry)?;
    Some(NetworkPolicyEgressRule { to: None, ports: Some(vec![port("TCP", number)]) })
}

/// Allows the control plane to connect to the ports of its witnesses and its time-stamping
/// authority, and to those that the spec lists. A NetworkPolicy cannot name hosts, so any address is
/// allowed.
fn outside(c: &ValidCluster) -> Option<NetworkPolicyEgressRule> {
    let mut numbers: BTreeSet<u16> = trace_log::witnesses(c.spec()).iter().filter_map(|w| port_of(&w.url)).collect();
    let authority = trace_log::timestamps(c.spec());
    numbers.extend(authority.and_then(port_of));
    numbers.extend(&c.spec().network_policy.control_plane_egress_ports);
    // A rule without ports would allow all of them.
    (!numbers.is_empty()).then(|| NetworkPolicyEgressRule {
        to: None,
        ports: Some(numbers.into_iter().map(|n| port("TCP", n)).collect()),
    })
}

fn control(c: &ValidCluster) -> NetworkPolicy {
    let grpc = || Some(vec![port("TCP", GRPC_PORT)]);
    let mut callers = vec![pods(c, CONTROL), pods(c, RELAY), operator(c)];
    callers.extend(c.spec().backup.as_ref().map(|_| pods(c, BACKUP)));
    callers.extend(c.active_restore().map(|_| pods(c, RESTORE)));
    callers.extend(c.spec().console.as_ref().map(|_| pods(c, CONSOLE)));
    let admins = c.spec().network_policy.admin_from.iter();
    callers.extend(admins.map(|s| NetworkPolicyPeer { pod_selector: Some(s.clone()), ..NetworkPolicyPeer::default() }));
    let egress = [
        Some(NetworkPolicyEgressRule { to: Some(vec![pods(c, CONTROL)]), ports: grpc() }),
        outside(c),
        Some(dns(std::iter::empty())),
        telemetry(c),
    ];
    let mut ingress = vec![NetworkPolicyIngressRule { from: Some(callers), ports: grpc() }, metrics(c)];
    if trace_log::publication(c.spec()).is_some() {
        ingress.push(NetworkPolicyIngressRule { from: None, ports: Some(vec![port("TCP", TRACE_PORT)]) });
    }
    let spec = NetworkPolicySpec {
        pod_selector: Some(selector(c.names(), CONTROL)),
        ingress: Some(ingress),
        egress: Some(egress.into_iter().flatten().collect()),
        policy_types: None,
    };
    policy(c, c.names().control(), CONTROL, spec)
}

/// Builds the policy of backup or restore pods, which may reach only the control plane and the
/// ports of S3.
fn backup_job(c: &ValidCluster, name: String, part: &str, job: &BackupJob) -> NetworkPolicy {
    let control_plane =
        NetworkPolicyEgressRule { to: Some(vec![pods(c, CONTROL)]), ports: Some(vec![port("TCP", GRPC_PORT)]) };
    let mut egress = vec![control_plane, dns(std::iter::empty())];
    if let Some(numbers) = job.s3.as_ref().map(super::s3::ports) {
        egress.push(NetworkPolicyEgressRule {
            to: None,
            ports: Some(numbers.into_iter().map(|n| port("TCP", n)).collect()),
        });
    }
    let spec = NetworkPolicySpec {
        pod_selector: Some(selector(c.names(), part)),
        egress: Some(egress),
        ..NetworkPolicySpec::default()
    };
    policy(c, name, part, spec)
}

/// Builds the console's policy. A NetworkPolicy cannot name hosts, so the provider's ports are open
/// at any address. They include 443, because its token endpoint may be on another host.
fn console(c: &ValidCluster, console: &Console) -> NetworkPolicy {
    let mut provider = BTreeSet::<u16>::from([443]);
    provider.extend(port_of(&console.oidc.issuer));
    provider.extend(&console.egress_ports);
    let name_server = console.config.get("nameServer");
    let name_server = name_server.and_then(|value| value.as_str()?.parse::<SocketAddr>().ok());
    let mut egress = vec![
        NetworkPolicyEgressRule { to: Some(vec![pods(c, CONTROL)]), ports: Some(vec![port("TCP", GRPC_PORT)]) },
        NetworkPolicyEgressRule { to: None, ports: Some(provider.into_iter().map(|n| port("TCP", n)).collect()) },
        dns(name_server.map(|address| address.port()).into_iter()),
    ];
    egress.extend(telemetry(c));
    let browsers = NetworkPolicyIngressRule { from: None, ports: Some(vec![port("TCP", CONSOLE_PORT)]) };
    let spec = NetworkPolicySpec {
        pod_selector: Some(selector(c.names(), CONSOLE)),
        ingress: Some(vec![browsers, metrics(c)]),
        egress: Some(egress),
        policy_types: None,
    };
    policy(c, c.names().console(), CONSOLE, spec)
}

/// Builds the relay nodes' policy. All outgoing TCP is allowed, because a route may name any host
/// and port.
fn relay(c: &ValidCluster) -> NetworkPolicy {
    let smtp = listeners(&c.spec().relay);
    let any_tcp = NetworkPolicyPort { protocol: Some("TCP".to_owned()), port: None, end_port: None };
    let spec = NetworkPolicySpec {
        pod_selector: Some(selector(c.names(), RELAY)),
        ingress: Some(vec![
            NetworkPolicyIngressRule {
                from: None,
                ports: Some(smtp.iter().map(|l| port("TCP", l.container_port)).collect()),
            },
            metrics(c),
        ]),
        egress: Some(vec![NetworkPolicyEgressRule { to: None, ports: Some(vec![any_tcp]) }, dns(nameservers(c))]),
        policy_types: None,
    };
    policy(c, c.names().relay(), RELAY, spec)
}

pub(super) fn port_of(url: &str) -> Option<u16> {
    sealane_config::ServiceUrl::parse(url).ok().map(|url| url.port)
}
