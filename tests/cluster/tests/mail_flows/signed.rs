//! DKIM from the first key to a signature that another program accepts.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::io::Write;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::policy::{PASSWORD, SUBMITTER};
use sealane_tests::smtp::Client;
use sealane_tests::{load, wait};
use serde_json::Value;
use tokio::net::UdpSocket;

use super::{TIMEOUT, arrived};

const DOMAIN: &str = "client.example";

/// A Python script that verifies each signature of the message on standard input. Its arguments are
/// pairs of a DNS name and its TXT record.
const DKIMPY: &str = r"
import sys, dkim
records = dict(zip(sys.argv[1::2], sys.argv[2::2]))
def txt(name, timeout=5):
    name = name.decode() if isinstance(name, bytes) else name
    return records[name.rstrip('.')].encode()
message = dkim.DKIM(sys.stdin.buffer.read())
print([message.verify(idx=n, dnsfunc=txt) for n in range(len(records))])
";

pub(super) type Records = Arc<Mutex<Vec<(String, Vec<String>)>>>;

/// A name server with TXT records only.
pub(super) async fn name_server(records: Records) -> Result<SocketAddr> {
    let socket = UdpSocket::bind("127.0.0.1:0").await?;
    let address = socket.local_addr()?;
    tokio::spawn(async move {
        let mut query = [0; 512];
        while let Ok((length, from)) = socket.recv_from(&mut query).await {
            let answer = answer(&query[..length], &records);
            let _ = socket.send_to(&answer, from).await;
        }
    });
    Ok(address)
}

/// Builds a DNS response with the question and the matching record, if any (RFC 1035 section 4.1).
fn answer(query: &[u8], records: &Records) -> Vec<u8> {
    let mut labels = Vec::new();
    let mut at = 12;
    while query[at] != 0 {
        let end = at + 1 + usize::from(query[at]);
        labels.push(String::from_utf8_lossy(&query[at + 1..end]).to_lowercase());
        at = end;
    }
    let question = &query[12..at + 5];
    let name = labels.join(".");
    let records = records.lock().unwrap();
    let found = records.iter().find(|(n, _)| *n == name);
    let mut out = query[..2].to_vec();
    out.extend([0x85, 0x80, 0, 1, 0, u8::from(found.is_some()), 0, 0, 0, 0]);
    out.extend_from_slice(question);
    if let Some((_, strings)) = found {
        let data: Vec<u8> =
            strings.iter().flat_map(|s| [&[u8::try_from(s.len()).unwrap()], s.as_bytes()].concat()).collect();
        out.extend([0xc0, 12, 0, 16, 0, 1, 0, 0, 0, 60]);
        out.extend(u16::try_from(data.len()).unwrap().to_be_bytes());
        out.extend(data);
    }
    out
}

fn verdicts(message: &[u8], records: &Records) -> Result<String> {
    let mut python = Command::new("/usr/bin/python3");
    python.args(["-c", DKIMPY]);
    for (name, strings) in &*records.lock().unwrap() {
        python.args([name, &strings.concat()]);
    }
    let piped = python.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut process = piped.spawn()?;
    let mut input = process.stdin.take().context("standard input")?;
    input.write_all(message)?;
    drop(input);
    let output = process.wait_with_output()?;
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

fn states(summary: &Value) -> Vec<&str> {
    let keys = summary["keys"].as_array().into_iter().flatten();
    keys.filter_map(|k| k["state"].as_str()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn mail_is_signed_once_its_keys_are_published() -> Result<()> {
    let cluster = Cluster::builder().control_planes(1).relays(1).start().await?;
    let records = Records::default();
    let dns = name_server(records.clone()).await?.to_string();
    let rotate = ["dkim", "rotate", DOMAIN, "--no-wait", "--name-server", &dns];
    let made = cluster.admin_json(&rotate).await?;
    ensure!(states(&made) == ["pending", "pending"], "{made}");
    for key in made["keys"].as_array().into_iter().flatten() {
        let record = &key["record"];
        let strings = serde_json::from_value(record["strings"].clone())?;
        let name = record["name"].as_str().context("name")?.to_owned();
        records.lock().unwrap().push((name, strings));
    }
    let used = cluster.admin_json(&rotate).await?;
    ensure!(states(&used) == ["active", "active"], "{used}");

    wait::until("a signature", TIMEOUT, || async {
        let token = load::token();
        let relay = cluster.layout.relays[0].submission;
        let (mut client, _) = Client::starttls(relay).await?;
        ensure!(client.auth_plain(SUBMITTER, PASSWORD).await?.code == 235);
        let content = format!("From: Ann <ann@{DOMAIN}>\r\nSubject: x\r\nX-Ledger: {token}\r\n\r\n.für dich \r\n");
        let to = ["you@remote.example".to_owned()];
        let from = format!("ann@{DOMAIN}");
        let reply = client.transaction(&from, &to, content.as_bytes()).await?;
        ensure!(reply.code == 250, "{reply}");
        client.quit().await;
        let bytes = arrived(&cluster, &token).await?.bytes()?;
        let text = String::from_utf8_lossy(&bytes);
        // The relay may not have received the keys yet, in which case this is retried.
        ensure!(text.starts_with("DKIM-Signature:"), "{text}");
        let verified = verdicts(&bytes, &records)?;
        ensure!(verified == "[True, True]", "{verified}: {text}");
        Ok(())
    })
    .await?;

    let policy = cluster.admin_json(&["policy", "get"]).await?.to_string();
    ensure!(policy.contains("publicKey") && !policy.contains("PRIVATE"));
    cluster.pass()
}
