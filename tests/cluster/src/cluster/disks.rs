//! Disk faults in a test cluster: power loss, slow syncs and full volumes.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;

use super::Cluster;
use crate::powerloss::{Disk, PowerLoss, Statistics};
use crate::{awake, tools, wait};

/// A node on a full disk that has not exited this long after the others is assumed to have nothing
/// to write.
const IDLE: Duration = Duration::from_secs(10);
/// The file with which a node reserves space, so that it can start on a full volume.
const BALLAST: &str = "BALLAST";

impl Cluster {
    /// The volume of a control-plane node.
    ///
    /// # Errors
    /// When the cluster was built without disks.
    pub fn disk(&self, name: &str) -> Result<&Disk> {
        self.disks.get(name).with_context(|| format!("{name} has no disk of its own"))
    }

    /// Names of the control-plane nodes that have a disk.
    #[must_use]
    pub fn disk_names(&self) -> Vec<String> {
        self.disks.keys().cloned().collect()
    }

    /// Simulates a simultaneous power loss of these nodes: discards their unsynced data and kills
    /// them.
    ///
    /// # Errors
    /// When one of them does not run.
    pub fn lose_power(&mut self, names: &[String], how: PowerLoss) -> Result<()> {
        for name in names {
            ensure!(self.running_mut(name)?.try_wait()?.is_none(), "{name} had ended by itself: {}", self.tail(name));
        }
        // Cut the disks first. A killed process exits only after its running sync completes, so in
        // the other order a power loss would never interrupt a sync.
        for name in names {
            self.disk(name)?.cut(how)?;
        }
        for name in names {
            self.signal(name, Signal::SIGKILL)?;
        }
        for name in names {
            drop(self.processes.remove(name));
        }
        for name in names {
            self.disk(name)?.command("on")?;
        }
        Ok(())
    }

    /// Makes every later sync on these nodes' disks take `milliseconds`.
    ///
    /// # Errors
    /// When a disk does not answer on its control socket.
    pub fn slow_syncs(&self, names: &[String], milliseconds: u64) -> Result<()> {
        for name in names {
            self.disk(name)?.command(&format!("slow {milliseconds}"))?;
        }
        Ok(())
    }

    fn running_mut(&mut self, name: &str) -> Result<&mut crate::process::Running> {
        self.processes.get_mut(name).with_context(|| format!("{name} does not run"))
    }

    /// Returns the sum of the statistics of all disks.
    ///
    /// # Errors
    /// When a disk does not answer on its control socket.
    pub fn disk_statistics(&self) -> Result<Statistics> {
        let mut all = Statistics::default();
        for disk in self.disks.values() {
            all.add(&disk.statistics()?);
        }
        Ok(all)
    }

    /// Returns the total number of syncs on these nodes' disks.
    ///
    /// # Errors
    /// When a disk does not answer on its control socket.
    pub fn syncs(&self, names: &[String]) -> Result<u64> {
        let counts = names.iter().map(|name| Ok(self.disk(name)?.statistics()?.syncs));
        counts.sum()
    }

    /// Waits until a process exits by itself, and returns its log from byte offset `from`.
    ///
    /// # Errors
    /// When it still runs after `limit`, or ended with success.
    pub async fn ended(&mut self, name: &str, from: u64, limit: Duration) -> Result<String> {
        let status = {
            let running = std::cell::RefCell::new(self.running_mut(name)?);
            wait::until(&format!("{name} ended"), limit, || async {
                running.borrow_mut().try_wait()?.context("it runs")
            })
            .await?
        };
        self.processes.remove(name);
        let log_text = self.log_since(name, from);
        ensure!(!status.success(), "{name} ended with success: {log_text}");
        Ok(log_text)
    }

    /// Waits until these nodes have exited because their disks are full. A node that is left
    /// without a quorum writes nothing and never exits, so it is killed. So is a node that noticed
    /// the full disk in time and would continue with the space of its ballast. Returns the number
    /// of the latter.
    ///
    /// # Errors
    /// When others still run after `limit`.
    pub async fn out_of_space(&mut self, names: &[String], limit: Duration) -> Result<u64> {
        let mut noticed = 0;
        let began = Instant::now();
        let mut left = names.to_vec();
        let mut last = began;
        while !left.is_empty() {
            let before = left.len();
            let mut running = Vec::new();
            for name in left {
                if self.has_ended(&name)? {
                    continue;
                }
                if self.layout.data(&name).join(BALLAST).exists() {
                    running.push(name);
                } else {
                    self.reap(&name)?;
                    noticed += 1;
                }
            }
            left = running;
            if left.len() < before {
                last = Instant::now();
            }
            if left.len() * 2 < names.len() && awake::since(last) > IDLE {
                for name in left.drain(..) {
                    self.kill(&name)?;
                }
            }
            ensure!(left.is_empty() || awake::since(began) < limit, "{left:?} run without a byte of space");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Ok(noticed)
    }

    /// Returns whether a process has exited by itself. If so, it is reaped and can be started
    /// again.
    ///
    /// # Errors
    /// When it was not started.
    pub fn has_ended(&mut self, name: &str) -> Result<bool> {
        let ended = self.running_mut(name)?.try_wait()?.is_some();
        if ended {
            self.processes.remove(name);
        }
        Ok(ended)
    }

    /// Reaps a process that was sent SIGKILL.
    ///
    /// # Errors
    /// When it was not started.
    pub fn reap(&mut self, name: &str) -> Result<()> {
        self.running_mut(name)?.kill_and_reap();
        self.processes.remove(name);
        Ok(())
    }

    /// Waits until a node has written its ballast file, which reserves space for a start on a full
    /// volume.
    ///
    /// # Errors
    /// When that takes longer than `limit`.
    pub async fn has_ballast(&self, name: &str, limit: Duration) -> Result<()> {
        let file = self.layout.data(name).join(BALLAST);
        wait::until(&format!("{name} has its ballast"), limit, || async {
            ensure!(fs::metadata(&file)?.len() > 0, "it is empty");
            Ok(())
        })
        .await
    }

    /// Copies a node's volume as it is; the node should not run.
    ///
    /// # Errors
    /// When copying fails.
    pub fn copy_volume(&self, name: &str, to: &Path) -> Result<()> {
        fs::create_dir_all(to)?;
        let from = self.layout.data(name).join(".");
        tools::run(Command::new("cp").arg("-a").arg(from).arg(to)).map(|_| ())
    }

    /// Replaces what is on a node's volume by a copy, durably.
    ///
    /// # Errors
    /// When copying fails.
    pub fn put_volume(&self, name: &str, from: &Path) -> Result<()> {
        self.empty_volume(name)?;
        let to = self.layout.data(name);
        tools::run(Command::new("cp").arg("-a").arg(from.join(".")).arg(to))?;
        self.disk(name)?.command("sync").map(|_| ())
    }

    /// Deletes everything on a node's volume, durably.
    ///
    /// # Errors
    /// When deleting fails.
    pub fn empty_volume(&self, name: &str) -> Result<()> {
        for entry in fs::read_dir(self.layout.data(name))? {
            let path = entry?.path();
            if path.is_dir() {
                fs::remove_dir_all(path)?;
            } else {
                fs::remove_file(path)?;
            }
        }
        self.disk(name).map_or(Ok(()), |disk| disk.command("sync").map(drop))
    }

    /// Copies the volumes of a failed test next to its logs, because they vanish when their disks
    /// are unmounted. `SEALANE_KEEP` also keeps those of a test that passed.
    pub(super) fn keep_damaged_volumes(&self) {
        if self.passed && std::env::var_os("SEALANE_KEEP").is_none() {
            return;
        }
        for name in self.disks.keys() {
            let to = self.layout.root.join("volumes").join(name);
            if let Err(error) = self.copy_volume(name, &to) {
                println!("the volume of {name} is not kept: {error:#}");
            }
        }
    }
}
