//! The header of an incoming message: what is read from it, removed from it and added to it.
pub(super) mod author;
pub(super) mod authserv_id;
mod displaced;
mod filter;
pub(crate) mod labels;
mod loop_mark;
mod prefix;
mod received;
mod relay_trace;
mod repair;
mod scan;
#[cfg(test)]
mod tests;

pub(super) use displaced::DisplacedFields;
pub(super) use filter::REQUEST_FIELD;
pub(crate) use loop_mark::LoopMarks;
pub(super) use prefix::Prefix;
pub(super) use scan::Field;

use super::{Client, envelope::Envelope, long_lines::LongLines};
use bytes::Bytes;
use filter::HeaderFilter;
use repair::FieldRepair;
use scan::HeaderScan;
use std::sync::Arc;

/// The facts that one pass over a message collects, without keeping its bytes.
#[derive(Debug)]
pub(super) struct Summary {
    filter: HeaderFilter,
    pub(super) fields: HeaderScan,
    /// Whether a byte needs 8BITMIME (RFC 6152), whatever the client declared.
    pub(super) is_eight_bit: bool,
    pub(super) long_lines: LongLines,
}

impl Summary {
    /// Creates a summary for mail from `client`. If `own_name` is given, `scan` removes the
    /// Authentication-Results fields that bear it.
    pub(super) fn new(client: &Client, own_name: Option<Arc<str>>) -> Self {
        let filter = if client.is_submission() { HeaderFilter::of_submission() } else { HeaderFilter::of_relayed() };
        Self {
            filter: filter.removing_results_of(own_name),
            fields: HeaderScan::new(),
            is_eight_bit: false,
            long_lines: LongLines::default(),
        }
    }

    /// Makes `scan` repair the header of a submitter's own mail, and keep the Bcc field of mail that is only passed on.
    pub(super) fn adapt_to(&mut self, envelope: &Envelope) {
        let Some(submitter) = envelope.client.submitter.as_deref() else {
            return;
        };
        let submitters = envelope.policy.submitters();
        if envelope.trusts_header() {
            let default_domain = submitters.default_domain(submitter).cloned();
            self.filter.repair = Some(Box::new(FieldRepair::new(envelope.sender_address(), default_domain)));
        } else if submitters.only_forwards(submitter) {
            // Its first recipient has seen that field, and the author's DKIM signature may cover it.
            self.filter.blind_copies = false;
        }
    }

    /// Returns the From field that the repair has replaced, or nothing.
    pub(super) fn replaced_author(&self) -> &[u8] {
        self.filter.repair.as_ref().map_or(&[], |repair| repair.replaced_author())
    }

    /// Whether the message needs one more CRLF at its end, for its repair to be complete.
    pub(super) fn needs_line_end(&self) -> bool {
        self.filter.needs_line_end()
    }

    /// Returns the number of the line at which a repair has ended the header.
    pub(super) fn broken_line(&self) -> Option<usize> {
        self.filter.broken_line
    }

    /// Whether that line continues the list in a Bcc field.
    pub(super) fn cuts_bcc(&self) -> bool {
        self.filter.cuts_bcc
    }

    /// Returns what lies below the broken line of the bytes that `scan` has last returned, if there is such a line. Up
    /// to its first empty line, this text was written as a part of the header.
    pub(super) fn displaced<'a>(&self, scanned: &'a [u8]) -> Option<&'a [u8]> {
        self.broken_line().and(scanned.get(self.fields.last_header_bytes..))
    }

    /// Reads the next bytes of the message, and returns them without the fields that must not be
    /// passed on.
    pub(super) fn scan(&mut self, bytes: Bytes) -> Bytes {
        let bytes = self.filter.pass(bytes);
        self.fields.feed(&bytes);
        self.is_eight_bit = self.is_eight_bit || !bytes.is_ascii();
        self.long_lines.feed(&bytes);
        bytes
    }

    /// Returns the value of a submission's Certified-Delivery field; empty if it has none.
    pub(super) fn certified_request(&self) -> String {
        self.filter.certified_request()
    }
}
