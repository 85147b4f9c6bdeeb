//! Certified letters are accepted while a backup is being made, between the exports of two groups.

use std::fs;
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use sealane_tests::cluster::{Builder, Cluster};
use sealane_tests::{policy, wait};
use serde_json::Value;

use super::{cli, text};
use crate::mail_flows::evidence::signed;
use crate::mail_flows::pickup::{Visitor, expect, submit};

pub(super) const TIMEOUT: Duration = Duration::from_secs(90);
pub(super) const NODE: &str = "control-plane-1";
pub(super) const RELAY: &str = "relay-node-1";
pub(super) const REQUEST: &str = "Certified-Delivery: request\r\n\r\nI agree.\r\n";
const RECIPIENTS: [&str; 6] =
    ["a@b.example", "b@b.example", "c@b.example", "d@b.example", "e@b.example", "f@b.example"];
/// The recipient whose letter is submitted during the backup.
const LATE: &str = "late@b.example";

/// Returns a cluster of one node and one relay, which has pick-up and retries only when it is asked to.
pub(super) fn small(shards: u32) -> Builder {
    let builder = Cluster::builder().control_planes(1).relays(1);
    builder.pickup().delays("[1h]").settings(|s| s.shards = shards)
}

pub(super) fn array<'a>(value: &'a Value, field: &str) -> Result<&'a Vec<Value>> {
    value[field].as_array().with_context(|| format!("no {field} in {value}"))
}

/// Returns the certified delivery to a recipient, as `certified list` prints it.
pub(super) async fn delivery(cluster: &Cluster, to: &str) -> Result<Value> {
    let list = cluster.admin_json(&["certified", "list"]).await?;
    let found = array(&list, "deliveries")?.iter().find(|d| d["to"] == to);
    found.cloned().with_context(|| format!("no {to} in {list}"))
}

/// Returns the id of a delivery's message.
pub(super) fn message_id(delivery: &Value) -> Result<&str> {
    let tx = delivery["tx"].as_str().context("tx")?;
    Ok(tx.split_once('-').context("a recipient's number")?.0)
}

/// Returns the state of a message's only recipient, or `None` if the cluster does not know the message.
pub(super) async fn state_of(cluster: &Cluster, id: &str) -> Option<String> {
    let shown = cluster.admin_json(&["message", "show", id]).await.ok()?;
    shown["messages"][0]["recipients"][0]["state"].as_str().map(str::to_owned)
}

/// Accepts an offer on its page, and waits until the letter is delivered.
pub(super) async fn accept(cluster: &Cluster, visitor: &Visitor) -> Result<()> {
    let form = format!("action=accept&code={}", visitor.code(cluster).await?);
    expect(&visitor.post(cluster, 0, &form)?, "The message is accepted")?;
    let delivery = delivery(cluster, visitor.mailbox).await?;
    let id = message_id(&delivery)?;
    wait::until("the delivery of a letter", TIMEOUT, || async {
        let state = state_of(cluster, id).await;
        if state.as_deref() != Some("delivered") {
            // An attempt that ended just as the answer came would wait for an hour.
            cli(&cluster.layout, &["queue", "retry", id]).await?;
        }
        ensure!(state.as_deref() == Some("delivered"), "{state:?}");
        Ok(())
    })
    .await
}

/// Saves the receipt of a delivery as `file`, and returns its verification with the keys in `keys`.
pub(super) async fn verify_receipt(cluster: &Cluster, to: &str, file: &Path, keys: &Path) -> Result<Value> {
    let delivery = delivery(cluster, to).await?;
    let tx = delivery["tx"].as_str().context("tx")?;
    let saved = cli(&cluster.layout, &["certified", "evidence", tx, "--to", text(file)]).await?;
    ensure!(saved.status.success(), "{saved:?}");
    let verify = ["certified", "verify", text(file), "--assurance", "mailbox", "-o", "json", "--keys", text(keys)];
    Ok(serde_json::from_slice(&cli(&cluster.layout, &verify).await?.stdout)?)
}

pub(super) async fn save_keys(cluster: &Cluster, file: &Path) -> Result<()> {
    Ok(fs::write(file, cli(&cluster.layout, &["trace", "keys"]).await?.stdout)?)
}

/// Routes the mail of a restored cluster to its own sink.
pub(super) async fn reroute(cluster: &mut Cluster) -> Result<()> {
    cluster.ready(RELAY, TIMEOUT).await?;
    let demo = policy::demo(cluster.sink.address(), "[1h]");
    cluster.apply_policy_and_wait(&demo).await
}

/// A `backup create` that is suspended. It is killed if the test fails meanwhile.
struct SuspendedBackup(Child);

impl SuspendedBackup {
    /// Starts the command, and suspends it as soon as the first shard has been exported.
    async fn start(cluster: &Cluster, arguments: &[&str]) -> Result<Self> {
        let backup = Self(cluster.layout.admin().args(arguments).stdout(Stdio::null()).spawn()?);
        let deadline = Instant::now() + TIMEOUT;
        while !cluster.log(NODE).contains("group exported") {
            ensure!(Instant::now() < deadline, "no group was exported");
            tokio::task::yield_now().await;
        }
        backup.signal(Signal::SIGSTOP)?;
        Ok(backup)
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill(Pid::from_raw(self.0.id().try_into()?), signal)?)
    }

    fn finish(mut self) -> Result<()> {
        self.signal(Signal::SIGCONT)?;
        let status = tokio::task::block_in_place(|| self.0.wait())?;
        ensure!(status.success(), "backup create: {status}");
        Ok(())
    }
}

impl Drop for SuspendedBackup {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_while_letters_are_accepted_has_a_receipt_for_every_delivery() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let file = |name: &str| folder.path().join(name);
    let backup = file("backup");
    let passphrase = file("passphrase");
    let keys = file("KEYS");
    fs::write(&passphrase, "correct horse\n")?;
    let with_passphrase = ["--passphrase-file", text(&passphrase)];

    let source = small(16).start().await?;
    signed(&source).await?;
    let mut visitors = Vec::new();
    for to in RECIPIENTS {
        submit(&source, &[to], REQUEST).await?;
        visitors.push(Visitor::new(&source, to).await?);
    }
    let create = ["backup", "create", "--encrypt", "--to", text(&backup)];
    let suspended = SuspendedBackup::start(&source, &[&create[..], &with_passphrase].concat()).await?;
    let (accepted, open) = RECIPIENTS.split_at(4);
    for visitor in &visitors[..accepted.len()] {
        accept(&source, visitor).await?;
    }
    submit(&source, &[LATE], REQUEST).await?;
    visitors.push(Visitor::new(&source, LATE).await?);
    suspended.finish()?;
    source.pass()?;

    let mut target = small(16).bare().start().await?;
    let restore = ["restore", text(&backup), "--yes", "--hold", "not rerouted"];
    target.admin_json(&[&restore[..], &with_passphrase].concat()).await?;
    save_keys(&target, &keys).await?;
    // Group 0 was exported last, so it has every answer, whichever shards were exported before them.
    for to in accepted {
        let found = verify_receipt(&target, to, &file(to), &keys).await?;
        ensure!(found["outcome"] == "received" && found["unknown"].is_null(), "{found}");
        let id = message_id(&delivery(&target, to).await?)?.to_owned();
        ensure!(state_of(&target, &id).await.is_some(), "the letter to {to} is lost");
    }
    // The late offer can be accepted exactly if its letter is in the backup.
    let late = delivery(&target, LATE).await?;
    let has_late = state_of(&target, message_id(&late)?).await.is_some();
    ensure!(has_late == (late["state"] != "unknown since a backup"), "{late}");
    let found = verify_receipt(&target, LATE, &file(LATE), &keys).await?;
    ensure!(found["unknown"].is_object(), "{found}");

    reroute(&mut target).await?;
    target.admin_json(&["queue", "release", "--all"]).await?;
    for visitor in &visitors[accepted.len()..RECIPIENTS.len()] {
        accept(&target, visitor).await?;
    }
    for to in open {
        let found = verify_receipt(&target, to, &file(to), &keys).await?;
        ensure!(found["outcome"] == "received" && found["unknown"].is_object(), "{found}");
    }
    for to in accepted {
        let delivery = delivery(&target, to).await?;
        let id = message_id(&delivery)?;
        wait::until("an accepted letter", TIMEOUT, || async {
            cli(&target.layout, &["queue", "retry", id]).await?;
            ensure!(state_of(&target, id).await.as_deref() == Some("delivered"));
            Ok(())
        })
        .await?;
    }
    let statement = target.admin_json(&["statement", "--day", "today"]).await?;
    ensure!(statement["balanced"] == true, "{statement}");
    target.pass()
}
