//! Checks that a volume and a backup of format version 1 can still be read in full. The files in
//! `tests/fixtures/format-1` were written by the first build with that format.

use anyhow::Result;

use super::fixture::{self, Fixture};
use super::text;

const FIXTURE: Fixture = Fixture { folder: "format-1", documents: 3, long_lines: 22_000 };

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_of_format_1_opens_and_its_mail_is_delivered() -> Result<()> {
    let mut cluster = fixture::cluster().await?;
    FIXTURE.replace_volume(&mut cluster)?;
    fixture::start_and_convert(&mut cluster).await?;
    FIXTURE.everything_arrives(&cluster).await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_format_1_is_restored_and_its_mail_is_delivered() -> Result<()> {
    let cluster = fixture::cluster().await?;
    let backup = FIXTURE.unpack_backup(&cluster.layout.root)?;
    let restore = ["restore", text(&backup), "--yes"];
    cluster.admin_json(&restore).await?;
    FIXTURE.everything_arrives(&cluster).await?;
    cluster.pass()
}
