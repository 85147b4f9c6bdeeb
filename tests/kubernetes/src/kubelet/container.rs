//! A container, run as one process that is restarted when it exits.

use std::net::SocketAddr;
use std::os::unix::process::ExitStatusExt;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::sys::signal::Signal;
use tokio::net::TcpStream;
use tokio::time::timeout;

use sealane_tests::cluster::http_get;
use sealane_tests::process::{Lifetime, Running, Spec};

/// The maximum delay before a process is restarted.
const MAX_RESTART_DELAY: Duration = Duration::from_secs(5);

/// A container's readiness probe.
#[derive(Debug, Clone)]
pub(super) enum Probe {
    /// The container is ready whenever it runs.
    None,
    /// An HTTP GET of this path must succeed.
    Http(SocketAddr, String),
    /// A TCP connection must be accepted.
    Tcp(SocketAddr),
}

/// How a process ended.
#[derive(Debug, Clone)]
pub(super) struct Termination {
    pub(super) code: i32,
    /// The last line of a failed process's output, like `FallbackToLogsOnError`.
    pub(super) message: Option<String>,
    pub(super) began: String,
    pub(super) at: String,
}

/// One container of a pod.
#[derive(Debug)]
pub(super) struct Container {
    pub(super) name: String,
    pub(super) image: String,
    pub(super) spec: Spec,
    pub(super) probe: Probe,
    pub(super) running: Option<Running>,
    /// When the process started, in RFC 3339 format.
    pub(super) began: String,
    pub(super) restarts: u32,
    pub(super) ended: Option<Termination>,
    pub(super) ready: bool,
    restart_at: Option<Instant>,
}

/// Returns the current time in RFC 3339 format.
pub(super) fn now() -> String {
    jiff::Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}

impl Container {
    pub(super) fn new(name: String, image: String, spec: Spec, probe: Probe) -> Self {
        Self {
            name,
            image,
            spec,
            probe,
            running: None,
            began: String::new(),
            restarts: 0,
            ended: None,
            ready: false,
            restart_at: None,
        }
    }

    /// Records the termination if the process has exited, and schedules its restart.
    pub(super) fn reap(&mut self) -> Result<()> {
        let Some(running) = &mut self.running else {
            return Ok(());
        };
        let Some(status) = running.try_wait()? else {
            return Ok(());
        };
        let output = std::fs::read_to_string(&self.spec.log).unwrap_or_default();
        let last_line = output.lines().last().filter(|_| !status.success());
        self.ended = Some(Termination {
            message: last_line.map(str::to_owned),
            code: status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or(0)),
            began: self.began.clone(),
            at: now(),
        });
        self.running = None;
        self.ready = false;
        let pause = Duration::from_secs(u64::from(self.restarts)).min(MAX_RESTART_DELAY);
        self.restart_at = Some(Instant::now() + pause);
        Ok(())
    }

    /// Starts the process if it is not running and its restart delay has passed. Unless `again` is
    /// set, it is started only once.
    pub(super) fn keep_running(&mut self, again: bool) -> Result<()> {
        self.reap()?;
        if self.running.is_some() || (self.ended.is_some() && !again) {
            return Ok(());
        }
        if self.restart_at.is_some_and(|at| Instant::now() < at) {
            return Ok(());
        }
        let child = self.spec.spawn(Lifetime::WithParent).context("starting its process")?;
        self.running = Some(Running::new(child));
        self.began = now();
        if self.ended.is_some() {
            self.restarts += 1;
        }
        Ok(())
    }

    pub(super) fn signal(&self, signal: Signal) {
        if let Some(running) = &self.running {
            running.signal(signal);
        }
    }

    /// Runs the readiness probe, and records the result.
    pub(super) async fn run_probe(&mut self) {
        self.ready = self.running.is_some()
            && match &self.probe {
                Probe::None => true,
                Probe::Http(address, path) => http_get(*address, path).await.is_ok(),
                Probe::Tcp(address) => {
                    let connecting = TcpStream::connect(*address);
                    matches!(timeout(Duration::from_secs(1), connecting).await, Ok(Ok(_)))
                }
            };
    }
}
