//! The `Admin` methods that show a queued message and summarise the queue, and what they share with the listing.
use super::filter::is_open;
use crate::{caller_view::CallerView, queue::dispatch::reasons::Explainer, service::admin::AdminRpc};
use sealane_runtime::blocking;
use sealane_state_machine::queries::StoredMessage;
use sealane_types::MessageId;
use sealane_wire::v1::{
    self,
    queued_recipient::{HoldCause, Reason},
    recipient_record::State,
    steer_op::Action,
};
use tonic::Status;

pub(super) const DEFAULT_LIMIT: u32 = 100;
/// Maximum number of messages scanned at a time with a filter.
pub(super) const MAX_SCANNED: usize = 2000;
/// Maximum time that one request of a caller with limits scans the queue, in milliseconds. It is
/// below the time that clients wait for a node.
pub(super) const LIMITED_SCAN_MS: u64 = 8000;
/// Maximum number of destinations in a queue summary.
const MAX_DESTINATIONS: u32 = 10_000;

/// Parses the message id in a request field, and names that field in the error.
pub(super) fn id(field: &str, text: &str) -> Result<MessageId, Status> {
    let id = text.parse::<MessageId>();
    id.map_err(|e| Status::invalid_argument(format!("{field}: {text}: {e}")))
}

/// Returns the error for a scan that has taken [`LIMITED_SCAN_MS`].
pub(super) fn queue_too_long() -> Status {
    Status::resource_exhausted(
        "the queue is too long to be searched for a role with limits, or counted by submitter: \
         look a message up by its id, or use an identity without limits",
    )
}

impl AdminRpc {
    pub(crate) fn show(&self, r: &v1::ShowMessageRequest, view: &CallerView) -> Result<v1::ShowMessageReply, Status> {
        let id = id("id", &r.id)?;
        let group = self.held(id.shard().group())?;
        let m = self.stored(&group, id, view)?;
        let mut explainer = self.dispatch.explainer(&group);
        let mut message = queued(&m, &mut explainer, view);
        let mut sha256 = m.record.sha256.clone();
        if view.is_complete() {
            explainer.add_plans(&m, &mut message);
            if sha256.is_empty() {
                let pieces = crate::queue::body::pieces(&group, &m.record);
                let digest = blocking::in_place(|| m.record.body_check().digest_of(pieces));
                // The record is shown even if the body cannot be read.
                sha256 = digest.ok().flatten().unwrap_or_default();
            }
        }
        let open = message.recipients.iter().zip(&m.recipients).filter(|(_, r)| is_open(r));
        Ok(v1::ShowMessageReply {
            entry: m.record.entry.clone(),
            trace: m.record.trace.clone(),
            body: m.record.body.clone(),
            expires_at_ms: open.map(|(shown, _)| shown.expires_at_ms).min().unwrap_or(m.record.expires_at_ms),
            shard: id.shard().get(),
            sha256,
            hold: m.record.hold.clone(),
            message: Some(message),
        })
    }

    pub(crate) fn summarize(
        &self,
        r: v1::SummarizeQueueRequest,
        view: &CallerView,
    ) -> Result<v1::SummarizeQueueReply, Status> {
        let limit = match r.limit {
            0 => DEFAULT_LIMIT,
            n => n.min(MAX_DESTINATIONS),
        };
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        if view.scope.is_limited() || !r.submitter.is_empty() {
            return blocking::in_place(|| self.limited_summary(view, &r.submitter, limit));
        }
        Ok(blocking::in_place(|| self.dispatch.summary(limit)))
    }
}

/// Describes a message that has passed through `view`.
pub(super) fn queued(m: &StoredMessage, why: &mut Explainer<'_>, view: &CallerView) -> v1::QueuedMessage {
    let envelope = m.record.envelope.clone().unwrap_or_default();
    let entry = m.record.entry.clone().unwrap_or_default();
    let now = why.now().wall_ms;
    let braked_login = why.braked_login(m);
    let recipients = m.recipients.iter().zip(&envelope.recipients).enumerate().map(|(n, (r, given))| {
        let mut why = why.of(m, n);
        if why.reason_kind == Reason::Paused && view.scope.is_limited() {
            // The full text quotes the destination's last reply, which may be to another team.
            why.reason = "paused, because the destination has refused all recent attempts".to_owned();
        }
        let is_held_by_rule = r.state() == State::Held && m.record.rule_hold(r).is_some();
        let is_held_after_attempt =
            r.state() == State::Leased && (!m.record.hold.is_empty() || r.pending_action() == Action::Hold);
        let is_held = r.state() == State::Held || is_held_after_attempt;
        v1::QueuedRecipient {
            mailbox: given.mailbox.clone(),
            state: if why.hold_cause == HoldCause::Brake { "held" } else { state_name(r, now) }.to_owned(),
            attempts: r.attempts,
            due_at_ms: r.due_ms,
            last_reply: r.last_reply.clone(),
            lease_holder: r.holder.clone(),
            epoch: r.epoch,
            silent_relays: r.lost_holders,
            dead_relays: r.dead_holders,
            reason: why.reason,
            reason_kind: why.reason_kind.into(),
            failure_offset: why.failure_offset,
            hold_cause: why.hold_cause.into(),
            expires_at_ms: why.expires_at_ms,
            owed: envelope.plan.as_ref().and_then(|plan| plan.owed(u32::try_from(n).ok()?)),
            plan: None,
            is_held_by_recovery: r.is_held_by_recovery,
            is_held_after_attempt,
            is_held_by_rule,
            is_held_by_person: is_held && !is_held_by_rule && why.hold_cause == HoldCause::None,
        }
    });
    v1::QueuedMessage {
        id: m.id.to_string(),
        size: m.record.size,
        accepted_at_ms: match &m.record.entry {
            Some(entry) => entry.accepted_at_ms,
            None => m.record.enqueued_at_ms,
        },
        recipients: recipients.collect(),
        submitter: entry.submitter,
        message_id: entry.message_id,
        braked_login,
        reverse_path: envelope.reverse_path,
    }
}

fn state_name(r: &v1::RecipientRecord, now: u64) -> &'static str {
    match r.state() {
        State::Leased => "leased",
        State::Held => "held",
        State::Delivered => "delivered",
        State::Failed => "failed",
        State::Expired => "expired",
        State::Waiting | State::Unspecified if r.due_ms > now => "deferred",
        State::Waiting | State::Unspecified => "due",
    }
}
