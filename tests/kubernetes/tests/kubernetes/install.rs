//! Tests `helm install` on a real API server: the resulting objects, scaling, and the checks of an
//! upgrade.
//!
//! The operator runs as a process with its ServiceAccount's token, so it has only the permissions
//! that the chart grants. The relay's pods stay pending.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_kubernetes_tests::mail::{self, NAME, NAMESPACE, PATH};
use sealane_kubernetes_tests::manifests::{condition, pod_spec, text, title};
use sealane_kubernetes_tests::{Cluster, Kubelet, Scope, assets, golden, lint};
use sealane_tests::wait;
use serde_json::{Value, json};

const WAIT_TIMEOUT: Duration = Duration::from_secs(120);
const DEPLOYMENT: &str = "/apis/apps/v1/namespaces/mail/deployments/mail-relay";

/// Waits for the relay Deployment and the status, which the operator writes last.
async fn made(cluster: &Cluster) -> Result<()> {
    wait::until("the relay's Deployment and status", WAIT_TIMEOUT, || async {
        cluster.api.get(DEPLOYMENT).await?;
        let object = cluster.api.get(PATH).await?;
        ensure!(condition(&object, "Progressing").is_some(), "no status yet");
        Ok(())
    })
    .await
}

/// Nothing in a golden file may depend on the ports of this run.
fn without_ports(mut objects: Vec<Value>) -> Vec<Value> {
    for object in &mut objects {
        if let Some(endpoints) = object.pointer_mut("/metadata/annotations/sealane.io~1control-endpoints") {
            *endpoints = json!("(ports)");
        }
    }
    objects
}

async fn release(cluster: &Cluster) -> Result<Vec<Value>> {
    let namespaced = [
        "/apis/apps/v1/namespaces/mail/deployments/mail-sealane-operator",
        "/api/v1/namespaces/mail/serviceaccounts/mail-sealane-operator",
        "/apis/networking.k8s.io/v1/namespaces/mail/networkpolicies/mail-sealane-operator",
        "/apis/rbac.authorization.k8s.io/v1/namespaces/mail/roles/mail-sealane-operator-lease",
        "/apis/rbac.authorization.k8s.io/v1/namespaces/mail/rolebindings/mail-sealane-operator-lease",
        "/apis/rbac.authorization.k8s.io/v1/clusterroles/mail-mail-sealane-operator",
        "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings/mail-mail-sealane-operator",
        "/apis/rbac.authorization.k8s.io/v1/clusterroles/mail-mail-sealane-operator-edit",
        "/apis/rbac.authorization.k8s.io/v1/clusterroles/mail-mail-sealane-operator-view",
        PATH,
    ];
    let mut all = Vec::new();
    for path in namespaced {
        all.push(cluster.api.get(path).await?);
    }
    all.push(cluster.api.get(&format!("{}/base", mail::POLICIES)).await?);
    Ok(all)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kubernetes: make test-k8s"]
async fn helm_install_makes_exactly_these_objects() -> Result<()> {
    let cluster = Cluster::start().await?;
    let kubelet = Kubelet::start(&cluster, Scope::Operator)?;
    mail::prepare(&cluster).await?;
    let values = mail::values(&kubelet, Some(([192, 0, 2, 9], 25).into()))?;
    let notes = mail::install(&cluster, &values).await?;
    for hint in ["kubectl -n mail get relaycluster mail", "helm -n mail test mail", "scale relaycluster/mail"] {
        ensure!(notes.contains(hint), "no {hint:?} in the notes: {notes}");
    }
    made(&cluster).await?;

    golden::compare("release", &without_ports(release(&cluster).await?))?;
    // Leave out the claims, which the StatefulSet controller creates asynchronously.
    let children: Vec<Value> =
        mail::children(&cluster).await?.into_iter().filter(|o| text(o, "/kind") != "PersistentVolumeClaim").collect();
    golden::compare("children", &children)?;
    let faults: Vec<String> = children.iter().flat_map(lint::faults).collect();
    ensure!(faults.is_empty(), "{}", faults.join("\n"));
    let pods = children.iter().filter(|o| pod_spec(o).is_some()).count();
    ensure!(pods == 2, "a StatefulSet and a Deployment: {:?}", children.iter().map(title).collect::<Vec<_>>());

    // The pods must pass admission in a namespace that enforces the `restricted` standard.
    wait::until("pods of the relay", WAIT_TIMEOUT, || async {
        let pods = cluster.api.list("/api/v1/namespaces/mail/pods").await?;
        let ours = |p: &&Value| text(p, "/metadata/labels/sealane.io~1cluster") == NAME;
        let count = pods.iter().filter(ours).count();
        ensure!(count == 5, "{count} pods");
        Ok(())
    })
    .await?;
    scales(&cluster).await?;
    another_namespace(&cluster).await?;
    another_release(&cluster).await?;
    // Check the log now, because the next step replaces the operator's pod.
    nothing_is_forbidden(&kubelet, &cluster).await?;
    unreadable(&cluster).await?;
    refuses_old_definitions(&cluster, &values).await?;
    nothing_is_forbidden(&kubelet, &cluster).await?;
    namespace_is_deleted(&cluster).await?;
    kubelet.stop().await;
    cluster.pass()
}

/// Deletes the operator's own namespace, with a cluster that has an older operator's finalizer.
async fn namespace_is_deleted(cluster: &Cluster) -> Result<()> {
    let older = json!({ "metadata": { "finalizers": ["sealane.io/cleanup"] } });
    cluster.api.merge(PATH, &older).await?;
    let delete = ["delete", "namespace", NAMESPACE, "--timeout=180s"];
    cluster.kubectl(&delete).await.map(drop)
}

/// Scales the RelayCluster, and waits until its Deployment follows.
async fn relays(cluster: &Cluster, count: u64) -> Result<()> {
    let replicas = format!("--replicas={count}");
    let scale = ["scale", "relaycluster/mail", &replicas];
    cluster.kubectl(&[&scale[..], &["--namespace", NAMESPACE]].concat()).await?;
    wait::until(&format!("{count} relay nodes"), WAIT_TIMEOUT, || async {
        let found = cluster.api.get(DEPLOYMENT).await?;
        let found = found.pointer("/spec/replicas").and_then(Value::as_u64);
        ensure!(found == Some(count), "{found:?}");
        Ok(())
    })
    .await
}

async fn scales(cluster: &Cluster) -> Result<()> {
    for count in [2, 5, 3] {
        relays(cluster, count).await?;
    }
    // The autoscaler must be able to read the scale subresource. It can do no more without metrics.
    let scaler = ["relaycluster/mail", "--min=2", "--max=9", "--cpu=60%"];
    let autoscale = [&["autoscale"], &scaler[..], &["--namespace", NAMESPACE]].concat();
    cluster.kubectl(&autoscale).await?;
    let path = "/apis/autoscaling/v2/namespaces/mail/horizontalpodautoscalers/mail";
    wait::until("the autoscaler reads the scale", WAIT_TIMEOUT, || async {
        let scaler = cluster.api.get(path).await?;
        let able = condition(&scaler, "AbleToScale");
        ensure!(able.is_some_and(|c| c.0 == "True"), "{scaler}");
        let now = scaler.pointer("/status/currentReplicas");
        ensure!(now.is_some(), "{scaler}");
        Ok(())
    })
    .await?;
    cluster.kubectl(&["delete", "hpa", "mail", "--namespace", NAMESPACE]).await?;
    Ok(())
}

/// Checks that a RelayCluster of the same name in another namespace is independent of the first. It
/// uses options that the first does not, and a LimitRange rejects all its pods.
async fn another_namespace(cluster: &Cluster) -> Result<()> {
    const OTHER: &str = "other";
    const SCALER: &str = "/apis/autoscaling/v2/namespaces/mail/horizontalpodautoscalers/mail-relay";
    let there = |path: &str| path.replacen("/namespaces/mail/", "/namespaces/other/", 1);
    cluster.namespace(OTHER).await?;
    let mut certificate = mail::certificate()?;
    certificate["metadata"]["namespace"] = json!(OTHER);
    let mut spec = mail::spec();
    spec["image"] = json!("sealane:one");
    spec["relay"]["autoscaling"] = json!({ "minReplicas": 3, "maxReplicas": 12, "targetCPUPercent": 60 });
    spec["relay"]["expose"] = json!({
        "type": "LoadBalancer",
        "clientAddress": "ProxyProtocol",
        "proxyProtocolFrom": ["10.0.0.0/8"],
        "loadBalancerClass": "lb.example/tcp",
    });
    spec["controlPlane"]["spread"] = json!("Required");
    spec["networkPolicy"] = json!({ "adminFrom": [{ "matchLabels": { "app": "backup" } }] });
    let relay = json!({
        "apiVersion": "sealane.io/v1alpha1",
        "kind": "RelayCluster",
        "metadata": { "name": NAME, "namespace": OTHER },
        "spec": spec,
    });
    let rule = json!({
        "apiVersion": "v1",
        "kind": "LimitRange",
        "metadata": { "name": "none", "namespace": OTHER },
        "spec": { "limits": [{ "type": "Pod", "max": { "memory": "1Mi" } }] },
    });
    cluster.apply(&[rule, certificate, relay]).await?;
    wait::until("the other Deployment and its autoscaler", WAIT_TIMEOUT, || async {
        let relays = cluster.api.get(&there(DEPLOYMENT)).await?;
        let scaler = cluster.api.get(&there(SCALER)).await?;
        ensure!(scaler.pointer("/spec/maxReplicas") == Some(&json!(12)), "{scaler}");
        let measured = text(&scaler, "/spec/metrics/0/containerResource/container");
        let container = text(&relays, "/spec/template/spec/containers/0/name");
        ensure!(measured == container, "{scaler}");
        let relay = cluster.api.get(&there(PATH)).await?;
        let (_, reason, message) = condition(&relay, "Degraded").context("no status yet")?;
        let whose = message.contains(" Pod mail-control-");
        ensure!(reason == "PodsStuck" && whose && message.contains("maximum memory usage per Pod"), "{relay}");
        Ok(())
    })
    .await?;
    let ca = "/api/v1/namespaces/mail/secrets/mail-ca";
    let one = cluster.api.get(ca).await?;
    let two = cluster.api.get(&there(ca)).await?;
    ensure!(one.get("data") != two.get("data"), "one CA for two clusters");
    let before = cluster.api.get(DEPLOYMENT).await?;
    cluster.kubectl(&["delete", "relaycluster", NAME, "--namespace", OTHER, "--timeout=120s"]).await?;
    wait::until("the other cluster's objects are gone", WAIT_TIMEOUT, || async {
        for path in [
            DEPLOYMENT,
            SCALER,
            "/apis/apps/v1/namespaces/mail/statefulsets/mail-control",
            "/api/v1/namespaces/mail/services/mail-smtp",
            "/api/v1/namespaces/mail/secrets/mail-relay-identity",
        ] {
            let left = cluster.api.find(&there(path)).await?;
            ensure!(left.is_none(), "{}", there(path));
        }
        Ok(())
    })
    .await?;
    cluster.api.get(&there(ca)).await.context("the CA is kept")?;
    let after = cluster.api.get(DEPLOYMENT).await?;
    ensure!(text(&before, "/metadata/uid") == text(&after, "/metadata/uid"), "the first one was made again");
    Ok(())
}

/// Checks that a second release is refused unless it runs no operator, because two operators would
/// act on the same RelayClusters.
async fn another_release(cluster: &Cluster) -> Result<()> {
    let chart = assets::chart()?.display().to_string();
    let second = ["install", "second", &chart, "--namespace", "other"];
    let refused = cluster.helm(&second).await;
    let printed_text = refused.err().context("it was installed")?.to_string();
    ensure!(
        printed_text.contains("mail/mail-sealane-operator") && printed_text.contains("operator.replicas=0"),
        "{printed_text}"
    );
    let without: Vec<&str> = second.into_iter().chain(["--set", "operator.replicas=0"]).collect();
    let notes = cluster.helm(&without).await?;
    ensure!(notes.contains("runs no operator"), "{notes}");
    // A release without an operator must not get the operator's permissions.
    let rights = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings";
    let bound = cluster.api.list(rights).await?;
    let left = bound.iter().find(|b| text(b, "/subjects/0/namespace") == "other");
    ensure!(left.is_none(), "{left:?}");
    Ok(())
}

/// Checks that resources stored under another schema are reported and left alone, and that a
/// restarted operator still reconciles all others.
async fn unreadable(cluster: &Cluster) -> Result<()> {
    const SPEC: &str = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties";
    let mut cluster_spec = mail::spec();
    cluster_spec["image"] = json!("sealane:one");
    cluster_spec["relay"]["hostname"] = json!(7);
    let policy_spec = json!({ "clusterRef": { "name": NAME }, "order": "first" });
    for (kind, plural, field, spec) in [
        ("RelayCluster", "relayclusters", "relay/properties/hostname", cluster_spec),
        ("RelayPolicy", "relaypolicies", "order", policy_spec),
    ] {
        let path = format!("/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{plural}.sealane.io");
        let crd = cluster.api.get(&path).await?;
        let mut loose = crd.clone();
        let found = loose.pointer_mut(&format!("{SPEC}/{field}"));
        *found.context("the field's schema")? = json!({ "x-kubernetes-int-or-string": true });
        let with = |of: &Value| json!({ "spec": { "versions": of.pointer("/spec/versions") } });
        cluster.api.merge(&path, &with(&loose)).await?;
        let old = json!({
            "apiVersion": "sealane.io/v1alpha1",
            "kind": kind,
            "metadata": { "name": "old", "namespace": "other" },
            "spec": spec,
        });
        wait::until("the loose schema is in force", WAIT_TIMEOUT, || async {
            cluster.apply(std::slice::from_ref(&old)).await
        })
        .await?;
        cluster.api.merge(&path, &with(&crd)).await?;
    }
    let operator = ["delete", "pod", "--selector=app.kubernetes.io/name=sealane-operator", "--namespace", NAMESPACE];
    cluster.kubectl(&operator).await?;
    relays(cluster, 4).await?;
    wait::until("an Event about the one that is old", WAIT_TIMEOUT, || async {
        let printed_text = cluster.kubectl(&["events", "--for=relaycluster/old", "--namespace", "other"]).await?;
        ensure!(printed_text.contains("read the RelayCluster"), "{printed_text}");
        Ok(())
    })
    .await?;
    let gone = ["delete", "relaycluster/old", "relaypolicy/old"];
    cluster.kubectl(&[&gone[..], &["--namespace", "other", "--timeout=60s"]].concat()).await?;
    Ok(())
}

/// Checks that an upgrade is refused while the installed CRDs differ from the chart's, and that the
/// error gives the command to run.
async fn refuses_old_definitions(cluster: &Cluster, values: &Value) -> Result<()> {
    mail::install(cluster, values).await?;
    let path = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/relaypolicies.sealane.io";
    let mut crd = cluster.api.get(path).await?;
    let order = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/order/description";
    *crd.pointer_mut(order).context("order")? = json!("As it was.");
    let versions = crd.pointer("/spec/versions").cloned();
    cluster.api.merge(path, &json!({ "spec": { "versions": versions } })).await?;
    let refused = mail::install(cluster, values).await;
    let printed_text = refused.err().context("it was upgraded")?.to_string();
    ensure!(printed_text.contains("helm show crds") && printed_text.contains("relaypolicies"), "{printed_text}");

    let chart = assets::chart()?.display().to_string();
    let crds = cluster.helm(&["show", "crds", &chart]).await?;
    let file = cluster.write("crds.yaml", &crds)?.display().to_string();
    cluster.kubectl(&["apply", "--server-side", "--force-conflicts", "-f", &file]).await?;
    mail::install(cluster, values).await?;
    Ok(())
}

/// Checks in the operator's log that RBAC has denied none of its requests.
async fn nothing_is_forbidden(kubelet: &Kubelet, cluster: &Cluster) -> Result<()> {
    let pods = cluster.api.list("/api/v1/namespaces/mail/pods").await?;
    let operator = pods.iter().find(|p| text(p, "/metadata/name").contains("operator"));
    let name = text(operator.context("the operator's pod")?, "/metadata/name").to_owned();
    let log = kubelet.log(NAMESPACE, &name);
    ensure!(log.lines().count() > 3, "it said nothing: {log}");
    for line in log.lines() {
        ensure!(!line.to_lowercase().contains("forbidden"), "{line}");
    }
    Ok(())
}
