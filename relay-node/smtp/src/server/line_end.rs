//! What ends the lines of a session.

/// RFC 5321 section 2.3.8 knows CRLF only, but some devices and scripts end all lines with LF
/// alone. One of them holds for a whole session. With both a message could end where its sender did
/// not end it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LineEnd {
    CrLf,
    Lf,
}

impl LineEnd {
    /// What ends `line`, whose last octet is LF.
    pub(super) fn of(line: &[u8]) -> Self {
        if line.ends_with(b"\r\n") {
            LineEnd::CrLf
        } else {
            LineEnd::Lf
        }
    }

    /// `line` without its end. `None` if it ends otherwise, or has a CR elsewhere.
    pub(super) fn strip(self, line: &[u8]) -> Option<&[u8]> {
        let text = match self {
            LineEnd::CrLf => line.strip_suffix(b"\r\n"),
            LineEnd::Lf => line.strip_suffix(b"\n"),
        };
        text.filter(|text| !text.contains(&b'\r'))
    }
}
