//! Our signed Relay-Trace field, which follows our Received field.
//!
//! The field is written when the first piece is uploaded to the queue. If more content follows, it
//! is provisional and covers only what had arrived. The stored trace record covers the whole
//! message, and delivery writes the final field from that record.
use super::{prefix::cut, received::Header};
use crate::accept::envelope::Envelope;
use bytes::{Bytes, BytesMut};
use sealane_evidence::{
    Hasher, SigningKey,
    field::{Covered, Seal},
};
use sealane_types::MessageId;
use sealane_wire::v1;
use std::{mem, ops::Range, sync::Arc};

/// The Relay-Trace field of one message, and the hash state for it.
#[derive(Debug)]
pub(crate) struct TraceField {
    seal: Seal,
    /// The byte range of the field in the first piece.
    span: Range<usize>,
    /// The running hash of the message bytes that follow the field.
    hasher: Hasher,
    /// What the field in the first piece covers, once it is written.
    covered: Option<Covered>,
    /// The trace record that the queue stores with the message.
    kept: Option<v1::RelayTrace>,
}

impl TraceField {
    /// Reserves space for the field in `header`, the added header fields of message `id`.
    pub(crate) fn reserve(
        key: Arc<SigningKey>,
        envelope: &Envelope,
        relay: &str,
        id: MessageId,
        header: &mut Header,
    ) -> Self {
        let record = v1::Envelope {
            reverse_path: envelope.reverse_path.to_string(),
            recipients: envelope.draft.recipients().to_vec(),
            ..Default::default()
        };
        Self::within(Seal::new(key, envelope.entry(relay), record), id, header)
    }

    fn within(seal: Seal, id: MessageId, header: &mut Header) -> Self {
        let room = seal.room(&id.to_string());
        // The field goes directly after Received, which is before the Date that we add to a
        // submission.
        let at = if header.date.is_empty() { header.text.len() } else { header.date.start };
        header.text.insert_str(at, &" ".repeat(room));
        for span in [&mut header.date, &mut header.message_id] {
            if span.start < span.end {
                *span = span.start + room..span.end + room;
            }
        }
        Self { seal, span: at..at + room, hasher: Hasher::default(), covered: None, kept: None }
    }

    /// Hashes the next bytes of the message: `buffer`, then `rest`. The first call writes the field
    /// into `buffer`, removes the reserved space that it did not need, and returns the number of
    /// bytes removed. `whole` is true if the message ends with `rest`.
    pub(crate) fn settle(&mut self, buffer: &mut BytesMut, rest: &[u8], id: MessageId, whole: bool) -> usize {
        let is_written = self.covered.is_some();
        let start = if is_written { 0 } else { self.span.end };
        self.hasher.push(buffer.get(start..).unwrap_or_default());
        self.hasher.push(rest);
        let finished = whole.then(|| mem::take(&mut self.hasher).finish());
        if is_written {
            if let Some(covered) = finished {
                self.kept = Some(self.seal.kept(&id.to_string(), &covered));
            }
            return 0;
        }
        let covered = finished.unwrap_or_else(|| self.hasher.so_far());
        let (field, kept) = self.seal.write(&id.to_string(), &covered);
        let spare = self.span.len().saturating_sub(field.len());
        cut(buffer, self.span.start..self.span.start + spare);
        self.span.end -= spare;
        self.covered = Some(covered);
        self.write(buffer, &field);
        self.kept = Some(kept);
        spare
    }

    /// Returns the first piece with the field signed again for the new message `id`.
    pub(crate) fn rename(&mut self, bytes: Bytes, id: MessageId) -> Bytes {
        let Some(covered) = &self.covered else {
            return bytes;
        };
        let (field, kept) = self.seal.write(&id.to_string(), covered);
        let mut bytes = BytesMut::from(bytes);
        self.write(&mut bytes, &field);
        self.kept = Some(kept);
        bytes.freeze()
    }

    fn write(&self, bytes: &mut BytesMut, field: &str) {
        if let Some(span) = bytes.get_mut(self.span.clone())
            && span.len() == field.len()
        {
            span.copy_from_slice(field.as_bytes());
        }
    }

    /// Returns the trace record that the queue stores with the message.
    pub(crate) fn kept(&self) -> Option<v1::RelayTrace> {
        self.kept.clone()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use sealane_evidence::{Keys, Status, verify};
    use sealane_types::ShardId;

    const RECEIVED: &str = "Received: from a by b;\r\n\tnow\r\n";
    const DATE: &str = "Date: today\r\n";
    const CONTENT: &str = "From: a@b.example\r\n\r\nHello\r\n";

    fn id(n: u32) -> MessageId {
        MessageId::new(ShardId::new(n).unwrap(), 5, [9; 9])
    }

    fn key() -> Arc<SigningKey> {
        Arc::new(SigningKey::new("mail.example/trace", &[1; 32]).unwrap())
    }

    fn reserved(date: Range<usize>, text: &str) -> (TraceField, BytesMut) {
        let mut header = Header { text: text.to_owned(), id_at: 0, date, message_id: 0..0 };
        let entry = v1::EntryRecord { submitter: "ann".into(), ..Default::default() };
        let seal = Seal::new(key(), entry, v1::Envelope::default());
        let field = TraceField::within(seal, id(1), &mut header);
        assert!(header.date.is_empty() || header.text[header.date] == *DATE);
        (field, BytesMut::from(header.text.as_str()))
    }

    fn status(message: &[u8]) -> Status {
        let keys = Keys::from(key().public().clone());
        verify(message, &keys).status()
    }

    #[test]
    fn the_field_stands_under_received_and_covers_what_follows() {
        let text = format!("{RECEIVED}{DATE}");
        let (mut field, mut buffer) = reserved(RECEIVED.len()..text.len(), &text);
        buffer.extend_from_slice(CONTENT.as_bytes());
        let before = buffer.len();
        let spare = field.settle(&mut buffer, b"", id(1), true);
        assert_eq!(buffer.len(), before - spare);
        let message = String::from_utf8(buffer.to_vec()).unwrap();
        assert!(message.starts_with(&format!("{RECEIVED}Relay-Trace: v=1;")));
        assert!(message.ends_with(&format!("==\r\n{DATE}{CONTENT}")), "{message}");
        assert_eq!(status(&buffer), Status::Verified);
    }

    #[test]
    fn a_message_with_another_id_is_signed_anew() {
        let (mut field, mut buffer) = reserved(0..0, RECEIVED);
        buffer.extend_from_slice(CONTENT.as_bytes());
        field.settle(&mut buffer, b"", id(1), false);
        let first = field.kept().unwrap();
        let renamed = field.rename(buffer.freeze(), id(2));
        assert_eq!(status(&renamed), Status::Partial);
        assert_ne!(field.kept().unwrap().hashes, first.hashes, "of its record");
        assert!(String::from_utf8_lossy(&renamed).contains(&id(2).to_string()));
    }
}
