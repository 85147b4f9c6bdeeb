//! The proof page of a message, from its submission to a stranger who has only `openssl`.
use super::evidence::signed;
use super::*;
use sealane_tests::ports;
use serde_json::Value;
use std::{fs, path::Path};

const AUTHORITY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/mail_flows/authority.py");
const MANUAL: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/proofs.md");
const TO: &str = "bob@remote.example";
const BLIND: &str = "eve@remote.example";
/// The SHA-256 of the attachment.
const ABC: &str = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";

/// Runs `sealane` in `folder`, and returns its exit code and what it printed.
fn sealane(cluster: &Cluster, folder: &Path, line: &str) -> Result<(Option<i32>, String)> {
    let mut command = cluster.layout.admin();
    let output = command.args(line.split(' ')).current_dir(folder).output()?;
    Ok((output.status.code(), String::from_utf8(output.stdout)?))
}

/// Waits until the only finding of `doctor` about time stamps has this level and contains `text`.
pub(crate) async fn diagnosed(cluster: &Cluster, folder: &Path, level: &str, text: &str) -> Result<()> {
    wait::until("the finding of doctor", TIMEOUT, || async {
        let (_, report) = sealane(cluster, folder, "doctor --no-dns -o json")?;
        let report: Value = serde_json::from_str(&report)?;
        let checks = report["checks"].as_array().into_iter().flatten();
        let found: Vec<&Value> = checks.filter(|c| c["subject"] == "time stamps").collect();
        let is_expected = |c: &Value| c["level"] == level && c["text"].to_string().contains(text);
        ensure!(found.len() == 1 && is_expected(found[0]), "{found:?}");
        Ok(())
    })
    .await
}

/// Returns the commands in the `<pre>` elements of a page, as its reader would copy them.
fn commands_of(page: &str) -> Vec<String> {
    let unescape = |text: &str| {
        ['"', '\'', '<', '>', '&']
            .into_iter()
            .fold(text.to_owned(), |text, c| text.replace(&format!("&#{};", u32::from(c)), &c.to_string()))
    };
    let elements = page.split("<pre>").filter_map(|rest| rest.split_once("</pre>"));
    elements.map(|(text, _)| unescape(text)).collect()
}

fn shell(folder: &Path, commands: &str) -> Result<String> {
    let output = tools::run(Command::new("sh").args(["-c", commands]).current_dir(folder))?;
    Ok(String::from_utf8(output.stdout)?)
}

/// Submits a letter with an attachment and a blind copy. Returns its Message-ID and its content.
async fn submit(cluster: &Cluster) -> Result<(String, String)> {
    let token = load::token();
    let content = format!(
        "{}From: ann@law.example\r\nTo: {TO}\r\nBcc: {BLIND}\r\nX-Ledger: {token}\r\n\
         Subject: =?utf-8?q?K=C3=BCndigung?=\r\nContent-Type: multipart/mixed; boundary=b\r\n\r\n\
         --b\r\n\r\nSee the attachment.\r\n--b\r\nContent-Type: application/pdf; name=notice.pdf\r\n\
         Content-Transfer-Encoding: base64\r\n\r\nYWJj\r\n--b--\r\n",
        complete(&token)
    );
    let target = cluster.targets(ListenerKind::Submission)[0];
    let mut client = load::connect(target, SUBMITTER, PASSWORD).await?;
    let to = [TO.to_owned(), BLIND.to_owned()];
    let reply = client.transaction("ann@law.example", &to, content.as_bytes()).await?;
    ensure!(reply.code == 250, "{reply}");
    client.quit().await;
    arrived(cluster, &token).await?;
    Ok((format!("{token}@client.example"), content))
}

/// Forgets the blind copy's recipient, and checks that the other one keeps all its evidence. `verify`
/// is the command that checks `proof.html` and its time stamp.
async fn outlives_a_forgotten_recipient(
    cluster: &Cluster,
    folder: &Path,
    message_id: &str,
    verify: &str,
) -> Result<()> {
    cluster.drained(TIMEOUT).await?;
    let forget = ["message", "forget", "--address", BLIND];
    let done = cluster.admin_json(&forget).await?;
    ensure!(done["removed"] == 1 && done["keptForOthers"] == 1, "{done}");
    ensure!(done["needsUpgrade"] == false, "{done}");
    let shown = cluster.admin_json(&["message", "show", message_id]).await?;
    let message = &shown["messages"][0];
    ensure!(message["forgottenRecipients"] == 1, "{shown}");
    ensure!(message["recipients"][0]["mailbox"] == TO, "{shown}");
    let id = message["id"].as_str().context("id")?;
    let trace = cluster.admin_json(&["trace", "show", id]).await?;
    let record = trace["record"].as_str().context("record")?;
    ensure!(!trace["log"].is_null() && !record.contains("salt"), "{trace}");

    fs::remove_file(folder.join("proof.html"))?;
    let to = format!("--out={}", folder.join("blind.html").display());
    let of_forgotten = ["message", "proof", id, "--recipient", BLIND, &to];
    let refusal = format!("{:?}", cluster.admin_json(&of_forgotten).await);
    ensure!(refusal.contains("has been forgotten"), "{refusal}");
    let write = format!("message proof {id} --out proof.html");
    for line in [write.as_str(), verify] {
        let (code, printed) = sealane(cluster, folder, line)?;
        ensure!(code == Some(0), "{line}: {printed}");
    }
    let page = fs::read_to_string(folder.join("proof.html"))?;
    ensure!(page.contains("whose records were removed"), "{page}");
    let events = sealane(cluster, folder, &format!("events --id {id}"))?.1;
    let listed = sealane(cluster, folder, "message list -o json")?.1;
    for text in [shown.to_string(), trace.to_string(), page, events, listed] {
        ensure!(text.contains(TO) && !text.contains(BLIND), "{text}");
    }
    Ok(())
}

/// Starts a time-stamping authority in `folder`. Returns it with the configuration that trusts only it.
pub(crate) async fn start_authority(folder: &Path) -> Result<(tokio::process::Child, String)> {
    let port = ports::free()?.port();
    let server = tokio::process::Command::new("python3")
        .args([AUTHORITY, &port.to_string()])
        .arg(folder)
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()?;
    wait::until("the authority", TIMEOUT, || async {
        tokio::net::TcpStream::connect(("127.0.0.1", port)).await?;
        Ok(())
    })
    .await?;
    let line = format!(
        "trace: {{ timestamps: \"http://127.0.0.1:{port}/\", timestampInterval: 1s, timestampCa: \"{}\" }}\n",
        folder.join("authority.pem").display()
    );
    Ok((server, line))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stranger_checks_a_proof_and_its_time_with_openssl_alone() -> Result<()> {
    let authority = tempfile::tempdir()?;
    let folder = tempfile::tempdir()?;
    let authority = authority.path();
    let folder = folder.path();
    fs::write(authority.join("down"), "")?;
    let (_server, line) = start_authority(authority).await?;
    let lines = [("control-plane-1".to_owned(), line)];
    let cluster = Cluster::builder().control_planes(1).relays(1);
    let cluster = cluster.settings(|s| s.control_lines = lines.into());
    let cluster = cluster.start().await?;
    let domain = "kind: Domain\nname: law.example\nrecipients: any\nproofManifest: true\n";
    fs::write(folder.join("policy.yaml"), domain)?;
    ensure!(sealane(&cluster, folder, "policy apply --wait -f policy.yaml")?.0 == Some(0));
    diagnosed(&cluster, folder, "ok", "there is none yet").await?;

    // Mail flows while the authority is down or impersonated, and gets its time stamp afterwards.
    signed(&cluster).await?;
    let (id, content) = submit(&cluster).await?;
    diagnosed(&cluster, folder, "warn", "503").await?;
    fs::rename(authority.join("down"), authority.join("impostor"))?;
    diagnosed(&cluster, folder, "warn", "no trusted issuer").await?;
    fs::remove_file(authority.join("impostor"))?;
    fs::copy(authority.join("authority.pem"), folder.join("authority.pem"))?;
    fs::write(folder.join("KEYS"), sealane(&cluster, folder, "trace keys")?.1)?;
    let write = format!("message proof {id} --recipient {TO} --out proof.html");
    let verify = "proof verify proof.html --keys KEYS --timestamp-ca authority.pem";
    wait::until("the time stamp", TIMEOUT, || async {
        let _ = fs::remove_file(folder.join("proof.html"));
        ensure!(sealane(&cluster, folder, &write)?.0 == Some(0));
        let (code, printed) = sealane(&cluster, folder, verify)?;
        ensure!(code == Some(0), "{printed}");
        Ok(())
    })
    .await?;
    diagnosed(&cluster, folder, "ok", "the last is of").await?;

    let page = fs::read_to_string(folder.join("proof.html"))?;
    for claim in ["<h1>Proof of delivery</h1>", "<td>K\u{fc}ndigung</td>", ABC] {
        ensure!(page.contains(claim), "{claim} in {page}");
    }
    let commands = commands_of(&page);
    let manual = fs::read_to_string(MANUAL)?;
    ensure!(commands.len() == 2 && commands.iter().all(|c| manual.contains(c.as_str())));
    ensure!(shell(folder, &commands[0])? == "Signature Verified Successfully\n");
    let record = shell(folder, &commands[1])?;
    let outcome = format!("\nto: {TO}\nstate: delivered\n");
    for fact in ["Verification: OK\nTime stamp: ", outcome.as_str(), ABC] {
        ensure!(record.contains(fact), "{fact} in {record}");
    }
    ensure!(!record.contains(BLIND) && !page.contains(BLIND));

    // The sender's copy comes from an mbox file, and still has its Bcc field.
    let copy = format!("From - Mon Nov 23 12:00:00 2026\n{}", content.replace('\r', ""));
    let compare = format!("message proof {id} --message copy.eml");
    let verify_copy = format!("{verify} --message copy.eml");
    for (copy, codes) in [(copy.clone(), [0, 0]), (copy.replace("See", "Burn"), [1, 5])] {
        fs::write(folder.join("copy.eml"), copy)?;
        for (line, expected) in [&compare, &verify_copy].into_iter().zip(codes) {
            let (code, printed) = sealane(&cluster, folder, line)?;
            ensure!(code == Some(expected), "{line}: {printed}");
        }
    }

    let other_ca = verify.replace("authority.pem", "other.pem");
    let (certificate, _) = sealane_tests::tls::self_signed_pem(&["other.example".to_owned()])?;
    fs::write(folder.join("other.pem"), certificate)?;
    ensure!(sealane(&cluster, folder, &other_ca)?.0 == Some(3));
    fs::write(folder.join("proof.html"), page.replace(TO, BLIND))?;
    ensure!(sealane(&cluster, folder, verify)?.0 == Some(1));
    ensure!(shell(folder, &commands[0]).is_err());
    outlives_a_forgotten_recipient(&cluster, folder, &id, verify).await?;
    cluster.pass()
}
