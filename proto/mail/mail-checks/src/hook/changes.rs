//! The changes to a message that a hook asks for, in a form that all protocols share.
use bytes::Bytes;

/// The maximum number of header changes that one hook can make to a message.
const MAX_CHANGES: usize = 1000;
/// The maximum size of their names and values together, in bytes.
pub(super) const MAX_CHANGE_BYTES: usize = 1 << 20;

/// One change to the header. Its name and value are as the hook gave them, and are not validated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// The name of the field.
    pub name: String,
    /// What is done with it.
    pub operation: Operation,
}

/// What a [`Change`] does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Operation {
    /// Add a field at the end of the header.
    Append(Value),
    /// Add a field below this many others. The relay's own Received field counts as the first.
    Insert(usize, Value),
    /// Replace the nth field of this name, counted from 1, or append one if there is none.
    Replace(usize, Value),
    /// Remove the nth field of this name, counted from 1.
    Remove(usize),
    /// Remove the nth field of this name from the end, counted from 1.
    RemoveFromEnd(usize),
    /// Remove all fields of this name.
    RemoveAll,
}

/// The value of a new field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value {
    /// All bytes after the colon, already folded and encoded. Lines end in LF or CRLF.
    Raw(Vec<u8>),
    /// Plain text, which may need encoding (RFC 2047).
    Text(String),
}

impl Value {
    /// Returns a raw value with the usual space after the colon.
    pub(super) fn after_space(value: &[u8]) -> Self {
        Self::Raw([b" ", value].concat())
    }
}

impl Operation {
    /// Returns the value that the operation writes, or `None` if it removes.
    pub fn value(&self) -> Option<&Value> {
        match self {
            Self::Append(value) | Self::Insert(_, value) | Self::Replace(_, value) => Some(value),
            Self::Remove(_) | Self::RemoveFromEnd(_) | Self::RemoveAll => None,
        }
    }
}

/// A request that the relay does not carry out. The message is held, because delivering it unchanged
/// could deliver what the hook meant to remove.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Unsupported {
    #[error("it asks to replace the body, which is not supported")]
    Body,
    #[error("it asks to change the sender, which is not supported")]
    Sender,
    #[error("it asks to change the recipients, which is not supported")]
    Recipients,
    /// A sender can provoke this with many fields that the hook removes. So it must not count as a
    /// failure of the hook, which might let the message pass.
    #[error("it asks for too many or too large header changes")]
    TooMany,
}

/// All that one hook asks for, within the limits.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Changes {
    list: Vec<Change>,
    bytes: usize,
    body: Option<Vec<u8>>,
    unsupported: Option<Unsupported>,
}

impl Changes {
    pub(super) fn push(&mut self, name: &str, operation: Operation) {
        let value_bytes = operation.value().map_or(0, |value| match value {
            Value::Raw(bytes) => bytes.len(),
            Value::Text(text) => text.len(),
        });
        self.bytes = self.bytes.saturating_add(name.len() + value_bytes);
        if self.list.len() >= MAX_CHANGES || self.bytes > MAX_CHANGE_BYTES {
            return self.refuse(Unsupported::TooMany);
        }
        let name = name.to_owned();
        self.list.push(Change { name, operation });
    }

    /// Appends `chunk` to the new body.
    pub(super) fn push_body(&mut self, chunk: &[u8]) {
        self.body.get_or_insert_default().extend_from_slice(chunk);
    }

    /// Takes the new body, unless it belongs to a request that is not carried out.
    pub(super) fn take_body(&mut self) -> Option<Bytes> {
        let body = self.body.take().filter(|_| self.unsupported.is_none());
        body.map(Bytes::from)
    }

    pub(super) fn refuse(&mut self, request: Unsupported) {
        self.unsupported.get_or_insert(request);
    }

    /// Returns the header changes, unless they belong to a request that is not carried out.
    pub(super) fn into_list(self) -> Result<Vec<Change>, Unsupported> {
        self.unsupported.map_or(Ok(self.list), Err)
    }
}
