//! A lenient parser for certificates and keys in PEM or DER. It does no I/O.
//!
//! rustls' parser silently skips a block whose markers are not on lines of their own. So this
//! module finds the blocks, and lets rustls decode them one by one. It tolerates:
//!
//! - another block on the same line, from files concatenated without a line end;
//! - any text, white space and byte order marks around blocks, and comment lines starting with `#`;
//! - NUL bytes, which appear when Windows PowerShell appends UTF-16 text to a file.
use rustls::pki_types::{
    CertificateDer, PrivateKeyDer,
    pem::{PemObject, SectionKind},
};
use sealane_types::sanitize;
use x509_parser::prelude::{FromDer, X509Certificate};

/// Maximum bytes of a PEM label that are quoted in an error.
const MAX_LABEL_BYTES: usize = 40;

/// Why no certificate or key could be read. Lines are counted from 1.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PemError {
    /// A block has no END line before the next block or the end of the text.
    #[error("line {line}: the {what} that begins here has no END line: is it cut off?")]
    Open {
        /// The line on which the block begins.
        line: usize,
        /// The kind of block: "certificate" or "private key".
        what: &'static str,
    },
    /// A block contains a character that is not valid in Base64.
    #[error("line {line}: this is no base64, but within a {what}")]
    Foreign {
        /// The line of the invalid character.
        line: usize,
        /// The kind of block: "certificate" or "private key".
        what: &'static str,
    },
    /// A block does not decode to a complete DER value of the expected kind.
    #[error("line {line}: the {what} that begins here is damaged: is a line of it missing?")]
    Damaged {
        /// The line on which the block begins.
        line: usize,
        /// The kind of block: "certificate" or "private key".
        what: &'static str,
    },
    /// The private key is protected by a password, which is not supported.
    #[error("the private key is encrypted: `openssl pkey -in FILE -out NEW` writes it without a password")]
    Encrypted,
    /// The input has no block of the expected kind.
    #[error("no {what} in it: {found}")]
    Missing {
        /// The expected kind: "certificate" or "private key".
        what: &'static str,
        /// A description of what the input contains instead.
        found: String,
    },
}

/// Parses all certificates in PEM text, or a single one in DER. Fails if there is none.
pub fn certificates(bytes: &[u8]) -> Result<Vec<CertificateDer<'static>>, PemError> {
    match readable_certificates(bytes) {
        (found, None) => Ok(found),
        (_, Some(fault)) => Err(fault),
    }
}

/// Returns the certificates that precede the first error, and that error.
pub fn readable_certificates(bytes: &[u8]) -> (Vec<CertificateDer<'static>>, Option<PemError>) {
    if is_der(bytes) && X509Certificate::from_der(bytes).is_ok() {
        return (vec![bytes.to_vec().into()], None);
    }
    let text = plain(bytes);
    let (found, fault) = blocks(&text, BlockKind::Certificate, |der| Some(der.into()));
    let fault = match fault {
        None if found.is_empty() => Some(missing(BlockKind::Certificate, bytes, &text)),
        fault => fault,
    };
    (found, fault)
}

/// Parses the first private key in PEM text, or a single one in DER.
pub fn private_key(bytes: &[u8]) -> Result<PrivateKeyDer<'static>, PemError> {
    if is_der(bytes)
        && !is_pkcs12(bytes)
        && let Ok(key) = PrivateKeyDer::try_from(bytes)
    {
        return Ok(key.clone_key());
    }
    let text = plain(bytes);
    // Detect the key format from the DER, because PEM labels are sometimes wrong.
    let key = |der: Vec<u8>| PrivateKeyDer::try_from(der).ok();
    let (found, fault) = blocks(&text, BlockKind::Key, key);
    let missing = || missing(BlockKind::Key, bytes, &text);
    let first = found.into_iter().next();
    first.ok_or_else(|| fault.unwrap_or_else(missing))
}

#[derive(Clone, Copy)]
enum BlockKind {
    Certificate,
    Key,
}

impl BlockKind {
    fn name(self) -> &'static str {
        match self {
            Self::Certificate => "certificate",
            Self::Key => "private key",
        }
    }

    /// Whether `label` is one that OpenSSL writes or wrote for this kind (PEM_read_bio_X509(3)).
    fn has_label(self, label: &[u8]) -> bool {
        match self {
            Self::Certificate => matches!(label, b"CERTIFICATE" | b"X509 CERTIFICATE" | b"TRUSTED CERTIFICATE"),
            Self::Key => matches!(label, b"PRIVATE KEY" | b"RSA PRIVATE KEY" | b"EC PRIVATE KEY"),
        }
    }
}

/// Removes NULs, and blanks out comment lines so that line numbers stay the same.
fn plain(bytes: &[u8]) -> Vec<u8> {
    let mut text: Vec<u8> = bytes.iter().copied().filter(|b| *b != 0).collect();
    for line in text.split_mut(|b| matches!(b, b'\r' | b'\n')) {
        if line.iter().find(|b| b.is_ascii_graphic()) == Some(&b'#') {
            line.fill(b' ');
        }
    }
    text
}

/// `-----BEGIN …-----` or `-----END …-----`.
struct Marker<'a> {
    begins: bool,
    label: &'a [u8],
    /// The offset of the last dash before BEGIN or END.
    at: usize,
    /// The offset of the end of the label.
    behind: usize,
}

fn markers(text: &[u8]) -> impl Iterator<Item = Marker<'_>> {
    let dashes = text.iter().enumerate().filter(|(_, b)| **b == b'-');
    dashes.filter_map(move |(at, _)| {
        let word = text.get(at + 1..)?;
        let (begins, rest) = match word.strip_prefix(b"BEGIN ") {
            Some(rest) => (true, rest),
            None => (false, word.strip_prefix(b"END ")?),
        };
        let mut parts = rest.split(|b| matches!(b, b'-' | b'\r' | b'\n'));
        let label = parts.next().unwrap_or_default();
        Some(Marker { begins, label: label.trim_ascii(), at, behind: text.len() - rest.len() + label.len() })
    })
}

/// Decodes the blocks of this kind and converts them with `read`, up to the first error.
fn blocks<T>(text: &[u8], kind: BlockKind, read: impl Fn(Vec<u8>) -> Option<T>) -> (Vec<T>, Option<PemError>) {
    let mut found = Vec::new();
    let mut markers = markers(text).peekable();
    while let Some(begin) = markers.next() {
        if !begin.begins || !kind.has_label(begin.label) {
            continue;
        }
        let what = kind.name();
        let line = || line_of(text, begin.at);
        let Some(end) = markers.next_if(|m| !m.begins) else {
            return (found, Some(PemError::Open { line: line(), what }));
        };
        let one = match decoded(text, begin.behind, end.at, what) {
            Ok(der) => der.and_then(&read),
            Err(fault) => return (found, Some(fault)),
        };
        match one {
            Some(one) => found.push(one),
            None => return (found, Some(PemError::Damaged { line: line(), what })),
        }
    }
    (found, None)
}

/// Decodes the DER value between two markers. Returns `None` if it is incomplete.
fn decoded(text: &[u8], from: usize, to: usize, what: &'static str) -> Result<Option<Vec<u8>>, PemError> {
    let is_dash = |b: &&u8| **b == b'-';
    let between = text.get(from..to).unwrap_or_default();
    let from = from + between.iter().take_while(is_dash).count();
    let to = to - between.iter().rev().take_while(is_dash).count();
    let body = text.get(from..to).unwrap_or_default();
    // OpenSSL writes this header (RFC 1421 section 4.6.1.1) for a password-protected key.
    if body.trim_ascii_start().starts_with(b"Proc-Type:") {
        return Err(PemError::Encrypted);
    }
    // Label every block as a private key, because rustls decodes those in constant time.
    let begin = "-----BEGIN PRIVATE KEY-----\n";
    let end = "\n-----END PRIVATE KEY-----";
    let one = [begin.as_bytes(), body, end.as_bytes()].concat();
    if let Ok((_, mut der)) = <(SectionKind, Vec<u8>)>::from_pem_slice(&one) {
        let first = first_value(&der);
        der.truncate(first.unwrap_or_default());
        return Ok(first.map(|_| der));
    }
    let is_base64 = |b: &u8| b.is_ascii_alphanumeric() || b.is_ascii_whitespace() || matches!(b, b'+' | b'/' | b'=');
    match body.iter().position(|b| !is_base64(b)) {
        Some(n) => Err(PemError::Foreign { line: line_of(text, from + n), what }),
        None => Ok(None),
    }
}

/// Returns the length in bytes of the leading DER SEQUENCE, including its header. Returns `None` if
/// there is none or it is truncated.
fn first_value(bytes: &[u8]) -> Option<usize> {
    let (head, rest) = bytes.split_first_chunk::<2>()?;
    let (header, length) = match *head {
        [0x30, length @ 0..=0x7f] => (2, usize::from(length)),
        [0x30, long @ 0x81..=0x84] => {
            let size = rest.get(..usize::from(long & 0x7f))?;
            let length = size.iter().fold(0, |n, b| (n << 8) | usize::from(*b));
            (2 + size.len(), length)
        }
        _ => return None,
    };
    header.checked_add(length).filter(|n| *n <= bytes.len())
}

/// Whether the input is exactly one DER SEQUENCE.
fn is_der(bytes: &[u8]) -> bool {
    first_value(bytes) == Some(bytes.len())
}

/// Whether the input looks like PKCS #12: a SEQUENCE, perhaps of indefinite length, that begins
/// with version 3 and another SEQUENCE (RFC 7292 section 4).
fn is_pkcs12(bytes: &[u8]) -> bool {
    let head = bytes.get(..10).unwrap_or_default();
    head.starts_with(&[0x30]) && head.windows(4).any(|w| w == [2, 1, 3, 0x30])
}

/// Returns the line number of offset `at`, counted from 1. A line ends with CR, LF or CRLF.
fn line_of(text: &[u8], at: usize) -> usize {
    let ends = text.iter().take(at).enumerate().filter(|(n, b)| match **b {
        b'\n' => true,
        b'\r' => text.get(n + 1) != Some(&b'\n'),
        _ => false,
    });
    ends.count() + 1
}

/// Builds the error for a missing block, with a description of what the input contains instead.
fn missing(kind: BlockKind, bytes: &[u8], text: &[u8]) -> PemError {
    let first = markers(text).find(|m| m.begins).map(|m| m.label);
    let found = if text.trim_ascii().is_empty() {
        "it is empty".to_owned()
    } else if is_pkcs12(bytes) {
        "it is PKCS #12, and `openssl pkcs12 -in FILE -nodes -out NEW` writes PEM".to_owned()
    } else {
        match (kind, first) {
            (BlockKind::Key, Some(b"ENCRYPTED PRIVATE KEY")) => return PemError::Encrypted,
            (_, Some(b"PKCS7")) => {
                "it is PKCS #7, and `openssl pkcs7 -print_certs -in FILE -out NEW` writes PEM".to_owned()
            }
            (_, Some(label)) => {
                let label = sanitize(label, MAX_LABEL_BYTES);
                format!("it begins with a {label}; is it the right file?")
            }
            (_, None) => "it is neither PEM nor DER of one".to_owned(),
        }
    };
    let what = kind.name();
    PemError::Missing { what, found }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
