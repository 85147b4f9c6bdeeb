//! Forwards a local port to a control-plane pod, for as long as this process lives.
//!
//! ```text
//!  kubectl-sealane ──pipe──► supervisor (this program again) ──► kubectl port-forward
//! ```
//!
//! `kubectl port-forward` runs until it is signalled, and would outlive a process that is killed or
//! exits without unwinding. The supervisor ends it when the pipe closes, whatever the reason.
use super::{
    Unavailable,
    kubectl::{Kubectl, PROGRAM, ROLES, last_messages},
    target::NEEDS_ROLE,
};
use anyhow::{Context, bail};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use std::{
    io::{self, BufRead, BufReader},
    net::SocketAddr,
    os::unix::process::CommandExt,
    process::{Child, Command, ExitCode, Stdio},
    sync::mpsc,
    thread::{self, JoinHandle},
    time::Duration,
};

/// The name under which this program acts as the supervisor.
pub(crate) const SUPERVISOR: &str = "sealane-port-forward";
/// The gRPC port of a control-plane pod.
const GRPC_PORT: u16 = 7000;
/// Timeout for kubectl to reach the pod and listen.
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// A running `kubectl port-forward`.
#[derive(Debug)]
pub(super) struct PortForward {
    supervisor: Child,
    messages: JoinHandle<String>,
}

impl PortForward {
    /// Starts forwarding to `pod`, and returns the loopback address once kubectl listens on it.
    pub(super) fn start(kubectl: &Kubectl, pod: &str) -> anyhow::Result<(Self, SocketAddr)> {
        let mut supervisor = Command::new(std::env::current_exe()?)
            .arg0(SUPERVISOR)
            .args(&kubectl.flags)
            .args(["port-forward", "--address=127.0.0.1", "--request-timeout=0"])
            .args([format!("pod/{pod}"), format!(":{GRPC_PORT}")])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .context("cannot start kubectl port-forward")?;
        let pipes = supervisor.stdout.take().zip(supervisor.stderr.take());
        let (stdout, stderr) = pipes.context("the output of kubectl port-forward")?;
        let (listening, address) = mpsc::sync_channel(1);
        thread::spawn(move || {
            // Read to the end, because kubectl prints a line for each connection.
            for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                let _sent = local_address(&line).map(|address| listening.try_send(address));
            }
        });
        let forward = Self { supervisor, messages: thread::spawn(move || last_messages(stderr, io::sink())) };
        let Ok(address) = address.recv_timeout(START_TIMEOUT) else {
            let why = match forward.stop() {
                messages if messages.is_empty() => "kubectl does not begin to listen".to_owned(),
                messages => messages,
            };
            let why = format!("cannot forward a port to the pod {pod}: {why}");
            if why.contains("forbidden") {
                bail!("{why}\nAsk for {NEEDS_ROLE}: {ROLES}");
            }
            bail!(Unavailable(why));
        };
        Ok((forward, address))
    }

    /// Ends the forwarding, and returns kubectl's last messages.
    pub(super) fn stop(mut self) -> String {
        // `wait` closes the supervisor's standard input first.
        let _ended = self.supervisor.wait();
        self.messages.join().unwrap_or_default()
    }
}

/// Parses a line such as "Forwarding from 127.0.0.1:40123 -> 7000".
fn local_address(line: &str) -> Option<SocketAddr> {
    let (address, _) = line.strip_prefix("Forwarding from ")?.split_once(' ')?;
    address.parse().ok()
}

/// Runs kubectl with this process's arguments, until it exits or standard input is closed.
pub(crate) fn supervise() -> ExitCode {
    let mut kubectl = Command::new(PROGRAM);
    let kubectl = kubectl.args(std::env::args_os().skip(1));
    let ended = kubectl.stdin(Stdio::null()).spawn().and_then(|mut child| {
        let pid = i32::try_from(child.id()).map(Pid::from_raw);
        thread::spawn(move || {
            let _closed = io::copy(&mut io::stdin(), &mut io::sink());
            let _killed = pid.map(|pid| kill(pid, Signal::SIGKILL));
        });
        child.wait()
    });
    match ended {
        Ok(_) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("{PROGRAM}: {e}");
            ExitCode::FAILURE
        }
    }
}

#[cfg(test)]
mod tests {
    use super::local_address;

    #[test]
    fn the_address_is_read_from_kubectls_first_line() {
        let address = local_address("Forwarding from 127.0.0.1:40123 -> 7000");
        assert_eq!(address, Some(([127, 0, 0, 1], 40123).into()));
        assert_eq!(local_address("Handling connection for 40123"), None);
    }
}
