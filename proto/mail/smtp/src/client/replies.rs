//! A parser for the replies of an untrusted SMTP server.
use bytes::BytesMut;
use sealane_types::{EnhancedStatus, Reply, sanitize};

/// The maximum length of a reply line, in bytes.
const MAX_LINE_BYTES: usize = 4096;
/// The maximum number of lines in a reply.
const MAX_LINES: usize = 128;

/// An error for input that is not a valid SMTP reply, with the reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct MalformedReply(pub(super) &'static str);

#[derive(Debug, Default)]
pub(super) struct ReplyReader {
    pub(super) input: BytesMut,
    lines: Vec<String>,
}

impl ReplyReader {
    /// Returns the next complete reply, or `None` if more input is needed.
    ///
    /// All lines of a reply should have the same code (RFC 5321 section 4.2.1). If they differ, the
    /// last one counts: a server may begin a 220 greeting and end it with a rejection.
    pub(super) fn next(&mut self) -> Result<Option<Reply>, MalformedReply> {
        loop {
            let Some(end) = memchr::memchr(b'\n', &self.input) else {
                return if self.input.len() > MAX_LINE_BYTES {
                    Err(MalformedReply("reply line too long"))
                } else {
                    Ok(None)
                };
            };
            if end > MAX_LINE_BYTES || self.lines.len() >= MAX_LINES {
                return Err(MalformedReply("reply too long"));
            }
            let mut line = self.input.split_to(end + 1);
            if line.starts_with(b"250") {
                // A tab may separate the parameters of an EHLO keyword. Turn it into a space before
                // `sanitize` replaces it as a control character.
                let tabs = line.iter_mut().skip(4).filter(|byte| **byte == b'\t');
                tabs.for_each(|tab| *tab = b' ');
            }
            let line = line.strip_suffix(b"\n").unwrap_or(&line);
            let line = line.strip_suffix(b"\r").unwrap_or(line);
            let (code, rest) = line.split_at_checked(3).ok_or(MalformedReply("reply without code"))?;
            let code: u16 = std::str::from_utf8(code)
                .ok()
                .and_then(|c| c.parse().ok())
                .ok_or(MalformedReply("reply without code"))?;
            if !(200..600).contains(&code) {
                return Err(MalformedReply("reply code out of range"));
            }
            let last = match rest.first() {
                None | Some(b' ') => true,
                Some(b'-') => false,
                Some(_) => return Err(MalformedReply("malformed reply line")),
            };
            self.lines.push(sanitize(rest.get(1..).unwrap_or_default(), 512));
            if last {
                return Ok(Some(finish(code, &std::mem::take(&mut self.lines))));
            }
        }
    }
}

/// The maximum length of the text that is kept of a reply other than 250, in bytes.
const MAX_TEXT_BYTES: usize = 1024;

fn finish(code: u16, lines: &[String]) -> Reply {
    let status = |line: &str| {
        let first = line.split(' ').next()?.parse::<EnhancedStatus>().ok()?;
        (u16::from(first.0) == code / 100).then_some(first)
    };
    let enhanced = lines.iter().rev().find_map(|l| status(l));
    let text: Vec<&str> = lines
        .iter()
        .map(|l| match status(l) {
            // Strip only the reply's own enhanced status code. A different one stays in the text.
            Some(s) if Some(s) == enhanced => l.split_once(' ').map_or("", |(_, rest)| rest),
            _ => l.as_str(),
        })
        .collect();
    let mut text = text.join("\n");
    // The lines of a 250 reply to EHLO must stay intact. Other replies are truncated, because a
    // rejection is stored once per recipient.
    if code != 250 && text.len() > MAX_TEXT_BYTES {
        text = sanitize(text.replace('\n', " ").as_bytes(), MAX_TEXT_BYTES);
    }
    Reply { code, enhanced, text }
}
