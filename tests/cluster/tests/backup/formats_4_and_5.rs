//! Checks that volumes in the erasable layout, backups of all records and saved evidence can still be
//! read in full.
//!
//! The last build with cluster version 17 wrote the files in `tests/fixtures/format-4`, and with
//! encryption those in `format-5`. Its node delivered a traced and a certified message, refused one,
//! and queued three messages. It was restarted, queued four more, and was killed, so these are only
//! in the WAL. `answers.json` has what that build printed for each command line, without the event
//! cursors, which a restore changes, and without what another attempt changes of queued mail.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::wait;
use serde_json::{Value, json};

use super::all_records::printed;
use super::fixture::{self, Fixture, TIMEOUT};
use super::text;

const FORMAT_4: Fixture = Fixture { folder: "format-4", documents: 6, long_lines: 200 };
const FORMAT_5: Fixture = Fixture { folder: "format-5", ..FORMAT_4 };

/// Returns whether `now` has all fields and items of `saved`. It may have more.
fn includes(now: &Value, saved: &Value) -> bool {
    match (now, saved) {
        (Value::Object(now), Value::Object(saved)) => {
            saved.iter().all(|(name, field)| now.get(name).is_some_and(|now| includes(now, field)))
        }
        (Value::Array(now), Value::Array(saved)) => saved.iter().all(|item| now.iter().any(|now| includes(now, item))),
        _ => now == saved,
    }
}

/// Checks that the cluster has the fixture's records, evidence and mail.
async fn holds_everything(cluster: &Cluster, fixture: Fixture) -> Result<()> {
    let saved: BTreeMap<String, Value> = serde_json::from_slice(&fs::read(fixture.path("answers.json"))?)?;
    for (line, saved) in &saved {
        // The search index is built after the start.
        wait::until(line, TIMEOUT, || async {
            let now = Value::from(printed(cluster, line).await?);
            ensure!(includes(&now, saved), "was {saved}\nis  {now}");
            Ok(())
        })
        .await?;
    }
    fixture.evidence_is_given_again(cluster).await?;
    fixture.everything_arrives_as_signed(cluster).await
}

async fn volume_opens_whole(fixture: Fixture) -> Result<()> {
    let mut cluster = fixture::cluster().await?;
    fixture.replace_volume(&mut cluster)?;
    fixture::start_and_convert(&mut cluster).await?;
    holds_everything(&cluster, fixture).await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_volume_of_format_4_opens_whole() -> Result<()> {
    volume_opens_whole(FORMAT_4).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_volume_of_format_5_opens_whole() -> Result<()> {
    volume_opens_whole(FORMAT_5).await
}

#[test]
fn saved_evidence_of_cluster_version_17_still_verifies() -> Result<()> {
    for fixture in [FORMAT_4, FORMAT_5] {
        fixture.saved_evidence_verifies()?;
        fixture.saved_page_and_statement_verify()?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_cluster_version_17_is_inspected_as_before_and_restored_whole() -> Result<()> {
    FORMAT_5.inspection_is_unchanged(&FORMAT_5.path(""), &["--passphrase-file", "passphrase"])?;
    let cluster = fixture::cluster().await?;
    let backup = FORMAT_5.path("backup.sealane");
    let passphrase = FORMAT_5.path("passphrase");
    let restore = ["restore", text(&backup), "--yes"];
    let restore = [&restore[..], &["--passphrase-file", text(&passphrase)]].concat();
    let restored = cluster.admin_json(&restore).await?;
    ensure!(restored["withoutKeys"] == json!([]), "{restored}");
    holds_everything(&cluster, FORMAT_5).await?;
    cluster.pass()
}
