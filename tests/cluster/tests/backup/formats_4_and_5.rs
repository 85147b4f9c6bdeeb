//! Checks that volumes in the erasable layout, backups of all records and saved evidence can still be
//! read in full.
//!
//! The last build with cluster version 17 wrote the files in `tests/fixtures/format-4`, and with
//! encryption those in `format-5`. Its node delivered a traced and a certified message, refused one,
//! and queued three messages. It was restarted, queued four more, and was killed, so these are only
//! in the WAL. `answers.json` has what that build printed for each command line, without the event
//! cursors, which a restore changes, and without what another attempt changes of queued mail.

use anyhow::Result;

use super::fixture::{self, Fixture};

const FORMAT_4: Fixture = Fixture { folder: "format-4", documents: 6, long_lines: 200 };
const FORMAT_5: Fixture = Fixture { folder: "format-5", ..FORMAT_4 };

async fn volume_opens_whole(fixture: Fixture) -> Result<()> {
    let mut cluster = fixture::cluster().await?;
    fixture.replace_volume(&mut cluster)?;
    fixture::start_and_convert(&mut cluster).await?;
    fixture.everything_is_kept(&cluster).await?;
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
    let cluster = fixture::cluster().await?;
    FORMAT_5.inspect_and_restore(&cluster).await?;
    FORMAT_5.everything_is_kept(&cluster).await?;
    cluster.pass()
}
