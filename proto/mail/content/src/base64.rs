//! Base64 as it is used in mail.
use data_encoding::BASE64_NOPAD;

/// Decodes base64 and skips white space. Any other character outside the alphabet is refused,
/// because programs differ in what they skip and would show different content.
pub(crate) fn decode(text: &[u8]) -> Option<Vec<u8>> {
    let mut clean = Vec::with_capacity(text.len());
    let is_blank = |b: u8| matches!(b, b'\r' | b'\n' | b' ' | b'\t');
    clean.extend(text.iter().copied().filter(|b| !is_blank(*b)));
    let padding = clean.iter().rev().take_while(|b| **b == b'=').count();
    if padding > 2 || (padding > 0 && !clean.len().is_multiple_of(4)) {
        return None;
    }
    clean.truncate(clean.len() - padding);
    BASE64_NOPAD.decode(&clean).ok()
}

#[cfg(test)]
mod tests {
    use super::decode;

    #[test]
    fn folded_text_is_read_and_foreign_characters_are_not() {
        assert_eq!(decode(b"YW\r\n Jj\r\n"), Some(b"abc".to_vec()));
        assert_eq!(decode(b"YQ=="), Some(b"a".to_vec()));
        assert_eq!(decode(b"YQ"), Some(b"a".to_vec()));
        for bad in [&b"YQ=b"[..], b"Y!Q=", b"YQ===", b"YQ=", b"A"] {
            assert_eq!(decode(bad), None, "{}", bad.escape_ascii());
        }
    }
}
