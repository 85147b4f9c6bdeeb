//! Checks that a volume, a backup and saved evidence of format version 2 can still be read in full.
//!
//! The last build with cluster version 2 wrote the files in `tests/fixtures/format-2`. Its node
//! delivered a traced and a certified message, queued three messages, was restarted, queued four
//! more, and was killed. So some of the mail is in RocksDB, and some only in the WAL. RocksDB's
//! `LOG` files are left out. `inspect.json` is what that build printed for the backup.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::tools;
use serde_json::{Value, json};

use super::{MIB, fixture, text};

const FOLDER: &str = "format-2";
const DOCUMENTS: usize = 5;

fn evidence(name: &str) -> PathBuf {
    fixture::path(FOLDER, "evidence").join(name)
}

/// Runs a command of the CLI that needs no cluster in `folder`, and returns its JSON output.
fn offline(folder: &Path, arguments: &[&str]) -> Result<Value> {
    let mut command = Command::new(tools::binary("sealane")?);
    let output = tools::run(command.args(arguments).current_dir(folder))?;
    Ok(serde_json::from_slice(&output.stdout)?)
}

/// Verifies that `proof` places the saved message in the cosigned log. Returns the message's id.
fn verify_proof(proof: &Path) -> Result<String> {
    let verify = ["trace", "verify", "traced.eml", "--keys", "KEYS"];
    let arguments = [&verify[..], &["--proof", text(proof), "--cosigned", "1"]].concat();
    let verified = offline(&evidence(""), &arguments)?;
    ensure!(verified["status"] == "verified", "{verified}");
    Ok(verified["hops"][0]["id"].as_str().context("id")?.to_owned())
}

/// Verifies that `receipt` proves the delivery of the saved certified message. Returns the id of
/// that delivery.
fn verify_receipt(receipt: &Path) -> Result<String> {
    let verify = ["certified", "verify", text(receipt), "--keys", "KEYS"];
    let arguments = [&verify[..], &["--message", "certified.eml"]].concat();
    let verified = offline(&evidence(""), &arguments)?;
    ensure!(verified["outcome"] == "received", "{verified}");
    ensure!(verified["messageMatches"] == true, "{verified}");
    Ok(verified["tx"].as_str().context("tx")?.to_owned())
}

/// Checks that all mail arrives with the content that the old build signed.
async fn everything_arrives_as_signed(cluster: &Cluster) -> Result<()> {
    fixture::everything_arrives(cluster, DOCUMENTS).await?;
    let message = cluster.layout.root.join("arrived.eml");
    for arrived in cluster.sink.store().list()? {
        let content = arrived.bytes()?;
        fs::write(&message, &content)?;
        let mut verify = Command::new(tools::binary("sealane")?);
        verify.args(["trace", "verify", text(&message), "--keys"]);
        let output = verify.arg(evidence("KEYS")).output()?;
        let verdict: Value = serde_json::from_slice(&output.stdout)?;
        // That build signed only the first MiB of a message.
        let expected = if content.len() > MIB {
            "partial"
        } else {
            "verified"
        };
        ensure!(verdict["status"] == expected, "{verdict}");
    }
    Ok(())
}

#[test]
fn saved_evidence_of_format_2_still_verifies() -> Result<()> {
    verify_proof(&evidence("proof.json"))?;
    verify_receipt(&evidence("receipt.json")).map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_volume_of_format_2_opens_with_its_mail_and_its_evidence() -> Result<()> {
    let mut cluster = fixture::cluster().await?;
    fixture::start_on_volume(&mut cluster, FOLDER).await?;

    let (proof, receipt) = ("proof.json", "receipt.json");
    let id = verify_proof(&evidence(proof))?;
    let shown = cluster.admin_json(&["trace", "show", &id]).await?;
    let proof = cluster.layout.root.join(proof);
    fs::write(&proof, shown["log"].to_string())?;
    verify_proof(&proof)?;

    let tx = verify_receipt(&evidence(receipt))?;
    let receipt = cluster.layout.root.join(receipt);
    let write = ["certified", "evidence", &tx, "--to", text(&receipt)];
    tools::run(cluster.layout.admin().args(write))?;
    verify_receipt(&receipt)?;

    everything_arrives_as_signed(&cluster).await?;
    cluster.pass()
}

#[test]
fn inspecting_a_backup_of_format_2_gives_every_field_that_its_build_gave() -> Result<()> {
    let folder = tempfile::tempdir()?;
    fixture::unpack_backup(FOLDER, folder.path())?;
    let now = offline(folder.path(), &["backup", "inspect", "backup.sealane"])?;
    let saved: Value = serde_json::from_slice(&fs::read(fixture::path(FOLDER, "inspect.json"))?)?;
    for (field, value) in saved.as_object().context("an object")? {
        ensure!(now[field] == *value, "{field}: {now}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_format_2_is_restored_with_its_mail_and_its_keys() -> Result<()> {
    let cluster = fixture::cluster().await?;
    let backup = fixture::unpack_backup(FOLDER, &cluster.layout.root)?;
    let passphrase = fixture::path(FOLDER, "passphrase");
    let restore = ["restore", text(&backup), "--yes"];
    let restore = [&restore[..], &["--passphrase-file", text(&passphrase)]].concat();
    let restored = cluster.admin_json(&restore).await?;
    ensure!(restored["withoutKeys"] == json!([]), "{restored}");
    everything_arrives_as_signed(&cluster).await?;
    cluster.pass()
}
