//! `queue headers` and `queue body`, which print the content of a queued message.
use crate::{Connection, connect::call_error};
use anyhow::Context;
use clap::Args;
use sealane_wire::v1::{self, read_message_request::Part};
use std::{
    fmt::Write as _,
    io::{ErrorKind, IsTerminal, Write as _},
};

#[derive(Args, Debug)]
pub(crate) struct ContentArgs {
    /// A queue id from `queue list`.
    id: String,
    /// Print the bytes unchanged, even on a terminal, where control characters are otherwise
    /// escaped. Output to files and pipes is never escaped.
    #[arg(long)]
    raw: bool,
}

pub(super) async fn run(args: ContentArgs, part: Part, connection: &Connection) -> anyhow::Result<()> {
    let request = v1::ReadMessageRequest { id: args.id, part: part.into() };
    let cluster = connection.cluster().await?;
    let mut chunks = cluster.read_message(&request).await.map_err(call_error)?;
    let mut out = std::io::stdout();
    let mut visible = (!args.raw && out.is_terminal()).then(TerminalEscaper::default);
    let mut write = |bytes: &[u8]| match out.write_all(bytes).and_then(|()| out.flush()) {
        // A closed pipe, as with `head`, is not an error.
        Err(e) if e.kind() == ErrorKind::BrokenPipe => Ok(false),
        done => done.map(|()| true).context("standard output"),
    };
    loop {
        let chunk = chunks.message().await;
        let chunk = chunk.map_err(|s| anyhow::anyhow!("not all of it was read: {}", s.message()))?;
        let Some(chunk) = chunk else { break };
        let goes_on = match &mut visible {
            Some(visible) => write(visible.take(&chunk.data).as_bytes())?,
            None => write(&chunk.data)?,
        };
        if !goes_on {
            return Ok(());
        }
    }
    if let Some(mut visible) = visible {
        write(visible.unfinished_line().as_bytes())?;
    }
    Ok(())
}

/// A streaming filter that escapes bytes so that they cannot control a terminal.
#[derive(Debug, Default)]
struct TerminalEscaper {
    /// The incomplete last line, buffered until its end arrives.
    line: Vec<u8>,
}

impl TerminalEscaper {
    /// Consumes a chunk, and returns the lines that it completes, escaped.
    fn take(&mut self, chunk: &[u8]) -> String {
        let end = chunk.iter().rposition(|b| *b == b'\n').map_or(0, |n| n + 1);
        let (lines, rest) = chunk.split_at(end);
        if lines.is_empty() {
            self.line.extend_from_slice(rest);
            return String::new();
        }
        self.line.extend_from_slice(lines);
        let text = visible(&self.line);
        self.line = rest.to_vec();
        text
    }

    /// Returns the escaped last line, if the message does not end with a newline.
    fn unfinished_line(&mut self) -> String {
        match std::mem::take(&mut self.line) {
            line if line.is_empty() => String::new(),
            line => visible(&line) + "\n",
        }
    }
}

/// Whether a character is invisible or changes the direction of text.
fn is_invisible_or_bidi(c: char) -> bool {
    matches!(c, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}')
}

fn visible(bytes: &[u8]) -> String {
    let mut out = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        let mut all = chunk.valid().chars().peekable();
        while let Some(c) = all.next() {
            match c {
                '\n' | '\t' => out.push(c),
                '\r' if all.peek() == Some(&'\n') => {}
                '\0'..='\x1f' => {
                    out.push('^');
                    out.push(char::from(c as u8 + b'@'));
                }
                '\x7f' => out.push_str("^?"),
                _ if c.is_control() || is_invisible_or_bidi(c) => out.extend(c.escape_unicode()),
                _ => out.push(c),
            }
        }
        for byte in chunk.invalid() {
            let _ = write!(out, "\\x{byte:02x}");
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_and_bidi_characters_are_escaped() {
        for (bytes, text) in [
            (&b"Subject: x\r\n\ttab\n"[..], "Subject: x\n\ttab\n"),
            (b"\x1b]0;title\x07\x1b[2J\n", "^[]0;title^G^[[2J\n"),
            (b"over\rwritten\x7f\x08\n", "over^Mwritten^?^H\n"),
            ("gr\u{fc}n \u{202e}txt.exe\u{9b}2J\n".as_bytes(), "gr\u{fc}n \\u{202e}txt.exe\\u{9b}2J\n"),
            (b"latin \xfc\x9b\n", "latin \\xfc\\x9b\n"),
            (b"no end", "no end\n"),
        ] {
            for size in 1..=bytes.len() {
                let mut v = TerminalEscaper::default();
                let mut shown: String = bytes.chunks(size).map(|p| v.take(p)).collect();
                shown += &v.unfinished_line();
                assert_eq!(shown, text, "in pieces of {size}");
            }
        }
    }
}
