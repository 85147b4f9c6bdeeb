//! The second pass over a message, which rewrites it according to the plan.
use crate::{
    Plan, header, mime_fields,
    parser::{Delimiter, Field, HeaderEnd, HeaderTerminator, Parser, Region, Visitor},
    plan::{Body, ContentType, Part},
    writer::Writer,
};
use std::mem;

/// A streaming converter to 7-bit lines, which follows the plan of a [`crate::Survey`]. The last
/// line of its output may lack a CRLF.
#[derive(Debug)]
pub struct Converter {
    /// `None` if the message needs no conversion.
    conversion: Option<(Parser, State)>,
}

#[derive(Debug)]
struct State {
    parts: std::vec::IntoIter<Part>,
    /// The plan for the current header and its body.
    part: Part,
    /// Whether the current header is a message's rather than a MIME part's. `first` marks the
    /// top-level header.
    message: bool,
    first: bool,
    /// Whether MIME-Version, Content-Type and Content-Transfer-Encoding have been written to the
    /// current header.
    version: bool,
    kind: bool,
    encoding: bool,
    writer: Writer,
}

impl Converter {
    /// Creates a converter, which must be fed the same content as the survey that made `plan`.
    pub fn new(plan: Plan) -> Self {
        let conversion = plan.parts.map(|parts| {
            let mut parts = parts.into_iter();
            let state = State {
                part: parts.next().unwrap_or(Part::KEEP),
                parts,
                message: true,
                first: true,
                version: false,
                kind: false,
                encoding: false,
                writer: Writer::Plain,
            };
            (Parser::new(), state)
        });
        Self { conversion }
    }

    /// Converts the next chunk of the message and appends it to `out`. Some output may be held back
    /// until a later call.
    pub fn push(&mut self, piece: &[u8], out: &mut Vec<u8>) {
        match &mut self.conversion {
            Some((parser, state)) => parser.push(piece, &mut Pass { state, out }),
            None => out.extend_from_slice(piece),
        }
    }

    /// Ends the message and appends the remaining output.
    pub fn finish(&mut self, out: &mut Vec<u8>) {
        if let Some((parser, state)) = &mut self.conversion {
            parser.finish(&mut Pass { state, out });
            state.writer.finish(out);
        }
    }
}

impl State {
    /// Advances to the plan for the next header.
    fn header(&mut self, message: bool) {
        self.part = self.parts.next().unwrap_or(Part::KEEP);
        self.message = message;
        self.first = false;
        self.version = false;
        self.kind = false;
        self.encoding = false;
    }
}

struct Pass<'a> {
    state: &'a mut State,
    out: &'a mut Vec<u8>,
}

impl Pass<'_> {
    fn line(&mut self, line: &str) {
        self.out.extend_from_slice(line.as_bytes());
        self.out.extend_from_slice(b"\r\n");
    }

    fn encoding(&mut self, encoding: &str) {
        if !mem::replace(&mut self.state.encoding, true) {
            self.line(&format!("Content-Transfer-Encoding: {encoding}"));
        }
    }

    fn kind(&mut self) {
        if let ContentType::Add(charset) | ContentType::Replace(charset) = self.state.part.kind
            && !mem::replace(&mut self.state.kind, true)
        {
            let charset = charset.name();
            self.line(&format!("Content-Type: text/plain; charset={charset}"));
        }
    }
}

/// Whether this Content-Transfer-Encoding field must be changed to `7bit` to describe the converted
/// body.
fn needs_7bit_label(field: &Field<'_>, body: Body) -> bool {
    let (_, value) = mime_fields::name_and_value(field.lines);
    match mime_fields::first_word(&mime_fields::unfolded(value)).as_slice() {
        b"8bit" | b"binary" => true,
        // A composite body may have no encoding but 7bit, 8bit or binary (RFC 2045 section 6.4).
        b"7bit" => false,
        _ => body == Body::Parts,
    }
}

impl Visitor for Pass<'_> {
    fn field(&mut self, field: Field<'_>) {
        if field.protection.is_some() {
            return self.out.extend_from_slice(field.lines);
        }
        let part = self.state.part;
        match field.name {
            b"mime-version" => self.state.version = true,
            b"content-transfer-encoding" => {
                if let Some(encoding) = part.body.encoding() {
                    return self.encoding(encoding);
                }
                if needs_7bit_label(&field, part.body) {
                    return self.encoding("7bit");
                }
            }
            b"content-type" if matches!(part.kind, ContentType::Replace(_)) => return self.kind(),
            _ => {}
        }
        header::write(&field, self.out);
    }

    fn header_end(&mut self, header_end: HeaderEnd<'_>) {
        let part = self.state.part;
        if header_end.header_protection.is_none() {
            let encoding = part.body.encoding();
            // Mail clients honour the other MIME fields only if MIME-Version is present (RFC 2045
            // section 4).
            let wanted = self.state.first || self.state.message && encoding.is_some();
            if wanted && !self.state.version {
                self.line("MIME-Version: 1.0");
            }
            self.kind();
            if let Some(encoding) = encoding {
                self.encoding(encoding);
            }
        }
        match header_end.terminator {
            HeaderTerminator::EmptyLine => self.line(""),
            HeaderTerminator::Missing if header_end.header_protection.is_none() => self.line(""),
            HeaderTerminator::Missing | HeaderTerminator::NoBody => {}
        }
        self.state.writer = match part.body {
            Body::Parts if header_end.protection.is_none() => Writer::between_parts(),
            body => Writer::new(body),
        };
        if header_end.region == Region::Message {
            self.state.header(true);
        }
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.state.writer.bytes(bytes, self.out);
    }

    fn line_end(&mut self) {
        self.state.writer.line_end(self.out);
    }

    fn delimiter(&mut self, delimiter: Delimiter<'_>) {
        self.state.writer.finish(self.out);
        if delimiter.after_line_end {
            self.line("");
        }
        header::write_plain(delimiter.line, self.out);
        self.line("");
        if !delimiter.closes {
            return self.state.header(false);
        }
        self.state.writer = match delimiter.protection {
            Some(_) => Writer::Plain,
            None => Writer::between_parts(),
        };
    }
}
