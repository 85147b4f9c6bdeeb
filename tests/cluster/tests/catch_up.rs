//! Checks that a node which was away or full catches up, and then counts as a replica again.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::{Cluster, http_ok};
use sealane_tests::ledger::Ledger;
use sealane_tests::load::{self, Load};
use sealane_tests::sink::{Action, Rule, Stage};
use sealane_tests::wait;

const STEP_TIMEOUT: Duration = Duration::from_secs(90);
/// The number of messages sent before the node stops, and again while it is down.
const MESSAGES: usize = 100;

/// Returns a numeric field of the only shard, from `cluster status`.
async fn shard_field(cluster: &Cluster, name: &str) -> Result<u64> {
    let status = cluster.admin_json(&["cluster", "status"]).await?;
    let shard_field = status["groups"][1][name].as_u64();
    shard_field.with_context(|| format!("no {name} in {status}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_comes_back_keeps_its_bodies_and_delivers_them() -> Result<()> {
    let builder = Cluster::builder().relays(1).delays("[2s]").settings(|s| {
        s.shards = 1;
        for n in 1..=3 {
            let short_log = "raft: { keepEntries: 16 }\n".to_owned();
            s.control_lines.insert(format!("control-plane-{n}"), short_log);
        }
    });
    let mut cluster = builder.start().await?;
    cluster.sink.script().add(Rule {
        stage: Stage::Mail,
        containing: String::new(),
        act: Action::Reply("451 4.3.0 not now".to_owned()),
        times: None,
    });
    let ledger = Arc::new(Ledger::default());
    let targets = cluster.all_targets();
    let mail = || Load::new(targets.clone(), 4).messages(MESSAGES);
    load::run(mail(), &ledger).await;

    // The placement prefers this leader, so it leads again when it is back.
    let (away, _) = cluster.leader_and_follower(1).await?;
    cluster.terminate(&away, STEP_TIMEOUT).await?;
    let left_at = shard_field(&cluster, "appliedIndex").await?;
    load::run(mail(), &ledger).await;
    wait::until("a log without what the node lacks", STEP_TIMEOUT, || async {
        let purged = shard_field(&cluster, "purgedIndex").await?;
        ensure!(purged > left_at + MESSAGES as u64 / 2, "purged up to {purged}");
        Ok(())
    })
    .await?;
    let from = cluster.log_length(&away);
    cluster.start(&away)?;
    let kept: usize = wait::until("a snapshot of the shard", STEP_TIMEOUT, || async {
        let log = cluster.log_since(&away, from);
        let line = log.lines().find(|line| line.contains("snapshot installed group=1 "));
        let kept = line.and_then(|line| line.split_once("kept_bodies="));
        Ok(kept.context("none yet")?.1.parse()?)
    })
    .await?;
    ensure!(kept == MESSAGES, "{kept} bodies were kept");

    wait::until("the node leads again", STEP_TIMEOUT, || async {
        let (leader, _) = cluster.leader_and_follower(1).await?;
        ensure!(leader == away, "{leader} leads");
        Ok(())
    })
    .await?;
    // A new relay node has no bodies of its own, and must fetch them.
    cluster.terminate("relay-node-1", STEP_TIMEOUT).await?;
    cluster.sink.script().clear();
    cluster.start("relay-node-1")?;
    let verdict = ledger.settle(cluster.sink.store(), STEP_TIMEOUT).await?;
    verdict.holds()?;
    ensure!(verdict.accepted == 2 * MESSAGES, "{verdict}");
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_crashed_counts_as_a_replica_again() -> Result<()> {
    let builder = Cluster::builder().relays(1).short_logs();
    let mut cluster = builder.settings(|s| s.shards = 1).start().await?;
    let ledger = Arc::new(Ledger::default());
    let targets = cluster.all_targets();
    let mail = |count| Load::new(targets.clone(), 4).messages(count);
    load::run(mail(2 * MESSAGES), &ledger).await;
    cluster.drained(STEP_TIMEOUT).await?;
    ensure!(shard_field(&cluster, "purgedIndex").await? > 100);

    // The next leader never learns the progress of the dead one, and stops waiting for it. Its log
    // grows too little for a snapshot.
    let (crashed, _) = cluster.leader_and_follower(1).await?;
    cluster.kill(&crashed)?;
    let leader = wait::until("a leader that has given up", STEP_TIMEOUT, || async {
        let (leader, _) = cluster.leader_and_follower(1).await?;
        ensure!(cluster.log(&leader).contains("only within the limits group=1 "));
        Ok(leader)
    })
    .await?;
    cluster.start(&crashed)?;
    cluster.control_plane_ready(STEP_TIMEOUT).await?;

    let mut names = (1..=3).map(|n| format!("control-plane-{n}"));
    let other = names.find(|name| *name != crashed && *name != leader);
    let other = other.context("no third node")?;
    cluster.terminate(&other, STEP_TIMEOUT).await?;
    load::run(mail(20).once(), &ledger).await;
    let verdict = ledger.settle(cluster.sink.store(), STEP_TIMEOUT).await?;
    verdict.holds()?;
    ensure!(verdict.accepted == 2 * MESSAGES + 20, "{verdict}");
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_follower_stays_up_is_reported_and_catches_up_when_it_has_room() -> Result<()> {
    let builder = Cluster::builder().relays(1).disks().settings(|s| {
        s.shards = 1;
        for n in 1..=3 {
            let no_ballast = "diskBallast: 0\n".to_owned();
            s.control_lines.insert(format!("control-plane-{n}"), no_ballast);
        }
    });
    let mut cluster = builder.start().await?;
    let ledger = Arc::new(Ledger::default());
    let full = wait::until("the preferred leader leads", STEP_TIMEOUT, || async {
        let nodes = cluster.admin_json(&["cluster", "status"]).await?;
        let shard = &nodes["groups"][1];
        ensure!(shard["leader"] == shard["wanted"][0], "{shard}");
        Ok(cluster.leader_and_follower(1).await?.1)
    })
    .await?;
    cluster.disk(&full)?.command(&format!("space {}", 16 << 20))?;
    let probes = cluster.layout.metrics(&full).context("no metrics")?;
    wait::until("the follower is reported", STEP_TIMEOUT, || async {
        let status = cluster.admin_json(&["cluster", "status"]).await?;
        ensure!(status["groups"][1]["replicas"].to_string().contains("no-space"), "{status}");
        ensure!(status["toleratedFailures"] == 0, "{status}");
        ensure!(http_ok(probes, "/readyz").await.is_err(), "it is ready");
        Ok(())
    })
    .await?;

    // This is twice as much as the follower has room for.
    let large = Load::new(cluster.all_targets(), 4).size(500_000..=500_000);
    load::run(large.messages(70), &ledger).await;
    cluster.drained(STEP_TIMEOUT).await?;
    cluster.all_alive()?;

    cluster.disk(&full)?.command("space unlimited")?;
    cluster.wait_in_sync(STEP_TIMEOUT).await?;
    let (leader, follower) = cluster.leader_and_follower(1).await?;
    let other = if leader == full { follower } else { leader };
    cluster.terminate(&other, STEP_TIMEOUT).await?;
    load::run(Load::new(cluster.all_targets(), 4).messages(20), &ledger).await;
    let verdict = ledger.settle(cluster.sink.store(), STEP_TIMEOUT).await?;
    verdict.holds()?;
    ensure!(verdict.accepted == 90, "{verdict}");
    cluster.pass()
}
