//! Checks that the replies, readiness and lease epochs of the processes stay correct during faults.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use data_encoding::BASE64;
use serde_json::Value;

use super::{BACKLOG, RECOVERY_TIMEOUT, Run};
use crate::capture::{Capture, occurrences};
use crate::cluster::{http_ok, number};
use crate::policy::{PASSWORD, SUBMITTER};
use crate::{awake, wait};

/// The grace period after the loss of the quorum, in which relays may still read replies that were
/// already in their sockets.
const REPLY_GRACE: Duration = Duration::from_millis(1000);

impl Run {
    /// Checks that no client gets 250 for `milliseconds`, while there is no quorum.
    pub(super) async fn check_no_mail_accepted(&mut self, milliseconds: u64) -> Result<String> {
        let began = Instant::now();
        tokio::time::sleep(REPLY_GRACE).await;
        let from = Instant::now();
        tokio::time::sleep(Duration::from_millis(milliseconds)).await;
        if !awake::frozen(began, Instant::now()).is_zero() {
            return Ok("the machine stopped meanwhile: who heard 250 was not judged".to_owned());
        }
        let accepted = self.ledger.accepted_since(from);
        ensure!(accepted == 0, "{accepted} messages heard 250 without a quorum");
        // Relays must report that they are not ready, so that load balancers send mail elsewhere.
        for relay in &self.cluster.layout.relays {
            self.wait_until_not_ready(&relay.name).await?;
        }
        Ok(format!("no 250 for {milliseconds} ms without a quorum, and no relay node is ready"))
    }

    /// Waits until a process without a quorum reports that it is not ready (INV-10 in
    /// ARCHITECTURE.md).
    pub(super) async fn wait_until_not_ready(&self, name: &str) -> Result<()> {
        let metrics = self.cluster.layout.metrics(name).context("metrics")?;
        let what = format!("{name} says that it is not ready");
        wait::until(&what, Duration::from_secs(15), || async {
            let message = http_ok(metrics, "/readyz").await.err();
            let message = message.context("it says that it is")?.to_string();
            ensure!(message.contains(" 503 "), "it does not answer: {message}");
            Ok(())
        })
        .await
    }

    /// Checks that the lease epochs of the backlog never decrease. Otherwise a stale result from a
    /// relay could be accepted.
    pub(super) async fn check_epochs(&mut self) -> Result<()> {
        let mut seen = self.checked_epochs(&[]).await?;
        // After one attempt, the oldest messages wait behind all others, maybe for the whole run.
        seen.extend(self.checked_epochs(&["--reason", "delivering"]).await?);
        let is_first = self.epochs.is_empty();
        for (of, now) in seen {
            let before = self.epochs.insert(of, now).unwrap_or_default();
            self.stats.epochs += usize::from(!is_first && before < now);
        }
        Ok(())
    }

    /// Returns the recipients and epochs of the oldest backlog messages that match `filter`, once
    /// no epoch is lower than at the last check.
    async fn checked_epochs(&self, filter: &[&str]) -> Result<Vec<(String, u64)>> {
        let mut args = vec!["queue", "list", "--destination", BACKLOG, "--limit", "200"];
        args.extend(filter);
        wait::until("no epoch goes back", RECOVERY_TIMEOUT, || async {
            let list = self.cluster.admin_json(&args).await?;
            let mut seen = Vec::new();
            for message in array(&list, "messages")? {
                for recipient in array(message, "recipients")? {
                    let of = format!("{} {}", message["id"], recipient["mailbox"]);
                    let before = self.epochs.get(&of);
                    let now = number(recipient, "epoch");
                    // This is retried, because the node that answers may lag.
                    ensure!(before.is_none_or(|before| *before <= now), "{of}: from epoch {before:?} to {now}");
                    seen.push((of, now));
                }
            }
            Ok(seen)
        })
        .await
    }

    /// Briefly captures the traffic between all processes, and checks that no mail is in plaintext
    /// (INV-1 in ARCHITECTURE.md).
    pub(super) async fn check_no_plaintext(&mut self) -> Result<()> {
        let layout = &self.cluster.layout;
        let namespaces = self.cluster.namespaces.as_ref().context("namespaces")?;
        let mut ports = vec![self.cluster.sink.address().port(), self.hole.address().port()];
        for node in &layout.control_planes {
            ports.extend([node.listen.port(), node.reached_at().port()]);
        }
        for relay in &layout.relays {
            ports.extend([relay.mx.port(), relay.submission.port(), relay.submissions.port()]);
        }
        let secrets = ["MAIL FROM", "X-Ledger", "quick brown", "@served.", PASSWORD];
        let auth = BASE64.encode(format!("\0{SUBMITTER}\0{PASSWORD}").as_bytes());
        let (bytes, sessions) = wait::until("a whole capture", RECOVERY_TIMEOUT, || async {
            let now = Instant::now();
            let capture = Capture::on(namespaces.bridge(), &layout.root, &ports).await?;
            tokio::time::sleep(Duration::from_secs(2)).await;
            let bytes = capture.stop().await?;
            let accepted = self.ledger.accepted_since(now);
            let sessions = occurrences(&bytes, "STARTTLS");
            ensure!(accepted > 0 && sessions > 0, "{accepted} accepted, {sessions} sessions");
            Ok((bytes, sessions))
        })
        .await?;
        for secret in secrets.iter().copied().chain([auth.as_str()]) {
            let times = occurrences(&bytes, secret);
            ensure!(times == 0, "{secret} is in clear, {times} times");
        }
        println!("       heard {} bytes, {sessions} times STARTTLS, nothing in clear", bytes.len());
        self.stats.captured_bytes += bytes.len();
        Ok(())
    }
}

fn array<'a>(value: &'a Value, key: &str) -> Result<&'a Vec<Value>> {
    let array = value.get(key).and_then(Value::as_array);
    array.with_context(|| format!("{key} in {value}"))
}
