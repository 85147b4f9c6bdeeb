//! Loads the volumes and backups in `tests/fixtures`, which all hold the same queued mail.
//!
//! Each folder was written by an earlier build. Never regenerate them: they stand in for the data
//! of existing users.

mod evidence;
mod records;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::{Builder, Cluster};
use sealane_tests::{policy, tools, volume, wait};
use serde_json::Value;

pub(super) use self::records::still_prints;

pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
pub(super) const NODE: &str = "control-plane-1";
pub(super) const RELAY: &str = "relay-node-1";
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

/// One folder of `tests/fixtures`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Fixture {
    pub(super) folder: &'static str,
    /// The number of documents in its policy.
    pub(super) documents: usize,
    /// The number of lines in its long message.
    pub(super) long_lines: usize,
}

/// Runs a command of the CLI that needs no cluster in `folder`, and returns its JSON output.
fn offline(folder: &Path, arguments: &[&str]) -> Result<Value> {
    let mut command = Command::new(tools::binary("sealane")?);
    let output = tools::run(command.args(arguments).current_dir(folder))?;
    Ok(serde_json::from_slice(&output.stdout)?)
}

/// Configures one control-plane node and one relay, under the cluster and node names that the fixture's
/// volume records.
pub(super) fn builder() -> Builder {
    let builder = Cluster::builder().name("fixture").control_planes(1);
    builder.relays(1).bare().settings(|s| {
        s.shards = 2;
        // Keep the records of finished mail, however old the fixture is.
        let retention = "history: { keep: 36500d }\ntrace: { retention: 36500d }\n";
        s.control_lines.insert(NODE.into(), retention.into());
    })
}

pub(super) async fn cluster() -> Result<Cluster> {
    builder().start().await
}

/// Starts the cluster after [`Fixture::replace_volume`], and waits until its volume is converted.
pub(super) async fn start_and_convert(cluster: &mut Cluster) -> Result<()> {
    cluster.start(NODE)?;
    cluster.control_plane_ready(TIMEOUT).await?;
    // To the node, the time since the fixture was written is one long downtime.
    cluster.admin_json(&["cluster", "confirm-time"]).await?;
    cluster.start(RELAY)?;
    cluster.ready(RELAY, TIMEOUT).await?;
    cluster.wait_converted(NODE, TIMEOUT).await
}

impl Fixture {
    pub(super) fn path(self, name: &str) -> PathBuf {
        let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../fixtures");
        fixtures.join(self.folder).join(name)
    }

    /// Checks that the policy has as many documents as the fixture, that all its mail is queued, and
    /// that the mail arrives once it is released.
    pub(super) async fn everything_arrives(self, cluster: &Cluster) -> Result<()> {
        let list = cluster.admin_json(&["queue", "list"]).await?;
        ensure!(list["totalWaiting"] == MAIL.len(), "{list}");
        let live = cluster.admin_json(&["policy", "get"]).await?;
        ensure!(live["documents"].as_array().is_some_and(|d| d.len() == self.documents), "{live}");

        // The mail is as old as the fixture, so it must neither expire nor cause delay DSNs.
        let demo = policy::demo(cluster.sink.address(), "[1s]");
        let retry = "lifetime: 36500d, delayNotice: never";
        let patient = demo.replace("lifetime: 5d, tlsLifetime: 24h", retry);
        cluster.apply_policy(&patient).await?;
        cluster.admin_json(&["queue", "release", "--all"]).await?;
        cluster.admin_json(&["queue", "retry", "--all"]).await?;
        let expected: BTreeMap<&str, Vec<&str>> = MAIL.iter().map(|(name, to)| (*name, to.to_vec())).collect();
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
                    ensure!(lines == self.long_lines, "{lines} lines");
                }
                let to = arrived.entry(name.to_owned()).or_default();
                to.extend(one.envelope.recipients);
                to.sort();
            }
            let same = arrived.len() == expected.len()
                && arrived.iter().all(|(name, to)| expected.get(name.as_str()).is_some_and(|all| all == to));
            ensure!(same, "{arrived:?}");
            Ok(())
        })
        .await?;
        cluster.drained(TIMEOUT).await
    }

    /// Kills the cluster, and gives its node the fixture's volume, with the key if it has one.
    pub(super) fn replace_volume(self, cluster: &mut Cluster) -> Result<()> {
        cluster.kill(RELAY)?;
        cluster.kill(NODE)?;
        let layout = &mut cluster.layout;
        let key = self.path("volume.key");
        if key.exists() {
            layout.settings.encryption = true;
            layout.write_control_plane(&layout.control_planes[0])?;
            fs::copy(key, layout.volume_key(NODE))?;
        }
        volume::unpack(&self.path("volume.tar.gz"), &layout.data(NODE))
    }

    /// Unpacks the backup into the directory `into`, and returns its path.
    pub(super) fn unpack_backup(self, into: &Path) -> Result<PathBuf> {
        let packed = self.path("backup.sealane.gz");
        let unpacked = tools::run(Command::new("gzip").arg("-dc").arg(packed))?;
        let backup = into.join("backup.sealane");
        fs::write(&backup, unpacked.stdout)?;
        Ok(backup)
    }

    /// Checks that `backup inspect` still gives every field of `inspect.json` for the backup in
    /// `folder`.
    pub(super) fn inspection_is_unchanged(self, folder: &Path, options: &[&str]) -> Result<()> {
        let inspect = [&["backup", "inspect", "backup.sealane"], options].concat();
        let now = offline(folder, &inspect)?;
        for (field, value) in self.json("inspect.json")?.as_object().context("an object")? {
            ensure!(now[field] == *value, "{field}: {now}");
        }
        Ok(())
    }
}
