//! A site with a smart host, a mailbox server, an outside address for notices, a monitor, and a timer on each machine.

use std::net::SocketAddr;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::{Builder, Cluster};
use sealane_tests::load::{self, ListenerKind};
use sealane_tests::nsd::{APEX, Nsd};
use sealane_tests::policy::{self, PASSWORD, SERVED, SUBMITTER};
use sealane_tests::sink::{Action, Rule, Sink, SinkConfig, Stage};
use sealane_tests::{clocks, tools, wait};
use serde_json::Value;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio_util::task::AbortOnDropHandle;

pub(super) const TIMEOUT: Duration = Duration::from_secs(240);
pub(super) const RELAY: &str = "relay-node-1";
pub(super) const INSIDE: &str = "it@served.example";
const OUTSIDE: &str = "me@outside.example";
/// What the test's mail has as its subject and as its recipient's local part. No notice may have it.
pub(super) const PRIVATE: &str = "private-matter";
/// The address of the MX host of all domains below mx.example. Nothing listens there, unless a test does.
pub(super) const MX_ADDRESS: &str = "127.0.103.1:25";
/// The name under which `clocks` knows the clock of the timers and of other commands.
pub(super) const COMMAND_CLOCK: &str = "commands";

pub(super) struct Site {
    /// Its sink is the smart host.
    pub(super) cluster: Cluster,
    pub(super) mailboxes: Sink,
    pub(super) outside: Sink,
    /// The Notices document.
    pub(super) settings: String,
    calls: Arc<AtomicUsize>,
    _parts: (Nsd, TempDir, AbortOnDropHandle<()>),
}

/// The result of one run of a timer.
#[derive(Debug)]
pub(super) struct Run {
    pub(super) has_failed: bool,
    pub(super) has_called: bool,
    pub(super) report: Value,
    pub(super) errors: String,
}

pub(super) fn reply_always(sink: &Sink, stage: Stage, containing: &str, reply: &str) {
    sink.script().add(Rule {
        stage,
        containing: containing.to_owned(),
        act: Action::Reply(reply.to_owned()),
        times: None,
    });
}

/// Returns a Domain document whose mailbox server is at `address`.
pub(super) fn domain(name: &str, address: SocketAddr) -> String {
    format!("kind: Domain\nname: {name}\nrecipients: any\nroute: \"{address}\"\n")
}

async fn monitor(listener: TcpListener, calls: Arc<AtomicUsize>) {
    while let Ok((mut stream, _)) = listener.accept().await {
        let mut request = [0; 1024];
        if stream.read(&mut request).await.is_ok() && request.starts_with(b"GET /ping/token ") {
            calls.fetch_add(1, Ordering::SeqCst);
            drop(stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nOK").await);
        }
    }
}

impl Site {
    /// Starts a site with one relay node and this grace period, and waits until all is well.
    pub(super) async fn start(builder: Builder, grace: &str) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let records = "*.mx.example. 60 IN MX 10 host.example.\nhost.example. 60 IN A 127.0.103.1\n";
        std::fs::write(folder.path().join("zone"), format!("{APEX}{records}"))?;
        let nsd = Nsd::start(folder.path(), "zone").await?;
        let lines = format!(
            "resolver: {{ nameservers: [\"{}\"], dnssec: ignore }}\nallowPrivateDestinations: true\n\
             delivery: {{ greetingTimeout: 3s }}\nchecks: {{ senders: false }}\n",
            nsd.address
        );
        let builder = builder.relays(1).settings(|s| {
            s.shards = 1;
            s.clocks = true;
            s.relay_lines = lines;
        });
        let cluster = builder.start().await?;
        clocks::set(&cluster.layout.clock(COMMAND_CLOCK), 0)?;
        let anywhere = SocketAddr::new(cluster.sink.address().ip(), 0);
        let mailboxes = Sink::start(SinkConfig::at(anywhere, folder.path().join("mailboxes"))).await?;
        let outside = Sink::start(SinkConfig::at(anywhere, folder.path().join("outside"))).await?;
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let settings = format!(
            "kind: Notices\nname: site\nto: [{INSIDE}, {OUTSIDE}]\npingUrl: http://{}/ping/token\n\
             keepBounces: true\ngracePeriod: {grace}\n",
            listener.local_addr()?
        );
        let calls = Arc::default();
        let monitor = AbortOnDropHandle::new(tokio::spawn(monitor(listener, Arc::clone(&calls))));
        let site = Self { cluster, mailboxes, outside, settings, calls, _parts: (nsd, folder, monitor) };
        site.restore_policy().await?;
        for machine in 1..=3 {
            site.cluster.layout.issue("viewer", &format!("sealane-doctor-{machine}"))?;
        }
        site.until_well().await?;
        Ok(site)
    }

    /// Applies the documents with which the site has begun.
    pub(super) async fn restore_policy(&self) -> Result<()> {
        let demo = policy::demo(self.cluster.sink.address(), "[1s]");
        let (_, others) = demo.split_once("---\n").context("the demo policy")?;
        let outside = policy::elsewhere("outside.example", self.outside.address(), "[1s]");
        let served = domain(SERVED, self.mailboxes.address());
        self.apply(&format!("{served}---\n{others}{outside}---\n{}", self.settings)).await
    }

    pub(super) async fn apply(&self, documents: &str) -> Result<()> {
        self.cluster.apply_policy_and_wait(documents).await
    }

    pub(super) async fn admin(&self, line: &str) -> Result<Value> {
        self.cluster.admin_json(&Vec::from_iter(line.split(' '))).await
    }

    /// Returns `sealane` with an identity, on the clock of commands.
    pub(super) fn cli_as(&self, identity: &str) -> Command {
        let mut command = self.cluster.layout.cli_as(identity);
        command.envs(self.cluster.layout.clock_environment(COMMAND_CLOCK));
        command.env("SEALANE_SENDMAIL_SOCKET", self.cluster.layout.root.join("spool"));
        command
    }

    /// Runs `sealane pki issue` with these arguments, as if that had been some days ago.
    pub(super) fn issue(&self, arguments: &str, days_ago: i64) -> Result<()> {
        let layout = &self.cluster.layout;
        clocks::set(&layout.clock(COMMAND_CLOCK), -days_ago * 86_400)?;
        let mut command = self.cli_as("admin");
        command.args(["pki", "issue", "--force", "--dir"]).arg(layout.root.join("pki"));
        tools::run(command.args(arguments.split(' ')))?;
        clocks::set(&layout.clock(COMMAND_CLOCK), 0)
    }

    /// Runs the timer of a machine once. All of them see the one relay node as their own.
    pub(super) async fn run(&self, machine: usize) -> Result<Run> {
        let layout = &self.cluster.layout;
        let mut command = self.cli_as(&format!("sealane-doctor-{machine}"));
        command.args(["notices", "run", "--no-dns", "--control-plane=/nonexistent", "--relay-node"]);
        command.arg(layout.config(RELAY)).arg("--state").arg(layout.root.join(format!("timer-{machine}")));
        let before = self.calls.load(Ordering::SeqCst);
        let output = tokio::task::spawn_blocking(move || command.output()).await??;
        let errors = String::from_utf8_lossy(&output.stderr).into_owned();
        Ok(Run {
            has_failed: !output.status.success(),
            has_called: self.calls.load(Ordering::SeqCst) > before,
            report: serde_json::from_slice(&output.stdout).with_context(|| errors.clone())?,
            errors,
        })
    }

    pub(super) async fn until_well(&self) -> Result<()> {
        wait::until("a call of the URL", TIMEOUT, || async {
            let run = self.run(1).await?;
            ensure!(run.has_called && !run.has_failed, "{} {}", run.report, run.errors);
            Ok(())
        })
        .await
    }

    /// Submits a message from a served domain, and fails unless it is accepted.
    pub(super) async fn send(&self, to_domain: &str) -> Result<()> {
        let mut client = load::connect(self.cluster.targets(ListenerKind::Submission)[0], SUBMITTER, PASSWORD).await?;
        let content = format!("From: ann@{SERVED}\r\nSubject: {PRIVATE}\r\n\r\n{PRIVATE}\r\n");
        let to = [format!("{PRIVATE}@{to_domain}")];
        let reply = client.transaction(&format!("ann@{SERVED}"), &to, content.as_bytes()).await?;
        ensure!(reply.code == 250, "{reply}");
        Ok(())
    }

    /// Sends a message from outside to the served domain, whatever the reply.
    pub(super) async fn receive(&self) -> Result<()> {
        let mut client = load::connect(self.cluster.targets(ListenerKind::Mx)[0], "", "").await?;
        let to = [format!("{PRIVATE}@{SERVED}")];
        drop(client.transaction("eve@elsewhere.example", &to, b"Subject: hello\r\n\r\nText\r\n").await);
        Ok(())
    }

    /// Restarts the relay node with the configuration that `change` makes of its first one.
    pub(super) async fn reconfigure(&mut self, change: impl FnOnce(String) -> String) -> Result<()> {
        let layout = &self.cluster.layout;
        std::fs::write(layout.config(RELAY), change(layout.relay_yaml(&layout.relays[0])))?;
        self.cluster.terminate(RELAY, TIMEOUT).await?;
        self.cluster.start(RELAY)?;
        self.cluster.ready(RELAY, TIMEOUT).await
    }
}

/// Returns the notices that `sink` has received, each with single spaces between its words.
pub(super) fn notices(sink: &Sink) -> Result<Vec<String>> {
    let mut all = Vec::new();
    for message in sink.store().list()? {
        let text = String::from_utf8(message.bytes()?)?;
        if text.contains("\r\nSubject: [Sealane ") {
            ensure!(!text.contains(PRIVATE) && !text.contains("ann@") && !text.contains("/ping/"), "{text}");
            ensure!(message.envelope.reverse_path.is_empty(), "{:?}", message.envelope);
            all.push(Vec::from_iter(text.split_whitespace()).join(" "));
        }
    }
    Ok(all)
}

/// Returns the first paragraph of a notice in `sink` that has `words`, and says that this `has_ended` or that it lasts.
pub(super) fn paragraph(sink: &Sink, words: &str, has_ended: bool) -> Result<String> {
    let all = notices(sink)?;
    let mut text = all.join("\n");
    for mark in ["WARNING: ", "FAILURE: ", "ENDED: "] {
        text = text.replace(mark, &format!("\n{mark}"));
    }
    let mut paragraphs = text.lines().filter(|line| !line.contains("Subject: [Sealane "));
    let found = paragraphs.find(|line| line.contains(words) && line.starts_with("ENDED") == has_ended);
    found.map(str::to_owned).with_context(|| format!("no {words:?} in {all:?}"))
}
