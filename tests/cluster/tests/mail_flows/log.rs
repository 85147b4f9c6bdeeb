//! The trace log: its signatures by nodes and witnesses, public read access, and key rotation.
use super::evidence::signed;
use super::*;
use sealane_tests::{ports, tls};
use serde_json::Value;
use std::path::Path;

const HERE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/mail_flows");

/// Runs a Python script and returns its standard output.
fn python(script: &str, args: &[&str]) -> Result<String> {
    let output = tools::run(Command::new("python3").arg(script).args(args))?;
    Ok(String::from_utf8(output.stdout)?)
}

/// Saves a message to a file, and returns the result of `sealane trace verify` for it.
fn verify(cluster: &Cluster, folder: &Path, message: &[u8], more: &[&str]) -> Result<Value> {
    let file = folder.join("letter.eml");
    let keys = folder.join("trusted");
    std::fs::write(&file, message)?;
    let mut command = Command::new(cluster.layout.sealane());
    command.args(["trace", "verify", "-o", "json", "--keys"]);
    let stdout = tools::run(command.arg(keys).arg(file).args(more))?;
    Ok(serde_json::from_slice(&stdout.stdout)?)
}

/// Writes the cluster's public keys to `KEYS`. Writes them with the witness's key to `trusted`,
/// which is what a third party would have.
fn save_keys(cluster: &Cluster, folder: &Path) -> Result<()> {
    let keys = tools::run(cluster.layout.admin().args(["trace", "keys"]))?.stdout;
    std::fs::write(folder.join("KEYS"), &keys)?;
    let witness = std::fs::read(folder.join("witness"))?;
    Ok(std::fs::write(folder.join("trusted"), [keys, witness].concat())?)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_is_signed_by_nodes_and_witnesses_and_outlives_keys_and_leaders() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let folder = folder.path();
    let path = |name: &str| folder.join(name).display().to_string();
    let port = ports::free()?.port();
    std::fs::write(path("KEYS"), "")?;
    let _witness = tokio::process::Command::new("python3")
        .args([&format!("{HERE}/witness.py"), &port.to_string(), &path("")])
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()?;
    let key = wait::until("the witness", TIMEOUT, || async {
        let key = std::fs::read_to_string(path("witness"))?;
        ensure!(key.ends_with('\n'), "{key}");
        Ok(key)
    })
    .await?;
    // The second witness is unreachable, which must not delay anything.
    let silent = std::fs::read_to_string(path("silent"))?;
    let policy = format!(
        "witness one {} http://127.0.0.1:{port}/\nwitness two {} http://127.0.0.1:{}/\n",
        key.trim(),
        silent.trim(),
        ports::free()?.port()
    );
    std::fs::write(path("witnesses"), policy)?;
    let (certificate, secret) = tls::self_signed_pem(&["127.0.0.1".to_owned()])?;
    std::fs::write(path("log.crt"), certificate)?;
    std::fs::write(path("log.key"), secret)?;
    let nodes = ["control-plane-1", "control-plane-2", "control-plane-3"];
    let mut readers = Vec::new();
    let mut lines = std::collections::BTreeMap::new();
    for node in nodes {
        let at = ports::free()?;
        readers.push(format!("https://{at}"));
        let line = format!(
            "trace: {{ listen: \"{at}\", certificate: {}, key: {}, witnesses: {} }}\n",
            path("log.crt"),
            path("log.key"),
            path("witnesses")
        );
        lines.insert(node.to_owned(), line);
    }
    let cluster = Cluster::builder().settings(|s| s.control_lines = lines);
    let mut cluster = cluster.start().await?;

    let first = signed(&cluster).await?;
    save_keys(&cluster, folder)?;
    let hop = verify(&cluster, folder, &first, &[])?["hops"][0].clone();
    let id = hop["id"].as_str().context("id")?;
    let proof = wait::until("all signatures under the log", TIMEOUT, || async {
        let shown = cluster.admin_json(&["trace", "show", id]).await?;
        let head = shown["log"]["checkpoint"].as_str().context("no proof")?;
        // The log itself, three nodes and one witness sign.
        ensure!(head.matches('\u{2014}').count() == 5, "{head}");
        Ok(shown)
    })
    .await?;
    std::fs::write(path("proof.json"), proof.to_string())?;
    save_keys(&cluster, folder)?;
    let proven = ["--proof", &path("proof.json"), "--cosigned", "4"];
    let found = verify(&cluster, folder, &first, &proven)?;
    let cosigned = found["log"]["cosigned"].as_array().context("cosigned")?;
    ensure!(cosigned.len() == 4, "{found:#}");
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../proto/mail/evidence/tests/logged.py");
    let files = [path("letter.eml"), path("proof.json"), path("trusted")];
    let stdout = python(script, &files.each_ref().map(String::as_str))?;
    for name in nodes.into_iter().chain(["witness.example/w1"]) {
        ensure!(stdout.contains(&format!("{name}+")), "{stdout}");
    }
    for url in &readers {
        let read = python(&format!("{HERE}/read_log.py"), &[url, &path("log.crt")])?;
        ensure!(read.trim().parse::<u64>()? > 0, "{url}: {read}");
    }

    // Rotate the key, and force a change of leader.
    let rotated = cluster.admin_json(&["trace", "keys", "rotate"]).await?;
    let new = rotated["key"].as_str().context("key")?;
    // Keep only the key's name and id. The base64 part after them may contain `+` too.
    let new = new.splitn(3, '+').take(2).collect::<Vec<_>>().join("+");
    let (leader, _) = cluster.leader_and_follower(0).await?;
    cluster.kill(&leader)?;
    for relay in cluster.layout.relays.clone() {
        cluster.terminate(&relay.name, TIMEOUT).await?;
        cluster.start(&relay.name)?;
        cluster.ready(&relay.name, TIMEOUT).await?;
    }
    save_keys(&cluster, folder)?;
    let second = signed(&cluster).await?;
    let signers = [&first, &second].map(|message| {
        let found = verify(&cluster, folder, message, &[])?;
        ensure!(found["status"] == "verified", "{found:#}");
        anyhow::Ok(found["hops"][0]["signer"].clone())
    });
    let [before, after] = signers;
    ensure!(before? == hop["signer"] && after? == new.as_str(), "{new}");
    cluster.pass()
}
