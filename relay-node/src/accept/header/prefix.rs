//! The fields that we put in front of a message: Received, the signed trace and, for a submission,
//! Date and Message-ID.
//!
//! They are written before the client's header is known, so that the content can follow them in the
//! same buffer. Before the first piece is uploaded they are finalized ("settled") in place: fields
//! that are not needed are removed, and the trace is signed.
use super::{
    received::{Header, Received},
    relay_trace::TraceField,
    scan::{Field, HeaderScan},
};
use crate::accept::{Acceptor, envelope::Envelope};
use bytes::{Buf, Bytes, BytesMut};
use jiff::Timestamp;
use sealane_types::{MessageId, message_id_field};
use sealane_wire::v1;
use std::{mem, ops::Range};

/// Our fields for one message, and their positions in its first piece.
#[derive(Debug)]
pub(crate) struct Prefix {
    header: Header,
    /// `None` if the relay has no key for traces yet.
    trace_field: Option<TraceField>,
    /// The value of the Message-ID field that we added, once it is certain that the message needs
    /// it.
    added_message_id: Option<String>,
}

impl Prefix {
    /// Builds the prefix for message `id`. `protocol` is the "with" clause of the Received field.
    pub(crate) fn new(
        acceptor: &Acceptor,
        envelope: &Envelope,
        id: MessageId,
        protocol: &str,
        hides_client: bool,
    ) -> Self {
        let client = &envelope.client;
        let recipient = envelope
            .only_recipient()
            .filter(|mailbox| mailbox.is_plain() && !mailbox.is_international())
            .map(ToString::to_string);
        let received = Received {
            client: (!hides_client).then_some((client.helo.as_str(), client.address)),
            hostname: &acceptor.hostname,
            protocol,
            tls: &client.tls,
            id,
            recipient: recipient.as_deref(),
            priority: envelope.parameters.priority,
            at: Timestamp::now(),
        };
        let mut header = if client.is_submission() { received.header_of_submission() } else { received.header() };
        let trace_field =
            acceptor.trace_key().map(|key| TraceField::reserve(key, envelope, &acceptor.relay, id, &mut header));
        Self { header, trace_field, added_message_id: None }
    }

    /// Returns the provisional fields, with which the first piece has to begin.
    pub(crate) fn text(&self) -> &[u8] {
        self.header.text.as_bytes()
    }

    /// Returns the Date and Message-ID fields that a complete message with these `fields` will get.
    pub(crate) fn supplied_fields(&self, fields: &HeaderScan) -> String {
        let header = &self.header;
        let all = [(Field::Date, &header.date), (Field::MessageId, &header.message_id)];
        let supplied = all.into_iter().filter(|(field, _)| needs(fields, *field));
        supplied.map(|(_, at)| &header.text[at.clone()]).collect()
    }

    /// Processes the next bytes of the message, `piece` followed by `rest`, before they are
    /// uploaded. Every byte must be passed exactly once. The first call removes the added fields
    /// that the message does not need from `piece`, and signs the trace. Returns by how many bytes
    /// `piece` shrank.
    ///
    /// `fields` describes the client's header so far. `is_complete` is true if the message ends
    /// with `rest`.
    pub(crate) fn settle(
        &mut self,
        piece: &mut BytesMut,
        rest: &[u8],
        fields: &HeaderScan,
        id: MessageId,
        is_complete: bool,
    ) -> usize {
        let before = piece.len();
        // A field may still follow if the end of the header has not been seen.
        let may_add = is_complete || fields.is_over();
        // Cut the later field first, so that the offset of the earlier one stays valid.
        for (field, position) in [
            (Field::MessageId, mem::take(&mut self.header.message_id)),
            (Field::Date, mem::take(&mut self.header.date)),
        ] {
            if !may_add || !needs(fields, field) {
                cut(piece, position);
            } else if field == Field::MessageId && !position.is_empty() {
                self.added_message_id = Some(message_id_field(&piece[position]));
            }
        }
        if let Some(trace_field) = &mut self.trace_field {
            trace_field.settle(piece, rest, id, is_complete);
        }
        before - piece.len()
    }

    /// Returns a copy of the finalized first piece with the message id replaced by `id`.
    pub(crate) fn rename(&mut self, piece: &Bytes, id: MessageId) -> Bytes {
        let renamed = replace_id(piece, self.header.id_at, id);
        match &mut self.trace_field {
            Some(trace_field) => trace_field.rename(renamed, id),
            None => renamed,
        }
    }

    pub(crate) fn added_message_id(&self) -> Option<&str> {
        self.added_message_id.as_deref()
    }

    /// Returns the signed trace as the entry record stores it.
    pub(crate) fn relay_trace(&self) -> Option<v1::RelayTrace> {
        self.trace_field.as_ref().and_then(TraceField::kept)
    }
}

/// Whether we add `field` to a submission. A DKIM signature of the client may cover its absence.
fn needs(fields: &HeaderScan, field: Field) -> bool {
    fields.count(field) == 0 && fields.count(Field::DkimSignature) == 0
}

/// Removes `range` from near the front of `buffer`, by moving the bytes before it.
pub(super) fn cut(buffer: &mut BytesMut, range: Range<usize>) {
    buffer.copy_within(..range.start, range.len());
    buffer.advance(range.len());
}

fn replace_id(piece: &Bytes, at: usize, id: MessageId) -> Bytes {
    let mut bytes = BytesMut::from(&piece[..]);
    let id = id.to_string();
    if let Some(old) = bytes.get_mut(at..at + id.len()) {
        old.copy_from_slice(id.as_bytes());
    }
    bytes.freeze()
}

#[cfg(test)]
mod tests {
    use super::*;
    use sealane_types::ShardId;

    #[test]
    fn what_is_cut_out_leaves_the_rest_in_order() {
        let mut buffer = BytesMut::from("Received Date Message-ID body");
        cut(&mut buffer, 14..25);
        assert_eq!(buffer, "Received Date body");
        cut(&mut buffer, 9..14);
        assert_eq!(buffer, "Received body");
        cut(&mut buffer, 0..0);
        assert_eq!(buffer, "Received body");
    }

    #[test]
    fn a_new_id_is_written_over_the_old_one() {
        let id = |n| MessageId::new(ShardId::new(n).expect("in range"), 5, [9; 9]);
        let text = format!("id {};\r\nbody", id(1));
        let renamed = replace_id(&Bytes::from(text), 3, id(2));
        assert_eq!(renamed, format!("id {};\r\nbody", id(2)));
    }
}
