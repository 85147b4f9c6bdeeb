//! The first bytes of a provider's message, which are buffered until its header is complete.
use crate::{
    accept::{Refused, body::Budget, checks::has_bare_line_end, header::LoopMarks},
    memory::budget::Reservation,
};
use bytes::{Bytes, BytesMut};
use sealane_message::{Header, Limits, Scanner};
use sealane_policy::TenantFields;
use sealane_runtime::blocking;

/// A header beyond these limits proves no tenant. The size is the same as for DKIM signing.
const LIMITS: Limits = Limits { max_bytes: 256 << 10, ..Limits::DEFAULT };

/// The content so far. It ends with the bytes that complete the header, so it may include some of the body.
#[derive(Debug, Default)]
pub(super) struct HeaderBuffer {
    content: BytesMut,
    /// The content before line ends were converted.
    received: Vec<u8>,
    scanner: Scanner,
    reservation: Option<Reservation>,
}

impl HeaderBuffer {
    /// Waits for memory, and appends `bytes`, whose original form is `received`.
    pub(super) async fn push(&mut self, bytes: &[u8], received: &[u8], budget: &Budget) -> Result<(), Refused> {
        budget.reserve(bytes.len() + received.len()).await?.add_to(&mut self.reservation);
        self.content.extend_from_slice(bytes);
        self.received.extend_from_slice(received);
        self.scanner.push(received, |_| ());
        Ok(())
    }

    /// Whether the header is complete or too long, so that further content would prove nothing.
    pub(super) fn is_full(&self) -> bool {
        // The empty line does not count towards the limit.
        self.scanner.is_terminated() || self.received.len() > LIMITS.max_bytes + 2
    }

    /// Reads the header. Returns no fields if the provider could have seen another header than we do: it writes its
    /// stamps at the end, where an early end of the header would hide them, and leave only a forged one.
    pub(super) fn read(&self) -> (Option<TenantFields>, LoopMarks) {
        blocking::if_large(self.received.len(), || {
            let Ok(header) = Header::parse_within(&self.received, LIMITS) else {
                return (None, LoopMarks::default());
            };
            let mut fields = TenantFields::default();
            let names = Vec::from_iter(TenantFields::names());
            for field in header.fields() {
                if let Some(name) = names.iter().find(|name| field.value_if_resembles(name).is_some()) {
                    fields.add(name, &field.text());
                }
            }
            let is_ambiguous = has_bare_line_end(self.received.split_at(header.body_offset()).0);
            ((!is_ambiguous).then_some(fields), LoopMarks::read(header))
        })
    }

    /// Returns the content. Its memory goes back to the budget.
    pub(super) fn into_content(self) -> Bytes {
        self.content.freeze()
    }
}
