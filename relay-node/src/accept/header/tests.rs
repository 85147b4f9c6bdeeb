//! Tests that the streaming scans of a message give the same results however its bytes are split,
//! even for corrupted headers.
use super::{
    filter::HeaderFilter,
    scan::{Field, HeaderScan},
};
use crate::accept::long_lines::LongLines;
use bytes::Bytes;
use sealane_fuzz::Mutator;

const HEADERS: &[&[u8]] = &[
    b"From root Mon Nov 23 12:00:00 2026\r\nReceived: from a\r\n\tby b\r\nBcc: a,\r\n b\r\nTo: c\r\n\r\nBcc: d\r\n",
    b">From x\r\nDate : x\r\nMessage-ID:\r\n <a@b>\r\nTLS-Required: No\r\nResent-Bcc: a\r\nSubject: f\xc3\xbcr\r\n\r\n\
      x",
    b"DKIM-Signature: x\r\n\r\nReceived: no\r\n",
];

/// Scans `bytes` in pieces of `length` bytes, and returns all results.
fn found(bytes: &[u8], length: usize) -> (Vec<u8>, String) {
    let mut scan = HeaderScan::new();
    let mut lines = LongLines::default();
    let mut filter = HeaderFilter::of_submission();
    let mut left = Vec::new();
    for piece in bytes.chunks(length) {
        scan.feed(piece);
        lines.feed(piece);
        left.extend_from_slice(&filter.pass(Bytes::copy_from_slice(piece)));
    }
    let fields = [Field::Received, Field::Date, Field::MessageId, Field::DkimSignature];
    let counts = fields.map(|field| scan.count(field));
    let marks = (scan.is_eight_bit(), scan.is_tls_optional(), lines.found());
    let summary = format!("{counts:?} {} {} {marks:?}", scan.message_id(), scan.is_over());
    (left, summary)
}

#[test]
fn corrupted_headers_scan_alike_however_they_are_split() {
    for seed in 0..3000 {
        let mut bytes = Mutator::new(seed).mutate(HEADERS);
        // The SMTP session guarantees that every message ends with CRLF.
        bytes.extend_from_slice(b"\r\n");
        let whole = found(&bytes, bytes.len());
        for length in [1, 7, 1000] {
            let text = String::from_utf8_lossy(&bytes);
            assert_eq!(found(&bytes, length), whole, "seed {seed}, by {length}: {text:?}");
        }
    }
}
