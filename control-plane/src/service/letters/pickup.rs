//! The `Pickup` gRPC service, through which relays keep messages for pick-up and serve its pages.
use crate::{
    letters::Letters,
    members::proposer::Proposer,
    raft::{Group, Groups},
};
use sealane_runtime::blocking::{self, ItemSink};
use sealane_state_machine::{letters::pickup, queries};
use sealane_types::{GroupId, MessageId};
use sealane_wire::{
    message_id,
    v1::{
        self, PickupAction, PickupVerdict, command::Op, pickup_content::Frame, pickup_op::Step, pickup_server::Pickup,
        recipient_record::State,
    },
};
use std::{pin::Pin, sync::Arc};
use tokio_stream::{Stream, wrappers::ReceiverStream};
use tonic::{Request, Response, Status};

/// The implementation of the `Pickup` service.
#[derive(Debug, Clone)]
pub(crate) struct PickupRpc {
    pub(crate) groups: Arc<Groups>,
    pub(crate) proposer: Proposer,
}

fn parse_id(id: &[u8]) -> Result<MessageId, Status> {
    message_id("message", id).map_err(|e| Status::invalid_argument(e.to_string()))
}

impl PickupRpc {
    /// Returns the group if this node leads it. A follower may lag, and would then deny a link or a
    /// code that exists.
    fn led(&self, id: GroupId) -> Result<Group, Status> {
        let group = self.groups.group(id);
        let group = group.ok_or_else(|| Status::not_found("message: unknown shard"))?;
        match group.leads() {
            Some(_) => Ok(group),
            None => Err(Status::unavailable(format!("this node does not lead group {id}"))),
        }
    }

    async fn commit(&self, op: v1::PickupOp) -> Result<v1::PickupReply, Status> {
        self.proposer.ask(GroupId::META, Op::Pickup(Box::new(op))).await
    }
}

#[tonic::async_trait]
impl Pickup for PickupRpc {
    type ReadContentStream = Pin<Box<dyn Stream<Item = Result<v1::PickupContent, Status>> + Send>>;

    async fn advance(&self, request: Request<v1::PickupOp>) -> Result<Response<v1::PickupReply>, Status> {
        let op = request.into_inner();
        let id = parse_id(&op.message)?;
        if matches!(op.step, None | Some(Step::ForgetBeforeMs(_) | Step::Resend(_))) {
            return Err(Status::invalid_argument("step: register, notified, visit, keep or settle_read_receipt"));
        }
        let meta = self.led(GroupId::META)?;
        let now = self.groups.clock().confirmed_ms()?;
        let unchanged = meta.read(|meta| pickup::preview(meta, &op, now))?;
        let letters = Letters::of(&self.proposer, id);
        let recipient = op.recipient;
        let action = match &op.step {
            Some(Step::Visit(visit)) => visit.action(),
            _ => PickupAction::Look,
        };
        let writes = unchanged.is_none();
        if writes && action == PickupAction::Accept {
            letters.note_hold(recipient).await?;
        }
        let reply = match unchanged {
            Some(reply) => reply,
            None => self.commit(op).await?,
        };
        // Only the visit that gave the answer is granted, so later ones cause no log entry here.
        match (action, reply.letter.as_deref()) {
            _ if reply.verdict() != PickupVerdict::Granted => {}
            (PickupAction::Accept | PickupAction::Refuse, letter) => letters.wake(recipient, letter).await,
            (PickupAction::Open, Some(letter)) if writes => {
                letters.copy([(recipient, letter.clone())].into()).await;
            }
            _ => {}
        }
        Ok(Response::new(reply))
    }

    async fn read_content(
        &self,
        request: Request<v1::PickupContentRequest>,
    ) -> Result<Response<Self::ReadContentStream>, Status> {
        let request = request.into_inner();
        let id = parse_id(&request.message)?;
        let group = self.led(id.shard().group())?;
        let message = group.read(|tables| queries::message(tables, id))?;
        let message = message.ok_or_else(|| Status::not_found("the message is finished"))?;
        let number = usize::try_from(request.recipient).unwrap_or(usize::MAX);
        check_available(&message.record, message.recipients.get(number))?;
        if Letters::of(&self.proposer, id).is_held_in_group_zero(&message, request.recipient)? {
            return Err(Status::not_found("the destination is held, or the login's brake is on"));
        }
        let mut record = message.record;
        if request.size_only {
            record.body.clear();
        }
        let (frames, _) = blocking::produce(2, move |out| {
            if let Err(broken) = send(&group, &record, out) {
                let _ = out.send(Err(broken));
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(frames))))
    }
}

/// Checks that a queued message is kept for this recipient to pick up, and is not held.
fn check_available(message: &v1::MessageRecord, recipient: Option<&v1::RecipientRecord>) -> Result<(), Status> {
    let is_queued = |r: &&v1::RecipientRecord| matches!(r.state(), State::Waiting | State::Leased);
    match recipient.filter(is_queued) {
        Some(r) if r.awaits_pickup() && message.hold.is_empty() => Ok(()),
        // The notice may arrive before the result of the attempt that sent it is recorded.
        Some(_) if message.hold.is_empty() => Err(Status::unavailable("the message is not kept for pick-up yet")),
        _ => Err(Status::not_found("the message is finished or held")),
    }
}

/// Sends the size of a message, and then its content. This function blocks.
fn send(
    group: &Group,
    message: &v1::MessageRecord,
    out: &mut ItemSink<Result<v1::PickupContent, Status>>,
) -> Result<(), Status> {
    let mut emit = |frame| out.send(Ok(v1::PickupContent { frame: Some(frame) }));
    if emit(Frame::Size(message.size)).is_err() {
        return Ok(());
    }
    let check = message.body_check().fastest();
    let mut hasher = check.hasher();
    for (data, remaining) in crate::queue::body::pieces(group, message).zip((0..message.body.len()).rev()) {
        let data = data?;
        hasher.update(&data);
        if remaining == 0 && !check.matches(&hasher.finish()) {
            tracing::error!(
                shard = %group.id(),
                "the content of a message for pick-up does not match its checksum, and is not shown"
            );
            return Err(Status::data_loss("the content does not match its checksum"));
        }
        if emit(Frame::Piece(v1::BodyPiece { data })).is_err() {
            break;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use sealane_wire::PICKUP_PROTECTION;
    use tonic::Code;

    #[test]
    fn only_a_message_that_awaits_pickup_can_be_read() {
        for (state, protection, hold, expected) in [
            (State::Waiting, PICKUP_PROTECTION, "", None),
            (State::Leased, PICKUP_PROTECTION, "", None),
            (State::Leased, "", "", Some(Code::Unavailable)),
            (State::Waiting, "smime signed", "", Some(Code::Unavailable)),
            (State::Leased, PICKUP_PROTECTION, "x", Some(Code::NotFound)),
            (State::Held, PICKUP_PROTECTION, "", Some(Code::NotFound)),
            (State::Failed, PICKUP_PROTECTION, "", Some(Code::NotFound)),
        ] {
            let message = v1::MessageRecord { hold: hold.into(), ..Default::default() };
            let recipient = v1::RecipientRecord {
                state: state.into(),
                last_reply: Some(v1::Reply { protection: protection.into(), ..Default::default() }),
                ..Default::default()
            };
            let refusal = check_available(&message, Some(&recipient)).err();
            assert_eq!(refusal.map(|s| s.code()), expected, "{state:?} {hold}");
        }
    }
}
