//! Checks that a volume, a backup and saved evidence of format version 2 can still be read in full.
//!
//! The last build with cluster version 2 wrote the files in `tests/fixtures/format-2`. Its node
//! delivered a traced and a certified message, queued three messages, was restarted, queued four
//! more, and was killed. So some of the mail is in RocksDB, and some only in the WAL. RocksDB's
//! `LOG` files are left out. `inspect.json` is what that build printed for the backup.

use anyhow::{Result, ensure};
use serde_json::json;

use super::fixture::{self, Fixture};
use super::text;

const FIXTURE: Fixture = Fixture { folder: "format-2", documents: 5, long_lines: 22_000 };

#[test]
fn saved_evidence_of_format_2_still_verifies() -> Result<()> {
    FIXTURE.saved_evidence_verifies()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_volume_of_format_2_opens_with_its_mail_and_its_evidence() -> Result<()> {
    let mut cluster = fixture::cluster().await?;
    FIXTURE.replace_volume(&mut cluster)?;
    fixture::start_and_convert(&mut cluster).await?;
    FIXTURE.evidence_is_given_again(&cluster).await?;
    FIXTURE.everything_arrives_as_signed(&cluster).await?;
    cluster.pass()
}

#[test]
fn inspecting_a_backup_of_format_2_gives_every_field_that_its_build_gave() -> Result<()> {
    let folder = tempfile::tempdir()?;
    FIXTURE.unpack_backup(folder.path())?;
    FIXTURE.inspection_is_unchanged(folder.path(), &[])
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_format_2_is_restored_with_its_mail_and_its_keys() -> Result<()> {
    let cluster = fixture::cluster().await?;
    let backup = FIXTURE.unpack_backup(&cluster.layout.root)?;
    let passphrase = FIXTURE.path("passphrase");
    let restore = ["restore", text(&backup), "--yes"];
    let restore = [&restore[..], &["--passphrase-file", text(&passphrase)]].concat();
    let restored = cluster.admin_json(&restore).await?;
    ensure!(restored["withoutKeys"] == json!([]), "{restored}");
    FIXTURE.everything_arrives_as_signed(&cluster).await?;
    cluster.pass()
}
