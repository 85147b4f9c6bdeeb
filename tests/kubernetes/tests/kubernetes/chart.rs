//! Tests the chart without running its pods: its CRDs, its rendered objects, and whether a real API
//! server accepts them.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use sealane_kubernetes_tests::manifests::{items, parse, text, title};
use sealane_kubernetes_tests::{Cluster, assets, golden, lint};
use sealane_tests::tools;
use serde_json::{Value, json};

/// Rust sources below a folder.
fn sources(folder: &Path, out: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).unwrap().flatten() {
        let path = entry.path();
        if path.is_dir() {
            sources(&path, out);
        } else if path.extension().is_some_and(|e| e == "rs") {
            out.push(path);
        }
    }
}

/// Returns the string literal at the start of `behind`, ignoring leading white space.
fn literal(behind: &str) -> Option<&str> {
    behind.trim_start().strip_prefix('"')?.split('"').next()
}

/// Names of all metrics that the product registers, in every form that Prometheus knows.
fn metrics() -> BTreeSet<String> {
    let root = assets::clone().unwrap();
    let mut files = Vec::new();
    for folder in
        ["relay-node/src", "control-plane/src", "control-plane/store/src", "operator/src", "proto/runtime/src"]
    {
        sources(&root.join(folder), &mut files);
    }
    let mut names = BTreeSet::new();
    for file in files {
        let text = fs::read_to_string(&file).unwrap();
        let prefix = text
            .split_once("sub_registry_with_prefix(")
            .and_then(|(_, behind)| literal(behind))
            .map_or(String::new(), |prefix| format!("{prefix}_"));
        let in_sets = text
            .lines()
            .filter(|line| line.contains("\" => "))
            .filter_map(literal)
            .filter(|name| name.starts_with("sealane_"));
        for name in text.split(".register(").skip(1).filter_map(literal).chain(in_sets) {
            for form in ["", "_total", "_bucket", "_sum", "_count"] {
                names.insert(format!("{prefix}{name}{form}"));
            }
        }
    }
    assert!(names.len() > 200, "{names:?}");
    names
}

#[test]
fn every_metric_that_the_chart_names_exists() {
    let known = metrics();
    let folder = assets::chart().unwrap().join("monitoring");
    let mut seen = 0;
    for file in ["alerts.yaml", "dashboard.json"] {
        let text = fs::read_to_string(folder.join(file)).unwrap();
        let of_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
        for word in text.split(|c| !of_name(c)).filter(|w| w.starts_with("sealane_")) {
            // This is not a metric, but the label that a PodMonitor derives from a pod label.
            if word == "sealane_io_cluster" {
                continue;
            }
            assert!(known.contains(word), "{file}: no metric is called {word}");
            seen += 1;
        }
    }
    assert!(seen > 50, "vacuous: {seen}");
}

#[test]
fn dashboard_panels_have_unique_ids_and_do_not_overlap() {
    let file = assets::chart().unwrap().join("monitoring/dashboard.json");
    let dashboard: Value = serde_json::from_str(&fs::read_to_string(file).unwrap()).unwrap();
    let mut ids = BTreeSet::new();
    let mut taken = BTreeMap::new();
    for panel in items(&dashboard, "/panels") {
        assert!(ids.insert(panel["id"].as_u64().unwrap()), "{panel}");
        let at = |key: &str| panel["gridPos"][key].as_u64().unwrap();
        assert!(at("x") + at("w") <= 24, "{panel}");
        for y in at("y")..at("y") + at("h") {
            for x in at("x")..at("x") + at("w") {
                assert_eq!(taken.insert((x, y), at("x")), None, "two panels at {x},{y}: {panel}");
            }
        }
    }
    assert!(ids.len() > 20);
}

/// The CRDs are generated. Run this test with `SEALANE_UPDATE=1` to rewrite them.
#[test]
fn the_crds_of_the_chart_are_those_of_the_operator() {
    let binary = tools::folder().unwrap().join("operator");
    let output = tools::run(Command::new(binary).arg("crds")).unwrap();
    let printed = String::from_utf8(output.stdout).unwrap();
    let folder = assets::chart().unwrap().join("crds");
    let mut files = BTreeSet::new();
    for document in printed.split("---\n").filter(|d| !d.trim().is_empty()) {
        let object = parse(document).unwrap().remove(0);
        assert_eq!(text(&object, "/kind"), "CustomResourceDefinition");
        let file = format!("{}.yaml", text(&object, "/spec/names/plural"));
        let path = folder.join(&file);
        let wanted = format!(
            "# Made by `operator crds`; tests/kubernetes/tests/kubernetes/chart.rs notices a difference.\n{document}"
        );
        if golden::updating() {
            fs::create_dir_all(&folder).unwrap();
            fs::write(&path, &wanted).unwrap();
        }
        let found = fs::read_to_string(&path).unwrap_or_default();
        assert!(
            found == wanted,
            "{file} is not what `operator crds` prints: SEALANE_UPDATE=1 cargo test -p sealane-kubernetes-tests chart::"
        );
        files.insert(file);
    }
    let there: BTreeSet<String> =
        fs::read_dir(&folder).unwrap().map(|f| f.unwrap().file_name().to_string_lossy().into_owned()).collect();
    assert_eq!(there, files);
}

/// Returns a configuration that is valid except for its missing certificate files, which the
/// program checks last.
fn without_certificates(program: &str) -> Value {
    let identity = json!({ "certificate": "/none.crt", "key": "/none.key", "ca": "/none.crt" });
    if program == "control-plane" {
        return json!({
            "name": "control-plane-1",
            "listen": "127.0.0.1:7000",
            "dataDir": "/none",
            "hostname": "mail.example",
            "cluster": { "bootstrap": true },
            "identity": identity,
        });
    }
    json!({
        "name": "relay-node-1",
        "hostname": "relay.example",
        "listeners": { "mx": "127.0.0.1:2525" },
        "certificate": { "certificate": "/none.crt", "key": "/none.key" },
        "controlPlane": ["127.0.0.1:7000"],
        "identity": identity,
    })
}

/// A configuration that the operator accepts and a program rejects would stop every pod.
/// `operator/plan/src/validate/tests.rs` runs the same cases against the operator.
#[test]
fn programs_judge_configurations_as_the_operator_does() {
    let cases = assets::clone().unwrap().join("operator/plan/src/validate/cases.json");
    let cases: Vec<Value> = serde_json::from_str(&fs::read_to_string(cases).unwrap()).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("config.yaml");
    for case in &cases {
        let program = text(case, "/program");
        let mut config = without_certificates(program);
        for (field, value) in case["config"].as_object().unwrap() {
            config[field] = value.clone();
        }
        fs::write(&file, serde_saphyr::to_string(&config).unwrap()).unwrap();
        let mut command = Command::new(tools::folder().unwrap().join(program));
        let output = command.arg("--config").arg(&file).output().unwrap();
        let printed_text = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(64), "{case}: {printed_text}");
        let taken = printed_text.contains("/none.crt");
        assert_eq!(taken, case.get("refused").is_none(), "{case}: {printed_text}");
    }
    assert!(cases.len() > 50, "vacuous: {}", cases.len());
}

/// The chart's own values files, and ours.
fn values() -> Result<Vec<(String, PathBuf)>> {
    let root = assets::clone()?;
    let mut all = Vec::new();
    for folder in ["charts/sealane", "tests/kubernetes/values"] {
        for entry in fs::read_dir(root.join(folder))? {
            let path = entry?.path();
            let name = path.file_stem().context("name")?.to_string_lossy().into_owned();
            let is_yaml = path.extension().is_some_and(|e| e == "yaml");
            let is_values = folder != "charts/sealane" || name.starts_with("values");
            if is_yaml && is_values {
                all.push((name, path));
            }
        }
    }
    all.sort();
    ensure!(all.len() >= 5, "{all:?}");
    Ok(all)
}

/// Returns the Prometheus operator's CRDs, reduced to the fields that we use. Any other field is
/// rejected.
fn monitoring() -> [Value; 2] {
    let text = json!({ "type": "string" });
    let texts = json!({ "type": "object", "additionalProperties": text });
    let endpoint = json!({ "type": "object", "properties": {
        "port": text, "path": text, "honorLabels": { "type": "boolean" },
    } });
    let monitor = json!({
        "type": "object",
        "required": ["podMetricsEndpoints", "selector"],
        "properties": {
            "selector": { "type": "object", "properties": { "matchLabels": texts } },
            "podTargetLabels": { "type": "array", "items": text },
            "podMetricsEndpoints": { "type": "array", "items": endpoint },
        },
    });
    let duration = "^(0|(([0-9]+)y)?(([0-9]+)w)?(([0-9]+)d)?(([0-9]+)h)?(([0-9]+)m)?(([0-9]+)s)?(([0-9]+)ms)?)$";
    let rule = json!({ "type": "object", "required": ["expr"], "properties": {
        "alert": text,
        "record": text,
        "expr": { "anyOf": [{ "type": "integer" }, { "type": "string" }], "x-kubernetes-int-or-string": true },
        "for": { "type": "string", "minLength": 1, "pattern": duration },
        "labels": texts,
        "annotations": texts,
    } });
    let group = json!({ "type": "object", "required": ["name"], "properties": {
        "name": { "type": "string", "minLength": 1 },
        "rules": { "type": "array", "items": rule },
    } });
    let rules = json!({ "type": "object", "properties": {
        "groups": {
            "type": "array", "items": group, "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["name"],
        },
    } });
    [definition("PodMonitor", "podmonitors", &monitor), definition("PrometheusRule", "prometheusrules", &rules)]
}

fn definition(kind: &str, plural: &str, spec: &Value) -> Value {
    let group = "monitoring.coreos.com";
    json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": { "name": format!("{plural}.{group}") },
        "spec": {
            "group": group,
            "scope": "Namespaced",
            "names": { "kind": kind, "plural": plural, "singular": kind.to_lowercase() },
            "versions": [{
                "name": "v1", "served": true, "storage": true,
                "schema": {
                    "openAPIV3Schema": { "type": "object", "required": ["spec"], "properties": { "spec": spec } },
                },
            }],
        },
    })
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kubernetes: make test-k8s"]
async fn every_values_file_renders_what_the_api_server_takes() -> Result<()> {
    let cluster = Cluster::start().await?;
    let chart = assets::chart()?.display().to_string();
    let crds = format!("{chart}/crds");
    cluster.kubectl(&["apply", "--server-side", "-f", &crds]).await?;
    cluster.apply(&monitoring()).await?;
    for namespace in ["mail"] {
        cluster.namespace(namespace).await?;
    }
    cluster.wait_for_crds().await?;
    let documented = documented()?;
    for (name, file) in values()? {
        let file = file.display().to_string();
        let linted = cluster.helm(&["lint", "--strict", &chart, "--values", &file]).await?;
        ensure!(linted.contains("0 chart(s) failed"), "{name}: {linted}");
        let args = ["template", "sealane", &chart, "--namespace", "mail", "--values", &file];
        let objects = parse(&cluster.helm(&args).await?)?;
        let faults: Vec<String> = objects.iter().flat_map(lint::faults).collect();
        ensure!(faults.is_empty(), "{name}:\n{}", faults.join("\n"));
        permissions(&name, &objects, &documented)?;
        for object in &objects {
            let labelled = text(object, "/metadata/labels/app.kubernetes.io~1part-of") == "sealane";
            ensure!(labelled, "{name}: {}: whose is it?", title(object));
        }
        golden::compare(&format!("chart-{name}"), &objects)?;
        let printed_text = cluster.apply_with(&objects, &["--dry-run=server", "--validate=strict"]).await?;
        ensure!(printed_text.lines().count() == objects.len(), "{name}: {printed_text}");
        println!("{name}: {} objects", objects.len());
    }
    crate::configuration::examples_are_accepted(&cluster).await?;
    refusals(&cluster, &chart).await?;
    checks_of_the_policy(&cluster, &chart).await?;
    namespaces_and_names(&cluster, &chart).await?;
    subchart_with_acme(&cluster, &chart).await?;
    cluster.pass()
}

/// Checks what becomes of trust by an address that is lost, and that `policy lint` tries a release's Expectations.
async fn checks_of_the_policy(cluster: &Cluster, chart: &str) -> Result<()> {
    let file = cluster.root.join("lost.yaml");
    let helm = async |command: &[&str], refuses: bool, expected: &str| {
        let expose = json!({ "clientAddress": "Lost", "refuseTrustByAddress": refuses });
        let relay = json!({ "hostname": "mx.example.org", "listeners": { "mx": false }, "expose": expose });
        let case = json!({ "client": "10.1.1.1", "via": "submission", "from": "a@a.example", "to": "b@b.example", "expect": expected });
        let documents = json!([
            { "kind": "Submitter", "name": "pods", "networks": "10.0.0.0/8", "senders": "*", "passwordSecretRef": { "name": "a", "key": "b" } },
            { "kind": "Expectation", "name": "e", "cases": [case] },
        ]);
        let values = json!({ "cluster": { "enabled": true, "spec": { "relay": relay } }, "policies": [{ "name": "p", "documents": documents }] });
        fs::write(&file, values.to_string())?;
        cluster
            .helm(&[command, &["lost", chart, "--namespace=mail", "--values", file.to_str().unwrap()]].concat())
            .await
    };
    let notes = helm(&["install", "--dry-run=client"], false, "accepted").await?;
    ensure!(notes.contains("WARNING: Submitter/pods trusts"), "{notes}");
    let refused = helm(&["template"], true, "accepted").await.err().context("refuseTrustByAddress has no effect")?;
    ensure!(refused.to_string().contains("Submitter/pods: trusts"), "{refused}");
    for (expected, is_true) in [("accepted", true), ("refused", false)] {
        let manifests = cluster.root.join("manifests.yaml");
        fs::write(&manifests, helm(&["template"], false, expected).await?)?;
        let lint = Command::new(tools::folder()?.join("sealane")).args(["policy", "lint"]).arg(&manifests).output()?;
        ensure!(lint.status.success() == is_true, "{lint:?}");
    }
    Ok(())
}

/// Checks the chart as a dependency with a condition, and with the manual's ACME example as values.
async fn subchart_with_acme(cluster: &Cluster, chart: &str) -> Result<()> {
    let parent = cluster.root.join("parent");
    fs::create_dir_all(parent.join("charts"))?;
    std::os::unix::fs::symlink(chart, parent.join("charts/sealane"))?;
    let dependency =
        json!({ "name": "sealane", "version": "*", "alias": "mailRelay", "condition": "mailRelay.enabled" });
    let about = json!({ "apiVersion": "v2", "name": "parent", "version": "1.0.0", "dependencies": [dependency] });
    fs::write(parent.join("Chart.yaml"), about.to_string())?;

    let page = fs::read_to_string(assets::clone()?.join("docs/kubernetes-configuration.md"))?;
    let mut blocks = page.split("```").filter_map(|b| b.strip_prefix("yaml"));
    let example = parse(blocks.find(|b| b.contains("acme:")).context("no example")?)?.remove(0);
    let mut relay = example.pointer("/spec/relay").unwrap_or(&example).clone();
    relay["hostname"] = json!("mx.example.org");
    for enabled in [true, false] {
        let ours = json!({ "enabled": enabled, "cluster": { "enabled": true, "spec": { "relay": relay } } });
        let values = json!({ "global": { "team": "a" }, "mailRelay": ours });
        fs::write(parent.join("values.yaml"), values.to_string())?;
        let args = ["template", "all", parent.to_str().unwrap(), "-n", "mail"];
        let rendered = cluster.helm(&args).await?;
        ensure!(rendered.contains("acme:") == enabled, "{rendered}");
        if enabled {
            let strict = ["--dry-run=server", "--validate=strict"];
            cluster.apply_with(&parse(&rendered)?, &strict).await?;
        }
    }
    Ok(())
}

#[test]
fn the_values_allow_every_kind_of_document() {
    let read = |file| fs::read_to_string(assets::chart().unwrap().join(file)).unwrap();
    let values: Value = serde_json::from_str(&read("values.schema.json")).unwrap();
    let crd = parse(&read("crds/relaypolicies.yaml")).unwrap().remove(0);
    let spec = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
    let kinds = |document: &Value| BTreeSet::from_iter(items(document, "/properties/kind/enum").map(Value::to_string));
    assert_eq!(kinds(&values["definitions"]["generated.document"]), kinds(&spec["properties"]["documents"]["items"]));
}

/// (apiGroup, resource, verb)
type Permissions = BTreeSet<(String, String, String)>;

/// Parses the permissions table of the operator's README, grouped by its first column.
fn documented() -> Result<BTreeMap<String, Permissions>> {
    let text = fs::read_to_string(assets::clone()?.join("operator/README.md"))?;
    let (_, table) = text.split_once("## Permissions").context("## Permissions")?;
    let mut all: BTreeMap<String, Permissions> = BTreeMap::new();
    for line in table.lines().filter(|l| ["| watched", "| own", "| signer"].iter().any(|p| l.starts_with(p))) {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        let [_, place, group, resources, verbs, ..] = cells.as_slice() else {
            anyhow::bail!("{line}");
        };
        let words =
            |cell: &str| -> Vec<String> { cell.split(',').map(|w| w.trim().trim_matches('`').to_owned()).collect() };
        let group = if *group == "core" { "" } else { group.trim_matches('`') };
        for resource in words(resources) {
            for verb in words(verbs) {
                let known = all.entry((*place).to_owned()).or_default();
                known.insert((group.to_owned(), resource.clone(), verb));
            }
        }
    }
    Ok(all)
}

fn granted(role: &Value) -> Permissions {
    let words = |rule: &Value, path: &str| -> Vec<String> {
        items(rule, path).filter_map(|w| Some(w.as_str()?.to_owned())).collect()
    };
    let mut all = Permissions::new();
    for rule in items(role, "/rules") {
        for group in words(rule, "/apiGroups") {
            for resource in words(rule, "/resources") {
                for verb in words(rule, "/verbs") {
                    all.insert((group.clone(), resource.clone(), verb));
                }
            }
        }
    }
    all
}

/// Checks that the roles grant exactly the permissions that the README lists.
fn permissions(name: &str, objects: &[Value], documented: &BTreeMap<String, Permissions>) -> Result<()> {
    let mut judged = 0;
    for role in objects.iter().filter(|o| matches!(text(o, "/kind"), "Role" | "ClusterRole")) {
        let title = title(role);
        let place = match title.rsplit('-').next() {
            Some("edit" | "view" | "admin" | "viewer" | "helpdesk" | "requester") => continue,
            Some("signer") => "signer",
            Some("lease") => "own",
            _ => "watched",
        };
        let expected = documented.get(place).context("README")?;
        let found = granted(role);
        let more: Vec<_> = found.difference(expected).collect();
        let less: Vec<_> = expected.difference(&found).collect();
        ensure!(more.is_empty() && less.is_empty(), "{name} {title}: too much {more:?}, missing {less:?}");
        judged += 1;
    }
    ensure!(judged >= 2, "{name}: {judged} roles");
    Ok(())
}

/// Checks that the values schema rejects wrong values, and names them in the error.
async fn refusals(cluster: &Cluster, chart: &str) -> Result<()> {
    for (set, expected) in [
        ("operator.replicas=two", "replicas"),
        ("operator.leaderElection=false", "replicas"),
        ("operator.replica=2", "replica"),
        ("cluster.enabled=true", "hostname"),
        ("cluster.spec.relay.expose.clientAdress=Lost", "clientAdress"),
        ("cluster.spec.relay.expose.clientAddress=lost", "clientAddress"),
        ("cluster.spec.controlplane.replicas=5", "controlplane"),
        ("cluster.spec.relay.config.sessions.recipents=100", "recipents"),
        ("policies[0].documents[0].kind=Submitter,policies[0].documents[0].sendres=a", "sendres"),
        (
            "policies[0].documents[0].kind=Domain,policies[0].documents[0].route.login.paswordSecretRef.name=a",
            "pasword",
        ),
        ("image.digest=latest", "digest"),
        ("operator.otlpEndpoint=a:4317", "otlpEndpoint"),
        ("image.pullPolicy=Sometimes", "pullPolicy"),
        ("runAs=1000", "runAs"),
        ("test.domain=example.org", "domain"),
        ("policies[0].name=a", "documents"),
    ] {
        let args = ["template", "sealane", chart, "--set", set];
        let refused = cluster.helm(&args).await;
        let printed_text = refused.err().with_context(|| format!("{set} was taken"))?.to_string();
        ensure!(printed_text.contains(expected) && printed_text.contains("schema"), "{set}: {printed_text}");
    }
    Ok(())
}

/// Checks that a RelayCluster must be in a watched namespace, that no pod names a user id if the
/// platform is to choose it, and that names which look like numbers or booleans stay strings.
async fn namespaces_and_names(cluster: &Cluster, chart: &str) -> Result<()> {
    let relay = "cluster.enabled=true,cluster.spec.relay.hostname=mx.example.org,cluster.spec.relay.certificate.secretName=mx-tls";
    let template = |name: &'static str, namespace: &'static str, set: &'static str| {
        let args = ["template", name, chart, "--namespace", namespace];
        let args: Vec<&str> = args.into_iter().chain(["--set", relay, "--set", set]).collect();
        async move { cluster.helm(&args).await }
    };
    let refused = template("sealane", "mail", "operator.namespaces={other}").await;
    let printed_text = refused.err().context("nobody looks there")?.to_string();
    ensure!(
        printed_text.contains("operator.namespaces") && printed_text.contains("would be in mail"),
        "{printed_text}"
    );

    let policy = "runAs=Platform,policies[0].name=a,policies[0].documents[0].kind=DkimKey,policies[0].documents[0].name=a.example";
    let rendered = template("sealane", "mail", policy).await?;
    ensure!(rendered.contains("runAs: Platform") && !rendered.contains("65532"), "{rendered}");

    let rendered = template("1234", "123", "cluster.name=on").await?;
    ensure!(rendered.contains("name: \"on\""), "{rendered}");
    for object in parse(&rendered)? {
        for name in ["/namespace", "/labels/app.kubernetes.io~1instance"] {
            let found = object.pointer(&format!("/metadata{name}"));
            ensure!(found.is_none_or(Value::is_string), "{name}: {object}");
        }
    }
    Ok(())
}
