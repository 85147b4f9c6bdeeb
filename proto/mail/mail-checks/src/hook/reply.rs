//! The SMTP replies that milters and policy services write.
use super::MAX_TEXT_BYTES;
use sealane_types::{EnhancedStatus, Reply, sanitize};

/// The maximum number of lines of a hook's reply that the SMTP client gets.
const MAX_REPLY_LINES: usize = 10;

/// Parses a reply such as `550-5.7.1 One\r\n550 5.7.1 Two`. The first line gives the codes.
pub(super) fn parse(text: &[u8]) -> Option<Reply> {
    let digits @ [class @ (b'4' | b'5'), b'0'..=b'5', b'0'..=b'9'] = text.first_chunk()? else {
        return None;
    };
    let class = class - b'0';
    let digits = str::from_utf8(digits).ok()?;
    let mut status = None;
    let mut lines = Vec::new();
    for line in text.trim_ascii().split(|b| *b == b'\n').take(MAX_REPLY_LINES) {
        let line = sanitize(line.trim_ascii(), MAX_TEXT_BYTES);
        let line = line.strip_prefix(digits).unwrap_or(&line);
        let mut line = line.strip_prefix([' ', '-']).unwrap_or(line);
        let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
        if let Ok(enhanced) = word.parse::<EnhancedStatus>() {
            status.get_or_insert(enhanced);
            line = rest;
        }
        lines.push(line.to_owned());
    }
    let code = match digits.parse().ok()? {
        // 421 would announce that we close the connection (RFC 5321 section 3.8).
        421 => 451,
        code => code,
    };
    let EnhancedStatus(_, subject, detail) = status.unwrap_or(EnhancedStatus(class, 7, 1));
    Some(Reply::new(code, (class, subject, detail), lines.join("\n")))
}
