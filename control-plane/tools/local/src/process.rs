//! Starts, signals, inspects and reaps operating-system processes.

use std::ffi::OsString;
use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use nix::sys::signal::{self, Signal};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};

/// The command line and environment of a process, from which it can be started and restarted.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Spec {
    /// The name it is known by: `control-plane-1`.
    pub name: String,
    pub program: PathBuf,
    pub args: Vec<String>,
    /// The path of its network namespace. `None`: the harness's namespace.
    #[serde(default)]
    pub namespace: Option<PathBuf>,
    /// Environment variables, in addition to the inherited ones.
    #[serde(default)]
    pub environment: Vec<(String, String)>,
    /// Its working directory, which also holds its data.
    pub folder: PathBuf,
    /// Standard output and standard error, appended.
    pub log: PathBuf,
}

/// What happens to the process when its parent ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lifetime {
    /// It is killed with the thread that started it.
    WithParent,
    /// It lives on, in a session of its own.
    Detached,
}

impl Spec {
    /// Starts the process.
    ///
    /// # Errors
    /// When its folder or log cannot be made or the program cannot be run.
    pub fn spawn(&self, lifetime: Lifetime) -> Result<Child> {
        fs::create_dir_all(&self.folder).with_context(|| format!("making {}", self.folder.display()))?;
        let log = File::options()
            .create(true)
            .append(true)
            .open(&self.log)
            .with_context(|| format!("opening {}", self.log.display()))?;
        // The wrapper programs come from util-linux and exec the target, so the pid stays the same.
        let mut words: Vec<OsString> = Vec::new();
        if let Some(namespace) = &self.namespace {
            let mut net = OsString::from("--net=");
            net.push(namespace);
            words.extend(["nsenter".into(), net, "--".into()]);
        }
        match lifetime {
            Lifetime::WithParent => {
                words.extend(["setpriv", "--pdeathsig", "KILL", "--"].map(OsString::from));
            }
            Lifetime::Detached => words.push("setsid".into()),
        }
        let (helper, rest) = words.split_first().context("a helper")?;
        let mut command = Command::new(helper);
        command
            .args(rest)
            .arg(&self.program)
            .args(&self.args)
            .envs(self.environment.iter().cloned())
            .current_dir(&self.folder)
            .stdin(Stdio::null())
            .stdout(log.try_clone().context("log handle")?)
            .stderr(log);
        if lifetime == Lifetime::WithParent {
            command.process_group(0);
        }
        command.spawn().with_context(|| format!("starting {} ({})", self.name, self.program.display()))
    }
}

/// Identity of a running process that survives the reuse of its pid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessId {
    pub pid: u32,
    /// Clock ticks since boot at which it was started (`/proc/PID/stat`, field 22).
    pub started: u64,
}

impl ProcessId {
    /// Takes the identity of the process that has `pid` now.
    #[must_use]
    pub fn of(pid: u32) -> Option<Self> {
        Some(Self { pid, started: stat(pid)?.started })
    }

    /// Whether this very process still has a thread, and with it its ports and locks.
    ///
    /// A process is shown as a zombie as soon as its first thread has ended, which may be well before the others.
    #[must_use]
    pub fn is_alive(self) -> bool {
        stat(self.pid)
            .filter(|stat| stat.started == self.started)
            .is_some_and(|stat| !matches!(stat.state, 'Z' | 'X') || stat.threads > 1)
    }

    /// Sends a signal if the process still runs.
    pub fn signal(self, signal: Signal) {
        if self.is_alive() {
            send(self.pid, signal);
        }
    }

    /// Waits until the process has exited. Returns false if it has not within `limit`.
    #[must_use]
    pub fn wait_gone(self, limit: Duration) -> bool {
        let deadline = Instant::now() + limit;
        while self.is_alive() {
            if Instant::now() >= deadline {
                return false;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        true
    }
}

/// Sends `signal` to `pid`, and ignores a process that no longer exists.
pub fn send(pid: u32, signal: Signal) {
    if let Ok(pid) = i32::try_from(pid) {
        let _gone = signal::kill(Pid::from_raw(pid), signal);
    }
}

/// Fields 3, 20 and 22 of `/proc/PID/stat`.
struct Stat {
    state: char,
    threads: u32,
    started: u64,
}

fn stat(pid: u32) -> Option<Stat> {
    let text = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let after_name = text.rsplit_once(") ")?.1;
    let mut fields = after_name.split(' ');
    let state = fields.next()?.chars().next()?;
    let threads = fields.nth(16)?.parse().ok()?;
    let started = fields.nth(1)?.parse().ok()?;
    Some(Stat { state, threads, started })
}

/// Returns whether a process is suspended by SIGSTOP.
#[must_use]
pub fn is_stopped(pid: u32) -> bool {
    stat(pid).is_some_and(|stat| stat.state == 'T')
}

/// Returns whether a process has installed a handler for `signal`.
#[must_use]
pub fn catches(pid: u32, signal: Signal) -> bool {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigCgt:"));
    let mask = mask.and_then(|hex| u64::from_str_radix(hex.trim(), 16).ok());
    mask.is_some_and(|mask| mask & (1 << (signal as i32 - 1)) != 0)
}

/// Returns the resident memory of a process, in bytes.
///
/// # Errors
/// When the process is gone.
pub fn resident(pid: u32) -> Result<u64> {
    memory_line(pid, "VmRSS:")
}

/// Returns the peak resident memory of a process, in bytes.
///
/// # Errors
/// When the process is gone.
pub fn peak_resident(pid: u32) -> Result<u64> {
    memory_line(pid, "VmHWM:")
}

fn memory_line(pid: u32, key: &str) -> Result<u64> {
    let text = fs::read_to_string(format!("/proc/{pid}/status")).with_context(|| format!("process {pid}"))?;
    let Some(line) = text.lines().find(|line| line.starts_with(key)) else { bail!("process {pid} has no {key}") };
    let kib: u64 = line.split_whitespace().nth(1).context("memory value")?.parse()?;
    Ok(kib * 1024)
}

/// A child of this process.
#[derive(Debug)]
pub struct Running {
    child: Child,
}

impl Running {
    #[must_use]
    pub fn new(child: Child) -> Self {
        Self { child }
    }

    #[must_use]
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    pub fn signal(&self, signal: Signal) {
        send(self.pid(), signal);
    }

    /// Its exit status if it ended.
    ///
    /// # Errors
    /// When the system call fails.
    pub fn try_wait(&mut self) -> Result<Option<ExitStatus>> {
        Ok(self.child.try_wait()?)
    }

    /// Kills the process with SIGKILL and reaps it, after which its ports and locks are free.
    pub fn kill_and_reap(&mut self) {
        self.signal(Signal::SIGKILL);
        let _reaped = self.child.wait();
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.kill_and_reap();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Its first thread ends at once, and the second one with the standard input.
    const TWO_THREADS: &str = "import ctypes, os, threading
threading.Thread(target=lambda: (os.read(0, 1), os._exit(0))).start()
ctypes.CDLL(None).pthread_exit(None)";

    #[test]
    fn a_process_is_alive_until_its_last_thread_has_ended() -> Result<()> {
        let limit = Duration::from_secs(30);
        let mut child = Command::new("python3").args(["-c", TWO_THREADS]).stdin(Stdio::piped()).spawn()?;
        let id = ProcessId::of(child.id()).context("no process")?;
        let deadline = Instant::now() + limit;
        while stat(id.pid).context("no process")?.state != 'Z' {
            assert!(Instant::now() < deadline, "the first thread still runs");
            std::thread::yield_now();
        }
        assert!(id.is_alive());

        drop(child.stdin.take());
        assert!(id.wait_gone(limit), "a zombie counts as alive");
        assert!(child.wait()?.success());
        Ok(())
    }
}
