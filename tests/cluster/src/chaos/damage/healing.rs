//! A bit flips in a table file of a running node that is configured to heal, and no operator helps.

use std::fs;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};

use super::{STEP_TIMEOUT, check_instructions, hold, largest, mail};
use crate::chaos::redundancy::IN_SYNC_TIMEOUT;
use crate::cluster::Cluster;
use crate::ledger::Ledger;
use crate::powerloss::PowerLoss;
use crate::wait;

/// The node that has bootstrapped the cluster. It leads groups, and its configuration names no peers.
const VICTIM: &str = "control-plane-1";
const OTHER: &str = "control-plane-2";
const SET_ASIDE_LOG_LINE: &str = "the damaged volume is set aside";

/// What else happens while the node heals.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Healing {
    Undisturbed,
    /// Another node is down at first, so the damaged one has to stay down too.
    OtherNodeDown,
    /// All nodes lose power once the volume is set aside, and the healing one comes back first.
    Blackout,
    /// Another node's volume is damaged at the same moment, so neither may heal.
    TwoDamaged,
}

impl Healing {
    pub const ALL: [Self; 4] = [Self::Undisturbed, Self::OtherNodeDown, Self::Blackout, Self::TwoDamaged];
}

/// Runs one case on a cluster of three nodes whose mail stays queued throughout.
///
/// # Errors
/// When the node heals although it must not, or does not although it may, or mail is lost.
pub async fn run(case: Healing) -> Result<()> {
    let mut cluster = start().await?;
    let ledger = Arc::new(Ledger::default());
    hold(&cluster);
    mail(&cluster, &ledger).await;
    cluster.wait_in_sync(IN_SYNC_TIMEOUT).await?;
    flip_until_scrubbed(&mut cluster).await?;
    match case {
        Healing::Undisturbed | Healing::Blackout => {}
        Healing::OtherNodeDown => {
            cluster.kill(OTHER)?;
            stay_down(&mut cluster, &[VICTIM], "group").await?;
            cluster.start(OTHER)?;
        }
        Healing::TwoDamaged => {
            let marker = mark_damaged(&mut cluster, OTHER)?;
            stay_down(&mut cluster, &[VICTIM, OTHER], "group").await?;
            // That volume is intact in truth.
            fs::remove_file(marker)?;
            cluster.start(OTHER)?;
        }
    }
    cluster.ready(OTHER, STEP_TIMEOUT).await?;
    let from = cluster.log_length(VICTIM);
    cluster.start(VICTIM)?;
    until_logged(&cluster, from, SET_ASIDE_LOG_LINE).await?;
    if case == Healing::Blackout {
        let names = cluster.disk_names();
        cluster.lose_power(&names, PowerLoss::Clean)?;
        let from = cluster.log_length(VICTIM);
        cluster.start(VICTIM)?;
        until_logged(&cluster, from, "cannot join through this peer yet").await?;
        names.iter().filter(|name| *name != VICTIM).try_for_each(|name| cluster.start(name))?;
    }
    cluster.ready(VICTIM, STEP_TIMEOUT).await?;
    ensure!(!cluster.log_since(VICTIM, from).contains("founded the cluster"));
    until_finding(&cluster, true).await?;
    cluster.wait_in_sync(IN_SYNC_TIMEOUT).await?;
    until_finding(&cluster, false).await?;
    ensure!(!cluster.layout.data(VICTIM).join("set-aside").exists());

    // The new replicas must be able to stand in for another node's.
    cluster.kill(OTHER)?;
    cluster.sink.script().clear();
    let verdict = ledger.settle(cluster.sink.store(), STEP_TIMEOUT).await?;
    ensure!(verdict.lost.is_empty() && verdict.damaged.is_empty() && verdict.accepted > 0, "{verdict}");
    cluster.start(OTHER)?;
    cluster.wait_in_sync(IN_SYNC_TIMEOUT).await?;

    mark_damaged(&mut cluster, VICTIM)?;
    stay_down(&mut cluster, &[VICTIM], "less than a day ago").await?;
    println!("{case:?}: healed once; {verdict}");
    cluster.pass()
}

async fn start() -> Result<Cluster> {
    let builder = Cluster::builder().control_planes(3).disks().settings(|settings| {
        settings.encryption = true;
        let lines = "healing: true\nscrub: { every: 1s }\n";
        settings.control_lines.extend((1..=3).map(|n| (format!("control-plane-{n}"), lines.to_owned())));
    });
    let cluster = builder.start().await?;
    let path = cluster.layout.config(VICTIM);
    let config = fs::read_to_string(&path)?;
    let lines: Vec<&str> = config.lines().filter(|line| !line.starts_with("  peers:")).collect();
    fs::write(path, lines.join("\n") + "\n")?;
    cluster.wait_converted(VICTIM, STEP_TIMEOUT).await?;
    Ok(cluster)
}

/// Flips a bit of a table file that the node has read, and waits until the node has exited.
async fn flip_until_scrubbed(cluster: &mut Cluster) -> Result<()> {
    // A clean stop moves the WAL's data into table files.
    cluster.terminate(VICTIM, STEP_TIMEOUT).await?;
    let from = cluster.log_length(VICTIM);
    cluster.start(VICTIM)?;
    cluster.ready(VICTIM, STEP_TIMEOUT).await?;
    until_logged(cluster, from, "no damage").await?;
    let (path, offset) = largest(&cluster.layout.data(VICTIM).join("db"), "sst", "")?.at(|size| size / 2);
    let byte = *fs::read(&path)?.get(usize::try_from(offset)?).context("the file has shrunk")?;
    let file = fs::File::options().write(true).open(path)?;
    file.write_all_at(&[byte ^ 8], offset)?;
    file.sync_all()?;
    check_instructions(&cluster.ended(VICTIM, from, STEP_TIMEOUT).await?)?;
    // Only now, because an erasure could have replaced the file.
    let path = cluster.layout.config(VICTIM);
    Ok(fs::write(&path, fs::read_to_string(&path)? + "eraseWithin: 20s\n")?)
}

/// Kills a node, and leaves the marker that a failed read would.
fn mark_damaged(cluster: &mut Cluster, name: &str) -> Result<std::path::PathBuf> {
    cluster.kill(name)?;
    let marker = cluster.layout.data(name).join("DAMAGED");
    fs::write(&marker, "a checksum is wrong")?;
    Ok(marker)
}

/// Starts nodes together, and checks that each exits for this `reason`, and keeps its volume in place.
async fn stay_down(cluster: &mut Cluster, names: &[&str], reason: &str) -> Result<()> {
    let offsets: Vec<u64> = names.iter().map(|name| cluster.log_length(name)).collect();
    names.iter().try_for_each(|name| cluster.start(name))?;
    for (name, from) in names.iter().zip(offsets) {
        let log_text = cluster.ended(name, from, STEP_TIMEOUT).await?;
        check_instructions(&log_text)?;
        let refusal = log_text.lines().find(|line| line.contains("the volume is not set aside"));
        ensure!(refusal.is_some_and(|line| line.contains(reason)), "{log_text}");
        ensure!(cluster.layout.data(name).join("DAMAGED").exists());
    }
    Ok(())
}

async fn until_logged(cluster: &Cluster, from: u64, text: &str) -> Result<()> {
    wait::until(text, STEP_TIMEOUT, || async {
        ensure!(cluster.log_since(VICTIM, from).contains(text), "{}", cluster.tail(VICTIM));
        Ok(())
    })
    .await
}

/// Waits until `doctor` names the volume that was set aside, or no longer does.
async fn until_finding(cluster: &Cluster, expected: bool) -> Result<()> {
    wait::until("the finding of doctor", STEP_TIMEOUT, || async {
        let report = cluster.admin_json(&["doctor", "--no-dns"]).await?.to_string();
        ensure!(report.contains(&format!("{VICTIM} set its volume aside")) == expected, "{report}");
        Ok(())
    })
    .await
}
