//! Checks that a quota holds across relays, that the statement equals what the clients were told
//! also after a node has died, and that metrics name the submitter.

use std::fs;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::{Cluster, http_get, number};
use sealane_tests::load::{self, ListenerKind};
use sealane_tests::policy::{PASSWORD, SUBMITTER};
use sealane_tests::sink::{Action, Rule, Stage};
use sealane_tests::{tools, wait};
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(60);
const SHOP: &str = "shop";
/// The mail of `shop` is held, so it counts against the quota until the test removes it.
const POLICY: &str = "\
kind: Submitter
name: shop
password: demo-secret
senders: ['*']
quota: { messages: 3 }
---
kind: Flow
name: office
rules:
  - { name: look, listener: [submission], to: ['@held.example'], hold: look first }
";

/// Sends a message through the relay with this index, and fails unless it is accepted.
async fn send(cluster: &Cluster, relay: usize, user: &str, to: &[&str]) -> Result<()> {
    let target = cluster.targets(ListenerKind::Submission)[relay];
    let mut client = load::connect(target, user, PASSWORD).await?;
    let to: Vec<String> = to.iter().map(|to| (*to).to_owned()).collect();
    let content = b"Subject: books\r\n\r\ntext\r\n";
    let reply = client.transaction("app@shop.example", &to, content).await?;
    client.quit().await;
    ensure!(reply.code == 250, "{reply}");
    Ok(())
}

fn utc_day() -> Result<u64> {
    Ok(SystemTime::UNIX_EPOCH.elapsed()?.as_secs() / 86_400)
}

/// Returns the recipients of a submitter that were accepted, delivered, bounced and deleted since
/// `first_day`, and those that are waiting. The test may run over midnight.
async fn totals(cluster: &Cluster, first_day: u64, submitter: &str) -> Result<[u64; 5]> {
    let days = &["yesterday", "today"][usize::from(utc_day()? == first_day)..];
    let mut totals = [0; 5];
    for day in days {
        let statement = cluster.admin_json(&["statement", "--day", *day]).await?;
        ensure!(statement["balanced"] == true, "{statement}");
        let accounts = statement["accounts"].as_array().context("accounts")?;
        let account = accounts.iter().find(|a| a["submitter"] == submitter);
        let account = account.unwrap_or(&Value::Null);
        let flows = ["accepted", "delivered", "bounced", "deleted"];
        for (total, flow) in totals.iter_mut().zip(flows) {
            *total += number(account, flow);
        }
        totals[4] = number(account, "waitingAfter");
    }
    Ok(totals)
}

/// Returns the sum of a series over all control-plane nodes.
async fn metric(cluster: &Cluster, series: &str) -> Result<u64> {
    let mut sum = 0;
    for node in &cluster.layout.control_planes {
        let text = http_get(node.metrics, "/metrics").await?;
        for value in text.lines().filter_map(|line| line.strip_prefix(series)) {
            sum += value.trim().parse::<u64>()?;
        }
    }
    Ok(sum)
}

/// Fills the quota of `shop` through one relay, and checks that both then defer its mail.
async fn fill_the_quota(cluster: &Cluster) -> Result<()> {
    let held = ["ann@held.example", "bob@held.example"];
    for _ in 0..3 {
        send(cluster, 0, SHOP, &held).await?;
    }
    for target in cluster.targets(ListenerKind::Submission) {
        wait::until("a deferral", TIMEOUT, || async move {
            let mut client = load::connect(target, SHOP, PASSWORD).await?;
            let reply = client.command("MAIL FROM:<app@shop.example>").await?;
            client.quit().await;
            let is_deferred = reply.is(452, "4.7.1") && reply.text().contains("3 messages");
            ensure!(is_deferred, "{reply}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

/// Checks that today's statement verifies with the cluster's keys, and a changed one does not.
fn verify_offline(cluster: &Cluster) -> Result<()> {
    let file = cluster.layout.root.join("statement");
    let keys = cluster.layout.root.join("trace-keys");
    let fetch = ["statement", "--day", "today", "--submitter", SHOP, "--out"];
    tools::run(cluster.layout.admin().args(fetch).arg(&file))?;
    let listed = tools::run(cluster.layout.admin().args(["trace", "keys"]))?;
    fs::write(&keys, listed.stdout)?;
    let note = fs::read_to_string(&file)?;
    ensure!(note.contains("\nstate: open\n") && !note.contains("submitter demo"), "{note}");
    for (text, expected) in [(note.clone(), 0), (note.replace("state: open", "state: closed"), 1)] {
        fs::write(&file, text)?;
        let mut command = cluster.layout.admin();
        command.args(["statement", "verify"]).arg(&file);
        let output = command.arg("--keys").arg(&keys).output()?;
        ensure!(output.status.code() == Some(expected), "{output:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_statement_equals_what_clients_were_told_and_a_quota_holds_across_relays() -> Result<()> {
    let first_day = utc_day()?;
    let mut cluster = Cluster::builder().relays(2).start().await?;
    cluster.sink.script().add_standing(Rule {
        stage: Stage::Rcpt,
        containing: "nobody@".into(),
        act: Action::Reply("550 5.1.1 no such user".into()),
        times: None,
    });
    let policy = cluster.layout.root.join("shop.yaml");
    fs::write(&policy, POLICY)?;
    let policy = policy.to_str().context("path")?;
    cluster.admin_json(&["policy", "apply", "--wait", "-f", policy]).await?;

    fill_the_quota(&cluster).await?;
    let mixed = ["ann@far.example", "bob@far.example", "nobody@far.example"];
    send(&cluster, 1, SUBMITTER, &mixed).await?;
    wait::until("the outcomes in the statement", TIMEOUT, || async {
        let found = totals(&cluster, first_day, SUBMITTER).await?;
        ensure!(found == [3, 2, 1, 0, 0], "{found:?}");
        Ok(())
    })
    .await?;
    wait::until("the waiting mail in the metrics", TIMEOUT, || async {
        let series = "sealane_submitter_waiting_recipients{submitter=\"shop\"}";
        let waiting = metric(&cluster, series).await?;
        ensure!(waiting == 6, "{waiting}");
        Ok(())
    })
    .await?;

    let (leader, _) = cluster.leader_and_follower(1).await?;
    cluster.kill(&leader)?;
    let found = wait::until("a statement without a node", TIMEOUT, || totals(&cluster, first_day, SHOP));
    let found = found.await?;
    ensure!(found == [6, 0, 0, 0, 6], "{found:?}");

    cluster.admin_json(&["queue", "delete", "--destination", "held.example", "--yes"]).await?;
    wait::until("the quota free again", TIMEOUT, || send(&cluster, 0, SHOP, &["ann@held.example"])).await?;
    let found = totals(&cluster, first_day, SHOP).await?;
    ensure!(found == [7, 0, 0, 6, 1], "{found:?}");
    tokio::task::block_in_place(|| verify_offline(&cluster))?;
    cluster.pass()
}
