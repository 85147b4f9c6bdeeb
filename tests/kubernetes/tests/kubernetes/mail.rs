//! Tests a cluster installed by helm, with real processes as its pods: mail, policies, conflicts,
//! certificates and `helm test`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use sealane_kubernetes_tests::mail::{self, Admin, NAMESPACE, PATH, POLICIES, Rotation, pem_body, secret_value};
use sealane_kubernetes_tests::manifests::{condition, text};
use sealane_kubernetes_tests::{Cluster, Kubelet, Scope};
use sealane_tests::alerts::{self, Scrape};
use sealane_tests::ledger::Ledger;
use sealane_tests::load::{self, Load};
use sealane_tests::sink::Sink;
use sealane_tests::wait;
use serde_json::{Value, json};

const START_TIMEOUT: Duration = Duration::from_secs(240);
const WAIT_TIMEOUT: Duration = Duration::from_secs(120);
/// A timeout below the operator's one-minute polling interval, which only a watch can meet.
const PROMPT_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for the next CA to become the signing one.
const PROMOTION_TIMEOUT: Duration = Duration::from_secs(400);

async fn policy(cluster: &Cluster, name: &str) -> Result<Value> {
    cluster.api.get(&format!("{POLICIES}/{name}")).await
}

async fn until(cluster: &Cluster, name: &str, kind: &str, status: &str) -> Result<(Value, String)> {
    wait::until(&format!("{name} {kind}={status}"), WAIT_TIMEOUT, || async {
        let object = policy(cluster, name).await?;
        let (now, _, message) = condition(&object, kind).context("no such condition yet")?;
        ensure!(now == status, "{kind}={now}: {message}");
        Ok((object, message))
    })
    .await
}

fn revision(object: &Value, path: &str) -> u64 {
    object.pointer(path).and_then(Value::as_u64).unwrap_or(0)
}

/// Returns the sorted keys of the documents in the control plane's live policy.
async fn live(admin: &Admin) -> Result<Vec<String>> {
    let policy = admin.json(&["policy", "get"]).await?;
    let documents = policy.get("documents").unwrap_or(&policy).as_array().context("documents")?.clone();
    let mut names: Vec<String> =
        documents.iter().map(|d| format!("{}/{}", text(d, "/kind"), text(d, "/name"))).collect();
    names.sort();
    Ok(names)
}

/// Sets `status.clusterId`, and waits until the condition Degraded has the reason `degraded`.
async fn known_as(cluster: &Cluster, id: &str, degraded: &str) -> Result<()> {
    wait::until(&format!("Degraded: {degraded}"), WAIT_TIMEOUT, || async {
        let object = cluster.api.get(PATH).await?;
        // A pass that is under way may write the old one again.
        if text(&object, "/status/clusterId") != id {
            let status = json!({ "status": { "clusterId": id } });
            let path = format!("{PATH}/status");
            cluster.api.merge(&path, &status).await?;
            // A status change triggers no pass, so change an annotation too.
            let look = json!({ "look": format!("{:?}", Instant::now()) });
            let look = json!({ "metadata": { "annotations": look } });
            cluster.api.merge(PATH, &look).await?;
        }
        let (_, reason, _) = condition(&object, "Degraded").context("no such condition yet")?;
        ensure!(reason == degraded, "{reason}");
        Ok(())
    })
    .await
}

/// Checks that each alert of the operator fires for another value of a series that the operator has given.
async fn operator_alerts(kubelet: &Kubelet) -> Result<()> {
    let mut healthy = Scrape::default();
    for pod in kubelet.running(NAMESPACE).await.iter().filter(|pod| pod.contains("operator")) {
        healthy.read(pod, kubelet.directory().pod(NAMESPACE, pod, 9090)?).await;
    }
    // This cluster makes no backups, and no pass need have failed.
    let healthy = healthy.also("Available", "BackupSucceeded").also("settled", "failed").with(&["\"failed"], 0.0)?;
    let rows = [
        ("SealaneNotAvailable", "\"Available", 0.0),
        ("SealaneQuorumNotHealthy", "QuorumHealthy", 0.0),
        ("SealaneDegraded", "Degraded", 1.0),
        ("SealaneCertificatesNotReady", "CertificatesReady", 0.0),
        ("SealaneBackupFailed", "BackupSucceeded", 0.0),
        ("SealanePolicyNotSynced", "PolicySynced", 0.0),
        ("SealaneNoOperator", "sealane_operator_leader", 0.0),
        ("SealaneOperatorFails", "\"failed", 2.0),
    ];
    ensure!(alerts::names(|group| ["sealane-clusters", "sealane-operator"].contains(&group)) == rows.map(|row| row.0));
    rows.iter()
        .try_for_each(|(alert, series, value)| healthy.expect(&healthy.with(&[series], *value)?, 30, Some(alert)))
}

async fn policies(cluster: &Cluster, admin: &Admin) -> Result<()> {
    let before = ["Destination/*", "Domain/served.example", "Submitter/demo"];
    // Wait until the policy that `helm test` added is removed again.
    wait::until("only the first is live", WAIT_TIMEOUT, || async {
        let names = live(admin).await?;
        ensure!(names == before, "{names:?}");
        Ok(())
    })
    .await?;
    let base = until(cluster, "base", "Synced", "True").await?.0;
    let first = revision(&base, "/status/revision");
    ensure!(first > 0, "{base}");
    wait::until("the RelayCluster says the same revision", WAIT_TIMEOUT, || async {
        let object = cluster.api.get(PATH).await?;
        let printed_text = revision(&object, "/status/policyRevision");
        ensure!(printed_text == first, "{printed_text}, not {first}");
        Ok(())
    })
    .await?;

    // The operator must not change the policy of a control plane with another cluster id.
    let own = cluster.api.get(PATH).await?;
    known_as(cluster, "another", "OtherCluster").await?;
    let more = json!([{ "kind": "Domain", "name": "more.example", "recipients": ["info"] }]);
    cluster.apply(&[mail::policy("more", &more)]).await?;
    let (_, message) = until(cluster, "more", "Synced", "False").await?;
    ensure!(message.contains("a different cluster"), "{message}");
    ensure!(live(admin).await? == before, "it was changed");
    known_as(cluster, text(&own, "/status/clusterId"), "Ready").await?;

    // A second RelayPolicy is merged with the first.
    let more = until(cluster, "more", "Synced", "True").await?.0;
    let second = revision(&more, "/status/revision");
    ensure!(second > first, "{more}");
    wait::until("the first is live in the second revision", WAIT_TIMEOUT, || async {
        let base = policy(cluster, "base").await?;
        ensure!(revision(&base, "/status/revision") == second, "{base}");
        Ok(())
    })
    .await?;

    // Two RelayPolicies define the same domain. Each names the other, and nothing is applied.
    let rival = json!([
        { "kind": "Domain", "name": "more.example", "recipients": "any" },
        { "kind": "Domain", "name": "other.example", "recipients": "any" },
    ]);
    cluster.apply(&[mail::policy("rival", &rival)]).await?;
    for name in ["more", "rival"] {
        let (_, message) = until(cluster, name, "Conflict", "True").await?;
        let other = if name == "more" { "rival" } else { "more" };
        ensure!(message.contains(other) && message.contains("Domain/more.example"), "{name}: {message}");
    }
    let (_, message) = until(cluster, "base", "Synced", "False").await?;
    ensure!(message.contains("more") && message.contains("rival"), "{message}");
    let object = mail::until(cluster, "PolicySynced", "False", WAIT_TIMEOUT).await?;
    ensure!(revision(&object, "/status/policyRevision") == second, "{object}");
    ensure!(live(admin).await?.len() == 4, "something was applied");

    // Deleting one of them resolves the conflict.
    cluster.kubectl(&["delete", "relaypolicy", "rival", "--namespace", NAMESPACE]).await?;
    mail::until(cluster, "PolicySynced", "True", PROMPT_TIMEOUT).await?;
    until(cluster, "more", "Conflict", "False").await?;
    until(cluster, "base", "Synced", "True").await?;

    // A document that only the validator can refuse.
    let wrong = json!([{ "kind": "Destination", "name": "wrong.example", "retry": { "delays": ["soon"] } }]);
    cluster.apply(&[mail::policy("wrong", &wrong)]).await?;
    let (_, message) = until(cluster, "wrong", "Valid", "False").await?;
    ensure!(message.contains("delays"), "{message}");
    cluster.kubectl(&["delete", "relaypolicy", "wrong", "more", "--namespace", NAMESPACE]).await?;
    wait::until("what was taken out is not live any more", WAIT_TIMEOUT, || async {
        let names = live(admin).await?;
        ensure!(names == before, "{names:?}");
        Ok(())
    })
    .await
}

/// Rotates the CA and all workload certificates, and renews the SMTP server certificate, while mail
/// flows.
async fn certificates(cluster: &Cluster, kubelet: &Kubelet, sink: &Sink) -> Result<()> {
    let rotation = Rotation::begin(kubelet).await?;
    let old = mail::age_authority(cluster).await?;
    wait::until("another CA signs", PROMOTION_TIMEOUT, || async {
        let signs = secret_value(cluster, "mail-ca", "tls.crt").await?;
        ensure!(pem_body(&signs) != pem_body(&old), "still the old one");
        Ok(())
    })
    .await?;
    cluster.apply(&[mail::certificate()?]).await?;
    rotation.end(cluster, kubelet, sink, &old).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kubernetes: make test-k8s"]
async fn an_installed_relay_takes_mail_and_follows_its_policies() -> Result<()> {
    let cluster = Cluster::start().await?;
    let kubelet = Kubelet::start(&cluster, Scope::Everything)?;
    let sink = mail::next_hop(&cluster).await?;
    mail::prepare(&cluster).await?;
    let values = mail::values(&kubelet, Some(sink.address()))?;
    mail::install(&cluster, &values).await?;
    let began = Instant::now();
    let object = mail::settled(&cluster, START_TIMEOUT).await?;
    println!("settled after {:.1} s", began.elapsed().as_secs_f32());
    ensure!(text(&object, "/status/membersReady") == "3/3", "{object}");
    ensure!(text(&object, "/status/version") == "sealane:one", "{object}");
    ensure!(object.pointer("/status/founded") == Some(&json!(true)), "{object}");

    let ledger = Arc::new(Ledger::default());
    load::run(Load::new(mail::targets(&kubelet)?, 6).messages(60), &ledger).await;
    let verdict = ledger.settle(sink.store(), Duration::from_secs(60)).await?;
    verdict.holds()?;
    ensure!(verdict.accepted == 60, "{verdict}");

    operator_alerts(&kubelet).await?;
    certificates(&cluster, &kubelet, &sink).await?;

    let printed_text = cluster.helm(&["test", mail::NAME, "--namespace", NAMESPACE, "--timeout", "3m"]).await?;
    ensure!(printed_text.contains("Succeeded"), "{printed_text}");
    wait::until("what the test made is gone", WAIT_TIMEOUT, || async {
        let left = cluster.api.find(&format!("{POLICIES}/mail-sealane-test")).await?;
        ensure!(left.is_none(), "{left:?}");
        Ok(())
    })
    .await?;

    let admin = Admin::new(&cluster, &kubelet).await?;
    policies(&cluster, &admin).await?;
    kubelet.stop().await;
    cluster.pass()
}
