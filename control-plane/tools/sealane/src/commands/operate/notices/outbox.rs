//! Gets notices to their addresses: through the cluster and, if that fails, to an outside address directly.
use crate::{commands::operate::doctor::configuration, connect::call_error, output::now_ms};
use anyhow::{Context, ensure};
use prost::Message;
use sealane_cluster_admin::{Cluster, NODE_TIMEOUT};
use sealane_doctor::{Concern, Finding, notices::Letterhead, warn};
use sealane_types::{DAY_MS, sanitize};
use sealane_wire::{
    domain_of,
    v1::{self, MailState, UnsentNotice, monitoring_client::MonitoringClient},
};
use std::{collections::BTreeSet, path::Path, process::Stdio, time::Duration};
use tokio::{io::AsyncWriteExt, time::Instant};

/// Maximum number of notices that one machine keeps. Beyond it, the oldest are dropped.
const MAX_UNSENT: usize = 50;
/// How long a notice is kept, in milliseconds. By then, a reminder has repeated what lasts.
const MAX_AGE_MS: u64 = 7 * DAY_MS;
/// After how many grace periods a notice that has bounced is queued again, and one that is still queued is a finding.
const RETRY_AFTER: u64 = 6;
/// The longest time for which the cluster alone gets to deliver to an outside address.
const MAX_WAIT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum length of the error of a direct delivery, in bytes.
const MAX_ERROR_BYTES: usize = 1200;

/// What has become of a notice in the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Progress {
    /// It has had no attempt yet, or the cluster does not answer.
    Pending,
    Deferred,
    Bounced,
    /// It has been delivered, or an administrator has deleted it.
    Done,
}

pub(super) struct Outbox<'a> {
    /// `None` if no node has answered.
    pub(super) cluster: Option<&'a Cluster>,
    pub(super) settings: &'a v1::NoticeSettings,
    /// The configuration of this machine's relay node.
    pub(super) relay_node: &'a Path,
}

impl Outbox<'_> {
    pub(super) fn addresses(&self) -> Vec<String> {
        let outside = self.settings.outside.iter().map(|recipient| &recipient.address);
        self.settings.inside.iter().chain(outside).cloned().collect()
    }

    pub(super) fn grace_ms(&self) -> u64 {
        self.settings.document.clone().unwrap_or_default().effective_grace_ms()
    }

    /// Returns the notice to `address` that `compose` makes.
    pub(super) fn write(&self, address: &str, compose: impl FnOnce(&Letterhead<'_>) -> Vec<u8>) -> UnsentNotice {
        // A site that only sends serves no domain.
        let from = if self.settings.sender.is_empty() { address } else { &self.settings.sender };
        let site = domain_of(from);
        let date = jiff::fmt::rfc2822::to_string(&jiff::Timestamp::now().to_zoned(jiff::tz::TimeZone::UTC));
        let id = format!("{:032x}@{site}", rand::random::<u128>());
        let head = Letterhead { site: &site, from, to: address, date: &date.unwrap_or_default(), id: &id };
        UnsentNotice {
            address: address.to_owned(),
            content: compose(&head).into(),
            written_ms: now_ms(),
            ..Default::default()
        }
    }

    /// Removes the notices that have arrived or are no longer wanted, and returns a finding if others do not arrive.
    pub(super) async fn review(&self, unsent: &mut Vec<UnsentNotice>) -> Option<Finding> {
        let addresses = self.addresses();
        let now_ms = now_ms();
        let mut kept = std::mem::take(unsent);
        kept.retain(|notice| addresses.contains(&notice.address) && now_ms.abs_diff(notice.written_ms) < MAX_AGE_MS);
        kept.drain(..kept.len().saturating_sub(MAX_UNSENT));
        let progress = futures_util::future::join_all(kept.iter().map(|notice| self.progress(notice))).await;
        for (notice, progress) in kept.into_iter().zip(progress) {
            match progress {
                Progress::Done => {}
                Progress::Bounced => unsent.push(UnsentNotice { has_bounced: true, ..notice }),
                Progress::Pending | Progress::Deferred => unsent.push(notice),
            }
        }
        let is_late = |notice: &UnsentNotice| now_ms.abs_diff(notice.written_ms) >= RETRY_AFTER * self.grace_ms();
        let stuck = unsent.iter().find(|notice| notice.has_bounced || is_late(notice))?;
        let text = format!("they do not reach an address at {}", domain_of(&stuck.address));
        Some(warn("notices", text, "find the cause with sealane notices test").with_concern(Concern::Quiet))
    }

    /// Sends what is due, and removes what has arrived. Returns the failures.
    pub(super) async fn send(&self, unsent: &mut Vec<UnsentNotice>) -> Vec<anyhow::Error> {
        let is_inside = |notice: &UnsentNotice| self.settings.inside.contains(&notice.address);
        let mut failures = Vec::new();
        for notice in unsent.iter_mut() {
            let is_retry_due = now_ms().abs_diff(notice.posted_ms) >= RETRY_AFTER * self.grace_ms();
            if (notice.id.is_empty() || (is_retry_due && self.progress(notice).await == Progress::Bounced))
                && let Err(e) = self.post(notice).await
            {
                failures.push(e.context("the cluster has not queued a notice"));
                break;
            }
        }
        let deadline = Instant::now() + MAX_WAIT.min(Duration::from_millis(self.grace_ms()));
        let mut unreachable = BTreeSet::new();
        for notice in std::mem::take(unsent) {
            if is_inside(&notice) || unreachable.contains(&notice.address) {
                unsent.push(notice);
            } else if self.wait(&notice, deadline).await != Progress::Done
                && let Err(e) = self.deliver_directly(&notice).await
            {
                failures.push(e.context(format!("a notice has not reached {} directly", notice.address)));
                unreachable.insert(notice.address.clone());
                unsent.push(notice);
            }
        }
        failures
    }

    /// Has the cluster queue `notice`, and enters its id.
    pub(super) async fn post(&self, notice: &mut UnsentNotice) -> anyhow::Result<()> {
        let request = v1::OutgoingNotice { recipient: notice.address.clone(), content: notice.content.clone() };
        let reply = self.cluster.context("no node answers")?.ask_first(|channel| {
            let request = request.clone();
            async move { MonitoringClient::new(channel).post_notice(request).await }
        });
        notice.id = reply.await.map_err(call_error)?.id;
        notice.posted_ms = now_ms();
        Ok(())
    }

    /// Waits until a queued notice has had its first attempt, or until `deadline`.
    pub(super) async fn wait(&self, notice: &UnsentNotice, deadline: Instant) -> Progress {
        loop {
            let progress = self.progress(notice).await;
            if progress != Progress::Pending || notice.id.is_empty() || Instant::now() >= deadline {
                return progress;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn progress(&self, notice: &UnsentNotice) -> Progress {
        let Some(cluster) = self.cluster.filter(|_| !notice.id.is_empty()) else {
            return Progress::Pending;
        };
        let filter = v1::MessageFilter { text: notice.id.clone(), ..Default::default() };
        let request = v1::ListMessagesRequest { filter: Some(filter), limit: 1, ..Default::default() };
        let Ok(Ok(page)) = tokio::time::timeout(NODE_TIMEOUT, cluster.list_messages(&request)).await else {
            return Progress::Pending;
        };
        match page.messages.first().map(v1::MessageSummary::state) {
            Some(MailState::Delivered | MailState::Deleted) => Progress::Done,
            Some(MailState::Bounced) => Progress::Bounced,
            Some(MailState::Deferred | MailState::Held) => Progress::Deferred,
            // It has left the queue of a site that keeps no history. A follower may also lack a new message.
            None if page.gaps.is_none_or(|gaps| gaps.missing_shards.is_empty())
                && now_ms().abs_diff(notice.posted_ms) >= self.grace_ms() =>
            {
                Progress::Done
            }
            _ => Progress::Pending,
        }
    }

    /// Runs `relay-node --deliver-notice`, which has the resolver and the TLS decision of this machine's relay.
    pub(super) async fn deliver_directly(&self, notice: &UnsentNotice) -> anyhow::Result<()> {
        let input = v1::DirectNotice {
            recipient: self.settings.outside.iter().find(|recipient| recipient.address == notice.address).cloned(),
            content: notice.content.clone(),
        };
        let mut command =
            tokio::process::Command::from(configuration::command(configuration::RELAY_NODE, self.relay_node));
        command.arg("--deliver-notice").stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
        let mut child = command.kill_on_drop(true).spawn().context("starting relay-node")?;
        // A program that has refused its configuration reads nothing, and says why below.
        drop(child.stdin.take().context("no standard input")?.write_all(&input.encode_to_vec()).await);
        let output = child.wait_with_output().await?;
        ensure!(output.status.success(), "{}", sanitize(output.stderr.trim_ascii(), MAX_ERROR_BYTES));
        Ok(())
    }
}
