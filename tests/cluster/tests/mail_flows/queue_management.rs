//! Queue management: an operator sees why mail is queued, and holds, bounces, deletes or releases
//! parts of it.

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::load::{self, ListenerKind};
use sealane_tests::policy::{PASSWORD, SUBMITTER};
use sealane_tests::sink::{Action, Rule, Stage};
use sealane_tests::{tools, wait};
use serde_json::Value;

use super::TIMEOUT;

const SENDER: &str = "sender@client.example";

async fn send(cluster: &Cluster, to: &[&str]) -> Result<()> {
    let target = cluster.targets(ListenerKind::Submission)[0];
    let mut client = load::connect(target, SUBMITTER, PASSWORD).await?;
    let to: Vec<String> = to.iter().map(|to| (*to).to_owned()).collect();
    let content = b"Subject: first\r\n\r\nsecond\r\n";
    let reply = client.transaction(SENDER, &to, content).await?;
    ensure!(reply.code == 250, "{reply}");
    client.quit().await;
    Ok(())
}

fn number(list: &Value) -> usize {
    list.as_array().map_or(0, Vec::len)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_sees_why_mail_is_queued_and_acts_on_parts_of_it() -> Result<()> {
    let cluster = Cluster::builder().delays("[1h]").relays(1).start().await?;
    let sink = cluster.sink.address();
    let domains = ["one.example", "two.example", "three.example"].map(|name| {
        format!(
            "kind: Destination\nname: {name}\nroute: {{ host: {}, port: {} }}\nretry: {{ delays: [1h] }}\n",
            sink.ip(),
            sink.port()
        )
    });
    cluster.apply_policy(&domains.join("---\n")).await?;
    for domain in ["@one.example", "@two.example"] {
        cluster.sink.script().add(Rule {
            stage: Stage::Rcpt,
            containing: domain.to_owned(),
            act: Action::Reply("450 4.2.0 not now".to_owned()),
            times: None,
        });
    }
    let queue = async |args: &[&str]| cluster.admin_json(&[&["queue"], args].concat()).await;

    // With `--new`, the hold also applies to mail that arrives later.
    let held = ["hold", "--destination", "three.example", "--new"];
    queue(&[&held[..], &["--reason", "look first"]].concat()).await?;
    wait::until("a held destination without mail", TIMEOUT, || async {
        let summary = queue(&["summary"]).await?;
        let row = &summary["destinations"][0];
        let is_empty = row["waiting"] == 0 && row["oldestAt"].is_null();
        ensure!(is_empty, "{summary}");
        Ok(())
    })
    .await?;
    send(&cluster, &["a@one.example"]).await?;
    send(&cluster, &["a@one.example", "b@two.example"]).await?;
    send(&cluster, &["c@three.example"]).await?;
    let kinds = |list: &Value| {
        let text = list.to_string();
        let count = |kind: &str| text.matches(&format!("\"reasonKind\":\"{kind}\"")).count();
        (count("deferred"), count("held"))
    };
    let list = wait::until("a reason for everybody", TIMEOUT, || async {
        let list = queue(&["list"]).await?;
        ensure!(kinds(&list) == (3, 1), "{list}");
        Ok(list)
    })
    .await?;
    let text = list.to_string();
    for reason in ["next try ", ": 450 4.2.0 not now (", "look first"] {
        ensure!(text.contains(reason), "no {reason:?} in {text}");
    }
    let summary = queue(&["summary"]).await?;
    let of = |name: &str| {
        let all = summary["destinations"].as_array()?;
        let found = all.iter().find(|d| d["destination"] == name)?;
        Some((found["waiting"].as_u64()?, found["hold"].as_str()?.to_owned()))
    };
    ensure!(of("one.example") == Some((2, String::new())), "{summary}");
    ensure!(of("three.example") == Some((1, "look first".to_owned())), "{summary}");

    for (filter, expected) in [
        (["--to", "B@two"], 1),
        (["--from", "client.example"], 3),
        (["--from", "<>"], 0),
        (["--reason", "held"], 1),
        (["--older-than", "1h"], 0),
    ] {
        let found = queue(&[&["list"], &filter[..]].concat()).await?;
        ensure!(number(&found["messages"]) == expected, "{filter:?}: {found}");
    }

    // Only one of the message's two recipients is bounced.
    let bounced = queue(&["return", "--destination", "two.example"]).await?;
    ensure!(number(&bounced["changed"]) == 1, "{bounced}");
    let bounce =
        wait::until("the report", TIMEOUT, || async { cluster.sink.store().list()?.pop().context("none") }).await?;
    let bounce = String::from_utf8_lossy(&bounce.bytes()?).into_owned();
    ensure!(bounce.contains("b@two.example") && !bounce.contains("rfc822; a@one.example"), "{bounce}");
    let left = queue(&["list", "--destination", "one.example"]).await?;
    ensure!(number(&left["messages"]) == 2, "{left}");

    let id = left["messages"][0]["id"].as_str().context("id")?;
    let read = |what: &str| -> Result<String> {
        let output = tools::run(cluster.layout.admin().args(["queue", what, id]))?;
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    };
    let (header, body) = tokio::task::block_in_place(|| anyhow::Ok((read("headers")?, read("body")?)))?;
    ensure!(header.contains("Subject: first\r\n") && header.ends_with("\r\n\r\n"), "{header:?}");
    ensure!(body == "second\r\n", "{body:?}");
    // The queue has only a checksum, so the node computes this.
    let sha256 = <sha2::Sha256 as sha2::Digest>::digest(header + &body);
    let shown = queue(&["show", id]).await?;
    ensure!(shown["sha256"] == format!("{sha256:x}"), "{shown}");

    let deleted = queue(&["delete", "--yes", "--destination", "one.example"]).await?;
    ensure!(number(&deleted["changed"]) == 2, "{deleted}");

    // A message's own hold outlasts that of its destination, and an empty reason ends neither.
    let no_reason = queue(&[&held[..], &["--reason", " "]].concat()).await;
    ensure!(no_reason.is_err(), "{no_reason:?}");
    queue(&["hold", "--destination", "three.example", "--reason", "own"]).await?;
    let release = ["release", "--destination", "three.example"];
    let ended = queue(&[&release[..], &["--new"]].concat()).await?;
    let counts = (number(&ended["destinations"]), number(&ended["changed"]));
    ensure!(counts == (1, 0), "{ended}");
    let released = queue(&release).await?;
    ensure!(number(&released["changed"]) == 1, "{released}");
    cluster.drained(TIMEOUT).await?;
    let arrived = cluster.sink.store().list()?;
    let to: Vec<&String> = arrived.iter().flat_map(|m| &m.envelope.recipients).collect();
    ensure!(to.len() == 2 && to.contains(&&"c@three.example".to_owned()), "{to:?}");

    let audit = cluster.admin_json(&["audit"]).await?.to_string();
    for action in ["read", "delete", "expire", "hold", "release"] {
        let done = format!("\"action\":\"{action}\"");
        ensure!(audit.contains(&done), "{action}: {audit}");
    }
    cluster.pass()
}
