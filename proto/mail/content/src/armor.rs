//! Blocks between lines such as `-----BEGIN PGP MESSAGE-----` in a text.
//!
//! Mail is searched for these lines here, for OpenPGP and for PEM alike. rPGP writes armor.
mod one_line;

use crate::base64;
use data_encoding::BASE64_NOPAD;
use pgp::{armor::BlockType, ser::Serialize};
use std::io::{self, Write};
use zeroize::Zeroizing;

pub(crate) const SIGNED_MESSAGE: &str = "PGP SIGNED MESSAGE";
pub(crate) const SIGNATURE: &str = "PGP SIGNATURE";
pub(crate) const MESSAGE: &str = "PGP MESSAGE";
pub(crate) const PUBLIC_KEY: &str = "PGP PUBLIC KEY BLOCK";
pub(crate) const PRIVATE_KEY: &str = "PGP PRIVATE KEY BLOCK";
pub(crate) const PRIVACY_ENHANCED: &str = "PRIVACY-ENHANCED MESSAGE";

/// Lines without their ends.
pub(crate) fn lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    let text = text.strip_suffix(b"\n").unwrap_or(text);
    text.split(|b| *b == b'\n').map(|line| line.strip_suffix(b"\r").unwrap_or(line))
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
    [SIGNED_MESSAGE, MESSAGE, PRIVACY_ENHANCED].into_iter().find(|label| is_mark(line, "BEGIN", label))
}

/// Decodes all blocks with this label (RFC 9580 section 6.2). The checksum is ignored, as section
/// 6.1 demands.
pub(crate) fn decode(text: &[u8], label: &str) -> Option<Vec<Vec<u8>>> {
    let mut blocks = Vec::new();
    let mut lines = lines(text);
    while lines.any(|line| is_mark(line, "BEGIN", label)) {
        let mut data = Vec::new();
        read_block(&mut lines, label, &mut data)?;
        blocks.push(base64::decode(&data)?);
    }
    Some(blocks)
}

/// Whether a file begins with a packet header instead of text (RFC 9580 section 4.2).
pub(crate) fn is_binary(file: &[u8]) -> bool {
    file.first().is_some_and(|first| first & 0x80 != 0)
}

/// The packets of one block of a key file.
pub(crate) struct KeyBlock {
    /// Of a damaged block, the bytes before the damage.
    pub(crate) bytes: Zeroizing<Vec<u8>>,
    pub(crate) is_intact: bool,
}

/// The blocks of a key file, armored or not. All copies are wiped, since they may hold secrets.
///
/// A block that was pasted or appended may be indented or quoted, have a byte order mark, or lack
/// its empty line or all line ends. It must not be missed, because it may be a revocation.
pub(crate) fn key_blocks(file: &[u8], label: &str) -> Vec<KeyBlock> {
    if is_binary(file) {
        let bytes = Zeroizing::new(file.to_vec());
        return vec![KeyBlock { bytes, is_intact: true }];
    }
    let [begin, end] = ["BEGIN", "END"].map(|word| format!("-----{word} {label}-----"));
    let long_lines = lines(file).filter(|line| line.len() > begin.len() + end.len());
    let mut blocks: Vec<_> = long_lines.flat_map(|line| one_line::blocks(line, &begin, &end)).collect();
    let lines = lines(file).map(|line| {
        let line = line.strip_prefix(b"\xef\xbb\xbf").unwrap_or(line);
        let is_margin = |byte: &&u8| byte.is_ascii_whitespace() || **byte == b'>';
        let line = &line[line.iter().take_while(is_margin).count()..];
        // gpg puts a colon before the first line of the revocation certificate that it saves.
        line.strip_prefix(b":").filter(|rest| rest.starts_with(b"-----")).unwrap_or(line)
    });
    // Published keys also have armor headers below the empty line. Base64 has no colon.
    let mut lines = lines.filter(|line| !line.contains(&b':')).peekable();
    // A buffer that grows would leave copies behind.
    let mut data = Zeroizing::new(Vec::with_capacity(file.len()));
    while lines.any(|line| is_mark(line, "BEGIN", label)) {
        data.clear();
        let mut is_in_headers = true;
        while let Some(line) = lines.next_if(|line| !is_boundary(line)) {
            if is_in_headers && ends_headers(line) {
                is_in_headers = false;
                data.clear();
            } else if !is_checksum(line) {
                data.extend(line.iter().filter(|byte| !byte.is_ascii_whitespace()));
            }
        }
        let has_end = lines.next_if(|line| is_mark(line, "END", label)).is_some();
        while data.pop_if(|byte| *byte == b'=').is_some() {}
        let decoded = BASE64_NOPAD.decode(&data).ok();
        let is_intact = has_end && !data.is_empty() && decoded.is_some();
        let bytes = Zeroizing::new(decoded.unwrap_or_else(|| decode_start(&data)));
        blocks.push(KeyBlock { bytes, is_intact });
    }
    blocks
}

/// Decodes base64 up to the first group of four characters that is not valid.
fn decode_start(data: &[u8]) -> Vec<u8> {
    let is_base64 = |byte: &&u8| byte.is_ascii_alphanumeric() || matches!(**byte, b'+' | b'/');
    let valid = data.iter().take_while(is_base64).count();
    BASE64_NOPAD.decode(&data[..valid - valid % 4]).unwrap_or_default()
}

fn is_boundary(line: &[u8]) -> bool {
    line.starts_with(b"-----BEGIN ") || line.starts_with(b"-----END ")
}

/// The armor headers end with an empty line. Some mail programs put a no-break space there.
pub(crate) fn ends_headers(line: &[u8]) -> bool {
    matches!(line.trim_ascii(), b"" | b"\xc2\xa0" | b"\xa0")
}

fn is_checksum(line: &[u8]) -> bool {
    line.starts_with(b"=") && line.trim_ascii_end().len() == 5
}

/// Appends the base64 text of a block whose first line has been read.
fn read_block<'a>(lines: &mut impl Iterator<Item = &'a [u8]>, label: &str, data: &mut Vec<u8>) -> Option<()> {
    lines.find(|line| ends_headers(line))?;
    loop {
        let line = lines.next()?;
        if is_mark(line, "END", label) {
            return Some(());
        }
        if !is_checksum(line) {
            data.extend_from_slice(line);
        }
    }
}

/// Appends `packets` as a block with CRLF line ends. It has the checksum, without which GnuPG 2.2
/// may miss the end of the data.
pub(crate) fn encode(packets: &impl Serialize, block: BlockType, out: &mut Vec<u8>) -> Option<()> {
    pgp::armor::write(packets, block, &mut CrlfWriter(out), None, true).ok()
}

/// Packets that are serialized already.
pub(crate) struct Serialized<'a>(pub(crate) &'a [u8]);

impl Serialize for Serialized<'_> {
    fn to_writer<W: Write>(&self, writer: &mut W) -> pgp::errors::Result<()> {
        Ok(writer.write_all(self.0)?)
    }

    fn write_len(&self) -> usize {
        self.0.len()
    }
}

/// Turns the LF that rPGP writes into CRLF.
struct CrlfWriter<'a>(&'a mut Vec<u8>);

impl Write for CrlfWriter<'_> {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        let mut from = 0;
        for at in memchr::memchr_iter(b'\n', text) {
            self.0.extend_from_slice(&text[from..at]);
            self.0.push(b'\r');
            from = at;
        }
        self.0.extend_from_slice(&text[from..]);
        Ok(text.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
