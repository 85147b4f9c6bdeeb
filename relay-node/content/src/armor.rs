//! Blocks between lines such as `-----BEGIN PGP MESSAGE-----` in a text.
use crate::base64;

pub(crate) const SIGNED_MESSAGE: &str = "PGP SIGNED MESSAGE";
pub(crate) const SIGNATURE: &str = "PGP SIGNATURE";
pub(crate) const MESSAGE: &str = "PGP MESSAGE";
pub(crate) const PUBLIC_KEY: &str = "PGP PUBLIC KEY BLOCK";
pub(crate) const PRIVATE_KEY: &str = "PGP PRIVATE KEY BLOCK";
pub(crate) const PRIVACY_ENHANCED: &str = "PRIVACY-ENHANCED MESSAGE";

/// Lines without their ends.
pub(crate) fn lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    let text = text.strip_suffix(b"\n").unwrap_or(text);
    text.split(|b| *b == b'\n')
        .map(|line| line.strip_suffix(b"\r").unwrap_or(line))
}

/// Whether a line begins or ends a block with this label.
pub(crate) fn is_mark(line: &[u8], word: &str, label: &str) -> bool {
    line.trim_ascii_end()
        .strip_prefix(b"-----")
        .and_then(|line| line.strip_prefix(word.as_bytes()))
        .and_then(|line| line.strip_prefix(b" "))
        .and_then(|line| line.strip_suffix(b"-----"))
        == Some(label.as_bytes())
}

/// The label of the block that a line begins.
pub(crate) fn begins(line: &[u8]) -> Option<&'static str> {
    if !line.starts_with(b"-----BEGIN ") {
        return None;
    }
    [SIGNED_MESSAGE, MESSAGE, PRIVACY_ENHANCED]
        .into_iter()
        .find(|label| is_mark(line, "BEGIN", label))
}

/// The octets of all blocks with this label (RFC 9580 section 6.2). The checksum says nothing that
/// matters here.
pub(crate) fn decode(text: &[u8], label: &str) -> Option<Vec<Vec<u8>>> {
    let mut blocks = Vec::new();
    let mut lines = lines(text);
    while lines.any(|line| is_mark(line, "BEGIN", label)) {
        // Fields of the block end with an empty line.
        lines.find(|line| line.trim_ascii().is_empty())?;
        let mut data = Vec::new();
        loop {
            let line = lines.next()?;
            if is_mark(line, "END", label) {
                break;
            }
            let is_checksum = line.starts_with(b"=") && line.trim_ascii_end().len() == 5;
            if !is_checksum {
                data.extend_from_slice(line);
            }
        }
        blocks.push(base64::decode(&data)?);
    }
    Some(blocks)
}
