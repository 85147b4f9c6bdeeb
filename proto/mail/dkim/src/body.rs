//! The SHA-256 of a body in its canonical form (RFC 6376 sections 3.4.3 and 3.4.4).
use aws_lc_rs::digest::{Context, SHA256};
use memchr::memchr2;

/// Bytes that are buffered before each hash update.
const BUFFER_BYTES: usize = 8 << 10;
/// The number of bytes that [`canonical_prefix`] checks at once.
const BLOCK_BYTES: usize = 64;

/// The canonicalization algorithm for a body. We sign with the default.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Canonicalization {
    /// Only empty lines at the end are ignored.
    Simple,
    /// White space is reduced too.
    #[default]
    Relaxed,
}

/// A streaming hasher for a canonicalised body.
#[derive(Clone)]
pub(crate) struct BodyHash {
    form: Canonicalization,
    /// Whether a bare CR or LF is text. Otherwise a bare LF ends a line, and a bare CR is dropped.
    exact: bool,
    hash: Context,
    /// Canonical bytes that are not hashed yet.
    ready: Vec<u8>,
    /// Pending line ends, which are hashed only if more text follows.
    line_ends: u64,
    /// Whether white space is pending. It is hashed only if the line continues.
    space: bool,
    /// Whether the last byte was a CR.
    after_cr: bool,
    /// Whether the body has any text that canonicalisation keeps.
    any: bool,
}

impl Default for BodyHash {
    fn default() -> Self {
        Self {
            form: Canonicalization::default(),
            exact: false,
            hash: Context::new(&SHA256),
            ready: Vec::with_capacity(BUFFER_BYTES),
            line_ends: 0,
            space: false,
            after_cr: false,
            any: false,
        }
    }
}

impl BodyHash {
    pub(crate) fn push(&mut self, mut bytes: &[u8]) {
        let relaxed = self.form == Canonicalization::Relaxed;
        while let Some((&first, mut rest)) = bytes.split_first() {
            let after_cr = std::mem::replace(&mut self.after_cr, first == b'\r');
            if self.exact && after_cr && first != b'\n' {
                self.text(b"\r");
            }
            match first {
                b'\r' => {}
                b'\n' if self.exact && !after_cr => self.text(b"\n"),
                b'\n' => {
                    self.space = false;
                    self.line_ends += 1;
                }
                b' ' | b'\t' if relaxed => self.space = true,
                _ => {
                    let end = if let Some(length) = canonical_prefix(bytes, relaxed) {
                        Some(length)
                    } else if relaxed {
                        let ends_word = |c: &u8| matches!(c, b' ' | b'\t' | b'\r' | b'\n');
                        bytes.iter().position(ends_word)
                    } else {
                        memchr2(b'\r', b'\n', bytes)
                    };
                    let text;
                    (text, rest) = bytes.split_at(end.unwrap_or(bytes.len()));
                    self.text(text);
                }
            }
            bytes = rest;
        }
    }

    fn text(&mut self, text: &[u8]) {
        self.any = true;
        for _ in 0..std::mem::take(&mut self.line_ends) {
            self.ready.extend_from_slice(b"\r\n");
            self.flush_at(BUFFER_BYTES);
        }
        if std::mem::take(&mut self.space) {
            self.ready.push(b' ');
        }
        if text.len() >= BUFFER_BYTES {
            self.flush_at(0);
            self.hash.update(text);
        } else {
            self.ready.extend_from_slice(text);
            self.flush_at(BUFFER_BYTES);
        }
    }

    fn flush_at(&mut self, min_bytes: usize) {
        if self.ready.len() >= min_bytes {
            self.hash.update(&self.ready);
            self.ready.clear();
        }
    }

    /// Returns the hash. The canonical body ends in one CRLF, except that a relaxed one may be
    /// empty.
    pub(crate) fn finish(mut self) -> [u8; 32] {
        if self.exact && self.after_cr {
            self.text(b"\r");
        }
        if self.any || self.form == Canonicalization::Simple {
            self.ready.extend_from_slice(b"\r\n");
        }
        self.hash.update(&self.ready);
        let mut out = [0; 32];
        out.copy_from_slice(self.hash.finish().as_ref());
        out
    }
}

/// Returns the length of a prefix that canonicalisation leaves as it is, whatever follows, or `None`
/// if the first block has none. `bytes` must begin with a byte that is kept. This is the fast path.
fn canonical_prefix(bytes: &[u8], relaxed: bool) -> Option<usize> {
    let is_kept = |before: u8, byte: u8| {
        let is_reduced = (byte == b'\t') | ((before == b' ') & ((byte == b' ') | (byte == b'\r')));
        ((byte == b'\n') == (before == b'\r')) & !(relaxed & is_reduced)
    };
    let behind = bytes.get(1..)?.as_chunks::<BLOCK_BYTES>().0;
    let blocks = bytes.as_chunks::<BLOCK_BYTES>().0.iter().zip(behind);
    let blocks = blocks.take_while(|(before, block)| {
        // `fold` has no early exit, so the compiler can vectorize the comparison.
        let pairs = before.iter().zip(block.iter());
        pairs.fold(true, |ok, (before, byte)| ok & is_kept(*before, *byte))
    });
    let checked = bytes.get(..blocks.count() * BLOCK_BYTES)?;
    // White space and line ends count only if text follows.
    let is_text = |byte: &u8| !(matches!(byte, b'\r' | b'\n') || (relaxed && *byte == b' '));
    checked.iter().rposition(is_text).map(|last| last + 1)
}

/// The hashes that a signature over a received body may have.
///
/// Signers disagree about a bare CR or LF: some hash it as it is, and others repair line ends first.
/// The second hash begins at the first such byte, so an ordinary body is hashed once.
pub struct ReceivedBodyHash {
    repaired: BodyHash,
    exact: Option<BodyHash>,
}

impl std::fmt::Debug for ReceivedBodyHash {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReceivedBodyHash").finish_non_exhaustive()
    }
}

impl ReceivedBodyHash {
    /// Creates a hasher for the given canonicalisation.
    pub fn new(form: Canonicalization) -> Self {
        Self { repaired: BodyHash { form, ..BodyHash::default() }, exact: None }
    }

    /// Adds the next bytes of the body.
    pub fn push(&mut self, bytes: &[u8]) {
        if self.exact.is_none() && has_bare_line_end(self.repaired.after_cr, bytes) {
            self.exact = Some(self.fork());
        }
        self.repaired.push(bytes);
        if let Some(exact) = &mut self.exact {
            exact.push(bytes);
        }
    }

    /// Returns the hash with repaired line ends, and the hash of the body as it is.
    pub fn finish(mut self) -> [[u8; 32]; 2] {
        let exact = self.exact.take().unwrap_or_else(|| self.fork());
        [self.repaired.finish(), exact.finish()]
    }

    fn fork(&self) -> BodyHash {
        BodyHash { exact: true, ..self.repaired.clone() }
    }
}

/// Whether `bytes` has a bare CR or LF. A trailing CR is checked with the next chunk, for which
/// `after_cr` is true.
fn has_bare_line_end(after_cr: bool, bytes: &[u8]) -> bool {
    let is_bare = |after_cr: bool, byte: &u8| (*byte == b'\n') != after_cr;
    let begins = bytes.first().is_some_and(|first| is_bare(after_cr, first));
    let pairs = bytes.iter().zip(bytes.get(1..).unwrap_or_default());
    pairs.fold(begins, |found, (before, byte)| found | is_bare(*before == b'\r', byte))
}

#[cfg(test)]
mod tests {
    use super::*;
    use data_encoding::BASE64;

    fn hash(body: &[u8], cut: usize) -> String {
        let mut all = BodyHash::default();
        body.chunks(cut).for_each(|piece| all.push(piece));
        BASE64.encode(&all.finish())
    }

    #[test]
    fn the_relaxed_form_is_hashed_however_it_is_cut() {
        let plain = |text: &[u8]| {
            let digest = aws_lc_rs::digest::digest(&SHA256, text);
            BASE64.encode(digest.as_ref())
        };
        for (body, relaxed) in [
            // The example of RFC 6376 section 3.4.5.
            (&b" C \r\nD \t E\r\n\r\n\r\n"[..], &b" C\r\nD E\r\n"[..]),
            (b"", b""),
            (b"\r\n \t\r\n\r\n", b""),
            (b"\r\n\r\na", b"\r\n\r\na\r\n"),
            (b"a\r\n \r\n\tb\r\n", b"a\r\n\r\n b\r\n"),
        ] {
            for cut in 1..=body.len().max(1) {
                assert_eq!(hash(body, cut), plain(relaxed), "{body:?} cut {cut}");
            }
        }
    }

    /// Single bytes never take the fast path, so they are the reference.
    #[test]
    fn the_fast_path_changes_no_hash_whatever_stands_at_the_edge_of_a_block() {
        let agree = |body: &[u8]| {
            for form in [Canonicalization::Simple, Canonicalization::Relaxed] {
                let hashes = |cut: usize| {
                    let mut hash = ReceivedBodyHash::new(form);
                    body.chunks(cut).for_each(|piece| hash.push(piece));
                    hash.finish()
                };
                let expected = hashes(1);
                for cut in [BLOCK_BYTES + 1, usize::MAX] {
                    assert_eq!(hashes(cut), expected, "{form:?} cut {cut} {body:?}");
                }
            }
        };
        agree(" some words\r\n\r\n".repeat(1000).as_bytes());
        for n in 0..625_usize {
            let edge = [1, 5, 25, 125].map(|digit| b"a \t\r\n"[n / digit % 5]);
            for before in BLOCK_BYTES - 4..=BLOCK_BYTES {
                for behind in [0, BLOCK_BYTES] {
                    agree(&[vec![b'x'; before], edge.to_vec(), vec![b'x'; behind]].concat());
                }
            }
        }
    }

    #[test]
    fn a_received_body_is_hashed_with_repaired_and_with_exact_line_ends() {
        use Canonicalization::{Relaxed, Simple};
        for (body, form, repaired, exact) in [
            ("", Simple, "\r\n", "\r\n"),
            (" C \r\n\r\n", Simple, " C \r\n", " C \r\n"),
            ("a  \nb\n\r\n", Simple, "a  \r\nb\r\n", "a  \nb\n\r\n"),
            ("a  \nb\n\r\n", Relaxed, "a\r\nb\r\n", "a \nb\n\r\n"),
            ("\r\n\n", Relaxed, "", "\r\n\n\r\n"),
            ("a\rb\r\r\n", Relaxed, "ab\r\n", "a\rb\r\r\n"),
            ("a\r\nb\r", Simple, "a\r\nb\r\n", "a\r\nb\r\r\n"),
        ] {
            let digest = |text: &str| aws_lc_rs::digest::digest(&SHA256, text.as_bytes());
            for cut in 1..=body.len().max(1) {
                let mut hash = ReceivedBodyHash::new(form);
                body.as_bytes().chunks(cut).for_each(|p| hash.push(p));
                for (found, canonical) in hash.finish().into_iter().zip([repaired, exact]) {
                    assert_eq!(found, digest(canonical).as_ref(), "{body:?} {canonical:?} {cut}");
                }
            }
        }
    }
}
