//! Bootstrap and node identity: a fresh cluster, its restart, a fourth node, wiped and copied
//! volumes, and clients with the wrong credentials.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::{Cluster, number};
use sealane_tests::ledger::Ledger;
use sealane_tests::load::{self, Load};
use sealane_tests::process::Lifetime;
use sealane_tests::{policy, ports, tools, wait};
use serde_json::Value;

/// Returns the names of the cluster's control-plane nodes, by id.
async fn nodes(cluster: &Cluster) -> Result<BTreeMap<u64, String>> {
    let answer = cluster.admin_json(&["node", "list"]).await?;
    let list = answer.as_array().or_else(|| answer.get("nodes").and_then(Value::as_array)).context("nodes")?;
    Ok(list
        .iter()
        .map(|node| {
            let id = ["nodeId", "node_id", "id"].iter().map(|key| number(node, key)).max().unwrap_or(0);
            (id, node.get("name").and_then(Value::as_str).unwrap_or_default().to_owned())
        })
        .filter(|(id, _)| *id != 0)
        .collect())
}

async fn mail_flows(cluster: &Cluster) -> Result<()> {
    let ledger = Arc::new(Ledger::default());
    load::run(Load::new(cluster.all_targets(), 4).messages(40), &ledger).await;
    let verdict = ledger.settle(cluster.sink.store(), Duration::from_secs(30)).await?;
    println!("{verdict}");
    ensure!(verdict.lost.is_empty() && verdict.damaged.is_empty() && verdict.accepted == 40, "{verdict}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn node_ids_stay_on_the_volume_and_are_never_reused() -> Result<()> {
    let mut cluster = Cluster::builder().control_planes(4).relays(1).prepare().await?;
    for name in ["control-plane-1", "control-plane-2", "control-plane-3"] {
        cluster.start(name)?;
    }
    cluster.control_plane_ready(Duration::from_secs(60)).await?;
    cluster.apply_policy(&policy::demo(cluster.sink.address(), "[1s]")).await?;
    cluster.start("relay-node-1")?;
    cluster.ready("relay-node-1", Duration::from_secs(30)).await?;
    mail_flows(&cluster).await?;
    let initial = nodes(&cluster).await?;
    println!("founded {initial:?}");
    ensure!(initial.len() == 3, "{initial:?}");

    // The ids survive a simultaneous restart of all nodes.
    for name in ["control-plane-1", "control-plane-2", "control-plane-3"] {
        cluster.kill(name)?;
    }
    for name in ["control-plane-1", "control-plane-2", "control-plane-3"] {
        cluster.start(name)?;
    }
    cluster.control_plane_ready(Duration::from_secs(60)).await?;
    ensure!(nodes(&cluster).await? == initial, "ids changed with a restart");
    mail_flows(&cluster).await?;

    // A fourth node joins.
    cluster.start("control-plane-4")?;
    let joined = wait::until("control-plane-4 in the cluster", Duration::from_secs(30), || async {
        let known = nodes(&cluster).await?;
        ensure!(known.values().any(|name| name == "control-plane-4"), "{known:?}");
        Ok(known)
    })
    .await?;
    println!("joined {joined:?}");
    ensure!(joined.len() == 4, "{joined:?}");
    mail_flows(&cluster).await?;

    // A node with a wiped volume joins under a new id.
    cluster.kill("control-plane-3")?;
    std::fs::remove_dir_all(cluster.layout.data("control-plane-3"))?;
    cluster.start("control-plane-3")?;
    let wiped = wait::until("control-plane-3 under a new id", Duration::from_secs(30), || async {
        let known = nodes(&cluster).await?;
        ensure!(known.iter().any(|(id, name)| name == "control-plane-3" && !joined.contains_key(id)), "{known:?}");
        Ok(known)
    })
    .await?;
    println!("after the wipe {wiped:?}");
    let newest = wiped.iter().filter(|(_, name)| *name == "control-plane-3").map(|(id, _)| *id).max();
    ensure!(newest > joined.keys().copied().max(), "an old id was given again: {wiped:?}");
    mail_flows(&cluster).await?;

    // The new node takes over the replicas of the lost one, so the cluster survives the next
    // failure too.
    let newest = newest.context("a new id")?;
    wait::until("the new id votes", Duration::from_secs(60), || async {
        let status = cluster.admin_json(&["cluster", "status"]).await?;
        let groups = status.get("groups").and_then(Value::as_array);
        for group in groups.context("groups")? {
            let voters: Vec<u64> =
                group.get("voters").and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_u64).collect();
            ensure!(voters.len() == 3 && voters.contains(&newest), "{group}");
        }
        Ok(())
    })
    .await?;
    cluster.kill("control-plane-1")?;
    mail_flows(&cluster).await?;
    cluster.pass()
}

/// This happens when an operator copies one configuration to every node.
#[tokio::test(flavor = "multi_thread")]
async fn two_nodes_configured_to_bootstrap_create_no_cluster() -> Result<()> {
    let mut cluster = Cluster::builder().control_planes(3).relays(1).prepare().await?;
    let first = "control-plane-1";
    let second = "control-plane-2";
    let file = cluster.layout.config(second);
    let text = std::fs::read_to_string(&file)?;
    std::fs::write(&file, text.replace("bootstrap: false", "bootstrap: true"))?;
    cluster.start(first)?;
    cluster.start(second)?;
    let mut ended = Vec::new();
    let mut printed = String::new();
    for _ in 0..200 {
        for name in [first, second] {
            if !ended.contains(&name) && cluster.has_ended(name)? {
                printed.push_str(&cluster.log_since(name, 0));
                ended.push(name);
            }
        }
        if !ended.is_empty() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    ensure!(printed.contains("Leave it on one node only"), "{printed}");
    ensure!(!printed.contains("founded the cluster"), "{printed}");

    // Following the advice in the error message fixes the problem.
    std::fs::write(&file, text)?;
    for name in [first, second] {
        if !ended.contains(&name) && !cluster.has_ended(name)? {
            cluster.kill(name)?;
        }
    }
    for name in [first, second, "control-plane-3"] {
        cluster.start(name)?;
    }
    cluster.control_plane_ready(Duration::from_secs(60)).await?;
    let initial = nodes(&cluster).await?;
    ensure!(initial.len() == 3, "{initial:?}");
    cluster.pass()
}

/// First swaps two volumes. Then clones a machine with its volume, name and advertised address.
#[tokio::test(flavor = "multi_thread")]
async fn a_swapped_volume_and_a_cloned_node_are_refused() -> Result<()> {
    let mut cluster = Cluster::builder().relays(1).start().await?;
    let nodes = ["control-plane-2", "control-plane-3"];
    let [second, third] = nodes.map(|name| cluster.layout.data(name));
    let aside = cluster.layout.root.join("aside");
    let swap = || -> Result<()> {
        std::fs::rename(&second, &aside)?;
        std::fs::rename(&third, &second)?;
        std::fs::rename(&aside, &third)?;
        Ok(())
    };
    for name in nodes {
        cluster.terminate(name, Duration::from_secs(30)).await?;
    }
    swap()?;
    for (name, owner) in [(nodes[0], nodes[1]), (nodes[1], nodes[0])] {
        let from = cluster.log_length(name);
        cluster.start(name)?;
        let printed = cluster.ended(name, from, Duration::from_secs(30)).await?;
        ensure!(printed.contains(&format!("the volume of {owner}")), "{printed}");
    }
    swap()?;

    let elsewhere = tempfile::tempdir()?;
    let mut copy = cluster.layout.clone();
    copy.root = elsewhere.path().to_owned();
    for folder in ["config", "data", "log"] {
        std::fs::create_dir(copy.root.join(folder))?;
    }
    for (from, to) in [(cluster.layout.root.join("pki"), copy.root.clone()), (third, copy.root.join("data"))] {
        tools::run(Command::new("cp").arg("-a").arg(from).arg(to))?;
    }
    for name in nodes {
        cluster.start(name)?;
    }
    cluster.control_plane_ready(Duration::from_secs(60)).await?;
    let twin = &mut copy.control_planes[2];
    twin.advertise = Some(twin.reached_at());
    twin.listen = ports::free()?;
    twin.metrics = ports::free()?;
    let twin = copy.control_planes[2].clone();
    std::fs::write(copy.config(&twin.name), copy.control_plane_yaml(&twin))?;
    let mut child = copy.spec(&twin.name)?.spawn(Lifetime::WithParent)?;
    let ended = wait::until("the copy ended", Duration::from_secs(30), || {
        let ended = child.try_wait();
        async move { ended?.context("it runs") }
    })
    .await;
    if ended.is_err() {
        child.kill()?;
        let _reaped = child.wait()?;
    }
    let printed = std::fs::read_to_string(copy.log(&twin.name))?;
    ensure!(!ended?.success(), "{printed}");
    // The original may have received more log entries by now. The clone is then refused as out of
    // date instead.
    let reasons = ["another process runs as node", "the volume forgot log entries"];
    ensure!(reasons.iter().any(|why| printed.contains(why)), "{printed}");

    // With an empty volume the clone is a new node, which would take over the replicas of the
    // running node of the same name.
    std::fs::remove_dir_all(copy.data(&twin.name))?;
    let mut child = copy.spec(&twin.name)?.spawn(Lifetime::WithParent)?;
    let refused = wait::until("the namesake is refused", Duration::from_secs(30), || async {
        let printed = std::fs::read_to_string(copy.log(&twin.name))?;
        ensure!(printed.contains("with a volume of its own"), "{printed}");
        Ok(())
    })
    .await;
    child.kill()?;
    let _reaped = child.wait()?;
    refused?;
    cluster.control_plane_ready(Duration::from_secs(30)).await?;
    mail_flows(&cluster).await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_and_nodes_without_the_right_certificate_are_refused() -> Result<()> {
    let cluster = Cluster::builder().relays(1).start().await?;
    let elsewhere = tempfile::tempdir()?;
    let mut other = Cluster::builder().name("other").layout(elsewhere.path())?;
    other.write()?;
    // The admin of another cluster is refused.
    other.control_planes.clone_from(&cluster.layout.control_planes);
    let output = other.admin().args(["cluster", "status"]).output()?;
    let printed = String::from_utf8_lossy(&output.stderr).into_owned();
    println!("other cluster's admin: {}", printed.trim());
    ensure!(!output.status.success(), "a stranger was answered");
    // A relay of this cluster may not do what only an admin may.
    let file = cluster.layout.root.join("config").join("policy.yaml");
    let output = cluster.layout.cli_as("relay-node-1").args(["policy", "apply", "-f"]).arg(&file).output()?;
    let printed = String::from_utf8_lossy(&output.stderr).into_owned();
    println!("a relay as admin: {}", printed.trim());
    ensure!(!output.status.success(), "a relay applied a policy");
    cluster.layout.issue("viewer", "viewer")?;
    let output = cluster.layout.cli_as("viewer").args(["policy", "apply", "-f"]).arg(&file).output()?;
    ensure!(!output.status.success(), "a viewer applied a policy");
    let output = cluster.layout.cli_as("viewer").args(["cluster", "status"]).output()?;
    ensure!(output.status.success(), "a viewer may look: {}", String::from_utf8_lossy(&output.stderr));
    // A client without a certificate is refused.
    let script = format!(
        "printf 'PRI * HTTP/2.0\\r\\n\\r\\nSM\\r\\n\\r\\n' | timeout 5 openssl s_client -alpn h2 \
         -quiet -connect {} 2>&1",
        cluster.layout.control_planes[0].listen
    );
    let output = Command::new("bash").arg("-c").arg(script).output()?;
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    ensure!(printed.contains("alert"), "no certificate, no alert: {printed}");
    // A node of the other cluster cannot join here.
    let node = other.control_planes[1].clone();
    let listen = sealane_tests::ports::free()?;
    let text = other.control_plane_yaml(&node).replace(&node.listen.to_string(), &listen.to_string());
    std::fs::write(other.config(&node.name), text)?;
    let mut child = other.spec(&node.name)?.spawn(Lifetime::WithParent)?;
    tokio::time::sleep(Duration::from_secs(4)).await;
    let known = nodes(&cluster).await?;
    child.kill()?;
    let _reaped = child.wait()?;
    ensure!(known.len() == 3, "a stranger joined: {known:?}");
    mail_flows(&cluster).await?;
    cluster.pass()
}
