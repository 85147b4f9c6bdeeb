//! The header of a message that is in memory.
use crate::{Field, Fields, Line};

/// How large a header may be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Maximum bytes of all fields with their line ends, excluding the empty line.
    pub max_bytes: usize,
    /// Maximum number of fields, including malformed ones.
    pub max_fields: usize,
}

impl Limits {
    /// Limits far above real mail, whose header has at most tens of kilobytes and a few hundred
    /// fields.
    pub const DEFAULT: Self = Self { max_bytes: 2 << 20, max_fields: 10_000 };
}

/// A header exceeds its [`Limits`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TooLarge {
    /// The header is longer than this many bytes.
    #[error("the header is longer than {0} bytes")]
    Bytes(usize),
    /// The header has more than this many fields.
    #[error("the header has more than {0} fields")]
    Fields(usize),
}

/// A message or MIME part, split into header and body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header<'a> {
    fields: &'a [u8],
    separator: &'a [u8],
    body: &'a [u8],
}

impl<'a> Header<'a> {
    /// Finds the header of `message`, however large it is.
    pub fn parse(message: &'a [u8]) -> Self {
        let mut fields = Fields::new(message);
        fields.by_ref().for_each(drop);
        Self::split(message, message.len() - fields.rest().len())
    }

    /// Finds the header of `message`, and reads no further than `limits` allow.
    pub fn parse_within(message: &'a [u8], limits: Limits) -> Result<Self, TooLarge> {
        // Two more bytes show whether the empty line follows.
        let window = message.get(..limits.max_bytes.saturating_add(2));
        let mut length = 0;
        for (index, field) in Fields::new(window.unwrap_or(message)).enumerate() {
            length += field.raw().len();
            if length > limits.max_bytes {
                return Err(TooLarge::Bytes(limits.max_bytes));
            }
            if index >= limits.max_fields {
                return Err(TooLarge::Fields(limits.max_fields));
            }
        }
        Ok(Self::split(message, length))
    }

    fn split(message: &'a [u8], header_length: usize) -> Self {
        let (fields, rest) = message.split_at(header_length);
        let (separator, body) = match Line::classify(rest) {
            Some(Line::Empty { length }) => rest.split_at(length),
            _ => (&[][..], rest),
        };
        Self { fields, separator, body }
    }

    /// All fields as they stand in the message, without the empty line.
    pub fn as_bytes(&self) -> &'a [u8] {
        self.fields
    }

    /// Returns the body, which follows the empty line.
    pub fn body(&self) -> &'a [u8] {
        self.body
    }

    /// The offset of the body in the message: the length of the header with its empty line.
    pub fn body_offset(&self) -> usize {
        self.fields.len() + self.separator.len()
    }

    /// Whether there is an empty line. If not, the message has no body or was cut short.
    pub fn is_terminated(&self) -> bool {
        !self.separator.is_empty()
    }

    /// The fields from top to bottom, malformed ones included.
    pub fn fields(&self) -> Fields<'a> {
        Fields::new(self.fields)
    }

    /// The fields called `name`, from top to bottom. Each call is one pass over the header.
    pub fn all<'n>(&self, name: &'n str) -> impl Iterator<Item = Field<'a>> + use<'a, 'n> {
        self.fields().filter(move |field| field.is(name))
    }

    /// The topmost field called `name`.
    pub fn first(&self, name: &str) -> Option<Field<'a>> {
        self.all(name).next()
    }
}
