//! Checks that queued, finished and refused mail is found, also after a failover, and that an
//! address can be forgotten.
use super::*;
use serde_json::{Value, json};

const POLICY: &str = "\
kind: Access
name: inbound
rules:
  - { name: spammers, from: [\"@spam.example\"], then: reject }
---
kind: Flow
name: inbound-marks
rules:
  - { name: extern, from: [\"@bulk.example\"], subjectPrefix: \"Extern! \" }
";
const BOB: &str = "Bob@served.example";
const NEWSLETTER: &str = "From: =?utf-8?q?Eva_M=C3=BCller?= <news@shop.example>\r\nSubject: Sale\r\n\r\ntext\r\n";

/// Sends a message as an unauthenticated client, and returns the code of the last reply.
async fn send(cluster: &Cluster, from: &str, to: &str, content: &str) -> Result<u16> {
    let target = cluster.targets(ListenerKind::Mx)[0];
    let mut client = load::connect(target, SUBMITTER, PASSWORD).await?;
    let to = [to.to_owned()];
    let reply = client.transaction(from, &to, content.as_bytes()).await?;
    client.quit().await;
    Ok(reply.code)
}

async fn run(cluster: &Cluster, line: &str) -> Result<Value> {
    let args: Vec<&str> = line.split_whitespace().collect();
    cluster.admin_json(&args).await
}

fn states(page: &Value) -> Vec<&str> {
    let messages = page["messages"].as_array().into_iter().flatten();
    messages.filter_map(|m| m["state"].as_str()).collect()
}

/// Waits until a search of all shards finds mail in exactly these states, and returns its page.
async fn found(cluster: &Cluster, filter: &str, expected: &[&str]) -> Result<Value> {
    wait::until(&format!("a search for {filter}"), TIMEOUT, || async {
        let page = run(cluster, &format!("message list {filter}")).await?;
        let is_complete = page["shardsMissing"] == json!([]);
        ensure!(is_complete && states(&page) == expected, "{page}");
        Ok(page)
    })
    .await
}

/// Leaves one delivered, one bounced and one deferred message, the delivered bounce, and three
/// refusals: by a rule, by the relay check, and by the SMTP session.
async fn send_mixed_mail(cluster: &Cluster) -> Result<()> {
    for (who, reply) in [("later@", "450 4.2.0 busy"), ("nobody@", "550 5.1.1 gone")] {
        cluster.sink.script().add(Rule {
            stage: Stage::Rcpt,
            containing: who.to_owned(),
            act: Action::Reply(reply.to_owned()),
            times: None,
        });
    }
    let greeting = "Subject: =?utf-8?q?=3D1+1_Gr=C3=BC=C3=9Fe?=\r\n\r\ntext\r\n";
    let plain = "Subject: plain\r\n\r\ntext\r\n";
    let with_nul = "Subject: broken\r\n\r\n\0\r\n";
    for (from, to, content, is_accepted) in [
        ("ann@client.example", BOB, greeting, true),
        ("kim@client.example", "nobody@served.example", plain, true),
        ("ann@client.example", "later@served.example", plain, true),
        ("eve@spam.example", BOB, plain, false),
        ("ann@client.example", "lee@remote.example", plain, false),
        ("max@client.example", BOB, with_nul, false),
    ] {
        let code = send(cluster, from, to, content).await?;
        ensure!((code == 250) == is_accepted, "{from} to {to}: {code}");
    }
    Ok(())
}

async fn finds_each_kind(cluster: &Cluster) -> Result<()> {
    let to_bob = ["refused", "refused", "delivered"];
    found(cluster, "--to <bob@SERVED.example.>", &to_bob).await?;
    found(cluster, "--subject GRÜßE --since 1h", &["delivered"]).await?;
    found(cluster, "--state waiting --client 127.0.0.0/8", &["deferred"]).await?;
    found(cluster, "--from <>", &["delivered"]).await?;
    found(cluster, "--until 1h", &[]).await?;
    let bounced = found(cluster, "kim@client nobody", &["bounced"]).await?;
    ensure!(bounced["messages"][0]["reply"]["code"] == 550, "{bounced}");
    let refused = found(cluster, "--from spam.example", &["refused"]).await?;
    let refused = &refused["messages"][0];
    ensure!(refused["rule"] == "inbound/spammers", "{refused}");
    let id = refused["id"].as_str().context("id")?;
    let shown = run(cluster, &format!("message show {id}")).await?;
    ensure!(shown["refusal"]["reply"] == refused["reply"], "{shown}");
    Ok(())
}

async fn pages_and_exports(cluster: &Cluster) -> Result<()> {
    let all = run(cluster, "message list").await?;
    let mut paged = Vec::new();
    let mut next = String::new();
    loop {
        let page = run(cluster, &format!("message list --limit 3 {next}")).await?;
        paged.extend_from_slice(page["messages"].as_array().context("messages")?);
        match page["nextPageToken"].as_str().context("token")? {
            "" => break,
            token => next = format!("--page-token {token}"),
        }
    }
    ensure!(paged.len() == 7 && json!(paged) == all["messages"], "{all}");
    let mut export = cluster.layout.admin();
    let csv = tools::run(export.args(["message", "list", "-o", "csv"]))?.stdout;
    let csv = String::from_utf8(csv)?;
    let has_text = csv.contains(",\"'=1+1 Grüße\",");
    ensure!(has_text && csv.matches("\r\n").count() == 8, "{csv}");
    Ok(())
}

async fn forgets_an_address(cluster: &Cluster) -> Result<()> {
    let forget = "message forget --address Ann@Client.example --reason ticket-7";
    let in_reason = "message forget --address ann@client.example --reason ann@client.example";
    ensure!(run(cluster, in_reason).await.is_err());
    let counted = run(cluster, &format!("{forget} --dry-run")).await?;
    let done = run(cluster, forget).await?;
    for reply in [counted, done] {
        ensure!(reply["removed"] == 2 && reply["queued"] == 1, "{reply}");
    }
    found(cluster, "--from ann@", &["deferred"]).await?;
    let nobody = "message forget --address nobody@client.example --reason ticket-8";
    ensure!(run(cluster, nobody).await?["removed"] == 0);
    let audit = run(cluster, "audit").await?.to_string();
    let names_her = audit.to_lowercase().contains("ann@");
    ensure!(audit.contains("ticket-7") && !names_her, "{audit}");
    ensure!(audit.contains("records removed: 0; ticket-8"), "{audit}");
    Ok(())
}

/// Anybody can write a From field, so forgetting its address leaves the record to the recipient.
async fn finds_and_forgets_an_author(cluster: &Cluster) -> Result<()> {
    ensure!(send(cluster, "b-77@bulk.example", BOB, NEWSLETTER).await? == 250);
    for filter in [
        "--from *@shop.example --since yesterday",
        "MUELLER",
        "\"Müller, Eva\" <news@shop.example>",
        "AW: Extern! Sale",
    ] {
        let page = found(cluster, filter, &["delivered"]).await?;
        ensure!(page["messages"][0]["author"] == "Eva Müller <news@shop.example>", "{page}");
    }
    let done = run(cluster, "message forget --address news@shop.example --reason ticket-9").await?;
    ensure!(done["removed"] == 0 && done["mentions"] == 1, "{done}");
    found(cluster, "Müller", &[]).await?;
    let left = found(cluster, "--from b-77@", &["delivered"]).await?.to_string();
    ensure!(!left.contains("Eva") && !left.contains("news@"), "{left}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn mail_of_every_fate_is_found_and_an_address_is_forgotten() -> Result<()> {
    let mut cluster = Cluster::builder()
        .relays(1)
        .delays("[1h]")
        .settings(|s| s.history = Some("{ subjects: true }".to_owned()))
        .start()
        .await?;
    let policy = cluster.layout.root.join("search.yaml");
    std::fs::write(&policy, POLICY)?;
    let file = policy.to_str().context("path")?;
    let apply = ["policy", "apply", "--wait", "-f", file];
    cluster.admin_json(&apply).await?;
    send_mixed_mail(&cluster).await?;
    finds_each_kind(&cluster).await?;
    pages_and_exports(&cluster).await?;
    // The next leaders build their indexes from the tables.
    let (leader, _) = cluster.leader_and_follower(1).await?;
    cluster.kill(&leader)?;
    finds_each_kind(&cluster).await?;
    let has_leaders = "message forget --address a@b.example --dry-run";
    wait::until("a leader for every shard", TIMEOUT, || run(&cluster, has_leaders)).await?;
    forgets_an_address(&cluster).await?;
    finds_and_forgets_an_author(&cluster).await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn subjects_and_names_are_not_kept_by_default() -> Result<()> {
    let cluster = Cluster::builder().control_planes(1).relays(1).start().await?;
    ensure!(send(&cluster, "ann@client.example", BOB, NEWSLETTER).await? == 250);
    let page = found(&cluster, "--from news@", &["delivered"]).await?;
    let line = &page["messages"][0];
    ensure!(line["subject"] == "" && line["author"] == "<news@shop.example>", "{page}");
    cluster.pass()
}
