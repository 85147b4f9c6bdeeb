//! `sealane sidecar` in front of a real relay.

use std::fs;
use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::process::Running;
use sealane_tests::smtp::{Client, Reply};
use sealane_tests::{ports, wait};

const TIMEOUT: Duration = Duration::from_secs(60);
const RELAY: &str = "relay-node-1";
const POLICY: &str =
    "kind: Submitter\nname: web\npassword: right\nsenders: '@shop.example'\ndefaultDomain: shop.example\n";

/// Starts a sidecar with the password in the file `password`, and with further `options`.
fn start(cluster: &Cluster, options: &[&str]) -> Result<(Running, SocketAddr)> {
    let (layout, address) = (&cluster.layout, ports::free()?);
    let mut command = Command::new(layout.sealane());
    command.args(["sidecar", "--user=web", "--password-file=password"]).current_dir(&layout.root);
    command.args([format!("--listen={address}"), format!("--relay={}", layout.relays[0].submission)]);
    Ok((Running::new(command.args(options).spawn()?), address))
}

async fn greeting(address: SocketAddr) -> Result<(Client, Reply)> {
    let mut client = wait::until("the sidecar listens", TIMEOUT, || Client::connect(address)).await?;
    let reply = client.reply().await?;
    Ok((client, reply))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_program_without_tls_gets_the_replies_of_a_verified_relay() -> Result<()> {
    let mut cluster = Cluster::builder().control_planes(1).relays(1).start().await?;
    cluster.apply_policy_and_wait(POLICY).await?;
    let password = cluster.layout.root.join("password");
    fs::write(&password, "right\n")?;
    let (_untrusting, address) = start(&cluster, &[])?;
    let (_, reply) = greeting(address).await?;
    ensure!(reply.code == 421 && reply.text().contains("certificate"), "{reply}");

    let trusted = format!("--trusted-cas={}", cluster.layout.ca().display());
    let (_sidecar, address) = start(&cluster, &[&trusted])?;
    let (mut client, reply) = greeting(address).await?;
    ensure!(reply.code == 220, "{reply}");
    let offer = client.command_expecting("EHLO shop_web_1", 250).await?;
    ensure!(!offer.offers("STARTTLS") && !offer.offers("AUTH"), "{offer}");
    client.command_expecting("MAIL FROM:<ceo@bank.example>", 550).await?;
    client.command_expecting("MAIL FROM:<root@3f2a9c1b>", 250).await?;
    client.command_expecting("RCPT TO:<root@3f2a9c1b>", 554).await?;
    client.command_expecting("RCPT TO:<ann@remote.example>", 250).await?;
    client.command_expecting("DATA", 354).await?;
    client.command_expecting("From: root@3f2a9c1b\r\n\r\nHello\r\n.", 250).await?;
    cluster.drained(TIMEOUT).await?;
    let received = cluster.sink.store().list()?;
    ensure!(matches!(&received[..], [one] if one.envelope.reverse_path == "root@shop.example"), "{received:?}");

    // The file is read again, and a refused login is temporary for the program.
    fs::write(&password, "wrong\n")?;
    let (_, reply) = greeting(address).await?;
    ensure!(reply.code == 421 && reply.text().contains("535"), "{reply}");

    client.command_expecting("MAIL FROM:<root>", 250).await?;
    client.command_expecting("RCPT TO:<bob@remote.example>", 250).await?;
    client.command_expecting("DATA", 354).await?;
    cluster.kill(RELAY)?;
    ensure!(client.command("Subject: Lost\r\n\r\n.").await.is_err());
    cluster.pass()
}
