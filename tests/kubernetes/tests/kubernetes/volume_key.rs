//! Tests the loss of the volume key's Secret and its rescue, on a one-node cluster without a policy.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_kubernetes_tests::mail::{self, Admin, NAMESPACE, PATH};
use sealane_kubernetes_tests::manifests::condition;
use sealane_kubernetes_tests::{Cluster, Kubelet, Scope};
use sealane_tests::wait;
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_secs(240);
const SECRET: &str = "mail-volume-key";

async fn pod_uid(cluster: &Cluster) -> Result<Value> {
    let pod = "/api/v1/namespaces/mail/pods/mail-control-0";
    Ok(cluster.api.get(pod).await?["metadata"]["uid"].take())
}

/// Waits until a condition has `status`, and returns its reason.
async fn reason(cluster: &Cluster, kind: &str, status: &str) -> Result<String> {
    let object = mail::until(cluster, kind, status, TIMEOUT).await?;
    Ok(condition(&object, kind).context("condition")?.1)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kubernetes: make test-k8s"]
async fn a_lost_volume_key_blocks_restarts_until_a_rotation_rescues_the_volume() -> Result<()> {
    let cluster = Cluster::start().await?;
    let kubelet = Kubelet::start(&cluster, Scope::Everything)?;
    mail::prepare(&cluster).await?;
    let mut values = mail::values(&kubelet, None)?;
    let spec = &mut values["cluster"]["spec"];
    spec["relay"]["replicas"] = json!(1);
    spec["controlPlane"] = json!({ "replicas": 1, "copies": 1, "shards": 1 });
    mail::install(&cluster, &values).await?;
    ensure!(reason(&cluster, "Ready", "True").await? == "NoPolicy");
    mail::until(&cluster, "VolumeKeyReady", "True", TIMEOUT).await?;
    let before = pod_uid(&cluster).await?;

    cluster.kubectl(&["-n", NAMESPACE, "delete", "secret", SECRET]).await?;
    ensure!(reason(&cluster, "VolumeKeyReady", "False").await? == "Missing");
    let other = mail::secret(SECRET, "Opaque", &[("keys", &"ab".repeat(32))]);
    cluster.apply(&[other]).await?;
    let restart = json!({ "spec": { "controlPlane": { "config": { "lease": "20s" } } } });
    cluster.api.merge(PATH, &restart).await?;
    ensure!(reason(&cluster, "VolumeKeyReady", "False").await? == "WrongKey");
    ensure!(reason(&cluster, "Degraded", "True").await? == "Invalid");
    let set = "/apis/apps/v1/namespaces/mail/statefulsets/mail-control";
    ensure!(cluster.api.get(set).await?["metadata"]["generation"] == 1);
    ensure!(pod_uid(&cluster).await? == before);

    let admin = Admin::new(&cluster, &kubelet).await?;
    wait::until("the volume has the new key", TIMEOUT, || async {
        // Once a rotation has worked, the pod restarts, and further ones may fail.
        let rotated = admin.json(&["encryption", "rotate"]).await;
        let object = cluster.api.get(PATH).await?;
        let (status, ..) = condition(&object, "VolumeKeyReady").context("condition")?;
        ensure!(status == "True", "{rotated:?}");
        Ok(())
    })
    .await?;
    mail::until(&cluster, "Ready", "True", TIMEOUT).await?;
    ensure!(pod_uid(&cluster).await? != before, "Ready before the restart");
    kubelet.stop().await;
    cluster.pass()
}
