//! Stops Postfix, and starts it again unless Sealane has taken its place.
use super::super::{automation, plan, services};
use anyhow::{Context, ensure};
use std::time::Duration;

/// How long Postfix gets to deliver what it has queued.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(10);
/// Debian runs each instance in a unit of its own.
const UNITS: [&str; 2] = ["postfix.service", "postfix@*.service"];

/// A Postfix that setup has stopped for a site without a policy file. Dropping it stops Sealane, and starts Postfix again.
#[derive(Debug)]
pub(in super::super) struct StoppedPostfix {
    /// Whether it ran before, and has not been replaced since.
    restarts: bool,
}

/// Returns the number of messages in Postfix's queue. For root, that also works while Postfix is stopped.
fn queued() -> anyhow::Result<usize> {
    Ok(services::output("postqueue", &["-j"])?.lines().count())
}

fn is_running() -> bool {
    services::run("postfix", &["status"]).is_ok()
}

impl StoppedPostfix {
    /// Fails if mail is left in the queue, because that is not imported.
    pub(in super::super) async fn stop(needs_https: bool) -> anyhow::Result<Self> {
        ensure!(
            !needs_https || !services::is_taken(443),
            "nothing was changed: another program listens on port 443. Leave --acme out to copy Postfix's certificate"
        );
        let stopped = Self { restarts: is_running() };
        if stopped.restarts {
            services::run("postqueue", &["-f"])?;
            services::wait_for(|| queued().is_ok_and(|count| count == 0), FLUSH_TIMEOUT).await;
            if services::has_systemd() {
                services::run("systemctl", &[&["stop"][..], &UNITS].concat())?;
            }
            if is_running() {
                services::run("postfix", &["stop"])?;
            }
        }
        let count = queued().context("Postfix's queue cannot be read")?;
        ensure!(
            count == 0,
            "nothing was written: Postfix's queue is not empty, and is not imported. postqueue -p shows its messages \
             ({count}) and why they wait. Have them delivered or deleted, and run this command again"
        );
        Ok(stopped)
    }

    /// Keeps Postfix from taking the ports at the next boot.
    pub(in super::super) fn replace(mut self) -> anyhow::Result<()> {
        if services::has_systemd() {
            services::run("systemctl", &["disable", "postfix.service"])?;
        }
        self.restarts = false;
        Ok(())
    }
}

impl Drop for StoppedPostfix {
    fn drop(&mut self) {
        if !self.restarts {
            return;
        }
        // The next attempt has to import what Postfix has by then.
        for file in [plan::POLICY, plan::RELAY_CONFIG] {
            drop(std::fs::rename(file, format!("{file}.failed")));
        }
        let started = if services::has_systemd() {
            // A unit that setup has not come to does not exist.
            for unit in [&plan::unit_names()[..], &automation::timers()].concat() {
                drop(services::run("systemctl", &["disable", "--now", unit]));
            }
            services::run("systemctl", &["restart", "postfix.service"])
        } else {
            Ok(())
        };
        match started.and_then(|()| if is_running() { Ok(()) } else { services::run("postfix", &["start"]) }) {
            Ok(()) => eprintln!("sealane: Postfix runs again"),
            Err(error) => eprintln!("sealane: Postfix could not be started again, so no mail server runs: {error:#}"),
        }
    }
}
