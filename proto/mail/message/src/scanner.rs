//! The header of a message that arrives in chunks.
use crate::{Line, MAX_NAME_BYTES};
use memchr::memchr;
use std::mem;

/// What a [`Scanner`] has found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event<'a> {
    /// A field begins. The name is that of [`Field::name`](crate::Field::name): empty if the field
    /// is malformed.
    Name(&'a [u8]),
    /// The next bytes of the current field's value, line ends included.
    Value(&'a [u8]),
    /// The empty line. No event follows.
    End,
}

/// Reads a header as it streams by. It finds the same fields as [`Header`](crate::Header), however
/// the message is cut, and copies only a field name that is split between two chunks.
#[derive(Debug, Default)]
pub struct Scanner {
    position: Position,
    /// The start of a line that cannot be classified yet: at most [`MAX_NAME_BYTES`].
    pending: Vec<u8>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Position {
    #[default]
    FirstLine,
    LineStart,
    Value,
    Body,
}

impl Scanner {
    /// Reads the next chunk, and returns the part of it that belongs to the body.
    pub fn push<'a>(&mut self, mut chunk: &'a [u8], mut visit: impl FnMut(Event<'_>)) -> &'a [u8] {
        while !chunk.is_empty() {
            let consumed = match self.position {
                Position::Body => break,
                Position::FirstLine | Position::LineStart => self.begin_line(chunk, &mut visit),
                Position::Value => {
                    let line_end = memchr(b'\n', chunk).map(|at| at + 1);
                    if line_end.is_some() {
                        self.position = Position::LineStart;
                    }
                    let (value, _) = chunk.split_at(line_end.unwrap_or(chunk.len()));
                    visit(Event::Value(value));
                    value.len()
                }
            };
            (_, chunk) = chunk.split_at(consumed);
        }
        chunk
    }

    /// Ends the message. A last line without colon and line end is reported as a malformed field.
    pub fn finish(self, mut visit: impl FnMut(Event<'_>)) {
        if !self.pending.is_empty() {
            visit(Event::Name(&[]));
            visit(Event::Value(&self.pending));
        }
    }

    /// Whether the empty line has been read.
    pub fn is_terminated(&self) -> bool {
        self.position == Position::Body
    }

    /// Classifies the line that begins in `pending` or `chunk`. Returns the bytes of `chunk` used.
    fn begin_line(&mut self, chunk: &[u8], visit: &mut impl FnMut(Event<'_>)) -> usize {
        let mut pending = mem::take(&mut self.pending);
        let earlier = pending.len();
        let start = if earlier == 0 {
            chunk
        } else {
            pending.extend(chunk.iter().take(MAX_NAME_BYTES - earlier));
            &pending
        };
        let Some(line) = Line::classify(start) else {
            if earlier == 0 {
                pending.extend_from_slice(chunk);
            }
            self.pending = pending;
            return chunk.len();
        };
        let is_first = mem::replace(&mut self.position, Position::Value) == Position::FirstLine;
        match line {
            Line::Empty { length } => {
                self.position = Position::Body;
                visit(Event::End);
                length - earlier
            }
            Line::Field { name, value_offset } => {
                visit(Event::Name(name));
                value_offset - earlier
            }
            Line::Continuation if !is_first => 0,
            Line::Continuation | Line::Malformed => {
                visit(Event::Name(&[]));
                if earlier > 0 {
                    visit(Event::Value(start.split_at(earlier).0));
                }
                0
            }
        }
    }
}
