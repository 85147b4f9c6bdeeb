//! Tests `make run`, `make kill`, `make start` and `make stop` through the `sealane-dev` commands
//! behind them.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;
use sealane_tests::process::{ProcessId, send};
use sealane_tests::{ports, tools, wait};

/// The flags that choose a port, each with the number of consecutive ports that it uses.
pub(super) const PORTS: [(&str, u16); 7] = [
    ("--mx-port", 2),
    ("--submission-port", 2),
    ("--submissions-port", 2),
    ("--https-port", 2),
    ("--control-port", 3),
    ("--metrics-port", 5),
    ("--sink-port", 1),
];

fn dev(folder: &Path, arguments: &[&str]) -> Result<Command> {
    let mut command = Command::new(tools::folder()?.join("sealane-dev"));
    command.arg("--dir").arg(folder).args(arguments);
    Ok(command)
}

/// Returns the variables of `cluster.env`, as a shell reads them.
fn variables(folder: &Path) -> Result<BTreeMap<String, String>> {
    let script = ". \"$1\"/cluster.env && set";
    let output = tools::run(Command::new("sh").env_clear().args(["-c", script, "sh"]).arg(folder))?;
    Ok(String::from_utf8(output.stdout)?
        .lines()
        .filter_map(|line| line.split_once('='))
        .map(|(name, value)| (name.to_owned(), value.trim_matches('\'').to_owned()))
        .collect())
}

fn pid(folder: &Path, name: &str) -> Result<Option<u32>> {
    let all = variables(folder)?;
    let text = all.get(name).with_context(|| format!("no {name}"))?;
    Ok(if text.is_empty() { None } else { Some(text.parse()?) })
}

fn runs(pid: Option<u32>) -> bool {
    pid.is_some_and(|pid| ProcessId::of(pid).is_some_and(ProcessId::is_alive))
}

fn swaks(all: &BTreeMap<String, String>, body: &str) -> Result<Output> {
    let address = |name: &str| -> Result<String> {
        let list = all.get(name).with_context(|| format!("no {name}"))?;
        Ok(list.split(',').next().unwrap_or_default().to_owned())
    };
    tools::run(
        Command::new(tools::find("swaks").context("swaks is missing (make packages-test installs it)")?)
            .args(["--server", &address("SUBMISSION_ADDR")?, "--tls"])
            .args(["--auth", "PLAIN", "--auth-user", &all["SUBMITTER"]])
            .args(["--auth-password", &all["PASSWORD"]])
            .args(["--from", "demo@served.example", "--to", "you@remote.example"])
            .args(["--body", body])
            .stdin(Stdio::null()),
    )
}

fn in_sink(folder: &Path, text: &str) -> Result<()> {
    let hit = fs::read_dir(folder)?
        .filter_map(|entry| fs::read(entry.ok()?.path()).ok())
        .any(|bytes| String::from_utf8_lossy(&bytes).contains(text));
    ensure!(hit, "{text:?} is in no file of {}", folder.display());
    Ok(())
}

/// Signs in to the console with the one-time link in `output`, and returns the page at `path`.
fn console_page(output: &str, path: &str) -> Result<String> {
    let link = output.split_whitespace().find(|word| word.contains("/login?token="));
    let link = link.with_context(|| format!("no link to the console: {output}"))?;
    let mut curl = Command::new(tools::find("curl").context("curl is missing")?);
    curl.args(["--silent", "--show-error", "--fail", "--location"])
        .args(["--noproxy", "*", "--max-time", "60", "--cookie", ""])
        .args(["--connect-to", "::127.0.0.1:"])
        .arg(format!("{link}&next={path}"));
    Ok(String::from_utf8(tools::run(&mut curl)?.stdout)?)
}

/// A guard that stops the cluster, even if the test fails.
struct StopGuard<'a>(&'a Path);

impl Drop for StopGuard<'_> {
    fn drop(&mut self) {
        let _over = dev(self.0, &["stop"]).and_then(|mut command| Ok(command.output()?));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_local_cluster_survives_kills_and_restarts_and_stops() -> Result<()> {
    let home = tempfile::tempdir()?;
    let folder = home.path().join("my run");
    let mut run = dev(&folder, &["run", "--detach"])?;
    for (flag, count) in PORTS {
        run.args([flag, &ports::free_range(count)?.to_string()]);
    }
    let name_server = tokio::net::UdpSocket::bind("127.0.0.1:0").await?;
    run.args(["--name-server", &name_server.local_addr()?.to_string()]);
    let stdout = tools::run(&mut run)?;
    let _stop = StopGuard(&folder);
    let mut query = [0; 512];
    let probe = tokio::time::timeout(Duration::from_secs(10), name_server.recv_from(&mut query));
    probe.await.context("no relay probed the name server")??;
    let stdout = String::from_utf8_lossy(&stdout.stdout).into_owned();
    ensure!(stdout.contains("swaks --server") && stdout.contains("demo-secret"), "no command to paste: {stdout}");

    let page = console_page(&stdout, "/cluster")?;
    for text in ["control-plane-3", "relay-node-2", "Shard 1"] {
        ensure!(page.contains(text), "the console lacks {text}: {page}");
    }
    ensure!(console_page(&stdout, "/").is_err(), "a link worked twice");
    let fresh = tools::run(&mut dev(&folder, &["console"])?)?.stdout;
    let page = console_page(&String::from_utf8(fresh)?, "/cluster/audit")?;
    ensure!(page.contains("init</th>"), "no audit record: {page}");

    let all = variables(&folder)?;
    let sink = Path::new(all.get("SINK_DIR").context("no SINK_DIR")?).to_owned();
    for name in [
        "MX_ADDR",
        "SUBMISSIONS_ADDR",
        "API_URL",
        "API_KEY_ID",
        "API_SECRET",
        "CONTROL_ADDRS",
        "ADMIN_CERT",
        "ADMIN_KEY",
        "CA_CERT",
        "SINK_ADDR",
        "DATA_CONTROL_PLANE_3",
        "DATA_RELAY_NODE_2",
        "PID_CONTROL_PLANE_2",
        "PID_RELAY_NODE_1",
        "PID_SINK",
        "PID_CONSOLE",
    ] {
        ensure!(all.get(name).is_some_and(|v| !v.is_empty()), "no {name}");
    }
    for file in ["ADMIN_CERT", "ADMIN_KEY", "CA_CERT", "SEALANE"] {
        ensure!(Path::new(&all[file]).is_file(), "{file} is no file");
    }
    swaks(&all, "before the kill")?;
    wait::until("the first message", Duration::from_secs(60), || async { in_sink(&sink, "before the kill") }).await?;

    // The banner's command for the API works as it is printed.
    let mut paragraphs = stdout.split("\n\n");
    let curl = paragraphs.find(|text| text.trim_start().starts_with("curl "));
    let curl = curl.with_context(|| format!("no command for the API: {stdout}"))?;
    let mut shell = Command::new("sh");
    let response = tools::run(shell.args(["-c", curl]).env("no_proxy", "*"))?.stdout;
    let response = String::from_utf8_lossy(&response);
    ensure!(response.contains("MessageId"), "{response}");

    // So does the one that needs no mail client, although the folder is not the default.
    let own = stdout.lines().find(|line| line.ends_with(" send"));
    let own = own.with_context(|| format!("no `send` command: {stdout}"))?;
    tools::run(Command::new("sh").args(["-c", own]))?;

    // Kill one process. `cluster.env` must reflect that.
    let victim = pid(&folder, "PID_CONTROL_PLANE_1")?;
    ensure!(runs(victim), "control-plane-1 does not run");
    tools::run(&mut dev(&folder, &["kill", "control-plane-1"])?)?;
    ensure!(!runs(victim), "control-plane-1 survived");
    ensure!(pid(&folder, "PID_CONTROL_PLANE_1")?.is_none(), "the file names a dead process");
    swaks(&all, "with two of three")?;
    tools::run(&mut dev(&folder, &["start", "control-plane-1"])?)?;
    ensure!(runs(pid(&folder, "PID_CONTROL_PLANE_1")?), "not started");
    let again = dev(&folder, &["start", "control-plane-1"])?.output()?;
    ensure!(
        !again.status.success() && String::from_utf8_lossy(&again.stderr).contains("runs already"),
        "started twice"
    );

    // Stop one process gracefully.
    let victim = pid(&folder, "PID_RELAY_NODE_2")?;
    tools::run(&mut dev(&folder, &["stop", "relay-node-2"])?)?;
    ensure!(!runs(victim) && pid(&folder, "PID_RELAY_NODE_2")?.is_none(), "relay-node-2 runs");
    tools::run(&mut dev(&folder, &["start", "relay-node-2"])?)?;

    // A process that was killed from outside can be started too.
    let victim = pid(&folder, "PID_CONTROL_PLANE_2")?.context("control-plane-2 does not run")?;
    send(victim, Signal::SIGKILL);
    wait::until("its end", Duration::from_secs(10), || async {
        ensure!(!runs(Some(victim)), "runs");
        Ok(())
    })
    .await?;
    tools::run(&mut dev(&folder, &["start", "control-plane-2"])?)?;
    let unknown = dev(&folder, &["kill", "postfix"])?.output()?;
    ensure!(
        !unknown.status.success() && String::from_utf8_lossy(&unknown.stderr).contains("control-plane-1"),
        "no list of names"
    );

    wait::until("both messages", Duration::from_secs(60), || async { in_sink(&sink, "with two of three") }).await?;
    let before = variables(&folder)?;
    tools::run(&mut dev(&folder, &["stop"])?)?;
    for (name, value) in before {
        if name.starts_with("PID_") && !value.is_empty() {
            ensure!(!runs(Some(value.parse()?)), "{name} survived make stop");
        }
    }
    in_sink(&sink, "before the kill")
}

/// In the foreground, `run` prints a line per delivered message until Ctrl-C.
#[tokio::test(flavor = "multi_thread")]
async fn in_the_foreground_deliveries_are_shown_and_ctrl_c_stops_all() -> Result<()> {
    let home = tempfile::tempdir()?;
    let folder = home.path().join("run");
    let shown = home.path().join("shown");
    let mut run = dev(&folder, &["run"])?;
    for (flag, count) in PORTS {
        run.args([flag, &ports::free_range(count)?.to_string()]);
    }
    let name_server = tokio::net::UdpSocket::bind("127.0.0.1:0").await?;
    run.args(["--name-server", &name_server.local_addr()?.to_string()]);
    let mut child = run.stdout(fs::File::create(&shown)?).spawn()?;
    let _stop = StopGuard(&folder);
    let seen = |text: &'static str| {
        let shown = &shown;
        async move {
            ensure!(fs::read_to_string(shown)?.contains(text), "{text:?} not shown");
            Ok(())
        }
    };
    wait::until("the banner", Duration::from_secs(60), || seen("Send a message")).await?;
    let all = variables(&folder)?;
    swaks(&all, "hello")?;
    wait::until("a line per message", Duration::from_secs(60), || seen("delivered")).await?;
    send(child.id(), Signal::SIGINT);
    let status = tokio::task::spawn_blocking(move || child.wait()).await??;
    ensure!(status.success(), "ended with {status}");
    for (name, value) in all {
        if name.starts_with("PID_") && !value.is_empty() {
            ensure!(!runs(Some(value.parse()?)), "{name} survived Ctrl-C");
        }
    }
    Ok(())
}
