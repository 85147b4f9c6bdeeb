//! Suppression: after a bounce or a proven report, a submitter's mail to that address is refused.
use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::load::{self, ListenerKind};
use sealane_tests::policy::{PASSWORD, SERVED, SUBMITTER};
use sealane_tests::sink::{Action, Rule, Stage};
use sealane_tests::smtp::Reply;
use sealane_tests::wait;
use serde_json::Value;

use super::{TIMEOUT, arrived};

const SHOP: &str = "shop";

/// Sends a message. `user` is empty for a client of port 25.
async fn send(cluster: &Cluster, user: &str, to: &[String], content: &str) -> Result<Reply> {
    let (kind, from) = match user {
        "" => (ListenerKind::Mx, String::new()),
        _ => (ListenerKind::Submission, format!("{user}@{SERVED}")),
    };
    let target = *cluster.targets(kind).first().context("no listener")?;
    let mut client = load::connect(target, user, PASSWORD).await?;
    let reply = client.transaction(&from, to, content.as_bytes()).await?;
    client.quit().await;
    Ok(reply)
}

async fn submit(cluster: &Cluster, user: &str, to: &str) -> Result<Reply> {
    send(cluster, user, &[to.to_owned()], "Subject: Hi\r\n\r\nHi\r\n").await
}

/// Delivers a message of the shop, and returns it as its recipients have it.
async fn delivered(cluster: &Cluster, to: &[&str]) -> Result<String> {
    let token = load::token();
    let to: Vec<String> = to.iter().map(|address| (*address).to_owned()).collect();
    let content = format!("X-Ledger: {token}\r\n\r\nHi\r\n");
    let reply = send(cluster, SHOP, &to, &content).await?;
    ensure!(reply.code == 250, "{reply}");
    Ok(String::from_utf8(arrived(cluster, &token).await?.bytes()?)?)
}

/// Mails a report that returns `original`, and checks that it is delivered like any mail.
async fn report(cluster: &Cluster, subtype: &str, fields: &str, original: &str) -> Result<()> {
    let token = load::token();
    let content = format!(
        "X-Ledger: {token}\r\nContent-Type: multipart/report; report-type={subtype}; boundary=b\r\n\r\n\
         --b\r\n\r\nSorry.\r\n--b\r\nContent-Type: message/{subtype}\r\n\r\n{fields}\r\n\
         --b\r\nContent-Type: message/rfc822\r\n\r\n{original}\r\n--b--\r\n"
    );
    let reply = send(cluster, "", &[format!("{SHOP}@{SERVED}")], &content).await?;
    ensure!(reply.code == 250, "{reply}");
    arrived(cluster, &token).await.map(drop)
}

async fn bounce_late(cluster: &Cluster, address: &str, original: &str) -> Result<()> {
    let fields = format!(
        "Reporting-MTA: dns; far.example\r\n\r\nFinal-Recipient: rfc822; {address}\r\n\
         Action: failed\r\nStatus: 5.1.1\r\nDiagnostic-Code: smtp; 550 5.1.1 User unknown\r\n"
    );
    report(cluster, "delivery-status", &fields, original).await
}

/// Returns all entries, each as "submitter address reason".
async fn listed(cluster: &Cluster) -> Result<Vec<String>> {
    let list = cluster.admin_json(&["suppression", "list"]).await?;
    let entries = list["suppressions"].as_array().context("no list")?;
    let line = |entry: &Value| {
        let words = ["submitter", "address", "reason"].map(|key| entry[key].as_str());
        words.map(Option::unwrap_or_default).join(" ")
    };
    Ok(entries.iter().map(line).collect())
}

async fn becomes(cluster: &Cluster, expected: &[&str]) -> Result<()> {
    wait::until("the suppression list", TIMEOUT, || async {
        let found = listed(cluster).await?;
        ensure!(found == expected, "{found:?}");
        Ok(())
    })
    .await
}

async fn start(control_planes: usize) -> Result<Cluster> {
    let builder = Cluster::builder().control_planes(control_planes);
    let cluster = builder.relays(1).start().await?;
    let shop = format!("kind: Submitter\nname: {SHOP}\npassword: {PASSWORD}\nsenders: '*'\nsuppress: true\n");
    cluster.apply_policy(&shop).await?;
    wait::until("the relay to know the shop", TIMEOUT, || async {
        let reply = submit(&cluster, SHOP, "first@far.example").await?;
        ensure!(reply.code == 250, "{reply}");
        Ok(())
    })
    .await?;
    Ok(cluster)
}

#[tokio::test(flavor = "multi_thread")]
async fn only_unknown_addresses_and_proven_reports_are_suppressed_also_after_a_failover() -> Result<()> {
    let mut cluster = start(3).await?;
    for (containing, reply) in
        [("gone", "550 5.1.1 User unknown"), ("full", "552 5.2.2 Mailbox full"), ("strict", "550 5.7.1 User unknown")]
    {
        cluster.sink.script().add(Rule {
            stage: Stage::Rcpt,
            containing: containing.to_owned(),
            act: Action::Reply(reply.to_owned()),
            times: None,
        });
    }
    // None of these may lead to an entry.
    for (user, to) in [(SHOP, "full@far.example"), (SHOP, "strict@far.example"), (SUBMITTER, "gone@far.example")] {
        ensure!(submit(&cluster, user, to).await?.code == 250);
    }
    let shared = delivered(&cluster, &["ann@far.example", "eve@far.example"]).await?;
    bounce_late(&cluster, "ann@far.example", &shared).await?;
    let own = delivered(&cluster, &["eve@far.example"]).await?;
    bounce_late(&cluster, "ann@far.example", &own).await?;
    let (before, after) = own.split_once("rec=").context("no trace field")?;
    let guessed = format!("{before}rec={}{}", "0".repeat(64), &after[64..]);
    bounce_late(&cluster, "eve@far.example", &guessed).await?;
    cluster.drained(TIMEOUT).await?;

    ensure!(submit(&cluster, SHOP, "gone@far.example").await?.code == 250);
    let late = delivered(&cluster, &["late@far.example"]).await?;
    for _ in 0..2 {
        bounce_late(&cluster, "late@far.example", &late).await?;
    }
    let spam = delivered(&cluster, &["annoyed@far.example"]).await?;
    let complaint = "Feedback-Type: abuse\r\nVersion: 1\r\n";
    report(&cluster, "feedback-report", complaint, &spam).await?;
    cluster.drained(TIMEOUT).await?;
    let (leader, _) = cluster.leader_and_follower(0).await?;
    cluster.kill(&leader)?;
    let expected =
        ["shop annoyed@far.example complaint", "shop gone@far.example bounce", "shop late@far.example bounce"];
    becomes(&cluster, &expected).await?;
    wait::until("the refusal", TIMEOUT, || async {
        let reply = submit(&cluster, SHOP, "GONE@Far.example").await?;
        let has_reason = reply.text().contains("after a bounce: 550 5.1.1 User unknown");
        ensure!(reply.is(550, "5.1.1") && has_reason, "{reply}");
        Ok(())
    })
    .await?;
    cluster.start(&leader)?;
    cluster.control_plane_ready(TIMEOUT).await?;

    let annoyed = "annoyed@far.example";
    ensure!(submit(&cluster, SHOP, annoyed).await?.is(550, "5.7.1"));
    ensure!(submit(&cluster, SUBMITTER, annoyed).await?.code == 250);
    let remove = ["suppression", "remove", SHOP, "<Annoyed@far.example>"];
    ensure!(cluster.admin_json(&remove).await?["removed"] == 1);
    ensure!(submit(&cluster, SHOP, annoyed).await?.code == 250);
    for (kind, to) in [("bounced", "late@far.example"), ("complained", annoyed), ("suppressed", annoyed)] {
        // The output is one JSON document only if there is exactly one such event.
        let events = ["events", "--type", kind, "--to", to];
        wait::until(kind, TIMEOUT, || cluster.admin_json(&events)).await?;
    }
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_is_restored_from_a_backup_and_reached_by_forget() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("backup");
    let file = file.to_str().context("a name in UTF-8")?;
    let source = start(1).await?;
    let ann = "ann@far.example";
    let bob = "bob@far.example";
    let without_list = ["suppression", "add", SUBMITTER, ann];
    ensure!(source.admin_json(&without_list).await.is_err());
    let add = ["suppression", "add", SHOP, ann, bob, "--note", "ticket 7"];
    ensure!(source.admin_json(&add).await?["added"] == 2);
    let before = source.admin_json(&["suppression", "list"]).await?;
    source.admin_json(&["backup", "create", "--to", file]).await?;
    source.pass()?;

    let builder = Cluster::builder().control_planes(1).relays(0);
    let target = builder.bare().start().await?;
    target.admin_json(&["restore", file, "--yes"]).await?;
    ensure!(target.admin_json(&["suppression", "list"]).await? == before);
    let forget = ["message", "forget", "--address", "Ann@far.example"];
    ensure!(target.admin_json(&forget).await?["removed"] == 1);
    ensure!(listed(&target).await? == ["shop bob@far.example manual"]);
    let audit = target.admin_json(&["audit"]).await?.to_string();
    ensure!(audit.contains("suppression.remove") && !audit.contains(ann), "{audit}");
    target.pass()
}
