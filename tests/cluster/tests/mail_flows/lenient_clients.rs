//! Checks that mail is accepted from everyday clients that deviate from the SMTP standard.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::policy::{PASSWORD, SERVED, SUBMITTER};
use sealane_tests::smtp::Client;
use sealane_tests::{ledger, load, wait};

use super::{TIMEOUT, arrived};

/// A policy with two mailboxes, an alias for one of them and a partner, and devices that cannot
/// authenticate.
const POLICY: &str = r#"
kind: Domain
name: served.example
recipients: [ann, bob]
recipientDelimiter: "+"
aliases: { sales: [ann@served.example, bob@partner.example] }
---
kind: Submitter
name: scanners
networks: [127.0.0.0/8]
senders: [scanner@served.example]
"#;

/// Sends each line with the line ending `end`, and checks its reply code.
async fn converse(client: &mut Client, end: &str, lines: &[(&str, u16)]) -> Result<()> {
    for (line, code) in lines {
        client.send(format!("{line}{end}").as_bytes()).await?;
        let reply = client.reply().await?;
        ensure!(reply.code == *code, "{line:?}: {reply}");
    }
    Ok(())
}

async fn text(cluster: &Cluster, token: &str) -> Result<String> {
    let bytes = arrived(cluster, token).await?.bytes()?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// A mail client with a non-ASCII EHLO name, misplaced dots in addresses, an mbox `From ` line, a
/// Bcc field and an overlong line.
async fn a_mail_program(cluster: &Cluster) -> Result<()> {
    let token = load::token();
    let long = "lorem ipsum ".repeat(400);
    let (mut client, _) = Client::starttls(cluster.layout.relays[0].submission).await?;
    client.send(b"EHLO M\xdcLLER-PC\r\n").await?;
    client.expect(250).await?;
    ensure!(client.auth_plain(SUBMITTER, PASSWORD).await?.code == 235);
    let content = format!(
        "From root Mon Nov 23 12:00:00 2026\nSubject: x\nX-Ledger: {token}\n\
         Bcc: boss@remote.example,\n secret@remote.example\nContent-Type: text/html\n\n<p>{long}</p>\n"
    );
    let to = ["taro..yamada.@mobile.example".to_owned()];
    let from = ".hanako..@mobile.example";
    let content = content.replace('\n', "\r\n");
    let reply = client.transaction(from, &to, content.as_bytes()).await?;
    ensure!(reply.code == 250, "{reply}");
    client.quit().await;

    let received = arrived(cluster, &token).await?;
    let envelope = &received.envelope;
    ensure!(envelope.recipients == to && envelope.reverse_path == from, "{envelope:?}");
    let text = text(cluster, &token).await?;
    ensure!(text.contains("from M?LLER-PC"), "{text}");
    ensure!(!text.contains("From root") && !text.contains("remote.example"), "{text}");
    ensure!(text.lines().all(|line| line.len() <= 998), "an overlong line");
    // Remove the soft line breaks of quoted-printable.
    let read = text.replace("=\r\n", "");
    ensure!(read.contains(&format!("<p>{long}</p>")), "{text}");
    Ok(())
}

/// A script that omits the angle brackets around addresses.
async fn a_script(cluster: &Cluster) -> Result<()> {
    let token = load::token();
    let (mut client, _) = Client::starttls(cluster.layout.relays[0].submission).await?;
    ensure!(client.auth_plain(SUBMITTER, PASSWORD).await?.code == 235);
    let content = format!("X-Ledger: {token}\r\n\r\nx\r\n.");
    let lines = [
        ("MAIL FROM: demo@client.example", 250),
        ("RCPT TO:you@remote.example", 250),
        ("DATA", 354),
        (content.as_str(), 250),
    ];
    converse(&mut client, "\r\n", &lines).await?;
    client.quit().await;
    let envelope = arrived(cluster, &token).await?.envelope;
    ensure!(envelope.recipients == ["you@remote.example"], "{envelope:?}");
    Ok(())
}

/// A scanner that cannot authenticate, and ends its lines with a bare LF.
async fn a_scanner(cluster: &Cluster) -> Result<()> {
    let token = load::token();
    let address = cluster.layout.relays[0].submissions;
    let mut client = Client::connect(address).await?.upgrade().await?;
    client.expect(220).await?;
    let content = format!("X-Ledger: {token}\nSubject: scan\n\nline\n..dot\n.");
    let lines = [
        ("EHLO scanner", 250),
        ("MAIL FROM:<boss@served.example>", 550),
        ("MAIL FROM:<scanner@served.example>", 250),
        ("RCPT TO:<you@remote.example>", 250),
        ("DATA", 354),
        (content.as_str(), 250),
        ("QUIT", 221),
    ];
    converse(&mut client, "\n", &lines).await?;
    let text = text(cluster, &token).await?;
    ensure!(text.ends_with("\r\n\r\nline\r\n.dot\r\n"), "{text:?}");
    Ok(())
}

/// An unauthenticated client, which may reach the domain's mailboxes and aliases but may not relay.
async fn an_unauthenticated_client(cluster: &Cluster) -> Result<()> {
    let token = load::token();
    let (mut client, _) = Client::starttls(cluster.layout.relays[0].mx).await?;
    let content = format!("X-Ledger: {token}\r\n\r\nx\r\n.");
    let lines = [
        ("MAIL FROM:<stranger@elsewhere.example>", 250),
        ("RCPT TO:<user%elsewhere.example@served.example>", 550),
        ("RCPT TO:<\"user@elsewhere.example\"@served.example>", 550),
        ("RCPT TO:<eve@served.example>", 550),
        ("RCPT TO:<bob+news@served.example>", 250),
        ("RCPT TO:<sales@served.example>", 250),
        ("DATA", 354),
        (content.as_str(), 250),
    ];
    converse(&mut client, "\r\n", &lines).await?;
    client.quit().await;
    wait::until("everybody has it", TIMEOUT, || async {
        let mut readers = BTreeSet::new();
        for one in cluster.sink.store().list()? {
            if ledger::token(&one.bytes()?).as_deref() == Some(token.as_str()) {
                readers.extend(one.envelope.recipients);
            }
        }
        let expected = [format!("ann@{SERVED}"), "bob@partner.example".to_owned(), format!("bob+news@{SERVED}")];
        ensure!(readers == BTreeSet::from(expected), "{readers:?}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn mail_from_nonconforming_clients_is_accepted() -> Result<()> {
    let cluster = Cluster::builder().control_planes(1).relays(1).start().await?;
    cluster.apply_policy(POLICY).await?;
    let relay = cluster.layout.relays[0].submissions;
    wait::until("the policy at the relay", TIMEOUT, || async {
        let (mut client, _) = Client::implicit_tls(relay).await?;
        let reply = client.command("MAIL FROM:<scanner@served.example>").await?;
        client.quit().await;
        ensure!(reply.code == 250, "{reply}");
        Ok(())
    })
    .await?;
    a_mail_program(&cluster).await?;
    a_script(&cluster).await?;
    a_scanner(&cluster).await?;
    an_unauthenticated_client(&cluster).await?;
    cluster.pass()
}
