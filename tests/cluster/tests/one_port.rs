//! Checks that a whole cluster can be administered through one port of one node, with `sealane`
//! and with a plain gRPC client.

mod grpc;
mod laptop;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use laptop::{ENTRY, Laptop};
use sealane_tests::cluster::{Cluster, number};
use sealane_tests::load::{self, ListenerKind};
use sealane_tests::policy::{self, PASSWORD, SUBMITTER};
use sealane_tests::wait;
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_secs(120);
const SHARDS: u32 = 4;
/// Maximum number of queued messages in each shard.
const PER_SHARD: usize = 4;

async fn start(nodes: usize, relays: usize) -> Result<(Cluster, Laptop)> {
    let builder = Cluster::builder().control_planes(nodes).relays(relays);
    let builder = builder.settings(|settings| settings.shards = SHARDS);
    let mut cluster = builder.prepare().await?;
    let laptop = Laptop::prepare(&cluster.layout).await?;
    for name in cluster.layout.names() {
        cluster.start(&name)?;
    }
    cluster.control_plane_ready(TIMEOUT).await?;
    Ok((cluster, laptop))
}

fn items<'a>(value: &'a Value, key: &str) -> impl Iterator<Item = &'a Value> {
    value[key].as_array().into_iter().flatten()
}

fn ids(list: &Value) -> Vec<String> {
    let ids = items(list, "messages").filter_map(|message| message["id"].as_str());
    ids.map(str::to_owned).collect()
}

/// Returns the shard of a message, which is the first byte of its id in base 32.
fn shard_of(id: &str) -> Option<u64> {
    let digit = |n| "0123456789abcdefghjkmnpqrstvwxyz".find(id.get(n..=n)?);
    Some((digit(0)? << 3 | digit(1)? >> 2) as u64)
}

/// Queues held mail until every shard has some.
async fn fill_all_shards(cluster: &Cluster) -> Result<()> {
    let hold = "queue hold --destination remote.example --new --reason test";
    cluster.admin_json(&Vec::from_iter(hold.split(' '))).await?;
    let target = cluster.targets(ListenerKind::Submission)[0];
    wait::until("mail in every shard", TIMEOUT, || async {
        let mut client = load::connect(target, SUBMITTER, PASSWORD).await?;
        for _ in 0..SHARDS {
            let to = ["you@remote.example".to_owned()];
            let content = b"Message-ID: <one@client.example>\r\n\r\ntext\r\n";
            let reply = client.transaction("me@client.example", &to, content).await?;
            ensure!(reply.code == 250, "{reply}");
        }
        let list = cluster.admin_json(&["queue", "list"]).await?;
        // A relay stays with one leader for a while. Delete the surplus, so that the queue fits on
        // the first page of a list.
        let mut shards: BTreeMap<_, Vec<String>> = BTreeMap::new();
        for id in ids(&list) {
            shards.entry(shard_of(&id)).or_default().push(id);
        }
        let surplus: Vec<&str> =
            shards.values().flat_map(|ids| ids.iter().skip(PER_SHARD)).map(String::as_str).collect();
        if !surplus.is_empty() {
            let delete = [&["queue", "delete", "--yes"], &surplus[..]].concat();
            cluster.admin_json(&delete).await?;
        }
        ensure!(shards.len() == SHARDS as usize, "{shards:?}");
        Ok(())
    })
    .await
}

/// Spreads the replicas over all nodes. Returns the id of the leader of group 0, which is another
/// node than `ENTRY`, and the shards of which `ENTRY` has no replica.
async fn placement(cluster: &Cluster) -> Result<(u64, Vec<u64>)> {
    wait::until("a follower that lacks a shard", TIMEOUT, || async {
        let nodes = cluster.admin_json(&["node", "list"]).await?;
        if let Some(spare) = items(&nodes, "nodes").find(|node| node["state"] == "spare") {
            let name = spare["name"].as_str().context("name")?;
            cluster.admin_json(&["node", "add", name]).await?;
        }
        let active = items(&nodes, "nodes").filter(|node| node["state"] == "active");
        let is_complete = active.count() == cluster.layout.control_planes.len();
        ensure!(is_complete && nodes["settled"] == true, "{nodes}");
        let entry = items(&nodes, "nodes").find(|node| node["name"] == ENTRY);
        let id = &entry.context(ENTRY)?["id"];
        let status = cluster.admin_json(&["cluster", "status"]).await?;
        let leader = number(&status["groups"][0], "leader");
        let shards = items(&status, "groups").skip(1);
        let foreign = shards.filter(|group| items(group, "voters").all(|voter| voter != id));
        let foreign: Vec<u64> = foreign.map(|group| number(group, "group")).collect();
        ensure!(leader != 0 && *id != leader && !foreign.is_empty(), "{status}");
        Ok((leader, foreign))
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn one_port_serves_the_whole_cluster_with_the_callers_rights() -> Result<()> {
    let (mut cluster, laptop) = start(4, 1).await?;
    cluster.apply_policy(&policy::demo(cluster.sink.address(), "[1h]")).await?;
    let (leader, foreign_shards) = placement(&cluster).await?;
    fill_all_shards(&cluster).await?;
    let other = cluster.layout.control_planes[0].listen;
    let direct = laptop.run("alice", &format!("node list --control {other}")).await?;
    ensure!(direct.status.code() == Some(69), "{other} is reachable");

    let queued = ids(&laptop.sees_all("queue list").await?);
    let is_foreign = |id: &&String| shard_of(id) == foreign_shards.first().copied();
    let id = queued.iter().find(is_foreign).context("a foreign message")?;
    let summary = laptop.sees_all("queue summary").await?;
    ensure!(summary["waiting"] == queued.len(), "{summary}");
    for line in [
        "queue list --limit 3",
        &format!("queue show {id}"),
        &format!("message show {id}"),
        &format!("trace show {id}"),
        "message show one@client.example",
        "encryption status",
    ] {
        laptop.sees_all(line).await?;
    }
    // These differ from call to call, or with the node that answers.
    laptop.json("cluster status").await?;
    let nodes = laptop.json("node list").await?;
    let reachable = items(&nodes, "nodes").filter(|node| node["reachable"] == true);
    ensure!(reachable.count() == 4, "{nodes}");
    let doctor = laptop.run("alice", "doctor --no-dns").await?.stdout;
    let doctor = String::from_utf8(doctor)?;
    let is_content = doctor.contains("all 5 groups have a majority") && !doctor.contains("not reached");
    ensure!(is_content, "{doctor}");

    // A stream and a change, both in a shard that the node does not hold.
    let read = format!("queue body {id}");
    ensure!(laptop.text(&read).await? == "text\r\n");
    let held = laptop.json("queue hold --all --reason moving").await?;
    ensure!(items(&held, "changed").count() == queued.len(), "{held}");
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("backup").display().to_string();
    let create = format!("backup create --to {file}");
    for line in [&read, &create, "queue delete --all --yes"] {
        let output = laptop.run("victor", line).await?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        let is_refused = output.status.code() == Some(1) && stderr.contains("role viewer may not");
        ensure!(is_refused, "{line}: {}: {stderr}", output.status);
    }
    let backup = laptop.json(&create).await?;
    ensure!(backup["messages"] == queued.len(), "{backup}");

    grpc::check(&laptop, leader, &queued).await?;

    let audit = laptop.sees_all("audit").await?;
    let actions = |name: &str| -> BTreeSet<&str> {
        let by_name = |record: &&Value| record["actor"].as_str().is_some_and(|a| a.contains(name));
        let records = items(&audit, "records").filter(by_name);
        records.filter_map(|record| record["action"].as_str()).collect()
    };
    let expected = BTreeSet::from(["backup.export", "hold", "read", "release"]);
    ensure!(actions("/admin/alice").is_superset(&expected), "{audit}");
    ensure!(actions("/control/").is_disjoint(&expected), "{audit}");
    ensure!(actions("/viewer/").is_empty(), "{audit}");

    for node in cluster.layout.control_planes.clone() {
        if node.name != ENTRY {
            cluster.kill(&node.name)?;
        }
    }
    let list: Value = serde_json::from_slice(&laptop.run("victor", "queue list").await?.stdout)?;
    ensure!(list["missingShards"] == json!(foreign_shards), "{list}");
    ensure!(list["shardsMissing"] == json!(foreign_shards), "{list}");
    cluster.pass()?;

    let (target, laptop) = start(3, 0).await?;
    laptop.text(&format!("restore {file} --yes")).await?;
    ensure!(ids(&laptop.sees_all("queue list").await?) == queued);
    target.pass()
}
