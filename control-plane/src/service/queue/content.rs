//! The `Admin.ReadMessage` method, which streams a queued message's content to an administrator.
use crate::{caller_view::CallerView, raft::Group, service::admin::AdminRpc};
use bytes::Bytes;
use sealane_message::Scanner;
use sealane_runtime::blocking::{self, ItemSink};
use sealane_state_machine::queries;
use sealane_types::{GroupId, MessageId};
use sealane_wire::v1::{self, command::Op, read_message_request::Part};
use std::pin::Pin;
use tokio_stream::{Stream, wrappers::ReceiverStream};
use tonic::Status;

pub(crate) type Pieces = Pin<Box<dyn Stream<Item = Result<v1::ContentPiece, Status>> + Send>>;

impl AdminRpc {
    /// Streams the requested part of a message, after committing an audit record of who reads it.
    pub(crate) async fn content(
        &self,
        r: v1::ReadMessageRequest,
        actor: String,
        view: &CallerView,
    ) -> Result<Pieces, Status> {
        let id = super::messages::id("id", &r.id)?;
        let part = r.part();
        let what = match part {
            Part::Header => "header",
            Part::Text => "text",
            Part::Whole => "content",
            Part::Unspecified => {
                return Err(Status::invalid_argument("part: HEADER, TEXT or WHOLE"));
            }
        };
        let group = self.held(id.shard().group())?;
        let message = self.stored(&group, id, view)?;
        if !message.record.envelope.iter().all(|e| view.may_read(e)) {
            return Err(Status::permission_denied("this mail belongs to a letter, and only its recipient may read it"));
        }
        let op = Op::Audit(v1::AuditOp { actor, action: "read".to_owned(), detail: format!("{what} of {id}") });
        self.proposer.propose(GroupId::META, op).await?;
        let (pieces, _) = blocking::produce(2, move |out| {
            if let Err(broken) = send(&group, &message, PartExtractor::new(part), out) {
                let _ = out.send(Err(broken));
            }
        });
        Ok(Box::pin(ReceiverStream::new(pieces)))
    }

    /// Reads what is visible of a queued message from this node's replica.
    pub(crate) fn stored(
        &self,
        group: &Group,
        id: MessageId,
        view: &CallerView,
    ) -> Result<queries::StoredMessage, Status> {
        let found = group.read(|tables| queries::message(tables, id))?;
        found.and_then(|m| view.queued(m)).ok_or_else(|| {
            Status::not_found(format!("message {id} is not in the queue: it was never accepted, or it is finished"))
        })
    }
}

fn send(
    group: &Group,
    message: &queries::StoredMessage,
    mut cut: PartExtractor,
    out: &mut ItemSink<Result<v1::ContentPiece, Status>>,
) -> Result<(), Status> {
    for piece in crate::queue::body::pieces(group, &message.record) {
        let data = cut.take(piece?);
        let wanted = data.is_empty() || out.send(Ok(v1::ContentPiece { data })).is_ok();
        if !wanted || cut.is_over() {
            break;
        }
    }
    Ok(())
}

/// Extracts the header or the body from content that arrives in chunks. The empty line that ends
/// the header counts as part of the header.
struct PartExtractor {
    part: Part,
    scanner: Scanner,
}

impl PartExtractor {
    fn new(part: Part) -> Self {
        Self { part, scanner: Scanner::default() }
    }

    fn take(&mut self, mut piece: Bytes) -> Bytes {
        if self.part == Part::Whole {
            return piece;
        }
        let body_length = self.scanner.push(&piece, |_| {}).len();
        let header = piece.split_to(piece.len() - body_length);
        if self.part == Part::Header { header } else { piece }
    }

    /// Returns whether the requested part is complete, so that the remaining chunks can be skipped.
    fn is_over(&self) -> bool {
        self.part == Part::Header && self.scanner.is_terminated()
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
                    let mut cut = PartExtractor::new(part);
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
