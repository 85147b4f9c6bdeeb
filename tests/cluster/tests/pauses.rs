//! Checks that a failure pauses only the mail that would meet the same failure.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::load::{self, ListenerKind};
use sealane_tests::policy::{self, PASSWORD, SERVED, SUBMITTER};
use sealane_tests::sink::{Action, Rule, Stage};
use sealane_tests::smtp::stuffed;
use sealane_tests::wait;
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(60);
/// A retry schedule under which a deferred message gets no second attempt within a test.
const NO_RETRY: &str = "[1h]";
/// The number of failing messages. Most must stay paused, although on a busy machine several are tried before the
/// pause begins. Probes use them up only after several minutes.
const FAILING: usize = 24;

/// A message's listener, the argument of its MAIL command, and its recipient.
#[derive(Clone, Copy)]
struct Mail<'a>(ListenerKind, &'a str, &'a str);

async fn start() -> Result<Cluster> {
    let builder = Cluster::builder().control_planes(1).relays(1);
    builder.delays(NO_RETRY).start().await
}

async fn send(cluster: &Cluster, Mail(listener, from, to): Mail<'_>) -> Result<()> {
    let mut client = load::connect(cluster.targets(listener)[0], SUBMITTER, PASSWORD).await?;
    let mail = format!("MAIL FROM:{from}");
    let rcpt = format!("RCPT TO:<{to}>");
    client.command_expecting(&mail, 250).await?;
    client.command_expecting(&rcpt, 250).await?;
    client.command_expecting("DATA", 354).await?;
    let content = b"From: ann@client.example\r\nSubject: x\r\n\r\nHello\r\n";
    client.send(&stuffed(content)).await?;
    client.expect(250).await?;
    client.quit().await;
    Ok(())
}

/// Waits until a queued message waits for this reason.
async fn until_queued(cluster: &Cluster, reason: &str) -> Result<()> {
    wait::until(reason, TIMEOUT, || async {
        let list = cluster.admin_json(&["queue", "list", "--reason", reason]).await?;
        ensure!(list.to_string().contains("\"reasonKind\""), "{list}");
        Ok(())
    })
    .await
}

/// Sends `failing` mail until it is paused, and then checks that `others` arrive while it stays paused.
/// Returns the row of the queue summary for the failing mail.
async fn overtake(cluster: &Cluster, failing: Mail<'_>, others: &[Mail<'_>]) -> Result<Value> {
    send(cluster, failing).await?;
    until_queued(cluster, "deferred").await?;
    for _ in 1..FAILING {
        send(cluster, failing).await?;
    }
    until_queued(cluster, "paused").await?;
    for other in others {
        send(cluster, *other).await?;
    }
    wait::until("the other mail", TIMEOUT, || async {
        ensure!(cluster.sink.store().count()? == others.len());
        Ok(())
    })
    .await?;
    // Had the other mail shared the pause, its delivery would have ended it, and all mail would be deferred.
    wait::until("the pause in the summary", TIMEOUT, || async {
        let summary = cluster.admin_json(&["queue", "summary"]).await?;
        let row = &summary["destinations"][0];
        ensure!(summary["waiting"] == FAILING, "{summary}");
        ensure!(row["reasonKind"] == "paused", "{summary}");
        Ok(row.clone())
    })
    .await
}

fn reply_at(cluster: &Cluster, stage: Stage, containing: &str, reply: &str) {
    cluster.sink.script().add(Rule {
        stage,
        containing: containing.to_owned(),
        act: Action::Reply(reply.to_owned()),
        times: None,
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn requiretls_mail_for_a_self_signed_server_delays_no_other_mail() -> Result<()> {
    let cluster = start().await?;
    cluster.sink.script().offer(&["REQUIRETLS"]);
    let to = format!("bob@{SERVED}");
    let demanding = Mail(ListenerKind::Mx, "<eve@else.example> REQUIRETLS", &to);
    let ordinary = Mail(ListenerKind::Mx, "<eve@else.example>", &to);
    let row = overtake(&cluster, demanding, &[ordinary]).await?;
    ensure!(row["cause"] == "tls", "{row}");
    ensure!(row["reason"].to_string().contains("REQUIRETLS"), "{row}");
    let findings = cluster.admin_json(&["doctor", "--no-dns"]).await?.to_string();
    ensure!(!findings.contains("mailbox server"), "{findings}");
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sender_that_fails_spf_delays_no_other_sender() -> Result<()> {
    let cluster = start().await?;
    let reply = "421 4.7.27 Your email has been rate limited because SPF authentication didn't pass";
    reply_at(&cluster, Stage::Dot, "spf@", reply);
    let failing = Mail(ListenerKind::Submission, "<a@bad.example>", "spf@a.example");
    let others = ["bob@a.example", "bob@b.example"];
    let others = others.map(|to| Mail(ListenerKind::Submission, "<a@good.example>", to));
    let row = overtake(&cluster, failing, &others).await?;
    ensure!(row["cause"] == "sender-authentication", "{row}");

    cluster.sink.script().clear();
    cluster.admin_json(&["queue", "retry", "--all"]).await?;
    cluster.drained(TIMEOUT).await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_allow_list_of_one_customer_delays_no_other_domain_of_its_host() -> Result<()> {
    let cluster = start().await?;
    let reply = "421 4.7.0 IP not in whitelist for RCPT domain, closing connection.";
    reply_at(&cluster, Stage::Rcpt, "@closed.example", reply);
    let to = |to| Mail(ListenerKind::Submission, "<a@good.example>", to);
    let row = overtake(&cluster, to("bob@closed.example"), &[to("bob@b.example")]).await?;
    ensure!(row["cause"] == "blocked", "{row}");
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn users_on_a_new_server_get_mail_while_the_old_one_is_down() -> Result<()> {
    let cluster = start().await?;
    let new = cluster.sink.address();
    let down = policy::elsewhere(SERVED, SocketAddr::from(([127, 0, 0, 1], 1)), NO_RETRY);
    let rule = format!("{{ name: moved, to: [new@{SERVED}], route: '{new}' }}");
    let documents = format!("kind: Flow\nname: move\nrules: [{rule}]\n{down}");
    cluster.apply_policy_and_wait(&documents).await?;
    let stays = format!("old@{SERVED}");
    let moved = format!("new@{SERVED}");
    let to = |to| Mail(ListenerKind::Mx, "<eve@else.example>", to);
    let row = overtake(&cluster, to(&stays), &[to(&moved)]).await?;
    ensure!(row["cause"] == "unreachable", "{row}");
    cluster.pass()
}
