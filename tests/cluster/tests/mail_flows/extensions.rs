//! ESMTP parameters of MAIL and RCPT. Either they are passed on to the next hop, or the sender gets
//! a DSN.

use anyhow::{Context, Result, ensure};
use sealane_tests::clocks;
use sealane_tests::cluster::Cluster;
use sealane_tests::load::{self, ListenerKind};
use sealane_tests::policy::{PASSWORD, SUBMITTER};
use sealane_tests::postfix::Postfix;
use sealane_tests::sink::{Action, Rule, Stage};
use sealane_tests::smtp::Client;
use sealane_tests::wait;

use super::{TIMEOUT, arrived};

const FROM: &str = "demo@served.example";

/// Submits a message with these MAIL and RCPT parameters, and returns its token.
async fn submit(cluster: &Cluster, mail: &str, rcpt: &str) -> Result<String> {
    submit_with(cluster, mail, rcpt, "\r\n.\r\nend\r\n").await
}

/// Like [`submit`], but with the given body. Header and body are sent as two BDAT chunks.
async fn submit_with(cluster: &Cluster, mail: &str, rcpt: &str, body: &str) -> Result<String> {
    let token = load::token();
    let target = cluster.targets(ListenerKind::Submission)[0];
    let mut client: Client = load::connect(target, SUBMITTER, PASSWORD).await?;
    client.command_expecting(&format!("MAIL FROM:<{FROM}>{mail}"), 250).await?;
    client.command_expecting(&format!("RCPT TO:{rcpt}"), 250).await?;
    let header = format!("Subject: gr\u{fc}n\r\nX-Ledger: {token}\r\n");
    for (content, last) in [(header.as_str(), ""), (body, " LAST")] {
        let chunk = format!("BDAT {}{last}\r\n{content}", content.len());
        client.send(chunk.as_bytes()).await?;
        client.expect(250).await?;
    }
    client.quit().await;
    Ok(token)
}

/// Waits for the DSN about a message, and returns its text.
async fn dsn(cluster: &Cluster, token: &str) -> Result<String> {
    wait::until(&format!("a report about {token}"), TIMEOUT, || async {
        let all = cluster.sink.store().list()?;
        let dsns = all.iter().filter(|m| m.envelope.reverse_path.is_empty());
        let mut texts = dsns.filter_map(|m| m.bytes().ok());
        texts
            .find_map(|bytes| {
                let text = String::from_utf8_lossy(&bytes).into_owned();
                text.contains(token).then_some(text)
            })
            .context("not there")
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn esmtp_parameters_are_passed_on_or_answered_with_a_dsn() -> Result<()> {
    let cluster = Cluster::builder().relays(1).start().await?;
    // Use a new connection for each message, so that the relay sees the sink's current extensions.
    cluster.apply_policy("kind: Destination\nname: .example\nlimits: { messagesPerConnection: 1 }\n").await?;

    for (mail, rcpt, expected) in [
        (" ENVID=a+20b", "<you@remote.example> NOTIFY=SUCCESS", ["Action: relayed", "Original-Envelope-Id: a b"]),
        (
            " SMTPUTF8",
            "<j\u{fc}rgen@remote.example>",
            ["Status: 5.6.7", r"Final-Recipient: utf-8; j\x{FC}rgen@remote.example"],
        ),
    ] {
        let token = submit(&cluster, mail, rcpt).await?;
        let dsn = dsn(&cluster, &token).await?;
        for line in expected {
            ensure!(dsn.contains(&format!("\r\n{line}\r\n")), "{line}:\n{dsn}");
        }
    }

    // The host's certificate is not trusted, so it gets no mail that requires verified TLS.
    submit(&cluster, " REQUIRETLS", "<strict@remote.example>").await?;
    wait::until("the reason why it waits", TIMEOUT, || async {
        let list = cluster.admin_json(&["queue", "list"]).await?.to_string();
        ensure!(list.contains("certificate not accepted"), "{list}");
        Ok(())
    })
    .await?;

    cluster.sink.script().offer(&["SMTPUTF8", "DSN"]);
    let orcpt = "ORCPT=rfc822;Me@remote.example";
    let rcpt = format!("<j\u{fc}rgen@remote.example> NOTIFY=SUCCESS,DELAY {orcpt}");
    let token = submit(&cluster, " SMTPUTF8 RET=HDRS ENVID=a+20b", &rcpt).await?;
    let received = arrived(&cluster, &token).await?;
    let envelope = &received.envelope;
    for parameter in ["SMTPUTF8", "RET=HDRS", "ENVID=a+20b"] {
        let passed_on = envelope.mail_parameters.iter().any(|p| p == parameter);
        ensure!(passed_on, "{parameter}: {envelope:?}");
    }
    ensure!(
        envelope.recipients == ["j\u{fc}rgen@remote.example"]
            && envelope.recipient_parameters == ["NOTIFY=SUCCESS,DELAY", orcpt],
        "{envelope:?}"
    );
    let text = String::from_utf8(received.bytes()?)?;
    ensure!(text.contains("with UTF8SMTPSA"), "{text}");
    ensure!(text.ends_with("\r\n\r\n.\r\nend\r\n"), "{text}");
    cluster.pass()
}

/// BINARYMIME, DELIVERBY, FUTURERELEASE and MT-PRIORITY, from the submission to the next hop.
#[tokio::test(flavor = "multi_thread")]
async fn a_binary_message_waits_for_its_release_and_keeps_its_parameters() -> Result<()> {
    let cluster = Cluster::builder().relays(1).start().await?;
    let offers = ["CHUNKING", "BINARYMIME", "DELIVERBY 60", "MT-PRIORITY"];
    cluster.sink.script().offer(&offers);
    let mail = " BODY=BINARYMIME HOLDFOR=3600 BY=7200;R MT-PRIORITY=4";
    let body = "\r\n\0\n.\r\n.\r\rend";
    let token = submit_with(&cluster, mail, "<you@remote.example>", body).await?;
    let id = wait::until("the time of its release", TIMEOUT, || async {
        let list = cluster.admin_json(&["queue", "list"]).await?;
        ensure!(list.to_string().contains("released at "), "{list}");
        let id = list["messages"][0]["id"].as_str().map(str::to_owned);
        id.with_context(|| list.to_string())
    })
    .await?;
    // An operator may send the message before its release time.
    cluster.admin_json(&["queue", "retry", &id]).await?;
    let received = arrived(&cluster, &token).await?;
    let passed_on = received.envelope.mail_parameters.join(" ");
    for parameter in ["BODY=BINARYMIME", "MT-PRIORITY=4", " BY=7", ";R"] {
        ensure!(passed_on.contains(parameter), "{parameter}: {passed_on}");
    }
    ensure!(received.bytes()?.ends_with(body.as_bytes()));
    cluster.pass()
}

/// Sets the clocks of all processes `minutes` ahead of the real time.
fn advance_clocks(cluster: &Cluster, minutes: i64) -> Result<()> {
    for name in cluster.layout.names() {
        clocks::set(&cluster.layout.clock(&name), minutes * 60)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delay_notice_is_sent_once_despite_a_leader_change() -> Result<()> {
    let builder = Cluster::builder().relays(1).settings(|s| {
        s.clocks = true;
        s.shards = 1;
    });
    let mut cluster = builder.start().await?;
    cluster
        .apply_policy("kind: Destination\nname: remote.example\nretry: { delays: [2h], delayNotice: 10m }\n")
        .await?;
    cluster.sink.script().add(Rule {
        stage: Stage::Rcpt,
        containing: "remote.example".to_owned(),
        act: Action::Reply("450 4.2.0 not yet".to_owned()),
        times: None,
    });
    let first = submit(&cluster, "", "<one@remote.example>").await?;
    advance_clocks(&cluster, 15)?;
    let notice = dsn(&cluster, &first).await?;
    for line in ["Action: delayed", "Final-Recipient: rfc822; one@remote.example"] {
        ensure!(notice.contains(line), "{line}:\n{notice}");
    }

    let (leader, _) = cluster.leader_and_follower(1).await?;
    cluster.kill(&leader)?;
    let second = submit(&cluster, "", "<two@remote.example>").await?;
    advance_clocks(&cluster, 30)?;
    // Once the second notice has arrived, the new leader has examined both messages.
    dsn(&cluster, &second).await?;
    let all = cluster.sink.store().list()?;
    let texts = all.iter().filter_map(|m| m.bytes().ok());
    let notices = texts.filter(|o| String::from_utf8_lossy(o).contains(&first));
    ensure!(notices.count() == 1, "the sender heard of it again");
    cluster.start(&leader)?;
    cluster.ready(&leader, TIMEOUT).await?;
    cluster.pass()
}

/// Postfix supports the DSN extension, so it sends the success notification itself.
#[tokio::test(flavor = "multi_thread")]
async fn postfix_sends_the_success_dsn_that_the_sender_requested() -> Result<()> {
    let cluster = Cluster::builder().relays(1).start().await?;
    let mx = cluster.layout.relays[0].mx;
    let postfix = Postfix::start(&cluster.layout.root.join("postfix"), mx, "")?;
    let host = postfix.address.ip();
    let port = postfix.address.port();
    cluster
        .apply_policy(&format!(
            "kind: Destination\nname: postfix.example\nroute: {{ host: {host}, port: {port} }}\n\
             tls: {{ level: encrypt }}\n"
        ))
        .await?;
    let token = submit(&cluster, " ENVID=one", "<inbox@postfix.example> NOTIFY=SUCCESS").await?;
    let dsn = dsn(&cluster, &token).await.with_context(|| postfix.log())?;
    for line in ["Reporting-MTA: dns; postfix.example", "Original-Envelope-Id: one", "Action: delivered"] {
        ensure!(dsn.contains(line), "{line}:\n{dsn}");
    }
    // Stop Postfix first, because that needs its files in the cluster's folder.
    drop(postfix);
    cluster.pass()
}
