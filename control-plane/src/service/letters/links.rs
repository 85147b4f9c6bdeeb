//! The actions on the pick-up link of one recipient. Neither can show the message to anybody else, so a helpdesk may
//! take them.
use crate::{
    caller_view::CallerView,
    letters::{self, Letters},
    service::{admin::AdminRpc, queue::target::Target, refusal},
};
use sealane_policy::user_key_name;
use sealane_state_machine::queries::{self, StoredMessage};
use sealane_types::{GroupId, MessageId, Notify};
use sealane_wire::v1::{
    self, LetterStepKind, PickupKind, PickupState, change_link_request::Action, command::Op, pickup_op::Step,
    recipient_record::State,
};
use tonic::Status;

/// A recipient who has a link.
struct Holder<'a> {
    message: &'a StoredMessage,
    number: u32,
    state: State,
}

/// Finds the recipient of a queued message whose link is meant.
fn holder<'a>(m: &'a StoredMessage, address: &str, view: &CallerView) -> Result<Holder<'a>, Status> {
    let wanted = user_key_name(address.trim().trim_start_matches('<').trim_end_matches('>'));
    let visible = Target { destination: "", scope: &view.scope, only_recovered: false }.recipients(m);
    if visible.is_empty() {
        return Err(not_queued(m.id));
    }
    let has_link = |n: u32| m.recipients.get(n as usize).is_some_and(v1::RecipientRecord::awaits_pickup);
    let holders: Vec<_> = visible.into_iter().filter(|(n, _)| has_link(*n)).collect();
    let found = holders.iter().find(|(n, _)| wanted.is_some() && user_key_name(letters::mailbox(m, *n)) == wanted);
    let &(number, state) = found.ok_or_else(|| {
        let others: Vec<_> = holders.iter().take(10).map(|(n, _)| letters::mailbox(m, *n)).collect();
        let others =
            if others.is_empty() { "Nobody has".to_owned() } else { format!("These have: {}", others.join(", ")) };
        Status::not_found(format!("that recipient has no open pick-up link for {}. {others}", m.id))
    })?;
    if letters::is_certified(m, number) {
        return Err(Status::failed_precondition("the message is certified, and its recipient has accepted it"));
    }
    Ok(Holder { message: m, number, state })
}

/// A message of another team is answered like one that is gone.
fn not_queued(id: MessageId) -> Status {
    Status::not_found(format!(
        "{id} is not in the queue, so it has no open link. If it is a notice, sealane message show {id} names its message"
    ))
}

fn ended() -> Status {
    Status::failed_precondition("the link has ended: the sender has to send the message again")
}

impl AdminRpc {
    pub(crate) async fn change_link(
        &self,
        r: &v1::ChangeLinkRequest,
        actor: &str,
        view: &CallerView,
    ) -> Result<v1::ChangeLinkReply, Status> {
        let id: MessageId = r.id.trim().parse().map_err(|e| Status::invalid_argument(format!("id: {e}")))?;
        let group = self.led(id.shard().group())?;
        let message = group.read(|tables| queries::message(tables, id))?.ok_or_else(|| not_queued(id))?;
        let holder = holder(&message, &r.recipient, view)?;
        let (action, reply) = match r.action() {
            Action::Withdraw => ("pickup.withdraw", self.withdraw_link(&holder, actor).await?),
            Action::Resend => ("pickup.resend", self.resend_notice(&holder, actor).await?),
            Action::Unspecified => return Err(Status::invalid_argument("action: WITHDRAW or RESEND")),
        };
        // The audit trail omits the address, because `message forget` cannot reach it.
        let detail = format!("recipient {} of {id}", holder.number + 1);
        let audit = v1::AuditOp { actor: actor.to_owned(), action: action.to_owned(), detail };
        self.proposer.propose(GroupId::META, Op::Audit(audit)).await?;
        Ok(reply)
    }

    /// Ends the link, and then bounces the message. An attempt that is running does the latter in its place.
    async fn withdraw_link(&self, holder: &Holder<'_>, actor: &str) -> Result<v1::ChangeLinkReply, Status> {
        let Holder { message, number, .. } = *holder;
        let letters = Letters::of(&self.proposer, message.id);
        let withdrawn = letters.advance(&[(number, LetterStepKind::Withdrawn.into())]).await?;
        let letter = withdrawn.get(&number).filter(|letter| letter.is_withdrawn).ok_or_else(ended)?;
        letters.copy(withdrawn.clone()).await;
        self.cancel_announcements(&withdrawn, actor).await;
        let group = self.led(message.id.shard().group())?;
        self.recorder.bounce_recipients(&group, message.clone(), &[number], actor).await?;
        let envelope = message.record.envelope.as_ref().filter(|envelope| !envelope.reverse_path.is_empty());
        let recipient = envelope.and_then(|envelope| envelope.recipients.get(number as usize));
        let is_sender_told = recipient.is_some_and(|recipient| Notify::from_bits(recipient.notify).on_failure());
        Ok(v1::ChangeLinkReply { opened_at_ms: letter.opened_at_ms, is_sender_told })
    }

    /// Makes the notice owed again, and the recipient due, so that the next attempt mails it.
    async fn resend_notice(&self, holder: &Holder<'_>, actor: &str) -> Result<v1::ChangeLinkReply, Status> {
        let Holder { message, number, state } = *holder;
        if Letters::of(&self.proposer, message.id).hold_step(message, number)? == LetterStepKind::Held {
            return Err(Status::failed_precondition(
                "the message is held, so its link shows nothing: release it first",
            ));
        }
        if state == State::Leased {
            return Err(Status::aborted("a relay is handling the message: try again in a moment"));
        }
        let id = bytes::Bytes::copy_from_slice(message.id.as_bytes());
        let kind = PickupKind::Message.into();
        let op = v1::PickupOp { message: id.clone(), recipient: number, kind, step: Some(Step::Resend(true)) };
        let link: v1::PickupReply =
            self.proposer.ask_or(GroupId::META, Op::Pickup(Box::new(op)), refusal::failed_precondition).await?;
        if !matches!(link.state(), PickupState::Waiting | PickupState::Opened) {
            return Err(ended());
        }
        let retry = v1::SteerOp {
            action: v1::steer_op::Action::Retry.into(),
            ids: vec![id],
            actor: actor.to_owned(),
            spared: vec![v1::SteerOp::spare(&message.recipients, |n, _| n != number)],
            ..Default::default()
        };
        self.proposer.propose(message.id.shard().group(), Op::Steer(retry)).await?;
        Ok(v1::ChangeLinkReply { opened_at_ms: link.opened_at_ms, is_sender_told: false })
    }
}
