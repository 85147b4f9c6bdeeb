//! A cluster of real processes for one test.
//!
//! Unless a test ends with [`Cluster::pass`], the folder with its configuration and logs is kept,
//! and the path is printed.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use nix::sys::signal::Signal;
use serde_json::Value;
use tempfile::TempDir;

use crate::layout::Layout;
use crate::links::Links;
use crate::load::{ListenerKind, Target};
use crate::powerloss::Disk;
use crate::process::{self, Lifetime, Running};
use crate::sink::Sink;
use crate::{awake, policy, wait};

mod builder;
mod disks;
mod erasure;
mod held;
mod logs;
mod namespaces;
mod status;

pub use builder::{Builder, encryption_wanted};
pub use namespaces::{Loss, Namespaces};
pub use sealane_local::status::{http_get, http_ok, number};
pub(crate) use sealane_local::status::{in_place, settled};
use status::{in_sync, leader_and_follower};

/// How long a fresh cluster may take until it accepts mail.
const START_TIMEOUT: Duration = Duration::from_secs(120);

/// The timeout for a group to elect a leader, even while faults are injected.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(120);

/// A running cluster. Dropping it kills every process.
#[derive(Debug)]
pub struct Cluster {
    pub layout: Layout,
    pub sink: Sink,
    processes: BTreeMap<String, Running>,
    /// Volumes that can lose power, by the name of their control-plane node.
    disks: BTreeMap<String, Disk>,
    /// The proxies that inject network faults between the nodes, if the test asked for them.
    pub links: Option<Links>,
    /// The processes' network namespaces, or `None` if they run in ours.
    pub namespaces: Option<Namespaces>,
    folder: Option<TempDir>,
    /// Whether the test has passed, so that the folder may be deleted.
    passed: bool,
}

impl Cluster {
    async fn come_up(&mut self, builder: &Builder) -> Result<()> {
        let later: Vec<String> = self.layout.later().map(|node| node.name.clone()).collect();
        for name in self.layout.names() {
            if !later.contains(&name) {
                self.spawn(&name)?;
            }
        }
        self.control_plane_ready(START_TIMEOUT).await?;
        if builder.bare {
            return Ok(());
        }
        let next_hop = builder.next_hop.unwrap_or(self.sink.address());
        let text = if builder.api {
            policy::demo_with_api_key(next_hop, &builder.delays)
        } else {
            policy::demo(next_hop, &builder.delays)
        };
        self.apply_policy(&text).await?;
        for relay in self.layout.relays.clone() {
            self.ready(&relay.name, START_TIMEOUT).await?;
        }
        Ok(())
    }

    fn spawn(&mut self, name: &str) -> Result<()> {
        let child = self.layout.spec(name)?.spawn(Lifetime::WithParent)?;
        if let Some(links) = &self.links {
            links.register_pid(name, child.id());
        }
        self.processes.insert(name.to_owned(), Running::new(child));
        Ok(())
    }

    fn running(&self, name: &str) -> Result<&Running> {
        self.processes.get(name).with_context(|| format!("{name} does not run"))
    }

    /// # Errors
    /// When the process is not running.
    pub fn pid(&self, name: &str) -> Result<u32> {
        self.running(name).map(Running::pid)
    }

    /// Starts a process that is not running.
    ///
    /// # Errors
    /// When the process is already running or cannot be started.
    pub fn start(&mut self, name: &str) -> Result<()> {
        ensure!(!self.processes.contains_key(name), "{name} runs already");
        self.spawn(name)
    }

    /// Kills a process with SIGKILL and waits until it is gone.
    ///
    /// # Errors
    /// When the process is not running.
    pub fn kill(&mut self, name: &str) -> Result<()> {
        let mut running = self.processes.remove(name).with_context(|| format!("{name} does not run"))?;
        ensure!(running.try_wait()?.is_none(), "{name} had ended by itself: {}", self.tail(name));
        running.kill_and_reap();
        Ok(())
    }

    /// Sends SIGTERM to a process as soon as it can catch that signal, and waits for it to exit.
    ///
    /// # Errors
    /// When it does not end within `limit`, or ends with a failure.
    pub async fn terminate(&mut self, name: &str, limit: Duration) -> Result<()> {
        let mut running = self.processes.remove(name).with_context(|| format!("{name} does not run"))?;
        let began = Instant::now();
        let mut is_signalled = false;
        loop {
            // The programs install the handler for SIGINT once that for SIGTERM is complete.
            if !is_signalled && process::catches(running.pid(), Signal::SIGINT) {
                running.signal(Signal::SIGTERM);
                is_signalled = true;
            }
            if let Some(status) = running.try_wait()? {
                ensure!(status.success(), "{name} ended with {status}: {}", self.tail(name));
                return Ok(());
            }
            ensure!(awake::since(began) < limit, "{name} did not end within {limit:?}: {}", self.tail(name));
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Sends a signal to a process, for example SIGSTOP or SIGCONT.
    ///
    /// # Errors
    /// When the process is not running.
    pub fn signal(&self, name: &str, signal: Signal) -> Result<()> {
        self.running(name)?.signal(signal);
        Ok(())
    }

    /// Fails if a process has exited unexpectedly.
    ///
    /// # Errors
    /// Names the process and shows the end of its log.
    pub fn all_alive(&mut self) -> Result<()> {
        let names: Vec<String> = self.processes.keys().cloned().collect();
        for name in names {
            if let Some(running) = self.processes.get_mut(&name)
                && let Some(status) = running.try_wait()?
            {
                bail!("{name} ended by itself with {status}: {}", self.tail(&name));
            }
        }
        Ok(())
    }

    /// Waits until a process's `/readyz` returns 200.
    ///
    /// # Errors
    /// When it is not ready within `limit`.
    pub async fn ready(&mut self, name: &str, limit: Duration) -> Result<()> {
        let address = self.layout.metrics(name).with_context(|| format!("no process is called {name}"))?;
        let outcome = wait::until(&format!("{name} ready"), limit, || http_ok(address, "/readyz")).await;
        self.all_alive()?;
        outcome.with_context(|| self.tail(name))
    }

    /// Returns a counter or an integer gauge of a process. `series` includes the labels. A series
    /// that the process has not written yet is 0.
    ///
    /// # Errors
    /// When the process does not answer.
    pub async fn metric(&self, name: &str, series: &str) -> Result<u64> {
        let address = self.layout.metrics(name).with_context(|| format!("no process is called {name}"))?;
        let page = http_get(address, "/metrics").await?;
        let value = page.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
        Ok(value.map(str::parse).transpose()?.unwrap_or(0))
    }

    /// Waits until every group has a leader and all its voters, as the admin CLI shows it.
    ///
    /// # Errors
    /// When that takes longer than `limit`.
    pub async fn control_plane_ready(&mut self, limit: Duration) -> Result<()> {
        let layout = self.layout.clone();
        let outcome = wait::until("every group led with all voters", limit, || {
            let layout = layout.clone();
            async move { tokio::task::spawn_blocking(move || settled(&layout)).await? }
        })
        .await;
        self.all_alive()?;
        outcome
    }

    /// Waits until the leader of every group reports all its voters as in sync.
    ///
    /// # Errors
    /// When that takes longer than `limit`. The error names a replica that is not in sync.
    pub async fn wait_in_sync(&self, limit: Duration) -> Result<()> {
        wait::until("INV-13: every replica in sync", limit, || async {
            in_sync(&self.admin_json(&["cluster", "status"]).await?)
        })
        .await
    }

    /// Applies policy documents.
    ///
    /// # Errors
    /// When the cluster refuses them.
    pub async fn apply_policy(&self, text: &str) -> Result<()> {
        let layout = self.layout.clone();
        let text = text.to_owned();
        tokio::task::spawn_blocking(move || layout.apply_policy(&text)).await??;
        Ok(())
    }

    /// Applies policy documents, and waits until all relay nodes have them.
    ///
    /// # Errors
    /// When the cluster refuses them.
    pub async fn apply_policy_and_wait(&self, text: &str) -> Result<()> {
        let file = self.layout.root.join("applied.yaml");
        std::fs::write(&file, text)?;
        let apply = ["policy", "apply", "--wait", "-f", &file.to_string_lossy()];
        self.admin_json(&apply).await.map(drop)
    }

    /// Runs the admin CLI and returns its JSON output.
    ///
    /// # Errors
    /// When it fails.
    pub async fn admin_json(&self, args: &[&str]) -> Result<Value> {
        let layout = self.layout.clone();
        let args: Vec<String> = args.iter().map(|arg| (*arg).to_owned()).collect();
        tokio::task::spawn_blocking(move || {
            let args: Vec<&str> = args.iter().map(String::as_str).collect();
            layout.admin_json(&args)
        })
        .await?
    }

    /// Waits until the queue is empty. This can be slightly later than the last message's arrival
    /// at the next hop, because the result still has to be recorded.
    ///
    /// # Errors
    /// When the queue is not empty after `limit`.
    pub async fn drained(&self, limit: Duration) -> Result<()> {
        wait::until("an empty queue", limit, || async {
            let list = self.admin_json(&["queue", "list", "--limit", "3"]).await?;
            let waiting = list.get("totalWaiting").context("totalWaiting")?;
            ensure!(waiting == 0, "{waiting} wait: {list}");
            Ok(())
        })
        .await
    }

    /// Returns the names of a group's leader and of another control-plane node. Waits for a leader,
    /// because a leadership transfer may be in progress.
    ///
    /// # Errors
    /// When the group gets no leader.
    pub async fn leader_and_follower(&self, group: u64) -> Result<(String, String)> {
        wait::until("a leader", ELECTION_TIMEOUT, || {
            let layout = self.layout.clone();
            async move { tokio::task::spawn_blocking(move || leader_and_follower(&layout, group)).await? }
        })
        .await
    }

    /// All listeners of one kind.
    #[must_use]
    pub fn targets(&self, kind: ListenerKind) -> Vec<Target> {
        self.layout
            .relays
            .iter()
            .map(|relay| Target {
                kind,
                address: match kind {
                    ListenerKind::Mx => relay.mx,
                    ListenerKind::Submission => relay.submission,
                    ListenerKind::Submissions => relay.submissions,
                },
            })
            .collect()
    }

    /// All listeners.
    #[must_use]
    pub fn all_targets(&self) -> Vec<Target> {
        [ListenerKind::Mx, ListenerKind::Submission, ListenerKind::Submissions]
            .into_iter()
            .flat_map(|kind| self.targets(kind))
            .collect()
    }

    /// Ends a test that has passed: checks that all processes are still running, then kills them
    /// and deletes the folder.
    ///
    /// # Errors
    /// When a process has exited unexpectedly.
    pub fn pass(mut self) -> Result<()> {
        self.all_alive()?;
        self.passed = true;
        Ok(())
    }

    fn keep_folder(&mut self) -> PathBuf {
        self.folder.take().map_or_else(|| self.layout.root.clone(), TempDir::keep)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.processes.clear();
        self.keep_damaged_volumes();
        self.disks.clear();
        if !self.passed || std::env::var_os("SEALANE_KEEP").is_some() {
            println!("logs and configuration stay in {}", self.keep_folder().display());
        }
    }
}
