//! Checks that `sealane events` prints every outcome once, also across a failover, and that
//! `message forget` reaches the events.
use super::*;
use sealane_tests::process::Running;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::Path;

/// The number of messages that are sent before the failover, and again after it.
const MESSAGES: usize = 20;

/// Parses the complete lines of `text`.
fn parse(text: &str) -> Result<Vec<Value>> {
    let lines = text.split_inclusive('\n').filter(|l| l.ends_with('\n'));
    lines.map(|line| Ok(serde_json::from_str(line)?)).collect()
}

fn events(cluster: &Cluster, args: &[&str]) -> Result<Vec<Value>> {
    let output = tools::run(cluster.layout.admin().arg("events").args(args))?;
    parse(&String::from_utf8(output.stdout)?)
}

fn text<'a>(event: &'a Value, key: &str) -> &'a str {
    event[key].as_str().unwrap_or_default()
}

fn types(events: &[Value]) -> Vec<&str> {
    events.iter().map(|event| text(event, "type")).collect()
}

/// Returns the shard and the sequence number of each event, sorted.
fn places(events: &[Value]) -> Vec<(Option<u64>, Option<u64>)> {
    let place = |event: &Value| (event["shard"].as_u64(), event["sequence"].as_u64());
    let mut places: Vec<_> = events.iter().map(place).collect();
    places.sort_unstable();
    places
}

fn check_has_no_gap(events: &[Value]) -> Result<()> {
    let mut last = BTreeMap::new();
    for event in events {
        let sequence = last.entry(event["shard"].as_u64()).or_insert(0_u64);
        *sequence += 1;
        ensure!(event["sequence"] == *sequence, "not {sequence}: {event}");
    }
    Ok(())
}

/// Submits a message for `user`, and repeats that while a failover refuses it.
async fn submit(cluster: &Cluster, user: &str) -> Result<()> {
    let to = [format!("{user}@{SERVED}")];
    wait::until("a message accepted", TIMEOUT, || async {
        let target = cluster.targets(ListenerKind::Submission)[0];
        let mut client = load::connect(target, SUBMITTER, PASSWORD).await?;
        let content = b"Subject: event\r\n\r\ntext\r\n";
        let reply = client.transaction("demo@client.example", &to, content).await?;
        ensure!(reply.code == 250, "{reply}");
        client.quit().await;
        Ok(())
    })
    .await
}

/// Submits messages for users whose names begin with `users`, and waits until the stream has shown
/// them as delivered.
async fn deliver(cluster: &Cluster, users: &str, stream: &Path) -> Result<()> {
    for n in 0..MESSAGES {
        submit(cluster, &format!("{users}{n}")).await?;
    }
    wait::until("the deliveries in the stream", TIMEOUT, || async {
        let printed = parse(&fs::read_to_string(stream)?)?;
        for n in 0..MESSAGES {
            let to = json!([format!("{users}{n}@{SERVED}")]);
            let is_it = |e: &Value| e["type"] == "delivered" && e["recipients"] == to;
            ensure!(printed.iter().any(is_it), "{to} is missing");
        }
        Ok(())
    })
    .await
}

/// Waits until the events that match `args` have these types, and returns them.
async fn listed(cluster: &Cluster, args: &[&str], expected: &[&str]) -> Result<Vec<Value>> {
    wait::until(&format!("the events of {args:?}"), TIMEOUT, || async {
        let found = events(cluster, args)?;
        ensure!(types(&found) == expected, "{found:?}");
        Ok(found)
    })
    .await
}

async fn reports_troubled_mail(cluster: &Cluster) -> Result<()> {
    for (user, reply) in [("later", "450 4.2.0 busy"), ("nobody", "550 5.1.1 gone")] {
        cluster.sink.script().add(Rule {
            stage: Stage::Rcpt,
            containing: format!("{user}@"),
            act: Action::Reply(reply.to_owned()),
            times: None,
        });
        submit(cluster, user).await?;
    }
    listed(cluster, &["--to", "nobody@"], &["accepted", "bounced"]).await?;
    let bounces = ["--type", "Bounced,complained", "--submitter", SUBMITTER];
    let bounced = listed(cluster, &bounces, &["bounced"]).await?;
    ensure!(bounced[0]["reply"]["enhanced"] == "5.1.1", "{bounced:?}");
    let delayed = listed(cluster, &["--to", "later@"], &["accepted", "delayed"]).await?;
    let id = text(&delayed[0], "id");
    cluster.admin_json(&["queue", "delete", id, "--yes"]).await?;
    listed(cluster, &["--id", id], &["accepted", "delayed", "deleted"]).await?;
    cluster.drained(TIMEOUT).await
}

fn resumes_at_a_cursor(cluster: &Cluster, printed: &[Value]) -> Result<()> {
    let (before, rest) = printed.split_at(printed.len() / 2);
    let cursor = text(before.last().context("no event")?, "cursor");
    ensure!(places(&events(cluster, &["--after", cursor])?) == places(rest));
    let error = events(cluster, &["--after", &cursor[1..]]).err();
    ensure!(error.is_some_and(|e| e.to_string().contains("this is not a cursor")));
    Ok(())
}

async fn forgets_without_a_gap(cluster: &Cluster, count: usize) -> Result<()> {
    let address = format!("Nobody@{SERVED}");
    let forget = ["message", "forget", "--address", &address];
    let done = cluster.admin_json(&forget).await?;
    ensure!(done["events"] == 2, "{done}");
    let all = events(cluster, &[])?;
    let forgotten = all.iter().filter(|event| event["type"] == "forgotten");
    ensure!(all.len() == count && forgotten.count() == 2, "{all:?}");
    ensure!(!json!(all).to_string().contains("nobody@"), "{all:?}");
    check_has_no_gap(&all)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_of_events_has_no_gap_and_no_repetition_across_a_failover() -> Result<()> {
    let mut cluster = Cluster::builder().relays(1).delays("[1h]").start().await?;
    let stream = cluster.layout.root.join("events.jsonl");
    let cursor_file = cluster.layout.root.join("events.cursor");
    let cursor_file = cursor_file.to_str().context("path")?;
    listed(&cluster, &[], &[]).await?;
    let mut command = cluster.layout.admin();
    command.args(["events", "--follow", "--cursor-file", cursor_file]);
    let mut follower = Running::new(command.stdout(File::create(&stream)?).spawn()?);

    deliver(&cluster, "before", &stream).await?;
    reports_troubled_mail(&cluster).await?;
    // A burst need not reach every node, so kill one whose events the stream has already shown.
    let shown = parse(&fs::read_to_string(&stream)?)?;
    let shard = shown.first().and_then(|event| event["shard"].as_u64());
    let shard = shard.context("no event with a shard")?;
    let (leader, _) = cluster.leader_and_follower(shard).await?;
    cluster.kill(&leader)?;
    deliver(&cluster, "after", &stream).await?;
    cluster.drained(TIMEOUT).await?;

    let printed = wait::until("the stream at the end of the log", TIMEOUT, || async {
        let printed = parse(&fs::read_to_string(&stream)?)?;
        ensure!(places(&printed) == places(&events(&cluster, &[])?));
        let saved = fs::read_to_string(cursor_file)?;
        ensure!(events(&cluster, &["--after", &saved])?.is_empty());
        Ok(printed)
    })
    .await?;
    ensure!(follower.try_wait()?.is_none(), "the stream has ended");
    drop(follower);
    check_has_no_gap(&printed)?;
    let mut by_message: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for event in printed.iter().filter(|event| event["type"] != "delayed") {
        let types = by_message.entry(text(event, "id")).or_default();
        types.push(text(event, "type"));
    }
    for (id, types) in by_message {
        let has_one_end = matches!(types[..], ["accepted", "delivered" | "bounced" | "deleted"]);
        ensure!(has_one_end, "{id}: {types:?}");
    }
    resumes_at_a_cursor(&cluster, &printed)?;
    forgets_without_a_gap(&cluster, printed.len()).await?;
    cluster.pass()
}
