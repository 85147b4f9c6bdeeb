//! The `Admin` methods that change queued messages, and hold destinations.
use super::{filter::is_open, messages::id, target::Target};
use crate::{
    caller_view::CallerView,
    raft::Group,
    service::{admin::AdminRpc, refusal},
};
use bytes::Bytes;
use sealane_cluster_admin::access;
use sealane_state_machine::queries::{self, StoredMessage};
use sealane_types::{DAY_MS, DomainName, GroupId, MessageId};
use sealane_wire::v1::{
    self, LetterStepKind, change_messages_request::Action, command::Op, command_reply::Result as Answer,
    recipient_record::State, steer_op::Action as Steer,
};
use std::collections::BTreeMap;
use tonic::Status;

/// Maximum number of messages that one request changes.
const MAX_CHANGED_MESSAGES: usize = 1000;
/// Maximum stored length of a hold reason, in bytes.
const MAX_REASON_BYTES: usize = 200;
/// Maximum time from now for which an operator can keep mail queued, in milliseconds.
const MAX_EXTENSION_MS: u64 = 90 * DAY_MS;

impl AdminRpc {
    pub(crate) async fn change(
        &self,
        r: v1::ChangeMessagesRequest,
        actor: &str,
        view: &CallerView,
    ) -> Result<v1::ChangeMessagesReply, Status> {
        access::check_action(view.role, &view.scope, r.action())?;
        if r.ids.is_empty() || r.ids.len() > MAX_CHANGED_MESSAGES {
            return Err(Status::invalid_argument(format!("ids: needs 1 to {MAX_CHANGED_MESSAGES} of them")));
        }
        let mut by_shard: BTreeMap<GroupId, Vec<MessageId>> = BTreeMap::new();
        for text in &r.ids {
            let id = id("ids", text)?;
            by_shard.entry(id.shard().group()).or_default().push(id);
        }
        let destination = r.destination.to_ascii_lowercase();
        let target = Target {
            destination: &destination,
            scope: &view.scope,
            only_recovered: r.only_recovered && r.action() == Action::Release,
        };
        let mut reply = v1::ChangeMessagesReply::default();
        for (group, mut ids) in by_shard {
            let mut spared = BTreeMap::new();
            if view.scope.is_limited() {
                spared = self.within_limits(group, &ids, target, r.action(), &mut reply)?;
                ids.retain(|id| spared.contains_key(id));
                if ids.is_empty() {
                    continue;
                }
            }
            if matches!(r.action(), Action::Return | Action::Delete) {
                ids = self.withdraw(&ids, target, r.action(), actor, &mut reply).await?;
                if ids.is_empty() {
                    continue;
                }
            }
            if r.action() == Action::Return && target.is_partial() {
                let group = self.led(group)?;
                ids = self.bounce_in_part(&group, ids, target, r.after_attempt, actor, &mut reply).await?;
                if ids.is_empty() {
                    continue;
                }
            }
            let now_ms = self.groups.clock().wall_ms();
            let mut op = operation(&r, &ids, target, &spared, actor, now_ms)?;
            if let Op::Hold(hold) = &mut op {
                // A caller with limits may be the sender of the message.
                hold.ends_quarantine = r.ends_quarantine && !view.scope.is_limited();
            }
            let is_deleted_at_once = r.action() == Action::Delete && !r.after_attempt;
            let leased = if is_deleted_at_once { self.leased(group, &ids, target)? } else { Vec::new() };
            let counted: v1::Counted = self.proposer.ask_or(group, op, refusal::failed_precondition).await?;
            // Each message that changed, with the epoch of a lease for whose end the change waits.
            let changed: BTreeMap<MessageId, u64> =
                counted.accepted.iter().filter_map(|l| Some((MessageId::from_slice(&l.id).ok()?, l.epoch))).collect();
            match r.action() {
                Action::Hold => self.tell_holds(&ids, target, LetterStepKind::Held).await?,
                Action::Release => self.tell_holds(&ids, target, LetterStepKind::Released).await?,
                _ => {}
            }
            if matches!(r.action(), Action::Release | Action::Retry) {
                reply.braked.extend(self.still_braked(group, changed.keys())?);
            }
            reply.in_attempt.extend(leased.iter().filter(|id| changed.contains_key(id)).map(MessageId::to_string));
            for id in ids {
                if changed.get(&id).is_some_and(|epoch| *epoch != 0) {
                    reply.after_attempt.push(id.to_string());
                }
                let list = if changed.contains_key(&id) { &mut reply.changed } else { &mut reply.missing };
                list.push(id.to_string());
            }
        }
        Ok(reply)
    }

    /// Returns those of `ids` that a relay is delivering to a recipient of `target`, as far as this node has them.
    fn leased(&self, group: GroupId, ids: &[MessageId], target: Target<'_>) -> Result<Vec<MessageId>, Status> {
        let Some(group) = self.groups.group(group) else {
            return Ok(Vec::new());
        };
        let mut leased = Vec::new();
        for &id in ids {
            let message = group.read(|tables| queries::message(tables, id))?;
            if message.is_some_and(|m| target.recipients(&m).iter().any(|(_, state)| *state == State::Leased)) {
                leased.push(id);
            }
        }
        Ok(leased)
    }

    /// Returns those of `ids` that a brake holds, as far as this node has them.
    fn still_braked<'a>(
        &self,
        group: GroupId,
        ids: impl Iterator<Item = &'a MessageId>,
    ) -> Result<Vec<String>, Status> {
        let brakes = self.dispatch.brakes();
        let Some(group) = self.groups.group(group).filter(|_| brakes.is_any_on()) else {
            return Ok(Vec::new());
        };
        let mut braked = Vec::new();
        for id in ids {
            let message = group.read(|tables| queries::message(tables, *id))?;
            braked.extend(message.and_then(|m| brakes.holding(m.record.entry.as_ref())).map(|_| id.to_string()));
        }
        Ok(braked)
    }

    /// Returns a shard that this node leads.
    pub(crate) fn led(&self, id: GroupId) -> Result<Group, Status> {
        let group = self.held(id)?;
        if group.leads().is_none() {
            let leader = group.view().leader;
            let leader = leader.map_or_else(|| "nobody".to_owned(), |n| format!("node {n}"));
            // On `Unavailable` the client tries the next node.
            return Err(Status::unavailable(format!("{leader} leads shard {id}")));
        }
        Ok(group)
    }

    /// Returns those of `ids` in which a limited caller may change something, each with the
    /// recipients that must be spared. The others are reported as missing, like unknown ids. It
    /// needs the leader, because a follower may not have a new message yet.
    fn within_limits(
        &self,
        group: GroupId,
        ids: &[MessageId],
        target: Target<'_>,
        action: Action,
        reply: &mut v1::ChangeMessagesReply,
    ) -> Result<BTreeMap<MessageId, Bytes>, Status> {
        self.led(group)?.read(|tables| {
            let mut spared = BTreeMap::new();
            for &id in ids {
                let found = queries::message(tables, id)?;
                if let Some(m) = found.filter(|m| !target.recipients(m).is_empty()) {
                    spared.insert(id, target.spared(&m, action));
                } else {
                    reply.missing.push(id.to_string());
                }
            }
            Ok(spared)
        })
    }

    /// Bounces the `target` recipients of the messages that also have other unsettled recipients.
    /// Returns the other messages, which the caller expires as a whole. This node must lead `group`.
    async fn bounce_in_part(
        &self,
        group: &Group,
        ids: Vec<MessageId>,
        target: Target<'_>,
        after_attempt: bool,
        actor: &str,
        reply: &mut v1::ChangeMessagesReply,
    ) -> Result<Vec<MessageId>, Status> {
        let mut whole = Vec::new();
        for id in ids {
            let Some(m) = group.read(|tables| queries::message(tables, id))? else {
                reply.missing.push(id.to_string());
                continue;
            };
            let chosen = target.recipients(&m);
            if chosen.len() == m.recipients.iter().filter(|r| is_open(r)).count() {
                whole.push(id);
                continue;
            }
            let waiting: Vec<u32> =
                chosen.iter().filter(|(_, state)| *state != State::Leased).map(|(number, _)| *number).collect();
            let mut is_pending = false;
            if waiting.len() < chosen.len() {
                is_pending = after_attempt && return_after_attempt(group, &m, target, actor).await;
                let list = if is_pending { &mut reply.after_attempt } else { &mut reply.delivering };
                list.push(id.to_string());
            }
            let waits = !waiting.is_empty();
            let none = chosen.is_empty();
            if waits && self.recorder.bounce_recipients(group, m, &waiting, actor).await? || is_pending {
                reply.changed.push(id.to_string());
            } else if none || waits {
                reply.missing.push(id.to_string());
            }
        }
        Ok(whole)
    }

    pub(crate) async fn hold_destination(
        &self,
        r: v1::HoldDestinationRequest,
        actor: String,
    ) -> Result<v1::HoldDestinationReply, Status> {
        let reason = r.reason.trim();
        if !r.destination.is_empty() || !reason.is_empty() {
            DomainName::parse(&r.destination)
                .map_err(|e| Status::invalid_argument(format!("destination: {}: {e}", r.destination)))?;
        }
        let op = Op::HoldDestination(v1::HoldDestinationOp {
            destination: r.destination.to_ascii_lowercase(),
            reason: sealane_types::sanitize(reason.as_bytes(), MAX_REASON_BYTES),
            actor,
        });
        let changed: v1::DestinationsChanged =
            self.proposer.ask_or(GroupId::META, op, refusal::failed_precondition).await?;
        Ok(v1::HoldDestinationReply { changed: changed.names })
    }
}

/// Has the leased `target` recipients of a message bounced when their attempts fail. Returns `false` if
/// that was not recorded, as in a cluster with older nodes.
async fn return_after_attempt(group: &Group, m: &StoredMessage, target: Target<'_>, actor: &str) -> bool {
    let spared = Some(target.spared(m, Action::Return)).filter(|bits| !bits.is_empty());
    let op = Op::Steer(v1::SteerOp {
        action: Steer::Return.into(),
        ids: vec![Bytes::copy_from_slice(m.id.as_bytes())],
        destination: target.destination.to_owned(),
        actor: actor.to_owned(),
        spared: spared.into_iter().collect(),
        after_attempt: true,
        ..Default::default()
    });
    let answer = group.propose(op, Bytes::new()).await.ok().and_then(|c| c.reply.result);
    matches!(answer, Some(Answer::Counted(c)) if c.effective > 0)
}

/// Converts an operator's request into a command for the shard of the messages `ids`.
fn operation(
    r: &v1::ChangeMessagesRequest,
    ids: &[MessageId],
    target: Target<'_>,
    spared: &BTreeMap<MessageId, Bytes>,
    actor: &str,
    now_ms: u64,
) -> Result<Op, Status> {
    let action = r.action();
    let reason = &r.reason;
    let destination = target.destination;
    let spared_of = |id: &MessageId| spared.get(id).cloned().unwrap_or_default();
    let mut spared: Vec<Bytes> = ids.iter().map(spared_of).collect();
    // Without this field, the command also works while the cluster has older nodes.
    if spared.iter().all(Bytes::is_empty) {
        spared.clear();
    }
    let ids: Vec<Bytes> = ids.iter().map(|id| Bytes::copy_from_slice(id.as_bytes())).collect();
    let actor = actor.to_owned();
    if action == Action::Hold && reason.trim().is_empty() {
        return Err(Status::invalid_argument("reason: say why it is held"));
    }
    if action == Action::Extend && !(1..=MAX_EXTENSION_MS).contains(&r.extend_for_ms) {
        return Err(Status::invalid_argument("extend_for_ms: give a time above 0 and of at most 90 days"));
    }
    let reason = sealane_types::sanitize(reason.as_bytes(), MAX_REASON_BYTES);
    let steer = match action {
        Action::Delete => Some(Steer::Delete),
        Action::Unprotect => Some(Steer::Retry),
        Action::Extend => Some(Steer::Extend),
        _ if destination.is_empty() && spared.is_empty() && !target.only_recovered => None,
        Action::Hold => Some(Steer::Hold),
        Action::Release => Some(Steer::Release),
        Action::Retry => Some(Steer::Retry),
        Action::Return | Action::Unspecified => None,
    };
    if let Some(steer) = steer {
        return Ok(Op::Steer(v1::SteerOp {
            action: steer.into(),
            ids,
            destination: destination.to_owned(),
            reason,
            actor,
            spared,
            unprotect: action == Action::Unprotect,
            extend_until_ms: match action {
                Action::Extend => now_ms.saturating_add(r.extend_for_ms),
                _ => 0,
            },
            only_recovered: target.only_recovered,
            after_attempt: action == Action::Hold || (action == Action::Delete && r.after_attempt),
        }));
    }
    Ok(match action {
        Action::Hold => Op::Hold(v1::HoldOp { ids, reason, actor, ..Default::default() }),
        Action::Release => Op::Hold(v1::HoldOp { ids, actor, ..Default::default() }),
        Action::Return => Op::Expire(v1::ExpireOp { ids, actor }),
        Action::Retry => Op::Retry(v1::RetryOp { ids, actor }),
        Action::Delete | Action::Unprotect | Action::Extend | Action::Unspecified => {
            return Err(Status::invalid_argument("action: HOLD, RELEASE, RETRY, RETURN, DELETE, UNPROTECT or EXTEND"));
        }
    })
}
