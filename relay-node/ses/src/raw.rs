//! The line ends of content. Programs write LF as often as CRLF, and often mix them.
use memchr::{memchr, memchr_iter};

/// Returns `content` with each bare LF replaced by CRLF. It is copied only if it has one.
pub(crate) fn with_crlf(content: Vec<u8>) -> Vec<u8> {
    let is_bare = |at: &usize| !content[..*at].ends_with(b"\r");
    let count = memchr_iter(b'\n', &content).filter(is_bare).count();
    if count == 0 {
        return content;
    }
    // Two more bytes leave room for a last line end.
    let mut converted = Vec::with_capacity(content.len() + count + 2);
    let mut copied = 0;
    for at in memchr_iter(b'\n', &content).filter(is_bare) {
        converted.extend_from_slice(&content[copied..at]);
        converted.push(b'\r');
        copied = at;
    }
    converted.extend_from_slice(&content[copied..]);
    converted
}

/// Whether `content` has a NUL or a bare CR, which SMTP cannot carry (RFC 5321 section 2.3.8).
pub(crate) fn is_binary(content: &[u8]) -> bool {
    memchr(0, content).is_some() || memchr_iter(b'\r', content).any(|at| content.get(at + 1) != Some(&b'\n'))
}
