//! Checks that a node which fails at its start leaves a volume in its format, so that the version
//! which wrote it can still open it.

use std::collections::BTreeMap;
use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::volume;

const TIMEOUT: Duration = Duration::from_secs(60);
const NODE: &str = "control-plane-1";
const OTHER: &str = "control-plane-2";
/// A volume that belongs to [`NODE`].
const FORMAT_1: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../fixtures/format-1/volume.tar.gz");

/// Returns the content of every file below `folder`, except for the large ballast.
pub(crate) fn contents(folder: &Path) -> Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut all = BTreeMap::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            all.extend(contents(&path)?);
        } else if !path.ends_with("BALLAST") {
            all.insert(path.clone(), fs::read(path)?);
        }
    }
    Ok(all)
}

/// Starts a node that must exit by itself, and returns what it logged.
pub(crate) async fn failed_start(cluster: &mut Cluster, name: &str) -> Result<String> {
    let from = cluster.log_length(name);
    cluster.start(name)?;
    cluster.ended(name, from, TIMEOUT).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_start_leaves_the_volume_in_its_format() -> Result<()> {
    let mut cluster = Cluster::builder().relays(1).start().await?;
    cluster.wait_converted(NODE, TIMEOUT).await?;
    for name in [NODE, OTHER] {
        cluster.terminate(name, TIMEOUT).await?;
    }
    let volume = cluster.layout.data(NODE);
    let before = contents(&volume)?;

    let taken = TcpListener::bind(cluster.layout.control_planes[0].listen)?;
    let log = failed_start(&mut cluster, NODE).await?;
    ensure!(log.contains("listen: "), "{log}");
    ensure!(contents(&volume)? == before, "a file was changed");
    drop(taken);

    // A node has to open a volume to learn that it belongs to another node.
    let own = cluster.layout.data(OTHER);
    let mut refuse = async |format: &[u8]| {
        let log = failed_start(&mut cluster, OTHER).await?;
        ensure!(log.contains("this is the volume of"), "{log}");
        ensure!(fs::read(own.join("FORMAT"))? == format && !own.join("db/wal").exists());
        anyhow::Ok(())
    };
    volume::unpack(Path::new(FORMAT_1), &own)?;
    refuse(&[1]).await?;
    fs::remove_dir_all(&own)?;
    fs::rename(&volume, &own)?;
    refuse(&before[&volume.join("FORMAT")]).await?;

    fs::rename(&own, &volume)?;
    for name in [NODE, OTHER] {
        cluster.start(name)?;
    }
    cluster.ready(NODE, TIMEOUT).await?;
    cluster.pass()
}
