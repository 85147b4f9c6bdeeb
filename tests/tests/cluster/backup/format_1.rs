//! Checks that a volume and a backup of format version 1 can still be read in full. The files in
//! `tests/fixtures/format-1` were written by the first build with that format.

use anyhow::Result;

use super::{fixture, text};

const FOLDER: &str = "format-1";
const DOCUMENTS: usize = 3;

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_of_format_1_opens_and_its_mail_is_delivered() -> Result<()> {
    let mut cluster = fixture::cluster().await?;
    fixture::start_on_volume(&mut cluster, FOLDER).await?;
    fixture::everything_arrives(&cluster, DOCUMENTS).await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_format_1_is_restored_and_its_mail_is_delivered() -> Result<()> {
    let cluster = fixture::cluster().await?;
    let backup = fixture::unpack_backup(FOLDER, &cluster.layout.root)?;
    let restore = ["restore", text(&backup), "--yes"];
    cluster.admin_json(&restore).await?;
    fixture::everything_arrives(&cluster, DOCUMENTS).await?;
    cluster.pass()
}
