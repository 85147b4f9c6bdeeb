//! Access rules, from the policy file to the SMTP reply, the log and the message's entry record.
use super::*;

const RULES: &str = "\
kind: Access
name: strangers
rules:
  - { name: partner, helo: mx.partner.example, then: accept }
  - { name: nobody, helo: localhost, then: reject, text: Call your provider }
  - { name: forged, if: \"spf == 'fail'\", then: reject }
";

#[tokio::test(flavor = "multi_thread")]
async fn an_access_rule_is_named_in_the_reply_the_log_and_the_record() -> Result<()> {
    let cluster = Cluster::builder().control_planes(1).relays(1).start().await?;
    let to = format!("ann@{SERVED}");
    let file = cluster.layout.root.join("access.yaml");
    std::fs::write(&file, RULES)?;
    let file = file.to_str().context("a path")?;
    cluster.admin_json(&["policy", "apply", "--wait", "-f", file]).await?;

    let question = ["policy", "explain", "--from", "a@client.example", "--to"];
    let question = [&question[..], &[&to, "--helo", "localhost"]].concat();
    let explained = cluster.admin_json(&question).await?;
    let predicted = explained["refused"].as_str().context("refused")?;
    ensure!(explained["decidedBy"]["document"] == "Access/strangers", "{explained}");

    let question = [&question[..6], &["--helo", "client.example"]].concat();
    let explained = cluster.admin_json(&question).await?;
    let open = explained["notAsked"].to_string();
    ensure!(open.contains("for rule strangers/forged"), "{explained}");

    let mut client = load::connect(cluster.targets(ListenerKind::Mx)[0], "", "").await?;
    client.command_expecting("EHLO localhost", 250).await?;
    client.command_expecting("MAIL FROM:<a@client.example>", 250).await?;
    let response = client.command(&format!("RCPT TO:<{to}>")).await?;
    ensure!(response.to_string().contains(predicted), "{response}: {predicted}");
    wait::until("the refusal in the log", TIMEOUT, || async {
        let log = cluster.log("relay-node-1");
        let line = log.lines().find(|l| l.contains("command refused"));
        let line = line.context("no line")?;
        for part in ["strangers/nobody", "127.0.0.1:", &to, "access", "localhost"] {
            ensure!(line.contains(part), "{part} is not in {line}");
        }
        Ok(())
    })
    .await?;

    client.command_expecting("EHLO mx.partner.example", 250).await?;
    let reply = client.transaction("a@client.example", &[to], b"Subject: x\r\n\r\nx\r\n").await?;
    ensure!(reply.code == 250, "{reply}");
    let text = reply.to_string();
    let id = text.split_whitespace().last().context("an id")?;
    wait::until("the record of the message", TIMEOUT, || async {
        let shown = cluster.admin_json(&["message", "show", id]).await?;
        let rules = shown["messages"][0]["entry"]["accessRules"].to_string();
        ensure!(rules == "[\"strangers/partner\"]", "{shown}");
        Ok(())
    })
    .await?;

    // Each accepted message renews the client's allowance of errors.
    let to = [format!("ann@{SERVED}")];
    for _ in 0..8 {
        for _ in 0..15 {
            client.command_expecting("DATA", 503).await?;
        }
        let sent = client.transaction("a@client.example", &to, b"Subject: x\r\n\r\nx\r\n");
        ensure!(sent.await?.code == 250, "a message between the mistakes");
    }
    wait::until("a log with all messages", TIMEOUT, || async {
        let log = cluster.log("relay-node-1");
        let lines = ["message received", "command refused"].map(|l| log.matches(l).count());
        ensure!(lines == [9, 100], "{lines:?}");
        Ok(())
    })
    .await?;
    cluster.pass()
}

const LIMITS: &str = "\
kind: Access
name: limits
rules:
  - { name: flood, to: '@served.example', rate: 4/1d, per: client, then: tempfail }
---
kind: Domain
name: relayed.example
recipients: ask
";

#[tokio::test(flavor = "multi_thread")]
async fn a_rate_limit_survives_failover_and_the_next_hop_verifies_recipients() -> Result<()> {
    let mut cluster = Cluster::builder().start().await?;
    let file = cluster.layout.root.join("limits.yaml");
    std::fs::write(&file, LIMITS)?;
    let file = file.to_str().context("a path")?;
    cluster.admin_json(&["policy", "apply", "--wait", "-f", file]).await?;
    let relays = cluster.targets(ListenerKind::Mx);
    let rcpt_reply = async |relay: usize, to: &str| -> Result<String> {
        let mut client = load::connect(relays[relay], "", "").await?;
        client.command_expecting("MAIL FROM:<a@client.example>", 250).await?;
        let response = client.command(&format!("RCPT TO:<{to}>")).await?;
        Ok(response.to_string())
    };
    cluster.sink.script().add(Rule {
        stage: Stage::Rcpt,
        containing: "gone@".to_owned(),
        act: Action::Reply("550 5.1.1 no such user".to_owned()),
        times: None,
    });
    for (to, expected) in [("bob", "250 "), ("gone", "550 5.1.1 The mailbox server says: ")] {
        let response = rcpt_reply(0, &format!("{to}@relayed.example")).await?;
        ensure!(response.starts_with(expected), "{to}: {response}");
    }
    let to = format!("ann@{SERVED}");
    for message in 0..4 {
        let response = rcpt_reply(message % 2, &to).await?;
        ensure!(response.starts_with("250"), "message {message}: {response}");
    }
    let (leader, _) = cluster.leader_and_follower(0).await?;
    cluster.kill(&leader)?;
    for relay in [0, 1] {
        let response = rcpt_reply(relay, &to).await?;
        ensure!(response.contains("More than 4 messages in 1d"), "{response}");
        ensure!(response.contains("try again in 6h"), "{response}");
    }
    cluster.pass()
}
