//! Tests `spec.restore` with real Jobs: a one-node cluster is lost, and comes back from its backup.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_kubernetes_tests::mail::{self, Admin, NAME, NAMESPACE};
use sealane_kubernetes_tests::manifests::{condition, text};
use sealane_kubernetes_tests::{Cluster, Kubelet, Scope};
use sealane_tests::ledger::Ledger;
use sealane_tests::load::{self, Load};
use sealane_tests::{ports, wait};
use serde_json::{Value, json};

use crate::backup::{self, CRON_JOB, JOBS};

const TIMEOUT: Duration = Duration::from_secs(240);
const RELAYS: &str = "/apis/apps/v1/namespaces/mail/deployments/mail-relay";

/// Installs a cluster whose next hop is down, queues mail, and makes a backup. Returns its values.
async fn back_up_queue(cluster: &Cluster, kubelet: &Kubelet, ledger: &Arc<Ledger>) -> Result<Value> {
    let passphrases = [("right", "correct horse battery staple"), ("wrong", "another long passphrase")];
    cluster.apply(&[mail::secret("keys", "Opaque", &passphrases)]).await?;
    let mut values = mail::values(kubelet, Some(ports::free()?))?;
    let documents = values["policies"][0]["documents"].as_array_mut();
    let documents = documents.context("documents")?;
    let mut submitter = documents[1].clone();
    submitter["name"] = json!("dismissed");
    documents.push(submitter);
    let spec = &mut values["cluster"]["spec"];
    spec["relay"]["replicas"] = json!(1);
    spec["controlPlane"] = json!({ "replicas": 1, "copies": 1, "shards": 1 });
    spec["backup"] = json!({
        "schedule": "@yearly", "suspend": true, "claimName": "backups",
        "passphraseSecretRef": { "name": "keys", "key": "right" },
    });
    mail::install(cluster, &values).await?;
    mail::until(cluster, "Ready", "True", TIMEOUT).await?;
    load::run(Load::new(mail::targets(kubelet)?, 1).messages(3), ledger).await;
    backup::back_up(cluster, "last", "True").await?;
    Ok(values)
}

/// Deletes the RelayCluster, and waits until its pods are gone.
async fn delete(cluster: &Cluster) -> Result<()> {
    cluster.kubectl(&["-n", NAMESPACE, "delete", "relaycluster", NAME]).await?;
    cluster.kubectl(&["-n", NAMESPACE, "delete", "job", "last"]).await?;
    wait::until("the pods are gone", TIMEOUT, || async {
        let pods = "/api/v1/namespaces/mail/pods?labelSelector=sealane.io/cluster";
        ensure!(cluster.api.list(pods).await?.is_empty());
        Ok(())
    })
    .await
}

/// Checks that a wrong passphrase stalls the cluster before anything uses it.
async fn fails_visibly(cluster: &Cluster) -> Result<()> {
    let job = format!("{JOBS}/mail-restore");
    let no_retry = json!({ "spec": { "backoffLimit": 0 } });
    wait::until("the Job exists", TIMEOUT, || cluster.api.merge(&job, &no_retry)).await?;
    let object = mail::until(cluster, "Stalled", "True", TIMEOUT).await?;
    let (status, reason, message) = condition(&object, "Ready").context("Ready")?;
    ensure!(status == "False" && reason == "RestoreFailed", "{object}");
    ensure!(message.contains("passphrase"), "{message}");
    ensure!(object["status"]["policyRevision"] == 0, "{object}");
    for path in [RELAYS, CRON_JOB] {
        ensure!(cluster.api.find(path).await?.is_none(), "{path}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kubernetes: make test-k8s"]
async fn a_declared_restore_brings_back_the_queue_after_its_passphrase_is_corrected() -> Result<()> {
    let cluster = Cluster::start().await?;
    let kubelet = Kubelet::start(&cluster, Scope::Everything)?;
    mail::prepare(&cluster).await?;
    let folder = backup::volume(&cluster).await?;
    let ledger = Arc::new(Ledger::default());
    let mut values = back_up_queue(&cluster, &kubelet, &ledger).await?;
    delete(&cluster).await?;
    let ours = "--selector=sealane.io/cluster=mail";
    cluster.kubectl(&["-n", NAMESPACE, "delete", "pvc,secret", ours]).await?;

    let file = backup::backups(&folder)?.pop().context("a backup")?;
    let name = file.file_name().context("its name")?.to_string_lossy();
    let sink = mail::next_hop(&cluster).await?;
    values["policies"][0]["documents"] = mail::documents(sink.address());
    let policies = std::mem::replace(&mut values["policies"], json!([]));
    let of_chart = "--selector=helm.sh/chart";
    cluster.kubectl(&["-n", NAMESPACE, "delete", "relaypolicy,configmap", of_chart]).await?;
    values["cluster"]["spec"]["restore"] = json!({
        "backup": name, "claimName": "backups", "hold": "not checked yet",
        "passphraseSecretRef": { "name": "keys", "key": "wrong" },
    });
    mail::install(&cluster, &values).await?;
    fails_visibly(&cluster).await?;

    values["cluster"]["spec"]["restore"]["passphraseSecretRef"]["key"] = json!("right");
    mail::install(&cluster, &values).await?;
    let object = mail::until(&cluster, "Ready", "True", TIMEOUT).await?;
    ensure!(text(&object, "/status/restore/phase") == "Completed", "{object}");
    let key = mail::secret_value(&cluster, "mail-restore-identity", "tls.key").await?;
    ensure!(key.is_empty(), "the Job's identity outlives it");
    cluster.api.get(CRON_JOB).await?;

    // The release has no entries, so the Submitters are gone, but the queued mail keeps its route.
    let admin = Admin::new(&cluster, &kubelet).await?;
    let policy = admin.json(&["policy", "get"]).await?.to_string();
    ensure!(policy.contains("route") && !policy.contains("Submitter"), "{policy}");

    values["policies"] = policies;
    mail::install(&cluster, &values).await?;
    mail::until(&cluster, "PolicySynced", "True", TIMEOUT).await?;
    let policy = admin.json(&["policy", "get"]).await?.to_string();
    ensure!(policy.contains("Submitter") && !policy.contains("dismissed"), "{policy}");
    let queue = admin.json(&["queue", "list"]).await?.to_string();
    ensure!(queue.contains("not checked yet"), "{queue}");
    admin.json(&["queue", "release", "--recovered"]).await?;
    let verdict = ledger.settle(sink.store(), TIMEOUT).await?;
    verdict.holds()?;
    ensure!(verdict.accepted == 3, "{verdict}");
    kubelet.stop().await;
    cluster.pass()
}
