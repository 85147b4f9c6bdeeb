//! Faults of volumes: power loss, full and slow disks, damage and replacement.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::DirEntryExt;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rand::Rng;
use rand::seq::{IndexedRandom, SliceRandom};
use serde_json::Value;

use super::super::stats::waiting;
use super::super::{SYNC_DELAY_MS, damage};
use super::{NoEffect, RECOVERY_TIMEOUT, Run};
use crate::cluster::number;
use crate::powerloss::PowerLoss;
use crate::{membership, wait};

/// The free bytes of a "full" disk, which are below the default reserve.
const FULL: u64 = 200_000_000;
/// The sync latency of a node that receives snapshots, in milliseconds. Each snapshot then stays on
/// the volume long enough to be seen, because it takes at least four syncs.
const SNAPSHOT_SYNC_DELAY_MS: u64 = 30;
/// The timeout for a joining node to receive its next snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(15);
/// The maximum number of power losses of a joining node.
const MAX_POWER_LOSSES: usize = 8;

impl Run {
    pub(super) async fn lose_power(&mut self, torn: bool) -> Result<String> {
        let how = match (torn, self.rng.random_bool(0.5)) {
            (false, _) => PowerLoss::Clean,
            (true, true) => PowerLoss::Torn(self.rng.random()),
            (true, false) => PowerLoss::Reordered(self.rng.random()),
        };
        // Exclude the spare, which writes so little that it would lose nothing.
        let active = self.members().await?.active;
        let mut names = active.clone();
        names.shuffle(&mut self.rng);
        names.truncate(self.rng.random_range(1..=names.len()));
        self.stats.at_stake += usize::try_from(waiting(&self.cluster).await?)?;
        self.cluster.slow_syncs(&names, SYNC_DELAY_MS)?;
        self.pause(100..500).await;
        let before = self.cluster.disk_statistics()?;
        self.cluster.lose_power(&names, how)?;
        self.cluster.slow_syncs(&names, 0)?;
        let after = self.cluster.disk_statistics()?;
        ensure!(after.power_losses == before.power_losses + names.len() as u64, "no power loss");
        let gone = active.iter().filter(|name| names.contains(name)).count();
        let mut silent = String::new();
        if gone * 2 > active.len() {
            silent = format!(", {}", self.check_no_mail_accepted(1000).await?);
            // The remaining nodes have no quorum.
            for name in active.iter().filter(|name| !names.contains(name)) {
                self.wait_until_not_ready(name).await?;
                silent.push_str(&format!(", {name} says that it is not ready"));
            }
        } else {
            self.pause(0..2000).await;
        }
        for name in &names {
            self.cluster.start(name)?;
        }
        let bytes = after.discarded - before.discarded;
        let gone = after.discarded_names - before.discarded_names;
        ensure!(bytes + gone > 0, NoEffect("everything was synced"));
        Ok(format!("{how:?} of {}, {bytes} bytes and {gone} names gone{silent}", names.join(", "),))
    }

    async fn noticed_to_be_full(&self, names: &[String], from: &[u64]) -> Result<()> {
        wait::until("the disk is noticed to be full", RECOVERY_TIMEOUT, || async {
            for (name, from) in names.iter().zip(from) {
                let new = self.cluster.log_since(name, *from);
                ensure!(new.contains("crossed the reserve"), "{name}");
            }
            Ok(())
        })
        .await
    }

    fn log_lengths(&self, names: &[String]) -> Vec<u64> {
        names.iter().map(|name| self.cluster.log_length(name)).collect()
    }

    /// Lifts the space limit, and restarts the nodes that exited because their database ran out of
    /// space.
    fn make_space(&mut self, names: &[String]) -> Result<()> {
        for name in names {
            self.cluster.disk(name)?.command("space unlimited")?;
            if self.cluster.has_ended(name)? {
                self.cluster.start(name)?;
            }
        }
        Ok(())
    }

    pub(super) async fn disk_full(&mut self) -> Result<String> {
        let names = self.one_or_all_nodes()?;
        let from = self.log_lengths(&names);
        for name in &names {
            self.cluster.disk(name)?.command(&format!("space {FULL}"))?;
        }
        self.noticed_to_be_full(&names, &from).await?;
        self.pause(1000..5000).await;
        self.make_space(&names)?;
        Ok(names.join(", "))
    }

    /// Leaves nodes no free space, so that they exit. Restarted on the full disk, they must
    /// continue with the space of their ballast.
    pub(super) async fn disk_exhausted(&mut self) -> Result<String> {
        // Exclude the spare, which writes so little that it may keep running for minutes.
        let mut names = self.members().await?.active;
        if self.rng.random_bool(0.5) {
            names.shuffle(&mut self.rng);
            names.truncate(1);
        }
        for name in &names {
            self.cluster.has_ballast(name, RECOVERY_TIMEOUT).await?;
        }
        let before = self.cluster.disk_statistics()?.no_space;
        let from = self.log_lengths(&names);
        for name in &names {
            self.cluster.disk(name)?.command("space 0")?;
        }
        let noticed = self.cluster.out_of_space(&names, RECOVERY_TIMEOUT).await?;
        let refused = self.cluster.disk_statistics()?.no_space - before;
        ensure!(refused + noticed > 0, "the disk was never asked for space");
        for name in &names {
            self.cluster.start(name)?;
        }
        for (name, from) in names.iter().zip(&from) {
            // It need not be ready, because a full follower may be out of sync until it has room.
            wait::until("a start on a full disk", RECOVERY_TIMEOUT, || async {
                let new = self.cluster.log_since(name, *from);
                ensure!(new.contains(damage::STARTED_LOG_LINE), "{new}");
                Ok(())
            })
            .await?;
            let new = self.cluster.log_since(name, *from);
            ensure!(new.contains("the ballast is deleted"), "{name} had space");
        }
        self.pause(1000..3000).await;
        self.cluster.all_alive()?;
        self.make_space(&names)?;
        for name in &names {
            self.cluster.has_ballast(name, RECOVERY_TIMEOUT).await?;
        }
        Ok(format!("{}, {refused} writes found no space; ended, and started again while full", names.join(", ")))
    }

    pub(super) async fn disk_slow(&mut self) -> Result<String> {
        // Exclude the spare, which writes too little to be affected.
        let mut names = self.members().await?.active;
        if self.rng.random_bool(0.5) {
            names.shuffle(&mut self.rng);
            names.truncate(1);
        }
        let time = self.rng.random_range(200..3000);
        let before = self.cluster.syncs(&names)?;
        self.cluster.slow_syncs(&names, time)?;
        self.pause(4000..9000).await;
        self.cluster.slow_syncs(&names, 0)?;
        let syncs = self.cluster.syncs(&names)? - before;
        ensure!(syncs > 0, NoEffect("nothing was synced meanwhile"));
        Ok(format!("{}, {time} ms, {syncs} syncs", names.join(", ")))
    }

    pub(super) async fn sync_fails(&mut self) -> Result<String> {
        // Exclude the spare, which may write nothing for minutes.
        let active = self.members().await?.active;
        let name = active.choose(&mut self.rng).context("a node")?.clone();
        let failed = |run: &Self| -> Result<u64> {
            let statistics = run.cluster.disk(&name)?.statistics()?;
            Ok(statistics.failed_syncs + statistics.failed_writes)
        };
        let what = if self.rng.random_bool(0.5) { "sync" } else { "write" };
        let before = failed(self)?;
        let from = self.cluster.log_length(&name);
        // Retry, because the failed write may hit the database's diagnostic log, which is harmless.
        for more in (0..3).rev() {
            self.cluster.disk(&name)?.command(&format!("eio {what} 1"))?;
            let ended = self.cluster.ended(&name, from, RECOVERY_TIMEOUT / 6).await;
            if ended.is_ok() || more == 0 {
                ended?;
                break;
            }
        }
        ensure!(failed(self)? > before, "no {what} failed");
        let description = self.refuses(&name).await?;
        self.rejoin_with_empty_volume(&name).await?;
        Ok(format!("{name}, a {what} failed, {description}"))
    }

    /// Restores an old copy of a node's volume, after the node has synced newer data.
    pub(super) async fn old_image(&mut self) -> Result<String> {
        let active = self.members().await?.active;
        let name = active.choose(&mut self.rng).context("a node")?.clone();
        let copy = tempfile::tempdir()?;
        self.cluster.terminate(&name, RECOVERY_TIMEOUT).await?;
        self.cluster.copy_volume(&name, copy.path())?;
        self.cluster.start(&name)?;
        self.cluster.ready(&name, RECOVERY_TIMEOUT).await?;
        damage::wait_for_newer_state(&self.cluster, &name, copy.path()).await?;
        self.cluster.kill(&name)?;
        self.cluster.put_volume(&name, copy.path())?;
        let description = self.refuses(&name).await?;
        self.rejoin_with_empty_volume(&name).await?;
        Ok(format!("{name}, {description}"))
    }

    pub(super) async fn bit_flip(&mut self) -> Result<String> {
        // Exclude the spare, whose WAL may hold nothing that it must keep.
        let active = self.members().await?.active;
        let name = active.choose(&mut self.rng).context("a node")?.clone();
        self.cluster.kill(&name)?;
        let flip = damage::largest_log(&self.cluster, &name)?;
        self.cluster.disk(&name)?.command(&flip)?;
        let description = self.refuses(&name).await?;
        self.rejoin_with_empty_volume(&name).await?;
        Ok(format!("{name}, {flip}, {description}"))
    }

    /// Starts a node, and checks that it exits before it votes, with instructions for the operator.
    async fn refuses(&mut self, name: &str) -> Result<&'static str> {
        let from = self.cluster.log_length(name);
        self.cluster.start(name)?;
        let description = self.cluster.ended(name, from, RECOVERY_TIMEOUT).await?;
        damage::check_instructions(&description)?;
        damage::check_never_started(&description)?;
        Ok("it refused the volume")
    }

    /// Empties a node's volume and lets it join as a new node, which receives snapshots of all
    /// groups under load.
    pub(super) async fn rejoin_with_empty_volume(&mut self, name: &str) -> Result<()> {
        self.cluster.empty_volume(name)?;
        let from = self.cluster.log_length(name);
        self.cluster.start(name)?;
        self.joined(name, from).await
    }

    async fn joined(&self, name: &str, from: u64) -> Result<()> {
        wait::until(&format!("{name} joined"), RECOVERY_TIMEOUT, || async {
            let new = self.cluster.log_since(name, from);
            ensure!(new.contains("joined the cluster"), "{new}");
            Ok(())
        })
        .await
    }

    /// Returns the inode number and group of each snapshot on a volume that is not installed yet.
    /// Inode numbers are never reused here.
    fn staged(&self, name: &str) -> Result<Vec<(u64, u64)>> {
        let files = fs::read_dir(self.cluster.layout.data(name))?.flatten();
        let snapshot = |file: fs::DirEntry| {
            let name = file.file_name().into_string().ok()?;
            let (group, _) = name.strip_prefix("snapshot-")?.split_once('-')?;
            Some((file.ino(), group.parse().ok()?))
        };
        Ok(files.filter_map(snapshot).collect())
    }

    /// Waits for a snapshot whose inode number is above `old`.
    async fn receives_a_snapshot(&self, name: &str, old: u64) -> Result<Option<(u64, u64)>> {
        let until = Instant::now() + SNAPSHOT_TIMEOUT;
        while Instant::now() < until {
            let staged = self.staged(name)?;
            if let Some(new) = staged.into_iter().find(|(file, _)| *file > old) {
                return Ok(Some(new));
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        Ok(None)
    }

    /// Waits until `gone` leads no group, and returns each group's leader.
    async fn leaders_without(&self, gone: &str) -> Result<BTreeMap<u64, String>> {
        wait::until("other leaders", RECOVERY_TIMEOUT, || async {
            let nodes = membership::nodes(&self.cluster).await?;
            let status = self.cluster.admin_json(&["cluster", "status"]).await?;
            let groups = status.get("groups").and_then(Value::as_array);
            let leader = |group: &Value| {
                let node = nodes.get(&number(group, "leader"))?;
                let name = node.get("name")?.as_str()?;
                (name != gone).then(|| (number(group, "group"), name.to_owned()))
            };
            let leaders: Option<BTreeMap<_, _>> = groups.context("groups")?.iter().map(leader).collect();
            leaders.with_context(|| format!("not yet: {status}"))
        })
        .await
    }

    pub(super) async fn join_interrupted(&mut self) -> Result<String> {
        let active = self.members().await?.active;
        let name = active.choose(&mut self.rng).context("a node")?.clone();
        let from = self.cluster.log_length(&name);
        self.cluster.kill(&name)?;
        self.cluster.empty_volume(&name)?;
        let leaders = self.leaders_without(&name).await?;
        let names = std::slice::from_ref(&name);
        self.cluster.slow_syncs(names, SNAPSHOT_SYNC_DELAY_MS)?;
        self.cluster.start(&name)?;
        // First kill the sender of one of the first three snapshots. Choose at random, because the
        // very first always belongs to the same group.
        let mut old = 0;
        let mut sender = None;
        for _ in 0..self.rng.random_range(1..=3) {
            if let Some((file, group)) = self.receives_a_snapshot(&name, old).await? {
                old = file;
                sender = leaders.get(&group);
            }
        }
        if let Some(sender) = sender {
            let pid = self.cluster.pid(sender)?;
            self.cluster.kill(sender)?;
            self.pause(0..1000).await;
            self.start(sender, pid)?;
        }
        let wanted = self.rng.random_range(1..=3);
        let mut halves = 0;
        let mut losses = 0;
        let mut gone = 0;
        while halves < wanted && losses < MAX_POWER_LOSSES && self.receives_a_snapshot(&name, old).await?.is_some() {
            self.pause(0..60).await;
            let how =
                if self.rng.random_bool(0.5) { PowerLoss::Reordered(self.rng.random()) } else { PowerLoss::Clean };
            let before = self.cluster.disk_statistics()?.discarded;
            // Look again, because the snapshot may have been installed meanwhile.
            let newest = self.staged(&name)?.into_iter().map(|(file, _)| file).max();
            self.cluster.lose_power(names, how)?;
            halves += usize::from(newest > Some(old));
            old = old.max(newest.unwrap_or_default());
            losses += 1;
            gone += self.cluster.disk_statistics()?.discarded - before;
            self.cluster.start(&name)?;
        }
        self.cluster.slow_syncs(names, 0)?;
        self.joined(&name, from).await?;
        let new = self.cluster.log_since(&name, from);
        let finished = new.matches("finishing an interrupted snapshot install").count();
        let sender = sender.filter(|_| halves > 0);
        let sender = sender.ok_or(NoEffect("no snapshot was on its way"))?;
        Ok(format!(
            "{name}, {sender} killed while it sent a snapshot, then power lost {losses} times ({halves} with a \
             snapshot on its way, {gone} bytes gone, {finished} installs finished at a start)"
        ))
    }
}
