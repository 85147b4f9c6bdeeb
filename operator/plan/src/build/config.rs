//! Configuration files of both processes (docs/configuration.md), in ConfigMaps.
use super::{
    BuildInput,
    files::{self, Files},
    meta,
    relay::listeners,
};
use crate::{
    names::{CONTROL, GRPC_PORT, METRICS_PORT, RELAY, TRACE_PORT, VOLUME_KEY_ENTRY},
    service_certificate, trace_log,
};
use k8s_openapi::api::core::v1::ConfigMap;
use sealane_crd::{Acme, ClientAddress, IpFamily, PublicCertificate};
use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

/// Path of the control-plane binary in the image.
pub(super) const CONTROL_PROGRAM: &str = "/usr/local/bin/control-plane";
/// Path of the relay-node binary in the image.
pub(super) const RELAY_PROGRAM: &str = "/usr/local/bin/relay-node";
/// Path of the admin command line in the image.
pub(super) const ADMIN_PROGRAM: &str = "/usr/local/bin/sealane";
/// Mount path of the ConfigMap.
pub(super) const CONFIG_DIR: &str = "/etc/sealane/config";
/// Mount path of the Secret with the workload's identity.
pub(super) const IDENTITY: &str = "/etc/sealane/identity";
/// Mount path of the Secret with the SMTP server certificate.
pub(super) const CERTIFICATE: &str = "/etc/sealane/certificate";
/// Mount path of the Secret with the key that encrypts the volume.
pub(super) const VOLUME_KEY: &str = "/etc/sealane/volume-key";
/// Mount path of the data volume. The data lives in a subdirectory, because a new file system
/// already contains `lost+found`.
pub(super) const VOLUME: &str = "/var/lib/sealane";
/// Name of the relay nodes' file.
const RELAY_KEY: &str = "relay-node.yaml";
/// Name of the file that lists the witnesses, in the control plane's ConfigMap.
const WITNESSES_KEY: &str = "witnesses";
/// Name of the file with the keys that sign the tokens of ServiceAccounts.
const TOKEN_KEYS_KEY: &str = "jwks.json";

pub(super) fn relay_file() -> String {
    format!("{CONFIG_DIR}/{RELAY_KEY}")
}

/// Builds the control plane's ConfigMap, with one configuration file per ordinal.
pub(super) fn control_map(i: &BuildInput<'_>) -> ConfigMap {
    let n = i.cluster.names();
    let files = (0..i.ordinals).map(|ordinal| {
        let key = format!("{}.yaml", n.control_pod(ordinal));
        (key, yaml(&control(i, ordinal)))
    });
    let witnesses = witness_file(i).map(|text| (WITNESSES_KEY.to_owned(), text));
    ConfigMap {
        metadata: meta(i.cluster, n.control_config(), CONTROL),
        data: Some(files.chain(witnesses).collect()),
        ..ConfigMap::default()
    }
}

fn witness_file(i: &BuildInput<'_>) -> Option<String> {
    trace_log::witness_file(trace_log::witnesses(i.cluster.spec()))
}

pub(super) fn relay_map(i: &BuildInput<'_>) -> ConfigMap {
    let n = i.cluster.names();
    ConfigMap {
        metadata: meta(i.cluster, n.relay_config(), RELAY),
        data: Some(BTreeMap::from([(RELAY_KEY.to_owned(), yaml(&relay(i)))])),
        ..ConfigMap::default()
    }
}

/// Builds the ConfigMap with the keys of the API server's issuer. Relay nodes follow it without a restart.
pub(super) fn token_keys_map(i: &BuildInput<'_>) -> Option<ConfigMap> {
    Some(ConfigMap {
        metadata: meta(i.cluster, i.cluster.names().token_keys(), RELAY),
        data: Some(BTreeMap::from([(TOKEN_KEYS_KEY.to_owned(), i.token_issuer?.keys.clone())])),
        ..ConfigMap::default()
    })
}

/// Returns a digest of the settings whose change requires restarting the control plane. It leaves
/// out the per-node fields, and `peers`, `bootstrap` and `replicas`, which matter only while a
/// volume is empty.
pub(super) fn control_digest(i: &BuildInput<'_>) -> String {
    let mut common = control(i, 0);
    for per_node_field in ["name", "advertise"] {
        common.remove(per_node_field);
    }
    if let Some(Value::Object(cluster)) = common.get_mut("cluster") {
        for bootstrap_field in ["bootstrap", "peers", "replicas"] {
            cluster.remove(bootstrap_field);
        }
    }
    if let Some(Value::Object(identity)) = common.get_mut("identity") {
        identity.clear();
    }
    common.extend(witness_file(i).map(|text| (WITNESSES_KEY.to_owned(), json!(text))));
    digest(&common)
}

pub(super) fn relay_digest(i: &BuildInput<'_>) -> String {
    digest(&relay(i))
}

pub(super) fn digest(config: &Map<String, Value>) -> String {
    let text = Value::Object(config.clone()).to_string();
    let hash = Sha256::digest(text.as_bytes());
    data_encoding::HEXLOWER.encode(&hash[..16])
}

pub(crate) fn yaml(config: &Map<String, Value>) -> String {
    serde_saphyr::to_string(config).expect("a map of JSON values is YAML")
}

/// Returns the wildcard address with `port`. That of IPv6 accepts IPv4 clients too, because
/// `net.ipv6.bindv6only` is off in a pod's network namespace.
pub(super) fn any(i: &BuildInput<'_>, port: u16) -> String {
    if i.cluster.spec().ip_families.contains(&IpFamily::IPv6) {
        format!("[::]:{port}")
    } else {
        format!("0.0.0.0:{port}")
    }
}

pub(super) fn object(fields: Value, more: &BTreeMap<String, Value>) -> Map<String, Value> {
    // The operator's fields take precedence, although `validate` already rejects a spec that sets
    // them.
    let mut all: Map<String, Value> = more.clone().into_iter().collect();
    if let Value::Object(ours) = fields {
        all.extend(ours);
    }
    all
}

/// Adds `fields` to a section of `config`, and keeps the fields that the spec has put there.
fn add_to_section(config: &mut Map<String, Value>, section: &str, fields: Value) {
    let section = config.entry(section).or_insert_with(|| json!({}));
    if let (Value::Object(section), Value::Object(fields)) = (section, fields) {
        section.extend(fields);
    }
}

/// Builds the configuration of the control-plane node `ordinal`.
pub(super) fn control(i: &BuildInput<'_>, ordinal: u32) -> Map<String, Value> {
    let mut config = control_with_references(i, ordinal);
    Files::resolve(&mut config);
    config
}

/// Returns the files that the control plane's configuration refers to.
pub(super) fn control_files(i: &BuildInput<'_>) -> Files {
    Files::resolve(&mut control_with_references(i, 0))
}

fn control_with_references(i: &BuildInput<'_>, ordinal: u32) -> Map<String, Value> {
    let n = i.cluster.names();
    let s = i.cluster.spec();
    let name = n.control_pod(ordinal);
    let mut peers: Vec<String> = (0..i.ordinals).filter(|o| *o != ordinal).map(|o| n.control_address(o)).collect();
    if peers.is_empty() && i.bootstrapped {
        // A node that does not bootstrap needs at least one peer. If the only node loses its
        // volume, it gets no answer from this address, and waits for an administrator instead of
        // bootstrapping an empty cluster.
        peers.push(n.control_client_address());
    }
    let mut config = object(
        json!({
            "name": name,
            "listen": any(i, GRPC_PORT),
            "advertise": n.control_address(ordinal),
            "dataDir": format!("{VOLUME}/data"),
            "identity": {
                "certificate": format!("{IDENTITY}/{name}.crt"),
                "key": format!("{IDENTITY}/{name}.key"),
                "ca": format!("{IDENTITY}/ca.crt"),
            },
            "cluster": {
                "bootstrap": ordinal == 0 && !i.bootstrapped,
                "peers": peers,
                "shards": s.control_plane.shards,
                "replicas": s.control_plane.copies,
            },
            "hostname": s.relay.hostname,
            "metricsListen": any(i, METRICS_PORT),
            "telemetry": super::telemetry::config(&s.telemetry),
        }),
        &s.control_plane.config,
    );
    if i.encrypted {
        let key_file = format!("{VOLUME_KEY}/{VOLUME_KEY_ENTRY}");
        add_to_section(&mut config, "encryption", json!({ "keyFile": key_file }));
    }
    if let Some(publication) = trace_log::publication(s) {
        let mut fields = files::key_pair(&publication.certificate);
        fields["listen"] = json!(any(i, TRACE_PORT));
        add_to_section(&mut config, "trace", fields);
    }
    if !trace_log::witnesses(s).is_empty() {
        let file = format!("{CONFIG_DIR}/{WITNESSES_KEY}");
        add_to_section(&mut config, "trace", json!({ "witnesses": file }));
    }
    config
}

/// Builds the configuration shared by all relay nodes. Each pod overrides `name` with the
/// environment variable SEALANE_NAME.
pub(super) fn relay(i: &BuildInput<'_>) -> Map<String, Value> {
    let mut config = relay_with_references(i);
    Files::resolve(&mut config);
    config
}

/// Returns the files that the relay nodes' configuration refers to.
pub(super) fn relay_files(i: &BuildInput<'_>) -> Files {
    Files::resolve(&mut relay_with_references(i))
}

fn relay_with_references(i: &BuildInput<'_>) -> Map<String, Value> {
    let n = i.cluster.names();
    let s = i.cluster.spec();
    let r = &s.relay;
    let on: Map<String, Value> =
        listeners(r).into_iter().map(|l| (l.field.to_owned(), json!(any(i, l.container_port)))).collect();
    let mut ours = json!({
        "name": n.relay(),
        "hostname": r.hostname,
        "listeners": on,
        "certificate": {
            "certificate": format!("{CERTIFICATE}/tls.crt"),
            "key": format!("{CERTIFICATE}/tls.key"),
        },
        "identity": {
            "certificate": format!("{IDENTITY}/tls.crt"),
            "key": format!("{IDENTITY}/tls.key"),
            "ca": format!("{IDENTITY}/ca.crt"),
        },
        "controlPlane": seed_addresses(i),
        "bodyBudget": r.body_budget,
        "drainTimeout": format!("{}s", r.drain_seconds),
        "metricsListen": any(i, METRICS_PORT),
        "telemetry": super::telemetry::config(&s.telemetry),
    });
    if r.expose.client_address == ClientAddress::ProxyProtocol {
        ours["listeners"]["proxyProtocolFrom"] = json!(r.expose.proxy_protocol_from);
    }
    if !r.expose.proxy_protocol_on.is_empty() {
        ours["listeners"]["proxyProtocolOn"] = json!(r.expose.proxy_protocol_on);
    }
    if let Some(acme) = &r.certificate.acme {
        ours["certificate"] = json!({ "acme": acme_settings(acme) });
    }
    let is_additional = service_certificate::is_wanted(i.cluster) && r.certificate.secret_name.is_some();
    let issued = is_additional.then(|| PublicCertificate { secret_name: n.smtp_certificate() });
    let others = Vec::from_iter(r.additional_certificates.iter().chain(&issued).map(files::key_pair));
    if !others.is_empty() {
        let first = ours["certificate"].take();
        ours["certificate"] = std::iter::once(first).chain(others).collect();
    }
    let mut config = object(ours, &r.config);
    if let Some(issuer) = i.token_issuer {
        let ours = json!({
            "issuer": issuer.name,
            "audience": n.smtp_host(),
            "keys": { "configMapKeyRef": { "name": n.token_keys(), "key": TOKEN_KEYS_KEY } },
            "algorithms": ["RS256", "ES256", "ES384"],
            "serviceAccounts": true,
        });
        let given = r.config.get("login").and_then(|login| login["issuers"].as_array());
        let issuers = Vec::from_iter([&ours].into_iter().chain(given.into_iter().flatten()));
        add_to_section(&mut config, "login", json!({ "issuers": issuers }));
    }
    config
}

/// Returns the addresses of the first `copies` control-plane nodes, which scaling down never removes.
/// The list thus stays the same when the control plane is resized, and clients discover the other
/// nodes from these.
pub(super) fn seed_addresses(i: &BuildInput<'_>) -> Vec<String> {
    let ordinals = 0..i.cluster.spec().control_plane.copies;
    ordinals.map(|o| i.cluster.names().control_address(o)).collect()
}

fn acme_settings(acme: &Acme) -> Value {
    let mut settings = json!({ "directory": acme.directory, "names": acme.names });
    if let Some(email) = &acme.email {
        settings["email"] = json!(email);
    }
    if let Some(name) = &acme.ca_secret {
        settings["ca"] = json!({ "secretKeyRef": { "name": name, "key": "ca.crt" } });
    }
    settings
}
