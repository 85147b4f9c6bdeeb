//! The task that drives the [`Outbox`] of one webhook in one shard, for one term of leadership.
use super::{Endpoint, propose};
use crate::{
    metrics::Metrics,
    raft::{Group, Groups},
};
use sealane_policy::webhook_wants;
use sealane_runtime::blocking;
use sealane_state_machine::{
    TableError,
    history::{events, webhooks},
};
use sealane_webhook::{Now, Outbox, Outcome, event_id};
use sealane_wire::v1::{self, command::Op};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{
    task::{JoinSet, yield_now},
    time::{Instant, sleep, timeout},
};
use tokio_util::sync::CancellationToken;

/// Interval at which an idle sender looks for new events and due retries.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Interval at which progress is committed, if there is any. After a failover, the events of about
/// this much time are sent again.
const COMMIT_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout for the last commit of a sender that is stopped, which must not delay a shutdown.
const LAST_COMMIT_TIMEOUT: Duration = Duration::from_millis(400);
/// Minimum interval between two log lines about lost events, which a dead endpoint causes all day.
const LOSS_LOG_INTERVAL: Duration = Duration::from_secs(600);
/// Maximum number of events that are read from the log at a time.
const PAGE_EVENTS: usize = 256;
/// How long before its creation a webhook begins, in milliseconds. Group 0 dates the creation and a
/// shard its events, and the clocks of their leaders may each be five seconds off.
const CLOCK_SKEW_MS: u64 = 10_000;

#[derive(Clone)]
pub(super) struct Sender {
    pub(super) groups: Arc<Groups>,
    pub(super) shard: Group,
    /// The term in which this node leads the shard.
    pub(super) term: u64,
    pub(super) endpoint: Arc<Endpoint>,
    pub(super) metrics: Arc<Metrics>,
}

/// An outbox, and the progress that is known to be committed.
struct SenderState {
    outbox: Outbox,
    committed: Option<v1::WebhookProgress>,
    /// The time from which lost events may be logged again.
    log_loss_at: Instant,
}

impl Sender {
    /// Sends events until `stop`, or until the term ends.
    pub(super) async fn run(self, stop: CancellationToken) {
        if let Err(e) = Box::pin(self.resume_and_send(&stop)).await {
            let webhook = self.name();
            let group = self.shard.id();
            tracing::warn!(webhook, %group, error = %e, "the events of a webhook cannot be read");
        }
    }

    async fn resume_and_send(&self, stop: &CancellationToken) -> Result<(), TableError> {
        let Some(mut state) = blocking::in_place(|| self.resume())? else {
            return Ok(());
        };
        if let Some(result) = stop.run_until_cancelled(self.send(&mut state)).await {
            return result;
        }
        let _late = timeout(LAST_COMMIT_TIMEOUT, self.commit(&mut state)).await;
        Ok(())
    }

    /// Reads the stored progress, or begins at the webhook's creation. Returns `None` if the
    /// progress belongs to a later webhook of this name, which our policy does not have yet.
    fn resume(&self) -> Result<Option<SenderState>, TableError> {
        let tables = self.shard.store().reader();
        let origin = self.endpoint.webhook.origin;
        let committed = webhooks::progress(&tables, self.name())?;
        let committed = committed.filter(|stored| stored.revision >= origin.revision);
        let progress = match &committed {
            Some(stored) if stored.revision > origin.revision => return Ok(None),
            Some(stored) => stored.clone(),
            None => v1::WebhookProgress {
                revision: origin.revision,
                position: events::position_at(&tables, origin.at_ms.saturating_sub(CLOCK_SKEW_MS))?,
                ..Default::default()
            },
        };
        let mut times = BTreeMap::new();
        for sequence in &progress.unfinished {
            let event = self.read_event(*sequence)?;
            times.extend(event.map(|event| (*sequence, event.at_ms)));
        }
        let outbox = Outbox::resume(progress, &times, self.now());
        Ok(Some(SenderState { outbox, committed, log_loss_at: Instant::now() }))
    }

    /// Sends events while this node leads the shard in its term.
    ///
    /// # Cancel safety
    /// Cancelling aborts the requests in flight, which the outbox still counts as unfinished.
    async fn send(&self, state: &mut SenderState) -> Result<(), TableError> {
        let mut attempts = JoinSet::new();
        let mut commit_at = Instant::now();
        while self.shard.led_lately() == Some(self.term) {
            let has_read = self.read_log(&mut state.outbox)?;
            while !self.endpoint.is_paused()
                && let Some(sequence) = state.outbox.next_attempt(self.now())
            {
                let sender = self.clone();
                attempts.spawn(async move { (sequence, sender.attempt(sequence).await) });
            }
            if Instant::now() >= commit_at {
                self.commit(state).await;
                commit_at = Instant::now() + COMMIT_INTERVAL;
            }
            if has_read && state.outbox.read_after().is_some() {
                // The page had nothing to wait for, and the log may have more.
                yield_now().await;
            } else {
                tokio::select! {
                    biased;
                    // A panic aborts the process, so every attempt has an outcome.
                    Some(Ok(done)) = attempts.join_next() => self.finish(&mut state.outbox, done),
                    () = sleep(POLL_INTERVAL) => {}
                }
            }
            while let Some(Ok(done)) = attempts.try_join_next() {
                self.finish(&mut state.outbox, done);
            }
        }
        Ok(())
    }

    /// Gives the outbox the next page of the log if it wants one, and returns whether the log had
    /// any further events.
    fn read_log(&self, outbox: &mut Outbox) -> Result<bool, TableError> {
        let Some(after) = outbox.read_after() else {
            return Ok(false);
        };
        let tables = self.shard.store().reader();
        // Every applied entry reads the range too, so the store has it in memory.
        if events::range(&tables)?.is_none_or(|range| range.last <= after) {
            return Ok(false);
        }
        let page = blocking::in_place(|| events::read(&tables, after, PAGE_EVENTS))?;
        let document = &self.endpoint.webhook.document;
        let now = self.now();
        outbox.skip_to(after + page.missed + 1, now);
        for event in &page.events {
            outbox.add(event, webhook_wants(document, event), now);
        }
        Ok(!page.events.is_empty())
    }

    /// Returns an event, unless it has expired.
    fn read_event(&self, sequence: u64) -> Result<Option<v1::Event>, TableError> {
        let tables = self.shard.store().reader();
        let mut page = events::read(&tables, sequence.saturating_sub(1), 1)?;
        Ok(page.events.pop().filter(|event| event.sequence == sequence))
    }

    /// Makes one attempt. It reads the event anew, so that a backlog takes little memory, and so
    /// that `message forget` reaches it.
    async fn attempt(&self, sequence: u64) -> Outcome {
        let event = match blocking::in_place(|| self.read_event(sequence)) {
            Ok(Some(event)) => event,
            Ok(None) => return Outcome::Overtaken,
            Err(e) => return Outcome::Refused(format!("the event cannot be read: {e}")),
        };
        if !webhook_wants(&self.endpoint.webhook.document, &event) {
            return Outcome::Skipped;
        }
        let id = event_id(self.groups.cluster_id(), self.shard.id().0, sequence);
        Box::pin(self.endpoint.post(&id, &event, self.now().wall_ms)).await
    }

    fn finish(&self, outbox: &mut Outbox, (sequence, outcome): (u64, Outcome)) {
        let webhook = self.name();
        let group = self.shard.id();
        if let Some(failure) = outcome.failure() {
            tracing::debug!(webhook, %group, sequence, failure, "an event was not delivered");
        }
        self.metrics.webhooks.attempt(webhook, &outcome);
        outbox.finish(sequence, outcome, self.now());
    }

    /// Commits the progress if it has changed, and reports the events that were lost since the last
    /// commit. A commit that fails is made up for by the next one.
    async fn commit(&self, state: &mut SenderState) {
        let progress = state.outbox.progress();
        if state.committed.as_ref() == Some(&progress) {
            return;
        }
        let op = Op::RecordWebhookProgress(v1::RecordWebhookProgressOp {
            name: self.name().to_owned(),
            progress: Some(progress.clone()),
        });
        if !propose(&self.shard, op).await {
            return;
        }
        let before = state.committed.as_ref().map_or(0, lost_events);
        let events = lost_events(&progress).saturating_sub(before);
        let webhook = self.name();
        let group = self.shard.id();
        self.metrics.webhooks.lost(webhook, events);
        if events > 0 && Instant::now() >= state.log_loss_at {
            state.log_loss_at = Instant::now() + LOSS_LOG_INTERVAL;
            let total = lost_events(&progress);
            tracing::error!(webhook, %group, total, "events will never reach a webhook: see `sealane webhook list`");
        }
        state.committed = Some(progress);
    }

    fn name(&self) -> &str {
        &self.endpoint.webhook.document.name
    }

    fn now(&self) -> Now {
        let now = self.groups.clock().now();
        Now { wall_ms: now.wall_ms, steady_ms: now.steady_ms }
    }
}

fn lost_events(progress: &v1::WebhookProgress) -> u64 {
    let totals = progress.totals.as_ref();
    totals.map_or(0, |totals| totals.given_up + totals.overtaken)
}
