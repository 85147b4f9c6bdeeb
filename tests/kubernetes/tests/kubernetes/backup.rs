//! Tests scheduled backups with real Jobs, on a one-node cluster that also uses the optional
//! listeners and takes files and a DKIM key from Secrets.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rcgen::{KeyPair, PKCS_ED25519};
use sealane_kubernetes_tests::mail::{self, Admin, CERTIFICATE, NAMESPACE, PATH};
use sealane_kubernetes_tests::manifests::{condition, text};
use sealane_kubernetes_tests::{Cluster, Kubelet, Scope};
use sealane_tests::{ports, wait};
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_secs(240);
const PASSPHRASE: &str = "correct horse battery staple\n";
pub(crate) const CRON_JOB: &str = "/apis/batch/v1/namespaces/mail/cronjobs/mail-backup";
pub(crate) const JOBS: &str = "/apis/batch/v1/namespaces/mail/jobs";

fn values(kubelet: &Kubelet) -> Result<Value> {
    let mut values = mail::values(kubelet, Some(ports::free()?))?;
    let documents = values["policies"][0]["documents"].as_array_mut();
    documents.context("documents")?.extend([
        json!({ "kind": "Submitter", "name": "device", "senders": ["*"], "certificates": ["device.example"] }),
        json!({ "kind": "DkimKey", "name": "served.example", "keys": [
            { "selector": "one", "privateKeySecretRef": { "name": "keys", "key": "dkim" } },
        ] }),
    ]);
    let spec = &mut values["cluster"]["spec"];
    let certificate = json!({ "secretName": CERTIFICATE });
    let ca = json!({ "secretKeyRef": { "name": CERTIFICATE, "key": "tls.crt" } });
    spec["runAs"] = json!("Platform");
    spec["ipFamilies"] = json!(["IPv4", "IPv6"]);
    spec["relay"]["replicas"] = json!(1);
    spec["relay"]["listeners"] = json!({ "smtpsRelay": true });
    spec["relay"]["additionalCertificates"] = json!([certificate]);
    spec["relay"]["config"]["login"] = json!({ "clientCa": ca });
    spec["controlPlane"] = json!({
        "replicas": 1, "copies": 1, "shards": 1,
        "trace": { "publish": { "certificate": certificate } },
    });
    spec["backup"] = json!({
        "schedule": "0 3 * * *",
        "keep": 1,
        "claimName": "backups",
        "passphraseSecretRef": { "name": "keys", "key": "passphrase" },
    });
    Ok(values)
}

/// Creates the volume for the backups, and returns its folder.
pub(crate) async fn volume(cluster: &Cluster) -> Result<PathBuf> {
    let claim = json!({
        "metadata": { "name": "backups" },
        "spec": { "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } },
    });
    let claims = format!("/api/v1/namespaces/{NAMESPACE}/persistentvolumeclaims");
    let claim = cluster.api.post(&claims, &claim).await?;
    let uid = text(&claim, "/metadata/uid");
    Ok(cluster.root.join("volumes").join(uid))
}

/// Runs the CronJob's Job once, and returns the message of BackupSucceeded when it has `status`.
pub(crate) async fn back_up(cluster: &Cluster, name: &str, status: &str) -> Result<String> {
    let mut job = cluster.api.get(CRON_JOB).await?["spec"]["jobTemplate"].take();
    job["metadata"]["name"] = json!(name);
    job["spec"]["backoffLimit"] = json!(0);
    cluster.api.post(JOBS, &job).await?;
    let object = mail::until(cluster, "BackupSucceeded", status, TIMEOUT).await?;
    let (.., message) = condition(&object, "BackupSucceeded").context("condition")?;
    Ok(message)
}

pub(crate) fn backups(folder: &Path) -> Result<Vec<PathBuf>> {
    let files = fs::read_dir(folder)?.flatten().map(|file| file.path());
    Ok(files.filter(|f| f.extension().is_some_and(|e| e == "sealane")).collect())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kubernetes: make test-k8s"]
async fn backups_are_encrypted_rotated_and_reported() -> Result<()> {
    let cluster = Cluster::start().await?;
    let kubelet = Kubelet::start(&cluster, Scope::Everything)?;
    mail::prepare(&cluster).await?;
    let dkim = KeyPair::generate_for(&PKCS_ED25519)?.serialize_pem();
    let keys = |passphrase| mail::secret("keys", "Opaque", &[("dkim", &dkim), ("passphrase", passphrase)]);
    cluster.apply(&[keys("")]).await?;
    let folder = volume(&cluster).await?;
    mail::install(&cluster, &values(&kubelet)?).await?;
    let object = mail::settled(&cluster, TIMEOUT).await?;
    mail::until(&cluster, "PolicySynced", "True", TIMEOUT).await?;

    let series = format!("mail-{:.8}", text(&object, "/metadata/uid"));
    let old = folder.join(format!("{series}-20200101T030000Z.sealane"));
    fs::write(&old, "")?;
    let cause = back_up(&cluster, "first", "False").await?;
    ensure!(cause.starts_with("Job first: sealane: ") && cause.contains("passphrase"), "{cause}");
    ensure!(old.exists(), "a failed backup deleted an old one");

    cluster.apply(&[keys(PASSPHRASE)]).await?;
    back_up(&cluster, "second", "True").await?;
    let found = backups(&folder)?;
    ensure!(found.len() == 1 && !old.exists(), "{found:?}");
    let admin = Admin::new(&cluster, &kubelet).await?;
    let file = found[0].display().to_string();
    let passphrase = cluster.write("passphrase", PASSPHRASE)?;
    let passphrase = format!("--passphrase-file={}", passphrase.display());
    let content = admin.json(&["backup", "inspect", &file, &passphrase]).await?;
    ensure!(content["encrypted"] == true, "{content}");
    ensure!(content["sealedKeys"] == json!(["DkimKey/served.example"]), "{content}");
    ensure!(content["policyRevision"] == 1, "the DKIM key was applied again: {content}");
    let audit = admin.json(&["audit"]).await?.to_string();
    ensure!(audit.contains("backup/mail-backup"), "{audit}");

    let off = json!({ "spec": { "backup": null } });
    cluster.api.merge(PATH, &off).await?;
    wait::until("backups are switched off", TIMEOUT, || async {
        let object = cluster.api.get(PATH).await?;
        ensure!(object["status"].get("backup").is_none(), "{object}");
        Ok(())
    })
    .await?;
    ensure!(cluster.api.find(CRON_JOB).await?.is_none());
    kubelet.stop().await;
    cluster.pass()
}
