//! Compares the RelayCluster with the programs themselves: every configuration field has a way into
//! the resource, and the programs accept what the operator generates.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use sealane_kubernetes_tests::manifests::{items, text};
use sealane_kubernetes_tests::{Cluster, assets};
use sealane_plan::build::{Apis, BuildInput, build};
use sealane_plan::validate::validate;
use sealane_tests::{tls, tools};
use serde_json::{Value, json};

use Source::{Operator, Spec};

/// Where the value of a field comes from, if `config` does not accept it.
enum Source {
    /// This field of the RelayCluster's spec.
    Spec(&'static str),
    /// The operator chooses the value, for this reason.
    Operator(&'static str),
}

const IDENTITY: Source = Operator("it issues and mounts the identities");

/// Fields of both programs.
const COMMON: &[(&str, Source)] = &[
    ("name", Operator("a node has the name of its pod")),
    ("hostname", Spec("relay.hostname")),
    ("identity.certificate", IDENTITY),
    ("identity.key", IDENTITY),
    ("identity.ca", IDENTITY),
    ("metricsListen", Operator("the probes depend on the port")),
    ("telemetry.logFormat", Spec("telemetry.logFormat")),
    ("telemetry.logFilter", Spec("telemetry.logFilter")),
    ("telemetry.otlpEndpoint", Spec("telemetry.otlpEndpoint")),
    ("telemetry.otlpProtocol", Spec("telemetry.otlpProtocol")),
    ("telemetry.otlpCompression", Spec("telemetry.otlpCompression")),
    ("telemetry.otlpSignals", Spec("telemetry.otlpSignals")),
    ("telemetry.sampleRatio", Spec("telemetry.sampleRatio")),
    ("telemetry.otlpHeadersFile", Spec("telemetry.otlpHeadersSecret")),
    ("telemetry.otlpCa", Spec("telemetry.otlpCaSecret")),
    ("telemetry.otlpCertificate", Spec("telemetry.otlpCertificateSecret")),
    ("telemetry.otlpKey", Spec("telemetry.otlpCertificateSecret")),
];

const CONTROL_PLANE: &[(&str, Source)] = &[
    ("listen", Operator("the Services depend on the port")),
    ("advertise", Operator("it is the pod's name in DNS")),
    ("zone", Operator("it is the zone of the pod's node")),
    ("dataDir", Operator("it mounts the volume")),
    ("cluster.bootstrap", Operator("it must happen only once")),
    ("cluster.peers", Operator("they are the other pods")),
    ("cluster.shards", Spec("controlPlane.shards")),
    ("cluster.replicas", Spec("controlPlane.copies")),
];

const RELAY_NODE: &[(&str, Source)] = &[
    ("controlPlane", Operator("they are the control plane's pods")),
    ("listeners.mx", Spec("relay.listeners.mx")),
    ("listeners.submission", Spec("relay.listeners.submission")),
    ("listeners.submissions", Spec("relay.listeners.submissions")),
    ("listeners.smtpsRelay", Spec("relay.listeners.smtpsRelay")),
    ("listeners.proxyProtocolFrom", Spec("relay.expose.proxyProtocolFrom")),
    ("listeners.proxyProtocolOn", Spec("relay.expose.proxyProtocolOn")),
    ("listeners.clientAddress", Spec("relay.expose.clientAddress")),
    ("certificate.certificate", Spec("relay.certificate")),
    ("certificate.key", Spec("relay.certificate")),
    ("listeners.https", Spec("relay.listeners.https")),
    ("certificate.acme.directory", Spec("relay.certificate.acme.directory")),
    ("certificate.acme.email", Spec("relay.certificate.acme.email")),
    ("certificate.acme.names", Spec("relay.certificate.acme.names")),
    ("certificate.acme.ca", Spec("relay.certificate.acme.caSecret")),
    ("bodyBudget", Spec("relay.bodyBudget")),
    ("drainTimeout", Spec("relay.drainSeconds")),
];

/// Runs `program` with a configuration that it must refuse, and returns its error.
fn refusal(program: &str, folder: &Path, config: &str) -> String {
    let file = folder.join("config.yaml");
    fs::write(&file, config).unwrap();
    let mut command = Command::new(tools::folder().unwrap().join(program));
    let output = command.arg("--config").arg(&file).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(64), "{config}: {error}");
    error
}

/// Returns the paths of all fields of a program's configuration type.
///
/// serde answers an unknown field with the list of the known ones. So this puts an unknown field
/// into each field in turn, directly and as the item of a list. A field that answers neither with
/// a list has no fields of its own.
fn fields_of(program: &str) -> BTreeSet<String> {
    const UNKNOWN: &str = "zzzzzzzzzzzz";
    let folder = tempfile::tempdir().unwrap();
    let marker = format!("unknown field `{UNKNOWN}`: write ");
    let mut leaves = BTreeSet::new();
    // Each path, with the JSON text before and after its value.
    let mut pending = vec![(String::new(), String::new(), String::new())];
    while let Some((path, before, after)) = pending.pop() {
        let section = [("{", "}"), ("[{", "}]")].iter().find_map(|(open, close)| {
            let before = format!("{before}{open}");
            let after = format!("{close}{after}");
            let error = refusal(program, folder.path(), &format!("{before}{UNKNOWN:?}: 0{after}"));
            let names = error.split_once(&marker)?.1.trim().trim_start_matches("one of ");
            Some((names.to_owned(), before, after))
        });
        let Some((names, before, after)) = section else {
            leaves.insert(path.trim_start_matches('.').to_owned());
            continue;
        };
        for name in names.split(", ") {
            pending.push((format!("{path}.{name}"), format!("{before}{name:?}: "), after.clone()));
        }
    }
    leaves
}

#[test]
fn every_configuration_field_has_a_way_into_the_resource() {
    let definition = json!(sealane_crd::crds()[0]);
    let schema = &definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
    for (program, own) in [("control-plane", CONTROL_PLANE), ("relay-node", RELAY_NODE)] {
        let mut reachable = BTreeSet::new();
        for (field, source) in COMMON.iter().chain(own) {
            match source {
                Spec(path) => {
                    let pointer = format!(".spec.{path}").replace('.', "/properties/");
                    assert!(schema.pointer(&pointer).is_some(), "{field}: no spec.{path}");
                }
                Operator(reason) => assert!(!reason.is_empty(), "{field}"),
            }
            assert!(reachable.insert((*field).to_owned()), "{field} twice");
        }
        // `config` takes every field of the sections that the operator does not set.
        let section = |field: &String| field.split('.').next().map(str::to_owned);
        let owned: BTreeSet<_> = reachable.iter().map(section).collect();
        let mut real = fields_of(program);
        real.retain(|field| owned.contains(&section(field)));
        let missing: Vec<_> = real.difference(&reachable).collect();
        assert!(
            missing.is_empty(),
            "a RelayCluster cannot set {missing:?} of {program}: add them to the spec, and to the \
             tables of this test"
        );
        let stale: Vec<_> = reachable.difference(&real).collect();
        assert!(stale.is_empty(), "{program} does not have {stale:?}");
    }
}

/// Merges maps, and joins lists.
fn join(into: &mut Value, more: Value) {
    match (into, more) {
        (Value::Object(into), Value::Object(more)) => {
            for (key, value) in more {
                join(into.entry(key).or_insert(Value::Null), value);
            }
        }
        (Value::Array(into), Value::Array(more)) => into.extend(more),
        (into, more) => *into = more,
    }
}

/// Returns one RelayCluster with all examples of the manual, and the objects built from it.
fn examples() -> (Value, Vec<Value>) {
    let mut resource = json!({
        "apiVersion": "sealane.io/v1alpha1",
        "kind": "RelayCluster",
        "metadata": { "name": "mail", "namespace": "mail" },
        "spec": {
            "image": "sealane:one",
            "relay": { "hostname": "mx.example.org", "certificate": { "secretName": "mx-tls" } },
        },
    });
    for page in ["docs/kubernetes-configuration.md", "docs/kubernetes-backup.md", "docs/console.md"] {
        let page = fs::read_to_string(assets::clone().unwrap().join(page)).unwrap();
        let blocks = page.split("```").filter_map(|b| b.strip_prefix("yaml\n"));
        for example in blocks.filter(|b| b.starts_with("spec:") || b.starts_with("cluster:")) {
            let example: Value = serde_saphyr::from_str(example).unwrap();
            let spec = &example.get("cluster").unwrap_or(&example)["spec"];
            join(&mut resource["spec"], spec.clone());
        }
    }
    let mut stored: sealane_crd::RelayCluster = serde_json::from_value(resource.clone()).unwrap();
    stored.metadata.uid = Some("0b7c9f8e-1111-2222-3333-444455556666".to_owned());
    let cluster = validate(&stored).unwrap();
    let children = build(&BuildInput {
        cluster: &cluster,
        control_replicas: 3,
        ordinals: 3,
        storage: "10Gi",
        relay_image: "sealane:one",
        bootstrapped: false,
        encrypted: false,
        token_issuer: None,
        apis: Apis::default(),
    });
    (resource, children.objects().iter().map(|o| json!(o)).collect())
}

/// Creates the files of a pod's Secrets and ConfigMaps below `root`, except its identity.
fn mount(pod: &Value, objects: &[Value], root: &Path) {
    // The key of RFC 8037 appendix A.2.
    const JWKS: &str =
        r#"{"keys": [{"kty": "OKP", "crv": "Ed25519", "x": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}"#;
    let (certificate, key) = tls::self_signed_pem(&["mx.example.org".to_owned()]).unwrap();
    for mount in items(pod, "/containers/0/volumeMounts") {
        let volume = items(pod, "/volumes").find(|v| v["name"] == mount["name"]);
        let volume = volume.unwrap_or(&Value::Null);
        let folder = root.join(text(mount, "/mountPath").trim_start_matches('/'));
        fs::create_dir_all(&folder).unwrap();
        let listed = items(volume, "/secret/items").chain(items(volume, "/configMap/items"));
        let mut names: Vec<&str> = listed.map(|item| text(item, "/path")).collect();
        if mount["name"] == "certificate" {
            names = vec!["tls.crt", "tls.key"];
        }
        for name in names {
            let content = match name.rsplit('.').next() {
                Some("crt") => &certificate,
                Some("key") => &key,
                _ => JWKS,
            };
            fs::write(folder.join(name), content).unwrap();
        }
        let generated = objects.iter().find(|o| o["metadata"]["name"] == volume["configMap"]["name"]);
        for (name, content) in generated.and_then(|o| o["data"].as_object()).into_iter().flatten() {
            fs::write(folder.join(name), content.as_str().unwrap()).unwrap();
        }
    }
}

#[test]
fn the_programs_accept_what_the_examples_of_the_manual_generate() {
    let (_, objects) = examples();
    for (kind, program, file, used) in [
        ("Deployment", "relay-node", "relay-node.yaml", "jwks.json"),
        ("StatefulSet", "control-plane", "mail-control-0.yaml", "witnesses"),
    ] {
        let workload = objects.iter().find(|o| o["kind"] == kind).unwrap();
        let root = tempfile::tempdir().unwrap();
        mount(&workload["spec"]["template"]["spec"], &objects, root.path());
        let etc = root.path().join("etc/sealane");
        let config = fs::read_to_string(etc.join("config").join(file)).unwrap();
        assert!(config.contains(used), "vacuous: {config}");
        let config = config.replace("/etc/sealane", etc.to_str().unwrap());
        // The identity is checked last, so all else is valid if the error is about it.
        let error = refusal(program, root.path(), &config);
        assert!(error.contains("identity.certificate: "), "{error}");
    }
}

/// Checks that the API server accepts the examples of the manual, and the objects built from them.
pub(crate) async fn examples_are_accepted(cluster: &Cluster) -> Result<()> {
    let (resource, mut objects) = examples();
    objects.push(resource);
    let options = ["--dry-run=server", "--validate=strict"];
    let printed = cluster.apply_with(&objects, &options).await?;
    ensure!(printed.lines().count() == objects.len(), "{printed}");
    Ok(())
}
