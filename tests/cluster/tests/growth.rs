//! 3 → 5 → 3 control-plane nodes while mail flows, and a wiped node that cannot come back under its
//! old id.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::{Cluster, http_ok};
use sealane_tests::ledger::Ledger;
use sealane_tests::load::{self, Load};
use sealane_tests::membership::{STEP_TIMEOUT, balanced, grow_and_shrink, ids, joined, nodes, state};
use sealane_tests::wait;

async fn mail_flows(cluster: &Cluster) -> Result<()> {
    let ledger = Arc::new(Ledger::default());
    load::run(Load::new(cluster.all_targets(), 4).messages(40), &ledger).await;
    let verdict = ledger.settle(cluster.sink.store(), Duration::from_secs(60)).await?;
    // Ignore phantoms, because the sink also holds the mail of earlier calls.
    ensure!(verdict.lost.is_empty() && verdict.damaged.is_empty() && verdict.accepted == 40, "{verdict}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_become_five_and_three_again_under_load() -> Result<()> {
    let grown = grow_and_shrink(Cluster::builder().default_shards(), 30, Duration::from_millis(40)).await?;
    println!("{grown}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_node_cannot_come_back_under_its_old_id_and_replace_heals_it() -> Result<()> {
    let mut cluster =
        Cluster::builder().default_shards().alone().control_planes(4).initial_nodes(3).relays(1).start().await?;
    mail_flows(&cluster).await?;
    let name = "control-plane-3";
    let [old] = ids(&cluster, name).await?[..] else {
        anyhow::bail!("one id");
    };

    // With an empty volume it is a new node, which takes over the replicas of the old one.
    let data = cluster.layout.data(name);
    let kept = cluster.layout.root.join("old-volume");
    cluster.kill(name)?;
    std::fs::rename(&data, &kept)?;
    cluster.start(name)?;
    let new = joined(&cluster, name, "active").await?;
    wait::until("a new id", STEP_TIMEOUT, || async {
        let known = ids(&cluster, name).await?;
        ensure!(known.len() == 2 && known[1] > old, "{known:?}");
        Ok(())
    })
    .await?;
    let new = new.max(*ids(&cluster, name).await?.last().context("id")?);
    ensure!(state(&cluster, old).await? == "removed");
    balanced(&cluster, &["control-plane-1", "control-plane-2", name]).await?;
    mail_flows(&cluster).await?;

    // With the old volume put back, the node is rejected by the cluster and logs what to do.
    cluster.kill(name)?;
    let newer = cluster.layout.root.join("new-volume");
    std::fs::rename(&data, &newer)?;
    std::fs::rename(&kept, &data)?;
    let before = nodes(&cluster).await?.len();
    let lines = cluster.log(name).len();
    cluster.start(name)?;
    wait::until("it says that it was removed", STEP_TIMEOUT, || async {
        let log = cluster.log(name);
        let log = log.get(lines..).unwrap_or_default();
        ensure!(log.contains("is no member of the cluster any more"), "{log}");
        ensure!(log.contains("empty dataDir") || log.contains("empty \\"), "what to do: {log}");
        Ok(())
    })
    .await?;
    let metrics = cluster.layout.metrics(name).context("metrics")?;
    ensure!(http_ok(metrics, "/readyz").await.is_err(), "a removed node is ready");
    ensure!(nodes(&cluster).await?.len() == before, "it joined again");
    ensure!(state(&cluster, old).await? == "removed");
    mail_flows(&cluster).await?;
    cluster.terminate(name, Duration::from_secs(10)).await?;
    std::fs::remove_dir_all(&data)?;
    std::fs::rename(&newer, &data)?;
    cluster.start(name)?;
    cluster.ready(name, STEP_TIMEOUT).await?;
    ensure!(state(&cluster, new).await? == "active");

    // A volume is lost permanently, and a node with another name replaces it.
    cluster.start("control-plane-4")?;
    joined(&cluster, "control-plane-4", "spare").await?;
    let [lost] = ids(&cluster, "control-plane-2").await?[..] else {
        anyhow::bail!("one id");
    };
    cluster.kill("control-plane-2")?;
    std::fs::remove_dir_all(cluster.layout.data("control-plane-2"))?;
    let args = ["node", "replace", "control-plane-2", "--with", "control-plane-4"];
    let done = cluster.admin_json(&args).await?;
    println!("replaced: {done}");
    ensure!(state(&cluster, lost).await? == "removed");
    balanced(&cluster, &["control-plane-1", name, "control-plane-4"]).await?;
    mail_flows(&cluster).await?;

    // The cluster survives the next failure too.
    cluster.kill("control-plane-1")?;
    mail_flows(&cluster).await?;
    cluster.start("control-plane-1")?;
    cluster.ready("control-plane-1", STEP_TIMEOUT).await?;

    // The lost node may rejoin under a new id.
    cluster.start("control-plane-2")?;
    let again = joined(&cluster, "control-plane-2", "spare").await?;
    ensure!(again > lost, "an old id was given again");
    cluster.pass()
}
