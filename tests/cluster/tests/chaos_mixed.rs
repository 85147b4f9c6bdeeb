//! Short runs of `make chaos`: random faults of processes, disks, the network and the next hop,
//! under load.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::chaos::{
    self, certified,
    mixed::{self, Plan},
};
use sealane_tests::cluster::{Cluster, http_ok};
use sealane_tests::links::LinkFault;
use sealane_tests::wait;

#[tokio::test(flavor = "multi_thread")]
async fn random_faults_of_disks_and_links_lose_nothing() -> Result<()> {
    let plan = Plan {
        seed: chaos::suite_seed()?,
        time: Duration::from_secs(25),
        backlog: 1000,
        replicas: 3,
        only: Vec::new(),
    };
    Box::pin(mixed::run(&plan)).await?.hold()
}

/// Two of five nodes are killed, partitioned or replaced at the same time.
#[tokio::test(flavor = "multi_thread")]
async fn with_five_replicas_two_nodes_may_go_at_once() -> Result<()> {
    let plan = Plan {
        seed: chaos::suite_seed()?,
        time: Duration::from_secs(20),
        backlog: 100,
        replicas: 5,
        only: ["KillNode", "CutOff", "Replace"].map(str::to_owned).into(),
    };
    Box::pin(mixed::run(&plan)).await?.hold()
}

/// Recipients accept, refuse, do both at once, or never answer, while nodes are killed.
#[tokio::test(flavor = "multi_thread")]
async fn certified_mail_loses_no_evidence_and_none_contradicts_another() -> Result<()> {
    let plan = certified::Plan { seed: chaos::suite_seed()?, time: Duration::from_secs(30), only: Vec::new() };
    Box::pin(certified::run(&plan)).await
}

/// Clients of the API retry and a webhook fails, while a node or a relay is killed.
#[tokio::test(flavor = "multi_thread")]
async fn api_requests_are_accepted_once_and_events_and_statements_equal_the_ledger() -> Result<()> {
    let plan = mixed::api::Plan {
        seed: chaos::suite_seed()?,
        time: Duration::from_secs(8),
        only: ["KillNode", "KillRelay"].map(str::to_owned).into(),
    };
    Box::pin(mixed::api::run(&plan)).await
}

/// With pre-vote, a partitioned follower keeps its last known leader and does not raise its term.
#[tokio::test(flavor = "multi_thread")]
async fn a_partitioned_follower_is_not_ready_and_deposes_no_leader() -> Result<()> {
    const STEP_TIMEOUT: Duration = Duration::from_secs(60);
    // With two groups and three nodes, at least one node leads no group.
    let mut cluster =
        Cluster::builder().alone().relays(1).settings(|settings| settings.shards = 1).links().start().await?;
    let names: Vec<String> = { cluster.layout.control_planes.iter().map(|node| node.name.clone()).collect() };
    let leaders = [cluster.leader_and_follower(0).await?.0, cluster.leader_and_follower(1).await?.0];
    let follower = names.iter().find(|name| !leaders.contains(name)).context("a node that leads nothing")?.clone();
    let metrics = cluster.layout.metrics(&follower).context("metrics")?;
    cluster.ready(&follower, STEP_TIMEOUT).await?;
    let terms = chaos::terms(&cluster).await?;
    let links = cluster.links.as_ref().context("links")?;
    for other in names.iter().filter(|name| **name != follower) {
        links.set(&follower, other, LinkFault::Cut);
        links.set(other, &follower, LinkFault::Cut);
    }
    wait::until("it says that it is not ready", STEP_TIMEOUT, || async {
        let message = http_ok(metrics, "/readyz").await.err();
        let message = message.context("it says that it is")?.to_string();
        ensure!(message.contains(" 503 "), "{message}");
        Ok(())
    })
    .await?;
    // Long enough for several elections.
    tokio::time::sleep(Duration::from_secs(8)).await;
    cluster.links.as_ref().context("links")?.heal();
    cluster.ready(&follower, STEP_TIMEOUT).await?;
    let passed = chaos::terms(&cluster).await? - terms;
    // Without pre-vote, each group would gain about one term per second. Allow a few for unrelated
    // elections.
    ensure!(passed <= 5, "{passed} terms passed: whoever comes back disturbs those who are there");
    cluster.pass()
}
