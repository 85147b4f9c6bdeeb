//! Reads the message. That ends before the service is called, because cron keeps the pipe open while its job runs.
use crate::failure::{Exit, Failure};
use std::io::BufRead;

/// Where the message ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    /// At a line that has only a dot, or else at the end of the input.
    LoneDot,
    EndOfFile,
}

pub(super) fn read(input: impl BufRead, end: End, max_bytes: u64) -> Result<Vec<u8>, Failure> {
    let mut input = input.take(max_bytes + 1);
    let mut message = Vec::new();
    loop {
        let start = message.len();
        let read = input.read_until(b'\n', &mut message);
        read.map_err(|error| Exit::IoErr.because(format!("standard input: {error}")))?;
        if input.limit() == 0 {
            return Err(Exit::DataErr.because(format!("the message is larger than {max_bytes} bytes")));
        }
        let line = &message[start..];
        if line.is_empty() || (end == End::LoneDot && matches!(line, b".\n" | b".\r\n" | b".")) {
            message.truncate(start);
            return Ok(message);
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_lone_dot_ends_the_message_only_without_i() {
        let text: &[u8] = b"a\n..\n. \n.\r\nb";
        assert_eq!(read(text, End::LoneDot, 99).unwrap(), b"a\n..\n. \n");
        assert_eq!(read(text, End::EndOfFile, 99).unwrap(), text);
    }

    #[test]
    fn a_message_beyond_the_limit_is_refused_and_not_cut() {
        assert!(read(&b"abc\n"[..], End::EndOfFile, 4).is_ok());
        let failure = read(&b"abc\nd"[..], End::EndOfFile, 4).unwrap_err();
        assert_eq!(failure.exit, Exit::DataErr);
    }
}
