//! Checks that a message is held after two relay nodes have died while delivering it. A graceful
//! shutdown does not count as a death.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::load::{self, ListenerKind};
use sealane_tests::policy::{PASSWORD, SUBMITTER};
use sealane_tests::sink::{Action, Rule, Stage};
use sealane_tests::{clocks, wait};
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Waits until the only recipient in the queue is in `state` after `attempts` attempts. Returns the
/// id of its message, and the recipient.
async fn recipient(cluster: &Cluster, state: &str, attempts: u64) -> Result<(String, Value)> {
    let what = format!("{state} after {attempts} attempts");
    wait::until(&what, TIMEOUT, || async {
        let list = cluster.admin_json(&["queue", "list"]).await?;
        let message = &list["messages"][0];
        let recipient = &message["recipients"][0];
        let reached = recipient["state"] == state && recipient["attempts"] == attempts;
        ensure!(reached, "{list}");
        let id = message["id"].as_str().context("id")?;
        Ok((id.to_owned(), recipient.clone()))
    })
    .await
}

/// Waits for attempt number `attempt`, checks the count of relay deaths, and returns the lease
/// holder.
async fn holder(cluster: &Cluster, attempt: u64, deaths: u64) -> Result<String> {
    let (_, recipient) = recipient(cluster, "leased", attempt).await?;
    ensure!(recipient["deadRelays"] == deaths, "{recipient}");
    let holder = recipient["leaseHolder"].as_str().context("leaseHolder")?;
    // The relay node has the lease for certain once it talks to the sink.
    wait::until("a connection to the sink", TIMEOUT, || async {
        let connections = cluster.sink.traffic().connections().len();
        ensure!(connections as u64 >= attempt, "{connections} so far");
        Ok(())
    })
    .await?;
    Ok(holder.to_owned())
}

async fn doctor(cluster: &Cluster) -> Result<String> {
    let report = cluster.admin_json(&["doctor", "--no-dns"]).await?;
    Ok(report.to_string())
}

/// Submits a message whose attempts hang at the next hop.
async fn send_to_slow_sink(cluster: &Cluster) -> Result<()> {
    cluster.sink.script().add(Rule {
        stage: Stage::Rcpt,
        containing: String::new(),
        act: Action::Delay(Duration::from_secs(600)),
        times: None,
    });
    let target = cluster.targets(ListenerKind::Submission)[0];
    let mut client = load::connect(target, SUBMITTER, PASSWORD).await?;
    let to = ["you@remote.example".to_owned()];
    let content = b"Subject: suspect\r\n\r\ntext\r\n";
    let reply = client.transaction("me@client.example", &to, content).await?;
    ensure!(reply.code == 250, "{reply}");
    client.quit().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_is_held_after_two_relay_deaths_until_it_is_released() -> Result<()> {
    let builder = Cluster::builder().control_planes(1).relays(2);
    let builder = builder.settings(|settings| "1s".clone_into(&mut settings.drain));
    let mut cluster = builder.start().await?;
    send_to_slow_sink(&cluster).await?;

    // The drain timeout cuts the attempt off, and its lease expires.
    let stopped = holder(&cluster, 1, 0).await?;
    cluster.terminate(&stopped, TIMEOUT).await?;
    cluster.start(&stopped)?;
    // One dead relay node comes back as a new process, the other does not come back.
    let first = holder(&cluster, 2, 0).await?;
    cluster.kill(&first)?;
    cluster.start(&first)?;
    let second = holder(&cluster, 3, 1).await?;
    cluster.kill(&second)?;

    let (id, held) = recipient(&cluster, "held", 3).await?;
    let reason = format!("held because 2 relay nodes died while delivering it (last: {second})");
    ensure!(held["reason"] == reason.as_str(), "{held}");
    let report = doctor(&cluster).await?;
    ensure!(report.contains(&id) && report.contains(&reason), "{report}");

    cluster.admin_json(&["queue", "release", &id]).await?;
    let third = holder(&cluster, 4, 0).await?;
    let report = doctor(&cluster).await?;
    ensure!(!report.contains("held mail"), "{report}");

    // The release reset the count, so one more death does not hold the message.
    cluster.sink.script().clear();
    cluster.kill(&third)?;
    cluster.start(&third)?;
    cluster.start(&second)?;
    cluster.drained(TIMEOUT).await?;
    let delivered = cluster.sink.store().count()?;
    ensure!(delivered == 1, "delivered {delivered} times");
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_outlives_two_deaths_of_the_only_relay_in_a_cluster_that_heals() -> Result<()> {
    let builder = Cluster::builder().control_planes(1).relays(1).settings(|settings| {
        settings.clocks = true;
        settings.control_lines.insert("control-plane-1".to_owned(), "healing: true\n".to_owned());
    });
    let mut cluster = builder.start().await?;
    send_to_slow_sink(&cluster).await?;
    for attempt in 1..=2 {
        let relay = holder(&cluster, attempt, attempt - 1).await?;
        cluster.kill(&relay)?;
        cluster.start(&relay)?;
    }
    recipient(&cluster, "deferred", 2).await?;
    cluster.sink.script().clear();
    clocks::set(&cluster.layout.clock("control-plane-1"), 60)?;
    cluster.drained(TIMEOUT).await?;
    ensure!(cluster.sink.store().count()? == 1);
    cluster.pass()
}
