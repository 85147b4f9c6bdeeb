//! The line ending that a session uses.

/// A line ending. RFC 5321 section 2.3.8 allows only CRLF, but some devices and scripts end all
/// lines with a bare LF. A session uses one kind throughout: accepting both could end a message
/// where its sender did not intend it (SMTP smuggling).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LineEnd {
    CrLf,
    Lf,
}

impl LineEnd {
    /// Returns the line ending of `line`, whose last byte must be LF.
    pub(super) fn of(line: &[u8]) -> Self {
        if line.ends_with(b"\r\n") { LineEnd::CrLf } else { LineEnd::Lf }
    }

    /// Returns `line` without this line ending, or `None` if it has a different ending or contains
    /// another CR.
    pub(super) fn strip(self, line: &[u8]) -> Option<&[u8]> {
        let text = match self {
            LineEnd::CrLf => line.strip_suffix(b"\r\n"),
            LineEnd::Lf => line.strip_suffix(b"\n"),
        };
        text.filter(|text| !text.contains(&b'\r'))
    }
}
