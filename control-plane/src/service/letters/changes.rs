//! What an operator's action on queued messages means for the letters among them.
use super::certified;
use crate::{
    letters::{self, LetterMap, Letters},
    service::{admin::AdminRpc, queue::target::Target},
};
use futures_util::future::try_join_all;
use sealane_state_machine::queries::StoredMessage;
use sealane_types::{GroupId, MessageId};
use sealane_wire::v1::{
    self, Letter, LetterStepKind as Kind, change_messages_request::Action, command::Op, recipient_record::State,
};
use tonic::Status;

/// The number of messages whose letters are changed concurrently, so that their entries share a sync.
const CONCURRENT_MESSAGES: usize = 32;

/// The result of withdrawing the letters of a message.
#[derive(Debug, Clone, Copy)]
enum Withdrawal {
    /// They are withdrawn, or it has none.
    Done,
    /// They are withdrawn, but one had been opened.
    Opened,
    /// A recipient has accepted the message.
    Accepted,
    /// A recipient has accepted the message, and it is withdrawn from the others.
    Partial,
    /// An attempt is running, and the cluster does not store letters yet.
    Busy,
}

/// Returns the `target` recipients of a message that have a letter, or are about to get one.
fn recipients(letters: Letters<'_>, m: &StoredMessage, target: Target<'_>) -> Result<Vec<u32>, Status> {
    let mut numbers = Vec::new();
    for (n, state) in target.recipients(m) {
        let is_marked = |r: &v1::RecipientRecord| r.awaits_pickup() || r.letter().is_some();
        // Until the attempt that has sent a notice has its result, only group 0 knows of it.
        if letters::is_certified(m, n)
            || m.recipients.get(n as usize).is_some_and(is_marked)
            || (state == State::Leased && !letters.read(&[n])?.is_empty())
        {
            numbers.push(n);
        }
    }
    Ok(numbers)
}

fn deletion(id: MessageId, actor: &str) -> v1::SteerOp {
    v1::SteerOp {
        action: v1::steer_op::Action::Delete.into(),
        ids: vec![id.as_bytes().to_vec().into()],
        actor: actor.to_owned(),
        ..Default::default()
    }
}

impl AdminRpc {
    /// Withdraws the letters among `ids`, and returns the messages that may now be bounced or deleted.
    /// The others are reported in `reply`.
    pub(crate) async fn withdraw(
        &self,
        ids: &[MessageId],
        target: Target<'_>,
        action: Action,
        actor: &str,
        reply: &mut v1::ChangeMessagesReply,
    ) -> Result<Vec<MessageId>, Status> {
        let mut free = Vec::with_capacity(ids.len());
        for part in ids.chunks(CONCURRENT_MESSAGES) {
            let all: Vec<_> = part.iter().map(|id| self.withdraw_one(*id, target, action, actor)).collect();
            let results = try_join_all(all).await?;
            for (id, withdrawal) in part.iter().zip(results) {
                match withdrawal {
                    Withdrawal::Opened => reply.opened.push(id.to_string()),
                    Withdrawal::Accepted => reply.accepted.push(id.to_string()),
                    Withdrawal::Partial => {
                        reply.accepted.push(id.to_string());
                        reply.changed.push(id.to_string());
                    }
                    Withdrawal::Done | Withdrawal::Busy => {}
                }
                if matches!(withdrawal, Withdrawal::Done | Withdrawal::Opened) {
                    free.push(*id);
                } else {
                    reply.delivering.push(id.to_string());
                    reply.not_withdrawn.push(id.to_string());
                }
            }
        }
        Ok(free)
    }

    async fn withdraw_one(
        &self,
        id: MessageId,
        target: Target<'_>,
        action: Action,
        actor: &str,
    ) -> Result<Withdrawal, Status> {
        let letters = Letters::of(&self.proposer, id);
        let Some(m) = letters.message()? else {
            return Ok(Withdrawal::Done);
        };
        let numbers = recipients(letters, &m, target)?;
        if !letters.are_stored() {
            return self.withdraw_offers(&m, numbers, target).await;
        }
        let mut steps = Vec::new();
        let mut is_accepted = false;
        for n in numbers {
            if letters::is_certified(&m, n) && !certified::withdraw(&self.groups, &self.proposer, id, &[n]).await? {
                is_accepted = true;
            } else {
                steps.push((n, v1::LetterStep::from(Kind::Withdrawn)));
            }
        }
        let mut withdrawn = letters.advance(&steps).await?;
        let now_ms = self.groups.clock().wall_ms();
        for (n, step) in steps {
            if letters::is_certified(&m, n) {
                withdrawn.entry(n).or_insert_with(|| Letter::never_offered(step, now_ms));
            }
        }
        letters.copy(withdrawn.clone()).await;
        self.cancel_announcements(&withdrawn, actor).await;
        if !is_accepted {
            let is_opened = withdrawn.values().any(|letter| letter.opened_at_ms > 0);
            return Ok(if is_opened { Withdrawal::Opened } else { Withdrawal::Done });
        }
        if withdrawn.is_empty() {
            return Ok(Withdrawal::Accepted);
        }
        // The message stays for those who have accepted. An attempt bounces it for the others.
        let mut op = deletion(id, actor);
        if action == Action::Return {
            // The shard would record only a retry.
            let audit = Op::Audit(v1::AuditOp {
                actor: actor.to_owned(),
                action: "expire".to_owned(),
                detail: format!("some recipients of {id}"),
            });
            self.proposer.propose(GroupId::META, audit).await?;
            op.set_action(v1::steer_op::Action::Retry);
        }
        let mut spared = vec![u8::MAX; m.recipients.len().div_ceil(8)];
        for n in withdrawn.keys() {
            spared[*n as usize / 8] &= !(1u8 << (n % 8));
        }
        op.spared.push(spared.into());
        self.proposer.propose(id.shard().group(), Op::Steer(op)).await?;
        Ok(Withdrawal::Partial)
    }

    /// Withdraws all offers or none, in a cluster that stores no letters. An attempt would bounce a
    /// withdrawn one as unanswered there.
    async fn withdraw_offers(
        &self,
        m: &StoredMessage,
        mut numbers: Vec<u32>,
        target: Target<'_>,
    ) -> Result<Withdrawal, Status> {
        numbers.retain(|n| letters::is_certified(m, *n));
        let is_leased = target.recipients(m).iter().any(|(_, state)| *state == State::Leased);
        if is_leased && !numbers.is_empty() {
            return Ok(Withdrawal::Busy);
        }
        Ok(if certified::withdraw(&self.groups, &self.proposer, m.id, &numbers).await? {
            Withdrawal::Done
        } else {
            Withdrawal::Accepted
        })
    }

    /// Deletes the deferred offers and notices of withdrawn letters, which would lead to a closed link.
    pub(super) async fn cancel_announcements(&self, withdrawn: &LetterMap, actor: &str) {
        for letter in withdrawn.values() {
            let last = letter.last_result(letter.awaited_mail());
            let deferred = last.filter(|step| step.kind() == Kind::MailDeferred);
            let Some(id) = deferred.and_then(|step| MessageId::from_slice(&step.mail_id).ok()) else {
                continue;
            };
            let op = Op::Steer(deletion(id, actor));
            if let Err(e) = self.proposer.propose(id.shard().group(), op).await {
                tracing::warn!(message_id = %id, error = %e, "the offer of a withdrawn letter stays queued");
            }
        }
    }

    /// Tells the letters among `ids` that their shard has held or released them.
    pub(crate) async fn tell_holds(&self, ids: &[MessageId], target: Target<'_>, kind: Kind) -> Result<(), Status> {
        for part in ids.chunks(CONCURRENT_MESSAGES) {
            let all: Vec<_> = part.iter().map(|id| self.tell_hold(*id, target, kind)).collect();
            try_join_all(all).await?;
        }
        Ok(())
    }

    async fn tell_hold(&self, id: MessageId, target: Target<'_>, kind: Kind) -> Result<(), Status> {
        let letters = Letters::of(&self.proposer, id);
        let Some(m) = letters.message()?.filter(|_| letters.are_stored()) else {
            return Ok(());
        };
        let mut steps = Vec::new();
        for n in recipients(letters, &m, target)? {
            if kind == Kind::Held || !letters.is_held_in_group_zero(&m, n)? {
                steps.push((n, kind.into()));
            }
        }
        let changed = letters.advance(&steps).await?;
        letters.copy(changed).await;
        Ok(())
    }
}
