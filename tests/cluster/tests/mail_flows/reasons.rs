//! Queues two thousand messages for thirty destinations, most of which are failing. Every queued
//! recipient must show why it is not delivered yet.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::load::{self, ListenerKind};
use sealane_tests::policy::{self, PASSWORD, SUBMITTER};
use sealane_tests::sink::{Action, Rule, Sink, SinkConfig, Stage};
use sealane_tests::{ports, wait};
use serde_json::Value;
use tempfile::TempDir;
use tokio::task::JoinSet;

use super::TIMEOUT;

const DESTINATIONS: usize = 30;
const MESSAGES: usize = 2010;
/// The numbers of the greylisting and the slow destination, which follow the order of the next
/// hops.
const GREYLISTS: usize = 1;
const SLOW: usize = 3;

/// Starts a next hop that always performs `act` at `stage`.
async fn faulty_next_hop(stage: Stage, act: Action) -> Result<(Sink, TempDir)> {
    let folder = tempfile::tempdir()?;
    let anywhere = SocketAddr::from(([127, 0, 0, 1], 0));
    let sink = Sink::start(SinkConfig::at(anywhere, folder.path().join("sink"))).await?;
    sink.script().add(Rule { stage, containing: String::new(), act, times: None });
    Ok((sink, folder))
}

/// Sends the messages with the numbers in `share`, to each destination in turn.
async fn send(target: load::Target, share: std::ops::Range<usize>) -> Result<()> {
    let mut client = load::connect(target, SUBMITTER, PASSWORD).await?;
    for n in share {
        let to = [format!("a@d{}.example", n % DESTINATIONS)];
        let content = b"Subject: x\r\n\r\nx\r\n";
        let reply = client.transaction("sender@client.example", &to, content);
        let reply = reply.await?;
        ensure!(reply.code == 250, "{reply}");
    }
    client.quit().await;
    Ok(())
}

/// Returns the number of queued recipients, and those among them that show no reason.
fn waiting(list: &Value) -> (usize, Vec<&Value>) {
    let messages = list["messages"].as_array().into_iter().flatten();
    let all = messages.flat_map(|m| m["recipients"].as_array().into_iter().flatten());
    let waits = |r: &&Value| !["delivered", "failed", "expired"].contains(&r["state"].as_str().unwrap_or(""));
    let all: Vec<&Value> = all.filter(waits).collect();
    let unexplained = all.iter().filter(|r| r["reason"].as_str().is_none_or(str::is_empty));
    (all.len(), unexplained.copied().collect())
}

/// Returns the id of a message to destination `n` whose reason contains `words`.
fn waits_for<'a>(list: &'a Value, n: usize, words: &str) -> Result<&'a str> {
    let mut messages = list["messages"].as_array().into_iter().flatten();
    let found = messages.find(|m| {
        let recipient = &m["recipients"][0];
        recipient["mailbox"] == format!("a@d{n}.example")
            && recipient["reason"].as_str().is_some_and(|r| r.contains(words))
    });
    let id = found.and_then(|m| m["id"].as_str());
    id.with_context(|| format!("no mail for d{n}.example has the reason {words:?}"))
}

/// Checks that the commands about a single message agree with the list, and that `policy explain`
/// shows the slow host's limit.
async fn ask_about_one(cluster: &Cluster, list: &Value, slow: SocketAddr) -> Result<()> {
    let id = waits_for(list, GREYLISTS, "next try")?;
    let shown = cluster.admin_json(&["queue", "show", id]).await?;
    let reason = shown["message"]["recipients"][0]["reason"].to_string();
    ensure!(reason.contains("450 4.7.1 greylisted"), "{shown}");

    let history = cluster.admin_json(&["message", "show", id]).await?;
    let message = &history["messages"][0];
    ensure!(message["recipients"][0]["state"] == "waiting", "{history}");
    let refusals = message["notDelivered"].to_string();
    ensure!(refusals.contains("greylisted"), "{history}");

    let to = format!("a@d{SLOW}.example");
    let from = "sender@client.example";
    let question = ["policy", "explain", "--user", SUBMITTER, "--from", from, "--to", &to];
    let answer = cluster.admin_json(&question).await?;
    let way = &answer["deliveries"][0];
    ensure!(way["nextHop"] == slow.to_string(), "{answer}");
    let document = format!("Destination/d{SLOW}.example");
    ensure!(way["route"]["document"] == document, "{answer}");
    ensure!(way["connections"] == 20, "{answer}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn every_queued_recipient_shows_a_reason() -> Result<()> {
    let cluster = Cluster::builder().delays("[1h]").start().await?;
    let greylists = faulty_next_hop(Stage::Rcpt, Action::Reply("450 4.7.1 greylisted".to_owned())).await?;
    let without_tls = faulty_next_hop(Stage::StartTls, Action::Reply("454 4.7.0 no TLS".to_owned())).await?;
    let slow = faulty_next_hop(Stage::Mail, Action::Delay(Duration::from_secs(600))).await?;
    let hops = [
        ports::free()?, // nobody listens
        greylists.0.address(),
        without_tls.0.address(),
        slow.0.address(),
        cluster.sink.address(),
    ];
    let documents = (0..DESTINATIONS).map(|n| {
        let hop = hops[n % hops.len()];
        format!(
            "kind: Destination\nname: d{n}.example\nroute: {{ host: {}, port: {} }}\nretry: {{ delays: [1h] }}\n",
            hop.ip(),
            hop.port()
        )
    });
    cluster.apply_policy(&documents.collect::<Vec<_>>().join("---\n")).await?;

    let targets = cluster.targets(ListenerKind::Submission);
    let mut clients = JoinSet::new();
    let share = MESSAGES / DESTINATIONS;
    for n in 0..DESTINATIONS {
        clients.spawn(send(targets[n % targets.len()], n * share..(n + 1) * share));
    }
    while let Some(ended) = clients.join_next().await {
        ended??;
    }

    // Only one destination in five accepts its mail.
    let undeliverable = MESSAGES / hops.len() * (hops.len() - 1);
    let list = wait::until("a reason for everybody", TIMEOUT, || async {
        let list = cluster.admin_json(&["queue", "list", "--limit", "5000"]).await?;
        let (count, unexplained) = waiting(&list);
        ensure!(count == undeliverable, "{count} wait, and not {undeliverable}");
        let first = unexplained.first().map(ToString::to_string);
        ensure!(unexplained.is_empty(), "{} without: {first:?}", unexplained.len());
        waits_for(&list, SLOW, "being delivered by")?;
        waits_for(&list, SLOW, "waits for one of 20 connections")?;
        waits_for(&list, GREYLISTS, "next try")?;
        Ok(list)
    })
    .await?;
    let text = list.to_string();
    for reason in ["refused", "450 4.7.1 greylisted", "TLS"] {
        ensure!(text.contains(reason), "nobody waits for {reason:?}");
    }
    ask_about_one(&cluster, &list, slow.0.address()).await?;
    let summary = cluster.admin_json(&["queue", "summary", "--limit", "100"]).await?;
    let all = summary["destinations"].as_array().context("destinations")?;
    ensure!(all.len() == DESTINATIONS / hops.len() * (hops.len() - 1), "{summary}");
    let counted: u64 = all.iter().filter_map(|d| d["waiting"].as_u64()).sum();
    ensure!(counted == u64::try_from(undeliverable)?, "{summary}");
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_summary_names_a_silent_host_while_the_first_attempt_still_waits() -> Result<()> {
    let cluster = Cluster::builder().start().await?;
    let silent = std::net::TcpListener::bind("127.0.0.1:0")?;
    let route = silent.local_addr()?;
    cluster.apply_policy(&policy::elsewhere("d0.example", route, "[1h]")).await?;
    send(cluster.targets(ListenerKind::Submission)[0], 0..1).await?;
    wait::until("an age and a reason", TIMEOUT, || async {
        let summary = cluster.admin_json(&["queue", "summary"]).await?;
        let row = &summary["destinations"][0];
        let reason = row["reason"].as_str().unwrap_or_default();
        let stall = format!("{}: host not responding", route.port());
        ensure!(reason.contains(&stall), "{summary}");
        ensure!(row["reasonKind"] == "delivering", "{summary}");
        ensure!(row["oldestAt"].as_str() > Some("2000"), "{summary}");
        Ok(())
    })
    .await?;
    cluster.pass()
}
