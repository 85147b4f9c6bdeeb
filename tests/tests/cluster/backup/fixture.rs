//! Loads the volumes and backups in `tests/fixtures`, which all hold the same queued mail.
//!
//! Each folder was written by an earlier build. Never regenerate them: they stand in for the data
//! of existing users.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::{policy, tools, wait};

pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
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

pub(super) fn path(folder: &str, name: &str) -> PathBuf {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures");
    fixtures.join(folder).join(name)
}

/// Starts one control-plane node and one relay, under the cluster and node names that the fixture's
/// volume records.
pub(super) async fn cluster() -> Result<Cluster> {
    let builder = Cluster::builder().name("fixture").control_planes(1);
    let builder = builder.relays(1).bare().settings(|s| {
        s.shards = 2;
        // Keep the records of finished mail, however old the fixture is.
        let retention = "history: { keep: 36500d }\ntrace: { retention: 36500d }\n";
        s.control_lines.insert(NODE.into(), retention.into());
    });
    builder.start().await
}

/// Checks that the policy has as many `documents` as the fixture, that all its mail is queued, and
/// that the mail arrives once it is released.
pub(super) async fn everything_arrives(cluster: &Cluster, documents: usize) -> Result<()> {
    let list = cluster.admin_json(&["queue", "list"]).await?;
    ensure!(list["totalWaiting"] == MAIL.len(), "{list}");
    let live = cluster.admin_json(&["policy", "get"]).await?;
    ensure!(
        live["documents"]
            .as_array()
            .is_some_and(|d| d.len() == documents),
        "{live}"
    );

    // The mail is as old as the fixture, so it must neither expire nor cause delay DSNs.
    let demo = policy::demo(cluster.sink.address(), "[1s]");
    let retry = "lifetime: 36500d, delayNotice: never";
    let patient = demo.replace("lifetime: 5d, tlsLifetime: 24h", retry);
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

/// Replaces the cluster's volume with the one of a fixture, and starts the cluster on it.
pub(super) async fn start_on_volume(cluster: &mut Cluster, folder: &str) -> Result<()> {
    let relay = cluster.layout.relays[0].name.clone();
    cluster.kill(&relay)?;
    cluster.kill(NODE)?;
    let volume = cluster.layout.data(NODE);
    fs::remove_dir_all(&volume)?;
    fs::create_dir_all(&volume)?;
    let mut unpack = Command::new("tar");
    unpack.arg("-xzf").arg(path(folder, "volume.tar.gz"));
    tools::run(unpack.arg("-C").arg(&volume))?;
    cluster.start(NODE)?;
    cluster.control_plane_ready(TIMEOUT).await?;
    cluster.start(&relay)?;
    cluster.ready(&relay, TIMEOUT).await
}

/// Unpacks the backup of a fixture into the directory `into`, and returns its path.
pub(super) fn unpack_backup(folder: &str, into: &Path) -> Result<PathBuf> {
    let packed = path(folder, "backup.sealane.gz");
    let unpacked = tools::run(Command::new("gzip").arg("-dc").arg(packed))?;
    let backup = into.join("backup.sealane");
    fs::write(&backup, unpacked.stdout)?;
    Ok(backup)
}
