//! Turns the delivery reports of relays into log entries. The shard's leader decides the retry
//! time, the expiry of a message and its bounce.
use crate::{
    config::ControlPlaneConfig,
    letters,
    members::proposer::Proposer,
    metrics::Metrics,
    policy_view::PolicyView,
    queue::{
        dispatch::{Dispatch, Expire},
        results::{ResultsBatcher, parts},
    },
    raft::{Committed, Group, Groups},
};
use bytes::Bytes;
use rand::Rng;
use sealane_scheduler::retry_at;
use sealane_state_machine::queries::{self, StoredMessage};
use sealane_types::{GroupId, MessageId};
use sealane_wire::{
    Origin, message_id,
    v1::{self, Outcome, command::Op, command_reply::Result as Answer, recipient_record::State},
};
use std::{collections::BTreeMap, sync::Arc};
use tracing::{Instrument, info_span};

/// The maximum number of recipients whose replies are classified on an async worker.
const MAX_INLINE_RECIPIENTS: usize = 50;

/// The recorder of delivery results and expiries. Each node has one.
#[derive(Debug)]
pub(crate) struct ResultRecorder {
    pub(super) groups: Arc<Groups>,
    pub(super) proposer: Proposer,
    pub(super) policy: PolicyView,
    pub(super) metrics: Arc<Metrics>,
    pub(super) dispatch: Dispatch,
    /// The Reporting-MTA name in our DSNs.
    pub(super) hostname: String,
    /// This node's name.
    pub(super) node: String,
    /// The batcher of results for each shard.
    results: BTreeMap<GroupId, ResultsBatcher>,
}

impl ResultRecorder {
    pub(crate) fn new(
        proposer: Proposer,
        policy: PolicyView,
        metrics: Arc<Metrics>,
        dispatch: Dispatch,
        config: &ControlPlaneConfig,
    ) -> Arc<Self> {
        let groups = proposer.groups.clone();
        let shards = groups.iter().filter(|g| g.id() != GroupId::META);
        let results = shards.map(|g| (g.id(), ResultsBatcher::start(g)));
        Arc::new(Self {
            results: results.collect(),
            groups,
            proposer,
            policy,
            metrics,
            dispatch,
            hostname: config.hostname.clone(),
            node: config.name.clone(),
        })
    }

    fn group_of(&self, id: MessageId) -> Option<Group> {
        self.groups.group(id.shard().group())
    }

    /// Commits a relay's delivery report, and returns the acknowledgement. `None` means that the
    /// outcome is unknown, and the relay must report again.
    pub(super) async fn report(&self, relay: &str, mut report: v1::Report) -> Option<v1::ReportAck> {
        let id = message_id("report.id", &report.id).ok();
        let mut accepted = false;
        if let Some((id, group)) = id.and_then(|id| Some((id, self.group_of(id)?))) {
            // Only the leader's state shows reliably whether the lease is still valid.
            group.leading()?;
            if report.recipients.iter().any(|r| !r.mailboxes.is_empty()) {
                accepted = Box::pin(self.replan(&group, id, &mut report)).await?;
            }
            self.classify(&mut report);
            accepted |= self.record_report(relay, group, id, &report).await?;
        }
        Some(v1::ReportAck { id: report.id, epoch: report.epoch, accepted })
    }

    /// Stores the cause and the scope of each failure in its reply.
    fn classify(&self, report: &mut v1::Report) {
        let policy = self.policy.current().parsed;
        if report.recipients.len() > MAX_INLINE_RECIPIENTS {
            sealane_runtime::blocking::in_place(|| policy.destinations().classify(report))
        } else {
            policy.destinations().classify(report)
        }
    }

    /// Commits the outcomes in a report, and returns whether any took effect.
    async fn record_report(&self, relay: &str, group: Group, id: MessageId, report: &v1::Report) -> Option<bool> {
        if report.recipients.is_empty() {
            return Some(false);
        }
        self.dispatch.report(id, report);
        let all_delivered = report.recipients.iter().all(|r| r.outcome() == Outcome::Delivered && r.dsn_passed_on);
        let is_pickup = |r: &v1::RecipientReport| r.reply.as_ref().is_some_and(v1::Reply::is_pickup);
        if all_delivered && report.is_ordinary && !report.recipients.iter().any(is_pickup) {
            // Fast path: these results cause no DSN and no retry, so the message need not be read.
            let span = info_span!("queue.record", message.id = %id, epoch = report.epoch);
            if let Some(trace) = report.trace.clone() {
                sealane_runtime::telemetry::set_parent(&span, &trace.into());
            }
            let results = report.recipients.iter().map(as_reported).collect();
            let recorded = self.record(&group, id, report.epoch, results);
            return recorded.instrument(span).await;
        }
        let message = match queries::message(&group.store().reader(), id) {
            Ok(Some(m)) => m,
            Ok(None) => return Some(false),
            Err(e) => {
                tracing::error!(message_id = %id, error = %e, "message unreadable");
                return None;
            }
        };
        let span = info_span!("queue.record", message.id = %id, epoch = report.epoch);
        if let Some(trace) = message.record.trace.clone() {
            sealane_runtime::telemetry::set_parent(&span, &trace.into());
        }
        let results = self.results(&message, report);
        let accepted = self.commit(&group, &message, report.epoch, results).instrument(span).await?;
        if accepted {
            tracing::debug!(message_id = %id, relay, "report recorded");
        }
        Some(accepted)
    }

    /// Converts a relay's report into results. A deferred recipient gets a retry time, or fails if
    /// its lifetime is over.
    fn results(&self, message: &StoredMessage, report: &v1::Report) -> Vec<v1::RecipientResult> {
        let now = self.groups.clock().wall_ms();
        let gaps = self.groups.clock().gaps();
        let may_expire = self.groups.may_expire();
        let envelope = message.record.envelope.as_ref();
        let policy = self.policy.current().parsed;
        // Use one jitter for all recipients, so that those attempted together are retried together.
        let jitter = rand::rng().random_range(0..1000);
        let mut results = Vec::with_capacity(report.recipients.len());
        for r in &report.recipients {
            let Some(index) = usize::try_from(r.recipient).ok() else {
                continue;
            };
            let (Some(given), Some(stored)) =
                (envelope.and_then(|e| e.recipients.get(index)), message.recipients.get(index))
            else {
                continue;
            };
            let mut result = as_reported(r);
            if stored.is_ending() && result.outcome() != Outcome::Delivered {
                // Only a delivery overrules the operator, whose action follows at once.
                result.outcome = Outcome::Deferred.into();
                results.push(result);
                continue;
            }
            if envelope.is_some_and(|e| is_lost_copy(e, r)) {
                result.outcome = Outcome::Deferred.into();
                result.hold = true;
                // This ends a pick-up that nobody has opened, so that the copy is sent once it has a key.
                result.reply.iter_mut().for_each(|reply| reply.protection.clear());
            } else if result.outcome() == Outcome::Deferred {
                keep_pickup(stored, &mut result);
            }
            if result.outcome() == Outcome::Deferred {
                result.hold |= r.reply.as_ref().is_some_and(|reply| !reply.quarantine.is_empty());
                let schedule = policy.retry(&given.domain());
                let is_pickup = result.reply.as_ref().is_some_and(v1::Reply::is_pickup);
                let lifetime = if let Some(envelope) = envelope.filter(|_| is_pickup) {
                    envelope.pickup_lifetime_ms(schedule.lifetime_ms)
                } else if r.tls_caused && !result.hold {
                    schedule.tls_lifetime_ms.min(schedule.lifetime_ms)
                } else {
                    schedule.lifetime_ms
                };
                let steered = |end| if is_pickup { end } else { message.record.steered_expiry(stored, end) };
                let end = steered(gaps.after(message.record.begins_at_ms(), lifetime));
                if may_expire && now >= end {
                    result.outcome = Outcome::Failed.into();
                    result.expired = true;
                } else {
                    let end = steered(gaps.expiry(&message.record)).min(end);
                    if let Some(reply) = result.reply.as_mut().filter(|_| policy.has_webhooks()) {
                        reply.expires_at_ms = end;
                    }
                    result.retry_at_ms = retry_at(&schedule.delays_ms, stored.attempts, now, jitter);
                    if is_pickup || letters::is_certified(message, r.recipient) {
                        let left = end.saturating_sub(now);
                        result.retry_at_ms = pickup_retry_at(result.retry_at_ms, now, left);
                    }
                }
            }
            results.push(result);
        }
        self.keep_bounce(message, &mut results);
        results
    }

    /// Turns the failures of a bounce into holds, if the policy keeps it. Nobody would be told of them otherwise.
    pub(super) fn keep_bounce(&self, message: &StoredMessage, results: &mut [v1::RecipientResult]) {
        let v1::MessageRecord { envelope: Some(envelope), entry: Some(entry), .. } = &message.record else { return };
        if !self.policy.current().parsed.keeps_bounce(envelope, entry) {
            return;
        }
        let is_alive = self.groups.clock().wall_ms() < self.groups.clock().gaps().expiry(&message.record);
        for result in results.iter_mut().filter(|result| result.outcome() == Outcome::Failed) {
            if is_alive && self.dispatch.admit_kept_bounce() {
                result.set_outcome(Outcome::Deferred);
                result.expired = false;
                result.hold = true;
            }
        }
    }

    /// Commits results in parts that each fit one entry together with their DSN. Returns whether
    /// any took effect, or `None` if a part was not recorded and the relay must report again.
    async fn commit(
        &self,
        group: &Group,
        message: &StoredMessage,
        epoch: u64,
        mut results: Vec<v1::RecipientResult>,
    ) -> Option<bool> {
        if let Err(e) = self.tell_letters(message, epoch, &mut results).await {
            tracing::debug!(message_id = %message.id, error = %e, "results wait for group 0");
            return None;
        }
        let mut effective = false;
        for part in parts(results) {
            effective |= self.commit_part(group, message, epoch, part).await?;
        }
        Some(effective)
    }

    /// Like `commit`, for results that cause no DSN.
    async fn record(
        &self,
        group: &Group,
        id: MessageId,
        epoch: u64,
        results: Vec<v1::RecipientResult>,
    ) -> Option<bool> {
        let mut effective = false;
        for part in parts(results) {
            effective |= self.record_part(group, id, epoch, part).await?;
        }
        Some(effective)
    }

    /// Commits one part of results that cause no DSN, batched with those of other messages.
    async fn record_part(
        &self,
        group: &Group,
        id: MessageId,
        epoch: u64,
        results: Vec<v1::RecipientResult>,
    ) -> Option<bool> {
        let outcomes: Vec<Outcome> = results.iter().map(v1::RecipientResult::outcome).collect();
        let op = v1::ResultsOp { id: Bytes::copy_from_slice(id.as_bytes()), epoch, results, dsn: None };
        let effective = self.results.get(&group.id())?.commit(op).await?;
        if effective {
            for o in outcomes {
                self.metrics.result(o.as_str_name());
            }
        }
        Some(effective)
    }

    /// Commits one part of results together with its DSN, if any, in one entry.
    async fn commit_part(
        &self,
        group: &Group,
        message: &StoredMessage,
        epoch: u64,
        results: Vec<v1::RecipientResult>,
    ) -> Option<bool> {
        let report = self.dsn(group, message, epoch, &results);
        if report.is_none() && results.iter().all(|r| r.outcome() != Outcome::Failed) {
            return self.record_part(group, message.id, epoch, results).await;
        }
        let (dsn, body) = match report {
            Some((op, body)) => (Some(op), body),
            None => (None, Bytes::new()),
        };
        let has_dsn = dsn.is_some();
        let failures = super::failure_log::Failures::new(message, &results, dsn.as_ref());
        let outcomes: Vec<Outcome> = results.iter().map(v1::RecipientResult::outcome).collect();
        let op = Op::Results(v1::ResultsOp { id: Bytes::copy_from_slice(message.id.as_bytes()), epoch, results, dsn });
        match group.propose(op, body).await {
            Ok(Committed { reply: v1::CommandReply { result: Some(Answer::Refused(r)) }, .. }) => {
                tracing::error!(message_id = %message.id, field = r.field, reason = r.reason, "results refused");
                None
            }
            Ok(c) => {
                let effective = matches!(c.reply.result, Some(Answer::Counted(n)) if n.effective > 0);
                if effective {
                    failures.log();
                    let is_dsn = message.record.entry.as_ref().and_then(v1::EntryRecord::origin) == Some(Origin::Dsn);
                    if is_dsn && outcomes.contains(&Outcome::Failed) {
                        self.metrics.dsn_lost();
                    }
                    for o in outcomes {
                        self.metrics.result(o.as_str_name());
                    }
                    if has_dsn {
                        self.metrics.dsn();
                    }
                }
                Some(effective)
            }
            Err(e) => {
                tracing::debug!(message_id = %message.id, error = %e, "results not committed");
                None
            }
        }
    }
}

impl Expire for ResultRecorder {
    /// Fails the message's waiting and held recipients whose time is over, and bounces them.
    async fn expire(&self, id: MessageId) -> bool {
        let Some(group) = self.group_of(id) else {
            return false;
        };
        let mut message = match queries::message(&group.store().reader(), id) {
            Ok(Some(m)) => m,
            Ok(None) => return true,
            Err(e) => {
                tracing::error!(message_id = %id, error = %e, "message unreadable");
                return false;
            }
        };
        if let Some(done) = Box::pin(self.end_as_ordered(&group, &message)).await {
            return done;
        }
        // Check the wall clock again. The index only counted down on the monotonic clock from when
        // it read the message.
        let clock = self.groups.clock();
        let now = clock.wall_ms();
        let end = clock.gaps().expiry(&message.record);
        if !self.groups.may_expire() {
            return false;
        }
        let braked = self.dispatch.brakes().apply(&mut message);
        if now < end {
            return self.expire_insecure(&group, &message).await;
        }
        let mut results: Vec<v1::RecipientResult> = message
            .recipients
            .iter()
            .enumerate()
            .filter(|(_, r)| matches!(r.state(), State::Waiting | State::Held))
            .filter(|(_, r)| now >= message.record.steered_expiry(r, end))
            .map(|(n, r)| v1::RecipientResult {
                recipient: u32::try_from(n).unwrap_or(u32::MAX),
                outcome: Outcome::Failed.into(),
                reply: r.last_reply.clone(),
                tls: r.last_tls.clone(),
                retry_at_ms: 0,
                expired: true,
                ..Default::default()
            })
            .collect();
        if let Some(login) = braked.filter(|_| !message.record.returned)
            && Box::pin(self.expire_braked(&group, login, &mut message, &mut results)).await.is_err()
        {
            return false;
        }
        let span = info_span!("queue.record", message.id = %id, epoch = 0);
        if let Some(trace) = message.record.trace.clone() {
            sealane_runtime::telemetry::set_parent(&span, &trace.into());
        }
        let returned = self.commit(&group, &message, 0, results).instrument(span);
        let done = returned.await == Some(true);
        if done {
            tracing::info!(message_id = %id, "message expired");
        }
        done
    }
}

/// Whether a report is about a copy that will not arrive. Nobody gets a bounce for a copy, so it is held
/// for an operator, who can supply a key, or correct a route or the archive.
fn is_lost_copy(envelope: &v1::Envelope, report: &v1::RecipientReport) -> bool {
    envelope.is_held_on_failure(report.recipient)
        && match report.outcome() {
            Outcome::Failed => true,
            Outcome::Deferred => report.reply.as_ref().is_some_and(|r| envelope.lacks_required_tls(r)),
            Outcome::Delivered | Outcome::Unspecified => false,
        }
}

/// Keeps the mark of a recipient that awaits pick-up through a deferral that lacks it, such as that
/// after a panic. Without the mark, its page would be closed and a later attempt might send by mail.
fn keep_pickup(stored: &v1::RecipientRecord, deferral: &mut v1::RecipientResult) {
    if stored.awaits_pickup() {
        let reply = deferral.reply.get_or_insert_default();
        sealane_wire::PICKUP_PROTECTION.clone_into(&mut reply.protection);
    }
}

/// Brings forward the next attempt for the recipient of a letter, if its lifetime ends in `left_ms`.
/// Only an attempt before that can record an opened message as delivered, or keep an accepted one that
/// its next hop does not take.
fn pickup_retry_at(scheduled_ms: u64, now_ms: u64, left_ms: u64) -> u64 {
    const MIN_DELAY_MS: u64 = 1000;
    scheduled_ms.min(now_ms.saturating_add(MIN_DELAY_MS.max(left_ms / 2)))
}

/// Converts a recipient's report into a result unchanged, without a retry time or expiry.
fn as_reported(r: &v1::RecipientReport) -> v1::RecipientResult {
    v1::RecipientResult {
        recipient: r.recipient,
        outcome: r.outcome,
        reply: r.reply.clone(),
        tls: r.tls.clone(),
        retry_at_ms: 0,
        expired: false,
        dsn_passed_on: r.dsn_passed_on,
        hold: false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_deferral_takes_a_recipient_out_of_pickup() {
        for (protection, expected) in [(sealane_wire::PICKUP_PROTECTION, true), ("", false)] {
            let stored = v1::RecipientRecord {
                last_reply: Some(v1::Reply { protection: protection.into(), ..Default::default() }),
                ..Default::default()
            };
            let mut deferral = v1::RecipientResult::default();
            keep_pickup(&stored, &mut deferral);
            assert_eq!(deferral.reply.is_some_and(|r| r.is_pickup()), expected);
        }
    }

    #[test]
    fn pickup_gets_an_attempt_in_the_last_quarter_of_its_lifetime_under_any_schedule() {
        const LIFETIME: u64 = 1_000_000;
        for delay in [5_000, 700_000, 2 * LIFETIME] {
            let mut now = 0;
            while now <= LIFETIME / 4 * 3 {
                now = pickup_retry_at(now + delay, now, LIFETIME - now);
            }
            assert!(now < LIFETIME, "{delay}: {now}");
        }
    }
}
