//! Bouncing some recipients before their message expires, either at an operator's request or
//! because TLS has failed for too long.
use super::ResultRecorder;
use crate::{
    queue::{dispatch::expires_at, results::parts},
    raft::Group,
};
use bytes::Bytes;
use sealane_state_machine::queries::StoredMessage;
use sealane_wire::v1::{
    self, Outcome, command::Op, command_reply::Result as Answer, recipient_record::State, steer_op::Action as Steer,
};
use tonic::Status;

/// Duration of the lease that the leader takes on recipients before it expires them, in
/// milliseconds. If it dies in between, the lease is revoked like any other.
const LEASE_MS: u64 = 30_000;

/// Builds expiry results for the recipients that `ends` selects, each with its last reply.
fn results(
    message: &StoredMessage,
    ends: impl Fn(u32, &v1::Recipient, &v1::RecipientRecord) -> bool,
) -> Vec<v1::RecipientResult> {
    let given = message.record.envelope.iter().flat_map(|e| &e.recipients);
    let all = (0u32..).zip(given.zip(&message.recipients));
    all.filter(|(n, (given, r))| ends(*n, given, r))
        .map(|(recipient, (_, r))| v1::RecipientResult {
            recipient,
            outcome: Outcome::Failed.into(),
            reply: r.last_reply.clone(),
            tls: r.last_tls.clone(),
            expired: true,
            ..Default::default()
        })
        .collect()
}

impl ResultRecorder {
    /// Bounces a message's waiting and held recipients with these ascending `numbers`. Returns
    /// `false` if there are none. This node must lead the message's shard.
    pub(crate) async fn bounce_recipients(
        &self,
        group: &Group,
        mut message: StoredMessage,
        numbers: &[u32],
        actor: &str,
    ) -> Result<bool, Status> {
        // Make the DSN say that an administrator returned the message.
        message.record.returned = true;
        let all = results(&message, |number, _, r| {
            matches!(r.state(), State::Waiting | State::Held) && numbers.binary_search(&number).is_ok()
        });
        let entry = |results| Op::ReturnRecipients(v1::ReturnOp { results: Some(results), actor: actor.to_owned() });
        self.end(group, &message, 0, all, entry).await
    }

    /// Carries out a deletion or a return that has waited for an attempt to end. Returns whether that was
    /// recorded, or `None` if the message has none.
    pub(super) async fn end_as_ordered(&self, group: &Group, message: &StoredMessage) -> Option<bool> {
        let is_due = |r: &v1::RecipientRecord| r.is_ending() && matches!(r.state(), State::Waiting | State::Held);
        let order = message.recipients.iter().find(|r| is_due(r))?.pending.as_ref()?;
        let is_chosen = |r: &v1::RecipientRecord| is_due(r) && r.pending.as_ref() == Some(order);
        if order.action() == Steer::Return {
            let chosen = (0u32..).zip(&message.recipients).filter(|(_, r)| is_chosen(r));
            let numbers: Vec<u32> = chosen.map(|(number, _)| number).collect();
            let bounced = self.bounce_recipients(group, message.clone(), &numbers, &order.actor);
            return Some(bounced.await.unwrap_or(false));
        }
        let spared = v1::SteerOp::spare(&message.recipients, |_, r| !is_chosen(r));
        let delete = Op::Steer(v1::SteerOp {
            action: order.action,
            ids: vec![Bytes::copy_from_slice(message.id.as_bytes())],
            actor: order.actor.clone(),
            spared: Vec::from_iter(Some(spared).filter(|bits| !bits.is_empty())),
            ..Default::default()
        });
        Some(group.propose(delete, Bytes::new()).await.is_ok())
    }

    /// Bounces the recipients whose last attempt failed on TLS and whose shorter TLS lifetime is
    /// over. Returns `false` if there are none, or if the result was not recorded.
    ///
    /// The node leases them to itself first. That keeps relays away from them, and lets the state
    /// machines of all releases accept the results.
    pub(super) async fn expire_insecure(&self, group: &Group, message: &StoredMessage) -> bool {
        let policy = self.policy.current().parsed;
        let now = self.groups.clock().wall_ms();
        let gaps = self.groups.clock().gaps();
        let over = results(message, |_, given, r| {
            let lifetime = || policy.retry(&given.domain()).tls_lifetime_ms;
            r.state() == State::Waiting && expires_at(&gaps, &message.record, r, lifetime) <= now
        });
        if over.is_empty() {
            return false;
        }
        let lease = Op::Lease(v1::LeaseOp {
            holder: self.node.clone(),
            until_ms: now.saturating_add(LEASE_MS),
            items: vec![v1::LeaseItem {
                id: Bytes::copy_from_slice(message.id.as_bytes()),
                recipients: over.iter().map(|r| r.recipient).collect(),
            }],
        });
        let committed = group.propose(lease, Bytes::new()).await;
        let Some(Answer::Leased(leased)) = committed.ok().and_then(|c| c.reply.result) else {
            return false;
        };
        let granted: Vec<u32> = leased.granted.into_iter().flat_map(|g| g.recipients).collect();
        let mut over = results(message, |n, _, _| granted.contains(&n));
        self.keep_bounce(message, &mut over);
        let ended = self.end(group, message, leased.epoch, over, Op::Results);
        match ended.await {
            Ok(ended) => {
                tracing::info!(message_id = %message.id, "recipients expired: no TLS that is good enough");
                ended
            }
            Err(e) => {
                tracing::debug!(message_id = %message.id, error = %e, "expiry not recorded, will retry");
                false
            }
        }
    }

    /// Commits failure results in parts that each fit one entry together with their DSN. Returns
    /// whether any took effect.
    async fn end(
        &self,
        group: &Group,
        message: &StoredMessage,
        epoch: u64,
        mut all: Vec<v1::RecipientResult>,
        entry: impl Fn(v1::ResultsOp) -> Op,
    ) -> Result<bool, Status> {
        self.tell_letters(message, 0, &mut all).await?;
        let mut ended = false;
        for results in parts(all) {
            // Pass epoch 0, because no attempt caused this. The DSN then shows the time of the last
            // real attempt.
            let notification = self.dsn(group, message, 0, &results);
            let (dsn, body) = notification.map_or((None, Bytes::new()), |(op, body)| (Some(op), body));
            let op = entry(v1::ResultsOp { id: Bytes::copy_from_slice(message.id.as_bytes()), epoch, results, dsn });
            let committed = group.propose(op, body).await;
            let committed = committed.map_err(|e| Status::unavailable(e.to_string()))?;
            let counted: v1::Counted =
                committed.answer_or(|why| Status::internal(format!("{}: {}", why.field, why.reason)))?;
            ended |= counted.effective > 0;
        }
        Ok(ended)
    }
}
