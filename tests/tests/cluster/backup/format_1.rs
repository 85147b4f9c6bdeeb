//! Checks that a volume and a backup of format version 1 can still be read in full. The files in
//! `tests/fixtures/format-1` were written by the first build with that format. Never regenerate
//! them: they stand in for the data of existing users.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::{policy, tools, wait};

use super::{cli, text};

const TIMEOUT: Duration = Duration::from_secs(60);
const NODE: &str = "control-plane-1";
/// The `X-Fixture` header field and the recipients of each message. The message to f@one.example is
/// held.
const MAIL: [(&str, &[&str]); 7] = [
    ("small-1", &["a1@one.example"]),
    ("small-2", &["a2@one.example"]),
    ("small-3", &["a3@one.example"]),
    ("two", &["b@one.example", "c@two.example"]),
    ("eight-bit", &["d@two.example"]),
    ("long", &["e@two.example"]),
    ("held", &["f@one.example"]),
];
/// The number of lines in the long message.
const LINES: usize = 22_000;

fn fixture(name: &str) -> PathBuf {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/format-1");
    folder.join(name)
}

/// Starts one control-plane node and one relay, under the cluster and node names that the fixture's
/// volume records.
async fn cluster() -> Result<Cluster> {
    let builder = Cluster::builder().name("fixture").control_planes(1);
    let builder = builder.relays(1).settings(|s| s.shards = 2).bare();
    builder.start().await
}

/// Checks that all mail of the fixture is queued, and that it arrives once it is released.
async fn everything_arrives(cluster: &Cluster) -> Result<()> {
    let list = cluster.admin_json(&["queue", "list"]).await?;
    ensure!(list["totalWaiting"] == MAIL.len(), "{list}");
    let live = cluster.admin_json(&["policy", "get"]).await?;
    ensure!(
        live["documents"].as_array().is_some_and(|d| d.len() == 3),
        "{live}"
    );

    // Extend the queue lifetime, because the mail is as old as the fixture.
    let demo = policy::demo(cluster.sink.address(), "[1s]");
    let patient = demo.replace("lifetime: 5d, tlsLifetime: 24h", "lifetime: 36500d");
    cluster.apply_policy(&patient).await?;
    cluster.admin_json(&["queue", "release", "--all"]).await?;
    cluster.admin_json(&["queue", "retry", "--all"]).await?;
    let expected: BTreeMap<&str, Vec<&str>> =
        MAIL.iter().map(|(name, to)| (*name, to.to_vec())).collect();
    wait::until("all mail in the sink", TIMEOUT, || async {
        let mut arrived: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for one in cluster.sink.store().list()? {
            let bytes = one.bytes()?;
            let content = String::from_utf8_lossy(&bytes);
            let name = content
                .lines()
                .find_map(|line| line.strip_prefix("X-Fixture: "))
                .context("a message that nobody sent")?;
            if name == "long" {
                let lines = content.matches("0123456789 abcdefghijk").count();
                ensure!(lines == LINES, "{lines} lines");
            }
            let to = arrived.entry(name.to_owned()).or_default();
            to.extend(one.envelope.recipients);
            to.sort();
        }
        let same = arrived.len() == expected.len()
            && arrived
                .iter()
                .all(|(name, to)| expected.get(name.as_str()).is_some_and(|all| all == to));
        ensure!(same, "{arrived:?}");
        Ok(())
    })
    .await?;
    cluster.drained(TIMEOUT).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_of_format_1_opens_and_its_mail_is_delivered() -> Result<()> {
    let mut cluster = cluster().await?;
    let relay = cluster.layout.relays[0].name.clone();
    cluster.kill(&relay)?;
    cluster.kill(NODE)?;
    let volume = cluster.layout.data(NODE);
    fs::remove_dir_all(&volume)?;
    fs::create_dir_all(&volume)?;
    let mut unpack = Command::new("tar");
    unpack
        .arg("-xzf")
        .arg(fixture("volume.tar.gz"))
        .arg("-C")
        .arg(&volume);
    tools::run(&mut unpack)?;
    cluster.start(NODE)?;
    cluster.control_plane_ready(TIMEOUT).await?;
    cluster.start(&relay)?;
    cluster.ready(&relay, TIMEOUT).await?;
    everything_arrives(&cluster).await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_format_1_is_restored_and_its_mail_is_delivered() -> Result<()> {
    let cluster = cluster().await?;
    let packed = tools::run(
        Command::new("gzip")
            .arg("-dc")
            .arg(fixture("backup.sealane.gz")),
    )?;
    let backup = cluster.layout.root.join("backup.sealane");
    fs::write(&backup, packed.stdout)?;
    let output = cli(&cluster.layout, &["restore", text(&backup), "--yes"]).await?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{stderr}");
    everything_arrives(&cluster).await?;
    cluster.pass()
}
