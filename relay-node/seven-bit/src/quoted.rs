//! Quoted-printable (RFC 2045 section 6.7): for octets as they are, and for a text that claims to
//! be it already.
use std::mem;

/// Octets of an encoded line, the `=` of a soft line break included.
const LINE: usize = 76;

/// A line that is being written.
#[derive(Debug)]
struct Row {
    column: usize,
    width: usize,
}

impl Row {
    /// Begins another line if there is no room for so many octets and a soft line break.
    fn make_room(&mut self, octets: usize, out: &mut Vec<u8>) -> bool {
        let full = self.column + octets >= self.width;
        if full {
            out.extend_from_slice(b"=\r\n");
            self.column = 0;
        }
        full
    }

    fn plain(&mut self, octet: u8, out: &mut Vec<u8>) {
        if self.make_room(1, out) && octet == b'-' {
            // Our own line break must not make a delimiter out of what was none.
            return self.escaped(octet, out);
        }
        out.push(octet);
        self.column += 1;
    }

    fn escaped(&mut self, octet: u8, out: &mut Vec<u8>) {
        self.make_room(3, out);
        let digit = |n: u8| if n < 10 { b'0' + n } else { b'A' + n - 10 };
        out.extend_from_slice(&[b'=', digit(octet >> 4), digit(octet & 15)]);
        self.column += 3;
    }

    fn end(&mut self, out: &mut Vec<u8>) {
        out.extend_from_slice(b"\r\n");
        self.column = 0;
    }
}

/// Encodes octets.
#[derive(Debug)]
pub(crate) struct Quoted {
    row: Row,
    /// At the end of a line it has to be escaped.
    space: Option<u8>,
}

impl Quoted {
    pub(crate) fn new() -> Self {
        let row = Row {
            column: 0,
            width: LINE,
        };
        Self { row, space: None }
    }

    pub(crate) fn octets(&mut self, octets: &[u8], out: &mut Vec<u8>) {
        for octet in octets {
            if let Some(space) = self.space.take() {
                self.row.plain(space, out);
            }
            match octet {
                b' ' | b'\t' => self.space = Some(*octet),
                b'=' | ..=b' ' | 0x7f.. => self.row.escaped(*octet, out),
                _ => self.row.plain(*octet, out),
            }
        }
    }

    pub(crate) fn line_end(&mut self, out: &mut Vec<u8>) {
        self.finish(out);
        self.row.end(out);
    }

    /// No more comes in this line.
    pub(crate) fn finish(&mut self, out: &mut Vec<u8>) {
        if let Some(space) = self.space.take() {
            self.row.escaped(space, out);
        }
    }
}

/// Line ends are told apart from their octets: a CR or LF that comes with others ends no line.
fn is_text(octet: u8) -> bool {
    octet.is_ascii() && !matches!(octet, b'\r' | b'\n' | 0)
}

/// Makes a text that claims to be quoted-printable fit: its 8-bit octets are escaped, its long
/// lines get soft line breaks.
#[derive(Debug)]
pub(crate) struct Mender {
    row: Row,
    /// An `=` whose next octet is not known yet.
    equals: bool,
    /// Octets that belong to the `=` before them.
    bound: u8,
}

impl Mender {
    pub(crate) fn new() -> Self {
        Self::with_width(LINE)
    }

    pub(crate) fn with_width(width: usize) -> Self {
        let row = Row { column: 0, width };
        Self {
            row,
            equals: false,
            bound: 0,
        }
    }

    pub(crate) fn octets(&mut self, octets: &[u8], out: &mut Vec<u8>) {
        for octet in octets {
            if mem::take(&mut self.equals) {
                if is_text(*octet) {
                    self.row.make_room(3, out);
                    out.push(b'=');
                    self.row.column += 1;
                    self.bound = 2;
                } else {
                    // It was a sign of the text: readers would take it for the beginning of ours.
                    self.row.escaped(b'=', out);
                }
            }
            if *octet == b'=' {
                self.equals = true;
            } else if !is_text(*octet) {
                self.row.escaped(*octet, out);
            } else if self.bound > 0 {
                out.push(*octet);
                self.row.column += 1;
            } else {
                self.row.plain(*octet, out);
            }
            self.bound = self.bound.saturating_sub(1);
        }
    }

    pub(crate) fn line_end(&mut self, out: &mut Vec<u8>) {
        self.finish(out);
        self.bound = 0;
        self.row.end(out);
    }

    /// No more comes in this line.
    pub(crate) fn finish(&mut self, out: &mut Vec<u8>) {
        if mem::take(&mut self.equals) {
            out.push(b'=');
            self.row.column += 1;
        }
    }
}
