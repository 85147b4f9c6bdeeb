//! Checks that mail from unauthenticated clients is judged by the SPF, DKIM and DMARC records of
//! its author's domain.

use std::io::Write;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};

use anyhow::{Context, Result, ensure};
use data_encoding::BASE64;
use sealane_tests::cluster::Cluster;
use sealane_tests::policy::{PASSWORD, SERVED, SUBMITTER};
use sealane_tests::{load, tools};

use super::{arrived, signed::name_server};

const AUTHOR: &str = "bank.example";

/// A Python script that signs the message on standard input. Its argument is the key file.
const DKIMPY: &str = r"
import sys, dkim
key = open(sys.argv[1], 'rb').read()
message = sys.stdin.buffer.read()
sys.stdout.buffer.write(dkim.sign(message, b's1', b'bank.example', key, include_headers=[b'from', b'subject']) + message)
";

fn sign(key: &str, message: &str) -> Result<Vec<u8>> {
    let mut python = Command::new("/usr/bin/python3");
    python.args(["-c", DKIMPY, key]);
    let mut process = python.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let mut input = process.stdin.take().context("standard input")?;
    input.write_all(message.as_bytes())?;
    drop(input);
    let output = process.wait_with_output()?;
    ensure!(output.status.success(), "dkimpy fails");
    Ok(output.stdout)
}

#[tokio::test(flavor = "multi_thread")]
async fn forged_mail_gets_550_and_signed_mail_arrives_with_the_result() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let key = folder.path().join("key").display().to_string();
    tools::run(Command::new("openssl").args(["genrsa", "-traditional", "-out", &key, "2048"]))?;
    let mut public = Command::new("openssl");
    public.args(["rsa", "-in", &key, "-pubout", "-outform", "DER"]);
    let public = BASE64.encode(&tools::run(&mut public)?.stdout);
    let (first, rest) = public.split_at(200);
    let records = [
        (AUTHOR, vec!["v=spf1 -all".to_owned()]),
        ("_dmarc.bank.example", vec!["v=DMARC1; p=reject".to_owned()]),
        ("s1._domainkey.bank.example", vec![format!("v=DKIM1; k=rsa; p={first}"), rest.to_owned()]),
    ];
    let records = records.map(|(name, strings)| (name.to_owned(), strings));
    let dns = name_server(Arc::new(Mutex::new(records.into()))).await?;
    let lines = format!("resolver:\n  nameservers: [\"{dns}\"]\n");
    let cluster = Cluster::builder().control_planes(1).relays(1);
    let cluster = cluster.settings(|s| s.relay_lines = lines).start().await?;

    let token = load::token();
    let message = format!("From: Ann <ann@{AUTHOR}>\r\nSubject: x\r\nX-Ledger: {token}\r\n\r\nHello\r\n");
    let target = cluster.targets(load::ListenerKind::Mx).remove(0);
    let mut client = load::connect(target, SUBMITTER, PASSWORD).await?;
    let from = format!("ann@{AUTHOR}");
    let to = [format!("bob@{SERVED}")];
    let reply = client.transaction(&from, &to, message.as_bytes()).await?;
    ensure!(reply.is(550, "5.7.26"), "{reply}");
    let signed = sign(&key, &message)?;
    let reply = client.transaction(&from, &to, &signed).await?;
    ensure!(reply.code == 250, "{reply}");
    client.quit().await;

    let received = arrived(&cluster, &token).await?.bytes()?;
    ensure!(received.ends_with(&signed), "changed on its way");
    let text = String::from_utf8_lossy(&received).into_owned();
    for result in ["spf=fail", "dkim=pass", "dmarc=pass"] {
        ensure!(text.contains(&format!(";\r\n\t{result}\r\n")), "{text}");
    }
    let id = text.split_once("\tid ").context("Received")?.1;
    let id = id.get(..26).context("its id")?;
    let shown = cluster.admin_json(&["message", "show", id]).await?;
    let check = &shown["messages"][0]["entry"]["checks"][1];
    ensure!(check["method"] == "dkim" && check["result"] == "pass", "{shown}");
    cluster.pass()
}
