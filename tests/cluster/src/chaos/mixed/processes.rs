//! Faults of processes: kills, pauses, restarts and clock jumps.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;
use rand::Rng;
use rand::seq::IndexedRandom;

use super::{RECOVERY_TIMEOUT, Run};
use crate::{clocks, process};

impl Run {
    /// Restarts a process, and checks that its pid has changed.
    pub(super) fn start(&mut self, name: &str, before: u32) -> Result<()> {
        self.cluster.start(name)?;
        ensure!(self.cluster.pid(name)? != before, "{name} is the same process");
        Ok(())
    }

    pub(super) async fn kill(&mut self, names: &[String]) -> Result<String> {
        let mut pids = Vec::new();
        for name in names {
            pids.push(self.cluster.pid(name)?);
            self.cluster.kill(name)?;
        }
        self.pause(0..2000).await;
        for (name, pid) in names.iter().zip(pids) {
            self.start(name, pid)?;
        }
        Ok(names.join(", "))
    }

    pub(super) async fn kill_node(&mut self) -> Result<String> {
        let names = self.pick_minority().await?;
        self.kill(&names).await
    }

    pub(super) async fn kill_all(&mut self) -> Result<String> {
        let names = self.cluster.disk_names();
        let mut pids = Vec::new();
        for name in &names {
            pids.push(self.cluster.pid(name)?);
            self.cluster.signal(name, Signal::SIGKILL)?;
        }
        for name in &names {
            self.cluster.reap(name)?;
        }
        let silent = self.check_no_mail_accepted(1500).await?;
        for (name, pid) in names.iter().zip(pids) {
            self.start(name, pid)?;
        }
        Ok(format!("{}, {silent}", names.join(", ")))
    }

    pub(super) async fn pause_one(&mut self) -> Result<String> {
        let name = self.any_process()?;
        self.cluster.signal(&name, Signal::SIGSTOP)?;
        let time = Duration::from_millis(self.rng.random_range(1000..20_000));
        tokio::time::sleep(time).await;
        let stood = process::is_stopped(self.cluster.pid(&name)?);
        self.cluster.signal(&name, Signal::SIGCONT)?;
        ensure!(stood, "{name} went on, though it was stopped");
        Ok(format!("{name}, {time:.1?}"))
    }

    pub(super) async fn restart(&mut self) -> Result<String> {
        let name = self.any_process()?;
        let pid = self.cluster.pid(&name)?;
        self.cluster.terminate(&name, RECOVERY_TIMEOUT).await?;
        self.start(&name, pid)?;
        Ok(name)
    }

    pub(super) async fn clock_jumps(&mut self) -> Result<String> {
        const HOUR: i64 = 3600;
        let name = if self.rng.random_bool(0.6) { self.leader_or_any().await? } else { self.any_process()? };
        let jumps = [20, -20, 300, -300, HOUR, -HOUR, 10 * 365 * 24 * HOUR];
        let jump = *jumps.choose(&mut self.rng).context("a jump")?;
        let file = self.cluster.layout.clock(&name);
        let before = clocks::skewed_readings(&file)?;
        let creeps = self.rng.random_bool(0.25);
        if creeps {
            // Simulate a clock that runs four times too fast, or backwards.
            for step in 1..=20 {
                clocks::set(&file, step * jump.signum())?;
                self.pause(300..400).await;
            }
        } else {
            clocks::set(&file, jump)?;
            self.pause(2000..12_000).await;
        }
        clocks::set(&file, 0)?;
        let skewed_readings = clocks::skewed_readings(&file)? - before;
        ensure!(skewed_readings > 0, "{name} never asked for the time");
        let how = if creeps { "slowly off".to_owned() } else { format!("{jump} s off") };
        Ok(format!("{name}, {how}, told so {skewed_readings} times"))
    }
}
