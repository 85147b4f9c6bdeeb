//! Reads a message's body, and streams it to the relay that delivers it.
use crate::raft::Group;
use bytes::Bytes;
use sealane_runtime::blocking::ItemSink;
use sealane_state_machine::queries;
use sealane_types::MessageId;
use sealane_wire::v1;
use tonic::{Code, Status};

/// Reads the pieces of a message's body, each when it is asked for, which blocks. The caller verifies
/// the body's checksum, or leaves that to its client.
pub(crate) fn pieces<'a>(
    group: &'a Group,
    message: &'a v1::MessageRecord,
) -> impl Iterator<Item = Result<Bytes, Status>> + 'a {
    message.body.iter().map(|part| {
        let stored = group.store().read_body(part.log_index);
        stored
            .map_err(|e| Status::data_loss(e.to_string()))?
            .ok_or_else(|| Status::not_found("the message was finished while it was read"))
    })
}

/// Sends the body to `relay`, provided that it holds a lease on the message under `epoch`. This
/// function blocks.
pub(crate) fn send(
    group: &Group,
    id: MessageId,
    epoch: u64,
    relay: &str,
    out: &mut ItemSink<Result<v1::BodyPiece, Status>>,
) -> Result<(), Status> {
    let message = queries::message(&group.store().reader(), id)
        .map_err(|e| Status::internal(e.to_string()))?
        .ok_or_else(|| Status::not_found("message is finished"))?;
    if !message.recipients.iter().any(|x| x.epoch == epoch && x.holder == relay) {
        return Err(Status::failed_precondition("epoch: the lease is over"));
    }
    for (data, part) in pieces(group, &message.record).zip(&message.record.body) {
        let data = data.map_err(|e| match e.code() {
            // A leased message is not finished.
            Code::NotFound => Status::data_loss(format!("body part {} is missing", part.log_index)),
            _ => e,
        })?;
        if out.send(Ok(v1::BodyPiece { data })).is_err() {
            return Ok(());
        }
    }
    Ok(())
}
