//! Entry points for `tests/fuzz` to the parsers that otherwise run only between DNS queries.
use crate::{Evidence, dmarc, spf};

/// Parses a TXT record as SPF and as DMARC.
pub fn read_record(txt: &[u8]) {
    spf::is_valid_record(txt);
    dmarc::is_valid_record(txt);
}

/// Parses the DKIM signatures and ARC sets of a message, and hashes its body for them.
pub fn read_signatures(message: &[u8]) {
    let mut evidence = Evidence::default();
    if message.chunks(17).all(|chunk| evidence.push(chunk).is_ok()) {
        evidence.finish();
        evidence.message();
    }
}
