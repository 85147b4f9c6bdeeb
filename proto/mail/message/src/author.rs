//! Writes a field such as From anew, with the display name of an old value.
use crate::decode_field_text;
use data_encoding::BASE64;
use sealane_types::displayable;

/// `@`, and the characters that look like it.
pub const AT_SIGNS: [char; 3] = ['@', '\u{ff20}', '\u{fe6b}'];
/// Maximum number of characters of a display name that we write.
const MAX_NAME_CHARS: usize = 200;
/// The number of characters in an encoded-word. At four bytes each, they fit into 75 (RFC 2047 section 2).
const WORD_CHARS: usize = 11;

/// Returns the decoded text before the angle brackets of a value. Without them, it is the comment after a single word,
/// as in `root (Cron Daemon)`, or else the whole text.
pub fn display_name(value: &str) -> String {
    let value = decode_field_text(value.as_bytes());
    let comment = || {
        let (word, rest) = value.split_once('(')?;
        Some(rest.rsplit_once(')')?.0).filter(|_| !word.trim().contains(' '))
    };
    let name = value.rsplit_once('<').map(|(name, _)| name).or_else(comment).unwrap_or(&value).trim();
    let unquoted = name.strip_prefix('"').and_then(|name| name.strip_suffix('"'));
    unquoted.unwrap_or(name).replace("\\\"", "\"")
}

/// Returns the field `name` with these addresses. A display name that could be shown as an address is left out.
pub fn field(name: &str, display_name: &str, addresses: &[&str]) -> String {
    let characters: Vec<char> = displayable(display_name).trim().chars().take(MAX_NAME_CHARS).collect();
    let shown = String::from_iter(&characters);
    let phrase = if shown.is_empty() || shown.contains(AT_SIGNS) || shown.contains("=?") {
        String::new()
    } else if shown.is_ascii() {
        format!("\"{}\" ", shown.replace('\\', "\\\\").replace('"', "\\\""))
    } else {
        let mut words = String::new();
        for word in characters.chunks(WORD_CHARS) {
            let encoded = BASE64.encode(String::from_iter(word).as_bytes());
            words.extend(["=?UTF-8?B?", &encoded, "?=\r\n "]);
        }
        words
    };
    format!("{name}: {phrase}<{}>\r\n", addresses.join(">,\r\n <"))
}
