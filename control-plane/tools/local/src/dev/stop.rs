//! `kill`, `stop` and `status`.

use std::path::Path;
use std::process::{Child, ExitCode};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::sys::signal::Signal;

use super::state::{RunFolder, SINK, State};
use super::{banner, console, hint};

/// How long processes may take to exit after SIGTERM. A relay node first drains its sessions.
const GRACE: Duration = Duration::from_secs(20);

/// Kills one process with SIGKILL, and updates the saved state.
pub(super) fn kill(dir: &Path, name: &str) -> Result<ExitCode> {
    let folder = RunFolder::open(dir, false)?;
    let mut state = folder.state()?;
    state.spec(name)?;
    let id = state.processes.remove(name).with_context(|| format!("{name} does not run"))?;
    id.signal(Signal::SIGKILL);
    let gone = id.wait_gone(Duration::from_secs(10));
    folder.save(&state)?;
    anyhow::ensure!(gone, "{name} (pid {}) does not go away", id.pid);
    println!("{name} (pid {}) was killed; `{}` starts it again", id.pid, hint::command(dir, "start", Some(name)));
    Ok(ExitCode::SUCCESS)
}

/// Stops one process with SIGTERM, and updates the saved state once it has exited.
pub(super) fn stop_one(dir: &Path, name: &str) -> Result<ExitCode> {
    let folder = RunFolder::open(dir, false)?;
    let mut state = folder.state()?;
    state.spec(name)?;
    anyhow::ensure!(state.processes.contains_key(name), "{name} does not run");
    end(&mut state, &[name.to_owned()]);
    folder.save(&state)?;
    println!("{name} ended; `{}` starts it again", hint::command(dir, "start", Some(name)));
    Ok(ExitCode::SUCCESS)
}

/// Stops everything; data, mail and logs stay until the next `run`.
pub(super) fn stop(dir: &Path) -> Result<ExitCode> {
    let folder = RunFolder::open(dir, false)?;
    let mut state = folder.state()?;
    // A foreground `run` exits by itself when it is no longer recorded as the supervisor.
    state.supervisor = None;
    let count = state.processes.len();
    all(&folder, &mut state, &mut Vec::new())?;
    println!("stopped {count} processes; data, mail and logs stay in {}", folder.path.display());
    Ok(ExitCode::SUCCESS)
}

/// Stops all processes. Relay nodes go first, because they need the control plane to return their
/// leases. The console and the sink go last.
pub(super) fn all(folder: &RunFolder, state: &mut State, children: &mut Vec<(String, Child)>) -> Result<()> {
    let relays: Vec<String> = state.layout.relays.iter().map(|node| node.name.clone()).collect();
    let control: Vec<String> = state.layout.control_planes.iter().map(|node| node.name.clone()).collect();
    let last = vec![console::NAME.to_owned(), SINK.to_owned()];
    for group in [relays, control, last] {
        end(state, &group);
        folder.save(state)?;
    }
    for (_, child) in children.iter_mut() {
        let _reaped = child.wait();
    }
    children.clear();
    Ok(())
}

fn end(state: &mut State, names: &[String]) {
    let ids: Vec<_> = names.iter().filter_map(|name| state.processes.remove(name)).collect();
    // Also send SIGCONT, because a process suspended by SIGSTOP cannot shut down gracefully.
    for id in &ids {
        id.signal(Signal::SIGTERM);
        id.signal(Signal::SIGCONT);
    }
    let deadline = Instant::now() + GRACE;
    for id in ids {
        if !id.wait_gone(deadline.saturating_duration_since(Instant::now())) {
            id.signal(Signal::SIGKILL);
            let _gone = id.wait_gone(Duration::from_secs(5));
        }
    }
}

pub(super) fn status(dir: &Path) -> Result<ExitCode> {
    let folder = RunFolder::open(dir, false)?;
    let state = folder.state()?;
    folder.save(&state)?;
    print!("{}", banner::processes(&state));
    Ok(ExitCode::SUCCESS)
}
