//! Checks that a brake stops a login on all relays while a leader is killed, and that no mail is lost by it.
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::ledger::Ledger;
use sealane_tests::load::{self, ListenerKind, Load};
use sealane_tests::policy::PASSWORD;
use sealane_tests::wait;
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(60);
const SHOP: &str = "shop";

async fn start(brake: &str, more: &str) -> Result<Cluster> {
    let cluster = Cluster::builder().relays(2).start().await?;
    let submitter = format!("kind: Submitter\nname: {SHOP}\npassword: {PASSWORD}\nsenders: '*'\nbrake: {brake}\n");
    cluster.apply_policy_and_wait(&(submitter + more)).await?;
    Ok(cluster)
}

fn of_shop(cluster: &Cluster, messages: usize) -> Load {
    Load { user: SHOP.to_owned(), ..Load::new(cluster.targets(ListenerKind::Submission), 16).messages(messages) }
}

/// Waits until the only brake holds at least this many messages, and returns it.
async fn until_held(cluster: &Cluster, messages: usize) -> Result<Value> {
    wait::until("the held mail", TIMEOUT, || async {
        let brake = cluster.admin_json(&["queue", "brakes"]).await?["brakes"][0].take();
        ensure!(brake["held"].as_u64() >= Some(messages as u64), "{brake}");
        Ok(brake)
    })
    .await
}

/// `SEALANE_FLOOD` sets another number of messages.
#[tokio::test(flavor = "multi_thread")]
async fn a_flood_over_two_relays_is_held_while_a_leader_dies_and_arrives_once_after_the_release() -> Result<()> {
    let messages = std::env::var("SEALANE_FLOOD").map_or(Ok(1000), |number| number.parse())?;
    let mut cluster = start("{ recipients: 100/1d, maxHeld: 200000 }", "").await?;
    let (leader, _) = cluster.leader_and_follower(0).await?;
    let ledger = Arc::new(Ledger::default());
    let running = load::start(of_shop(&cluster, messages), &ledger);
    cluster.kill(&leader)?;
    let others = Arc::new(Ledger::default());
    let of_others = Load::new(cluster.targets(ListenerKind::Submission), 1).messages(50);
    load::run(of_others.pause(Duration::from_millis(20)), &others).await;
    ensure!(others.settle(cluster.sink.store(), TIMEOUT).await?.lost.is_empty());
    running.finish().await;

    let brake = until_held(&cluster, messages - 150).await?;
    ensure!(brake["login"] == SHOP && brake["clients"][0] == "127.0.0.1", "{brake}");
    cluster.start(&leader)?;
    cluster.admin_json(&["queue", "release", "--all", "--yes"]).await?;
    cluster.admin_json(&["queue", "retry", "--all"]).await?;
    let events = wait::until("the event", TIMEOUT, || async {
        let output = cluster.layout.admin().args(["events", "--type", "braked"]).output()?;
        Some(String::from_utf8(output.stdout)?.matches("\"braked\"").count()).filter(|n| *n > 0).context("none")
    });
    ensure!(events.await? == 1);
    let doctor = cluster.layout.admin().args(["doctor", "--no-dns"]).output()?;
    ensure!(String::from_utf8_lossy(&doctor.stdout).contains("the mail of shop is held since"), "{doctor:?}");
    let delivered = ledger.judge(cluster.sink.store())?.delivered;
    println!("{delivered} of {messages} messages have left before the release");
    ensure!(delivered <= 150);

    cluster.admin_json(&["queue", "release", "--brake", SHOP]).await?;
    let verdict = ledger.settle(cluster.sink.store(), TIMEOUT).await?;
    ensure!(verdict.lost.is_empty() && verdict.duplicates == 0 && verdict.delivered == messages, "{verdict}");
    // The count begins anew.
    let later = Arc::new(Ledger::default());
    load::run(of_shop(&cluster, 50), &later).await;
    ensure!(later.settle(cluster.sink.store(), TIMEOUT).await?.lost.is_empty());
    cluster.pass()
}

/// Sends a message of the shop, and returns the code of the last reply.
async fn send(cluster: &Cluster, to: &str) -> Result<u16> {
    let mut client = load::connect(cluster.targets(ListenerKind::Submission)[0], SHOP, PASSWORD).await?;
    let reply = client.transaction("app@shop.example", &[to.to_owned()], b"Subject: a\r\n\r\ntext\r\n").await?;
    client.quit().await;
    Ok(reply.code)
}

async fn count(cluster: &Cluster, conditions: &[&str]) -> Result<usize> {
    let found = cluster.admin_json(&[&["message", "list"], conditions].concat()).await?;
    found["messages"].as_array().map(Vec::len).context("messages")
}

async fn until_counted(cluster: &Cluster, conditions: &[&str], expected: usize) -> Result<()> {
    wait::until(&conditions.join(" "), TIMEOUT, || async {
        let found = count(cluster, conditions).await?;
        ensure!(found == expected, "{found}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn held_mail_has_a_bound_expires_with_one_summary_and_keeps_its_other_holds() -> Result<()> {
    let more = "---\nkind: Flow\nname: office\nrules: [{ name: look, listener: submission, to: '@held.example', hold: look }]\n\
                ---\nkind: Destination\nname: brief.example\nretry: { delays: [1s], lifetime: 3s, tlsLifetime: 3s }\n";
    let cluster = start("{ recipients: 1/1d, maxHeld: 4 }", more).await?;
    ensure!(send(&cluster, "first@far.example").await? == 250);
    until_counted(&cluster, &["--state", "delivered"], 1).await?;
    for to in ["a@brief.example", "b@brief.example", "c@brief.example"] {
        ensure!(send(&cluster, to).await? == 250);
    }
    until_counted(&cluster, &["--submitter", SHOP, "--state", "bounced"], 3).await?;
    until_counted(&cluster, &["--from", "<>"], 1).await?;

    for to in ["old@far.example", "old@far.example", "ann@held.example", "bob@far.example"] {
        wait::until("room for held mail", TIMEOUT, || async {
            ensure!(send(&cluster, to).await? == 250);
            Ok(())
        })
        .await?;
    }
    until_held(&cluster, 4).await?;
    until_counted(&cluster, &["--state", "held"], 4).await?;
    wait::until("the bound", TIMEOUT, || async {
        let mut client = load::connect(cluster.targets(ListenerKind::Submission)[0], SHOP, PASSWORD).await?;
        ensure!(client.command("MAIL FROM:<app@shop.example>").await?.is(452, "4.7.1"));
        Ok(())
    })
    .await?;
    let held = cluster.admin_json(&["queue", "list", "--to", "ann@"]).await?;
    let bob = cluster.admin_json(&["queue", "list", "--to", "bob@"]).await?["messages"][0]["id"].take();
    let released = cluster.layout.admin().args(["queue", "release", bob.as_str().context("an id")?]).output()?;
    let is_named = serde_json::from_slice::<Value>(&released.stdout)?["braked"][0] == bob;
    ensure!(is_named && !released.status.success(), "{released:?}");
    let until = held["messages"][0]["acceptedAt"].as_str().context("the time")?;
    let deleted = cluster.admin_json(&["queue", "delete", "--brake", SHOP, "--until", until, "--yes"]).await?;
    ensure!(deleted["changed"].as_array().map(Vec::len) == Some(2), "{deleted}");
    until_held(&cluster, 2).await?;

    cluster.admin_json(&["queue", "release", "--brake", SHOP]).await?;
    until_counted(&cluster, &["--submitter", SHOP, "--state", "delivered"], 2).await?;
    ensure!(count(&cluster, &["--state", "held"]).await? == 1 && count(&cluster, &["--from", "<>"]).await? == 1);
    cluster.pass()
}
