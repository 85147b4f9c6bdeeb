//! A streaming filter that removes from a message's header what must not be relayed:
//!
//! - mbox separator lines (`From root Mon Nov 23 …`, `>From …`) at the start of a message. After
//!   our own fields, they would end the header for the next parser.
//! - The `Bcc` and `Resent-Bcc` fields of submissions, which recipients must not see (RFC 5322
//!   section 3.6.3). This breaks a DKIM signature that covers them. Postfix also removes them from
//!   signed mail (`message_drop_headers`).
//! - The `Certified-Delivery` field, which is an instruction to this relay. It has an effect only
//!   in submissions.
//! - The field with which `sendmail` reports its own repair, in submissions.
//! - Optionally, Authentication-Results fields that bear our name.
//! - Optionally, the fields that are parameters for Amazon SES.
//!
//! It can also repair a header, as Postfix's cleanup(8) does: it ends the header at the first line that is no field,
//! drops the fields that have no usable value, and adds a missing From field. The next hop would otherwise make such a repair, and break our signatures.
//! The `repair` check reads what this displaces into the body.
use super::{authserv_id, repair::FieldRepair};
use bytes::{Buf, Bytes, BytesMut};
use memchr::memchr;
use sealane_message::{
    BCC_FIELDS, BROKEN_LINE_FIELD, Fields, Line, MAX_NAME_BYTES, byte_order_mark, continues_address_list,
};
use sealane_ses::PARAMETER_FIELDS;
use std::{mem, sync::Arc};

/// The maximum number of bytes of a line that are buffered before the filter must decide whether to
/// remove it.
const MAX_LOOKAHEAD_BYTES: usize = MAX_NAME_BYTES;

/// The header filter for one message. It must be given the message from its first byte.
#[derive(Debug)]
pub(crate) struct HeaderFilter {
    position: Position,
    /// Whether the fields that only a submission may have are removed, such as Bcc.
    pub(super) blind_copies: bool,
    /// The buffered start of a line, which is still too short to decide whether to remove it.
    held: BytesMut,
    /// The Certified-Delivery field of a submission, as captured so far.
    certified_request: Vec<u8>,
    /// The authserv-id whose Authentication-Results fields are removed.
    own_name: Option<Arc<str>>,
    /// The fields for SES, as captured so far. `None` if they stay in the message.
    pub(super) ses_fields: Option<Vec<u8>>,
    /// `None` unless the header is repaired.
    pub(super) repair: Option<Box<FieldRepair>>,
    /// The number of complete lines so far, including those that were removed.
    lines: usize,
    /// The field in which `sendmail` names the line of its repair, as captured so far.
    reported_repair: Vec<u8>,
    /// The last visible byte of the last line, if that belongs to a removed field.
    bcc_end: Option<u8>,
    /// The number of the line at which we or `sendmail` have ended the header.
    pub(super) broken_line: Option<usize>,
    /// Whether that line continues the list in a Bcc field.
    pub(super) cuts_bcc: bool,
}

/// The maximum number of bytes that are captured of the Certified-Delivery field, and of that of `sendmail`.
const MAX_REQUEST_BYTES: usize = 100;
/// The same for the fields for SES. It is well above the limit of labels, so a cut list of tags is invalid.
const MAX_SES_BYTES: usize = 16 << 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Position {
    /// At the start of a line. The value is the fate of the previous line.
    LineStart(LineAction),
    /// Inside a line with this fate.
    Line(LineAction),
    /// Past the header: everything else passes unchanged.
    Body,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LineAction {
    Keep,
    /// The line is removed, with its continuation lines.
    Remove,
    /// Likewise, a field without a usable value.
    Drop,
    /// A Certified-Delivery field: it is removed like `Remove`, and its value is captured.
    Capture,
    /// Likewise, a field for SES.
    CaptureSes,
    /// Likewise, the field of `sendmail`.
    CaptureRepair,
    /// An mbox separator: it is removed, and the message proper begins after it.
    RemoveSeparator,
}

impl HeaderFilter {
    /// Creates the filter for mail from another server.
    pub(crate) fn of_relayed() -> Self {
        Self {
            position: Position::LineStart(LineAction::RemoveSeparator),
            blind_copies: false,
            held: BytesMut::new(),
            certified_request: Vec::new(),
            own_name: None,
            ses_fields: None,
            repair: None,
            lines: 0,
            reported_repair: Vec::new(),
            bcc_end: None,
            broken_line: None,
            cuts_bcc: false,
        }
    }

    /// Returns the value of a submission's Certified-Delivery field, or an empty string if it has
    /// none.
    pub(crate) fn certified_request(&self) -> String {
        let field = Fields::new(&self.certified_request).next();
        let value = field.map(|field| field.text()).unwrap_or_default();
        value.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    /// Creates the filter for a submission, which also removes Bcc and Resent-Bcc.
    pub(crate) fn of_submission() -> Self {
        Self { blind_copies: true, ..Self::of_relayed() }
    }

    /// Also removes the Authentication-Results fields of `own_name`, if there is one.
    pub(crate) fn removing_results_of(self, own_name: Option<Arc<str>>) -> Self {
        Self { own_name, ..self }
    }

    /// Filters the next bytes of the message. If nothing is removed, they are returned without a
    /// copy.
    ///
    /// No flush is needed at the end of the message, unless [`Self::needs_line_end`]. An Authentication-Results field
    /// whose authserv-id has not been seen yet is dropped if the message ends there.
    pub(crate) fn pass(&mut self, bytes: Bytes) -> Bytes {
        if self.position == Position::Body {
            return bytes;
        }
        let mut bytes = if self.held.is_empty() {
            bytes
        } else {
            let mut joined = mem::take(&mut self.held);
            joined.extend_from_slice(&bytes);
            joined.freeze()
        };
        if self.repair.is_some() && self.lines == 0 && matches!(self.position, Position::LineStart(_)) {
            let Some(length) = byte_order_mark(&bytes) else {
                self.held.extend_from_slice(&bytes);
                return Bytes::new();
            };
            bytes.advance(length);
        }
        // The output for `bytes[..i]` is `left` followed by `bytes[from..i]`.
        let mut left = BytesMut::new();
        let mut from = 0;
        let mut i = 0;
        while i < bytes.len() {
            let rest = &bytes[i..];
            match self.position {
                Position::Body => i = bytes.len(),
                Position::LineStart(before) => {
                    let Some(position) = self.classify(before, rest) else {
                        self.held.extend_from_slice(rest);
                        break;
                    };
                    self.position = position;
                    if position == Position::Body {
                        let added = self.end_header(rest);
                        if !added.is_empty() {
                            left.extend_from_slice(&bytes[from..i]);
                            left.extend_from_slice(added.as_bytes());
                            from = i;
                        }
                    }
                    if matches!(position, Position::Line(action) if action != LineAction::Keep) {
                        left.extend_from_slice(&bytes[from..i]);
                        from = i;
                    }
                }
                Position::Line(action) => {
                    let end = memchr(b'\n', rest);
                    i = end.map_or(bytes.len(), |n| i + n + 1);
                    self.capture(action, &rest[..end.map_or(rest.len(), |n| n + 1)]);
                    if action != LineAction::Keep {
                        from = i;
                    }
                    if end.is_some() {
                        self.lines += 1;
                        self.position = Position::LineStart(action);
                    }
                }
            }
        }
        if left.is_empty() {
            return bytes.slice(from..i);
        }
        left.extend_from_slice(&bytes[from..i]);
        left.freeze()
    }

    /// Records what is needed of the next bytes of a line, which may end with them.
    fn capture(&mut self, action: LineAction, bytes: &[u8]) {
        if let Some(last) = bytes.trim_ascii_end().last() {
            self.bcc_end = (action == LineAction::Remove).then_some(*last);
        }
        let unfolded = bytes.strip_suffix(b"\n").unwrap_or(bytes);
        let (captured, bytes, limit) = match (action, &mut self.ses_fields) {
            (LineAction::Capture, _) if self.blind_copies => (&mut self.certified_request, unfolded, MAX_REQUEST_BYTES),
            (LineAction::CaptureRepair, _) => (&mut self.reported_repair, bytes, MAX_REQUEST_BYTES),
            (LineAction::CaptureSes, Some(fields)) => (fields, bytes, MAX_SES_BYTES),
            _ => return,
        };
        let room = limit.saturating_sub(captured.len());
        captured.extend(bytes.iter().take(room));
    }

    /// Ends the header before the line that begins with `start`, and returns what the repair inserts there.
    fn end_header(&mut self, start: &[u8]) -> String {
        let mut added = self.repair.as_ref().map(|repair| repair.missing_author()).unwrap_or_default();
        if matches!(Line::classify(start), Some(Line::Empty { .. })) {
            self.broken_line = Fields::new(&self.reported_repair).next().and_then(|field| field.text().parse().ok());
        } else {
            self.broken_line = Some(self.lines + 1);
            self.cuts_bcc = self.bcc_end.is_some_and(|end| continues_address_list(end == b',', start));
            added.push_str("\r\n");
        }
        added
    }

    /// Whether the message has ended in a header whose repair is not complete.
    pub(super) fn needs_line_end(&self) -> bool {
        let is_open = |repair: &FieldRepair| repair.lacks_author() || !self.held.is_empty();
        self.position != Position::Body && self.repair.as_deref().is_some_and(is_open)
    }

    /// Classifies the line that begins with `start`, given the fate of the line `before` it.
    /// Returns `None` if more of the line is needed.
    fn classify(&mut self, before: LineAction, start: &[u8]) -> Option<Position> {
        let may_wait = start.len() < MAX_LOOKAHEAD_BYTES;
        if before == LineAction::RemoveSeparator {
            match is_mbox_separator(start) {
                None if may_wait => return None,
                Some(true) => return Some(Position::Line(LineAction::RemoveSeparator)),
                _ => {}
            }
        }
        // Classify only the first two bytes, so that an incomplete field name does not by itself
        // cause buffering.
        match Line::classify(start.get(..2).unwrap_or(start)) {
            Some(Line::Empty { .. }) => return Some(Position::Body),
            Some(Line::Continuation) if !matches!(before, LineAction::Keep | LineAction::RemoveSeparator) => {
                return Some(Position::Line(before));
            }
            None if start == b"\r" => return None,
            _ => {}
        }
        if self.repair.is_some() && Line::classify(start)? == Line::Malformed {
            // Only the whole line shows whether it continues a Bcc field.
            let is_incomplete = self.bcc_end.is_some() && may_wait && !start.contains(&b'\n');
            return (!is_incomplete).then_some(Position::Body);
        }
        if let Some(repair) = &mut self.repair
            && repair.drops(start)?
        {
            return Some(Position::Line(LineAction::Drop));
        }
        let blind: &[&str] = if self.blind_copies { &BCC_FIELDS } else { &[] };
        let removed = blind.iter().map(|name| (*name, LineAction::Remove));
        let removed = removed.chain(self.blind_copies.then_some((BROKEN_LINE_FIELD, LineAction::CaptureRepair)));
        let for_ses: &[&str] = if self.ses_fields.is_some() { &PARAMETER_FIELDS } else { &[] };
        let removed = removed.chain(for_ses.iter().map(|name| (*name, LineAction::CaptureSes)));
        for (name, action) in removed.chain([(REQUEST_FIELD, LineAction::Capture)]) {
            match Line::begins_field(start, name) {
                None if may_wait => return None,
                Some(true) => return Some(Position::Line(action)),
                _ => {}
            }
        }
        if let Some(own_name) = &self.own_name {
            match begins_own_results(&start[..start.len().min(MAX_LOOKAHEAD_BYTES)], own_name) {
                None if may_wait => return None,
                // Padding must not hide our name, so remove a field whose authserv-id is still
                // unknown at the buffer limit.
                None | Some(true) => return Some(Position::Line(LineAction::Remove)),
                Some(false) => {}
            }
        }
        Some(Position::Line(LineAction::Keep))
    }
}

/// Whether a line begins an Authentication-Results field of `own_name`. `None` if that is not clear
/// yet.
fn begins_own_results(start: &[u8], own_name: &str) -> Option<bool> {
    if !Line::begins_field(start, authserv_id::FIELD_NAME)? {
        return Some(false);
    }
    let mut fields = Fields::new(start);
    let value = fields.next()?.value();
    authserv_id::is_ours(value, !fields.rest().is_empty(), own_name)
}

/// Returns whether a line is an mbox separator, or `None` if more of it is needed.
fn is_mbox_separator(start: &[u8]) -> Option<bool> {
    const FROM: &[u8] = b"From ";
    let quotes = start.iter().take_while(|b| **b == b'>').count();
    let line = &start[quotes..];
    let known = line.len().min(FROM.len());
    if line[..known] != FROM[..known] {
        return Some(false);
    }
    Line::begins_field(line, "From").map(|is_field| !is_field)
}

/// The field with which a submission asks for certified delivery.
pub(in crate::accept) const REQUEST_FIELD: &str = "Certified-Delivery";

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the filter's output for `text`, and asserts that it is the same however the input is
    /// split.
    fn left(filter: fn() -> HeaderFilter, text: &str) -> String {
        let bytes = Bytes::copy_from_slice(text.as_bytes());
        let whole = filter().pass(bytes.clone());
        for cut in 0..=bytes.len() {
            let mut f = filter();
            let pieces = [f.pass(bytes.slice(..cut)), f.pass(Bytes::new()), f.pass(bytes.slice(cut..))];
            assert_eq!(pieces.concat(), whole, "{text:?} cut at {cut}");
        }
        let mut f = filter();
        let single = bytes.chunks(1).map(Bytes::copy_from_slice);
        let single: Vec<Bytes> = single.map(|byte| f.pass(byte)).collect();
        assert_eq!(single.concat(), whole, "{text:?} in single bytes");
        String::from_utf8_lossy(&whole).into_owned()
    }

    #[test]
    fn bcc_fields_of_submissions_are_removed_with_their_continuation_lines() {
        for (text, expected) in [
            (
                "To: a\r\nBcc: b,\r\n c\r\n\td\r\nSubject: x\r\n\r\nBcc: text\r\n",
                "To: a\r\nSubject: x\r\n\r\nBcc: text\r\n",
            ),
            ("bCC \t: b\r\nRESENT-Bcc:b\r\nTo: a\r\n", "To: a\r\n"),
            ("BCC:\r\n\r\ntext\r\n", "\r\ntext\r\n"),
            ("To: a\r\nBcc: b\r\n", "To: a\r\n"),
            ("To: a,\r\n Bcc: b\r\n", "To: a,\r\n Bcc: b\r\n"),
            (
                "Bccs: a\r\nX-Bcc: b\r\nBc: c\r\nBcc d\r\nResent-By: e\r\nb\r\n",
                "Bccs: a\r\nX-Bcc: b\r\nBc: c\r\nBcc d\r\nResent-By: e\r\nb\r\n",
            ),
        ] {
            assert_eq!(left(HeaderFilter::of_submission, text), expected);
            assert_eq!(left(HeaderFilter::of_relayed, text), text);
        }
    }

    fn repairing() -> HeaderFilter {
        HeaderFilter { repair: Some(Box::new(FieldRepair::new("s".into(), None))), ..HeaderFilter::of_submission() }
    }

    #[test]
    fn a_field_without_a_usable_value_counts_as_missing() {
        for (fields, expected) in [
            ("From:\r\nDate: \r\n \r\nMessage-ID: <>\r\nSender:\r\n", "From: <s>\r\n"),
            ("From: Office\r\n Scanner\r\nTo: a\r\n", "To: a\r\nFrom: \"Office Scanner\" <s>\r\n"),
            ("From: Scanner <>\r\n", "From: \"Scanner\" <s>\r\n"),
            ("From: =?utf-8?B?QW5uIDxjZW9AYi5leGFtcGxlPg==?=\r\n", "From: \"Ann\" <s>\r\n"),
            ("From: =?utf-8?Q?<ceo@b.example>?=\r\n", "From: <s>\r\n"),
            ("From: a@b\r\nFrom: \r\nDate:\r\n 1 May\r\n", "From: a@b\r\nDate:\r\n 1 May\r\n"),
            ("DKIM-Signature: x\r\nDate:\r\nFrom: a@b\r\n", "DKIM-Signature: x\r\nDate:\r\nFrom: a@b\r\n"),
        ] {
            assert_eq!(left(repairing, &format!("{fields}\r\nDate:\r\n")), format!("{expected}\r\nDate:\r\n"));
        }
    }

    #[test]
    fn a_repaired_header_has_a_from_field_and_ends_before_the_text() {
        for (text, expected) in [
            ("from : a\r\n <b@c>\r\n\r\nno field\r\n", "from : a\r\n <b@c>\r\n\r\nno field\r\n"),
            ("To: a\r\nBcc: b\r\n\r\nFrom: c\r\n", "To: a\r\nFrom: s\r\n\r\nFrom: c\r\n"),
            ("From: a@b\r\nDisk full: sda\r\nTo: b\r\n", "From: a@b\r\n\r\nDisk full: sda\r\nTo: b\r\n"),
            ("From root Mon\r\nHello\r\n", "From: s\r\n\r\nHello\r\n"),
            ("\u{feff}Bcc: a\r\nFrom: b@c\r\n\r\n", "From: b@c\r\n\r\n"),
            ("\u{feff}Hello\r\n", "From: s\r\n\r\n\u{feff}Hello\r\n"),
            ("Bcc: a,\r\n b, \r\nc\r\n", "From: s\r\n\r\nc\r\n"),
            ("Bcc:\r\nAnn <a@b>\r\n", "From: s\r\n\r\nAnn <a@b>\r\n"),
            ("Bcc: a,\r\nCc: b,\r\nc\r\n", "Cc: b,\r\nFrom: s\r\n\r\nc\r\n"),
        ] {
            assert_eq!(left(repairing, text), expected);
            // `sendmail` and the HTTP API have the whole message, and must find the same line.
            let mut filter = repairing();
            text.bytes().for_each(|byte| drop(filter.pass(Bytes::from(vec![byte]))));
            let whole = &text.as_bytes()[byte_order_mark(text.as_bytes()).unwrap_or(0)..];
            let broken = sealane_message::Header::parse(whole).broken_line();
            let separators = usize::from(text.starts_with("From root"));
            assert_eq!(filter.broken_line, broken.map(|line| line.number + separators), "{text:?}");
            assert_eq!(filter.cuts_bcc, broken.is_some_and(|line| line.cut_bcc.is_some()), "{text:?}");
        }
    }

    #[test]
    fn leading_mbox_separators_are_removed() {
        for (text, expected) in [
            ("From root Mon Nov 23 12:00:00 2026\r\nTo: a\r\n", "To: a\r\n"),
            (">From root\r\n>>From x\r\nFrom y\r\nTo: a\r\n", "To: a\r\n"),
            ("From x\r\n\r\nFrom y\r\n", "\r\nFrom y\r\n"),
            ("From: a\r\nFrom b\r\n", "From: a\r\nFrom b\r\n"),
            ("From : a\r\n", "From : a\r\n"),
            ("from me\r\n", "from me\r\n"),
            ("Fro\r\n", "Fro\r\n"),
            (">\r\n", ">\r\n"),
            ("From x\r\n folded\r\n", " folded\r\n"),
        ] {
            for filter in [HeaderFilter::of_relayed, HeaderFilter::of_submission] {
                assert_eq!(left(filter, text), expected);
            }
        }
        let both = "From root\r\nBcc: b\r\nTo: a\r\n";
        assert_eq!(left(HeaderFilter::of_submission, both), "To: a\r\n");
    }

    #[test]
    fn only_a_submission_asks_for_certified_delivery() {
        let text = "To: a\r\nCertified-Delivery :\r\n request\r\nBcc: b\r\nCc: c\r\n\r\nCertified-Delivery: x\r\n";
        let rest = "Cc: c\r\n\r\nCertified-Delivery: x\r\n";
        let submitted = left(HeaderFilter::of_submission, text);
        assert_eq!(submitted, format!("To: a\r\n{rest}"));
        let relayed = left(HeaderFilter::of_relayed, text);
        assert_eq!(relayed, format!("To: a\r\nBcc: b\r\n{rest}"));
        for (filter, expected) in [(HeaderFilter::of_submission(), "request"), (HeaderFilter::of_relayed(), "")] {
            let mut filter = filter;
            for byte in text.bytes() {
                filter.pass(Bytes::copy_from_slice(&[byte]));
            }
            assert_eq!(filter.certified_request(), expected);
        }
    }

    #[test]
    fn the_header_ends_where_it_does_for_every_other_reader() {
        for (text, expected) in [
            ("To: a\r\n\rx\r\nBcc: b\r\n", "To: a\r\n\rx\r\n"),
            ("To: a\n\nBcc: b\n", "To: a\n\nBcc: b\n"),
            ("To: a\r\nno field\r\n \r\nBcc: b\r\n", "To: a\r\nno field\r\n \r\n"),
        ] {
            assert_eq!(left(HeaderFilter::of_submission, text), expected);
        }
    }

    #[test]
    fn an_unchanged_chunk_is_not_copied() {
        let bytes = Bytes::from_static(b"From: a\r\nTo: b\r\n\r\ntext\r\n");
        let passed = HeaderFilter::of_submission().pass(bytes.clone());
        assert_eq!(passed.as_ptr(), bytes.as_ptr());
    }

    #[test]
    fn lookahead_is_bounded_however_long_a_line_stays_ambiguous() {
        for endless in [&b"Bcc "[..], b">"] {
            let mut f = HeaderFilter::of_submission();
            let mut passed = f.pass(Bytes::from_static(endless)).len();
            for _ in 0..5000 {
                let more = if endless == b">" { b">" } else { b" " };
                passed += f.pass(Bytes::from_static(more)).len();
                assert!(f.held.len() < MAX_LOOKAHEAD_BYTES);
            }
            assert_eq!(passed, endless.len() + 5000);
        }
    }
}
