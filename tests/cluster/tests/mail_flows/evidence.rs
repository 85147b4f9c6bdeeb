//! Checks that third parties can verify a message's signed trace.
use super::*;
use sealane_tests::cluster::http_get;
use serde_json::Value;
use sha2::{Digest, Sha256};

const TO: &str = "bob@remote.example";

/// Sends messages until one arrives with a signed trace, and returns it. A relay accepts mail
/// before it has its signing key.
pub(crate) async fn signed(cluster: &Cluster) -> Result<Vec<u8>> {
    signed_with(cluster, "x\r\n").await
}

async fn signed_with(cluster: &Cluster, body: &str) -> Result<Vec<u8>> {
    wait::until("a message with a signed trace", TIMEOUT, || async {
        let token = load::token();
        let target = cluster.targets(ListenerKind::Submission)[0];
        let mut client = load::connect(target, SUBMITTER, PASSWORD).await?;
        let content = format!("{}X-Ledger: {token}\r\n\r\n{body}", complete(&token));
        let reply = client.transaction("sender@client.example", &[TO.to_owned()], content.as_bytes()).await?;
        ensure!(reply.code == 250, "{reply}");
        client.quit().await;
        let bytes = arrived(cluster, &token).await?.bytes()?.to_vec();
        let text = String::from_utf8_lossy(&bytes);
        ensure!(text.contains("\r\nRelay-Trace: "), "{text}");
        Ok(bytes)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_third_party_verifies_a_signed_trace_offline() -> Result<()> {
    let cluster = Cluster::builder().start().await?;
    let message = signed(&cluster).await?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("letter.eml");
    let keys = folder.path().join("KEYS");
    std::fs::write(&file, &message)?;
    let printed = tools::run(cluster.layout.admin().args(["trace", "keys"]))?;
    std::fs::write(&keys, printed.stdout)?;

    let mut alone = Command::new("unshare");
    alone.args(["--map-root-user", "--net"]);
    alone.arg(cluster.layout.sealane());
    alone.args(["trace", "verify", "-o", "json", "--keys"]);
    let verified = tools::run(alone.arg(&keys).arg(&file))?;
    let verified: Value = serde_json::from_slice(&verified.stdout)?;
    println!("{verified:#}");
    let hop = &verified["hops"][0];
    ensure!(hop["status"] == "verified" && hop["covers"] == "all");
    ensure!(hop["rule"].as_str().is_some_and(|r| r.starts_with("Submitter@")));

    // The cluster reveals the entry record whose hash is in the message, and has it in the trace
    // log.
    let id = hop["id"].as_str().context("id")?;
    let shown = wait::until("the trace in the log", TIMEOUT, || async {
        let shown = cluster.admin_json(&["trace", "show", id]).await?;
        ensure!(!shown["log"].is_null(), "{shown}");
        Ok(shown)
    })
    .await?;
    let record = shown["record"].as_str().context("record")?;
    ensure!(record.contains(&format!("\nsubmitter: {SUBMITTER}\n")), "{record}");
    let hash = data_encoding::HEXLOWER.encode(&Sha256::digest(record));
    ensure!(hop["record"] == hash.as_str(), "{hash}");
    let node = &cluster.layout.control_planes[0];
    wait::until("the head of the log", TIMEOUT, || async {
        let checkpoint = http_get(node.metrics, "/trace/checkpoint").await?;
        ensure!(checkpoint.contains("/trace\n"), "{checkpoint}");
        Ok(())
    })
    .await?;

    let page = folder.path().join("proof.html");
    let to = page.to_string_lossy();
    wait::until("the delivery in the proof", TIMEOUT, || async {
        let _ = std::fs::remove_file(&page);
        let proof = ["message", "proof", id, "--recipient", TO, "--to", &to];
        tools::run(cluster.layout.admin().args(proof))?;
        let shown = std::fs::read_to_string(&page)?;
        ensure!(shown.contains("<td>delivered</td>"), "{shown}");
        ensure!(shown.contains(&format!("<td>{TO}</td>")), "{shown}");
        Ok(())
    })
    .await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn large_and_re_encoded_mail_verifies_with_its_proof_and_forgeries_do_not() -> Result<()> {
    let cluster = Cluster::builder().start().await?;
    signed(&cluster).await?;
    let folder = tempfile::tempdir()?;
    let [file, keys, proof] = ["letter.eml", "KEYS", "proof"].map(|name| folder.path().join(name));
    let printed = tools::run(cluster.layout.admin().args(["trace", "keys"]))?;
    std::fs::write(&keys, printed.stdout)?;
    let verify = |message: &str, with_proof: bool| -> Result<(Option<i32>, Value)> {
        std::fs::write(&file, message)?;
        let mut command = Command::new(cluster.layout.sealane());
        command.args(["trace", "verify", "-o", "json", "--keys"]);
        command.arg(&keys).arg(&file);
        if with_proof {
            command.arg("--proof").arg(&proof);
        }
        let output = command.output()?;
        Ok((output.status.code(), serde_json::from_slice(&output.stdout)?))
    };
    let lines = |count| format!("{:x<62}\r\n", "").repeat(count);
    let long_line = format!("{}\r\n", "x".repeat(1500));
    for body in [lines(24_000), lines(56_000), long_line] {
        let message = signed_with(&cluster, &format!("{body}Pay 100.\r\n")).await?;
        let message = String::from_utf8(message)?;
        let (code, found) = verify(&message, false)?;
        ensure!(code == Some(0), "{found}");
        let id = found["hops"][0]["id"].as_str().context("id")?;
        let shown = wait::until("the trace in the log", TIMEOUT, || async {
            let shown = cluster.admin_json(&["trace", "show", id]).await?;
            ensure!(!shown["log"].is_null(), "{shown}");
            Ok(shown)
        });
        std::fs::write(&proof, shown.await?.to_string())?;
        let (code, found) = verify(&message, true)?;
        ensure!(code == Some(0), "{found}");
        for forged in [
            message.replace("Pay 100.", "Pay 900."),
            format!("Subject: Pay now\r\n{message}"),
            format!("From : ceo@bank.example\r\n{message}"),
        ] {
            let (code, found) = verify(&forged, false)?;
            ensure!(code == Some(1), "{found}");
        }
        let uncovered = message.replace("X-Ledger:", "Resent-From: a@b.example\r\nX-Ledger:");
        let (code, found) = verify(&uncovered, false)?;
        ensure!(code == Some(4) && found["status"] == "partial", "{found}");
    }
    cluster.pass()
}
