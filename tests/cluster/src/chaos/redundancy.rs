//! INV-13: after the faults every replica is in sync again, and any one node may then stop. Some
//! defects of recovery need purged logs, so this module also ages the cluster before the faults.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::cluster::{Cluster, number};
use crate::ledger::Ledger;
use crate::load::{self, ListenerKind, Load};
use crate::sink::now_ms;
use crate::{policy, wait};

/// The time from the end of a fault within which every replica must be in sync.
pub(super) const IN_SYNC_TIMEOUT: Duration = Duration::from_secs(120);
/// The timeout for each other step.
const STEP_TIMEOUT: Duration = Duration::from_secs(120);
/// The minimum length of the outage that ages a cluster. It exceeds the time for which a leader
/// keeps its log for a replica that makes no progress.
const OUTAGE: Duration = Duration::from_secs(12);
/// A submitter with `deduplicate`, whose recipients determine the shard. Other mail would avoid a
/// shard that cannot commit.
const SUBMITTER: &str = "every-shard";

/// Ages a cluster with [short logs](crate::cluster::Builder::short_logs). Afterwards each of `nodes`
/// has made a checkpoint, every shard has purged its log, and one node has installed snapshots.
pub(super) async fn age(cluster: &mut Cluster, nodes: &[String], ledger: &Arc<Ledger>) -> Result<()> {
    let began = Instant::now();
    apply_submitter(cluster, &["--wait"]).await?;
    let kept = cluster.layout.settings.keep_entries.context("short logs")?;
    let load = load::start(to_every_shard(cluster), ledger);
    wait::until("purged logs", STEP_TIMEOUT, || async {
        let purged = shard_indexes(cluster, "purgedIndex").await?;
        ensure!(purged.values().all(|index| *index > kept), "{purged:?}");
        Ok(())
    })
    .await?;
    tokio::time::timeout(STEP_TIMEOUT, load.stop()).await?;

    for name in nodes {
        // A clean shutdown makes a checkpoint of the whole WAL, and removes it.
        cluster.terminate(name, STEP_TIMEOUT).await?;
        let wal = cluster.layout.data(name).join("db/wal");
        ensure!(!wal.exists(), "{name} made no checkpoint");
        start_and_sync(cluster, name).await?;
    }

    // The run's own load favours a few shards. The node thus returns to shards of both kinds: those
    // whose log it can still follow, and those that must send a snapshot.
    let (leader, _) = cluster.leader_and_follower(1).await?;
    cluster.kill(&leader)?;
    let ends = shard_indexes(cluster, "lastLogIndex").await?;
    tokio::time::sleep(OUTAGE).await;
    wait::until("a purge during the outage", STEP_TIMEOUT, || async {
        let purged = shard_indexes(cluster, "purgedIndex").await?;
        let passed = ends.iter().any(|(shard, end)| purged.get(shard) > Some(end));
        ensure!(passed, "purged up to {purged:?}, and not beyond {ends:?}");
        Ok(())
    })
    .await?;
    let from = cluster.log_length(&leader);
    start_and_sync(cluster, &leader).await?;
    let snapshots = cluster.log_since(&leader, from).matches("snapshot installed").count();
    ensure!(snapshots > 0, "{leader} caught up without a snapshot");
    println!("aged in {:.1?}: {leader} installed {snapshots} snapshots", began.elapsed());
    Ok(())
}

/// Stops each of the `nodes` of an [aged](age) cluster in turn. Every group must commit meanwhile,
/// which shows that the other replicas count, whatever the cluster reports about them.
pub(super) async fn stop_each_node(cluster: &mut Cluster, nodes: &[String], ledger: &Arc<Ledger>) -> Result<()> {
    // Reading all mail that has arrived so far can take longer than a step may.
    ledger.judge(cluster.sink.store())?;
    let began = Instant::now();
    cluster.wait_in_sync(IN_SYNC_TIMEOUT).await?;
    for name in nodes {
        cluster.terminate(name, STEP_TIMEOUT).await?;
        let committed = every_group_commits(cluster, ledger).await;
        committed.with_context(|| format!("INV-13: without {name}"))?;
        start_and_sync(cluster, name).await?;
    }
    println!("every group committed without each of {nodes:?}, in {:.1?}", began.elapsed());
    Ok(())
}

async fn start_and_sync(cluster: &mut Cluster, name: &str) -> Result<()> {
    cluster.start(name)?;
    cluster.ready(name, IN_SYNC_TIMEOUT).await?;
    cluster.wait_in_sync(IN_SYNC_TIMEOUT).await
}

/// Waits until group 0 has taken a policy, and new mail has reached the next hop through each shard.
async fn every_group_commits(cluster: &Cluster, ledger: &Arc<Ledger>) -> Result<()> {
    let since_ms = now_ms();
    let load = load::start(to_every_shard(cluster), ledger);
    apply_submitter(cluster, &[]).await?;
    let all: BTreeSet<u32> = (1..=cluster.layout.settings.shards).collect();
    wait::until("mail through every shard", STEP_TIMEOUT, || async {
        let shards = ledger.shards_since(cluster.sink.store(), since_ms)?;
        ensure!(shards == all, "only through {shards:?}");
        Ok(())
    })
    .await?;
    Ok(tokio::time::timeout(STEP_TIMEOUT, load.stop()).await?)
}

fn to_every_shard(cluster: &Cluster) -> Load {
    Load { user: SUBMITTER.to_owned(), ..Load::new(cluster.targets(ListenerKind::Submission), 4) }
}

/// Applies the document of [`SUBMITTER`], with a new sender each time, so that group 0 must commit.
async fn apply_submitter(cluster: &Cluster, options: &[&str]) -> Result<()> {
    let password = policy::PASSWORD;
    let token = load::token();
    let document = format!(
        "kind: Submitter\nname: {SUBMITTER}\npassword: {password}\ndeduplicate: true\n\
         senders: [load@client.example, {token}@client.example]\n"
    );
    let file = cluster.layout.config(SUBMITTER);
    fs::write(&file, document)?;
    let file = file.to_str().context("the path of the policy")?;
    let apply = [&["policy", "apply", "-f", file][..], options].concat();
    wait::until("a commit in group 0", STEP_TIMEOUT, || cluster.admin_json(&apply)).await?;
    Ok(())
}

/// Returns a log index of each shard, from that `field` of `cluster status`.
async fn shard_indexes(cluster: &Cluster, field: &str) -> Result<BTreeMap<u64, u64>> {
    let status = cluster.admin_json(&["cluster", "status"]).await?;
    let groups = status.get("groups").and_then(Value::as_array);
    let indexes = groups.context("groups")?.iter().map(|group| (number(group, "group"), number(group, field)));
    Ok(indexes.filter(|(group, _)| *group != 0).collect())
}
