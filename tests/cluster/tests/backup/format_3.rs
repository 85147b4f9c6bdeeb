//! Checks that an encrypted volume of format version 3, an encrypted backup and saved evidence can
//! still be read in full.
//!
//! A build with cluster version 8 wrote the files in `tests/fixtures/format-3`. Its node delivered a
//! traced and a certified message, suppressed an address, and queued three messages. A round of
//! erasure then left that address in the MANIFEST. The node suppressed another address, queued four
//! more messages, and was killed, so these are only in the WAL. The JSON files are what that build
//! printed.

use std::fs;

use anyhow::{Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::volume::VolumeCopy;
use serde_json::{Value, json};

use super::fixture::{self, Fixture, NODE, TIMEOUT};
use super::text;

const FIXTURE: Fixture = Fixture {
    folder: "format-3",
    documents: 6,
    // Ciphertext cannot be compressed, so the long message only just belongs in a blob file.
    long_lines: 200,
};
const SUPPRESSED: [&str; 2] = ["suppressed-early", "suppressed-late"];

async fn both_addresses_are_suppressed(cluster: &Cluster) -> Result<()> {
    let saved: Value = serde_json::from_slice(&fs::read(FIXTURE.path("suppressions.json"))?)?;
    let list = cluster.admin_json(&["suppression", "list"]).await?;
    ensure!(list["suppressions"] == saved["suppressions"], "{list}");
    Ok(())
}

#[test]
fn saved_evidence_of_format_3_still_verifies() -> Result<()> {
    FIXTURE.saved_evidence_verifies()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_volume_of_format_3_opens_whole_and_then_hides_its_suppressed_addresses() -> Result<()> {
    let mut cluster = fixture::cluster().await?;
    FIXTURE.replace_volume(&mut cluster)?;
    let before = VolumeCopy::without_key(&cluster.layout, NODE).await?;
    ensure!(before.reveals(&SUPPRESSED) == SUPPRESSED);

    fixture::start_and_convert(&mut cluster).await?;
    both_addresses_are_suppressed(&cluster).await?;
    let delivered = ["message", "list", "--to", "carol@far.example"];
    let delivered = cluster.admin_json(&delivered).await?;
    ensure!(delivered["messages"][0]["state"] == "delivered", "{delivered}");
    FIXTURE.evidence_is_given_again(&cluster).await?;
    FIXTURE.everything_arrives_as_signed(&cluster).await?;

    let after = VolumeCopy::without_key(&cluster.layout, NODE).await?;
    let places = after.places(&SUPPRESSED);
    ensure!(places.is_empty(), "{places:?}");
    cluster.kill(NODE)?;
    cluster.start(NODE)?;
    cluster.control_plane_ready(TIMEOUT).await?;
    both_addresses_are_suppressed(&cluster).await?;
    cluster.pass()
}

#[test]
fn inspecting_a_backup_of_format_3_gives_every_field_that_its_build_gave() -> Result<()> {
    let passphrase = ["--passphrase-file", "passphrase"];
    FIXTURE.inspection_is_unchanged(&FIXTURE.path(""), &passphrase)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_encrypted_backup_of_format_3_is_restored_with_its_mail_keys_and_suppressions() -> Result<()> {
    let cluster = fixture::cluster().await?;
    let backup = FIXTURE.path("backup.sealane");
    let passphrase = FIXTURE.path("passphrase");
    let restore = ["restore", text(&backup), "--yes"];
    let restore = [&restore[..], &["--passphrase-file", text(&passphrase)]].concat();
    let restored = cluster.admin_json(&restore).await?;
    ensure!(restored["withoutKeys"] == json!([]), "{restored}");
    both_addresses_are_suppressed(&cluster).await?;
    FIXTURE.everything_arrives_as_signed(&cluster).await?;
    cluster.pass()
}
