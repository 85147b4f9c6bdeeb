//! A hook in a relay node's configuration judges and edits incoming mail.

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use super::*;

/// Answers one request as a hook with the protocol `json`. It rejects offers, and marks other mail.
async fn answer(listener: &TcpListener) -> Result<()> {
    let mut stream = BufReader::new(listener.accept().await?.0);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        ensure!(stream.read_line(&mut head).await? > 0, "{head}");
    }
    let head = head.to_lowercase();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    let mut request = vec![0; length.context("no Content-Length")?.parse()?];
    stream.read_exact(&mut request).await?;
    let body = if String::from_utf8(request)?.contains(r#"["Subject","Offer"]"#) {
        r#"{"action": "reject", "text": "No offers"}"#
    } else {
        r#"{"action": "accept", "addHeaders": {"X-Class": "public"}}"#
    };
    let length = body.len();
    let response = format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}");
    Ok(stream.write_all(response.as_bytes()).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hook_rejects_and_edits_mail_and_defers_it_while_it_is_down() -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let checks = format!(
        "checks:\n  senders: false\n  hooks:\n    - {{ name: own, protocol: json, \
         url: 'http://{}/', edit: true, onFailure: tempfail }}\nresolver: {{ dnssec: ignore }}\n",
        listener.local_addr()?
    );
    let builder = Cluster::builder().control_planes(1).relays(1);
    let cluster = builder.settings(|s| s.relay_lines = checks).start().await?;
    let token = load::token();
    let send = async |subject: &str| {
        let mut client = load::connect(cluster.targets(ListenerKind::Mx)[0], "", "").await?;
        let content = format!("Subject: {subject}\r\nX-Ledger: {token}\r\n\r\nText\r\n");
        let from = "ann@news.example";
        let to = [format!("bob@{SERVED}")];
        client.transaction(from, &to, content.as_bytes()).await
    };

    let (reply, ()) = tokio::try_join!(send("Offer"), answer(&listener))?;
    ensure!(reply.code == 550, "{reply}");
    ensure!(reply.to_string().contains("No offers"), "{reply}");

    let (reply, ()) = tokio::try_join!(send("Hello"), answer(&listener))?;
    ensure!(reply.code == 250, "{reply}");
    let delivered = String::from_utf8(arrived(&cluster, &token).await?.bytes()?)?;
    for text in ["Subject: Hello\r\n", "X-Class: public\r\n", "x-own=pass"] {
        ensure!(delivered.contains(text), "{delivered}");
    }

    drop(listener);
    let reply = send("Hello").await?;
    ensure!(reply.code == 451, "{reply}");
    cluster.pass()
}
