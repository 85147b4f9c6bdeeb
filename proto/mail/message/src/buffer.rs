//! Buffers the header of a message that arrives in chunks, and passes the body through.
use crate::{Event, Header, Limits, Scanner, TooLarge};

/// A copy of a header, up to its [`Limits`].
pub struct HeaderBuffer {
    scanner: Scanner,
    limits: Limits,
    bytes: Vec<u8>,
    fields: usize,
    exceeded: Option<TooLarge>,
}

impl HeaderBuffer {
    /// Creates an empty buffer.
    pub fn new(limits: Limits) -> Self {
        Self { scanner: Scanner::default(), limits, bytes: Vec::new(), fields: 0, exceeded: None }
    }

    /// Reads the next chunk, and returns the part of it that belongs to the body. After an error
    /// the buffer is empty, and every call returns that error.
    pub fn push<'a>(&mut self, chunk: &'a [u8]) -> Result<&'a [u8], TooLarge> {
        if self.is_incomplete() {
            return self.read(chunk).inspect_err(|error| {
                self.exceeded = Some(*error);
                self.bytes = Vec::new();
            });
        }
        self.exceeded.map_or(Ok(chunk), Err)
    }

    fn read<'a>(&mut self, chunk: &'a [u8]) -> Result<&'a [u8], TooLarge> {
        let room = self.limits.max_bytes.saturating_add(2) - self.bytes.len();
        let window = chunk.get(..room).unwrap_or(chunk);
        let unread = self.scanner.push(window, |event| {
            self.fields += usize::from(matches!(event, Event::Name(_)));
        });
        let (header, body) = chunk.split_at(window.len() - unread.len());
        self.bytes.extend_from_slice(header);
        // The empty line, or a CR that may begin it, does not count towards the limit.
        let separator = match self.bytes.as_slice() {
            [.., b'\r', b'\n'] if self.scanner.is_terminated() => 2,
            [b'\r'] | [.., b'\n', b'\r'] => 1,
            _ => usize::from(self.scanner.is_terminated()),
        };
        if self.bytes.len() - separator > self.limits.max_bytes {
            Err(TooLarge::Bytes(self.limits.max_bytes))
        } else if self.fields > self.limits.max_fields {
            Err(TooLarge::Fields(self.limits.max_fields))
        } else {
            Ok(body)
        }
    }

    /// Whether the whole header has been read, with its empty line.
    pub fn is_terminated(&self) -> bool {
        self.exceeded.is_none() && self.scanner.is_terminated()
    }

    /// Whether more of the header is expected: it has neither ended nor exceeded a limit.
    pub fn is_incomplete(&self) -> bool {
        self.exceeded.is_none() && !self.scanner.is_terminated()
    }

    /// The header as far as it has arrived.
    pub fn header(&self) -> Result<Header<'_>, TooLarge> {
        self.exceeded.map_or_else(|| Ok(Header::parse(&self.bytes)), Err)
    }

    /// Returns the buffered bytes, including the empty line.
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Consumes the buffer and returns its bytes.
    pub fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }
}

impl std::fmt::Debug for HeaderBuffer {
    /// Prints only the length, to keep message content out of logs.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HeaderBuffer").field("bytes", &self.bytes.len()).finish_non_exhaustive()
    }
}
