//! Checks that `control-plane salvage` rescues the intact mail of a volume that its node refuses.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::{Cluster, number};
use sealane_tests::ledger::Ledger;
use sealane_tests::policy::SERVED;
use sealane_tests::tools;
use serde_json::json;

use super::{MIB, offer, sink, text};

const NODE: &str = "control-plane-1";
const TIMEOUT: Duration = Duration::from_secs(60);
/// The size of the message whose body gets damaged. It dwarfs what precedes it in the WAL.
const DAMAGED_BYTES: usize = MIB;

/// Runs `control-plane` with the configuration of `node` until it exits.
pub(super) fn control_plane(cluster: &Cluster, node: &str, arguments: &[&str]) -> Result<Output> {
    let mut command = Command::new(tools::binary("control-plane")?);
    command.args(arguments).arg("--config");
    Ok(command.arg(cluster.layout.config(node)).output()?)
}

pub(super) fn fails(cluster: &Cluster, node: &str, arguments: &[&str], expected: &str) -> Result<()> {
    let output = control_plane(cluster, node, arguments)?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.code() == Some(1), "{arguments:?}: {stderr}");
    ensure!(stderr.contains(expected), "{arguments:?}: {stderr}");
    Ok(())
}

/// Returns the content of every file below `folder`.
pub(super) fn files(folder: &Path) -> Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut all = BTreeMap::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            all.extend(files(&path)?);
        } else {
            all.insert(path.clone(), fs::read(path)?);
        }
    }
    Ok(all)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_intact_mail_of_a_refused_volume_is_salvaged_restored_and_delivered() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let sink = sink(folder.path()).await?;
    let backup = folder.path().join("backup");
    let passphrase = folder.path().join("secret");
    fs::write(&passphrase, "correct horse\r\n")?;
    let with_passphrase = ["--passphrase-file", text(&passphrase)];
    let salvage = [&["salvage", "--to", text(&backup)], &with_passphrase[..]].concat();
    let small = || {
        let builder = Cluster::builder().control_planes(1).relays(1);
        builder.settings(|s| {
            s.shards = 2;
            s.encryption = true;
            s.control_lines.insert(NODE.into(), "diskBallast: 0\n".into());
        })
    };

    let mut source = small().next_hop(sink.address()).start().await?;
    let key = format!("kind: DkimKey\nname: {SERVED}\nkeys: [{{ selector: a, algorithm: ed25519 }}]\n");
    source.apply_policy(&key).await?;
    let intact = Ledger::default();
    let damaged = Ledger::default();
    offer(&source, &intact, &["deferred-before"], 2000).await?;
    offer(&source, &damaged, &["deferred-damaged"], DAMAGED_BYTES).await?;
    offer(&source, &intact, &["deferred-large"], 3 * MIB).await?;
    fails(&source, NODE, &salvage, "another process holds the lock")?;
    offer(&source, &intact, &["deferred-last"], 2000).await?;
    source.kill(NODE)?;
    source.kill("relay-node-1")?;

    let volume = source.layout.data(NODE);
    let wal = files(&volume.join("db/wal"))?.pop_first();
    let (wal, mut bytes) = wal.context("a WAL")?;
    bytes[DAMAGED_BYTES * 3 / 4] ^= 0x10;
    fs::write(wal, bytes)?;
    let before = files(&volume)?;
    fails(&source, NODE, &[], "the volume is damaged")?;
    let inside = volume.join("backup");
    fails(&source, NODE, &["salvage", "--to", text(&inside)], "inside")?;

    let output = control_plane(&source, NODE, &salvage)?;
    let report = String::from_utf8_lossy(&output.stdout);
    ensure!(output.status.success(), "{output:?}");
    println!("{report}");
    ensure!(report.starts_with("saved: 3 messages"), "{report}");
    let lost: Vec<&str> = report.lines().filter(|l| l.starts_with("lost:")).collect();
    ensure!(matches!(lost[..], [only] if only.contains("to <deferred-damaged@")), "{report}");
    fails(&source, NODE, &salvage, "exists")?;
    ensure!(files(&volume)? == before, "the volume was changed");
    ensure!(fs::read(&backup)?.starts_with(b"age-encryption.org/"));
    source.pass()?;

    sink.script().clear();
    let mut target = small().bare().start().await?;
    let restore = ["restore", text(&backup), "--hold", "salvaged", "--yes"];
    let restore = [&restore[..], &with_passphrase].concat();
    let restored = target.admin_json(&restore).await?;
    ensure!(number(&restored, "messages") == 3, "{restored}");
    ensure!(restored["withoutKeys"] == json!([]), "{restored}");
    target.ready("relay-node-1", TIMEOUT).await?;
    target.admin_json(&["queue", "release", "--all"]).await?;
    target.admin_json(&["queue", "retry", "--all"]).await?;
    let verdict = intact.settle(sink.store(), TIMEOUT).await?;
    verdict.holds()?;
    ensure!(verdict.delivered == 3, "{verdict}");
    target.pass()
}
