//! The content of a waiting message, for an administrator.
use super::admin::AdminRpc;
use crate::raft::Group;
use bytes::Bytes;
use sealane_runtime::blocking::{self, Outlet};
use sealane_state::queries;
use sealane_types::{GroupId, MessageId};
use sealane_wire::v1::{self, command::Op, read_message_request::Part};
use std::pin::Pin;
use tokio_stream::{Stream, wrappers::ReceiverStream};
use tonic::Status;

pub(super) type Pieces = Pin<Box<dyn Stream<Item = Result<v1::ContentPiece, Status>> + Send>>;

impl AdminRpc {
    /// Nobody reads mail before it is written down who does.
    pub(super) async fn content(
        &self,
        r: v1::ReadMessageRequest,
        actor: String,
    ) -> Result<Pieces, Status> {
        let (id, part) = (super::messages::id("id", &r.id)?, r.part());
        let what = match part {
            Part::Header => "header",
            Part::Text => "text",
            Part::Whole => "content",
            Part::Unspecified => {
                return Err(Status::invalid_argument("part: HEADER, TEXT or WHOLE"));
            }
        };
        let group = self.held(id.shard().group())?;
        let message = self.stored(&group, id)?;
        let op = Op::Audit(v1::AuditOp {
            actor,
            action: "read".to_owned(),
            detail: format!("{what} of {id}"),
        });
        self.proposer.propose(GroupId::META, op).await?;
        let (pieces, _) = blocking::produce(2, move |out| {
            if let Err(broken) = send(&group, &message, Cut::new(part), out) {
                let _ = out.send(Err(broken));
            }
        });
        Ok(Box::pin(ReceiverStream::new(pieces)))
    }

    /// The message, as this node has it.
    pub(super) fn stored(
        &self,
        group: &Group,
        id: MessageId,
    ) -> Result<queries::StoredMessage, Status> {
        let found = blocking::in_place(|| queries::message(&group.store().reader(), id));
        found.map_err(super::admin::storage)?.ok_or_else(|| {
            Status::not_found(format!(
                "message {id} is not in the queue: it was never accepted, or it is finished"
            ))
        })
    }
}

fn send(
    group: &Group,
    message: &queries::StoredMessage,
    mut cut: Cut,
    out: &mut Outlet<Result<v1::ContentPiece, Status>>,
) -> Result<(), Status> {
    for part in &message.record.body {
        let stored = group.store().read_body(part.log_index);
        let piece = stored
            .map_err(|e| Status::data_loss(e.to_string()))?
            .ok_or_else(|| Status::not_found("the message was finished while it was read"))?;
        let data = cut.take(piece);
        let wanted = data.is_empty() || out.send(Ok(v1::ContentPiece { data })).is_ok();
        if !wanted || cut.is_over() {
            break;
        }
    }
    Ok(())
}

/// Takes the wanted part out of content that comes in pieces. The empty line behind the header
/// belongs to it.
struct Cut {
    part: Part,
    in_header: bool,
    /// Nothing is in this line so far.
    line_is_empty: bool,
}

impl Cut {
    fn new(part: Part) -> Self {
        Self {
            part,
            in_header: true,
            line_is_empty: true,
        }
    }

    fn take(&mut self, mut piece: Bytes) -> Bytes {
        if self.part == Part::Whole {
            return piece;
        }
        let header = piece.split_to(self.header(&piece));
        if self.part == Part::Header {
            header
        } else {
            piece
        }
    }

    /// How many octets of the piece are of the header.
    fn header(&mut self, piece: &[u8]) -> usize {
        if !self.in_header {
            return 0;
        }
        for (n, octet) in piece.iter().enumerate() {
            match octet {
                b'\n' if self.line_is_empty => {
                    self.in_header = false;
                    return n + 1;
                }
                b'\n' => self.line_is_empty = true,
                b'\r' => {}
                _ => self.line_is_empty = false,
            }
        }
        piece.len()
    }

    /// Nothing more of the part comes.
    fn is_over(&self) -> bool {
        self.part == Part::Header && !self.in_header
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_header_ends_with_the_first_empty_line_wherever_the_pieces_end() {
        for (whole, header) in [
            ("A: 1\r\nB: 2\r\n\r\ntext\r\n\r\nmore\r\n", 14),
            ("\r\ntext\r\n", 2),
            ("A: 1\n\ntext", 6),
            ("A: 1\r\n", 6),
            ("", 0),
        ] {
            for size in 1..=whole.len().max(1) {
                let cut = |part| {
                    let mut cut = Cut::new(part);
                    let pieces = whole.as_bytes().chunks(size);
                    let taken = pieces.flat_map(|p| cut.take(Bytes::copy_from_slice(p)));
                    String::from_utf8_lossy(&taken.collect::<Vec<u8>>()).into_owned()
                };
                assert_eq!(cut(Part::Header), whole[..header], "{whole:?} by {size}");
                assert_eq!(cut(Part::Text), whole[header..], "{whole:?} by {size}");
                assert_eq!(cut(Part::Whole), whole);
            }
        }
    }
}
