//! Manages this machine's services: creates accounts, checks ports, starts the processes and waits
//! until they are ready.
use super::{
    files::Owner,
    machine,
    plan::{CONTROL_METRICS, PORT, RELAY_METRICS},
};
use anyhow::{Context, bail};
use std::{
    io::ErrorKind,
    net::{Ipv4Addr, SocketAddr, TcpListener},
    path::Path,
    process::Command,
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::{Instant, timeout},
};

/// Timeout for one readiness request.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of bytes read from a readiness response.
const MAX_RESPONSE_BYTES: u64 = 64 << 10;
/// How long a process may fail to answer before it is considered dead or crash-looping.
const UNRESPONSIVE_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A local service: its systemd unit, and the port of its readiness endpoint.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Process {
    pub(super) unit: &'static str,
    metrics: u16,
}

impl Process {
    pub(super) fn address(self) -> SocketAddr {
        SocketAddr::from((Ipv4Addr::LOCALHOST, self.metrics))
    }
}

pub(crate) const CONTROL: Process = Process { unit: "sealane-control-plane", metrics: CONTROL_METRICS };
pub(crate) const RELAY: Process = Process { unit: "sealane-relay-node", metrics: RELAY_METRICS };

/// Runs a system command. If it fails, the error includes its standard error output.
pub(super) fn run(program: &str, arguments: &[&str]) -> anyhow::Result<()> {
    output(program, arguments).map(drop)
}

/// Like [`run`], and returns the standard output.
pub(super) fn output(program: &str, arguments: &[&str]) -> anyhow::Result<String> {
    let shown = format!("{program} {}", arguments.join(" "));
    let done = Command::new(program).args(arguments).output().with_context(|| shown.clone())?;
    if !done.status.success() {
        let output = String::from_utf8_lossy(&done.stderr).trim().to_owned();
        bail!("{shown}: {output}");
    }
    Ok(String::from_utf8_lossy(&done.stdout).into_owned())
}

/// Waits until `is_done`, or for `limit`.
pub(super) async fn wait_for(is_done: impl Fn() -> bool, limit: Duration) {
    let deadline = Instant::now() + limit;
    while !is_done() && Instant::now() < deadline {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Whether systemd is this machine's init system, tested as in sd_booted(3).
pub(crate) fn has_systemd() -> bool {
    Path::new("/run/systemd/system").is_dir()
}

pub(crate) fn add_accounts() -> anyhow::Result<()> {
    for name in [Owner::Control, Owner::Relay].into_iter().filter_map(Owner::account) {
        if machine::account(Path::new("/"), name).is_none() {
            let shell = ["--shell", "/usr/sbin/nologin", name];
            let system = ["--system", "--no-create-home", "--home-dir", "/"];
            run("useradd", &[&system[..], &shell[..]].concat())?;
        }
    }
    Ok(())
}

pub(super) fn is_taken(port: u16) -> bool {
    TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).is_err_and(|e| e.kind() == ErrorKind::AddrInUse)
}

/// Fails if any port that Sealane needs is in use, typically port 25 by another mail server.
pub(crate) fn ports_are_free(with_https: bool) -> anyhow::Result<()> {
    let ports = [25, 465, 587, PORT, CONTROL_METRICS, RELAY_METRICS].into_iter().chain(with_https.then_some(443));
    let taken: Vec<_> = ports.filter(|port| is_taken(*port)).map(|port| port.to_string()).collect();
    if taken.is_empty() {
        return Ok(());
    }
    bail!(
        "nothing was written: another program listens on port {}. `ss -ltnp` names it. Stop it first; \
         another mail server for example by: systemctl disable --now exim4 postfix",
        taken.join(", ")
    )
}

/// Enables and starts systemd units.
pub(crate) fn start(units: &[&str]) -> anyhow::Result<()> {
    run("systemctl", &["daemon-reload"])?;
    run("systemctl", &[&["enable", "--now"], units].concat())
}

/// Queries `/readyz`, and returns whether the process is ready and the response body. Fails if
/// there is no answer.
pub(crate) async fn readiness(address: SocketAddr) -> anyhow::Result<(bool, String)> {
    let asked = async {
        let mut stream = TcpStream::connect(address).await?;
        stream.write_all(b"GET /readyz HTTP/1.0\r\nHost: localhost\r\n\r\n").await?;
        let mut answer = String::new();
        stream.take(MAX_RESPONSE_BYTES).read_to_string(&mut answer).await?;
        std::io::Result::Ok(answer)
    };
    let answer = timeout(RESPONSE_TIMEOUT, asked)
        .await
        .with_context(|| format!("{address}: no answer within {RESPONSE_TIMEOUT:?}"))?
        .with_context(|| address.to_string())?;
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or((&answer, ""));
    let is_ready = head.split(' ').nth(1) == Some("200");
    Ok((is_ready, body.trim().to_owned()))
}

/// Whether the local control-plane node or relay node answers on its readiness port.
pub(crate) async fn any_answers() -> bool {
    readiness(CONTROL.address()).await.is_ok() || readiness(RELAY.address()).await.is_ok()
}

pub(super) async fn relay_answers() -> bool {
    readiness(RELAY.address()).await.is_ok()
}

/// Like [`any_answers`], but keeps trying for up to `limit`.
pub(crate) async fn any_answers_within(limit: Duration) -> bool {
    let deadline = Instant::now() + limit;
    while !any_answers().await {
        if Instant::now() >= deadline {
            return false;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    true
}

pub(crate) async fn until_ready(process: Process, limit: Duration) -> anyhow::Result<()> {
    let deadline = Instant::now() + limit;
    let mut last_response = Instant::now();
    loop {
        let last = match readiness(process.address()).await {
            Ok((true, _)) => return Ok(()),
            Ok((false, output)) => {
                last_response = Instant::now();
                output
            }
            Err(e) => format!("{e:#}"),
        };
        if Instant::now() >= deadline || last_response.elapsed() >= UNRESPONSIVE_TIMEOUT {
            let unit = process.unit;
            bail!("{unit} is not ready: {last}. Read: journalctl -u {unit} -n 50");
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
