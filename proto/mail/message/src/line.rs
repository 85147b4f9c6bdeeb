//! The grammar of header lines, which all readers share.

/// The colon of a field must be within this many bytes: the longest line of RFC 5322 section 2.1.1.
pub const MAX_NAME_BYTES: usize = 998;

/// What a line of a header is, judged by its start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Line<'a> {
    /// The empty line that ends the header.
    Empty {
        /// Length of the line end in bytes: 1 for LF, 2 for CRLF.
        length: usize,
    },
    /// A line that belongs to the field before it.
    Continuation,
    /// The first line of a field.
    Field {
        /// The name as written, without white space.
        name: &'a [u8],
        /// The offset of the first byte after the colon.
        value_offset: usize,
    },
    /// A line that is neither empty, a continuation nor the start of a field.
    Malformed,
}

impl<'a> Line<'a> {
    /// Classifies the line at the start of `bytes`. Returns `None` if more bytes are needed, which
    /// is never the case after an LF or [`MAX_NAME_BYTES`] bytes. At the end of a message, `None`
    /// means [`Line::Malformed`].
    #[inline]
    pub fn classify(bytes: &'a [u8]) -> Option<Self> {
        match bytes {
            [] | [b'\r'] => return None,
            [b'\n', ..] => return Some(Self::Empty { length: 1 }),
            [b'\r', b'\n', ..] => return Some(Self::Empty { length: 2 }),
            _ if Self::is_continuation(bytes) => return Some(Self::Continuation),
            _ => {}
        }
        let start = bytes.get(..MAX_NAME_BYTES).unwrap_or(bytes);
        let name_length = start.iter().take_while(|b| is_name_byte(**b)).count();
        let (name, rest) = start.split_at(name_length);
        let padding = rest.iter().take_while(|b| is_blank(**b)).count();
        match rest.get(padding) {
            Some(b':') if !name.is_empty() => Some(Self::Field { name, value_offset: name_length + padding + 1 }),
            None if start.len() < MAX_NAME_BYTES => None,
            _ => Some(Self::Malformed),
        }
    }

    /// Whether the line at the start of `bytes` belongs to the field before it.
    #[inline]
    pub fn is_continuation(bytes: &[u8]) -> bool {
        bytes.first().copied().is_some_and(is_blank)
    }

    /// Whether the line at the start of `bytes` begins a field called `name`, in any case. Returns
    /// `None` while all of `bytes` is a prefix of the name, or the name and white space.
    #[inline]
    pub fn begins_field(bytes: &[u8], name: &str) -> Option<bool> {
        let mut pairs = bytes.iter().zip(name.as_bytes());
        if !pairs.all(|(a, b)| a.eq_ignore_ascii_case(b)) {
            return Some(false);
        }
        let next = bytes.get(name.len()..)?.iter().find(|b| !is_blank(**b))?;
        Some(*next == b':' && matches!(Line::classify(bytes), Some(Line::Field { .. })))
    }
}

/// WSP of RFC 5234.
pub(crate) fn is_blank(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t')
}

/// `ftext` of RFC 5322 section 3.6.8.
pub(crate) fn is_name_byte(byte: u8) -> bool {
    byte.is_ascii_graphic() && byte != b':'
}
