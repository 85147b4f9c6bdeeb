//! Does in a container what systemd does on a server: it keeps both nodes running, runs the timers, and stops in order.
use super::{
    super::{
        BOOTSTRAP_TIMEOUT,
        plan::{CONFIG, RELAY_CONFIG},
        services::{self, CONTROL, RELAY},
    },
    STATE,
    policy::Policy,
    publish_certificate,
};
use crate::commands::{
    operate::doctor::configuration::{self, Program},
    receive_and_send::policy::apply::warn,
};
use anyhow::{Context, bail};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use sealane_runtime::{exit_code, shutdown};
use std::{convert::Infallible, env, path::Path, process::Stdio, time::Duration};
use tokio::{
    process::{Child, Command},
    time::{Instant, sleep, timeout},
};

/// The container ends when a node has ended this often, each time within [`STABLE_AFTER`] of its start.
const MAX_FAILURES: u32 = 5;
const STABLE_AFTER: Duration = Duration::from_secs(60);
const RESTART_DELAY: Duration = Duration::from_secs(2);
/// How long a node may take to stop. It is longer than the relay's default `drainTimeout`.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);
/// As in sealane-renew.timer and sealane-doctor.timer.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(15 * 60);
const NOTICES_INTERVAL: Duration = Duration::from_secs(5 * 60);
const FIRST_RENEWAL_DELAY: Duration = Duration::from_secs(10);
const FIRST_NOTICES_DELAY: Duration = Duration::from_secs(60);
const TIMER_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// Gives a command a place to write on a read-only root. In its own process group, Ctrl-C does not reach it out of order.
fn prepared(mut command: Command) -> Command {
    command.env("TMPDIR", STATE).env("XDG_STATE_HOME", STATE).stdin(Stdio::null()).process_group(0).kill_on_drop(true);
    command
}

struct Node {
    name: &'static str,
    command: Command,
    child: Option<Child>,
}

impl Node {
    fn new(program: Program, config: &str) -> Self {
        Self {
            name: program.0,
            command: prepared(configuration::command(program, Path::new(config)).into()),
            child: None,
        }
    }

    /// Starts the node, and starts it again whenever it ends. Returns only if that does not help.
    ///
    /// # Cancel safety
    /// The node keeps running, for [`Self::stop`].
    async fn keep_running(&mut self) -> anyhow::Result<Infallible> {
        let mut failures = 0;
        loop {
            let started = Instant::now();
            let status = self.child.insert(self.command.spawn().context(self.name)?).wait().await?;
            failures = if started.elapsed() < STABLE_AFTER { failures + 1 } else { 1 };
            if status.code() == Some(exit_code::CONFIG.into()) {
                bail!("{} has refused its configuration, for the reason above", self.name);
            } else if failures == MAX_FAILURES {
                bail!("{} keeps failing ({status}), for the reason above", self.name);
            }
            warn([format!("{} has ended ({status}), and is started again", self.name)]);
            sleep(RESTART_DELAY).await;
        }
    }

    async fn stop(self) {
        let Some(mut child) = self.child else { return };
        if let Some(pid) = child.id() {
            // It may just have ended, and is killed on drop if it does not.
            let _ = kill(Pid::from_raw(pid.cast_signed()), Signal::SIGTERM);
            let _ = timeout(STOP_TIMEOUT, child.wait()).await;
        }
    }
}

/// Runs `sealane` with these arguments. It reports its own failures, and the next run tries again.
async fn run_timer(arguments: &[&str]) {
    let mut command = prepared(Command::new(env::current_exe().unwrap_or_else(|_| "sealane".into())));
    let run = timeout(TIMER_TIMEOUT, command.args(arguments).args(["--output", "table"]).status()).await;
    if !matches!(run, Ok(Ok(_))) {
        warn([format!("`sealane {}` could not be run, or has timed out", arguments.join(" "))]);
    }
}

async fn renew() -> anyhow::Result<Infallible> {
    // After months without a start, the control plane cannot become ready before its identity is renewed.
    let _ = services::until_ready(CONTROL, FIRST_RENEWAL_DELAY).await;
    loop {
        run_timer(&["pki", "renew"]).await;
        warn(publish_certificate().err().map(|error| format!("{error:#}")));
        sleep(RENEWAL_INTERVAL).await;
    }
}

async fn notify() -> anyhow::Result<Infallible> {
    sleep(FIRST_NOTICES_DELAY).await;
    loop {
        run_timer(&["notices", "run", "--state", STATE]).await;
        sleep(NOTICES_INTERVAL).await;
    }
}

/// Runs the site until SIGTERM or SIGINT, or until it cannot work.
pub(super) async fn run(policy: Policy, client_address: &str) -> anyhow::Result<()> {
    let stop = shutdown::token();
    let mut control = Node::new(configuration::CONTROL_PLANE, CONFIG);
    let mut relay = Node::new(configuration::RELAY_NODE, RELAY_CONFIG);
    relay.command.env("SEALANE_CLIENT_ADDRESS", client_address);
    let serve = async {
        services::until_ready(CONTROL, BOOTSTRAP_TIMEOUT).await?;
        // The relay starts afterwards, so that it never takes a password that has been replaced.
        Box::pin(policy.apply()).await.context("the policy")?;
        let announce = async {
            if services::until_ready(RELAY, BOOTSTRAP_TIMEOUT).await.is_ok() {
                warn([
                    "ready for mail. `sealane dns records DOMAIN` prints what to publish, and `sealane doctor` checks the site",
                ]);
            }
            notify().await
        };
        tokio::select! {
            ended = relay.keep_running() => ended,
            ended = announce => ended,
        }
    };
    let ended = tokio::select! {
        () = stop.cancelled() => Ok(()),
        Err(error) = control.keep_running() => Err(error),
        Err(error) = Box::pin(serve) => Err(error),
        Err(error) = renew() => Err(error),
    };
    // The relay finishes its sessions and deliveries while the queue still answers.
    relay.stop().await;
    control.stop().await;
    ended
}
