//! Tests that a cluster follows its Helm releases: waiting, rollbacks, uninstalling and deletion.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_kubernetes_tests::mail::{self, Admin, NAME, NAMESPACE, PATH, POLICIES};
use sealane_kubernetes_tests::manifests::{condition, items, parse, text};
use sealane_kubernetes_tests::{Cluster, Kubelet, Scope, assets};
use sealane_tests::wait;
use serde_json::{Value, json};

const WAIT_TIMEOUT: Duration = Duration::from_secs(120);

/// The RelayPolicies of the chart from before it had an inventory.
const OLDER_TEMPLATE: &str = "{{- range .Values.policies }}
---
apiVersion: sealane.io/v1alpha1
kind: RelayPolicy
metadata:
  name: {{ .name }}
  labels: { helm.sh/chart: sealane-0.3.0 }
  annotations: { helm.sh/resource-policy: keep }
spec: { clusterRef: { name: mail }, documents: {{ toJson .documents }} }
{{- end }}";

struct Release<'a> {
    cluster: &'a Cluster,
    name: &'a str,
    chart: String,
    values: Value,
}

impl<'a> Release<'a> {
    /// Returns a release with only policies, which relies on the operator of another release.
    fn of_policies(cluster: &'a Cluster, name: &'a str) -> Result<Self> {
        Ok(Self {
            cluster,
            name,
            chart: assets::chart()?.display().to_string(),
            values: json!({ "operator": { "replicas": 0 } }),
        })
    }

    async fn helm(&self, command: &str, more: &[&str]) -> Result<String> {
        let args = [command, self.name, "-n", NAMESPACE, "--wait", "--timeout=4m"];
        self.cluster.helm(&[&args, more].concat()).await
    }

    /// Writes the values with these `policies`, and returns the argument for helm.
    fn values_with(&self, policies: Value) -> Result<String> {
        let mut values = self.values.clone();
        values["policies"] = policies;
        let file = self.cluster.write("values.json", &values.to_string())?;
        Ok(format!("--values={}", file.display()))
    }

    async fn upgrade(&self, policies: Value) -> Result<String> {
        let values = self.values_with(policies)?;
        let args = [&self.chart, &values, "--install", "--rollback-on-failure"];
        self.helm("upgrade", &args).await
    }
}

fn submitter(name: &str) -> Value {
    let verifier = json!({ "name": mail::SUBMITTERS, "key": sealane_tests::policy::SUBMITTER });
    json!([{ "kind": "Submitter", "name": name, "senders": ["*"], "passwordVerifierSecretRef": verifier }])
}

/// Returns an entry for each name, with a Submitter of the same name.
fn entries(names: &[&str]) -> Value {
    let entry = |name: &&str| json!({ "name": name, "documents": submitter(name) });
    names.iter().map(entry).collect()
}

async fn kubectl(cluster: &Cluster, line: &str) -> Result<String> {
    let args: Vec<&str> = line.split(' ').chain(["-n", NAMESPACE]).collect();
    cluster.kubectl(&args).await
}

/// Checks that exactly these Submitters are in force, and that no RelayPolicy is left over.
async fn in_force(cluster: &Cluster, admin: &Admin, expected: &[&str]) -> Result<()> {
    let policy = admin.json(&["policy", "get"]).await?;
    let documents = policy.get("documents").unwrap_or(&policy);
    let names: Vec<&str> = items(documents, "").map(|d| text(d, "/name")).collect();
    ensure!(names == expected, "{names:?}, not {expected:?}");
    let objects = cluster.api.list(POLICIES).await?;
    ensure!(objects.len() == expected.len(), "{expected:?}: {objects:?}");
    Ok(())
}

async fn soon_in_force(cluster: &Cluster, admin: &Admin, expected: &[&str]) -> Result<()> {
    wait::until("the policy", WAIT_TIMEOUT, || in_force(cluster, admin, expected)).await
}

/// Checks that Helm failed for `cause`, and did not wait for its timeout.
fn failed_early(result: Result<String>, cause: &str) -> Result<()> {
    let error = result.err().context("Helm succeeded")?.to_string();
    let is_early = error.contains("status: Failed") && !error.contains("deadline");
    ensure!(is_early && error.contains(cause), "{error}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kubernetes: make test-k8s"]
async fn helm_waits_and_the_policy_follows_the_release() -> Result<()> {
    let cluster = Cluster::start().await?;
    let kubelet = Kubelet::start(&cluster, Scope::Everything)?;
    mail::prepare(&cluster).await?;
    let mut values = mail::values(&kubelet, None)?;
    let spec = &mut values["cluster"]["spec"];
    spec["relay"]["replicas"] = json!(1);
    spec["controlPlane"] = json!({ "replicas": 1, "copies": 1, "shards": 1 });
    let mut release = Release::of_policies(&cluster, NAME)?;
    release.values = values.clone();
    release.values["cluster"]["spec"]["relay"]["config"]["maxMessageSize"] = json!("lots");
    failed_early(release.upgrade(entries(&["a"])).await, "maxMessageSize")?;

    // The failed install has left its RelayPolicy, which this one does not list.
    release.values = values;
    release.upgrade(entries(&[])).await?;
    let object = cluster.api.get(PATH).await?;
    ensure!(text(&object, "/status/membersReady") == "1/1", "{object}");
    let admin = Admin::new(&cluster, &kubelet).await?;
    in_force(&cluster, &admin, &[]).await?;

    rollbacks(&release, &admin).await?;
    rendered_manifests(&cluster, &admin).await?;
    older_chart_and_uninstall(&cluster, &admin).await?;
    deleted_and_applied_at_once(&release, &admin).await?;
    older_crds(&mut release, &admin).await?;
    release.helm("uninstall", &[]).await?;
    relays_stop_first(&cluster).await?;
    kubelet.stop().await;
    cluster.pass()
}

/// Every change must be in force by the time that Helm returns.
async fn rollbacks(release: &Release<'_>, admin: &Admin) -> Result<()> {
    let cluster = release.cluster;
    release.upgrade(entries(&["a"])).await?;
    release.upgrade(entries(&["a", "b", "c"])).await?;
    in_force(cluster, admin, &["a", "b", "c"]).await?;
    release.helm("rollback", &[]).await?;
    in_force(cluster, admin, &["a"]).await?;

    let before = cluster.api.get(&format!("{POLICIES}/a")).await?;
    let renamed = json!([{ "name": "renamed", "documents": submitter("a") }]);
    release.upgrade(renamed).await?;
    let invalid = json!([{ "name": "bad", "documents": [{ "kind": "Domain", "name": "a b" }] }]);
    failed_early(release.upgrade(invalid).await, "has been rolled back")?;
    in_force(cluster, admin, &["a"]).await?;
    let after = cluster.api.get(&format!("{POLICIES}/renamed")).await?;
    let is_unchanged = before["status"]["revision"] == after["status"]["revision"];
    ensure!(is_unchanged, "{before}, {after}");

    release.helm("rollback", &["1"]).await?;
    in_force(cluster, admin, &[]).await?;

    // Without the first entry, Helm itself deletes the last RelayPolicy.
    release.upgrade(entries(&["a", "b"])).await?;
    kubectl(cluster, "delete relaypolicy a").await?;
    release.helm("rollback", &[]).await?;
    in_force(cluster, admin, &[]).await
}

/// Applies the output of `helm template` as Argo CD does, but with a pause in the middle.
async fn rendered_manifests(cluster: &Cluster, admin: &Admin) -> Result<()> {
    let release = Release::of_policies(cluster, "rendered")?;
    let render = async |policies| {
        let values = release.values_with(policies)?;
        parse(&release.helm("template", &[&release.chart, &values]).await?)
    };
    let objects = render(entries(&["a", "b"])).await?;
    let (_, all_but_b) = objects.split_last().context("no objects")?;
    cluster.apply(all_but_b).await?;
    wait::until("a waits for b", WAIT_TIMEOUT, || async {
        let policy = cluster.api.get(&format!("{POLICIES}/a")).await?;
        let (status, _, why) = condition(&policy, "Ready").context("no status yet")?;
        ensure!(status == "False" && why.contains("RelayPolicy b"), "{why}");
        Ok(())
    })
    .await?;
    cluster.apply(&objects).await?;
    soon_in_force(cluster, admin, &["a", "b"]).await?;
    kubectl(cluster, "delete relaypolicy b").await?;
    soon_in_force(cluster, admin, &["a"]).await?;
    cluster.apply(&render(entries(&[])).await?).await?;
    soon_in_force(cluster, admin, &[]).await
}

async fn older_chart_and_uninstall(cluster: &Cluster, admin: &Admin) -> Result<()> {
    let folder = cluster.root.join("older-chart");
    fs::create_dir_all(folder.join("templates"))?;
    let about = "{ apiVersion: v2, name: sealane, version: 0.3.0 }";
    fs::write(folder.join("Chart.yaml"), about)?;
    fs::write(folder.join("templates/policies.yaml"), OLDER_TEMPLATE)?;
    let mut older = Release::of_policies(cluster, "apps")?;
    older.chart = folder.display().to_string();
    cluster.apply(&[mail::policy("own", &submitter("x"))]).await?;
    older.upgrade(entries(&["a", "b", "c"])).await?;
    older.upgrade(entries(&["a", "b"])).await?;
    in_force(cluster, admin, &["a", "b", "c", "x"]).await?;

    let release = Release::of_policies(cluster, "apps")?;
    release.upgrade(entries(&["a", "d"])).await?;
    in_force(cluster, admin, &["a", "d", "x"]).await?;
    older.helm("rollback", &[]).await?;
    soon_in_force(cluster, admin, &["a", "b", "x"]).await?;
    release.upgrade(entries(&["a", "d"])).await?;

    // The change of the hand-made RelayPolicy proves that the operator has looked again.
    release.helm("uninstall", &[]).await?;
    cluster.apply(&[mail::policy("own", &submitter("y"))]).await?;
    soon_in_force(cluster, admin, &["a", "d", "y"]).await
}

/// A new RelayCluster adopts the control plane while the relays of the deleted one still drain.
async fn deleted_and_applied_at_once(release: &Release<'_>, admin: &Admin) -> Result<()> {
    let cluster = release.cluster;
    let before = cluster.api.get(PATH).await?;
    kubectl(cluster, "delete relaycluster mail").await?;
    release.upgrade(entries(&["b"])).await?;
    let after = cluster.api.get(PATH).await?;
    ensure!(before["status"]["clusterId"] == after["status"]["clusterId"], "{after}");
    in_force(cluster, admin, &["a", "b", "d", "y"]).await
}

/// With `crds.check=false`, a release needs none of the fields that the chart and the operator set
/// by themselves.
async fn older_crds(release: &mut Release<'_>, admin: &Admin) -> Result<()> {
    let cluster = release.cluster;
    let fingerprint = "status/properties/members/items/properties/volumeKeyFingerprint";
    for (plural, field) in [
        ("relaypolicies", "spec/properties/release"),
        ("relayclusters", "spec/properties/policyDigest"),
        ("relayclusters", fingerprint),
    ] {
        let path = format!("/spec/versions/0/schema/openAPIV3Schema/properties/{field}");
        let patch = json!([{ "op": "remove", "path": path }]);
        let line = format!("patch crd {plural}.sealane.io --type=json -p {patch}");
        kubectl(cluster, &line).await?;
    }
    release.values["crds"] = json!({ "check": false });
    // Helm waits for the status of this new generation.
    release.values["cluster"]["spec"]["policyOwnership"] = json!("Shared");
    release.upgrade(entries(&["c", "e"])).await?;
    in_force(cluster, admin, &["a", "c", "d", "e", "y"]).await?;
    release.upgrade(entries(&["e"])).await?;
    soon_in_force(cluster, admin, &["a", "d", "e", "y"]).await
}

/// Deletes the RelayCluster without an operator. A finalizer stands in for a relay's long drain.
async fn relays_stop_first(cluster: &Cluster) -> Result<()> {
    let relays = "get pod -o name -l app.kubernetes.io/component=relay-node";
    let pods = kubectl(cluster, &format!("{relays} --sort-by=.metadata.creationTimestamp")).await?;
    let pod = pods.lines().last().context("no relay pod")?;
    let finalizers = |list: Value| {
        let patch = json!({ "metadata": { "finalizers": list } });
        format!("patch {pod} --type=merge -p {patch}")
    };
    kubectl(cluster, &finalizers(json!(["test.sealane.io/drain"]))).await?;
    kubectl(cluster, "delete relaycluster mail --timeout=2m").await?;
    kubectl(cluster, "delete pvc,secret -l sealane.io/cluster=mail --wait=false").await?;
    let stopped = "--for=jsonpath={.metadata.deletionGracePeriodSeconds}=0";
    kubectl(cluster, &format!("wait {pod} {stopped} --timeout=2m")).await?;
    let needed = "statefulset/mail-control service/mail-control networkpolicy/mail-relay pvc/data-mail-control-0";
    kubectl(cluster, &format!("get {needed}")).await?;
    kubectl(cluster, &finalizers(Value::Null)).await?;
    wait::until("the control plane is deleted", WAIT_TIMEOUT, || async {
        let left = kubectl(cluster, &format!("get {needed} --ignore-not-found")).await?;
        ensure!(left.is_empty(), "{left}");
        Ok(())
    })
    .await
}
