//! Gives the nodes of a running cluster their zones, and checks where the replicas go.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::{membership, wait};

const TIMEOUT: Duration = Duration::from_secs(90);

fn configure_zone(cluster: &Cluster, name: &str, zone: &str) -> Result<()> {
    let file = cluster.layout.config(name);
    let text = std::fs::read_to_string(&file)?;
    Ok(std::fs::write(file, format!("{text}\nzone: {zone}\n"))?)
}

/// Waits until `sealane doctor` has a finding about zones that contains `words`.
async fn doctor_says(cluster: &Cluster, words: &str) -> Result<()> {
    wait::until("the finding about zones", TIMEOUT, || async {
        let mut command = cluster.layout.admin();
        command.args(["doctor", "--no-dns", "-o", "json"]);
        let output = tokio::task::spawn_blocking(move || command.output()).await??;
        let text = String::from_utf8(output.stdout)?;
        ensure!(text.contains(words), "{text}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_are_spread_over_zones_that_nodes_get_later() -> Result<()> {
    let builder = Cluster::builder().default_shards().control_planes(4).initial_nodes(3);
    let mut cluster = builder.relays(1).start().await?;
    for (name, zone) in [("control-plane-1", "a"), ("control-plane-2", "A"), ("control-plane-3", "b")] {
        configure_zone(&cluster, name, zone)?;
        cluster.terminate(name, TIMEOUT).await?;
        cluster.start(name)?;
        cluster.ready(name, TIMEOUT).await?;
    }
    doctor_says(&cluster, "can stop mail; active nodes: 2 in a, 1 in b").await?;

    configure_zone(&cluster, "control-plane-4", "c")?;
    cluster.start("control-plane-4")?;
    doctor_says(&cluster, "sealane node add control-plane-4").await?;
    let add = ["node", "add", "control-plane-4"];
    cluster.admin_json(&add).await?;
    doctor_says(&cluster, "every group survives the loss of one zone").await?;

    let nodes = membership::nodes(&cluster).await?;
    let replicas_in = |zone: &str| -> u64 {
        let nodes = nodes.values().filter(|node| node["zone"] == zone);
        nodes.filter_map(|node| node["replicas"].as_u64()).sum()
    };
    let status = cluster.admin_json(&["cluster", "status"]).await?;
    let shards = u64::try_from(status["groups"].as_array().context("groups")?.len() - 1)?;
    ensure!(["a", "b", "c"].map(replicas_in) == [shards; 3], "{nodes:?}");
    cluster.pass()
}
