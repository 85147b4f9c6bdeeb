//! Blocks of a key file that lost their line ends, as happens in a form field or a shell variable.
use super::KeyBlock;
use crate::openpgp::is_key_data;
use data_encoding::BASE64_NOPAD;
use memchr::memmem;
use zeroize::Zeroizing;

/// Characters at the end of the armor headers that may look like base64.
const MAX_HEADER_CHARS: usize = 256;

/// Returns the blocks for which `line` has both the `begin` and the `end` mark.
pub(super) fn blocks(mut line: &[u8], begin: &str, end: &str) -> Vec<KeyBlock> {
    let mut blocks = Vec::new();
    while let Some((_, rest)) = split_once(line, begin)
        && let Some((text, rest)) = split_once(rest, end)
    {
        let packets = decode(text);
        blocks.push(KeyBlock { is_intact: packets.is_some(), bytes: packets.unwrap_or_default() });
        line = rest;
    }
    blocks
}

fn split_once<'a>(text: &'a [u8], mark: &str) -> Option<(&'a [u8], &'a [u8])> {
    let at = memmem::find(text, mark.as_bytes())?;
    Some((&text[..at], &text[at + mark.len()..]))
}

fn decode(mut text: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    let mut compact = Zeroizing::new(Vec::with_capacity(text.len()));
    while let Some(byte) = text.split_off_first() {
        match (*byte, text) {
            // A line end that is written as in JSON.
            (b'\\', [b'n' | b'r', rest @ ..]) => text = rest,
            (byte, _) if byte.is_ascii_whitespace() || byte == b'>' => {}
            (byte, _) => compact.push(byte),
        }
    }
    let mut data = match compact.as_slice() {
        [without_checksum @ .., b'=', _, _, _, _] => without_checksum,
        all => all,
    };
    while let [unpadded @ .., b'='] = data {
        data = unpadded;
    }
    let is_base64 = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(*byte, b'+' | b'/');
    let data = data.rsplit(|byte| !is_base64(byte)).next()?;
    // No empty line ends the headers any more, so the data begins where whole packets do.
    (0..data.len().min(MAX_HEADER_CHARS))
        .filter_map(|start| BASE64_NOPAD.decode(&data[start..]).ok().map(Zeroizing::new))
        .find(|packets| is_key_data(packets))
}
