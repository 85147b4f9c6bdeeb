//! Checks that the history of a finished message is available in the CLI, the logs and its
//! OpenTelemetry trace.
use super::*;
use sealane_tests::cluster::number;
use sealane_tests::collector::{Collector, Span, tree};
use serde_json::Value;

const HERE: &str = "here@remote.example";
const LATER: &str = "later@remote.example";
const NOBODY: &str = "nobody@remote.example";

/// Sends a message to three recipients: one is accepted, one is deferred once, and one is rejected.
async fn send(cluster: &Cluster, token: &str) -> Result<()> {
    let script = cluster.sink.script();
    for (who, response, times) in
        [("later@", "450 4.2.0 x outcome=delivered", Some(1)), ("nobody@", "550 5.1.1 no such user", None)]
    {
        script.add(Rule {
            stage: Stage::Rcpt,
            containing: who.to_owned(),
            act: Action::Reply(response.to_owned()),
            times,
        });
    }
    let target = cluster.targets(ListenerKind::Submission)[0];
    let mut client = load::connect(target, SUBMITTER, PASSWORD).await?;
    let content = format!("{}Subject: x\r\n\r\nx\r\n", complete(token));
    let to = [HERE, LATER, NOBODY].map(str::to_owned);
    let reply = client.transaction("sender@client.example", &to, content.as_bytes()).await?;
    ensure!(reply.code == 250, "{reply}");
    client.quit().await;
    Ok(())
}

/// Waits until the single message that matches `id` has left the queue, and returns its history.
async fn ended(cluster: &Cluster, id: &str) -> Result<Value> {
    wait::until("the end of the message", TIMEOUT, || async {
        let found = cluster.admin_json(&["message", "show", id]).await?;
        let messages = found["messages"].as_array().context("messages")?;
        ensure!(messages.len() == 1, "{found}");
        ensure!(messages[0]["endedAt"] != "", "{found}");
        Ok(messages[0].clone())
    })
    .await
}

fn named<'a>(spans: &'a [Span], name: &str) -> Vec<&'a Span> {
    spans.iter().filter(|span| span.name == name).collect()
}

/// Counts the delivery attempts of a message. After a failover, a relay may get no connection slot
/// in time and give its lease back, which has a span too but is no attempt.
fn attempts(spans: &[Span], id: &str) -> usize {
    let has = |span: &Span, key, value| span.attributes.get(key).is_some_and(|v| v == value);
    let mut attempts = named(spans, "delivery.attempt");
    attempts.retain(|span| has(span, "message_id", id) && !has(span, "outcome", "given back"));
    attempts.len()
}

/// Returns whether the spans form one tree, with at least `attempts` delivery attempts and recorded
/// results.
fn connected(spans: &[Span], attempts: usize) -> bool {
    let known = |id: &str| spans.iter().any(|span| span.id == id);
    let roots = spans.iter().filter(|span| !known(&span.parent)).count();
    let all = |name| named(spans, name).len() >= attempts;
    roots == 1 && all("delivery.attempt") && all("queue.record")
}

/// Kills the leader of the message's shard between two attempts, and returns its name.
async fn fail_over(cluster: &mut Cluster, collector: &Collector) -> Result<String> {
    // A killed node exports no more spans, so first wait for those of the message and its bounce.
    let exported = |spans: &[Span]| connected(spans, 2);
    collector.trace_with(TIMEOUT, exported).await?;
    let list = cluster.admin_json(&["queue", "list", "--to", LATER]).await?;
    let id = list["messages"][0]["id"].as_str().context("nothing waits")?;
    let shown = cluster.admin_json(&["queue", "show", id]).await?;
    let (leader, _) = cluster.leader_and_follower(number(&shown, "shard")).await?;
    cluster.kill(&leader)?;
    let retry = ["queue", "retry", "--all"];
    wait::until("a retry", TIMEOUT, || async {
        cluster.admin_json(&retry).await?;
        let left = cluster.admin_json(&["message", "show", id]).await?;
        ensure!(left["messages"][0]["endedAt"] != "", "{left}");
        Ok(())
    })
    .await?;
    Ok(leader)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ended_message_is_known_by_its_message_id_with_every_attempt() -> Result<()> {
    let collector = Collector::start().await?;
    let endpoint = collector.endpoint();
    let mut cluster = Cluster::builder().delays("[1h]").settings(|s| s.otlp = Some(endpoint)).start().await?;
    let token = load::token();
    send(&cluster, &token).await?;
    let killed = fail_over(&mut cluster, &collector).await?;

    let message = ended(&cluster, &format!("<{token}@client.example>")).await?;
    println!("{message:#}");
    let recipients = message["recipients"].as_array().context("recipients")?;
    let states: Vec<_> =
        recipients.iter().map(|r| (r["mailbox"].as_str(), r["state"].as_str(), r["attempts"].as_u64())).collect();
    for expected in [
        (Some(HERE), Some("delivered"), Some(1)),
        (Some(LATER), Some("delivered"), Some(2)),
        (Some(NOBODY), Some("failed"), Some(1)),
    ] {
        ensure!(states.contains(&expected), "{expected:?} in {states:?}");
    }
    ensure!(message["entry"]["submitter"] == SUBMITTER, "{message}");
    let refusals = message["notDelivered"].to_string();
    ensure!(refusals.contains("450") && refusals.contains("127.0.0.1"), "{refusals}");
    ensure!(refusals.contains("deferred"), "{refusals}");
    let failed = recipients.iter().find(|r| r["state"] == "failed");
    let bounce = failed.and_then(|r| r["report"].as_str()).context("report")?;
    let id = message["id"].as_str().context("id")?;
    let mut shown = cluster.layout.admin();
    let shown = shown.args(["-o", "table", "message", "show", id]).output()?;
    let page = String::from_utf8(shown.stdout)?;
    println!("{page}");
    ensure!(page.contains(&format!("returned, report {bounce}")), "{page}");
    let log: String = cluster.layout.control_planes.iter().map(|node| cluster.log(&node.name)).collect();
    let given_up = |line: &&str| line.contains("recipient given up");
    let given_up: Vec<&str> = log.lines().filter(given_up).collect();
    ensure!(given_up.len() == 1, "{given_up:?}");
    for part in [id, NOBODY, "outcome=failed", bounce, "no such user"] {
        ensure!(given_up[0].contains(part), "no {part} in {given_up:?}");
    }
    let bounce = ended(&cluster, bounce).await?;
    ensure!(bounce["entry"]["listener"] == "dsn", "{bounce}");

    // The relays' logs quote the next hop's reply.
    let log: String = cluster.layout.relays.iter().map(|r| cluster.log(&r.name)).collect();
    ensure!(log.contains(r#"reply="450 4.2.0 x outcome=delivered""#), "{log}");
    ensure!(log.contains(&format!("{token}@client.example")), "{log}");
    for event in ["message received", "delivery attempt"] {
        let line = format!("{event} message_id={id} ");
        ensure!(log.contains(&line), "no {line:?} in {log}");
    }

    // The message's trace holds both of its attempts, the attempt for its bounce, and the result that
    // the new leader recorded. Each process exports its spans at a time of its own.
    let whole = |spans: &[Span]| {
        let records = named(spans, "queue.record");
        let by_successor = records.iter().any(|span| span.instance != killed);
        connected(spans, 3) && attempts(spans, id) >= 2 && by_successor
    };
    let spans = collector.trace_with(TIMEOUT * 2, whole).await?;
    ensure!(attempts(&spans, id) == 2, "{}", tree(&spans));
    cluster.pass()
}
