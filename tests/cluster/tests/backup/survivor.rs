//! Checks that `control-plane force-new-cluster` continues a cluster that has lost two of its three
//! nodes, and that these do no harm when they return together.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::ledger::Ledger;
use sealane_tests::links::LinkFault;
use sealane_tests::policy::SERVED;
use sealane_tests::sink::Sink;
use sealane_tests::{membership, wait};
use serde_json::Value;

use super::salvage::{control_plane, fails, files};
use super::{cli, is, offer, recipients, sink, text, waiting};

/// The last node, so that relays and the CLI have the addresses of the lost ones first.
const SURVIVOR: &str = "control-plane-3";
const LOST: [&str; 2] = ["control-plane-1", "control-plane-2"];
const RELAY: &str = "relay-node-1";
const COMMAND: &str = "force-new-cluster";
const TIMEOUT: Duration = Duration::from_secs(60);

/// Sends a message to `local` as soon as the relay takes mail.
async fn send(cluster: &Cluster, ledger: &Ledger, local: &str) -> Result<()> {
    wait::until("a 250", TIMEOUT, || async { offer(cluster, ledger, &[local], 2000).await }).await
}

/// Verifies the trace, inclusion proof and history of the message that `local` has received. Returns
/// the checkpoint of the proof, once that is cosigned.
async fn prove(cluster: &Cluster, sink: &Sink, local: &str) -> Result<String> {
    let folder = tempfile::tempdir()?;
    let [letter, keys, proof] = ["letter", "keys", "proof"].map(|name| folder.path().join(name));
    let verify = ["trace", "verify", text(&letter), "--keys", text(&keys)];
    let in_log = [&verify[..], &["--proof", text(&proof), "--cosigned", "1"]].concat();
    wait::until("a proof that verifies", TIMEOUT, || async {
        let arrived = sink.store().list()?.into_iter().find(|m| m.envelope.recipients == [format!("{local}@{SERVED}")]);
        fs::write(&letter, arrived.context("not delivered")?.bytes()?)?;
        fs::write(&keys, cli(&cluster.layout, &["trace", "keys"]).await?.stdout)?;
        let trace = cluster.admin_json(&verify).await?;
        let id = trace["hops"][0]["id"].as_str().context("id")?;
        let shown = cluster.admin_json(&["trace", "show", id]).await?;
        let checkpoint = shown["log"]["checkpoint"].as_str().context("no proof")?;
        fs::write(&proof, shown.to_string())?;
        cluster.admin_json(&in_log).await?;
        let history = cluster.admin_json(&["message", "show", id]).await?;
        ensure!(history.to_string().contains("delivered"), "{history}");
        Ok(checkpoint.to_owned())
    })
    .await
}

/// Waits until the process `name` has logged `line` after the offset `from`.
async fn logs(cluster: &Cluster, name: &str, from: u64, line: &str) -> Result<()> {
    wait::until(line, TIMEOUT, || async {
        ensure!(cluster.log_since(name, from).contains(line), "{name}");
        Ok(())
    })
    .await
}

/// Waits until the CLI talks to the new incarnation, and the relay uses the policy of that.
async fn all_follow(cluster: &Cluster, old: &Value) -> Result<()> {
    wait::until("the survivor's policy on the relay", TIMEOUT, || async {
        let status = cluster.admin_json(&["cluster", "status"]).await?;
        ensure!(status["clusterId"] != old["clusterId"], "{status}");
        let list = cluster.admin_json(&["node", "list"]).await?;
        let relay =
            list["nodes"].as_array().context("nodes")?.iter().find(|n| n["name"] == RELAY).context("no relay")?;
        ensure!(relay["policyRevision"] == old["policyRevision"], "{list}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_survivor_continues_the_cluster_although_both_old_nodes_return() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let sink = sink(folder.path()).await?;
    let builder = Cluster::builder().relays(1).links().settings(|s| {
        s.shards = 2;
        s.encryption = true;
        s.control_lines.insert(SURVIVOR.into(), "diskBallast: 0\n".into());
    });
    let mut cluster = builder.next_hop(sink.address()).start().await?;
    let ledger = Ledger::default();
    logs(&cluster, RELAY, 0, "traces are signed").await?;
    send(&cluster, &ledger, "before").await?;
    send(&cluster, &ledger, "deferred").await?;
    let old_checkpoint = prove(&cluster, &sink, "before").await?;
    let old_log = old_checkpoint.lines().next().context("origin")?;
    let old = cluster.admin_json(&["cluster", "status"]).await?;

    // The survivor misses a revision of the policy that the relay has.
    let force = [COMMAND, "--hold", "recovered", "--yes"];
    fails(&cluster, SURVIVOR, &force, "another process holds the lock")?;
    cluster.kill(SURVIVOR)?;
    let before = files(&cluster.layout.data(SURVIVOR))?;
    fails(&cluster, SURVIVOR, &force, "still running")?;
    let from = cluster.log_length(RELAY);
    let missed = "kind: Destination\nname: missed.example\n";
    wait::until("a new policy", TIMEOUT, || cluster.apply_policy(missed)).await?;
    logs(&cluster, RELAY, from, "policy in force").await?;
    LOST.iter().try_for_each(|name| cluster.kill(name))?;

    fails(&cluster, SURVIVOR, &[COMMAND], "again with --yes")?;
    ensure!(files(&cluster.layout.data(SURVIVOR))? == before, "changed");
    let output = control_plane(&cluster, SURVIVOR, &force)?;
    ensure!(output.status.success(), "{output:?}");
    println!("{}", String::from_utf8_lossy(&output.stdout));
    cluster.start(SURVIVOR)?;
    cluster.ready(SURVIVOR, TIMEOUT).await?;
    all_follow(&cluster, &old).await?;
    send(&cluster, &ledger, "alone").await?;
    wait::until("the held message", TIMEOUT, || async {
        let queued = waiting(&cluster).await?;
        let is_held = matches!(&queued[..], [m] if recipients(m).all(|r| is(r, "held")));
        ensure!(is_held, "{queued:?}");
        Ok(())
    })
    .await?;
    sink.script().clear();
    cluster.admin_json(&["queue", "release", "--all"]).await?;

    // The old nodes reach each other, the relay and the CLI, but not the survivor. Their queue still
    // has the deferred message, which would arrive twice if the relay served them.
    let links = cluster.links.as_ref().context("links")?;
    for name in LOST {
        links.set(name, SURVIVOR, LinkFault::Cut);
        links.set(SURVIVOR, name, LinkFault::Cut);
    }
    LOST.iter().try_for_each(|name| cluster.start(name))?;
    for name in LOST {
        cluster.ready(name, TIMEOUT).await?;
    }
    send(&cluster, &ledger, "split").await?;
    let checkpoint = prove(&cluster, &sink, "split").await?;
    ensure!(checkpoint.starts_with(&format!("{old_log}/2.")), "{checkpoint}");
    ensure!(!checkpoint.contains(&format!("{old_log} ")), "{checkpoint}");
    let verdict = ledger.settle(sink.store(), TIMEOUT).await?;
    verdict.holds()?;
    ensure!(sink.store().count()? == 4, "{verdict}");

    cluster.terminate(RELAY, TIMEOUT).await?;
    let from = cluster.log_length(RELAY);
    cluster.start(RELAY)?;
    logs(&cluster, RELAY, from, "following this incarnation").await?;
    all_follow(&cluster, &old).await?;
    send(&cluster, &ledger, "restarted").await?;

    // They stop for good when they meet the survivor, and their machines join as new nodes.
    cluster.links.as_ref().context("links")?.heal();
    for name in LOST {
        logs(&cluster, name, 0, "was continued without this node").await?;
        cluster.terminate(name, TIMEOUT).await?;
        fails(&cluster, name, &[], "SUPERSEDED")?;
        fs::remove_dir_all(cluster.layout.data(name))?;
        cluster.start(name)?;
    }
    for name in LOST {
        membership::joined(&cluster, name, "active").await?;
    }
    cluster.control_plane_ready(TIMEOUT).await?;
    cluster.wait_in_sync(TIMEOUT).await?;

    // The new nodes have everything.
    cluster.terminate(SURVIVOR, TIMEOUT).await?;
    send(&cluster, &ledger, "after").await?;
    prove(&cluster, &sink, "before").await?;
    let history = cluster.admin_json(&["message", "list"]).await?.to_string();
    ensure!(history.contains("restarted@"), "{history}");
    let audit = cluster.admin_json(&["audit"]).await?;
    let records = audit["records"].as_array().context("records")?;
    for action in ["init", "cluster.force-new"] {
        ensure!(records.iter().any(|r| r["action"] == action), "{audit}");
    }
    cluster.drained(TIMEOUT).await?;
    cluster.pass()
}
