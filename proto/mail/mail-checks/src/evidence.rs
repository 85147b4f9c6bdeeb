//! Collects what is needed to verify a message's signatures: its header and the hashes of its body.
use mail_auth::{AuthenticatedMessage, common::crypto::HashAlgorithm, dkim::Canonicalization};
use memchr::memmem;
use sealane_dkim::ReceivedBodyHash;
use sealane_message::{Fields, Header, HeaderBuffer, Limits};

/// The largest header that is checked. Each signature looks for its fields among all of them.
const HEADER_LIMITS: Limits = Limits { max_bytes: 1 << 20, max_fields: 5000 };
/// Bytes of From fields whose encoded-words are decoded.
const MAX_ENCODED_FROM_BYTES: usize = 8 << 10;
/// The most signatures of a message that is cheap to verify: its author's and its provider's.
const MAX_CHEAP_SIGNATURES: usize = 2;
/// The longest signature of such a message, in bytes. It is that of RSA-2048.
const MAX_CHEAP_SIGNATURE_BYTES: usize = 256;
/// The most header fields of such a message.
const MAX_CHEAP_FIELDS: usize = 100;

/// The error for a header that exceeds the size or field limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("Header is longer than 1 MiB or 5000 fields")]
pub struct TooLong;

/// A streaming collector of a message's header and body hashes. Header lines must end in CRLF, and
/// the body must be exactly as received.
pub struct Evidence {
    /// The header while it arrives.
    arriving: Option<HeaderBuffer>,
    /// The header once it is complete, with its empty line.
    header: Vec<u8>,
    bodies: Vec<(Canonicalization, ReceivedBodyHash)>,
    /// Two body hashes per canonicalization: of the body with its line endings repaired, and of the
    /// body exactly as received. A signature may match either.
    hashes: Vec<(Canonicalization, [[u8; 32]; 2])>,
    has_costly_signatures: bool,
}

impl Default for Evidence {
    fn default() -> Self {
        Self {
            arriving: Some(HeaderBuffer::new(HEADER_LIMITS)),
            header: Vec::new(),
            bodies: Vec::new(),
            hashes: Vec::new(),
            has_costly_signatures: false,
        }
    }
}

impl std::fmt::Debug for Evidence {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Evidence").field("header", &self.kept()).finish_non_exhaustive()
    }
}

impl Evidence {
    /// Reads the next bytes of the message.
    pub fn push(&mut self, mut bytes: &[u8]) -> Result<(), TooLong> {
        if let Some(buffer) = &mut self.arriving {
            bytes = buffer.push(bytes).map_err(|_| TooLong)?;
            if buffer.is_terminated() {
                self.end_header();
                self.begin_body();
            }
        }
        self.hash(bytes);
        Ok(())
    }

    /// Returns the number of header bytes held in memory.
    pub fn kept(&self) -> usize {
        let arriving = self.arriving.as_ref().map(HeaderBuffer::as_bytes);
        arriving.unwrap_or(&self.header).len()
    }

    fn end_header(&mut self) {
        if let Some(buffer) = self.arriving.take() {
            self.header = buffer.into_bytes();
            self.header.shrink_to_fit();
            limit_encoded_words(&mut self.header);
        }
    }

    /// Whether the header is still incomplete, and so has not been parsed yet.
    pub fn is_in_header(&self) -> bool {
        self.arriving.is_some()
    }

    /// Whether verifying the DKIM and ARC signatures may take long enough to delay other sessions.
    pub fn has_costly_signatures(&self) -> bool {
        self.has_costly_signatures
    }

    /// Starts a body hash for each canonicalization that a SHA-256 signature uses. SHA-1 is not
    /// accepted (RFC 8301 section 3.1).
    fn begin_body(&mut self) {
        let Some(message) = AuthenticatedMessage::parse(&self.header) else {
            return;
        };
        let mut forms = Vec::new();
        for (form, algorithm, ..) in &message.body_hashes {
            if *algorithm == HashAlgorithm::Sha256 && !forms.contains(form) {
                forms.push(*form);
            }
        }
        self.has_costly_signatures = !forms.is_empty() && !is_cheap(&message);
        let hasher = |form| {
            let ours = match form {
                Canonicalization::Simple => sealane_dkim::Canonicalization::Simple,
                Canonicalization::Relaxed => sealane_dkim::Canonicalization::Relaxed,
            };
            (form, ReceivedBodyHash::new(ours))
        };
        self.bodies = forms.into_iter().map(hasher).collect();
    }

    fn hash(&mut self, bytes: &[u8]) {
        for (_, body) in &mut self.bodies {
            body.push(bytes);
        }
    }

    /// Marks the end of the message, and finalizes the body hashes.
    pub(crate) fn finish(&mut self) {
        self.end_header();
        for (form, body) in self.bodies.drain(..) {
            self.hashes.push((form, body.finish()));
        }
    }

    /// The header, after [`Evidence::finish`].
    pub(crate) fn header(&self) -> Header<'_> {
        Header::parse(&self.header)
    }

    /// Returns the parsed header with our body hashes filled in, or `None` if it has no fields.
    pub(crate) fn message(&self) -> Option<AuthenticatedMessage<'_>> {
        let mut message = AuthenticatedMessage::parse(&self.header)?;
        for (form, algorithm, _, hash) in &mut message.body_hashes {
            let own = self.hashes.iter().find(|(f, _)| f == form);
            let own = own.filter(|_| *algorithm == HashAlgorithm::Sha256);
            *hash = own.map(|(_, [repaired, _])| repaired.to_vec()).unwrap_or_default();
        }
        // mail-auth compares `bh=` with only one hash per canonicalization. So if `bh=` matches the
        // exact body, substitute the hash of the repaired body. The signature still verifies,
        // because it covers the raw text of the field.
        let dkim = message.dkim_headers.iter_mut().map(|h| (h.header.cb, &mut h.header.bh));
        let arc = message.ams_headers.iter_mut().map(|h| (h.header.cb, &mut h.header.bh));
        for (form, claimed) in dkim.chain(arc) {
            if let Some((_, [repaired, exact])) = self.hashes.iter().find(|(f, _)| *f == form)
                && claimed == exact
            {
                *claimed = repaired.to_vec();
            }
        }
        Some(message)
    }
}

/// Whether a message has no ARC chain, and only a few ordinary signatures over a few fields.
fn is_cheap(message: &AuthenticatedMessage<'_>) -> bool {
    let signatures = &message.dkim_headers;
    message.ams_headers.is_empty()
        && message.headers.len() <= MAX_CHEAP_FIELDS
        && signatures.len() <= MAX_CHEAP_SIGNATURES
        && signatures.iter().all(|s| s.header.b.len() <= MAX_CHEAP_SIGNATURE_BYTES)
}

/// Turns encoded-words into plain text in the From fields beyond [`MAX_ENCODED_FROM_BYTES`]: for
/// each one that never ends, mail-auth's address parser reads the rest of the field. Only our copy
/// changes. Signatures over such a field fail, and DMARC still sees its domains.
fn limit_encoded_words(header: &mut [u8]) {
    let mut budget = MAX_ENCODED_FROM_BYTES;
    let mut rest = header;
    while let Some(next) = Fields::new(rest).next() {
        // mail-auth ignores white space anywhere in a name.
        let is_from = next.value_if_resembles("From").is_some();
        let length = next.raw().len();
        let field;
        (field, rest) = rest.split_at_mut(length);
        if !is_from || memmem::find(field, b"=?").is_none() {
            continue;
        }
        if let Some(left) = budget.checked_sub(field.len()) {
            budget = left;
            continue;
        }
        let mut previous = 0_u8;
        for byte in field {
            if previous == b'=' && *byte == b'?' {
                *byte = b'_';
            }
            previous = *byte;
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    const SIGNED: &str = "DKIM-Signature: v=1; a=rsa-sha256; c=simple/simple; d=a.example; s=x; h=From; bh=AA==; \
                          b=AA==\r\nDKIM-Signature: v=1; a=ed25519-sha256; c=relaxed/relaxed; d=a.example; s=x; \
                          h=From; bh=AA==; b=AA==\r\nFrom: a@a.example\r\n";

    #[test]
    fn body_hashes_are_those_of_the_whole_message_however_it_is_cut() {
        for body in ["", "\r\n", " C \r\nD \t E\r\n\r\n\r\n", "x"] {
            let message = format!("{SIGNED}\r\n{body}");
            let expected = AuthenticatedMessage::parse(message.as_bytes()).unwrap();
            assert_eq!(expected.body_hashes.len(), 2);
            for cut in 1..=message.len() {
                let mut evidence = Evidence::default();
                for piece in message.as_bytes().chunks(cut) {
                    evidence.push(piece).unwrap();
                }
                evidence.finish();
                let found = evidence.message().unwrap();
                assert_eq!(found.body_hashes, expected.body_hashes, "{body:?} cut {cut}");
                assert_eq!(found.from, expected.from);
            }
        }
    }

    #[test]
    fn only_a_few_ordinary_signatures_are_cheap() {
        let arc = "ARC-Message-Signature: i=1; a=rsa-sha256; d=l.example; s=x; h=From; bh=AA==; b=AA==\r\n";
        let long = format!(" b={}", "AAAA".repeat(100));
        for (header, is_costly) in [
            (SIGNED.to_owned(), false),
            (SIGNED.repeat(2), true),
            (SIGNED.replace(" b=", &long), true),
            (format!("{arc}{SIGNED}"), true),
            ("A: b\r\n".repeat(MAX_CHEAP_FIELDS) + SIGNED, true),
        ] {
            let mut evidence = Evidence::default();
            evidence.push(format!("{header}\r\n").as_bytes()).unwrap();
            assert_eq!(evidence.has_costly_signatures(), is_costly, "{header}");
        }
    }

    #[test]
    fn a_header_has_limits() {
        let mut evidence = Evidence::default();
        assert_eq!(evidence.push(&vec![b'x'; HEADER_LIMITS.max_bytes]), Ok(()));
        assert_eq!(evidence.push(b"x"), Err(TooLong));
        let many = "A:\r\n".repeat(HEADER_LIMITS.max_fields + 1) + "\r\n";
        assert_eq!(Evidence::default().push(many.as_bytes()), Err(TooLong));
        let mut empty = Evidence::default();
        empty.push(b"\r\nFrom: a@a.example\r\n\r\n").unwrap();
        empty.finish();
        assert!(empty.message().is_none());
    }

    #[test]
    fn encoded_words_beyond_the_limit_do_not_reach_the_address_parser() {
        for (name, end) in [("From", "\r\n"), ("f rom ", "\r\n"), ("From", "")] {
            for (n, expected) in [(500, 500), (5000, 0), (50_000, 0)] {
                let words = "\r\n =?aa?q?".repeat(n);
                let text = format!("To: b@b.example\r\n{name}:{words} <a@a.example>\r\n{end}");
                let mut evidence = Evidence::default();
                evidence.push(text.as_bytes()).unwrap();
                evidence.finish();
                let left = memmem::find_iter(&evidence.header, b"=?").count();
                assert_eq!(left, expected, "{name:?} with {n} words");
                assert_eq!(evidence.message().unwrap().from, ["a@a.example"]);
            }
        }
    }

    #[test]
    fn damaged_signatures_are_parsed_without_a_panic() {
        let text = format!(
            "{SIGNED}ARC-Seal: i=1; a=rsa-sha256; cv=none; d=l.example; s=x; b=AA==\r\n\
             ARC-Message-Signature: i=1; a=rsa-sha256; d=l.example; s=x; h=From; bh=AA==; b=AA==\r\n\
             ARC-Authentication-Results: i=1; l.example; dmarc=pass\r\n\r\nbody\r\n"
        );
        // Replace each byte in turn with a syntax character, delete it, or truncate the message
        // there.
        for at in 0..text.len() {
            for with in [&b"\0"[..], b";", b"=", b":", b"\"", b"(", b"\xff", b"\r\n", b""] {
                let bytes = [&text.as_bytes()[..at], with, &text.as_bytes()[at + 1..]].concat();
                for bytes in [&bytes[..], &bytes[..at]] {
                    let mut evidence = Evidence::default();
                    evidence.push(bytes).unwrap();
                    evidence.finish();
                    let _ = evidence.message();
                }
            }
        }
    }
}
