//! The delimiters and parts of a multipart body (RFC 2046 section 5.1.1).
//!
//! As in a header, a line ends at LF, with or without a CR before it. Mail programs read it so, and a
//! bare LF in a BDAT chunk is stored as CRLF. A stricter reader would miss parts that they show.
use memchr::{memchr, memmem};
use std::{iter, ops::Range};

/// What a delimiter line does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Delimiter {
    /// A part follows.
    Opening,
    /// Only the epilogue follows.
    Closing,
}

impl Delimiter {
    /// Recognises a line, with or without its end. White space may follow the boundary, but other
    /// text may not, as in most mail programs.
    pub fn of_line(line: &[u8], boundary: &[u8]) -> Option<Self> {
        match line.strip_prefix(b"--")?.strip_prefix(boundary)?.trim_ascii_end() {
            b"" => Some(Self::Opening),
            b"--" => Some(Self::Closing),
            _ => None,
        }
    }
}

/// Returns the offsets of the lines that begin with `prefix`. The LF is part of the search, so that
/// a prefix that is repeated within a line costs nothing.
pub fn lines_starting_with<'a>(text: &'a [u8], prefix: &str) -> impl Iterator<Item = usize> + use<'a> {
    let first = text.starts_with(prefix.as_bytes()).then_some(0);
    let needle = format!("\n{prefix}");
    let finder = memmem::Finder::new(&needle).into_owned();
    let mut from = 0;
    first.into_iter().chain(iter::from_fn(move || {
        let start = from + finder.find(text.get(from..)?)? + 1;
        from = start + finder.needle().len() - 1;
        Some(start)
    }))
}

/// Returns the delimiter lines of a body, each with its line end, up to the closing one.
pub fn delimiters(body: &[u8], boundary: &str) -> impl Iterator<Item = (Range<usize>, Delimiter)> {
    let mut starts = lines_starting_with(body, &format!("--{boundary}"));
    let mut is_closed = false;
    iter::from_fn(move || {
        while !is_closed {
            let start = starts.next()?;
            let end = memchr(b'\n', &body[start..]).map_or(body.len(), |n| start + n + 1);
            if let Some(kind) = Delimiter::of_line(&body[start..end], boundary.as_bytes()) {
                is_closed = kind == Delimiter::Closing;
                return Some((start..end, kind));
            }
        }
        None
    })
}

/// Returns each part of a body with the delimiter that ends it. That is `None` for the last part of a
/// body that lacks its closing delimiter.
pub fn parts<'a>(body: &'a [u8], boundary: &str) -> impl Iterator<Item = (&'a [u8], Option<Delimiter>)> {
    let mut lines = delimiters(body, boundary);
    let mut previous = lines.next();
    iter::from_fn(move || {
        let (opening, _) = previous.take().filter(|(_, kind)| *kind == Delimiter::Opening)?;
        previous = lines.next();
        let Some((line, kind)) = &previous else {
            return Some((&body[opening.end..], None));
        };
        // The line end before a delimiter belongs to the delimiter.
        let part = &body[opening.end..line.start];
        let content = part.strip_suffix(b"\r\n").or(part.strip_suffix(b"\n"));
        Some((content.unwrap_or(part), Some(*kind)))
    })
}

#[cfg(test)]
mod tests {
    use super::{Delimiter::*, *};

    #[test]
    fn every_line_end_gives_the_same_parts() {
        let body = "front|--b |A: b||x||--bc|--b|--b||last|--b--|--b|behind";
        for end in ["\r\n", "\n"] {
            let body = body.replace('|', end);
            let first = "A: b||x||--bc".replace('|', end);
            let last = format!("{end}last");
            let expected = [(first.as_bytes(), Some(Opening)), (b"", Some(Opening)), (last.as_bytes(), Some(Closing))];
            assert_eq!(parts(body.as_bytes(), "b").collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn a_bare_lf_hides_no_part_and_a_cut_body_keeps_its_last_one() {
        let body = b"front\n--b\n\nhidden\r\n--b\r\ncut --b";
        let expected = [(&b"\nhidden"[..], Some(Opening)), (b"cut --b", None)];
        assert_eq!(parts(body, "b").collect::<Vec<_>>(), expected);
        assert_eq!(parts(body, "other").count(), 0);
    }
}
